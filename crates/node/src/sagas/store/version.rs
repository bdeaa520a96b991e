//! One stored version of a saga, and its document.

use std::sync::{Arc, OnceLock, atomic::AtomicBool};

use handfast_saga::{Schema, edition};
use handfast_wire::{BeginTransaction, Labels, Saga, SagaDefinition, SagaFinding};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

/// A stored version.
pub struct StoredVersion {
    /// The saga, as it was applied.
    pub saga: Saga,
    /// The prefix of the route whose responses are marked, if an SDK has stored this version.
    pub(in crate::sagas) marked_route: Option<String>,
    /// Whether the idempotency keys of its runs are UUIDs.
    pub(in crate::sagas) has_uuid_keys: bool,
    /// The length of its document.
    pub(super) bytes: usize,
    /// The number of parts of its schema.
    pub(super) parts: usize,
    /// The schema, compiled for the first run.
    schema: OnceLock<Result<Schema, SagaFinding>>,
    /// Whether a run needs this version's number to get it.
    pub(super) is_withdrawn: AtomicBool,
}

impl StoredVersion {
    /// Whether [`StoredVersion::begin`] takes no longer than reading the input.
    pub(in crate::sagas) fn begins_quickly(&self, input: Option<&Json>) -> bool {
        let Some(Ok(schema)) = self.schema.get() else { return false };
        input.is_none_or(|input| schema.is_quick(input))
    }

    /// The transaction that runs the definition.
    ///
    /// # Errors
    /// Why the input does not fit.
    pub(in crate::sagas) fn begin(
        &self,
        gid: Option<String>,
        input: Option<Json>,
    ) -> Result<BeginTransaction, Vec<SagaFinding>> {
        let definition = &self.saga.definition;
        match self.schema.get_or_init(|| Schema::compile_stored(definition)) {
            Ok(schema) => handfast_saga::begin(definition, schema, gid, input),
            Err(bad) => Err(vec![bad.clone()]),
        }
    }

    /// After [`StoredVersion::begin`] has failed: the parts of the input that do not fit.
    pub(in crate::sagas) fn field_errors(
        &self,
        input: Json,
    ) -> Option<Vec<handfast_wire::FieldError>> {
        Some(self.schema.get()?.as_ref().ok()?.field_errors(input))
    }

    /// After [`StoredVersion::begin`]: the transaction for an input that does not get its defaults;
    /// `None` if there are none, or if it needs them.
    pub(in crate::sagas) fn begin_as_sent(
        &self,
        gid: Option<String>,
        input: Json,
    ) -> Option<BeginTransaction> {
        let schema = self.schema.get()?.as_ref().ok().filter(|schema| schema.has_defaults())?;
        handfast_saga::begin_as_sent(&self.saga.definition, schema, gid, input).ok()
    }
}

/// The document of a version. Earlier releases read it as a [`Saga`].
#[derive(Serialize, Deserialize)]
pub(super) struct VersionDocument {
    definition: SagaDefinition,
    #[serde(default)]
    findings: Vec<SagaFinding>,
    applied_at_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    marked_route: Option<String>,
    /// Those of the definition, in which an earlier release would refuse them.
    #[serde(default, skip_serializing_if = "Labels::is_empty")]
    labels: Labels,
    /// Releases up to 0.6.0 did not write it, and gave such keys only with an `edition`.
    #[serde(default)]
    has_uuid_keys: bool,
}

impl VersionDocument {
    pub(super) fn new(saga: Saga, marked_route: Option<String>) -> Self {
        let Saga { mut definition, findings, applied_at_ms, .. } = saga;
        let labels = std::mem::take(&mut definition.labels);
        let has_uuid_keys = edition::gets_uuid_keys(&definition);
        Self { definition, findings, applied_at_ms, marked_route, labels, has_uuid_keys }
    }

    pub(super) fn into_kept(self, bytes: usize) -> Arc<StoredVersion> {
        let Self { mut definition, findings, applied_at_ms, marked_route, labels, has_uuid_keys } =
            self;
        definition.labels = labels;
        Arc::new(StoredVersion {
            has_uuid_keys: has_uuid_keys || definition.edition.is_some(),
            parts: handfast_saga::parts(&definition),
            saga: Saga::new(definition, findings, applied_at_ms),
            marked_route,
            bytes,
            schema: OnceLock::new(),
            is_withdrawn: AtomicBool::new(false),
        })
    }
}
