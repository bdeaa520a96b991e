//! Times, as `until` has them.

use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime};
use handfast_schema::shortened;
use handfast_wire::Branch;
use serde_json::Value;

use crate::{Fault, begin::filled};

/// The longest time that anything waits: 366 days.
pub const WAIT_MS_MAX: u64 = 366 * DAY_MS;
pub(crate) const DAY_MS: u64 = 24 * 3_600_000;

pub(crate) const TIME_CURE: &str =
    "Write a time in RFC 3339, with its zone, such as `2030-01-31T10:00:00+01:00`.";

/// Reads a time in RFC 3339. The error continues a sentence about it.
pub(crate) fn parse(text: &str) -> Result<DateTime<FixedOffset>, &'static str> {
    // PostgreSQL writes zones as `+01`, and `strftime` as `+0100`.
    let short_zone = |_| DateTime::parse_from_str(&text.replacen(' ', "T", 1), "%FT%T%.f%#z");
    let has_year = text.as_bytes().get(..4).is_some_and(|year| year.iter().all(u8::is_ascii_digit));
    match DateTime::parse_from_rfc3339(text).or_else(short_zone) {
        Ok(time) if has_year && text.as_bytes().get(4) == Some(&b'-') => Ok(time),
        _ if is_local(&text.replacen(' ', "T", 1)) => Err("has no zone, such as `Z` or `+01:00`"),
        _ if NaiveDate::parse_from_str(text, "%F").is_ok() => Err("has no time of day and no zone"),
        _ => Err("is not a time in RFC 3339"),
    }
}

fn is_local(text: &str) -> bool {
    ["%FT%T%.f", "%FT%R"].iter().any(|form| NaiveDateTime::parse_from_str(text, form).is_ok())
}

/// Reads a time in RFC 3339, as milliseconds since 1970. It is rounded up, so that nothing happens
/// early. A time before 1970 is 0.
///
/// # Errors
/// It is no such time, or has no zone.
pub fn time_ms(text: &str) -> Result<u64, String> {
    let time = parse(text).map_err(|why| format!("{:?} {why}", shortened(text.into(), 64)))?;
    let is_between = time.timestamp_subsec_nanos() % 1_000_000 > 0;
    Ok(u64::try_from(time.timestamp_millis() + i64::from(is_between)).unwrap_or(0))
}

/// Checks the `until` of a branch of a new transaction, if it is written out or comes from the
/// input.
///
/// # Errors
/// It is no time, is in the past, or is more than [`WAIT_MS_MAX`] away.
pub fn check_until(branch: &Branch, input: Option<&Value>, now_ms: u64) -> Result<(), Fault> {
    let known = |until: &String| filled(until, input.unwrap_or(&Value::Null), None).ok();
    let Some(text) = branch.until.as_ref().and_then(known) else { return Ok(()) };
    let wrong = |why: String, cure| Fault::new("bad_time", branch, format!("`until`: {why}"), cure);
    let at_ms = time_ms(&text).map_err(|why| wrong(why, TIME_CURE))?;
    if at_ms < now_ms {
        let why = format!("{text:?} was {} ago", span(now_ms - at_ms));
        return Err(wrong(why, "Give a time in the future, and check its zone."));
    }
    if at_ms - now_ms > WAIT_MS_MAX {
        let why = format!("{text:?} is more than {} away", span(WAIT_MS_MAX));
        return Err(wrong(why, "Give an earlier time."));
    }
    Ok(())
}

/// A duration for people, in its two largest units: `3 d`, `1 h 30 min`.
pub fn span(ms: u64) -> String {
    let units = [(DAY_MS, "d"), (3_600_000, "h"), (60_000, "min"), (1000, "s"), (1, "ms")];
    let mut rest = ms;
    let parts = units.iter().skip_while(|(size, _)| *size > ms.max(1)).take(2);
    let parts = parts.filter_map(|(size, unit)| {
        let count = rest / size;
        rest %= size;
        (count > 0 || ms == 0).then(|| format!("{count} {unit}"))
    });
    parts.collect::<Vec<_>>().join(" ")
}

/// A duration as a definition writes it, without rounding: `3d`, `1h30m`.
pub fn duration_text(ms: u64) -> String {
    let mut text = String::new();
    let mut rest = ms;
    for (size, unit) in [(DAY_MS, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s"), (1, "ms")] {
        if rest >= size {
            text += &(rest / size).to_string();
            text += unit;
            rest %= size;
        }
    }
    if text.is_empty() { "0s".into() } else { text }
}

/// Checks that the duration in a field is longer than 0, and at most `max_ms`.
///
/// # Errors
/// A sentence with the field, its value and the limit that it breaks.
pub fn check_duration(field: &str, ms: Option<u64>, max_ms: u64) -> Result<(), String> {
    match ms {
        Some(0) => Err(format!("`{field}` is 0; it must be longer")),
        Some(ms) if ms > max_ms => Err(format!(
            "`{field}` is {}; the limit is {}",
            duration_text(ms),
            duration_text(max_ms)
        )),
        _ => Ok(()),
    }
}
