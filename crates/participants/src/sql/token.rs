//! Splits a statement into tokens, for all databases.
//!
//! This is no parser. It tells strings and comments from the rest, which is enough to find
//! parameters, keywords and names.

use self::Syntax::{Guessed, Mysql, Postgres};

/// One token of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Token<'a> {
    /// A keyword, a name, or digits.
    Word(&'a str),
    /// A name, without its quotes.
    Quoted(&'a str),
    /// A string as it is written, without its quotes. With [`Syntax::Guessed`], also a number.
    Literal(&'a str),
    /// A parameter, `?` or `$1`, counted from 0.
    Param(usize),
    /// The start of a comment whose content is executed.
    Executable,
    /// Any other character.
    Sign(char),
}

impl<'a> Token<'a> {
    /// Whether it is this keyword.
    #[inline]
    pub fn is(self, keyword: &str) -> bool {
        matches!(self, Self::Word(word) if word.eq_ignore_ascii_case(keyword))
    }

    /// Whether it is one of these keywords.
    #[inline]
    pub fn is_any(self, keywords: &[&str]) -> bool {
        matches!(self, Self::Word(_)) && keywords.iter().any(|keyword| self.is(keyword))
    }

    /// The name that it may be.
    pub fn name(self) -> Option<&'a str> {
        match self {
            Self::Word(name) | Self::Quoted(name) => Some(name),
            _ => None,
        }
    }
}

/// The rules for quotes, comments and parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// PostgreSQL's, with standard strings.
    Postgres,
    /// MariaDB's and MySQL's, without `ANSI_QUOTES`.
    Mysql {
        /// Whether a backslash in a string escapes the next character.
        backslash: bool,
    },
    /// The usual forms of both. A rare form is split wrongly, so no check may rely on it.
    Guessed,
}

/// The tokens of a statement without its comments, each with its offset.
pub fn tokens(text: &str, syntax: Syntax) -> impl Iterator<Item = (usize, Token<'_>)> {
    let (mut at, mut marks) = (0, 0);
    std::iter::from_fn(move || {
        loop {
            let (start, rest) = (at, &text[at..]);
            let (length, token) = first_token(rest, syntax, &mut marks)?;
            at += length;
            if let Some(token) = token {
                return Some((start, token));
            }
        }
    })
}

/// As [`tokens`], for [`Syntax::Mysql`].
pub(crate) fn mysql_tokens(
    text: &str,
    backslash: bool,
) -> impl Iterator<Item = (usize, Token<'_>)> {
    tokens(text, Mysql { backslash })
}

/// The length of the first token, and the token unless it is a blank or a comment. `marks` counts
/// the question marks.
#[inline]
fn first_token<'a>(
    text: &'a str,
    syntax: Syntax,
    marks: &mut usize,
) -> Option<(usize, Option<Token<'a>>)> {
    let first = text.chars().next()?;
    let rest = &text[first.len_utf8()..];
    let (length, token) = match (first, syntax) {
        _ if first.is_whitespace() || first.is_control() && syntax != Postgres => {
            return Some((first.len_utf8(), None));
        }
        ('/', Mysql { .. }) if rest.starts_with("*!") => (3, Token::Executable),
        ('/', Mysql { .. }) if rest.starts_with("*M!") => (4, Token::Executable),
        ('-' | '/' | '#', _) => match comment_length(text, syntax) {
            Some(length) => return Some((length, None)),
            None => (1, Token::Sign(first)),
        },
        ('`', Mysql { .. } | Guessed) | ('"', Postgres | Guessed) => {
            let (length, name) = quoted(text, false);
            (length, Token::Quoted(name.trim_end_matches(first)))
        }
        ('\'' | '"', _) => {
            let (length, string) = quoted(text, syntax == Mysql { backslash: true });
            (length, Token::Literal(string))
        }
        ('e' | 'E', Postgres) if rest.starts_with('\'') => {
            let (length, string) = quoted(rest, true);
            (1 + length, Token::Literal(string))
        }
        ('?', Mysql { .. } | Guessed) => {
            *marks += 1;
            (1, Token::Param(*marks - 1))
        }
        ('$', Postgres | Guessed) if rest.starts_with(|c: char| c.is_ascii_digit()) => {
            let digits = prefix(rest, |c| c.is_ascii_digit());
            (1 + digits.len(), Token::Param(digits.parse().unwrap_or(0_usize).wrapping_sub(1)))
        }
        ('$', Postgres) => dollar_quoted(text),
        ('0'..='9', Guessed) => {
            let number = prefix(text, |c| is_in_word(c, syntax) || c == '.');
            (number.len(), Token::Literal(number))
        }
        _ => match prefix(text, |c| is_in_word(c, syntax)) {
            "" => (first.len_utf8(), Token::Sign(first)),
            word => (word.len(), Token::Word(word)),
        },
    };
    Some((length, Some(token)))
}

fn is_in_word(c: char, syntax: Syntax) -> bool {
    match c {
        'a'..='z' | 'A'..='Z' | '0'..='9' | '_' | '$' => true,
        _ if matches!(syntax, Mysql { .. }) => c.is_alphanumeric(),
        _ => !c.is_ascii(),
    }
}

/// The characters at the start that all pass a test.
fn prefix(text: &str, passes: impl Fn(char) -> bool) -> &str {
    &text[..text.find(|c| !passes(c)).unwrap_or(text.len())]
}

/// The length of the comment at the start, if there is one.
fn comment_length(text: &str, syntax: Syntax) -> Option<usize> {
    let is_visible = |c: char| !c.is_whitespace() && !c.is_control();
    let end = match (text.as_bytes(), syntax) {
        ([b'/', b'*', ..], Postgres) => Some(text.len() - behind_comment(text).len()),
        ([b'/', b'*', ..], _) => text[2..].find("*/").map(|end| end + 4),
        ([b'-', b'-', ..], Postgres) => text.find(['\n', '\r']),
        ([b'-', b'-', ..], Mysql { .. }) if text[2..].starts_with(is_visible) => return None,
        ([b'-', b'-', ..], _) | ([b'#', ..], Mysql { .. }) => text.find('\n'),
        _ => return None,
    };
    Some(end.unwrap_or(text.len()))
}

/// What follows a block comment of PostgreSQL; these nest.
pub(crate) fn behind_comment(text: &str) -> &str {
    let mut depth = 0usize;
    let mut rest = text;
    loop {
        let (skip, change) = match rest.as_bytes() {
            [b'/', b'*', ..] => (2, 1),
            [b'*', b'/', ..] => (2, -1),
            [] => return "",
            _ => (rest.chars().next().map_or(1, char::len_utf8), 0),
        };
        depth = depth.saturating_add_signed(change);
        rest = &rest[skip..];
        if depth == 0 {
            return rest;
        }
    }
}

/// The length of the string or name at the start with its quotes, and its content. A doubled quote
/// does not end it.
fn quoted(text: &str, has_escapes: bool) -> (usize, &str) {
    let (bytes, mut at) = (text.as_bytes(), 1);
    while let Some(&byte) = bytes.get(at) {
        let is_quote = byte == bytes[0];
        if is_quote && bytes.get(at + 1) != Some(&byte) {
            return (at + 1, &text[1..at]);
        }
        at += if is_quote || has_escapes && byte == b'\\' { 2 } else { 1 };
    }
    (text.len(), &text[1..])
}

/// The `$tag$…$tag$` at the start, and its length.
fn dollar_quoted(text: &str) -> (usize, Token<'_>) {
    let name = prefix(&text[1..], |c| c != '$' && is_in_word(c, Postgres));
    let tag = text.get(..name.len() + 2).filter(|tag| tag.ends_with('$'));
    let Some(tag) = tag else { return (1, Token::Literal("")) };
    let rest = &text[tag.len()..];
    let (string, after) = rest.split_once(tag).unwrap_or((rest, ""));
    (text.len() - after.len(), Token::Literal(string))
}

#[cfg(test)]
mod tests {
    use super::{Token::*, *};

    fn read(text: &str, syntax: Syntax) -> Vec<Token<'_>> {
        tokens(text, syntax).map(|(_, token)| token).collect()
    }

    #[test]
    fn strings_and_comments_are_told_from_the_rest() {
        let read = |text| read(text, Mysql { backslash: true });
        assert_eq!(
            read("a+?-- ?\n#?\n/* ? */'?''?\\'?' \"?\" `b?`.`c`"),
            [
                Word("a"),
                Sign('+'),
                Param(0),
                Literal("?''?\\'?"),
                Literal("?"),
                Quoted("b?"),
                Sign('.'),
                Quoted("c")
            ]
        );
        assert_eq!(read("1--1"), [Word("1"), Sign('-'), Sign('-'), Word("1")]);
        assert_eq!(
            read("/*!50000 x*/"),
            [Executable, Word("50000"), Word("x"), Sign('*'), Sign('/')]
        );
        assert_eq!(read("'never closed"), [Literal("never closed")]);
        assert_eq!(read("/* never closed"), []);
        assert_eq!(read("größe --"), [Word("größe")]);
        let plain: Vec<_> = mysql_tokens("'\\' ?", false).collect();
        assert_eq!(plain, [(0, Literal("\\")), (4, Param(0))]);
    }

    #[test]
    fn postgres_has_its_own_quotes_and_comments() {
        assert_eq!(
            read("/* /* $1 */ $1 */ E'\\'' $a$ $$ $a$ \"b\" ? # $2 --$1", Postgres),
            [Literal("\\'"), Literal(" $$ "), Quoted("b"), Sign('?'), Sign('#'), Param(1)]
        );
    }

    #[test]
    fn the_guessed_syntax_has_the_names_and_parameters_of_both() {
        assert_eq!(
            read("`a` \"b\" ? ? $3 1.5 'c' --d", Guessed),
            [Quoted("a"), Quoted("b"), Param(0), Param(1), Param(2), Literal("1.5"), Literal("c")]
        );
    }
}
