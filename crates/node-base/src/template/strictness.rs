//! Tells whether a run refuses template values that may change their meaning, such as two amounts
//! in strings that `+` would join instead of adding.
//!
//! The first release accepted such values, and a run that it began must finish by the same rules.
//! The choice is passed as a special entry among the steps' outputs, so that it reaches every
//! template, condition and list.

use handfast_core::{plan::Terms, vote::Proof};
use handfast_saga::AMOUNTS_AS_TEXTS;

/// Which values a run refuses in its templates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strictness {
    /// Every value that may change its meaning.
    Strict,
    /// Nothing that the first release took, because it began the run. Calls are written as it did.
    FirstRelease,
}

impl Strictness {
    /// The rules under which the run began.
    pub fn of_run(terms: &Terms) -> Self {
        if terms.strict_values { Self::Strict } else { Self::FirstRelease }
    }

    /// The strictness that [`Self::as_output`] has put among the outputs.
    pub fn among(outputs: &[(String, Proof)]) -> Self {
        let is_marked = outputs.iter().any(|(name, _)| name == AMOUNTS_AS_TEXTS);
        if is_marked { Self::FirstRelease } else { Self::Strict }
    }

    /// The output that tells conditions to compare amounts as the first release did, if they must.
    pub fn as_output(self) -> Option<(String, Proof)> {
        (self == Self::FirstRelease).then(|| (AMOUNTS_AS_TEXTS.into(), Proof("true".into())))
    }
}
