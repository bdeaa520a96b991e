//! One statement of a caller, and the rows that it returns.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    vote::{
        Cause::{Business, Passing, Request},
        Refusal,
    },
    work::{Param, Rows, Statement},
};
use mysql_async::{Column, Conn, Params, Row, prelude::Queryable};
use tokio::time::timeout;

use super::{
    errors, lists, numbers, sessions::Session, statements, timestamps, values, warnings,
    work::Fault,
};
use crate::{
    output::{Output, Returns},
    refusal::{self, bounded, refusal},
    sql::{RESULT_BYTES_MAX, excerpt},
};

/// How much later than the server we give up a statement: MySQL itself limits only reads.
const GRACE: Duration = Duration::from_millis(250);

/// Waits for a statement that runs, a little longer than its limit.
pub(super) async fn in_time<T>(
    statement: &Statement,
    limit: Duration,
    ran: impl Future<Output = Result<T, Fault>>,
) -> Result<T, Fault> {
    timeout(limit.saturating_add(GRACE), ran).await.map_err(|_| {
        let message = format!("no answer within {limit:?} to: {}", excerpt(&statement.text));
        Fault::Dead(refusal(refusal::STATEMENT_TIMEOUT, Passing, message))
    })?
}

/// Runs one statement; as a prepared one, so that it cannot be several.
pub(super) async fn run(
    session: &mut Session,
    statement: &Statement,
    room: &mut usize,
    output: Option<&Output>,
) -> Result<Option<Rows>, Fault> {
    let converted = timestamps::in_session_zone(session, statement).await?;
    let expanded = lists::expand(&converted, session.server.backslash).map_err(Fault::Refused)?;
    let text = numbers::with_exact_decimals(&expanded, session.server.backslash)
        .map_err(Fault::Refused)?;
    let params = values::bound(&expanded.params).map_err(Fault::Refused)?;
    let room = statement.returns.then_some(room);
    let ran = fetch(session.ask(), &text, params, room, output.is_some()).await;
    if !matches!(&ran, Err(Fault::Dead(_))) {
        session.answered();
    }
    if matches!(&ran, Err(Fault::Refused(why)) if errors::says_read_only(why)) {
        session.leave_server();
    }
    let Fetched { count, rows, returns, warned } =
        ran.map_err(|fault| with_cure(fault, statement))?;
    if warned {
        warnings::check(session, statement).await?;
    }
    if let Some((output, (columns, mut returns))) = output.zip(returns) {
        for (at, column) in columns.iter().enumerate() {
            if session.server.mariadb && is_json(session, column).await? {
                returns.read_as_json(at);
            }
        }
        timestamps::add_offsets(session, &columns, &mut returns).await?;
        output.add(returns);
    }
    match statement.rows {
        Some(wanted) if wanted != count => {
            let start = excerpt(&statement.text);
            let message = format!("row count {count}, expected {wanted}, from: {start}");
            Err(Fault::Refused(refusal(refusal::ROWS_MISMATCH, Business, message)))
        }
        _ => Ok(rows),
    }
}

/// Whether MariaDB means a column as JSON. It sends it as text; only the constraint tells that it
/// gives to such columns.
async fn is_json(session: &mut Session, column: &Column) -> Result<bool, Fault> {
    const LOOK: &str = "SELECT 1 FROM information_schema.check_constraints \
        WHERE constraint_schema = ? AND table_name = ? AND check_clause IN (?, ?, ?) LIMIT 1";
    if !values::may_be_json(column) {
        return Ok(false);
    }
    // The session's `sql_mode` and `sql_quote_show_create` say how the name is quoted.
    let name = column.org_name_str();
    let [a, b, c] = ["`", "\"", ""].map(|quote| format!("json_valid({quote}{name}{quote})"));
    let params = (column.schema_str().into_owned(), column.org_table_str().into_owned(), a, b, c);
    let found = session.ask().exec_first::<u8, _, _>(LOOK, params).await.map_err(Fault::from);
    if !matches!(found, Err(Fault::Dead(_))) {
        session.answered();
    }
    Ok(found?.is_some())
}

/// Adds how parameters are written, if the statement has them as for PostgreSQL.
fn with_cure(mut fault: Fault, statement: &Statement) -> Fault {
    if let Fault::Refused(why) = &mut fault
        && [refusal::SQL_PARAMETER, refusal::SQL_SYNTAX].contains(&why.code.as_str())
        && let Some(cure) = statements::foreign_parameters(&statement.text)
    {
        why.message = bounded(format!("{cure}; {}", why.message));
    }
    fault
}

struct Fetched {
    /// Rows returned, or affected where none can be returned.
    count: u64,
    rows: Option<Rows>,
    /// Its part of the output.
    returns: Option<(Arc<[Column]>, Returns)>,
    warned: bool,
}

/// Runs a statement and reads what it returns; keeps that if there is room for it. Rows that cannot
/// be handed back end the session: it would have to read the rest of them, however long that takes.
async fn fetch(
    conn: &mut Conn,
    text: &str,
    params: Params,
    mut room: Option<&mut usize>,
    has_output: bool,
) -> Result<Fetched, Fault> {
    let mut result = conn.exec_iter(text, params).await?;
    let mut count = result.affected_rows();
    let mut first: Option<Rows> = None;
    let mut returns = None;
    while !result.is_empty() {
        let columns = result.columns().filter(|columns| !columns.is_empty());
        // A procedure may return several results; the first one is what the caller gets.
        let is_first = columns.is_some() && first.is_none();
        if let (true, Some(columns)) = (is_first, columns) {
            count = 0;
            let names: Vec<_> = columns.iter().map(|one| one.name_str().into_owned()).collect();
            returns = has_output.then(|| (columns, Returns::new(names.clone())));
            first = Some(Rows { columns: names, rows: Vec::new() });
        }
        while let Some(row) = result.next().await? {
            count += u64::from(is_first);
            if let (true, Some((_, returns))) = (is_first, &mut returns) {
                returns.push(|| values::cells(&row));
            }
            if let (true, Some(rows), Some(room)) = (is_first, &mut first, &mut room) {
                rows.rows.push(taken(row, room).map_err(Fault::Dead)?);
            }
        }
    }
    // The driver returns the error of a later result only when more is asked for.
    result.drop_result().await?;
    let rows = first.filter(|_| room.is_some());
    Ok(Fetched { count, rows, returns, warned: conn.get_warnings() > 0 })
}

fn taken(row: Row, room: &mut usize) -> Result<Vec<Param>, Refusal> {
    let (values, size) = values::returned(row)?;
    *room = room.checked_sub(size).ok_or_else(|| {
        let message = format!("the rows take more than {RESULT_BYTES_MAX} bytes");
        refusal(refusal::RESULT_TOO_LARGE, Request, message)
    })?;
    Ok(values)
}
