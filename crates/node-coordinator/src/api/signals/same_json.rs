//! Compares two JSON texts by their values.
//!
//! The receipt of a repeated signal or reply says whether its data differ from the first. A sender
//! may serialize the same data differently each time, so `signals.rs` cannot compare the texts
//! alone. Numbers are not parsed as floats, which could make two different long ids equal.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

/// Values that are nested deeper are compared as text.
const DEPTH_MAX: usize = 64;

/// Whether two texts differ at most in the order of keys, in escapes, and in how numbers are
/// written. Numbers are compared with all their digits.
pub(super) fn is_same_json(one: &str, other: &str) -> bool {
    is_same(one, other, DEPTH_MAX)
}

fn is_same(one: &str, other: &str, depth: usize) -> bool {
    if one == other || depth == 0 {
        return one == other;
    }
    let same = |one: &RawValue, other: &RawValue| is_same(one.get(), other.get(), depth - 1);
    if let Some([one, other]) = parsed::<BTreeMap<String, &RawValue>>(one, other) {
        one.keys().eq(other.keys()) && one.values().zip(other.values()).all(|(a, b)| same(a, b))
    } else if let Some([one, other]) = parsed::<Vec<&RawValue>>(one, other) {
        one.len() == other.len() && one.iter().zip(other).all(|(a, b)| same(a, b))
    } else if let Some([one, other]) = parsed::<String>(one, other) {
        one == other
    } else {
        decimal(one).is_some_and(|one| Some(one) == decimal(other))
    }
}

fn parsed<'a, T: serde::Deserialize<'a>>(one: &'a str, other: &'a str) -> Option<[T; 2]> {
    Some([serde_json::from_str(one).ok()?, serde_json::from_str(other).ok()?])
}

/// Whether a number is negative, its significant digits, and its power of ten.
fn decimal(number: &str) -> Option<(bool, String, i64)> {
    let unsigned = number.strip_prefix('-').unwrap_or(number);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let significant = digits.trim_matches('0');
    if significant.is_empty() {
        return Some((false, String::new(), 0));
    }
    let shift = i64::try_from(digits.trim_end_matches('0').len()).ok()?
        - i64::try_from(whole.len()).ok()?;
    let power = exponent.parse::<i64>().ok()?.checked_sub(shift)?;
    Some((number.starts_with('-'), significant.into(), power))
}
