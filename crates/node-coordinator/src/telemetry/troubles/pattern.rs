//! Reduces an error message to a *pattern*, by replacing its ids and numbers with `#`.
//!
//! The table of troubles groups transactions by this pattern, so that a thousand failures with one
//! cause appear as one concern and can be selected with one filter. Patterns also keep ids and
//! numbers out of log lines, and away from tokens of other scopes.

use handfast_node_base::platform::stored_texts::{GidPhrase, precedes_status};

/// Longest pattern. It is a part of addresses and command lines.
const BYTES_MAX: usize = 160;
/// A word of at least this many hexadecimal letters is an id, even without a digit.
const HEX_MIN: usize = 8;

/// An error with `#` for each id and number, and single spaces. An HTTP status stays, because 404
/// and 500 need different cures. The pattern of a pattern is the same, and none is empty.
pub(in crate::telemetry) fn pattern(error: &str) -> String {
    let is_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '#');
    // Tokens of all scopes see patterns, and a gid need not have a digit.
    let mut error = error.to_owned();
    for phrase in GidPhrase::ALL {
        phrase.find(&error).into_iter().for_each(|gid| error.replace_range(gid, "#"));
    }
    let mut pattern = String::new();
    let mut rest = error.trim();
    while let Some(first) = rest.chars().next() {
        let end = rest.find(|c| !is_word(c)).unwrap_or(rest.len()).max(first.len_utf8());
        let part = match &rest[..end] {
            _ if first.is_whitespace() || first.is_control() => " ",
            word if is_status(word) && precedes_status(&pattern) => word,
            word if is_id(word) => "#",
            other => other,
        };
        rest = &rest[end..];
        match part {
            " " if pattern.is_empty() || pattern.ends_with(' ') => {}
            // A fraction, an address or a time is one number.
            "#" if pattern.ends_with("#.") || pattern.ends_with("#:") => drop(pattern.pop()),
            _ if pattern.len() + part.len() > BYTES_MAX => break,
            _ => pattern.push_str(part),
        }
    }
    match pattern.trim_end() {
        "" => "#".into(),
        pattern => pattern.into(),
    }
}

fn is_status(word: &str) -> bool {
    word.len() == 3 && word.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_id(word: &str) -> bool {
    word.bytes().any(|byte| byte.is_ascii_digit() || byte == b'#')
        || (word.len() >= HEX_MIN && word.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_numbers_go_but_a_status_stays() {
        for (error, wanted) in [
            ("it answered 500: no order-17 of 404", "it answered 500: no # of #"),
            ("row 0b9e6f1c-abcd-4c1e-9f00-aaaaaaaaaaaa,\n deadbeef", "row #, #"),
            ("10.0.0.7:5432 is silent for 1.5 s.", "# is silent for # s."),
            ("größer als -3", "größer als #"),
            (
                "the commit of `beta-refund` to be applied at `a`",
                "the commit of `#` to be applied at `a`",
            ),
            (" \n", "#"),
        ] {
            assert_eq!(pattern(error), wanted);
        }
    }

    #[test]
    fn a_pattern_is_its_own_pattern() {
        let parts = ["answered", " ", "500", "a", "#", ".", ":", "-", "é", "\0", "\n", "abcdef"];
        let mut seed = 7_u64;
        let mut next = |below: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) as usize % below
        };
        for _ in 0..2_000 {
            let error: String = (0..next(200)).map(|_| parts[next(parts.len())]).collect();
            let once = pattern(&error);
            assert!((1..=BYTES_MAX).contains(&once.len()), "{error:?}");
            assert_eq!(pattern(&once), once, "{error:?}");
        }
    }
}
