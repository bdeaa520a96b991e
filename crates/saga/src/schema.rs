//! The JSON Schema for the input of a run.

use handfast_wire::{FindingLevel, SagaDefinition, SagaFinding};
use serde_json::Value;

use crate::finding;

/// The schema for the input of a run. It is compiled once for all runs of a definition.
pub struct Schema {
    /// `None` if the definition has no schema. Then any object is accepted.
    compiled: Option<handfast_schema::Schema>,
}

impl Schema {
    /// Compiles the schema of a stored definition, whatever its size, because the definition must
    /// continue to run.
    ///
    /// # Errors
    /// Why the schema is not valid.
    pub fn of(definition: &SagaDefinition) -> Result<Self, SagaFinding> {
        Self::compile(definition, handfast_schema::Schema::stored)
    }

    /// Compiles the schema of a new definition.
    ///
    /// # Errors
    /// The schema is not valid, or too large.
    pub fn of_new(definition: &SagaDefinition) -> Result<Self, SagaFinding> {
        Self::compile(definition, handfast_schema::Schema::new)
    }

    fn compile(
        definition: &SagaDefinition,
        compile: fn(&Value) -> Result<handfast_schema::Schema, String>,
    ) -> Result<Self, SagaFinding> {
        let compiled = definition.input.as_ref().map(compile).transpose().map_err(|why| {
            let message = format!("`input` is not a JSON Schema that can be used: {why}");
            finding(FindingLevel::Error, "bad_schema", None, message)
        })?;
        Ok(Self { compiled })
    }

    /// Whether the check of an input takes no longer than reading it.
    pub fn is_quick(&self, input: &Value) -> bool {
        self.compiled.as_ref().is_none_or(|schema| schema.is_quick(input))
    }

    /// Checks whether an input fits.
    ///
    /// # Errors
    /// Why it does not.
    pub(crate) fn check(&self, input: &Value) -> Result<(), Vec<SagaFinding>> {
        let wrong = |why: String| finding(FindingLevel::Error, "bad_input", None, why);
        if !input.is_object() {
            return Err(vec![wrong("the input is not an object".into())]);
        }
        let Some(schema) = &self.compiled else { return Ok(()) };
        schema.check(input, "the input").map_err(|errors| errors.into_iter().map(wrong).collect())
    }
}

/// The size of a definition's schema, which limits its memory and the time of a check. It is 0 for
/// a stored schema that is larger than a new one may be.
pub fn parts(definition: &SagaDefinition) -> usize {
    definition.input.as_ref().map_or(0, handfast_schema::parts)
}
