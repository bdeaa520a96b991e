//! The JSON types of the protocol between workers and the node. A *worker* is a process of the user
//! that runs the functions of sagas. It repeats one request, [`WorkerPoll`], which reports results,
//! renews the leases of running functions and takes new calls, and it gets [`WorkerOrders`] back.
//! The list of workers for operators is here too, and `docs/internals/workers.md` explains the
//! rules.

use std::collections::BTreeMap;

pub use handfast_wire::WorkerQueue;
use serde::{Deserialize, Serialize};

/// A worker's request: it reports results, renews leases, and takes calls.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct WorkerPoll {
    /// A name that is new for each start of the worker: 1 to 64 letters, digits and `. _ - :`.
    pub worker: String,
    /// The sagas whose functions it has, such as `order@1`.
    #[serde(default)]
    pub sagas: Vec<String>,
    /// How many functions it can run at once.
    #[serde(default)]
    pub capacity: usize,
    /// How many calls it wants now.
    #[serde(default)]
    pub take: usize,
    /// For each step with a limit, such as `order@1/mail`, how many more of its `do` calls it wants
    /// now. Undos have no limit.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub take_by_step: BTreeMap<String, usize>,
    /// How long to wait if there is nothing to tell. The node waits a quarter of a lease at most.
    #[serde(default)]
    pub wait_ms: u64,
    /// The leases of the functions that run.
    #[serde(default)]
    pub running: Vec<String>,
    /// The results of functions that have ended.
    #[serde(default)]
    pub results: Vec<WorkerResult>,
    /// The time since it sent the last request with `running` that got a response.
    #[serde(default)]
    pub silent_ms: u64,
    /// It takes no more calls.
    #[serde(default)]
    pub stopping: bool,
    /// Asks for `other_leases`. Send it only while the last response had `takes_given_back`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wants_other_leases: bool,
}

/// How a function has ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct WorkerResult {
    /// The lease of its call.
    pub lease: String,
    /// What has happened.
    pub outcome: WorkerOutcome,
    /// The output or the refusal, as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
    /// Whether a function that refuses may have had an effect. With `done` and `failed`: whether
    /// an external step has ended when its lease may have been over.
    #[serde(default)]
    pub needs_undo: bool,
    /// Why it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exception: Option<WorkerException>,
    /// The name of the function that has failed; the node keeps 128 bytes. Send it only while the
    /// last response had `takes_function_names`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function: Option<String>,
    /// With `failed`: the function asks to be called again after so long, which uses none of its
    /// attempts. From 100 ms to 5 min; other times count as these. Send it only while the last
    /// response had `takes_retry_after`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after_ms: Option<u64>,
    /// With `failed`: the worker has cancelled the function because it stops, which uses none of
    /// the call's attempts. Send it only while the last response had `takes_given_back`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub given_back: bool,
}

/// What has happened to a call in a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum WorkerOutcome {
    /// The function has returned.
    Done,
    /// It has refused.
    Refused,
    /// It has raised anything else, so its effect is unknown.
    Failed,
    /// It has not begun, and another worker may take it.
    NotStarted,
}

/// What a function has raised.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct WorkerException {
    /// Its class or type.
    #[serde(rename = "type")]
    pub kind: String,
    /// Its message.
    pub message: String,
    /// Its stack, as the language prints it.
    pub stack: String,
}

/// The response to a worker.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WorkerOrders {
    /// A lease ends so long after its last renewal.
    pub lease_ms: u64,
    /// The functions to run.
    pub calls: Vec<WorkerCall>,
    /// The running functions that should stop.
    pub stop: Vec<WorkerStop>,
    /// The leases of results that could not be taken now. All other results are settled.
    pub send_again: Vec<String>,
    /// Whether results may have `function`. Older nodes refuse that field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub takes_function_names: bool,
    /// Whether results may have `retry_after_ms`. Older nodes refuse that field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub takes_retry_after: bool,
    /// Whether results may have `given_back`, and requests `wants_other_leases`. Older nodes refuse
    /// those fields.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub takes_given_back: bool,
    /// The worker's leases that `running` lacks. Their calls are in a response that it has not
    /// read, for example because a function blocks its event loop.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_leases: Vec<String>,
}

/// A function to run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WorkerCall {
    /// Names this attempt in renewals and in its result.
    pub lease: String,
    /// The run.
    pub gid: String,
    /// The id of the branch or item.
    pub branch: String,
    /// The function's idempotency key, which is the same in all attempts and in the undo.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub key: String,
    /// The saga's name.
    pub saga: String,
    /// Its version.
    pub version: u32,
    /// The function's name.
    pub step: String,
    /// `do` or `undo`.
    pub verb: String,
    /// Which try it is since the node started, from 1.
    pub attempt: u32,
    /// How long the function may run.
    pub timeout_ms: u64,
    /// The other headers that a service would get, such as `traceparent`.
    pub headers: BTreeMap<String, String>,
    /// The function's arguments, as JSON.
    pub body: String,
}

/// A running function that should stop.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WorkerStop {
    /// The lease of its call.
    pub lease: String,
    /// Why.
    pub reason: WorkerStopReason,
}

/// Why a function should stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum WorkerStopReason {
    /// Its run is aborted. Its result still counts.
    Aborted,
    /// It has run for too long. Its result may still count.
    Timeout,
    /// Its lease has ended. Its result no longer counts, but may cause another undo.
    Lost,
}

/// Asks which rows of its barrier a worker may blank or delete.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct EndedStepsQuery {
    /// What the worker will do with the rows. Without it, none is returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<RowPurpose>,
    /// The names of the worker's sagas, without versions. Only their functions' rows are blanked.
    pub sagas: Vec<String>,
    /// Only the rows of runs that ended at least this long ago, or are erased, are blanked.
    pub ended_for_ms: u64,
    /// At most 200 rows.
    pub rows: Vec<BarrierRow>,
}

/// What a worker does with old rows of its barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RowPurpose {
    /// It removes their outputs, and keeps the rows.
    Blank,
    /// It deletes them. They were blanked at least 14 days ago.
    Delete,
}

/// The key of a row in the table `handfast_barrier`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BarrierRow {
    /// The column `gid`.
    pub gid: String,
    /// The column `branch`.
    pub branch: String,
}

/// The rows that a worker may blank or delete.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EndedSteps {
    /// Those of the request's rows whose runs have ended.
    pub rows: Vec<BarrierRow>,
    /// The request's time, or half of the node's `retention_ms` if that is shorter. A worker must
    /// ask more often than that, because the node cannot vouch for a run that it has forgotten.
    pub ended_for_ms: u64,
}

/// The workers, and the calls that wait for them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WorkerList {
    /// Those that have sent a request within a lease's time, by resource and name.
    pub workers: Vec<WorkerLine>,
    /// The versions of sagas that have workers or calls, by resource and name.
    pub queues: Vec<WorkerQueue>,
    /// What is missing, because a node did not answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unchecked: Option<String>,
}

/// One worker.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WorkerLine {
    /// Its resource.
    pub resource: String,
    /// Its name.
    pub name: String,
    /// The sagas that it has, such as `order@1`.
    pub sagas: Vec<String>,
    /// How many functions it can run at once.
    pub capacity: usize,
    /// How many calls it has now.
    pub running: usize,
    /// How many of these still run after their timeout.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub overdue: usize,
    /// It takes no more calls.
    pub stopping: bool,
    /// How many of its attempts have failed since the node has known it.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub failures: usize,
    /// The last five of these, the newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recent_failures: Vec<WorkerFailure>,
}

/// An attempt that has failed in a worker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WorkerFailure {
    /// The run, which also has the stack.
    pub gid: String,
    /// Such as `order@1`.
    pub saga: String,
    /// The step's name.
    pub step: String,
    /// `do`, `undo` or `deliver`.
    pub verb: String,
    /// When it failed, in ms since 1970.
    pub at_ms: u64,
    /// The first line of the exception, in at most 256 bytes.
    pub message: String,
    /// The function's name in the worker's code, if the worker has sent it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function: Option<String>,
}

fn is_zero(count: &usize) -> bool {
    *count == 0
}
