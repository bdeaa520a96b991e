//! Numbers as spreadsheets show them.

use crate::args::Decimal;

/// What separates thousands, whatever the decimal mark is.
const SPACES: [char; 6] = [' ', '\u{a0}', '\u{202f}', '\u{2009}', '\'', '’'];
/// Longer rows of digits are codes, such as the numbers of accounts.
const DIGITS_MAX: usize = 19;

pub struct Number {
    /// With all the digits that were written.
    pub json: String,
    pub has_fraction: bool,
    pub is_grouped: bool,
}

/// Reads a number. Unless `is_certain` that it is one, forms that codes have are not taken for one:
/// `007`, `+4930123456`, `12e3`.
pub fn read(text: &str, decimal: Decimal, is_certain: bool) -> Option<Number> {
    let (mark, other) = if decimal == Decimal::Point { ('.', ',') } else { (',', '.') };
    let text = text.trim();
    let (sign, text) = match text.strip_prefix(['-', '−']) {
        Some(rest) => ("-", rest),
        None => ("", text.strip_prefix('+').filter(|_| is_certain).unwrap_or(text)),
    };
    let (text, exponent) = text.split_at(text.find(['e', 'E']).unwrap_or(text.len()));
    if let Some(power) = exponent.get(1..) {
        let digits = power.strip_prefix(['+', '-']).or(is_certain.then_some(power))?;
        (is_digits(digits) && digits.len() <= 3).then_some(())?;
    }
    let (whole, fraction) = text.split_once(mark).map_or((text, None), |(a, b)| (a, Some(b)));
    let separator = whole.chars().find(|c| *c == other || SPACES.contains(c));
    let digits = match separator {
        Some(separator) => ungrouped(whole, separator)?,
        None if whole.is_empty() && fraction.is_some() => "0".into(),
        None => whole.into(),
    };
    let is_code = (digits.len() > 1 && digits.starts_with('0'))
        || (digits.len() > DIGITS_MAX && fraction.is_none());
    if !is_digits(&digits) || !fraction.is_none_or(is_digits) || (is_code && !is_certain) {
        return None;
    }
    let digits = Some(digits.trim_start_matches('0')).filter(|it| !it.is_empty()).unwrap_or("0");
    let json = match fraction {
        Some(fraction) => format!("{sign}{digits}.{fraction}{exponent}"),
        None => format!("{sign}{digits}{exponent}"),
    };
    let is_finite = json.parse::<f64>().is_ok_and(f64::is_finite);
    is_finite.then_some(Number {
        json,
        has_fraction: fraction.is_some(),
        is_grouped: separator.is_some(),
    })
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The digits of `1,234,567`, or of `12,34,567` as India writes it.
fn ungrouped(text: &str, separator: char) -> Option<String> {
    let groups: Vec<_> = text.split(separator).collect();
    let [first, middle @ .., last] = &groups[..] else { return None };
    let all_have = |length| middle.iter().all(|group| group.len() == length);
    let is_regular = all_have(3) || (separator == ',' && first.len() < 3 && all_have(2));
    let begins = (1..=3).contains(&first.len()) && !first.starts_with('0');
    (begins && is_regular && last.len() == 3).then(|| groups.concat())
}
