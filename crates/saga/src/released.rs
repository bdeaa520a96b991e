//! The released functions, which take and return the first forms of the wire's types. Each converts
//! its values, and calls its successor in [`definition`]. **Add nothing to this module.**

use handfast_wire::{BeginTransaction, SagaDefinition, SagaFinding, Transaction};
use serde_json::Value;

use crate::{Schema, Unreadable, definition};

/// Reads a definition from JSON or YAML, as [`parse`](crate::parse) does.
///
/// # Errors
/// As for [`parse`](crate::parse).
pub fn parse_definition(text: &str) -> Result<SagaDefinition, Unreadable> {
    crate::parse(text)
}

/// The errors of a definition; empty if it can run.
pub fn validate(saga: &SagaDefinition) -> Vec<SagaFinding> {
    definition::validate(&saga.clone().into())
}

/// The errors of a definition, or its warnings if it has none.
pub fn lint(saga: &SagaDefinition) -> Vec<SagaFinding> {
    definition::lint(&saga.clone().into())
}

/// The transaction that runs a definition with an input. `schema` is that of this definition.
///
/// # Errors
/// Why the input does not fit the schema.
pub fn begin(
    saga: &SagaDefinition,
    schema: &Schema,
    gid: Option<String>,
    input: Option<Value>,
) -> Result<BeginTransaction, Vec<SagaFinding>> {
    definition::begin(&saga.clone().into(), schema, gid, input).map(Into::into)
}

/// Draws a definition as SVG, for light and dark pages.
///
/// # Errors
/// Why the branches have no valid order.
pub fn graph(saga: &SagaDefinition) -> Result<String, Vec<SagaFinding>> {
    definition::graph(&saga.clone().into())
}

/// Draws the current state of a transaction as SVG.
pub fn graph_of(transaction: &Transaction) -> String {
    definition::graph_of(&transaction.clone().into())
}

/// The size of a definition's schema.
pub fn parts(saga: &SagaDefinition) -> usize {
    definition::parts(&saga.clone().into())
}

impl Schema {
    /// Compiles the schema of a stored definition, whatever its size.
    ///
    /// # Errors
    /// Why the schema is not valid.
    pub fn of(saga: &SagaDefinition) -> Result<Self, SagaFinding> {
        Self::compile_stored(&saga.clone().into())
    }

    /// Compiles the schema of a new definition.
    ///
    /// # Errors
    /// The schema is not valid, or too large.
    pub fn of_new(saga: &SagaDefinition) -> Result<Self, SagaFinding> {
        Self::compile_new(&saga.clone().into())
    }
}
