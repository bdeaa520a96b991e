//! The types that records are made of: the decision, the reason of an abort, and a run's branches
//! with their votes.
//!
//! They are stored as JSON, so their serialized names are part of the log's format.

use alloc::{string::String, sync::Arc, vec::Vec};

use serde::{Deserialize, Serialize};

use crate::{
    id::RunId,
    vote::{Cause, Proof, Refusal},
    work::Sql,
};

/// Commit or abort.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Decision {
    /// The transaction commits.
    Commit,
    /// The transaction aborts, for this reason.
    Abort(Reason),
}

/// Why a transaction was aborted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Reason {
    /// The branch's name, if a branch was the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// The refusal.
    #[serde(flatten)]
    pub refusal: Refusal,
}

impl Reason {
    /// A reason given by the coordinator itself.
    pub(crate) fn from_coordinator(
        branch: Option<String>,
        code: &str,
        message: String,
        cause: Cause,
    ) -> Self {
        Self { branch, refusal: Refusal { code: code.into(), message, cause } }
    }
}

/// A run with its branches and their votes. A record holds it so that the decision can be sent
/// again after a crash.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Case {
    /// The id of the run.
    pub run: RunId,
    /// The fingerprint of the request.
    pub fingerprint: String,
    /// All branches, in the caller's order.
    pub branches: Vec<CaseBranch>,
}

/// A branch in a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CaseBranch {
    /// Its name.
    pub name: String,
    /// Its resource.
    pub resource: String,
    /// Its vote, which shows whether it needs the decision.
    pub vote: Voted,
    /// The participant's proof, which is sent back to it with the decision.
    #[serde(default, skip_serializing_if = "is_empty")]
    pub proof: Proof,
    /// For a database's branch that is to commit: its statements, to run them again if the database
    /// loses the branch. Absent with a plan, which contains them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sql: Option<Arc<Sql>>,
    /// With a plan: tries and time of its prepare or step, unless an earlier record contains them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tried: Option<Tried>,
}

/// How a branch voted, as recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Voted {
    /// Prepared.
    Yes,
    /// Wrote nothing.
    ReadOnly,
    /// It holds nothing.
    No,
    /// Not known: it may be prepared.
    Unknown,
}

impl Voted {
    /// Whether the branch needs the decision.
    pub fn is_in_doubt(self) -> bool {
        matches!(self, Self::Yes | Self::Unknown)
    }
}

/// Tries and time of a call. Only shown in timelines; no state machine reads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Tried {
    /// How often it was tried, since the node started.
    #[serde(default = "once", skip_serializing_if = "is_once")]
    pub times: u32,
    /// How long the last try took, in ms.
    pub last_ms: u32,
}

impl Tried {
    /// Returns `before` with one more try, which took this long.
    pub(crate) fn again(before: Option<Self>, took_ms: u64) -> Self {
        let times = before.map_or(0, |tried| tried.times).saturating_add(1);
        Self { times, last_ms: u32::try_from(took_ms).unwrap_or(u32::MAX) }
    }
}

fn once() -> u32 {
    1
}

fn is_once(times: &u32) -> bool {
    *times == 1
}

pub(crate) fn is_empty(proof: &Proof) -> bool {
    proof.0.is_empty()
}
