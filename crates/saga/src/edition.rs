//! The field `edition`. It changes no default, but tells which keys a saga's functions compute.
//!
//! An SDK of 0.6.0 computes a function's idempotency key itself: a UUID if its source names the
//! edition, and otherwise the gid and the branch's id. Later SDKs always write the edition, and
//! take each key from the call. A step and its undo must get the same key from any of them.

use handfast_wire::{FindingLevel, SagaDefinition, SagaFinding};

use crate::{finding, functions::has_functions};

const ONLY: u16 = 2027;

/// Who makes the idempotency keys of the functions of the program that sends a definition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeySource {
    /// The program may compute them from its definition.
    #[default]
    Program,
    /// The program takes them from the node's calls, or runs no functions.
    Node,
}

/// Whether the runs of a version that is stored now have UUIDs as their keys.
pub fn gets_uuid_keys(definition: &SagaDefinition) -> bool {
    definition.edition.is_some() || !has_functions(definition)
}

/// Whether the program that has sent a definition can serve the stored one, whatever its edition.
pub fn fits_stored(sent: &SagaDefinition, source: KeySource, stored: &SagaDefinition) -> bool {
    match sent.edition {
        edition if edition == stored.edition => true,
        Some(ONLY) => source == KeySource::Node || !has_functions(stored),
        Some(_) => false,
        None => !has_functions(stored),
    }
}

pub(crate) fn error(definition: &SagaDefinition) -> Option<SagaFinding> {
    let year = definition.edition.filter(|year| *year != ONLY)?;
    let why = format!("there is no `edition` {year}: remove it");
    Some(finding(FindingLevel::Error, "bad_edition", None, why))
}
