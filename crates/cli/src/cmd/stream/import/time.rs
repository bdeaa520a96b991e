//! The time of an imported event, as RFC 3339.

use chrono::{
    DateTime, FixedOffset, NaiveTime, SecondsFormat, Utc,
    format::{Parsed, StrftimeItems, parse},
};

use crate::args::Times;

/// The forms that cannot be mistaken for others.
const DATES: [&str; 3] = ["%Y-%m-%d", "%Y/%m/%d", "%d.%m.%Y"];
const TIMES: [&str; 5] = ["", "T%H:%M:%S%.f", " %H:%M:%S%.f", "T%H:%M", " %H:%M"];
const ZONES: [&str; 2] = ["", " %#z"];

/// Reads the value of the column that `--time` names.
pub fn read(text: &str, how: &Times) -> Result<String, String> {
    let text = text.trim();
    let counted = |digits| since_1970(text, digits).ok_or(format!("{text:?} is no such number"));
    let time = match how.time_format.as_deref() {
        Some("seconds") => counted(9)?,
        Some("milliseconds") => counted(6)?,
        Some(format) => {
            let found = parsed(text, format);
            complete(
                found.ok_or(format!("{text:?} does not match the time format {format:?}"))?,
                text,
                how,
            )?
        }
        None => complete(recognised(text)?, text, how)?,
    };
    Ok(time.to_rfc3339_opts(SecondsFormat::AutoSi, true))
}

/// The time at which an exported event was appended.
pub fn of_millis(at_ms: u64) -> Option<String> {
    let time = DateTime::from_timestamp_millis(at_ms.try_into().ok()?)?;
    Some(time.to_rfc3339_opts(SecondsFormat::Millis, true))
}

/// `digits` is the number of decimal places from the unit down to nanoseconds.
fn since_1970(text: &str, digits: usize) -> Option<DateTime<FixedOffset>> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    whole.parse::<i64>().ok()?;
    let nanos = format!("{whole}{fraction:0<digits$.digits$}").parse().ok()?;
    Some(DateTime::<Utc>::from_timestamp_nanos(nanos).into())
}

fn recognised(text: &str) -> Result<Parsed, String> {
    let zoned = text.strip_suffix(" UTC").map(|time| format!("{time}Z"));
    let forms = DATES.iter().flat_map(|date| TIMES.map(|time| format!("{date}{time}")));
    let mut forms = forms.flat_map(|form| ZONES.map(|zone| format!("{form}{zone}")));
    let found = forms.find_map(|form| parsed(zoned.as_deref().unwrap_or(text), &form));
    found.ok_or_else(|| {
        format!(
            "{text:?} is not a valid time, or is ambiguous: give --time-format, such as \
             '%m/%d/%Y %H:%M', seconds or milliseconds"
        )
    })
}

fn parsed(text: &str, format: &str) -> Option<Parsed> {
    let mut found = Parsed::new();
    parse(&mut found, text, StrftimeItems::new(format)).ok()?;
    // `%Y` also takes the 01 of 01/02/03.
    found.year().is_none_or(|year| year >= 1_000).then_some(found)
}

fn complete(found: Parsed, text: &str, how: &Times) -> Result<DateTime<FixedOffset>, String> {
    let zone = found.to_fixed_offset().ok().or(how.time_zone);
    let zone =
        zone.ok_or(format!("{text:?} has no zone: give --time-zone, such as UTC or +01:00"))?;
    let local = match (found.hour_mod_12(), found.timestamp()) {
        (None, None) => found.to_naive_date().map(|date| date.and_time(NaiveTime::MIN)),
        _ => found.to_naive_datetime_with_offset(zone.local_minus_utc()),
    };
    let time = local.ok().and_then(|local| local.and_local_timezone(zone).single());
    time.ok_or(format!("{text:?} is not a valid time"))
}
