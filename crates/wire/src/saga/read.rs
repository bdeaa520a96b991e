//! Reads a definition whose steps may have options of their own.
//!
//! An author can write such an option in the step, or in [`Defaults::steps`]. Both spellings are
//! the same definition, and the node stores and returns the second.

use serde::Deserialize;

use super::{Defaults, SagaDefinition, StepOptions};
use crate::{
    Labels, TransactionIsolation, branch::fields::BranchWithOptions, labels::read_labels, not_null,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "struct SagaDefinition")]
pub(super) struct ReadDefinition {
    name: String,
    version: u32,
    #[serde(default, deserialize_with = "not_null")]
    edition: Option<u16>,
    #[serde(default)]
    description: String,
    #[serde(default, deserialize_with = "not_null")]
    input: Option<serde_json::Value>,
    #[serde(default, deserialize_with = "read_labels")]
    labels: Labels,
    isolation: Option<TransactionIsolation>,
    timeout_ms: Option<u64>,
    #[serde(default, deserialize_with = "not_null")]
    timeout: Option<String>,
    deadline_ms: Option<u64>,
    #[serde(default, deserialize_with = "not_null")]
    deadline: Option<String>,
    #[serde(default)]
    locks: Vec<String>,
    lock_wait_ms: Option<u64>,
    #[serde(default, deserialize_with = "not_null")]
    lock_wait: Option<String>,
    #[serde(default, deserialize_with = "not_null")]
    queue: Option<crate::QueueOptions>,
    #[serde(default, deserialize_with = "not_null")]
    defaults: Option<Defaults>,
    branches: Vec<BranchWithOptions>,
}

impl From<ReadDefinition> for SagaDefinition {
    fn from(read: ReadDefinition) -> Self {
        let mut defaults = read.defaults;
        let mut branches = Vec::with_capacity(read.branches.len());
        for BranchWithOptions { branch, options } in read.branches {
            if options != StepOptions::default() {
                let steps = &mut defaults.get_or_insert_default().steps;
                let merged = steps.entry(branch.name.clone()).or_default();
                merged.on_exhausted = options.on_exhausted.or(merged.on_exhausted);
                merged.limit = options.limit.or(merged.limit.take());
            }
            branches.push(branch);
        }
        // Stored versions with labels have no empty `defaults`, and must equal their source.
        defaults.take_if(|defaults| !read.labels.is_empty() && *defaults == Defaults::default());
        Self {
            name: read.name,
            version: read.version,
            edition: read.edition,
            description: read.description,
            input: read.input,
            labels: read.labels,
            isolation: read.isolation,
            timeout_ms: read.timeout_ms,
            timeout: read.timeout,
            deadline_ms: read.deadline_ms,
            deadline: read.deadline,
            locks: read.locks,
            lock_wait_ms: read.lock_wait_ms,
            lock_wait: read.lock_wait,
            queue: read.queue,
            defaults,
            branches,
        }
    }
}
