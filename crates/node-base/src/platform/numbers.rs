//! Parses JSON without losing a digit. `serde_json` rounds a number that fits neither a 64-bit
//! integer nor a float, which would silently change an amount or an id. Subscriptions, flows and
//! `saga test` parse users' JSON here.

use handfast_saga::template::strings_in;
use serde_json::{Number, Value};

/// Reads JSON. A number that a [`Value`] would round becomes a string with all its digits.
pub fn exact(json: &str) -> Result<Value, serde_json::Error> {
    let mut quoted = String::with_capacity(json.len());
    let mut rest = 0;
    let end = json.len()..json.len();
    for string in strings_in(json).chain([end]) {
        let ends_word = |c: char| !c.is_ascii_alphanumeric() && !"+-.".contains(c);
        for part in json[rest..string.start].split_inclusive(ends_word) {
            let (word, after) = part.split_at(part.trim_end_matches(ends_word).len());
            let quote = if is_rounded(word) { "\"" } else { "" };
            quoted.extend([quote, word, quote, after]);
        }
        rest = string.end;
        quoted += &json[string];
    }
    serde_json::from_str(&quoted)
}

fn is_rounded(word: &str) -> bool {
    let is_number = word.starts_with(|c: char| c == '-' || c.is_ascii_digit());
    let read = || word.parse::<Number>().ok().map(|number| number.to_string());
    is_number && read().is_none_or(|read| significant_digits(&read) != significant_digits(word))
}

/// The digits of a number without its sign, point and exponent, and without zeros at either end.
fn significant_digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    mantissa.replace(['-', '.'], "").trim_matches('0').into()
}
