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
    /// Only what is certainly wrong. The run can no longer abort, so a refusal would be stuck.
    TooLateToAbort,
    /// Nothing that the first release took, because it began the run. Bodies are written as it did.
    FirstRelease,
}

impl Strictness {
    /// That of a run, while it can abort.
    pub(crate) fn of_run(terms: &Terms) -> Self {
        if terms.strict_values { Self::Strict } else { Self::FirstRelease }
    }

    /// The one that [`Self::as_output`] has put among the outputs. The first counts.
    pub(crate) fn among(outputs: &[(String, Proof)]) -> Self {
        match outputs.iter().find(|(name, _)| name == AMOUNTS_AS_TEXTS) {
            None => Self::Strict,
            Some((_, Proof(is_first))) if is_first == "true" => Self::FirstRelease,
            Some(_) => Self::TooLateToAbort,
        }
    }

    pub(crate) fn as_output(self) -> Option<(String, Proof)> {
        let is_first = self == Self::FirstRelease;
        (self != Self::Strict).then(|| (AMOUNTS_AS_TEXTS.into(), Proof(is_first.to_string())))
    }

    /// The same, once a refusal could not abort the run.
    pub(crate) fn too_late_if(self, is_too_late: bool) -> Self {
        if is_too_late && self == Self::Strict { Self::TooLateToAbort } else { self }
    }
}
