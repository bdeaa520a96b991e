//! Keeps the numbers of a request as they were written.
//!
//! The wire's types hold JSON as `serde_json::Value`, which reads `99999999999999.99` as `…98`, and
//! `10.50` as `10.5`. A request with such a number therefore keeps its text too, and the numbers
//! are put back where JSON is written for a participant. Fingerprints are taken of the values, as
//! in every release, so a repeat finds its transaction after an upgrade.

use std::{collections::BTreeMap, ops::Range};

use handfast_wire::{RawJson, RunSaga};
use serde_json::{Number, value::RawValue};

use crate::{Unreadable, parse::all_numbers};

/// Well-formed JSON as it is written, if reading it would change one of its numbers.
pub fn written(json: &str) -> Option<RawJson> {
    if all_numbers(json, is_unchanged) { None } else { json.to_owned().try_into().ok() }
}

/// Gives a start its input, with all digits.
///
/// # Errors
/// The input is not JSON, or has a key twice.
pub fn set_input(request: &mut RunSaga, input: &str) -> Result<(), Unreadable> {
    request.input = Some(crate::request(input)?);
    request.written = written(&format!(r#"{{"input":{input}}}"#));
    Ok(())
}

/// The value that these names lead to in nested objects.
pub fn field<'a>(json: &'a str, names: &[&str]) -> Option<&'a str> {
    names.iter().try_fold(json, |json, name| fields(json).remove(*name).map(RawValue::get))
}

/// The items of a list; none for any other value.
pub fn items(json: &str) -> Vec<&str> {
    let items: Vec<&RawValue> = serde_json::from_str(json).unwrap_or_default();
    items.into_iter().map(RawValue::get).collect()
}

/// `json` with the numbers of `written`, from which it was read. Values that were added or changed
/// since then stay.
pub fn restored(json: &str, written: &str) -> String {
    let mut numbers = Vec::new();
    find_changed(json, json, written, &mut numbers);
    numbers.sort_unstable_by_key(|(place, _)| place.start);
    let mut restored = String::with_capacity(json.len());
    let mut copied = 0;
    for (place, number) in numbers {
        restored.extend([&json[copied..place.start], number]);
        copied = place.end;
    }
    restored + &json[copied..]
}

/// Collects the places in `whole` of the numbers of its `part` that were written otherwise.
fn find_changed<'w>(
    whole: &str,
    part: &str,
    written: &'w str,
    numbers: &mut Vec<(Range<usize>, &'w str)>,
) {
    if all_numbers(written, is_unchanged) {
        return;
    }
    match written.trim_start().as_bytes()[0] {
        b'{' => {
            let parts = fields(part);
            for (name, written) in fields(written) {
                if let Some(part) = parts.get(&name) {
                    find_changed(whole, part.get(), written.get(), numbers);
                }
            }
        }
        b'[' => {
            for (part, written) in items(part).into_iter().zip(items(written)) {
                find_changed(whole, part, written, numbers);
            }
        }
        _ if as_read(written).is_some_and(|read| read == part) => {
            let start = part.as_ptr().addr() - whole.as_ptr().addr();
            numbers.push((start..start + part.len(), written));
        }
        _ => {}
    }
}

fn fields(json: &str) -> BTreeMap<String, &RawValue> {
    serde_json::from_str(json).unwrap_or_default()
}

fn is_unchanged(number: &str) -> bool {
    let is_short_integer = number.len() < 19 && number.bytes().all(|byte| byte.is_ascii_digit());
    is_short_integer || as_read(number).is_some_and(|read| read == number)
}

fn as_read(number: &str) -> Option<String> {
    number.parse::<Number>().ok().map(|read| read.to_string())
}
