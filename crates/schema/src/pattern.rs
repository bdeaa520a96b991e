//! Regular expressions with look-around, which need an engine that backtracks.
//!
//! A match takes at most [`BACKTRACKS_MAX`] steps back, and one step forward for each byte. Each
//! step may read the rest of the text, so the length of the text is limited too.

use serde_json::Value;

use crate::keywords::{anywhere, patterns};

pub const BACKTRACKS_MAX: usize = 20_000;
/// The maximum length of a text that such an expression is tried on.
pub const TEXT_BYTES_MAX: usize = 10_000;

const OPENINGS: [&str; 4] = ["(?=", "(?!", "(?<=", "(?<!"];

/// What is in an expression besides what an automaton can match.
#[derive(Default)]
pub struct Scanned {
    /// The expression with ordinary groups for its look-arounds. It has about the same size.
    pub plain: String,
    pub has_look_around: bool,
    /// A look-around within another one, which would multiply the time.
    pub is_nested: bool,
    /// `\b` and `\B` make the same engine backtrack.
    has_boundary: bool,
}

pub fn scan(pattern: &str) -> Scanned {
    let mut found = Scanned::default();
    // For each open group, whether it is a look-around.
    let (mut groups, mut in_class, mut rest) = (Vec::new(), false, pattern);
    while let Some(next) = rest.chars().next() {
        let mut length = next.len_utf8();
        match next {
            '\\' => {
                found.has_boundary |= !in_class && rest[1..].starts_with(['b', 'B']);
                length += rest[1..].chars().next().map_or(0, char::len_utf8);
            }
            '[' | ']' => in_class = next == '[',
            '(' if !in_class => {
                let opening = OPENINGS.iter().find(|opening| rest.starts_with(**opening));
                found.is_nested |= opening.is_some() && groups.contains(&true);
                groups.push(opening.is_some());
                if let Some(opening) = opening {
                    found.has_look_around = true;
                    // An empty group would have no size, however often it is repeated.
                    found.plain += "(?:x";
                    rest = &rest[opening.len()..];
                    continue;
                }
            }
            ')' if !in_class => drop(groups.pop()),
            _ => {}
        }
        found.plain += &rest[..length];
        rest = &rest[length..];
    }
    found
}

/// Whether a schema needs the engine that backtracks.
pub fn has_look_around(schema: &Value) -> bool {
    anywhere(schema, &|schema| patterns(schema).any(|pattern| scan(pattern).has_look_around))
}

/// Whether that engine backtracks for this expression.
pub fn backtracks(pattern: &str) -> bool {
    let Scanned { has_look_around, has_boundary, .. } = scan(pattern);
    has_look_around || has_boundary
}
