//! Whether a statement stays within a snapshot.
//!
//! A read-only transaction does not see to that. It commits before most DDL, and a read with shared
//! locks, or of a table that is not InnoDB's, finds the newest rows. So the statement's text is
//! looked at, and those of the views and functions behind it.

use std::collections::HashSet;

use handfast_core::vote::{
    Cause::{Passing, Request},
    Refusal,
};

use super::{
    catalog::{cell, literal},
    sessions::Session,
    statements::first_word,
    work::Fault,
};
use crate::{
    reader::only_reads,
    refusal::{self, refusal},
    sql::{
        excerpt,
        token::{
            Token::{self, Sign},
            mysql_tokens,
        },
    },
};

const READING: [&str; 4] = ["SELECT", "TABLE", "VALUES", "WITH"];
/// Words behind which a comma does not separate tables any more.
const BEHIND_TABLES: [&str; 8] =
    ["EXCEPT", "GROUP", "HAVING", "INTERSECT", "INTO", "LIMIT", "ORDER", "UNION"];
/// Most views and functions behind one statement.
const PROGRAMS_MAX: usize = 256;

/// A schema, and a name in it.
type Name = (String, String);

/// The text of the statement, or of a view or routine.
struct Program {
    text: String,
    /// Where its names without a schema are.
    schema: String,
    /// Its name for messages; none of the statement.
    name: Option<String>,
}

/// What a text names.
#[derive(Default)]
struct Uses {
    tables: Vec<Name>,
    /// Stored routines, among much else that stands before a bracket.
    calls: Vec<Name>,
}

/// Refuses a statement that could leave the snapshot.
pub(super) async fn check(session: &mut Session, text: &str, schema: &str) -> Result<(), Fault> {
    if !first_word(text).is_some_and(|word| READING.contains(&word.as_str())) {
        return Err(Fault::Refused(only_reads(&format!("no query: {}", excerpt(text)))));
    }
    let mut todo = vec![Program { text: text.into(), schema: schema.into(), name: None }];
    let (mut tables, mut calls, mut programs) = (HashSet::new(), HashSet::new(), 0);
    while let Some(program) = todo.pop() {
        programs += 1;
        if programs > PROGRAMS_MAX {
            return Err(not_allowed(format!(
                "it uses more than {PROGRAMS_MAX} views and functions"
            )));
        }
        let words = words(&program.text, session.server.backslash);
        if let Some(what) = forbidden(&words) {
            let place = program.name.unwrap_or_else(|| excerpt(text));
            return Err(Fault::Refused(only_reads(&format!("{what} in: {place}"))));
        }
        let mut uses = uses(&words, &program.schema);
        // The server reports a table that is missing, and WITH gives names that are no tables.
        let must_be_known = program.name.is_some() && !words.iter().any(|word| word.is("WITH"));
        for table in uses.tables.into_iter().filter(|table| tables.insert(table.clone())) {
            todo.extend(view(session, table, must_be_known).await?);
        }
        uses.calls.retain(|call| calls.insert(call.clone()));
        todo.extend(routines(session, &uses.calls).await?);
    }
    Ok(())
}

/// Refuses a table without snapshots. Answers the text if it is a view.
async fn view(
    session: &mut Session,
    table: Name,
    must_be_known: bool,
) -> Result<Option<Program>, Fault> {
    let (is_it, name) = (is_named("table", &table)?, format!("`{}`.`{}`", table.0, table.1));
    let look = format!("SELECT table_type, engine FROM information_schema.tables WHERE {is_it}");
    let sets = session.batch(&look).await?;
    let Some(row) = sets.iter().flatten().next() else {
        return if must_be_known {
            Err(hidden(&name, &format!("SELECT ON {name}")))
        } else {
            Ok(None)
        };
    };
    let engine = cell::<String>(row, 1).unwrap_or_default();
    match cell::<String>(row, 0).as_deref() {
        Some("VIEW") => {}
        Some("SYSTEM VIEW") => return Ok(None),
        _ if engine == "InnoDB" => return Ok(None),
        _ => {
            return Err(not_allowed(format!(
                "table {name} ({engine}) has no snapshots; ALTER TABLE … ENGINE = InnoDB"
            )));
        }
    }
    let look = format!("SELECT view_definition FROM information_schema.views WHERE {is_it}");
    let text = session.batch(&look).await?.iter().flatten().find_map(|row| cell::<String>(row, 0));
    match text.filter(|text| !text.is_empty()) {
        Some(text) => Ok(Some(Program { text, schema: table.0, name: Some(name) })),
        None => Err(hidden(&name, &format!("SHOW VIEW ON {name}"))),
    }
}

/// The texts of those that are stored routines.
async fn routines(session: &mut Session, calls: &[Name]) -> Result<Vec<Program>, Fault> {
    if calls.is_empty() {
        return Ok(Vec::new());
    }
    let named = calls.iter().map(|call| is_named("routine", call));
    let look = format!(
        "SELECT routine_schema, routine_name, routine_definition FROM information_schema.routines \
         WHERE {}",
        named.collect::<Result<Vec<_>, _>>()?.join(" OR ")
    );
    let right = if session.server.mariadb { "SELECT ON mysql.proc" } else { "SHOW_ROUTINE ON *.*" };
    let program = |row| {
        let [schema, name, text] = [0, 1, 2].map(|at| cell::<String>(row, at).unwrap_or_default());
        let name = format!("`{schema}`.`{name}`");
        match text.is_empty() {
            true => Err(hidden(&name, right)),
            false => Ok(Program { text, schema, name: Some(name) }),
        }
    };
    session.batch(&look).await?.iter().flatten().map(program).collect()
}

/// The condition that finds a `table` or a `routine` in the catalog.
fn is_named(kind: &str, (schema, name): &Name) -> Result<String, Fault> {
    let odd = || not_allowed(format!("`{schema}`.`{name}` has a quote or a backslash in its name"));
    let (schema, name) = literal(schema).zip(literal(name)).ok_or_else(odd)?;
    Ok(format!("({kind}_schema = {schema} AND {kind}_name = {name})"))
}

fn hidden(name: &str, right: &str) -> Fault {
    let why = format!(
        "it is not known whether {name} stays within the snapshot, since this user may not see \
         it: GRANT {right}"
    );
    Fault::Refused(refusal(refusal::PERMISSION, Request, why))
}

fn not_allowed(why: String) -> Fault {
    Fault::Refused(refusal(refusal::SQL_NOT_ALLOWED, Request, why))
}

/// The words as if all executable comments were executed.
fn words(text: &str, backslash: bool) -> Vec<Token<'_>> {
    // With ANSI_QUOTES, what looks like a string is a name.
    let word = |(at, token): (usize, _)| match text[at..].strip_prefix('"') {
        Some(rest) => Token::Quoted(rest.split('"').next().unwrap_or_default()),
        None => token,
    };
    let mut words: Vec<_> = mysql_tokens(text, backslash).map(word).collect();
    let is_version = |word: &str| word.bytes().all(|digit| digit.is_ascii_digit());
    let mut at = 0;
    while at < words.len() {
        match words[at..] {
            [Token::Executable, Token::Word(word), ..] if is_version(word) => {
                words.drain(at..at + 2);
            }
            [Sign('*'), Sign('/'), ..] => drop(words.drain(at..at + 2)),
            [Token::Executable, ..] => drop(words.remove(at)),
            _ => at += 1,
        }
    }
    words
}

/// What a text does that a snapshot does not allow, and the server would.
fn forbidden(words: &[Token<'_>]) -> Option<&'static str> {
    words.windows(2).find_map(|pair| match (pair[0], pair[1]) {
        (one, two) if one.is("FOR") && two.is_any(&["UPDATE", "SHARE"]) => Some("a locking read"),
        (one, two) if one.is("LOCK") && two.is("IN") => Some("a locking read"),
        (one, Sign('(')) if one.is("GET_LOCK") => Some("a lock"),
        (one, two) if one.is("INTO") && two.is_any(&["OUTFILE", "DUMPFILE"]) => Some("a write"),
        _ => None,
    })
}

/// Where a word stands, within its brackets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    /// In no query: FROM is part of a function's arguments here.
    Outside,
    Query,
    /// Where a table comes.
    Table,
    /// Behind a table, where a comma brings the next.
    Tables,
}

fn uses(words: &[Token<'_>], schema: &str) -> Uses {
    let (mut uses, mut place, mut outer) = (Uses::default(), Place::Outside, Vec::new());
    for (at, &word) in words.iter().enumerate() {
        let before = at.checked_sub(1).map(|at| words[at]);
        if before == Some(Sign('.')) {
            continue;
        }
        let named = name(&words[at..], schema);
        let is_call = named.as_ref().is_some_and(|(_, next)| {
            *next == Some(Sign('(')) || before.is_some_and(|before| before.is("CALL"))
        });
        // `USE INDEX FOR JOIN`, `FOR ORDER BY`.
        let is_hint = before.is_some_and(|before| before.is("FOR"));
        place = match (word, place) {
            (Sign('('), Place::Table) => {
                outer.push(Place::Tables);
                Place::Table
            }
            (Sign('('), _) => {
                outer.push(place);
                Place::Outside
            }
            (Sign(')'), _) => outer.pop().unwrap_or(Place::Outside),
            (Sign(';'), _) => Place::Outside,
            (Sign(','), Place::Tables) => Place::Table,
            _ if word.is_any(&["SELECT", "WITH", "VALUES"]) => Place::Query,
            _ if is_hint => place,
            (_, Place::Query) if word.is("FROM") => Place::Table,
            (_, Place::Tables) if word.is_any(&["JOIN", "STRAIGHT_JOIN"]) => Place::Table,
            (_, Place::Tables) if word.is_any(&BEHIND_TABLES) => Place::Query,
            _ if word.is("TABLE") => Place::Table,
            (_, Place::Table) => {
                let table = named.clone().filter(|_| !is_call && !word.is("DUAL"));
                uses.tables.extend(table.map(|(name, _)| name));
                Place::Tables
            }
            _ => place,
        };
        uses.calls.extend(named.filter(|_| is_call).map(|(name, _)| name));
    }
    uses
}

/// The name with which the words begin, and the word behind it.
fn name<'a>(words: &[Token<'a>], schema: &str) -> Option<(Name, Option<Token<'a>>)> {
    let part = |word: &Token<'a>| word.name().map(str::to_owned);
    Some(match words {
        [first, Sign('.'), second, rest @ ..] => {
            ((part(first)?, part(second)?), rest.first().copied())
        }
        [first, rest @ ..] => ((schema.into(), part(first)?), rest.first().copied()),
        [] => return None,
    })
}

/// What the server's refusal means in a snapshot.
pub(super) fn explained(why: Refusal) -> Refusal {
    match () {
        () if why.message.ends_with("(error 1792)") => only_reads(&why.message),
        // The table was made, emptied or rewritten after the snapshot.
        () if why.message.ends_with("(error 1412)") => {
            refusal(refusal::SERIALIZATION, Passing, why.message)
        }
        () => why,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<Token<'_>> {
        super::words(text, true)
    }

    #[test]
    fn the_tables_of_a_query_are_found() {
        for (text, expected) in [
            ("SELECT a, b FROM c, x.`d` e JOIN f ON g(h, i), j ORDER BY k, l", "s.c x.d s.f s.j"),
            ("SELECT EXTRACT(YEAR FROM a), (SELECT b FROM c) FROM DUAL", "s.c"),
            ("SELECT 1 FROM ((a, b) JOIN (SELECT c, d FROM e) f), \"g\"", "s.a s.b s.e s.g"),
            ("SELECT 1 FROM a USE INDEX FOR ORDER BY (b), c UNION TABLE d", "s.a s.c s.d"),
            ("SELECT 1 FROM /*!50000 a */, JSON_TABLE(b, c) d", "s.a"),
            ("BEGIN SELECT a INTO b FROM c; FETCH FROM d INTO e, f; END", "s.c"),
        ] {
            let found = uses(&words(text), "s").tables;
            let found: Vec<_> =
                found.iter().map(|(schema, name)| format!("{schema}.{name}")).collect();
            assert_eq!(found.join(" "), expected, "{text}");
        }
    }

    #[test]
    fn locks_are_found_in_executable_comments_and_not_in_strings() {
        assert!(forbidden(&words("SELECT 1 FROM a LOCK /*!50000 IN */ SHARE MODE")).is_some());
        assert!(forbidden(&words("SELECT 'for update' /* for share */")).is_none());
    }
}
