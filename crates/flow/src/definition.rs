//! Reads a definition, and says what it names.

use std::{collections::BTreeSet, iter::once, sync::Arc};

use handfast_saga::Unreadable;
use handfast_wire::{FlowDefinition, FlowExpectation, FlowMode};
use serde::{Deserialize, Serialize};

/// Reads a definition from YAML or JSON. This checks only the form; [`lint`](crate::lint) checks
/// the content.
///
/// # Errors
/// The text is neither JSON nor YAML, or a field is unknown, missing or of another type.
pub fn parse(text: &str) -> Result<FlowDefinition, Unreadable> {
    handfast_saga::parse(text).map_err(|mut wrong: Unreadable| {
        // The reader knows only the type of a field, and lint refuses 0.
        if wrong.why.contains("within_ms") {
            wrong.why = wrong.why.replace("a whole number from 0", "a whole number from 1");
        }
        wrong
    })
}

/// The types that a definition names.
pub fn types(definition: &FlowDefinition) -> BTreeSet<&str> {
    mentions(definition).map(String::as_str).collect()
}

/// Whether a definition names this type.
pub fn names(definition: &FlowDefinition, kind: &str) -> bool {
    mentions(definition).any(|named| named == kind)
}

fn mentions(definition: &FlowDefinition) -> impl Iterator<Item = &String> {
    let FlowDefinition { start, expect, completed, compensated, .. } = definition;
    let expected = expect.values().flat_map(|it| it.one_of.iter().chain(&it.all_of));
    once(start).chain(expect.keys()).chain(expected).chain(completed).chain(compensated)
}

/// The types that an expectation lists, and whether one of them is enough.
pub(crate) fn listed(expectation: &FlowExpectation) -> (FlowMode, &[String]) {
    if expectation.all_of.is_empty() {
        (FlowMode::OneOf, &expectation.one_of)
    } else {
        (FlowMode::AllOf, &expectation.all_of)
    }
}

/// What a run is judged by, from its first event on. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rules {
    #[serde(with = "shared")]
    definition: Arc<FlowDefinition>,
    pub(crate) repeats_max: u32,
}

// JSON has no number that differs from itself.
impl Eq for Rules {}

impl Rules {
    /// The rules of a definition in which lint finds no error. A run is looping if a source and a
    /// type are there more than `repeats_max` times along one chain of causes; with 0, never.
    pub fn new(definition: FlowDefinition, repeats_max: u32) -> Self {
        Self { definition: Arc::new(definition), repeats_max }
    }

    /// The definition.
    pub fn definition(&self) -> &FlowDefinition {
        &self.definition
    }
}

mod shared {
    use serde::{Deserializer, Serializer};

    use super::{Arc, Deserialize, FlowDefinition, Serialize};

    pub fn serialize<S: Serializer>(it: &FlowDefinition, to: S) -> Result<S::Ok, S::Error> {
        it.serialize(to)
    }

    pub fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Arc<FlowDefinition>, D::Error> {
        FlowDefinition::deserialize(from).map(Arc::new)
    }
}
