//! How a statement uses a parameter.
//!
//! The JSON text of a list equals none of its items, so `sku NOT IN (?)` or `sku <> ?` would match
//! every row. JSON from a template is therefore bound as text only where it is not compared.

use super::token::Token::{self, Sign, Word};

/// Keywords that begin a condition.
const CONDITIONS: [&str; 3] = ["WHERE", "ON", "HAVING"];
/// Keywords that begin a clause that is no condition.
const OTHER_CLAUSES: [&str; 7] = ["SELECT", "SET", "VALUES", "UPDATE", "JOIN", "RETURNING", "BY"];
/// Keywords before the brackets of a set of values.
const SETS: [&str; 4] = ["IN", "ANY", "ALL", "SOME"];

/// The use of a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Usage {
    /// It is stored, returned, passed on, or read as JSON.
    Document,
    /// It is part of a condition.
    Compared,
    /// It is part of the set after `IN`, `ANY` or `ALL`.
    Member,
}

impl Usage {
    /// The use of the parameter at this position.
    pub(crate) fn of(tokens: &[Token<'_>], at: usize) -> Self {
        let (mut before, after) = (&tokens[..at], &tokens[at + 1..]);
        if is_read_as_json(after) {
            return Self::Document;
        }
        let mut is_compared = is_beside_comparison(before, after);
        loop {
            let (outside, is_condition) = enclosing(before);
            is_compared |= is_condition;
            match outside {
                Some([.., name]) if reads_json(*name) && !is_compared => return Self::Document,
                Some([.., word]) if word.is_any(&SETS) => return Self::Member,
                Some(outside) => before = outside,
                None if is_compared => return Self::Compared,
                None => return Self::Document,
            }
        }
    }

    /// Whether the text of this JSON list or object means here what its author expects.
    pub(crate) fn takes(self, json: &str) -> bool {
        self == Self::Document || self == Self::Compared && json.starts_with('{')
    }
}

/// The tokens before the bracket that is open at the end, and whether the end is in a condition
/// that begins inside of that bracket.
fn enclosing<'t, 'a>(tokens: &'t [Token<'a>]) -> (Option<&'t [Token<'a>]>, bool) {
    // `cases` counts the CASE expressions whose conditions are over.
    let (mut depth, mut cases, mut is_condition) = (0_usize, 0_usize, None);
    for (at, token) in tokens.iter().enumerate().rev() {
        match token {
            Sign(')' | ']') => depth += 1,
            Sign('(' | '[') if depth == 0 => {
                return (Some(&tokens[..at]), is_condition == Some(true));
            }
            Sign('(' | '[') => depth -= 1,
            _ if depth > 0 || is_condition.is_some() => {}
            _ if token.is("END") => cases += 1,
            _ if token.is_any(&["THEN", "ELSE"]) => cases = cases.max(1),
            _ if token.is("CASE") => cases = cases.saturating_sub(1),
            _ if token.is("WHEN") && cases == 0 => is_condition = Some(true),
            _ if token.is_any(&CONDITIONS) => is_condition = Some(true),
            _ if token.is_any(&OTHER_CLAUSES) => is_condition = Some(false),
            _ => {}
        }
    }
    (None, is_condition == Some(true))
}

fn is_beside_comparison(before: &[Token<'_>], after: &[Token<'_>]) -> bool {
    let follows = match before {
        // A named argument: `f(doc => $1)`.
        [.., Sign('='), Sign('>')] => false,
        [.., Sign('<' | '>')] | [.., Sign('<' | '>' | '!'), Sign('=')] => true,
        [.., word] => word.is_any(&["LIKE", "ILIKE"]),
        [] => false,
    };
    follows || matches!(after, [Sign('<' | '>' | '=' | '!'), ..])
}

/// Whether the parameter before these tokens is cast to JSON, or only tested for null.
fn is_read_as_json(mut after: &[Token<'_>]) -> bool {
    while let [Sign(':'), Sign(':'), name, rest @ ..] = after {
        if reads_json(*name) {
            return true;
        }
        after = rest;
    }
    match after {
        [word, name, ..] if word.is("AS") => name.is_any(&["JSON", "JSONB"]),
        [word, not, null, ..] if word.is("IS") && not.is("NOT") => null.is("NULL"),
        [word, null, ..] => word.is("IS") && null.is("NULL"),
        _ => false,
    }
}

/// Whether it is a function or type of JSON or vectors, or ends `MEMBER OF`.
fn reads_json(token: Token<'_>) -> bool {
    let Word(name) = token else { return false };
    let name = name.to_ascii_uppercase();
    name == "OF" || name.contains("JSON") || name.contains("VECTOR") || name.starts_with("VEC_")
}
