//! Tables that do not roll back, such as those of MyISAM, Aria and MEMORY.
//!
//! What a branch writes to one stays, however the branch ends. So such statements are refused
//! before they run: those that name the table, and those that write to it by way of a view, a
//! trigger, a function or a procedure, as far as their texts are shown to this user. To read such
//! a table is fine.

use std::{collections::HashMap, sync::Arc};

use mysql_async::Row;
use parking_lot::Mutex;

use super::{
    catalog::cell,
    sessions::{Session, Stopped},
};
use crate::sql::token::{
    Token::{self, Sign},
    mysql_tokens,
};

/// The tables of the session's database that do not roll back. Others are not looked for: a server
/// may have very many.
const TABLES: &str = "SELECT table_schema, table_name, t.engine FROM information_schema.tables t \
    JOIN information_schema.engines e ON e.engine = t.engine WHERE e.transactions = 'NO' \
    AND table_type = 'BASE TABLE' AND table_schema = DATABASE() LIMIT 10000";
/// All texts there that may write to them; a trigger is named by its table and its event. The last
/// column says whether the text is that of a view, which stands for the table that it reads.
const PROGRAMS: &str = "SELECT table_schema, table_name, view_definition, 1 \
    FROM information_schema.views WHERE table_schema = DATABASE() UNION ALL \
    SELECT event_object_schema, CONCAT(event_object_table, ' ', event_manipulation), \
    action_statement, 0 FROM information_schema.triggers WHERE trigger_schema = DATABASE() \
    UNION ALL SELECT routine_schema, CONCAT(routine_name, '()'), routine_definition, 0 \
    FROM information_schema.routines WHERE routine_schema = DATABASE() LIMIT 10000";
/// The events of triggers.
const EVENTS: [&str; 3] = ["insert", "update", "delete"];
/// Words between a command and the table that it writes to.
const MODIFIERS: [&str; 7] =
    ["DELAYED", "FROM", "HIGH_PRIORITY", "IGNORE", "INTO", "LOW_PRIORITY", "QUICK"];

/// Names that must not be written to, or called, with the table behind each, and its engine.
#[derive(Default)]
pub(super) struct Engines(Mutex<Arc<HashMap<Name, Arc<str>>>>);

/// Schema and name, in small letters; a routine's ends with `()`, and that of a table's triggers
/// with a blank and their event.
type Name = (String, String);

/// A view, trigger or routine.
struct Program {
    name: Name,
    uses: Vec<Name>,
}

impl Engines {
    /// Reads which tables there are. May be called within a branch.
    pub(super) async fn read(&self, session: &mut Session) -> Result<(), Stopped> {
        let sets = session.batch(TABLES).await?;
        let mut known = HashMap::new();
        for row in sets.iter().flatten() {
            if let (Some(schema), Some(table), Some(engine)) =
                (cell::<String>(row, 0), cell::<String>(row, 1), cell::<String>(row, 2))
            {
                let told = format!("`{schema}`.`{table}` ({engine})").into();
                known.insert((schema.to_lowercase(), table.to_lowercase()), told);
            }
        }
        if !known.is_empty() {
            let sets = session.batch(PROGRAMS).await?;
            let backslash = session.server.backslash;
            let programs = sets.iter().flatten().flat_map(|row| programs(row, backslash));
            add_indirect_writes(&mut known, &programs.collect::<Vec<_>>());
        }
        *self.0.lock() = Arc::new(known);
        Ok(())
    }

    /// Whether there are no such tables.
    pub(super) fn is_empty(&self) -> bool {
        self.known().is_empty()
    }

    /// A table that does not roll back and that a statement in this schema writes to.
    pub(super) fn written_by(&self, text: &str, schema: &str, backslash: bool) -> Option<Arc<str>> {
        let known = self.known();
        if known.is_empty() {
            return None;
        }
        written(text, schema, backslash).iter().find_map(|name| known.get(name).cloned())
    }

    /// Whether a table, given as it is quoted, is one of them.
    pub(super) fn has(&self, table: &str) -> bool {
        self.known()
            .values()
            .any(|told| told.strip_prefix(table).is_some_and(|engine| engine.starts_with(" (")))
    }

    /// All of them.
    pub(super) fn all(&self) -> Vec<Arc<str>> {
        let mut tables: Vec<_> = self.known().values().cloned().collect();
        tables.sort();
        tables.dedup();
        tables
    }

    fn known(&self) -> Arc<HashMap<Name, Arc<str>>> {
        self.0.lock().clone()
    }
}

fn programs(row: &Row, backslash: bool) -> Vec<Program> {
    // Texts that this user may not see are null.
    let (Some(schema), Some(name), Some(text), Some(is_view)) = (
        cell::<String>(row, 0),
        cell::<String>(row, 1),
        cell::<String>(row, 2),
        cell::<bool>(row, 3),
    ) else {
        return Vec::new();
    };
    let own = (schema.to_lowercase(), name.to_lowercase());
    if !is_view {
        return vec![Program { name: own, uses: written(&text, &schema, backslash) }];
    }
    let Some(table) = read(&text, &schema) else { return Vec::new() };
    // A write to a view fires the triggers of its table.
    let fires = EVENTS
        .map(|event| Program { name: triggers(&own, event), uses: vec![triggers(&table, event)] });
    fires.into_iter().chain([Program { name: own, uses: vec![table] }]).collect()
}

/// The name of a table's triggers for an event.
fn triggers((schema, table): &Name, event: &str) -> Name {
    (schema.clone(), format!("{table} {event}"))
}

/// Adds the programs that write to a known name. They may call each other, so this repeats until
/// none is added.
fn add_indirect_writes(known: &mut HashMap<Name, Arc<str>>, programs: &[Program]) {
    loop {
        let before = known.len();
        for Program { name, uses } in programs {
            if let Some(table) = uses.iter().find_map(|used| known.get(used)).cloned() {
                known.entry(name.clone()).or_insert(table);
            }
        }
        if known.len() == before {
            return;
        }
    }
}

/// The tables that a text writes to, their triggers, and the routines that it calls. Of statements
/// with several tables, the changed ones are not found.
fn written(text: &str, schema: &str, backslash: bool) -> Vec<Name> {
    let tokens: Vec<_> = mysql_tokens(text, backslash).map(|(_, token)| token).collect();
    let mut found = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let before = at.checked_sub(1).map(|at| tokens[at]);
        // ON DUPLICATE KEY UPDATE, FOR UPDATE, ON DELETE, and the functions of these names.
        let command = token.is_any(&["INSERT", "REPLACE", "UPDATE", "DELETE"])
            && !before.is_some_and(|before| before.is_any(&["FOR", "KEY", "ON"]))
            && tokens.get(at + 1) != Some(&Sign('('));
        let start = match command {
            true => {
                at + 1 + tokens[at + 1..].iter().take_while(|one| one.is_any(&MODIFIERS)).count()
            }
            false => at,
        };
        let Some((name, behind)) = name(&tokens[start..], schema) else { continue };
        if before == Some(Sign('.')) {
            continue;
        }
        if command && !(token.is("UPDATE") && has_several_tables(behind)) {
            found.extend(events_of(*token, behind).iter().map(|event| triggers(&name, event)));
            found.push(name);
        } else if behind.first() == Some(&Sign('(')) || before.is_some_and(|one| one.is("CALL")) {
            found.push((name.0, name.1 + "()"));
        }
    }
    found
}

/// The events of a command, by what comes behind its table.
fn events_of(command: Token<'_>, behind: &[Token<'_>]) -> &'static [&'static str] {
    let mut rest = behind.iter().take_while(|&&token| token != Sign(';'));
    match () {
        () if command.is("UPDATE") => &["update"],
        () if command.is("DELETE") => &["delete"],
        () if command.is("REPLACE") => &["insert", "delete"],
        () if rest.any(|token| token.is("DUPLICATE")) => &["insert", "update"],
        () => &["insert"],
    }
}

/// Whether an UPDATE goes on with another table.
fn has_several_tables(behind: &[Token<'_>]) -> bool {
    let set = behind.iter().position(|token| token.is("SET")).unwrap_or(behind.len());
    behind[..set].iter().any(|&token| token == Sign(',') || token.is("JOIN"))
}

/// The only table that a view reads; none if there are several.
fn read(text: &str, schema: &str) -> Option<Name> {
    let tokens: Vec<_> = mysql_tokens(text, true).map(|(_, token)| token).collect();
    let from: Vec<_> =
        (0..tokens.len()).filter(|&at| tokens[at].is_any(&["FROM", "JOIN"])).collect();
    match from[..] {
        [from] => name(&tokens[from + 1..], schema).map(|(name, _)| name),
        _ => None,
    }
}

/// The name with which the tokens begin, with its schema, and what comes behind it.
fn name<'a, 'b>(tokens: &'b [Token<'a>], schema: &str) -> Option<(Name, &'b [Token<'a>])> {
    let (first, behind) = tokens.split_first()?;
    let first = first.name()?.to_lowercase();
    match behind {
        [Sign('.'), second, behind @ ..] => Some(((first, second.name()?.to_lowercase()), behind)),
        _ => Some(((schema.to_lowercase(), first), behind)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_statement_writes_to_is_found() {
        for (text, names) in [
            ("INSERT INTO a SELECT * FROM b", "s.a insert, s.a"),
            (
                "insert ignore into `A` (x) values (1) on duplicate key update x = 2",
                "s.a insert, s.a update, s.a, s.a(), s.values()",
            ),
            (
                "REPLACE x.a VALUES (REPLACE('a', 'b', 'c'))",
                "x.a insert, x.a delete, x.a, s.values(), s.replace()",
            ),
            ("UPDATE a AS z SET b = 1", "s.a update, s.a"),
            ("UPDATE a JOIN b USING (c) SET a.d = 1", "s.using()"),
            ("DELETE FROM a WHERE b IN (SELECT c FROM d FOR UPDATE)", "s.a delete, s.a, s.in()"),
            ("SELECT f(1), x.g() FROM a", "s.f(), x.g()"),
            ("CALL p", "s.p()"),
            (
                "BEGIN INSERT INTO a VALUES (1); UPDATE b SET c = 'DELETE FROM d'; END",
                "s.a insert, s.a, s.values(), s.b update, s.b",
            ),
        ] {
            let found: Vec<_> = written(text, "S", true)
                .into_iter()
                .map(|(schema, name)| schema + "." + &name)
                .collect();
            assert_eq!(found.join(", "), names, "{text}");
        }
    }

    #[test]
    fn whoever_uses_a_writer_is_one() {
        let name = |name: &str| ("s".to_owned(), name.to_owned());
        let mut known = HashMap::from([(name("m"), "m (MyISAM)".into())]);
        let program = |own, used| Program { name: name(own), uses: vec![name(used)] };
        add_indirect_writes(
            &mut known,
            &[program("t", "p()"), program("p()", "m"), program("u", "v")],
        );
        assert_eq!(known.get(&name("t")).map(|told| &**told), Some("m (MyISAM)"));
        assert_eq!(known.len(), 3);
    }
}
