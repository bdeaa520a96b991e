//! Decimals that come as text and are calculated with.
//!
//! MariaDB and MySQL turn a string into a floating-point number before they calculate with it, so
//! `balance + ?` with `"0.01"` would be rounded to 15 digits. Where a statement calculates with a
//! parameter, it is read as a decimal instead, which is exact. Where it only stores or compares
//! one, the server does so exactly by itself, and the column may as well hold text.
//!
//! A quotient of decimals has few digits more than what is divided, and the rest is lost before it
//! is multiplied. So in a statement that divides, parameters get as many decimals as fit.

use std::borrow::Cow;

use handfast_core::{
    vote::{Cause::Business, Refusal},
    work::{Param, Statement},
};

use crate::{
    refusal::{self, refusal},
    sql::{
        excerpt,
        token::{
            Token::{self, Sign, Word},
            mysql_tokens,
        },
    },
};

/// The most digits of a decimal, and the most behind its point, that both servers take.
const DIGITS_MAX: usize = 65;
pub(super) const DECIMALS_MAX: usize = 30;
/// Operators beside `+ - * / %`.
const OPERATORS: [&str; 2] = ["DIV", "MOD"];
/// Functions that calculate with their first argument.
const CALCULATING: [&str; 10] =
    ["ABS", "AVG", "CEIL", "CEILING", "FLOOR", "MOD", "ROUND", "SIGN", "SUM", "TRUNCATE"];
/// Functions that return one of their arguments as it is.
const PASSING: [&str; 6] = ["COALESCE", "GREATEST", "IF", "IFNULL", "LEAST", "NVL"];

/// The statement's text, in which text that is calculated with is read as a decimal.
///
/// # Errors
/// Such a text is no number.
pub(super) fn with_exact_decimals(
    statement: &Statement,
    backslash: bool,
) -> Result<Cow<'_, str>, Refusal> {
    let (text, params) = (&statement.text, &statement.params);
    if !params.iter().any(|param| matches!(param, Param::Text(_))) {
        return Ok(text.into());
    }
    let (places, tokens): (Vec<_>, Vec<_>) = mysql_tokens(text, backslash).unzip();
    let marks = (0..tokens.len()).filter(|&at| matches!(tokens[at], Token::Param(_)));
    // Otherwise the server refuses the statement.
    if marks.clone().count() != params.len() {
        return Ok(text.into());
    }
    let divides = tokens.contains(&Sign('/'));
    let (mut exact, mut done) = (String::new(), 0);
    for (at, param) in marks.zip(params) {
        let Param::Text(value) = param else { continue };
        if !is_calculated_with(&tokens, at) {
            continue;
        }
        let (before, needed) = digits(value).ok_or_else(|| not_a_number(statement, value))?;
        let decimals = if divides { DECIMALS_MAX.min(DIGITS_MAX - before) } else { needed };
        exact += &text[done..places[at]];
        exact += &format!("CAST(? AS DECIMAL({DIGITS_MAX},{decimals}))");
        done = places[at] + 1;
    }
    exact += &text[done..];
    Ok(exact.into())
}

/// Whether the statement divides, and calculates with a text. MySQL takes the digits of a quotient
/// from the dividend alone, so there `div_precision_increment` must give it more.
pub(super) fn divides_text(statement: &Statement, backslash: bool) -> bool {
    statement.text.contains('/')
        && mysql_tokens(&statement.text, backslash).any(|(_, token)| token == Sign('/'))
        && with_exact_decimals(statement, backslash).is_ok_and(|text| text != statement.text)
}

/// Whether a parameter begins like a number and is none, as `1.000,50`. Dates, times and UUIDs do
/// not count.
pub(super) fn has_broken_number(statement: &Statement) -> bool {
    statement.params.iter().any(|param| {
        let Param::Text(text) = param else { return false };
        let rest = text.trim_start().trim_start_matches(['-', '+', '.']);
        rest.starts_with(|c: char| c.is_ascii_digit())
            && !rest.contains(['-', ':'])
            && text.trim().parse::<f64>().is_err()
    })
}

fn not_a_number(statement: &Statement, value: &str) -> Refusal {
    let (value, start) = (excerpt(value), excerpt(&statement.text));
    let message = format!(
        "\"{value}\" is used in arithmetic, but is not a number of at most {DIGITS_MAX} digits, \
         {DECIMALS_MAX} of them after the decimal point, in: {start}"
    );
    refusal(refusal::SQL_VALUE, Business, message)
}

/// How many digits a decimal has before its point, and behind it; `None` if it is no decimal that
/// fits.
fn digits(value: &str) -> Option<(usize, usize)> {
    let value = value.trim_matches([' ', '\t', '\n', '\r']);
    let (number, exponent) = match value.split_once(['e', 'E']) {
        Some((number, exponent)) => (number, Some(exponent.parse::<i8>().ok()?)),
        None => (value, None),
    };
    let number = number.strip_prefix(['-', '+']).unwrap_or(number);
    let (whole, behind) = number.split_once('.').unwrap_or((number, ""));
    let all_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if whole.len() + behind.len() == 0 || !all_digits(whole) || !all_digits(behind) {
        return None;
    }
    let decimals = match exponent {
        Some(exponent) => i32::try_from(behind.len()).ok()? - i32::from(exponent),
        None => i32::try_from(behind.len()).ok()?,
    };
    let decimals = usize::try_from(decimals.max(0)).ok()?;
    let before = whole.trim_start_matches('0').len()
        + usize::try_from(exponent.unwrap_or(0).max(0)).unwrap_or(0);
    (decimals <= DECIMALS_MAX && before <= DIGITS_MAX - decimals).then_some((before, decimals))
}

/// Whether the server converts the token at this place to a number.
fn is_calculated_with(tokens: &[Token<'_>], at: usize) -> bool {
    // The expression between these two places may have the value of the parameter.
    let (mut first, mut last) = (at, at);
    loop {
        let before = first.checked_sub(1).map(|at| tokens[at]);
        let behind = tokens.get(last + 1).copied();
        if operates(&tokens[..first]) || operates_behind(&tokens[last + 1..]) {
            return true;
        }
        let alone = |side: Option<Token<'_>>, bracket| {
            side.is_some_and(|side| side == Sign(bracket) || side == Sign(','))
        };
        if !alone(before, '(') || !alone(behind, ')') {
            return false;
        }
        let Some((open, close)) = brackets(tokens, first, last) else { return false };
        match open.checked_sub(1).map(|at| tokens[at]) {
            Some(function) if function.is_any(&CALCULATING) => return before == Some(Sign('(')),
            Some(function) if function.is_any(&PASSING) => {
                // The condition of an IF is not what it returns.
                if function.is("IF") && before == Some(Sign('(')) {
                    return false;
                }
                (first, last) = (open - 1, close);
            }
            // Another function, or a list.
            Some(Word(_) | Token::Quoted(_)) => return false,
            _ if before == Some(Sign('(')) && behind == Some(Sign(')')) => {
                (first, last) = (open, close);
            }
            _ => return false,
        }
    }
}

/// Whether the tokens end with an operator that makes a number of what comes next.
fn operates(before: &[Token<'_>]) -> bool {
    let [.., last] = before else { return false };
    // A date: INTERVAL 1 DAY + ?
    let date = before.iter().rev().skip(1).take(3).any(|token| token.is("INTERVAL"));
    last.is_any(&OPERATORS) || (matches!(last, Sign('+' | '-' | '*' | '/' | '%')) && !date)
}

/// Whether the tokens begin with an operator that makes a number of what came before.
fn operates_behind(behind: &[Token<'_>]) -> bool {
    match behind {
        [Sign('+' | '-'), next, ..] if next.is("INTERVAL") || *next == Sign('>') => false,
        [Sign('+' | '-' | '*' | '/' | '%'), ..] => true,
        [word, ..] => word.is_any(&OPERATORS),
        [] => false,
    }
}

/// The places of the brackets around what stands between two places.
fn brackets(tokens: &[Token<'_>], first: usize, last: usize) -> Option<(usize, usize)> {
    let open = outermost(tokens, (0..first).rev(), [')', '('])?;
    let close = outermost(tokens, last + 1..tokens.len(), ['(', ')'])?;
    Some((open, close))
}

/// The first of these places with a closing sign for which no opening one came.
fn outermost(
    tokens: &[Token<'_>],
    places: impl Iterator<Item = usize>,
    [opening, closing]: [char; 2],
) -> Option<usize> {
    let mut depth = 0;
    for at in places {
        match tokens[at] {
            Sign(sign) if sign == opening => depth += 1,
            Sign(sign) if sign == closing && depth == 0 => return Some(at),
            Sign(sign) if sign == closing => depth -= 1,
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, value: &str) -> Result<String, Refusal> {
        let params = vec![Param::Text(value.into()); text.matches('?').count()];
        let statement = Statement { text: text.into(), params, ..Statement::default() };
        with_exact_decimals(&statement, true).map(Cow::into_owned)
    }

    #[test]
    fn what_is_calculated_with_is_a_decimal() {
        for text in [
            "UPDATE t SET v = v + # WHERE id = ?",
            "UPDATE t SET v = v - (#) WHERE id = ? AND v >= ?",
            "SELECT # * 2, -#, ((#)) % 3, ROUND(#, 2), 7 MOD #",
            "SELECT v + COALESCE(#, 0), v + IF(? > 1, #, (#))",
            "SELECT GREATEST(v, ?), ? + INTERVAL 1 DAY, INTERVAL 1 DAY + ?, CONCAT(?, 'a') + 1",
            "SELECT v FROM t WHERE a IN (?, ?) AND b BETWEEN ? AND ? AND j -> '$.a' = ?",
            "INSERT INTO t (a, b) VALUES (?, # + 1)",
        ] {
            let read = read(&text.replace('#', "?"), "0.010").unwrap();
            assert_eq!(read, text.replace('#', "CAST(? AS DECIMAL(65,3))"));
        }
    }

    #[test]
    fn what_is_divided_keeps_its_digits() {
        let long = "1".repeat(40);
        for (value, decimals) in [("0.04", 30), (&long, 25)] {
            for text in ["SELECT v * (# / 365)", "SELECT v / (#)", "SELECT (# * 2) / 3"] {
                let read = read(&text.replace('#', "?"), value).unwrap();
                let cast = format!("CAST(? AS DECIMAL(65,{decimals}))");
                assert_eq!(read, text.replace('#', &cast));
            }
        }
    }

    #[test]
    fn only_numbers_are_calculated_with() {
        for (value, decimals) in
            [("1", 0), (" -1.50 ", 2), ("+.5", 1), ("1.", 0), ("1.5e3", 0), ("15e-3", 3)]
        {
            assert_eq!(digits(value).map(|(_, behind)| behind), Some(decimals), "{value}");
        }
        let (long, fine) = ("1".repeat(66), format!("0.{}", "1".repeat(31)));
        for value in ["", "1.000,50", "1 000", "many", "0x1f", "1e999", ".", "-", &long, &fine] {
            let refused = read("UPDATE t SET v = v + ?", value).unwrap_err();
            assert_eq!(refused.code, "sql_value", "{value}");
            assert!(read("UPDATE t SET v = ?", value).is_ok());
        }
    }
}
