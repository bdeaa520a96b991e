//! Whether a run refuses values that may change their meaning, such as amounts that `+` would join.
//!
//! The answer travels among the outputs, so that it reaches every template, condition and list.

use handfast_core::{plan::Terms, vote::Proof};
use handfast_saga::AMOUNTS_AS_TEXTS;

/// What is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strictness {
    /// Every value that may change its meaning.
    Strict,
    /// Nothing that the first release took, because it began the run. Calls are written as it did.
    FirstRelease,
}

impl Strictness {
    pub fn of_run(terms: &Terms) -> Self {
        if terms.strict_values { Self::Strict } else { Self::FirstRelease }
    }

    /// The one that [`Self::as_output`] has put among the outputs.
    pub fn among(outputs: &[(String, Proof)]) -> Self {
        let is_marked = outputs.iter().any(|(name, _)| name == AMOUNTS_AS_TEXTS);
        if is_marked { Self::FirstRelease } else { Self::Strict }
    }

    pub fn as_output(self) -> Option<(String, Proof)> {
        (self == Self::FirstRelease).then(|| (AMOUNTS_AS_TEXTS.into(), Proof("true".into())))
    }
}
