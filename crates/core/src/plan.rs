//! The plan of a transaction with steps and deliveries, and the calls of its services.
//!
//! | kind | before the decision | if commit | if abort |
//! |---|---|---|---|
//! | `prepare` | prepare, vote | commit | abort |
//! | `step` | do | – | undo |
//! | `deliver` | – | do, until it succeeds | – |
//!
//! A transaction that only prepares needs no plan. Nothing is recorded before its decision, because
//! participants that prepare can list their prepared branches. Services cannot, so a plan is
//! durable before the first call leaves.

mod calls;
mod patience;

use alloc::{boxed::Box, string::String, vec::Vec};
use serde::{Deserialize, Serialize, Serializer, ser::SerializeStruct};

pub use self::{
    calls::{Call, Calls, Poll, Responses},
    patience::Patience,
};
use crate::{rules::Rules, transaction::Index, vote::JsonText, work::Work};

/// What a branch does before and after the decision.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Prepares and votes; then commits or aborts as decided.
    #[default]
    Prepare,
    /// Done before the decision, and undone after a decision to abort.
    Step,
    /// Done after the decision to commit, and retried until it succeeds.
    Deliver,
}

/// The plan of a transaction. It is durable before any effect of the transaction leaves.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
pub struct Plan {
    /// The settings of the whole transaction.
    #[serde(
        alias = "terms_with_rules",
        alias = "terms_with_isolation",
        alias = "terms_with_choices",
        alias = "terms_with_joins",
        alias = "terms_with_pauses",
        alias = "terms_with_queue",
        alias = "terms_with_uuid_keys"
    )]
    pub terms: Terms,
    /// The plan of each branch.
    pub branches: Vec<Planned>,
    /// Whether each step is called only after the results of the steps before it are durable. Every
    /// new plan says so. Older nodes called some steps during that sync, and their plans lack this
    /// field: after a crash, such a step may be done although no record says that its turn came.
    #[serde(default)]
    pub calls_after_sync: bool,
}

/// A plan with rules lacks the field `terms`, which older programs require. They must not read it
/// from any storage: they would ignore the rules, and call what is to be skipped or to wait. The
/// same holds for a serializable plan, which they would continue without its locks, and for
/// lists, fallbacks and several signals. A joinable plan they would let anybody commit, and a
/// run that is to pause they would abort. A queued run they would begin without its locks, and a
/// call whose key is a UUID they would repeat with another key.
impl Serialize for Plan {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut plan = to.serialize_struct("Plan", 2 + usize::from(self.calls_after_sync))?;
        let terms = match self.terms.serializable {
            _ if self.terms.queue.is_some() => "terms_with_queue",
            _ if self.terms.has_uuid_keys => "terms_with_uuid_keys",
            _ if !self.terms.pausing_steps.is_empty() => "terms_with_pauses",
            _ if self.terms.is_joinable() => "terms_with_joins",
            _ if self.has_choices() => "terms_with_choices",
            true => "terms_with_isolation",
            false if self.has_rules() => "terms_with_rules",
            false => "terms",
        };
        plan.serialize_field(terms, &self.terms)?;
        plan.serialize_field("branches", &self.branches)?;
        if self.calls_after_sync {
            plan.serialize_field("calls_after_sync", &true)?;
        }
        plan.end()
    }
}

/// The settings of a plan that concern the whole transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Terms {
    /// Whether branches may be added until the caller commits or aborts.
    #[serde(default, skip_serializing_if = "is_false")]
    pub open: bool,
    /// Whether the transaction, once all votes are yes, waits for the caller's `:commit` or
    /// `:abort`.
    #[serde(default, skip_serializing_if = "is_false")]
    pub hold: bool,
    /// The time in which a branch that prepares must vote, in ms.
    pub timeout_ms: u64,
    /// The transaction aborts if it is not decided by this time, in ms since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_ms: Option<u64>,
    /// Two-phase message: the service to ask whether the caller's local transaction committed, if
    /// the caller has sent neither `:commit` nor `:abort` by the deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ask: Option<Box<Ask>>,
    /// The caller's input for the calls, as JSON; empty for none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub input: String,
    /// The saga that the transaction runs, with its version: `order@3`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saga: Option<String>,
    /// The caller's trace, passed on with every call (W3C `traceparent`); empty for none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub trace: String,
    /// The W3C `tracestate` that belongs to `trace`; empty for none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub trace_state: String,
    /// The branches that have rules, in ascending order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<(Index, Rules)>,
    /// Whether its branches at databases need [resource locks](crate::resource_locks).
    #[serde(default, skip_serializing_if = "is_false")]
    pub serializable: bool,
    /// A hash of the secret with which other services can add branches; empty if they cannot. The
    /// secret is a hash of the owner, so this also recognises the owner.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub ticket_hash: String,
    /// Whether the run refuses values that may change their meaning in a template or condition.
    /// Every new plan says so. A run that an older node began ends by the rules it began with.
    #[serde(default, skip_serializing_if = "is_false")]
    pub strict_values: bool,
    /// Whether the idempotency keys of its calls are UUIDs.
    #[serde(default, skip_serializing_if = "is_false")]
    pub has_uuid_keys: bool,
    /// The steps that wait for an operator when their retries are used up, or at a fault.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pausing_steps: Vec<Index>,
    /// The further branches that do so at a fault. Older programs ignore this field, and abort.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pausing_at_faults: Vec<Index>,
    /// Whether a committed run releases its distributed locks without waiting for its deliveries.
    /// Older programs may ignore this field: they only keep the locks for longer.
    #[serde(default, skip_serializing_if = "is_false")]
    pub releases_locks_early: bool,
    /// The names and texts by which users find the transaction; see [`crate::labels`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<(String, String)>,
    /// The earlier tries, if an operator's restart has begun this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart: Option<Box<RestartOf>>,
    /// Whether a subscription or a flow has begun the run.
    #[serde(default, skip_serializing_if = "is_false")]
    pub has_starter: bool,
    /// Present if the run is recorded before it may begin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<Box<QueueTerms>>,
    /// The run's key, if its saga has a `queue`; empty if that has no `key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue_key: Option<Box<str>>,
    /// Whether a row of an outbox table has begun the transaction.
    #[serde(default, skip_serializing_if = "is_false")]
    pub is_from_outbox: bool,
    /// The gid of the transaction whose step has started this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<Box<str>>,
    /// Present if the transaction deals with a signal that another has not used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unused_signal: Option<Box<SignalOfRun>>,
}

/// A signal that the first branch of a plan has from the beginning.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SignalOfRun {
    /// The run to which it was sent. Calls name this gid.
    pub gid: String,
    /// The output of the wait.
    pub value: JsonText,
}

/// What a queued run waits for, and its place among the others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QueueTerms {
    /// Of the runs with the same locks or key, the one with the lowest place begins first.
    pub place: u64,
    /// When it was started, in ms since 1970.
    pub since_ms: u64,
    /// The names of its locks, sorted.
    pub locks: Vec<String>,
    /// The time from its leaving the queue to its deadline, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_after_ms: Option<u64>,
    /// When its delay ends, in ms since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before_ms: Option<u64>,
}

/// The aborted run that an operator has restarted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RestartOf {
    /// Its gid.
    pub gid: String,
    /// The gid of the first try, from which those of all later tries are derived.
    pub first_gid: String,
}

/// The service that has added a branch with the transaction's ticket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Joiner {
    /// The name that its caller gave the call.
    pub call: String,
    /// Its random name for one run of its handler.
    pub owner: String,
}

impl Joiner {
    /// One run of the handler for a call.
    pub fn new(call: String, owner: String) -> Self {
        Self { call, owner }
    }
}

impl Terms {
    /// Whether other services can add branches, so that only the owner can commit.
    pub fn is_joinable(&self) -> bool {
        !self.ticket_hash.is_empty()
    }

    /// Whether a branch is to wait for an operator at a [fault](crate::vote::Refusal::is_fault).
    pub fn pauses_at_fault(&self, branch: Index) -> bool {
        self.pausing_steps.contains(&branch) || self.pausing_at_faults.contains(&branch)
    }

    /// The gid that the calls of the transaction `own` name.
    pub fn gid_in_calls<'a>(&'a self, own: &'a str) -> &'a str {
        self.unused_signal.as_ref().map_or(own, |signal| &signal.gid)
    }

    /// The trace id in the caller's `traceparent`, if it sent one.
    pub fn trace_id(&self) -> Option<&str> {
        self.trace.split('-').nth(1)
    }
}

/// Where to ask whether a caller's local transaction committed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ask {
    /// The service.
    pub resource: String,
    /// The call. The answer done means committed; refused means that it never will be.
    pub call: Call,
}

/// What one branch does and when, and its retries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Planned {
    /// What it does before and after the decision.
    pub kind: Kind,
    /// **All** branches that come before it, directly or not, in ascending order. For a delivery:
    /// the deliveries before it. A step is undone after all steps that come after it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<Index>,
    /// For a delivery with `after: []`: it does not wait until the databases have committed. Older
    /// programs may ignore this field, because they let no delivery wait.
    #[serde(default, skip_serializing_if = "is_false")]
    pub overtakes_commits: bool,
    /// Its calls use the outputs of these branches.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uses: Vec<Index>,
    /// The retries of a step or reservation. When they are used up, the transaction aborts, unless
    /// the step [pauses](Terms::pausing_steps).
    #[serde(default, skip_serializing_if = "Patience::is_for_steps")]
    pub patience: Patience,
    /// The retries after the decision, such as of an undo or a delivery. When they are used up, the
    /// branch is stuck, and is still retried.
    #[serde(default = "Patience::until_done", skip_serializing_if = "Patience::is_until_done")]
    pub persistence: Patience,
    /// What it does.
    #[serde(serialize_with = "write_work")]
    pub work: Work,
    /// The service that has added it, if that was not the transaction's own caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined_by: Option<Box<Joiner>>,
}

/// Writes a session branch without the field `statements`, which older programs require. They must
/// not read it from any storage: they would take it for a branch with nothing to do, and commit.
fn write_work<S: Serializer>(work: &Work, to: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    #[serde(rename_all = "snake_case")]
    enum Session {
        Sql {},
    }
    match work.is_session() {
        true => Session::Sql {}.serialize(to),
        false => work.serialize(to),
    }
}

impl From<Work> for Planned {
    /// A branch that prepares, and comes after no other.
    fn from(work: Work) -> Self {
        Self {
            kind: Kind::Prepare,
            after: Vec::new(),
            overtakes_commits: false,
            uses: Vec::new(),
            patience: Patience::STEP,
            persistence: Patience::UNTIL_DONE,
            work,
            joined_by: None,
        }
    }
}

/// The purpose of a call to a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verb {
    /// Do a step.
    Do,
    /// Undo a step.
    Undo,
    /// Make a delivery.
    Deliver,
    /// Make a reservation.
    Try,
    /// Make a reservation final.
    Confirm,
    /// Give a reservation back.
    Cancel,
    /// Ask whether a local transaction committed.
    Ask,
}

impl Verb {
    /// The name that the service receives. A delivery is a `do` that is never undone.
    pub fn name(self) -> &'static str {
        match self {
            Self::Do | Self::Deliver => "do",
            Self::Undo => "undo",
            Self::Try => "try",
            Self::Confirm => "confirm",
            Self::Cancel => "cancel",
            Self::Ask => "ask",
        }
    }
}

/// The data that a branch's call may use: the plan, and the outputs of other branches.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallContext {
    /// The plan.
    pub plan: alloc::sync::Arc<Plan>,
    /// The outputs of the branches that the call uses, as far as there are any.
    pub outputs: Vec<(Index, JsonText)>,
    /// The number of this try since the node started, from 1.
    pub attempt: u32,
    /// For an undo or cancel: a do or try of the branch may still arrive after this call. So the
    /// answer that there is nothing to undo is not final.
    pub is_early: bool,
    /// An earlier try of the same call may have arrived, and got no final answer. The service may
    /// still be working on it.
    pub is_repeated: bool,
}

impl Plan {
    /// What a branch does before and after the decision.
    pub fn kind(&self, branch: Index) -> Kind {
        self.branches.get(usize::from(branch)).map_or(Kind::Prepare, |planned| planned.kind)
    }

    /// Whether a branch is a reservation: it prepares at a service, by a try.
    pub fn reserves(&self, branch: Index) -> bool {
        let planned = self.branches.get(usize::from(branch));
        planned.is_some_and(|planned| {
            planned.kind == Kind::Prepare && matches!(planned.work, Work::Calls(_))
        })
    }

    /// Whether a branch is a [session](Work::session): its application prepares it.
    pub fn is_session(&self, branch: Index) -> bool {
        self.branches.get(usize::from(branch)).is_some_and(|planned| planned.work.is_session())
    }

    /// Whether another service has added a branch, so that the owner has not chosen its resource.
    pub fn is_joined(&self, branch: Index) -> bool {
        self.branches.get(usize::from(branch)).is_some_and(|planned| planned.joined_by.is_some())
    }

    /// The retries of a step or reservation. A reservation has no more time than the votes.
    pub fn patience(&self, branch: Index) -> Patience {
        let mut patience = self.branches[usize::from(branch)].patience.clone();
        if self.reserves(branch) {
            let within_ms = patience.within_ms.unwrap_or(u64::MAX);
            patience.within_ms = Some(within_ms.min(self.terms.timeout_ms));
        }
        patience
    }

    /// Whether a step can be undone.
    pub fn has_undo(&self, branch: Index) -> bool {
        let work = self.branches.get(usize::from(branch)).map(|planned| &planned.work);
        matches!(work, Some(Work::Calls(calls)) if calls.undo.is_some())
    }

    /// The branches that come after a branch.
    pub fn followers(&self, branch: Index) -> impl Iterator<Item = Index> + '_ {
        let follows = move |planned: &Planned| planned.after.binary_search(&branch).is_ok();
        (0..).zip(&self.branches).filter(move |(_, planned)| follows(planned)).map(|(at, _)| at)
    }
}

fn is_false(flag: &bool) -> bool {
    !flag
}
