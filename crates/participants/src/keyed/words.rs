//! The words of a statement that may be keyed.
//!
//! It gives up on all that a server, or one of its modes, might read in another way: backslashes,
//! nested and executable comments, MySQL's double quotes.

use super::Dialect::{self, Mysql, Postgres};

/// Longer ones first.
const SIGNS: [&str; 19] = [
    "::", "||", "<=", ">=", "<>", "!=", "=", "<", ">", "+", "-", "*", "/", "%", "(", ")", ",", ".",
    ";",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Word<'a> {
    /// A keyword or a name.
    Bare(&'a str),
    /// A name, without its quotes.
    Quoted(&'a str),
    /// Digits, maybe with a point between them.
    Number(&'a str),
    Text,
    /// The parameter at this place of the list.
    Param(usize),
    Sign(&'static str),
}

pub(super) fn words(dialect: Dialect, text: &str) -> Option<Vec<Word<'_>>> {
    if text.contains(['\\', '\0']) {
        return None;
    }
    let (mut words, mut params) = (Vec::new(), 0);
    let mut rest = behind_blanks(dialect, text)?;
    while let Some(first) = rest.chars().next() {
        let (word, length) = match (first, dialect) {
            ('\'', _) => (Word::Text, string(rest)?),
            ('"', Postgres) | ('`', Mysql) => {
                let (name, _) = rest[1..].split_once(first)?;
                (Word::Quoted(name), name.len() + 2)
            }
            ('?', Mysql) => {
                params += 1;
                (Word::Param(params - 1), 1)
            }
            ('$', Postgres) => {
                let number = number(&rest[1..])?;
                (Word::Param(number.parse::<usize>().ok()?.checked_sub(1)?), number.len() + 1)
            }
            ('0'..='9', _) => number(rest).map(|number| (Word::Number(number), number.len()))?,
            _ if is_letter(first) => {
                let length = rest.find(|c| !is_letter(c)).unwrap_or(rest.len());
                (Word::Bare(&rest[..length]), length)
            }
            _ => {
                let sign = SIGNS.into_iter().find(|sign| rest.starts_with(sign))?;
                // MySQL reads `||` as OR.
                if dialect == Mysql && matches!(sign, "::" | "||") {
                    return None;
                }
                (Word::Sign(sign), sign.len())
            }
        };
        words.push(word);
        rest = behind_blanks(dialect, &rest[length..])?;
    }
    Some(words)
}

fn is_letter(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// What follows white space and comments.
fn behind_blanks(dialect: Dialect, mut rest: &str) -> Option<&str> {
    loop {
        rest = rest.trim_start_matches([' ', '\t', '\n', '\r']);
        if let Some(comment) = rest.strip_prefix("/*") {
            let (inside, behind) = comment.split_once("*/")?;
            let nests = inside.contains("/*") || inside.ends_with('/');
            if nests || inside.starts_with(['!', '+']) || inside.starts_with("M!") {
                return None;
            }
            rest = behind;
        } else if let Some(comment) = rest.strip_prefix("--") {
            let (line, behind) = comment.split_once('\n').unwrap_or((comment, ""));
            // A carriage return ends it in PostgreSQL only, and MySQL needs the blank.
            if line.trim_end().contains('\r') || (dialect == Mysql && !line.starts_with(' ')) {
                return None;
            }
            rest = behind;
        } else {
            return Some(rest);
        }
    }
}

/// The length of the string at the start, with its quotes. A doubled quote does not end it.
fn string(text: &str) -> Option<usize> {
    let mut length = 0;
    while text[length..].starts_with('\'') {
        length += text[length + 1..].find('\'')? + 2;
    }
    Some(length)
}

/// The number at the start, unless letters follow it, as in `1e3` and `0x1f`.
fn number(text: &str) -> Option<&str> {
    let number = &text[..text.find(|c| !is_letter(c) && c != '.').unwrap_or(text.len())];
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|c| c.is_ascii_digit());
    number.splitn(2, '.').all(is_digits).then_some(number)
}
