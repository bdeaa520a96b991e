//! Searches and splits the tokens of an SQL statement, and skips everything inside parentheses.
//! [`super::rows`] uses these helpers to find the clauses of a statement without a full parser.
//! Without the skipping, a `WHERE` or a comma in a subquery would be taken for part of the outer
//! statement.

use handfast_participants::sql_token::Token;

/// The position of the first token outside of parentheses that is wanted.
pub(super) fn find(tokens: &[Token], is_wanted: impl Fn(Token) -> bool) -> Option<usize> {
    let mut depth = 0_isize;
    tokens.iter().position(|&token| {
        depth -= isize::from(token == Token::Sign(')'));
        let is_found = depth == 0 && is_wanted(token);
        depth += isize::from(token == Token::Sign('('));
        is_found
    })
}

/// The tokens before and after the first one that [`find`] finds.
pub(super) fn split_once<'t, 'a>(
    tokens: &'t [Token<'a>],
    is_separator: impl Fn(Token) -> bool,
) -> Option<(&'t [Token<'a>], &'t [Token<'a>])> {
    find(tokens, is_separator).map(|at| (&tokens[..at], &tokens[at + 1..]))
}

/// The parts between the separators that are outside of parentheses.
pub(super) fn split<'t, 'a>(
    tokens: &'t [Token<'a>],
    is_separator: impl Fn(Token) -> bool,
) -> impl Iterator<Item = &'t [Token<'a>]> {
    let mut rest = Some(tokens);
    std::iter::from_fn(move || {
        let all = rest.take()?;
        let Some((part, after)) = split_once(all, &is_separator) else { return Some(all) };
        rest = Some(after);
        Some(part)
    })
}

/// If the tokens begin with a parenthesis: those in it, and those after it.
pub(super) fn parenthesis<'t, 'a>(
    tokens: &'t [Token<'a>],
) -> Option<(&'t [Token<'a>], &'t [Token<'a>])> {
    let (open, after) = split_once(tokens, |token| token == Token::Sign(')'))?;
    Some((open.strip_prefix(&[Token::Sign('(')])?, after))
}
