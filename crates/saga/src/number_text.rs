//! Numbers as they are written, without calculating with them.

use std::borrow::Cow;

/// The largest exponent that is written out. Every 64-bit float is within it.
const EXPONENT_MAX: u16 = 400;

/// The parts of a text such as `-10.50e3`.
pub(crate) struct NumberText<'a> {
    is_negative: bool,
    whole: &'a str,
    fraction: &'a str,
    exponent: i16,
}

impl<'a> NumberText<'a> {
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        unsigned.bytes().next().filter(|first| first.is_ascii_digit() || *first == b'.')?;
        let (digits, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let is_number = digits != "." && is_digits(whole) && is_digits(fraction);
        let exponent = exponent.parse().ok().filter(|_| is_number)?;
        Some(Self { is_negative: text.starts_with('-'), whole, fraction, exponent })
    }

    /// How many of its digits are before the point. This may be negative, or more than it has.
    fn point(&self) -> isize {
        self.whole.len().cast_signed() + isize::from(self.exponent)
    }

    /// Its sign, its significant digits and the place of its point; `None` for zero.
    pub(crate) fn normalized(&self) -> Option<(bool, String, isize)> {
        let digits = [self.whole, self.fraction].concat();
        let zeros = digits.find(|digit| digit != '0')?;
        let point = self.point() - zeros.cast_signed();
        Some((self.is_negative, digits.trim_matches('0').into(), point))
    }
}

pub(crate) fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// A JSON value, with all digits in place of the exponent if it is a number.
///
/// # Errors
/// That would be too long. The error continues a sentence such as "`input.a` is".
pub fn without_exponent(json: &str) -> Result<Cow<'_, str>, &'static str> {
    let is_number = json.starts_with(|first: char| first == '-' || first.is_ascii_digit());
    if !is_number || !json.contains(['e', 'E']) {
        return Ok(json.into());
    }
    let number = NumberText::parse(json).filter(|it| it.exponent.unsigned_abs() <= EXPONENT_MAX);
    let number = number.ok_or("a number with too many digits to be written as text")?;
    let (digits, point) = ([number.whole, number.fraction].concat(), number.point());
    let zeros = |count: isize| "0".repeat(count.max(0).unsigned_abs());
    let after = zeros(point - digits.len().cast_signed());
    let digits = [zeros(-point), digits, after].concat();
    let (whole, fraction) = digits.split_at(point.max(0).unsigned_abs());
    let whole = Some(whole.trim_start_matches('0')).filter(|it| !it.is_empty()).unwrap_or("0");
    let sign = if number.is_negative { "-" } else { "" };
    Ok([sign, whole, if fraction.is_empty() { "" } else { "." }, fraction].concat().into())
}
