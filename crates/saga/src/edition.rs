//! The defaults that a definition's `edition` chooses. No other code compares an edition.

use handfast_wire::{Definition, FindingLevel, OnExhausted, SagaFinding};

use crate::finding;

/// The edition that a new definition should have.
pub const NEWEST: u16 = 2027;

/// What an edition decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Edition {
    /// What a step does when it has used up its retries, unless the definition says so itself.
    pub on_exhausted: OnExhausted,
    /// Whether the idempotency keys of calls are UUIDs.
    pub has_uuid_keys: bool,
    /// Whether a form whose meaning would be guessed is an error, and not only a warning.
    pub needs_explicit_forms: bool,
}

const WITHOUT: Edition =
    Edition { on_exhausted: OnExhausted::Abort, has_uuid_keys: false, needs_explicit_forms: false };

const EDITIONS: [(u16, Edition); 1] = [(
    NEWEST,
    Edition { on_exhausted: OnExhausted::Pause, has_uuid_keys: true, needs_explicit_forms: true },
)];

fn known(year: u16) -> Option<Edition> {
    EDITIONS.iter().find(|(of, _)| *of == year).map(|(_, edition)| *edition)
}

impl Edition {
    /// That of a definition. One with an unknown edition is not valid.
    pub fn of(definition: &Definition) -> Self {
        definition.edition.and_then(known).unwrap_or(WITHOUT)
    }
}

pub(crate) fn error(definition: &Definition) -> Option<SagaFinding> {
    let year = definition.edition.filter(|year| known(*year).is_none())?;
    let why = format!("there is no `edition` {year}: say `edition: {NEWEST}`, or upgrade Handfast");
    Some(finding(FindingLevel::Error, "bad_edition", None, why))
}
