//! Warnings by which the server says that it has changed a value.

use handfast_core::{
    vote::Cause::{Business, Request},
    work::Statement,
};
use mysql_async::Row;

use super::{
    connect::{WARNINGS_KEPT, Warnings},
    errors, numbers,
    sessions::Session,
    statements, timestamps,
    work::Fault,
    xa,
};
use crate::{
    refusal::{self, refusal},
    sql::{excerpt, token::mysql_tokens},
};

/// The warnings that a value was changed: null for a column that takes none; out of range;
/// truncated; not readable as its type; too long; no date; a date out of range.
const CHANGED: [u16; 8] = [errors::NULL, 1264, 1265, errors::UNREADABLE, 1366, 1406, 1411, 1441];

const IS_STRICT: &str = "SELECT @@sql_mode LIKE '%STRICT%'";

/// Refuses a statement after which the server warned that a value is not what was given.
///
/// Outside of its strict mode a server stores another value than it was given: the nearest that
/// fits, or the digits before the first that is none. In any mode it reads text as a number to
/// compare it with one, so that `id = 0` finds `'bob'`. What else a mode allows stays allowed, such
/// as a column without a default that is left out.
pub(super) async fn check(session: &mut Session, statement: &Statement) -> Result<(), Fault> {
    let says = |keywords: &[&str]| {
        mysql_tokens(&statement.text, session.server.backslash)
            .any(|(_, token)| token.is_any(keywords))
    };
    // IGNORE asks for the nearest value, and a cast in a SELECT for what can be read.
    let reads = statements::is_select(statement);
    if says(&["IGNORE"]) || (reads && says(&["CAST", "CONVERT"])) {
        return Ok(());
    }
    let sets = session.batch("SHOW WARNINGS").await?;
    if reads {
        let messages = sets.iter().flatten().filter_map(|row| row.get_opt(2)?.ok());
        let messages: Vec<String> = messages.collect();
        timestamps::check_ignored_offsets(session, statement, &messages).await?;
    }
    let is_note = |row: &Row| row.get_opt(0).and_then(Result::ok) == Some("Note".to_owned());
    // Outside of its strict mode, MySQL cuts a text that is no decimal with the same note with
    // which it rounds one.
    let notes_count = numbers::has_broken_number(statement)
        && sets.iter().flatten().any(is_note)
        && xa::cell::<i64>(&session.batch(IS_STRICT).await?, 0) == Some(0);
    let mut counted = sets.iter().flatten().filter(|row| notes_count || !is_note(row));
    let Some(warning) = counted.find_map(|row| changed(row, reads)) else {
        return match session.server.warnings {
            Warnings::Limited(kept) if sets.iter().flatten().count() >= kept => {
                let message = format!(
                    "the server keeps only {kept} warnings, and may have changed a value: SET \
                     PERSIST max_error_count = {WARNINGS_KEPT}; in: {}",
                    excerpt(&statement.text)
                );
                Err(Fault::Refused(refusal(refusal::SQL_ERROR, Request, message)))
            }
            _ => Ok(()),
        };
    };
    let message = format!("{warning}; in: {}", excerpt(&statement.text));
    Err(Fault::Refused(refusal(refusal::SQL_VALUE, Business, message)))
}

/// The text of a warning that says that a value is not what was given. The columns are level, code
/// and message.
fn changed(row: &Row, reads: bool) -> Option<String> {
    let code = row.get_opt::<u16, usize>(1)?.ok()?;
    let message = row.get_opt::<String, usize>(2)?.ok()?;
    if !CHANGED.contains(&code) {
        return None;
    }
    // The text was compared with a number, or calculated with.
    if code == errors::UNREADABLE && ["DOUBLE", "DECIMAL"].iter().any(|one| message.contains(one)) {
        return Some(format!(
            "text was converted to a number ({message}): compare text with text, numbers with \
             numbers"
        ));
    }
    (!reads).then(|| format!("{message} (warning {code})"))
}
