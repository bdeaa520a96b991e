//! The SQL that opens and ends blocks, and a look at the first words of callers' statements.

use handfast_core::{
    id::BranchId,
    vote::Cause::Request,
    work::{Isolation, Sql},
};

use super::errors::Fault;
use crate::{
    reader, refusal,
    sql::{excerpt, level, token::behind_comment},
};

/// Commands that change rows, and so have a transaction id once they changed any.
const CHANGING: [&str; 4] = ["insert", "update", "delete", "merge"];
/// Commands that only read, or wrap one that changes rows.
const READING: [&str; 4] = ["select", "values", "with", "table"];
/// The server's words for times that depend on its clock.
const CLOCK_WORDS: [&str; 4] = ["now", "today", "tomorrow", "yesterday"];

/// Commits a serializable block that only read: with the check whether the state that it saw ever
/// existed, but without the notifications that it asked for, since the decision is not made. The
/// savepoint is at the start of the block. Fails in a failed block, as a bare COMMIT does not.
pub(super) const COMMIT_READS: &str =
    "SHOW application_name; ROLLBACK TO SAVEPOINT hf_start; COMMIT";

/// Opens a branch's block. Its name is shown in `pg_stat_activity` for as long as the block is
/// open: by it an abort, even of another process, finds the session that still works on it.
pub(super) fn begin(
    branch: &BranchId,
    sql: &Sql,
    statement_timeout_ms: u64,
    read_only: bool,
) -> String {
    let begin = bare_begin(sql, read_only);
    let mut text = format!("{begin}; SET LOCAL application_name = '{branch}'");
    text += &limits(sql, statement_timeout_ms);
    if sql.isolation == Some(Isolation::Serializable) {
        text.push_str("; SAVEPOINT hf_start");
    }
    text
}

/// The first command of [`begin`].
pub(super) fn bare_begin(sql: &Sql, read_only: bool) -> String {
    let access = if read_only { "READ ONLY" } else { "READ WRITE" };
    format!("BEGIN {} {access}", sql.isolation.map(level).unwrap_or_default())
}

/// Sets the name and the statement timeout, as [`begin`] does. It returns no row.
pub(super) const LIMIT_BLOCK: &str = "SELECT \
    WHERE set_config('application_name', $1, true) IS NULL \
    OR set_config('statement_timeout', $2, true) IS NULL";

/// The commands that set a branch's time limits, each behind a semicolon.
pub(super) fn limits(sql: &Sql, statement_timeout_ms: u64) -> String {
    let set = |(name, ms): (&str, Option<u64>)| Some(format!("; SET LOCAL {name} = {}", ms?));
    limits_ms(sql, statement_timeout_ms).into_iter().filter_map(set).collect()
}

/// The settings of a branch's time limits, each with its value if it is to be set.
pub(super) fn limits_ms(sql: &Sql, statement_timeout_ms: u64) -> [(&'static str, Option<u64>); 2] {
    let statement_timeout_ms = sql.statement_timeout_ms.unwrap_or(statement_timeout_ms);
    // 0 would mean without end, and the server takes no more than 31 bits.
    [("statement_timeout", Some(statement_timeout_ms)), ("lock_timeout", sql.lock_timeout_ms)]
        .map(|(name, ms)| (name, ms.map(|ms| ms.clamp(1, i32::MAX as u64))))
}

/// Refuses commands that may not run in a snapshot. A read-only block would allow some that lock.
pub(super) fn check_read(text: &str) -> Result<(), Fault> {
    check(text)?;
    // A query in brackets has no first word. The server judges those that would change rows.
    match is_plain(text) || is_one_of(text, &["", "explain", "set", "show"]) {
        true => Ok(()),
        false => {
            let refusal = reader::only_reads(&format!("no query: {}", excerpt(text)));
            Err(Fault::Refused { state: String::new(), refusal })
        }
    }
}

/// Refuses commands that may not be part of a branch. PostgreSQL's extended protocol takes one
/// command at a time, so the first word tells.
pub(super) fn check(text: &str) -> Result<(), Fault> {
    if text.contains('\0') {
        return Err(Fault::ours(refusal::SQL_SYNTAX, Request, "the text holds a zero byte"));
    }
    let word = first_word(text).to_ascii_lowercase();
    match &*word {
        // They would end or change the block under us, outlive it on the connection, or switch the
        // connection to another protocol. What `execute` names could only be left from another
        // branch, by a function.
        "abort" | "begin" | "checkpoint" | "commit" | "copy" | "deallocate" | "discard" | "end"
        | "execute" | "listen" | "prepare" | "release" | "rollback" | "savepoint" | "start"
        | "unlisten" => {
            let message = format!("{} may not be part of a branch", word.to_uppercase());
            Err(Fault::ours(refusal::SQL_NOT_ALLOWED, Request, message))
        }
        _ => Ok(()),
    }
}

/// Whether this is an ordinary query or change of rows.
pub(super) fn is_plain(text: &str) -> bool {
    changes_rows(text) || is_one_of(text, &READING)
}

/// Whether each row that this counts is a change.
pub(super) fn changes_rows(text: &str) -> bool {
    is_one_of(text, &CHANGING)
}

/// Whether a text cannot do more than read, but for the functions that it calls.
pub(super) fn only_reads(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    is_one_of(text, &READING) && !CHANGING.iter().any(|word| lower.contains(word))
}

/// Whether a text reads, and calls nothing at all.
pub(super) fn is_bare_read(text: &str) -> bool {
    only_reads(text) && calls(text).next().is_none()
}

/// Whether a text locks a table.
pub(super) fn locks_table(text: &str) -> bool {
    is_one_of(text, &["lock"])
}

/// Whether a text may have a literal such as `'now'` or `'today 09:00'`. A name may pass for one.
pub(super) fn reads_clock(text: &str) -> bool {
    let is_time = |word: &str| CLOCK_WORDS.iter().any(|known| known.eq_ignore_ascii_case(word));
    text.contains(['\'', '$'])
        && text.split(|c: char| !c.is_ascii_alphabetic() && !matches!(c, '_' | '(')).any(|part| {
            // `now(` is the function, and `(now` the start of a range.
            part.rsplit('(').next().is_some_and(is_time)
        })
}

/// Whether a text may update the view `pg_settings`, whose rule calls `set_config`.
pub(super) fn updates_settings(text: &str) -> bool {
    changes_rows(text) && text.to_ascii_lowercase().contains("pg_settings")
}

/// Each word that stands before an opening parenthesis, or before a comment that may precede one,
/// as the server would read it: functions among others.
pub(super) fn calls(text: &str) -> impl Iterator<Item = String> + '_ {
    let is_mark = |at: usize| ["(", "/*", "--"].iter().any(|mark| text[at..].starts_with(mark));
    text.match_indices(['(', '/', '-']).filter(move |(at, _)| is_mark(*at)).filter_map(|(at, _)| {
        let before = text[..at].trim_end();
        if let Some(quoted) = before.strip_suffix('"') {
            return Some(quoted.rsplit('"').next()?.to_owned());
        }
        let is_part = |c: char| c.is_alphanumeric() || c == '_' || c == '$';
        let start = before.trim_end_matches(is_part).len();
        (start < before.len()).then(|| before[start..].to_lowercase())
    })
}

fn is_one_of(text: &str, words: &[&str]) -> bool {
    let word = first_word(text);
    words.iter().any(|known| known.eq_ignore_ascii_case(word))
}

/// The first word of a statement, behind white space, comments and empty commands.
fn first_word(text: &str) -> &str {
    let mut rest = text;
    loop {
        rest = rest.trim_start_matches(|c: char| c.is_whitespace() || c == ';');
        rest = if let Some(comment) = rest.strip_prefix("--") {
            comment.split_once(['\n', '\r']).map_or("", |(_, behind)| behind)
        } else if rest.starts_with("/*") {
            behind_comment(rest)
        } else {
            break;
        };
    }
    let end = rest.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(rest.len());
    &rest[..end]
}

/// How a branch ends that wrote nothing, so that there is nothing to prepare.
///
/// By a rollback: a commit would send its notifications, before the decision and despite an abort.
/// A serializable reader commits, since only the commit tells whether the state that it saw ever
/// existed; it may be refused then.
pub(super) fn end_of_reads(sql: &Sql) -> &'static str {
    match sql.isolation {
        Some(Isolation::Serializable) => COMMIT_READS,
        _ => "ROLLBACK",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_word_is_found_behind_comments() {
        let table = [
            ("COMMIT", "COMMIT"),
            (" \n\t;; commit and chain", "commit"),
            ("-- a\n--b\r rollback", "rollback"),
            ("/* a /* nested */ still */ End", "End"),
            ("/* ü */select 1", "select"),
            ("/* never closed commit", ""),
            ("-- never ended commit", ""),
            ("(select 1)", ""),
            ("", ""),
        ];
        for (text, word) in table {
            assert_eq!(first_word(text), word, "{text}");
        }
    }

    #[test]
    fn calls_are_found() {
        let found: Vec<_> =
            calls("SELECT Now(), a.\"My F\" (b), (1 + 2) IN (count (*)) -- é(").collect();
        assert_eq!(found, ["now", "My F", "in", "count", "é"]);
        assert!(only_reads("with a as (select 1) table a") && !only_reads("lock a"));
        assert!(!only_reads("with a as (Update b set c = 1 returning c) select * from a"));
    }

    #[test]
    fn literals_of_the_clock_are_found() {
        for text in ["VALUES ('now')", "SELECT date 'Today 09:00'", "SELECT $$(yesterday,)$$"] {
            assert!(reads_clock(text), "{text}");
        }
        for text in ["VALUES ($1, now())", "SELECT 'unknown', due_today", "SELECT today"] {
            assert!(!reads_clock(text), "{text}");
        }
    }

    #[test]
    fn commands_that_end_the_block_are_refused() {
        for text in ["Commit", "/**/PREPARE TRANSACTION 'x'", "end", "ABORT", "rollback to a"] {
            assert!(check(text).is_err(), "{text}");
        }
        for text in ["select 1", "with a as (select 1) select * from a", "committed"] {
            assert!(check(text).is_ok(), "{text}");
        }
    }
}
