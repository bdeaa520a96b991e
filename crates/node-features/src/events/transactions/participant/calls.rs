//! The internal calls by which the other nodes of a cluster use the event store, and their
//! handlers.
//!
//! In a spread cluster, every server runs a part of the transactions, called its share, but only
//! the owner node has the event store. `remote.rs` sends these calls, and the owner carries them
//! out with the methods `at`. During a hand-over they are refused, so that the caller tries the
//! next owner.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::{BranchId, RunId},
    plan,
    vote::{Ack, Cause, Proof, Refusal, Reply, Vote},
    work::{Rows, Work},
};
use handfast_node_base::{
    platform::cluster::node_calls::Call,
    problem::{Problem, codes},
};
use handfast_participants::{Branch, Mark, Participant, Party, Prepared, Unreachable};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use crate::events::Events;

/// A write to the event store for a transaction that runs on another node.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeEvents {
    /// Prepares a branch, and votes.
    Prepare {
        /// The epoch of the share that asks.
        epoch: u32,
        /// The id under which the work is prepared.
        branch: BranchId,
        /// The gid of the branch's transaction.
        gid: String,
        /// What the branch appends, checks and reads.
        work: Work,
        /// The time in which the branch must vote.
        within: Duration,
    },
    /// Commits a prepared branch.
    Commit(BranchId),
    /// Rolls a branch back.
    Abort(BranchId),
    /// Appends the events of a delivery.
    Deliver(plan::Call),
}

/// What came of a change: a vote, an acknowledgement, or a reply.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Changed {
    Done(Vec<Rows>),
    No(Refusal),
    Lost(Refusal),
    Heuristic(String),
    Unsent(String),
    Unknown(String),
    Broken(String),
}

impl Call for ChangeEvents {
    const NAME: &'static str = "change-events";
    /// The refusal of a second try would hide that the first may have been carried out.
    const MAY_REPEAT: bool = false;
    type Response = Changed;
}

/// A read-only call to the event store. The comment of each variant gives its response.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AskEvents {
    /// The positions and versions that a committed branch has appended: `Option<String>`.
    Output(BranchId),
    /// The cluster's branches with their ages, and the number of others.
    InDoubt,
    /// For each branch, whether it has its mark; `None` if that is not known.
    Marks(Vec<BranchId>),
    /// Pairs of a waiter and a holder.
    Waits,
    /// Why the store would not take this message: `Option<wire::Problem>`.
    Objection(plan::Call),
}

impl Call for AskEvents {
    const NAME: &'static str = "ask-events";
    const MAY_REPEAT: bool = true;
    /// The error says why the store did not answer.
    type Response = Result<Box<RawValue>, String>;
}

/// The owner's event store, and the participant through which all branches go.
pub(crate) type Store<'a> = (&'a Events, &'a Arc<dyn Participant>);

impl ChangeEvents {
    /// After a problem nothing has happened, so the call is sent to the next owner.
    pub async fn at(self, (events, store): Store<'_>) -> Result<Changed, Problem> {
        let ownership = events.ownership();
        // Also for a commit: what is prepared is in the store, so the successor can end it.
        ownership.check().await?;
        let changed = match self {
            Self::Prepare { epoch, branch, gid, work, within } => {
                let caller = RunId { epoch, number: 0 };
                // Nobody would end this branch before the next search for orphans.
                if ownership.has_share_ended(caller) {
                    return Ok(Changed::Unsent("the share that asks has ended".into()));
                }
                store.prepare(Branch { id: branch, gid: gid.into() }, work, within).await.into()
            }
            Self::Commit(branch) => store.commit(branch, Proof::default()).await.into(),
            Self::Abort(branch) => store.abort(branch, Proof::default()).await.into(),
            Self::Deliver(call) => events.deliver(&call).await.into(),
        };
        let may_pass = match &changed {
            Changed::No(why) => why.cause == Cause::Passing,
            other => matches!(other, Changed::Unsent(_)),
        };
        match may_pass && ownership.is_handing_over() {
            true => Err(hands_over()),
            false => Ok(changed),
        }
    }
}

impl AskEvents {
    /// Runs at the owner, which has the event store.
    pub async fn at(self, (events, store): Store<'_>) -> Result<<Self as Call>::Response, Problem> {
        let ownership = events.ownership();
        ownership.check().await?;
        let is_proof = matches!(self, Self::InDoubt | Self::Marks(_));
        let answer = match self {
            Self::Output(branch) => encode_response(store.output(branch).await),
            Self::InDoubt => {
                encode_response(store.in_doubt().await.map(|all| (all.own, all.foreign)))
            }
            Self::Marks(branches) => {
                let asked = branches.into_iter().map(|branch| (branch, Proof::default()));
                let has = |mark| (mark != Mark::Unknown).then_some(mark == Mark::Present);
                let marks = store.marks(asked.collect()).await;
                encode_response(marks.map(|marks| Vec::from_iter(marks.into_iter().map(has))))
            }
            Self::Waits => encode_response(store.waits().await.map(|waits| {
                let pairs = waits.into_iter().filter_map(|wait| match (wait.waiter, wait.holder) {
                    (Party::Branch(waiter), Party::Branch(holder)) => Some((waiter, holder)),
                    _ => None,
                });
                Vec::from_iter(pairs)
            })),
            Self::Objection(call) => encode_response(Ok(events
                .check_delivery(&call, true)
                .await
                .err()
                .map(wire::Problem::from))),
        };
        if is_proof {
            // The memory of an owner that was deposed lacks what its successor has committed.
            ownership.confirm().await?;
        }
        // A commit that an output waits for may have gone to the next owner.
        if ownership.is_handing_over() { Err(hands_over()) } else { Ok(answer) }
    }
}

fn encode_response(answer: Result<impl Serialize, Unreachable>) -> Result<Box<RawValue>, String> {
    to_raw_value(&answer.map_err(|Unreachable(why)| why)?).map_err(|error| error.to_string())
}

fn hands_over() -> Problem {
    Problem::new(&codes::STOPPING, "the node hands over to another one")
}

impl From<Prepared> for Changed {
    fn from(Prepared { vote, rows }: Prepared) -> Self {
        match vote {
            Vote::Yes(_) | Vote::ReadOnly => Self::Done(rows),
            Vote::No(why) => Self::No(why),
            Vote::Lost(why) => Self::Lost(why),
        }
    }
}

impl From<Ack> for Changed {
    fn from(ack: Ack) -> Self {
        match ack {
            Ack::Finished => Self::Done(Vec::new()),
            Ack::Heuristic(why) => Self::Heuristic(why),
            Ack::Unsent(why) => Self::Unsent(why),
            Ack::Broken(why) => Self::Broken(why),
            Ack::Unknown(why) => Self::Unknown(why),
            other => Self::Unknown(other.to_string()),
        }
    }
}

impl From<Reply> for Changed {
    fn from(reply: Reply) -> Self {
        match reply {
            Reply::Done(_) => Self::Done(Vec::new()),
            Reply::Unsent(why) => Self::Unsent(why),
            Reply::Broken(why) => Self::Broken(why),
            Reply::Unknown(why) => Self::Unknown(why),
            other => Self::Unknown(format!("{other:?}")),
        }
    }
}
