//! Times and durations on the command line.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime};

/// A century. A deadline that is much further away would overflow the clock.
const DURATION_MAX: Duration = Duration::from_secs(36_525 * 86_400);

/// Reads a duration.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    let read = humantime::parse_duration(text);
    let read =
        read.map_err(|_| "give a duration with its unit, such as 500ms, 30s, 5m, 2h or 7d")?;
    Ok(read.min(DURATION_MAX))
}

/// Reads a duration of at least a millisecond.
pub(super) fn positive_duration(text: &str) -> Result<Duration, String> {
    let read = Some(duration(text)?).filter(|read| read.as_millis() > 0);
    read.ok_or_else(|| "give at least 1ms".into())
}

/// Reads a time, or how long ago.
pub(super) fn since(text: &str) -> Result<SystemTime, String> {
    let ago = humantime::parse_duration(text).ok();
    ago.and_then(|ago| SystemTime::now().checked_sub(ago)).or_else(|| time(text)).ok_or_else(|| {
        "give a time such as 2026-12-01, '2026-12-01 14:40' (both in UTC) or \
         2026-12-01T14:40:00+01:00, or how long ago, such as 2h"
            .into()
    })
}

fn time(text: &str) -> Option<SystemTime> {
    let text = text.trim_end_matches("UTC").trim_end_matches('Z').trim_end().replacen('T', " ", 1);
    let read = |form: &str| {
        let with_zone = DateTime::parse_from_str(&text, &format!("{form} %#z"));
        with_zone.map(|at| at.naive_utc()).or(NaiveDateTime::parse_from_str(&text, form)).ok()
    };
    let day = || Some(NaiveDate::parse_from_str(&text, "%F").ok()?.and_time(NaiveTime::MIN));
    let at = read("%F %T%.f").or_else(|| read("%F %R")).or_else(day)?;
    // `01-12-26` would be in the year 1.
    Some(at.and_utc().into()).filter(|at| *at >= UNIX_EPOCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_people_and_commands_write_them() {
        let expected = humantime::parse_rfc3339("2026-12-25T14:40:00Z").ok();
        for text in [
            "2026-12-25T14:40:00Z",
            "2026-12-25 14:40",
            "2026-12-25 14:40:00.000 UTC",
            "2026-12-25T15:40:00+01:00",
            "2026-12-25 15:40 +01",
            "2026-12-25T09:10:00-0530",
        ] {
            assert_eq!(since(text).ok(), expected, "{text}");
        }
        assert_eq!(since("2026-12-25"), since("2026-12-25 00:00"));
        for text in [
            "",
            "yesterday",
            "25-12-26",
            "2026-02-30",
            "2026-12-25 14",
            "2026-12-25 14:40+25:00",
            "2026-12-25 14:40+",
        ] {
            assert!(since(text).is_err_and(|why| why.contains("2026-12-01")), "{text}");
        }
    }
}
