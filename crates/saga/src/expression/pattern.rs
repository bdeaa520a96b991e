//! The regular expressions of `matches`.

use regex::{Regex, RegexBuilder};
use regex_syntax::hir::{Hir, HirKind};

/// The most characters and classes of a pattern, with its repetitions written out.
const PLACES_MAX: usize = 1000;
/// The most memory of a compiled pattern.
const COMPILED_BYTES_MAX: usize = 1 << 20;
/// The most memory in which matching remembers states.
const STATES_BYTES_MAX: usize = 64 << 10;

/// A compiled pattern. Matching never takes longer than its size times the length of the text.
#[derive(Debug)]
pub(crate) struct Pattern {
    regex: Regex,
    places: usize,
}

impl Pattern {
    pub(super) fn compile(text: &str) -> Result<Self, String> {
        let parsed = regex_syntax::ParserBuilder::new().nest_limit(32).build().parse(text);
        let parsed = parsed.map_err(|error| match error {
            regex_syntax::Error::Parse(error) => format!("the pattern is wrong: {}", error.kind()),
            _ => "the pattern has a class that does not exist".into(),
        })?;
        let too_large = || {
            format!(
                "the pattern is too large: at most {PLACES_MAX} characters with all repetitions, \
                 and few classes of all of Unicode; write `[A-Za-z0-9_]` for `\\w`"
            )
        };
        let places = Some(places(&parsed)).filter(|places| *places <= PLACES_MAX);
        let places = places.ok_or_else(too_large)?;
        let mut builder = RegexBuilder::new(text);
        let regex = builder.size_limit(COMPILED_BYTES_MAX).dfa_size_limit(STATES_BYTES_MAX).build();
        Ok(Self { regex: regex.map_err(|_| too_large())?, places })
    }

    /// The most memory that it may take.
    pub(super) fn bytes(&self) -> usize {
        COMPILED_BYTES_MAX.min(self.places * (16 << 10)) + STATES_BYTES_MAX
    }

    /// The steps that matching a text may cost.
    pub(super) fn cost(&self, text: &str) -> usize {
        self.places * (text.len() + 1) / 8
    }

    pub(super) fn is_match(&self, text: &str) -> bool {
        self.regex.is_match(text)
    }
}

fn places(pattern: &Hir) -> usize {
    match pattern.kind() {
        HirKind::Empty | HirKind::Class(_) | HirKind::Look(_) => 1,
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Capture(capture) => places(&capture.sub),
        HirKind::Repetition(repeated) => {
            let times = repeated.max.unwrap_or(repeated.min).max(1);
            places(&repeated.sub).saturating_mul(times as usize)
        }
        HirKind::Concat(parts) | HirKind::Alternation(parts) => {
            parts.iter().map(places).fold(0, usize::saturating_add)
        }
    }
}
