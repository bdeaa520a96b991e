//! As much of a statement as lint needs. It knows no dialect, and refuses no text.

use handfast_wire::{
    Statement,
    template::{Name, whole},
};
use serde_json::Value;

/// A part of a statement. Strings and comments are left out.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Token<'a> {
    /// A name or keyword, in lower case and without quotes.
    Word(String),
    /// A parameter, with the value that it names.
    Param(Option<Name<'a>>),
    Sign(char),
}

impl Token<'_> {
    pub(super) fn is(&self, wanted: &str) -> bool {
        matches!(self, Self::Word(word) if word.eq_ignore_ascii_case(wanted))
    }
}

/// The tokens of a statement.
pub(super) fn tokens(Statement(text, params, _): &Statement) -> Vec<Token<'_>> {
    let is_word = |sign: char| sign.is_alphanumeric() || sign == '_';
    let param = |index: Option<usize>| {
        let named = index.and_then(|index| params.get(index)).and_then(|param| match param {
            Value::String(text) => whole(text),
            other => Name::parse(other.get("output")?.as_str()?),
        });
        Token::Param(named)
    };
    // With numbered placeholders, `?` is an operator.
    let mut marks = (!text.contains("$1")).then_some(0..).into_iter().flatten();
    let (mut found, mut rest) = (Vec::new(), text.as_str());
    while let Some(first) = rest.chars().next() {
        let tail = &rest[first.len_utf8()..];
        let after = |end: &str| tail.split_once(end).map_or("", |(_, rest)| rest);
        let (word, beyond) = tail.split_at(tail.find(|sign| !is_word(sign)).unwrap_or(tail.len()));
        let token;
        (token, rest) = match first {
            '\'' => (None, after("'")),
            '-' if tail.starts_with('-') => (None, after("\n")),
            '/' if tail.starts_with('*') => (None, after("*/")),
            '$' => (Some(param(word.parse().ok().and_then(|n: usize| n.checked_sub(1)))), beyond),
            '?' => (Some(param(marks.next())), tail),
            '"' | '`' => (None, tail),
            _ if first.is_whitespace() => (None, tail),
            _ if is_word(first) => {
                (Some(Token::Word(format!("{first}{word}").to_lowercase())), beyond)
            }
            _ => (Some(Token::Sign(first)), tail),
        };
        found.extend(token);
    }
    found
}

/// The tokens after the first `WHERE`.
pub(super) fn condition<'t, 'a>(tokens: &'t [Token<'a>]) -> &'t [Token<'a>] {
    tokens.iter().position(|token| token.is("where")).map_or(&[], |at| &tokens[at + 1..])
}

/// An `UPDATE`.
pub(super) struct Update<'t, 'a> {
    pub(super) table: &'t str,
    /// Each column that it sets, with the expression.
    pub(super) sets: Vec<(&'t str, &'t [Token<'a>])>,
    pub(super) condition: &'t [Token<'a>],
}

impl<'t, 'a> Update<'t, 'a> {
    pub(super) fn of(tokens: &'t [Token<'a>]) -> Option<Self> {
        let (first, rest) = tokens.split_first()?;
        let (head, rest) = rest.split_at(rest.iter().position(|token| token.is("set"))?);
        let head = head.strip_prefix(&[Token::Word("only".into())]).unwrap_or(head);
        let table = match head {
            _ if !first.is("update") => return None,
            [_, Token::Sign('.'), Token::Word(table), ..] | [Token::Word(table), ..] => table,
            _ => return None,
        };
        let rest = split(rest, |token| token.is("returning"))[0];
        let list = split(&rest[1..], |token| token.is("from") || token.is("where"))[0];
        let set = |one: &'t [Token<'a>]| {
            let at = one.iter().position(|token| *token == Token::Sign('='))?;
            let Token::Word(column) = one[..at].last()? else { return None };
            Some((column.as_str(), &one[at + 1..]))
        };
        let sets = split(list, |token| *token == Token::Sign(',')).into_iter().filter_map(set);
        Some(Self { table, sets: sets.collect(), condition: &rest[1 + list.len()..] })
    }

    /// Whether it tests a column other than `except` and sets it, as with a version or a state.
    pub(super) fn tests_and_sets(&self, except: &str) -> bool {
        let is_tested = |column| self.condition.iter().any(|token| token.is(column));
        self.sets.iter().any(|(column, _)| *column != except && is_tested(column))
    }
}

/// Splits outside of parentheses. There is at least one part.
fn split<'t, 'a>(
    tokens: &'t [Token<'a>],
    is_end: impl Fn(&Token<'a>) -> bool,
) -> Vec<&'t [Token<'a>]> {
    let mut depth = 0_isize;
    let ends = |token: &Token<'a>| {
        depth += isize::from(*token == Token::Sign('(')) - isize::from(*token == Token::Sign(')'));
        depth == 0 && is_end(token)
    };
    tokens.split(ends).collect()
}
