//! Whether a run refuses values that may change their meaning, such as amounts that `+` would join.
//!
//! The answer travels among the outputs, so that it reaches every template, condition and list.

use handfast_core::{plan::Terms, vote::Proof};
use handfast_saga::AMOUNTS_AS_TEXTS;

/// What is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strictness {
    /// Every value that may change its meaning.
    Strict,
    /// Only what is certainly wrong. An abort must be able to end, and a refusal would stop it.
    Undoing,
    /// Nothing that the first release took, because it began the run. Bodies are written as it did.
    FirstRelease,
}

impl Strictness {
    /// That of a run, unless it undoes its work.
    pub(crate) fn of_run(terms: &Terms) -> Self {
        if terms.strict_values { Self::Strict } else { Self::FirstRelease }
    }

    /// The one that [`Self::as_output`] has put among the outputs. The first counts.
    pub(crate) fn among(outputs: &[(String, Proof)]) -> Self {
        match outputs.iter().find(|(name, _)| name == AMOUNTS_AS_TEXTS) {
            None => Self::Strict,
            Some((_, Proof(is_first))) if is_first == "true" => Self::FirstRelease,
            Some(_) => Self::Undoing,
        }
    }

    pub(crate) fn as_output(self) -> Option<(String, Proof)> {
        let is_first = self == Self::FirstRelease;
        (self != Self::Strict).then(|| (AMOUNTS_AS_TEXTS.into(), Proof(is_first.to_string())))
    }

    /// The same, for an undo or cancel, and after an abort.
    pub(crate) fn undoing_if(self, is_undoing: bool) -> Self {
        if is_undoing && self == Self::Strict { Self::Undoing } else { self }
    }
}
