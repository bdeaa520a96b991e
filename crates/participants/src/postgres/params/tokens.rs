//! The tokens of a statement, as PostgreSQL reads them with standard strings.

use crate::{postgres::text::behind_comment, sql::token::Token};

/// Each token with its text.
pub(super) fn tokens(mut rest: &str) -> Vec<(&str, Token<'_>)> {
    let mut tokens = Vec::new();
    while let Some(first) = rest.chars().next() {
        let (length, token) = match first {
            _ if first.is_whitespace() => (first.len_utf8(), None),
            _ if rest.starts_with("--") => (rest.find(['\n', '\r']).unwrap_or(rest.len()), None),
            _ if rest.starts_with("/*") => (rest.len() - behind_comment(rest).len(), None),
            'e' | 'E' if rest[1..].starts_with('\'') => {
                (1 + quoted(&rest[1..], true), Some(Token::Text))
            }
            '\'' => (quoted(rest, false), Some(Token::Text)),
            '"' => {
                let length = quoted(rest, false);
                (length, Some(Token::Quoted(rest[..length].trim_matches('"'))))
            }
            '$' if rest[1..].starts_with(|c: char| c.is_ascii_digit()) => {
                (1 + run(&rest[1..], |c| c.is_ascii_digit()), Some(Token::Param))
            }
            '$' => (dollar_quoted(rest), Some(Token::Text)),
            _ if is_letter(first) => {
                let length = run(rest, |c| is_letter(c) || c == '$');
                (length, Some(Token::Word(&rest[..length])))
            }
            sign => (sign.len_utf8(), Some(Token::Sign(sign))),
        };
        tokens.extend(token.map(|token| (&rest[..length], token)));
        rest = &rest[length..];
    }
    tokens
}

fn is_letter(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii()
}

/// The length of the characters at the start that all pass a test.
fn run(text: &str, passes: impl Fn(char) -> bool) -> usize {
    text.find(|c| !passes(c)).unwrap_or(text.len())
}

/// The length of the string or name at the start, with its quotes.
fn quoted(text: &str, has_escapes: bool) -> usize {
    let (bytes, mut at) = (text.as_bytes(), 1);
    while let Some(&byte) = bytes.get(at) {
        let is_quote = byte == bytes[0];
        if is_quote && bytes.get(at + 1) != Some(&byte) {
            return at + 1;
        }
        at += if is_quote || has_escapes && byte == b'\\' { 2 } else { 1 };
    }
    text.len()
}

/// The length of `$tag$…$tag$` at the start.
fn dollar_quoted(text: &str) -> usize {
    let tag = text.get(..run(&text[1..], is_letter) + 2).filter(|tag| tag.ends_with('$'));
    let Some(tag) = tag else { return 1 };
    text[tag.len()..].find(tag).map_or(text.len(), |end| end + 2 * tag.len())
}
