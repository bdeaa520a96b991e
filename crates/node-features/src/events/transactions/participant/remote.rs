//! Stands in for the event store on a node that does not have it, by forwarding each call of the
//! trait `Participant` to the cluster's owner node. In a spread cluster, every server runs a part
//! of the transactions (its share), but only the owner has the store.
//!
//! The store remembers the outcome of every branch, even of one that it never prepared. So a
//! prepare that arrives after its abort is refused, and a commit may go to another owner than its
//! prepare did.

use std::time::Duration;

use handfast_core::{
    id::BranchId,
    plan::Call,
    vote::{Ack, Cause, Proof, Reply, Vote},
    work::Work,
};
use handfast_node_base::{
    platform::cluster::node_calls::{Members, To},
    problem::{Problem, codes},
};
use handfast_participants::{
    Asked, Branch, Capabilities, Finding, InDoubt, Level, Mark, Participant, Party, Pending,
    Prepared, ServiceCall, Unreachable, Wait, refusal,
};
use handfast_wire as wire;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::{
    EVENTS, EventStore,
    calls::{AskEvents, ChangeEvents, Changed},
};
use crate::events::transactions::delivery;

/// Most time for a question that a caller waits for. It outlasts a hand-over of the owner.
const ASK_WITHIN: Duration = Duration::from_secs(5);

/// The event store of the owner. It has no readers, because the owner takes all snapshots.
#[derive(Clone)]
pub struct RemoteStore {
    /// The nodes of the cluster, through which the owner is called.
    pub members: Members,
    /// The epoch of this share.
    pub epoch: u32,
}

impl RemoteStore {
    /// As [`Events::check_delivery`](crate::events::Events::check_delivery). A message passes if
    /// the owner cannot be asked for its schema.
    pub async fn check_delivery(&self, call: &Call, is_complete: bool) -> Result<(), Problem> {
        delivery::within_limits(call)?;
        if !is_complete {
            return Ok(());
        }
        let asked = self.ask_soon::<Option<wire::Problem>>(AskEvents::Objection(call.clone()));
        asked.await.ok().flatten().map_or(Ok(()), |why| Err(why.into()))
    }

    async fn change(&self, change: ChangeEvents) -> Changed {
        self.members.call(To::Owner, change).await.unwrap_or_else(unanswered)
    }

    async fn ask<T: DeserializeOwned>(&self, question: AskEvents) -> Result<T, Unreachable> {
        let answer = self.members.call(To::Owner, question).await;
        let answer = answer.map_err(|why| why.line()).flatten().map_err(Unreachable)?;
        serde_json::from_str(answer.get()).map_err(|error| Unreachable(error.to_string()))
    }

    async fn ask_soon<T: DeserializeOwned>(&self, question: AskEvents) -> Result<T, Unreachable> {
        let asked = timeout(ASK_WITHIN, self.ask(question)).await;
        asked.unwrap_or_else(|_| Err(Unreachable("the owner does not answer".into())))
    }
}

impl Participant for RemoteStore {
    fn kind(&self) -> &'static str {
        EVENTS
    }

    fn capabilities(&self) -> Capabilities {
        EventStore::CAPABILITIES
    }

    fn prepare(&self, branch: Branch, work: Work, within: Duration) -> Pending<'_, Prepared> {
        let epoch = self.epoch;
        let gid = (*branch.gid).into();
        let branch = branch.id;
        let prepare = ChangeEvents::Prepare { epoch, branch, gid, work, within };
        Box::pin(async { self.change(prepare).await.vote() })
    }

    fn commit(&self, branch: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async { self.change(ChangeEvents::Commit(branch)).await.ack() })
    }

    fn abort(&self, branch: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async { self.change(ChangeEvents::Abort(branch)).await.ack() })
    }

    fn call(&self, call: ServiceCall) -> Pending<'_, Reply> {
        Box::pin(async move {
            match timeout(call.within, self.change(ChangeEvents::Deliver(call.call))).await {
                Ok(changed) => changed.reply(),
                Err(_) => Reply::Unknown("the owner did not answer in time".into()),
            }
        })
    }

    fn output(&self, branch: BranchId) -> Asked<'_, Option<String>> {
        Box::pin(self.ask_soon(AskEvents::Output(branch)))
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async {
            let (own, foreign) = self.ask(AskEvents::InDoubt).await?;
            Ok(InDoubt { own, foreign, ..InDoubt::default() })
        })
    }

    fn marks(&self, branches: Vec<(BranchId, Proof)>) -> Asked<'_, Vec<Mark>> {
        let mark = |has| match has {
            Some(true) => Mark::Present,
            Some(false) => Mark::Missing,
            None => Mark::Unknown,
        };
        let branches = branches.into_iter().map(|(branch, _)| branch).collect();
        Box::pin(async move {
            let marks: Vec<_> = self.ask(AskEvents::Marks(branches)).await?;
            Ok(marks.into_iter().map(mark).collect())
        })
    }

    fn waits(&self) -> Asked<'_, Vec<Wait>> {
        let wait = |(waiter, holder)| Wait {
            waiter: Party::Branch(waiter),
            holder: Party::Branch(holder),
        };
        Box::pin(async move {
            let waits: Vec<_> = self.ask_soon(AskEvents::Waits).await?;
            Ok(waits.into_iter().map(wait).collect())
        })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(async {
            let (level, message, cure) = match self.waits().await {
                Ok(_) => (Level::Ok, "it runs on the owner, which answers".into(), ""),
                Err(Unreachable(why)) => (Level::Error, why, "see `handfast cluster status`"),
            };
            vec![Finding { level, code: "event_store", message, cure: cure.into() }]
        })
    }
}

/// Classifies a failed call: either its outcome is unknown, or it had no effect.
fn unanswered(problem: Problem) -> Changed {
    match problem.wire().code == codes::UNKNOWN.name {
        true => Changed::Unknown(problem.line()),
        false => Changed::Unsent(problem.line()),
    }
}

impl Changed {
    fn vote(self) -> Prepared {
        let unreachable = |why| refusal("unreachable", Cause::Passing, why);
        match self {
            Self::Done(rows) => Prepared { vote: Vote::Yes(Proof::default()), rows },
            Self::No(why) => Prepared::no(why),
            Self::Lost(why) => Prepared::lost(why),
            Self::Unsent(why) => Prepared::no(unreachable(why)),
            Self::Unknown(why) | Self::Heuristic(why) | Self::Broken(why) => {
                Prepared::lost(unreachable(why))
            }
        }
    }

    fn ack(self) -> Ack {
        match self {
            Self::Done(_) => Ack::Finished,
            Self::Heuristic(why) => Ack::Heuristic(why),
            Self::Unsent(why) => Ack::Unsent(why),
            Self::Broken(why) => Ack::Broken(why),
            Self::Unknown(why) => Ack::Unknown(why),
            Self::No(why) | Self::Lost(why) => Ack::Unknown(why.message),
        }
    }

    fn reply(self) -> Reply {
        match self {
            Self::Done(_) => Reply::Done(Proof::default()),
            Self::Unsent(why) => Reply::Unsent(why),
            Self::Broken(why) => Reply::Broken(why),
            Self::Unknown(why) | Self::Heuristic(why) => Reply::Unknown(why),
            Self::No(why) | Self::Lost(why) => Reply::Unknown(why.message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_answer_is_neither_a_no_nor_a_success() {
        let lost = || unanswered(Problem::new(&codes::UNKNOWN, "cut"));
        assert!(matches!(lost().vote().vote, Vote::Lost(_)));
        assert_eq!(lost().ack(), Ack::Unknown("cut".into()));
        assert_eq!(lost().reply(), Reply::Unknown("cut".into()));
        let refused = || unanswered(Problem::new(&codes::STOPPING, "gone"));
        assert!(matches!(refused().vote().vote, Vote::No(why) if why.cause == Cause::Passing));
        assert_eq!(refused().ack(), Ack::Unsent("gone".into()));
    }
}
