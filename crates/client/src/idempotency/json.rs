//! JSON by its value: the order of keys, white space and the form of numbers do not matter.
//!
//! `serde_json` reads numbers as `f64`, and would take 9007199254740993 for 9007199254740992. So it
//! only checks the text here, and decodes strings.

use std::borrow::Cow;

use serde::de::IgnoredAny;

/// Deeper values are not read. `serde_json` has the same limit.
const DEPTH_MAX: usize = 128;

/// A JSON value.
#[derive(Debug, PartialEq, Eq)]
pub enum Json<'t> {
    /// `null`, `true`, `false`, or a number as its digits and exponent: `-12e3`.
    Plain(Cow<'t, str>),
    Text(Cow<'t, str>),
    List(Vec<Json<'t>>),
    /// Sorted by the keys. Those that are there several times keep their order.
    Map(Vec<(Cow<'t, str>, Json<'t>)>),
}

impl<'t> Json<'t> {
    /// `None` if the text is not JSON, or holds something that has no exact value here.
    pub fn read(text: &'t str) -> Option<Self> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        serde_json::from_str::<IgnoredAny>(text).ok()?;
        Valid(text).value(DEPTH_MAX)
    }

    /// The value at a JSON pointer. Of several fields with the same name, the last one counts, as
    /// for most parsers.
    pub fn at(&self, pointer: &Pointer) -> Option<&Self> {
        pointer.0.iter().try_fold(self, |value, token| match value {
            Self::Map(fields) => fields.iter().rfind(|(key, _)| key == token).map(|(_, v)| v),
            Self::List(items) => items.get(token.parse::<usize>().ok()?),
            Self::Plain(_) | Self::Text(_) => None,
        })
    }
}

/// A JSON pointer (RFC 6901), such as `/order/id`.
#[derive(Debug, PartialEq, Eq)]
pub struct Pointer(Vec<String>);

impl Pointer {
    pub fn new(text: &str) -> Result<Self, String> {
        let tokens = text.strip_prefix('/');
        let tokens = tokens.ok_or_else(|| format!("`{text}` does not begin with `/`"))?;
        let unescaped = |token: &str| token.replace("~1", "/").replace("~0", "~");
        Ok(Self(tokens.split('/').map(unescaped).collect()))
    }
}

/// The rest of a text that is known to be valid JSON. So commas and colons say nothing, and are
/// skipped like white space.
struct Valid<'t>(&'t str);

impl<'t> Valid<'t> {
    fn value(&mut self, depth: usize) -> Option<Json<'t>> {
        let depth = depth.checked_sub(1)?;
        Some(match self.next()? {
            b'{' => {
                self.take(1);
                let mut fields = Vec::new();
                while self.next()? != b'}' {
                    fields.push((self.string()?, self.value(depth)?));
                }
                self.take(1);
                fields.sort_by(|(one, _), (other, _)| one.cmp(other));
                Json::Map(fields)
            }
            b'[' => {
                self.take(1);
                let mut items = Vec::new();
                while self.next()? != b']' {
                    items.push(self.value(depth)?);
                }
                self.take(1);
                Json::List(items)
            }
            b'"' => Json::Text(self.string()?),
            first => {
                let is_part = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
                let length = self.0.find(|c| !is_part(c)).unwrap_or(self.0.len());
                let text = self.take(length);
                let is_number = first == b'-' || first.is_ascii_digit();
                Json::Plain(if is_number { exact(text)?.into() } else { text.into() })
            }
        })
    }

    /// The first byte of the next value, or the end of this one.
    fn next(&mut self) -> Option<u8> {
        self.0 = self.0.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        self.0.bytes().next()
    }

    fn take(&mut self, length: usize) -> &'t str {
        let (taken, rest) = self.0.split_at(length);
        self.0 = rest;
        taken
    }

    fn string(&mut self) -> Option<Cow<'t, str>> {
        self.next();
        let (mut length, mut has_escapes) = (1, false);
        loop {
            length += match self.0.as_bytes().get(length)? {
                b'"' => break,
                b'\\' => {
                    has_escapes = true;
                    2
                }
                _ => 1,
            };
        }
        let quoted = self.take(length + 1);
        match has_escapes {
            // It fails for half of a surrogate pair, which is no character.
            true => serde_json::from_str(quoted).ok().map(Cow::Owned),
            false => Some(Cow::Borrowed(&quoted[1..length])),
        }
    }
}

/// A number as its digits, without zeros at either end, and its exponent. `None` if the exponent is
/// astronomical.
fn exact(number: &str) -> Option<String> {
    let (sign, number) = number.strip_prefix('-').map_or(("", number), |number| ("-", number));
    let (digits, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let digits = [whole, fraction].concat();
    let significant = digits.trim_end_matches('0');
    let zeros = i64::try_from(digits.len() - significant.len()).ok()?;
    let exponent = exponent.parse::<i64>().ok()?.checked_add(zeros)?;
    let exponent = exponent.checked_sub(i64::try_from(fraction.len()).ok()?)?;
    Some(match significant.trim_start_matches('0') {
        "" => "0".into(),
        significant => format!("{sign}{significant}e{exponent}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn same(one: &str, other: &str) -> bool {
        let (one, other) = (Json::read(one), Json::read(other));
        assert!(one.is_some() && other.is_some(), "{one:?} {other:?}");
        one == other
    }

    #[test]
    fn numbers_are_compared_by_their_exact_value() {
        for one in ["1", "1.0", "1e0", "10e-1", "0.1E+1", "1.000e00", "0.00001e5"] {
            assert!(same("1", one), "{one}");
        }
        assert!(same("0", "-0.0e7"));
        assert!(same("1200", "1.2e3"));
        assert!(!same("9007199254740993", "9007199254740992"));
        assert!(!same("0.1", "0.10000000000000001"));
        assert!(!same("1", "-1"));
        assert!(!same("1", "10"));
        assert!(!same("1", r#""1""#));
        assert_eq!(Json::read("1e99999999999999999999"), None);
    }

    #[test]
    fn order_and_white_space_do_not_matter_but_duplicates_do() {
        assert!(same(
            r#"{"a":1,"b":[true,null]}"#,
            "\u{feff} { \"b\" : [ true , null ],\r\n\t\"a\":1 }"
        ));
        assert!(!same(r#"{"a":1,"a":2}"#, r#"{"a":2,"a":1}"#));
        assert!(!same("[1,2]", "[2,1]"));
        assert!(!same("[[1],2]", "[[1,2]]"));
        assert!(!same("{}", "[]"));
    }

    #[test]
    fn strings_are_compared_by_value() {
        assert!(same(r#""\u00e9\/ \ud83d\ude00""#, "\"é/ 😀\""));
        assert!(!same(r#""a,b""#, r#""ab""#));
        assert!(same(r#"{"\u0061":"\\\""}"#, r#"{"a":"\\\""}"#));
        assert_eq!(Json::read(r#""\ud83d""#), None);
    }

    #[test]
    fn what_is_not_json_is_not_read() {
        for text in ["", "{", "[1,]", "01", "1.", "{a:1}", "1 2", "nul", "'a'", "\"\n\""] {
            assert_eq!(Json::read(text), None, "{text}");
        }
        assert!(Json::read(&format!("{}{}", "[".repeat(127), "]".repeat(127))).is_some());
        assert_eq!(Json::read(&format!("{}{}", "[".repeat(9999), "]".repeat(9999))), None);
    }

    #[test]
    fn pointers_find_fields() {
        let json = Json::read(r#"{"a/b":{"~":[5,6]},"c":1,"c":2}"#).unwrap();
        let at = |pointer| json.at(&Pointer::new(pointer).unwrap());
        assert_eq!(at("/a~1b/~0/1"), Json::read("6").as_ref());
        assert_eq!(at("/c"), Json::read("2").as_ref());
        assert_eq!(at("/a"), None);
        assert_eq!(at("/c/d"), None);
        assert!(Pointer::new("amount").is_err());
    }
}
