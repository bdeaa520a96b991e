//! Times on the command line.

use std::time::{Duration, SystemTime};

/// The length of a date, such as `2026-12-01`.
const DATE: usize = 10;
/// The length of a date with hour and minute.
const MINUTE: usize = 16;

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
    let text = text.trim_end_matches("UTC").trim_end_matches('Z');
    let (local, zone) = match text.rfind(['+', '-']).filter(|at| *at > DATE) {
        Some(at) => text.split_at(at),
        None => (text, "+00"),
    };
    let local = local.trim_end();
    let rest = match local.len() {
        DATE => "T00:00:00",
        MINUTE => ":00",
        _ => "",
    };
    let at = humantime::parse_rfc3339_weak(&format!("{local}{rest}")).ok()?;
    let digits = zone[1..].replace(':', "");
    let (hours, minutes) = digits.split_at_checked(2)?;
    let number = |text: &str, end| text.parse::<u64>().ok().filter(|number| *number < end);
    let minutes = if minutes.is_empty() { 0 } else { number(minutes, 60)? };
    let offset = Duration::from_secs((number(hours, 24)? * 60 + minutes) * 60);
    if zone.starts_with('+') { at.checked_sub(offset) } else { at.checked_add(offset) }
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
        for text in
            ["", "yesterday", "2026-12-25 14", "2026-12-25 14:40+25:00", "2026-12-25 14:40+"]
        {
            assert!(since(text).is_err_and(|why| why.contains("2026-12-01")), "{text}");
        }
    }
}
