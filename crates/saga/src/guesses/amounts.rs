//! Whether a string looks like an amount.

use crate::number_text::{NumberText, is_digits};

/// No longer text is searched for separators and currencies.
const WRITTEN_BYTES_MAX: usize = 64;

/// Whether a text is a number, and not an id such as `007` or a phone number such as `+4930`.
pub(crate) fn is_amount(text: &str) -> bool {
    let is_id = text.strip_prefix(['0', '+']).is_some_and(|it| !it.is_empty() && is_digits(it));
    !is_id && NumberText::parse(text).is_some()
}

/// An amount that may be written for people, such as `1,000.00`, `10,50 €` or `USD 5`.
struct WrittenAmount<'a> {
    /// Its currency's sign or code; empty if it has none.
    currency: &'a str,
    /// Each number that it may mean: `1,000` is a thousand or one, by the country.
    readings: Vec<String>,
}

impl<'a> WrittenAmount<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        if is_amount(text) {
            return Some(Self { currency: "", readings: vec![text.into()] });
        }
        let text = Some(text).filter(|it| it.len() <= WRITTEN_BYTES_MAX)?.trim();
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (currency, rest) = without_currency(unsigned);
        let digits = rest.strip_prefix('-').unwrap_or(rest);
        let sign = if unsigned.len() < text.len() || digits.len() < rest.len() { "-" } else { "" };
        let reading = |point: char| {
            let (whole, fraction) = digits.split_once(point).unwrap_or((digits, "0"));
            let whole = ungrouped(whole).filter(|_| !fraction.is_empty() && is_digits(fraction))?;
            Some(format!("{sign}{whole}.{fraction}"))
        };
        let readings = match is_amount(digits) {
            true => vec![[sign, digits].concat()],
            false => ['.', ','].into_iter().filter_map(reading).collect(),
        };
        (!readings.is_empty()).then_some(Self { currency, readings })
    }
}

/// The currency at either end of a text, and the rest. A code needs a space: `INV1` is an id.
fn without_currency(text: &str) -> (&str, &str) {
    let is_sign = |c: char| matches!(c, '$' | '¢'..='¥' | '\u{20a0}'..='\u{20c0}');
    let is_code = |it: &str| it.len() == 3 && it.bytes().all(|byte| byte.is_ascii_uppercase());
    match (text.split_once(char::is_whitespace), text.rsplit_once(char::is_whitespace)) {
        (Some((code, rest)), _) | (_, Some((rest, code))) if is_code(code) => (code, rest),
        _ => (text.matches(is_sign).next().unwrap_or_default(), text.trim_matches(is_sign).trim()),
    }
}

/// The digits of a whole number whose thousands may be set apart, also as in India: `1,00,000`.
fn ungrouped(whole: &str) -> Option<String> {
    let groups = Vec::from_iter(whole.split([',', '.', '\'', '’', ' ', '\u{a0}', '\u{202f}']));
    let fits = match groups[..] {
        [only] => !only.is_empty(),
        [first, ref middle @ .., last] => {
            let is_group = |it: &&str| it.len() == 3 || it.len() == 2 && whole.contains(',');
            (1..=3).contains(&first.len()) && middle.iter().all(is_group) && last.len() == 3
        }
        [] => false,
    };
    let is_id = whole.len() > 1 && whole.starts_with('0');
    Some(groups.concat()).filter(|digits| fits && !is_id && is_digits(digits))
}

/// As [`is_amount`], also with separators or a currency.
pub(crate) fn is_written_amount(text: &str) -> bool {
    WrittenAmount::parse(text).is_some()
}

/// Whether two texts may be the same amount, as `10.50` and `10.5`, or `1,000` and `1000` are.
pub(crate) fn is_same_amount(a: &str, b: &str) -> bool {
    let Some((a, b)) = WrittenAmount::parse(a).zip(WrittenAmount::parse(b)) else { return false };
    let value = |text: &String| NumberText::parse(text).map(|number| number.normalized());
    // Three letters may also begin an id, as in `INV 100`.
    let is_sign = |it: &str| !it.contains(char::is_alphabetic);
    let is_left_out = [(a.currency, b.currency), (b.currency, a.currency)]
        .iter()
        .any(|(one, other)| one.is_empty() && is_sign(other));
    (a.currency == b.currency || is_left_out)
        && a.readings.iter().any(|a| b.readings.iter().any(|b| value(a) == value(b)))
}

/// Whether a text is a number, which includes ids such as `007`.
pub(crate) fn is_number(text: &str) -> bool {
    text.parse::<f64>().is_ok() && text.contains(|c: char| c.is_ascii_digit())
}
