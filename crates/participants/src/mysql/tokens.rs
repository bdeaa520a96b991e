//! The words of a statement, as the servers read them.
//!
//! This is no parser. It tells strings and comments from the rest, which is enough to find
//! parameters, keywords and names.

pub(super) use crate::sql::token::Token;

/// Reads a text; every token comes with its place. `backslash`: whether a backslash in a string
/// escapes what comes after it.
pub(super) fn tokens(text: &str, backslash: bool) -> Tokens<'_> {
    Tokens { text, at: 0, backslash }
}

pub(super) struct Tokens<'a> {
    text: &'a str,
    at: usize,
    backslash: bool,
}

impl<'a> Iterator for Tokens<'a> {
    type Item = (usize, Token<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let rest = &self.text[self.at..];
            let first = rest.chars().next()?;
            let start = self.at;
            let (length, token) = if first.is_whitespace() || first.is_control() {
                (first.len_utf8(), None)
            } else if rest.starts_with("/*!") || rest.starts_with("/*M!") {
                (rest.find('!').unwrap_or(0) + 1, Some(Token::Executable))
            } else if let Some(comment) = rest.strip_prefix("/*") {
                (comment.find("*/").map_or(rest.len(), |end| end + 4), None)
            } else if first == '#' || is_dashes(rest) {
                (rest.find('\n').map_or(rest.len(), |end| end + 1), None)
            } else if is_word(first) {
                let length = rest.find(|c| !is_word(c)).unwrap_or(rest.len());
                (length, Some(Token::Word(&rest[..length])))
            } else {
                match first {
                    '`' => {
                        let length = quoted(rest, first, false);
                        let name = rest[1..length].trim_end_matches('`');
                        (length, Some(Token::Quoted(name)))
                    }
                    '\'' | '"' => (quoted(rest, first, self.backslash), Some(Token::Text)),
                    '?' => (1, Some(Token::Param)),
                    sign => (sign.len_utf8(), Some(Token::Sign(sign))),
                }
            };
            self.at += length;
            if let Some(token) = token {
                return Some((start, token));
            }
        }
    }
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == '$'
}

/// Two dashes begin a comment only before white space.
fn is_dashes(rest: &str) -> bool {
    let behind = rest.strip_prefix("--").map(|behind| behind.chars().next());
    behind.is_some_and(|next| next.is_none_or(|c| c.is_whitespace() || c.is_control()))
}

/// The length of what is between quotes, with them. A doubled quote does not end it.
fn quoted(rest: &str, quote: char, backslash: bool) -> usize {
    let mut chars = rest.char_indices().skip(1).peekable();
    while let Some((at, c)) = chars.next() {
        if c == '\\' && backslash {
            chars.next();
        } else if c == quote && chars.next_if(|(_, next)| *next == quote).is_none() {
            return at + 1;
        }
    }
    rest.len()
}

#[cfg(test)]
mod tests {
    use super::{Token::*, *};

    fn read(text: &str) -> Vec<Token<'_>> {
        tokens(text, true).map(|(_, token)| token).collect()
    }

    #[test]
    fn strings_and_comments_are_told_from_the_rest() {
        assert_eq!(
            read("a+?-- ?\n#?\n/* ? */'?''?\\'?' \"?\" `b?`.`c`"),
            [Word("a"), Sign('+'), Param, Text, Text, Quoted("b?"), Sign('.'), Quoted("c")]
        );
        assert_eq!(read("1--1"), [Word("1"), Sign('-'), Sign('-'), Word("1")]);
        assert_eq!(
            read("/*!50000 x*/"),
            [Executable, Word("50000"), Word("x"), Sign('*'), Sign('/')]
        );
        assert_eq!(read("'never closed"), [Text]);
        assert_eq!(read("/* never closed"), []);
        assert_eq!(read("größe --"), [Word("größe")]);
        let plain: Vec<_> = tokens("'\\' ?", false).collect();
        assert_eq!(plain, [(0, Text), (4, Param)]);
    }
}
