//! Timestamps and durations: their texts and their ranges, as CEL defines them.

use std::{cmp::Ordering, ops::RangeInclusive};

use chrono::{DateTime, FixedOffset, NaiveDateTime, TimeDelta};

use super::value::Value;

/// The years 1 to 9999, in seconds since 1970.
const TIMESTAMP_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
/// About 10,000 years.
const DURATION_SECONDS_MAX: i64 = 315_576_000_000;
const SECOND_NS: i128 = 1_000_000_000;
/// Further digits of a fraction are far less than a nanosecond.
const FRACTION_DIGITS_MAX: usize = 24;

const UNITS_NS: [(&str, i128); 10] = [
    ("w", 7 * 24 * 3600 * SECOND_NS),
    ("d", 24 * 3600 * SECOND_NS),
    ("h", 3600 * SECOND_NS),
    ("m", 60 * SECOND_NS),
    ("s", SECOND_NS),
    ("ms", 1_000_000),
    ("us", 1000),
    ("\u{b5}s", 1000),
    ("\u{3bc}s", 1000),
    ("ns", 1),
];

const TIMESTAMP_RANGE: &str =
    "a timestamp is outside the years 1 to 9999; as a number, it counts whole seconds since 1970";
const DURATION_RANGE: &str = "a duration is longer than 10,000 years";
const DURATION_FORM: &str = "a duration is written like `1h30m`, in w, d, h, m, s, ms, us or ns";

/// The timestamp, if it is in range. `None` stands for an overflow.
pub(super) fn timestamp(time: Option<DateTime<FixedOffset>>) -> Result<Value, &'static str> {
    let time = time.filter(|time| TIMESTAMP_SECONDS.contains(&time.timestamp()));
    match time.ok_or(TIMESTAMP_RANGE)? {
        time if i128::from(time.timestamp_subsec_nanos()) < SECOND_NS => Ok(Value::Time(time)),
        _ => Err("a timestamp cannot be a leap second"),
    }
}

/// The duration, if it is in range. `None` stands for an overflow.
pub(super) fn duration(delta: Option<TimeDelta>) -> Result<Value, &'static str> {
    let is_in_range = |delta: &TimeDelta| delta.num_seconds().abs() <= DURATION_SECONDS_MAX;
    delta.filter(is_in_range).map(Value::Duration).ok_or(DURATION_RANGE)
}

/// Reads a duration as CEL writes it, or as `within` takes it, such as `2 days`.
pub(super) fn parse_duration(text: &str) -> Result<Value, &'static str> {
    parse_short_units(text).or_else(|why| {
        let ms =
            handfast_wire::duration_ms(text).ok().filter(|_| text == text.trim()).ok_or(why)?;
        duration(i64::try_from(ms).ok().and_then(TimeDelta::try_milliseconds))
    })
}

/// Reads a text such as `-1h30.5m`, without floating point. Parts of a nanosecond are dropped.
fn parse_short_units(text: &str) -> Result<Value, &'static str> {
    let is_of_number = |c: char| c.is_ascii_digit() || c == '.';
    let mut rest = match text.strip_prefix(['-', '+']).unwrap_or(text) {
        "" => return Err(DURATION_FORM),
        "0" => "",
        unsigned => unsigned,
    };
    let mut total_ns = 0_i128;
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|c| !is_of_number(c)).ok_or(DURATION_FORM)?);
        let (unit, after) = after.split_at(after.find(is_of_number).unwrap_or(after.len()));
        let (_, unit_ns) = UNITS_NS.iter().find(|(name, _)| *name == unit).ok_or(DURATION_FORM)?;
        total_ns = total_ns.checked_add(nanoseconds(number, *unit_ns)?).ok_or(DURATION_RANGE)?;
        rest = after;
    }
    let seconds = i64::try_from(total_ns / SECOND_NS).ok();
    let parts = seconds.zip(u32::try_from(total_ns % SECOND_NS).ok());
    let delta = parts.and_then(|(seconds, nanos)| TimeDelta::new(seconds, nanos));
    duration(delta.map(|delta| if text.starts_with('-') { -delta } else { delta }))
}

/// A number of units. It has nothing but digits and points.
fn nanoseconds(number: &str, unit_ns: i128) -> Result<i128, &'static str> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() && fraction.is_empty() || fraction.contains('.') {
        return Err(DURATION_FORM);
    }
    let fraction = &fraction[..fraction.len().min(FRACTION_DIGITS_MAX)];
    let scaled = |digits: &str| format!("0{digits}").parse::<i128>().ok()?.checked_mul(unit_ns);
    let fraction_ns = scaled(fraction).map(|ns| fraction.bytes().fold(ns, |ns, _| ns / 10));
    let both = scaled(whole).zip(fraction_ns);
    both.and_then(|(whole, fraction)| whole.checked_add(fraction)).ok_or(DURATION_RANGE)
}

/// RFC 3339, in UTC.
pub(super) fn timestamp_text(time: &DateTime<FixedOffset>) -> String {
    let utc = time.naive_utc().format("%FT%T");
    format!("{utc}{}Z", fraction_text(time.timestamp_subsec_nanos()))
}

/// Seconds, such as `60.001s`.
pub(super) fn duration_text(delta: &TimeDelta) -> String {
    let sign = if *delta < TimeDelta::zero() { "-" } else { "" };
    let fraction = fraction_text(delta.subsec_nanos().unsigned_abs());
    format!("{sign}{}{fraction}s", delta.num_seconds().abs())
}

fn fraction_text(nanos: u32) -> String {
    format!(".{nanos:09}").trim_end_matches('0').trim_end_matches('.').into()
}

/// What a `get…` function gives for a duration; `None` if it takes no duration.
pub(super) fn part_of_duration(function: &str, delta: &TimeDelta) -> Option<i64> {
    match function {
        "getHours" => Some(delta.num_hours()),
        "getMinutes" => Some(delta.num_minutes()),
        "getSeconds" => Some(delta.num_seconds()),
        // The others convert the whole duration. CEL defines this one as a part of it.
        "getMilliseconds" => Some(i64::from(delta.subsec_nanos() / 1_000_000)),
        _ => None,
    }
}

/// Whether a text begins like a date with a time of day. This is far cheaper than parsing it.
pub(super) fn may_be_time(text: &str) -> bool {
    matches!(text.as_bytes(), [_, _, _, _, b'-', _, _, b'-', _, _, b'T' | b't' | b' ', ..])
}

/// The order of two texts that are both times; `None` if they are not. JSON has no type for times,
/// and by the alphabet `10:30+02:00` would be later than `09:00Z`.
pub(super) fn compare_texts(a: &str, b: &str) -> Option<Result<Ordering, &'static str>> {
    let ((a, a_offset), (b, b_offset)) = (time_in(a)?, time_in(b)?);
    Some(match (a_offset, b_offset) {
        (None, Some(offset)) | (Some(offset), None) if offset != 0 => {
            Err("it orders a time with an offset and a time without a zone")
        }
        _ => Ok(a.cmp(&b)),
    })
}

/// The time in UTC and the offset in seconds; or the time as it is written, if it has no zone.
fn time_in(text: &str) -> Option<(NaiveDateTime, Option<i32>)> {
    let text = text.to_ascii_uppercase().replacen(' ', "T", 1);
    ["%FT%T%.f", "%FT%R"].into_iter().find_map(|form| {
        match DateTime::parse_from_str(&text, &format!("{form}%#z")) {
            Ok(time) => Some((time.naive_utc(), Some(time.offset().local_minus_utc()))),
            Err(_) => Some((NaiveDateTime::parse_from_str(&text, form).ok()?, None)),
        }
    })
}
