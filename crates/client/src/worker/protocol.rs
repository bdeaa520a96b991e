//! A worker's request and its response. `docs/internals/workers.md` explains each field.

use std::{collections::BTreeMap, ops::Not};

use serde::{Deserialize, Serialize};

#[derive(Default, Serialize)]
pub(super) struct WorkerPoll {
    pub worker: String,
    pub sagas: Vec<String>,
    pub capacity: usize,
    pub take: usize,
    /// An older node refuses this field.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub take_by_step: BTreeMap<String, usize>,
    pub wait_ms: u64,
    pub running: Vec<String>,
    pub results: Vec<WorkerResult>,
    pub silent_ms: u64,
    pub stopping: bool,
}

#[derive(Clone, Serialize)]
pub(super) struct WorkerResult {
    pub lease: String,
    pub outcome: WorkerOutcome,
    /// The output or the refusal, as JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
    #[serde(skip_serializing_if = "Not::not")]
    pub needs_undo: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exception: Option<WorkerException>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub function: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_after_ms: Option<u64>,
    #[serde(skip_serializing_if = "Not::not")]
    pub given_back: bool,
}

/// Which fields of a result a node takes, of those that an older node refuses.
#[derive(Clone, Copy, Default)]
pub(super) struct NewerFields {
    pub function: bool,
    pub retry_after: bool,
    pub given_back: bool,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum WorkerOutcome {
    Done,
    Refused,
    Failed,
    NotStarted,
}

#[derive(Clone, Serialize)]
pub(super) struct WorkerException {
    #[serde(rename = "type")]
    pub kind: String,
    pub message: String,
    pub stack: String,
}

#[derive(Deserialize)]
pub(super) struct WorkerOrders {
    pub lease_ms: u64,
    pub calls: Vec<WorkerCall>,
    pub stop: Vec<WorkerStop>,
    pub send_again: Vec<String>,
    #[serde(default)]
    pub takes_function_names: bool,
    #[serde(default)]
    pub takes_retry_after: bool,
    #[serde(default)]
    pub takes_given_back: bool,
}

#[derive(Deserialize)]
pub(super) struct WorkerCall {
    pub lease: String,
    pub gid: String,
    pub branch: String,
    /// The function's idempotency key. A node of 0.6.0 sends none.
    pub key: Option<String>,
    pub saga: String,
    pub version: u32,
    pub step: String,
    pub verb: String,
    pub attempt: u32,
    pub timeout_ms: u64,
    pub headers: BTreeMap<String, String>,
    /// The function's arguments, as JSON.
    pub body: String,
}

#[derive(Deserialize)]
pub(super) struct WorkerStop {
    pub lease: String,
    pub reason: WorkerStopReason,
}

#[derive(PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum WorkerStopReason {
    Timeout,
    Lost,
    /// Also any reason that a later node adds.
    #[serde(other)]
    Aborted,
}

impl WorkerResult {
    pub fn not_started(lease: &str) -> Self {
        Self {
            lease: lease.into(),
            outcome: WorkerOutcome::NotStarted,
            body: None,
            needs_undo: false,
            exception: None,
            function: None,
            retry_after_ms: None,
            given_back: false,
        }
    }

    /// Whether it has a field that an older node refuses.
    pub fn has_newer_field(&self) -> bool {
        self.function.is_some() || self.retry_after_ms.is_some() || self.given_back
    }

    /// A copy with only those newer fields that a node takes.
    pub fn for_node(&self, takes: NewerFields) -> Self {
        Self {
            function: self.function.filter(|_| takes.function),
            retry_after_ms: self.retry_after_ms.filter(|_| takes.retry_after),
            given_back: self.given_back && takes.given_back,
            ..self.clone()
        }
    }

    pub fn failed(lease: &str, exception: WorkerException) -> Self {
        let (outcome, exception) = (WorkerOutcome::Failed, Some(exception));
        Self { outcome, exception, ..Self::not_started(lease) }
    }
}
