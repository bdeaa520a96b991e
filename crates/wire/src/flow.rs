//! Flows: what must follow what among the events of services that have no orchestrator.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::{GroupStart, Message, SagaFinding};

/// The definition of a flow. A run keeps the definition that it began with.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct FlowDefinition {
    /// The name: 1 to 64 letters, digits and `. _ -`.
    pub flow: String,
    /// What the flow does, for people.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// The type of the event that starts a run.
    pub start: String,
    /// What must follow an event, by its type.
    #[serde(default)]
    pub expect: BTreeMap<String, FlowExpectation>,
    /// The types of the events that end a run well.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub completed: Vec<String>,
    /// The types of the events that end a run whose work was undone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub compensated: Vec<String>,
    /// What the node does, once, when a run becomes overdue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_overdue: Option<OnOverdue>,
}

/// What must follow an event: either `one_of` or `all_of`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct FlowExpectation {
    /// An event of one of these types.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub one_of: Vec<String>,
    /// An event of each of these types.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub all_of: Vec<String>,
    /// The time for it, from when the node stored the event. Lint reports it if it is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub within_ms: Option<u64>,
}

/// What happens when a run becomes overdue: either `run`, or `resource` and `message`.
///
/// The saga's input and the message's `{{input.field}}` have `flow`, `correlationid`, `missing`,
/// `after` and `data`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct OnOverdue {
    /// The saga to run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<String>,
    /// Where the message goes: `events`, or a broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    /// The message to publish. The node sets its `correlationid` and `causationid`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<Message>,
}

/// How a definition is applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams))]
#[cfg_attr(feature = "openapi", into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub struct ApplyFlow {
    /// The first event that a new flow reads: `start`, `end` (default) or a position. A flow that
    /// exists goes on where it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
}

impl From<GroupStart> for ApplyFlow {
    fn from(start: GroupStart) -> Self {
        let start = match start {
            GroupStart::Start => "start".into(),
            GroupStart::End => "end".into(),
            GroupStart::Position(position) => position.to_string(),
        };
        Self { start: Some(start) }
    }
}

/// A flow that the node follows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Flow {
    /// The name.
    pub name: String,
    /// The definition with which new runs begin.
    pub definition: FlowDefinition,
    /// When it was applied, in milliseconds since 1970.
    pub updated_at_ms: u64,
    /// How many events of the store the flow has not read yet.
    pub behind: u64,
    /// The runs that have not ended.
    pub open: OpenRuns,
    /// Why the flow does not go on, or why an action fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
    /// The findings of lint. A definition with errors is not stored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<SagaFinding>,
}

/// How many runs of a flow have not ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct OpenRuns {
    /// Nothing that they expect is late.
    pub running: u64,
    /// An event that they expect is late.
    pub overdue: u64,
    /// A chain of their events repeats.
    pub looping: u64,
}

/// All flows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct FlowList {
    /// The flows, by name.
    pub flows: Vec<Flow>,
}

/// Where a run of a flow stands.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum FlowState {
    /// It has not ended, and nothing that it expects is late.
    #[default]
    Running,
    /// It has ended well.
    Completed,
    /// It has ended, and its work was undone.
    Compensated,
    /// An event that it expects is late.
    Overdue,
    /// A chain of its events repeats.
    Looping,
}

impl FlowState {
    /// All states.
    pub const ALL: [Self; 5] =
        [Self::Running, Self::Completed, Self::Compensated, Self::Overdue, Self::Looping];

    /// The state as JSON has it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Completed => "completed",
            Self::Compensated => "compensated",
            Self::Overdue => "overdue",
            Self::Looping => "looping",
        }
    }
}

/// Selects runs of a flow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams))]
#[cfg_attr(feature = "openapi", into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub struct FlowRunFilter {
    /// Only runs in this state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<FlowState>,
    /// Most runs: 1 to 1000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<usize>,
    /// The `next` of the page before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

/// A run in a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct FlowRunSummary {
    /// The name of the flow.
    pub flow: String,
    /// What the events of the run share.
    pub correlationid: String,
    /// Where it stands.
    pub state: FlowState,
    /// When its first event was stored, in milliseconds since 1970.
    pub started_at_ms: u64,
    /// When it last changed, in milliseconds since 1970.
    pub updated_at_ms: u64,
    /// The types of the events that it waits for.
    pub missing: Vec<String>,
}

/// A page of runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct FlowRunList {
    /// The runs.
    pub runs: Vec<FlowRunSummary>,
    /// If there may be more: the `after` of the next page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The events of a flow that share a correlation id, as a graph of causes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct FlowRun {
    /// The name of the flow.
    pub flow: String,
    /// What the events of the run share.
    pub correlationid: String,
    /// Where it stands.
    pub state: FlowState,
    /// When its first event was stored, in milliseconds since 1970.
    pub started_at_ms: u64,
    /// When it last changed, in milliseconds since 1970.
    pub updated_at_ms: u64,
    /// Whether it is or ever was overdue.
    pub was_overdue: bool,
    /// Its events, by `clock`, then by `position`. Other fields name them by their index, from 0.
    pub events: Vec<FlowEvent>,
    /// What it waits for.
    pub expected: Vec<FlowExpected>,
    /// The types along the chain that repeats.
    #[serde(rename = "loop", default, skip_serializing_if = "Option::is_none")]
    pub cycle: Option<Vec<String>>,
    /// What the node does because the run became overdue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<FlowAction>,
    /// How many events are not kept, because the run has too many.
    pub left_out: u64,
}

/// An event of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct FlowEvent {
    /// Its id; its position if it has none.
    pub id: String,
    /// Its type.
    #[serde(rename = "type")]
    pub kind: String,
    /// The service that it comes from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Its stream.
    pub stream: String,
    /// Its position in the store.
    pub position: u64,
    /// When the node stored it, in milliseconds since 1970.
    pub at_ms: u64,
    /// The id of its cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub causationid: Option<String>,
    /// The index of its cause, if that is an event of the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<usize>,
    /// Its Lamport clock: one more than that of its cause.
    pub clock: u64,
    /// The indexes of the events that neither cause it nor follow from it.
    pub concurrent: Vec<usize>,
}

/// Whether one of the types is enough.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum FlowMode {
    /// An event of one of the types is enough.
    #[default]
    OneOf,
    /// An event of each type is needed.
    AllOf,
}

/// What must still follow an event of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct FlowExpected {
    /// The index of the event.
    pub after: usize,
    /// Whether one of `missing` is enough.
    pub mode: FlowMode,
    /// The types that have not come.
    pub missing: Vec<String>,
    /// The deadline, in milliseconds since 1970.
    pub due_at_ms: u64,
    /// Whether the store had none of them at the deadline.
    pub overdue: bool,
}

/// The transaction that an overdue run starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct FlowAction {
    /// Its gid.
    pub gid: String,
    /// `pending`; `failing` while it cannot begin; `done` when it has begun. The transaction shows
    /// its outcome.
    pub state: String,
    /// Why it has not begun. The node tries again, unless it has given up, or holds the action
    /// after a loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
