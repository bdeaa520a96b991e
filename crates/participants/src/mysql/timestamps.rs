//! `TIMESTAMP` values on their way from one database to another.
//!
//! These servers show and read such a value in the session's time zone, without naming the zone.
//! So an output gets the offsets beside its values, and a parameter is converted with its offset.

use std::{borrow::Cow, collections::BTreeSet};

use handfast_core::{
    vote::Cause::Business,
    work::{Param, Statement},
};
use mysql_async::{Column, consts::ColumnType};

use super::{sessions::Session, work::Fault, xa};
use crate::{
    output::Returns,
    refusal::{self, refusal},
    sql::excerpt,
    template_value::TemplateValue,
};

/// The number of rows whose offsets are in an output.
const ROWS_MAX: usize = 32;
/// By how many minutes clocks are set back.
const SHIFTS: [i32; 4] = [-60, -30, 30, 60];

/// Adds the offsets of the `TIMESTAMP` columns to the rows that a statement has just returned.
pub(super) async fn add_offsets(
    session: &mut Session,
    columns: &[Column],
    returns: &mut Returns,
) -> Result<(), Fault> {
    let is_timestamp = |at: &usize| columns[*at].column_type() == ColumnType::MYSQL_TYPE_TIMESTAMP;
    let texts = |at| (at, returns.texts(at).take(ROWS_MAX).collect::<Vec<_>>());
    let columns: Vec<_> = (0..columns.len()).filter(is_timestamp).map(texts).collect();
    let times = columns.iter().flat_map(|(_, texts)| texts.iter().flatten());
    let times: BTreeSet<_> = times.filter_map(|text| Some(split(text)?.0)).collect();
    if times.is_empty() {
        return Ok(());
    }
    let queries: Vec<_> = times.iter().map(|time| offset_query(time)).collect();
    session.own_selects += queries.len() as u64;
    let sets = session.batch(&queries.join("; ")).await?;
    let offset = |text: &Option<String>| {
        let (time, _) = split(text.as_ref()?)?;
        let at = times.iter().position(|other| *other == time)?;
        let minutes: i64 = xa::cell(sets.get(at..)?, 0)?;
        let sign = if minutes < 0 { '-' } else { '+' };
        Some(format!("{sign}{:02}:{:02}", minutes.abs() / 60, minutes.abs() % 60))
    };
    for (at, texts) in &columns {
        returns.set_offsets(*at, texts.iter().map(offset).collect());
    }
    Ok(())
}

/// The offset of a local time in minutes; null if the clock shows that time twice.
fn offset_query(time: &str) -> String {
    let utc = format!("CONVERT_TZ('{time}', @@time_zone, '+00:00')");
    let is_repeated = SHIFTS.map(|minutes| {
        format!("CONVERT_TZ({utc} + INTERVAL {minutes} MINUTE, '+00:00', @@time_zone) = '{time}'")
    });
    format!("SELECT IF({}, NULL, TIMESTAMPDIFF(MINUTE, {utc}, '{time}'))", is_repeated.join(" OR "))
}

/// The statement with the timestamps of templates as texts in the session's time zone. One whose
/// offset is not known stays as it is, so that it still finds its row at its own server.
pub(super) async fn in_session_zone<'a>(
    session: &mut Session,
    statement: &'a Statement,
) -> Result<Cow<'a, Statement>, Fault> {
    let mut converted = Cow::Borrowed(statement);
    for (at, param) in statement.params.iter().enumerate() {
        let Some(TemplateValue::Timestamp { local, offset }) = TemplateValue::of(param) else {
            continue;
        };
        let text = match split(local).zip(offset.filter(|offset| is_literal(offset))) {
            Some(((time, fraction), offset)) => {
                let time = convert(session, time, offset).await?;
                time.ok_or_else(|| ambiguous(statement, local, offset))? + fraction
            }
            None => local.into(),
        };
        converted.to_mut().params[at] = Param::Text(text);
    }
    Ok(converted)
}

/// Refuses a query in which the server has ignored a parameter's offset, as one of these warnings
/// says, and so has read another moment. Statements that write are refused for any such warning.
pub(super) async fn check_ignored_offsets(
    session: &mut Session,
    statement: &Statement,
    warnings: &[String],
) -> Result<(), Fault> {
    for param in &statement.params {
        let Param::Text(text) = param else { continue };
        let Some((time, offset)) = with_offset(text) else { continue };
        if warnings.iter().any(|warning| warning.contains(&**text))
            && convert(session, &time, &offset).await?.as_ref() != Some(&time)
        {
            let message = format!(
                "the server ignores the offset of {text}, and its session has another one; send \
                 the time without an offset, in the session's time zone; in: {}",
                excerpt(&statement.text)
            );
            return Err(Fault::Refused(refusal(refusal::SQL_VALUE, Business, message)));
        }
    }
    Ok(())
}

/// A time up to its seconds, and its offset as `+01:00`, if the text ends with one.
fn with_offset(text: &str) -> Option<(String, String)> {
    let text = text.replacen('T', " ", 1).replacen('Z', "+00", 1);
    let (time, rest) = split(&text)?;
    let offset = &rest[rest.find(['+', '-'])?..];
    Some((time.into(), if offset.contains(':') { offset.into() } else { format!("{offset}:00") }))
}

/// `None` if the session would read the result as another moment.
async fn convert(session: &mut Session, time: &str, offset: &str) -> Result<Option<String>, Fault> {
    let here = format!("CONVERT_TZ('{time}', '{offset}', @@time_zone)");
    let query = format!(
        "SELECT IF(CONVERT_TZ({here}, @@time_zone, '{offset}') = '{time}', \
         DATE_FORMAT({here}, '%Y-%m-%d %H:%i:%s'), NULL)"
    );
    session.own_selects += 1;
    Ok(xa::cell(&session.batch(&query).await?, 0))
}

fn ambiguous(statement: &Statement, local: &str, offset: &str) -> Fault {
    let message = format!(
        "the time {local}{offset} is ambiguous in the session's time zone; pass \
         UNIX_TIMESTAMP(…), or use UTC there; in: {}",
        excerpt(&statement.text)
    );
    Fault::Refused(refusal(refusal::SQL_VALUE, Business, message))
}

/// A time up to its seconds, and their fraction. `None` for the zero date.
fn split(text: &str) -> Option<(&str, &str)> {
    let parts = text.split_at_checked("2027-01-31 10:00:00".len());
    parts.filter(|_| is_literal(text) && !text.starts_with("0000"))
}

/// Whether a text has only the characters of times, and so is safe between quotes.
fn is_literal(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit() || b"+-:. ".contains(&byte))
}
