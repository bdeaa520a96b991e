//! Gives the decision about a leased transaction to its machine, which records it in the log. A
//! transaction under a session lease begins without the node, so this input is the first that its
//! machine gets; the machine then finishes the branches as usual. The decisions come from `api`,
//! from marks found in the databases, and from the search for late transactions. In a spread
//! cluster they are sent to the node that holds each gid.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use handfast_core::{
    id::RunId,
    transaction::{Answer, Case, CaseBranch, Decision, Input, LeasedDecision, Voted},
    vote::Proof,
};
use handfast_node_base::{platform::cluster::node_calls::Call, problem::Problem};
use serde::{Deserialize, Serialize};

use super::Leases;
use crate::{
    model::{Decider, Rejected},
    runs::{ResponseDetail, TransactionAnswer},
};

/// Most decisions of one turn. Other requests wait for that turn.
const AT_ONCE: usize = 128;
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);

/// A leased run, and how it ends.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LeasedRun {
    pub(crate) gid: String,
    pub(crate) run: RunId,
    /// The name, the resource and the proof of each session.
    pub(crate) sessions: Vec<(String, String, Proof)>,
    pub(crate) decision: Decision,
    /// Whether all sessions have left their marks.
    pub(crate) is_applied: bool,
}

/// The owner's call to the holder of some gids.
#[derive(Serialize, Deserialize)]
pub(crate) struct RecordLeased(Vec<LeasedRun>);

/// The state of a transaction after its machine was given a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Recorded {
    Aborted,
    /// It has committed, or its own records lead it to its end.
    Otherwise,
}

impl Call for RecordLeased {
    const NAME: &'static str = "record-leased";
    const MAY_REPEAT: bool = true;
    type Response = Vec<(String, Recorded)>;
}

impl LeasedRun {
    fn into_case(self, decider: Decider) -> (Case, Decision) {
        let commits = self.decision == Decision::Commit;
        let branch = |(name, resource, proof)| {
            // As for any session that has not voted: its application may still prepare it.
            let (vote, proof) =
                if commits { (Voted::Yes, proof) } else { (Voted::Unknown, Proof::default()) };
            CaseBranch { name, resource, vote, proof, sql: None, tried: None }
        };
        let branches = self.sessions.into_iter().map(branch).collect();
        let fingerprint = decider.fingerprint(&self.decision).into();
        (Case { run: self.run, fingerprint, branches }, self.decision)
    }
}

impl Leases {
    /// Gives the decision to the machine. It must run at the holder of the gid. `None` if it is not
    /// known whether the machine took the decision.
    pub(crate) async fn send_decision(
        &self,
        run: LeasedRun,
        decider: Decider,
        detail: ResponseDetail,
        wait_ms: u64,
    ) -> Result<Option<TransactionAnswer>, Rejected> {
        let gid = run.gid.clone();
        let is_applied = run.is_applied;
        let waiting = self.runs.callers().wait(detail);
        let (case, decision) = run.into_case(decider);
        let brought = LeasedDecision { request: waiting.request, case, decision, is_applied };
        self.runs.ask_machine(&gid, Input::Leased(brought.into()), waiting, wait_ms).await
    }

    /// Sends the decisions to the holders of their gids, and returns the gids that are recorded
    /// now. The other decisions must be sent again.
    pub(super) async fn record(&self, runs: Vec<LeasedRun>) -> Vec<(String, Recorded)> {
        if runs.is_empty() {
            return Vec::new();
        }
        let here = |runs| self.record_here(RecordLeased(runs));
        let responses = self.role.call_holders((runs, |run| &run.gid), RecordLeased, here).await;
        responses.into_iter().flatten().flatten().flatten().collect()
    }

    pub(crate) async fn record_here(
        &self,
        RecordLeased(mut runs): RecordLeased,
    ) -> Result<Vec<(String, Recorded)>, Problem> {
        self.role.check_holds(runs.iter().map(|run| &*run.gid))?;
        let mut recorded = Vec::new();
        while !runs.is_empty() {
            let mut some = Vec::new();
            for run in runs.drain(..runs.len().min(AT_ONCE)) {
                some.push(self.record_one(run));
            }
            recorded.extend(join_all(some).await.into_iter().flatten());
        }
        Ok(recorded)
    }

    async fn record_one(&self, run: LeasedRun) -> Option<(String, Recorded)> {
        let gid = run.gid.clone();
        let commits = run.decision == Decision::Commit;
        if commits && !run.is_applied {
            // Its application is most likely committing the rest now.
            let names = run.sessions.iter().map(|(name, ..)| name.clone()).collect();
            self.resources.own_commits().expect(&Arc::from(&*gid), names);
        }
        let wait_ms = u64::try_from(ANSWERED_WITHIN.as_millis()).unwrap_or(u64::MAX);
        // The commits that come this way were found by their marks, or were reported.
        let told =
            self.send_decision(run, Decider::FirstDatabase, ResponseDetail::AnswerOnly, wait_ms);
        let told = told.await.ok()??;
        match told.answer {
            Answer::Busy => None,
            Answer::Aborted(_) => {
                if commits {
                    tracing::error!(gid, "a database has committed a branch of an aborted run");
                }
                Some((gid, Recorded::Aborted))
            }
            _ => Some((gid, Recorded::Otherwise)),
        }
    }
}
