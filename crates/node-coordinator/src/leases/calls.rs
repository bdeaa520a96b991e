//! Serves the requests about a transaction whose gid comes from a session lease. The node has no
//! record of such a transaction before its end, so the lease must supply the run id, the deadline
//! and the check of the caller's secret, and a database may have decided already. `api` calls this
//! for commits, aborts and look-ups. Only the owner of a spread cluster has the leases, so other
//! nodes forward these calls to it.

use futures_util::future::join_all;
use handfast_core::{
    id::RunId,
    lease::{LeasedName, NUMBERS},
    transaction::Reason,
    vote::{Cause, Proof, Refusal},
};
use handfast_node_base::{
    platform::cluster::node_calls::Call,
    problem::{Problem, codes},
};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

use super::{
    Leases,
    lease::{self, Lease},
    too_late,
};
use crate::model::refusal;

/// A database's clock for a lease starts up to so much before the node's.
const CLOCKS_DIFFER_MS: u64 = 50;

/// Checks the work that an application has done under a leased gid.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct CheckLeased {
    pub(crate) gid: String,
    pub(crate) work: wire::LeasedWork,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CheckedWork {
    /// The node decides about it.
    Undecided {
        run: RunId,
        /// The proof of each session's database.
        proofs: Vec<Proof>,
        /// The time until its deadline; 0 if that has passed.
        left_ms: u64,
        /// The time since it began, at most.
        ran_ms: u64,
        /// Why the node has begun to abort it.
        abort: Option<Refusal>,
    },
    /// Only its records can tell: a database was asked for its decision, or the lease has ended.
    SeeRecords,
}

/// Asks the owner to record a database's decision about a gid. With `abort`, the transaction is
/// aborted if there is no such decision.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct AskLease {
    pub(crate) gid: String,
    pub(crate) abort: Option<Refusal>,
}

impl Call for CheckLeased {
    const NAME: &'static str = "check-leased";
    const MAY_REPEAT: bool = true;
    type Response = CheckedWork;
}

impl Call for AskLease {
    const NAME: &'static str = "ask-lease";
    const MAY_REPEAT: bool = true;
    /// The resources of its lease; `None` if it has none.
    type Response = Option<Vec<String>>;
}

/// Hands a leased name to the background search if its request ends without a record. It acts on
/// drop, because a caller may give up while the database hangs.
struct RetryOnDrop<'a> {
    lease: &'a Lease,
    name: LeasedName,
}

impl Drop for RetryOnDrop<'_> {
    fn drop(&mut self) {
        if self.lease.is_unheard(self.name.number) {
            self.lease.unanswered.lock().insert(self.name.number, self.name.first);
        }
    }
}

impl Leases {
    pub(crate) async fn check(&self, call: CheckLeased) -> Result<CheckedWork, Problem> {
        self.role.run_at_owner(call.clone(), self.check_here(call)).await
    }

    pub(crate) async fn check_here(&self, call: CheckLeased) -> Result<CheckedWork, Problem> {
        let CheckLeased { gid, work } = call;
        let Some((lease, number)) = self.of_gid(&gid) else { return Ok(CheckedWork::SeeRecords) };
        check_secret(&lease, &work.secret)?;
        let places = work.sessions.iter().map(|it| require_resource_index(&lease, &it.resource));
        let places = places.collect::<Result<Vec<u8>, _>>()?;
        let name = lease.name(number, places.first().copied());
        let age_ms = lease.age_ms(self.role.time_of_day_ms());
        if work.is_decide_sent {
            let message = "its first session did not commit".into();
            let why = match age_ms + CLOCKS_DIFFER_MS >= work.deadline {
                true => too_late(),
                false => Refusal { code: "caller_abort".into(), message, cause: Cause::Business },
            };
            let _retry = RetryOnDrop { lease: &lease, name };
            if let Err(why) = self.end_name(&lease, (number, name.first), why).await {
                tracing::debug!(gid, why, "its database has not told its decision");
            }
            return Ok(CheckedWork::SeeRecords);
        }
        // The search that ends a lease finds the branches of every request from before its close.
        let left_ms = match lease.is_closed() {
            true => 0,
            false => work.deadline.min(lease.lasts_ms()).saturating_sub(age_ms),
        };
        lease.heard(number);
        let proofs = places.iter().filter_map(|it| Some(lease.resource(Some(*it))?.proof.clone()));
        Ok(CheckedWork::Undecided {
            run: name.run(),
            proofs: proofs.collect(),
            left_ms,
            ran_ms: age_ms.saturating_sub(work.deadline.saturating_sub(lease.deadline_ms)),
            abort: lease.aborting.lock().get(&number).cloned(),
        })
    }

    /// Returns the resources of the gid's lease, if it has one.
    pub(crate) async fn ask_lease(&self, call: AskLease) -> Result<Option<Vec<String>>, Problem> {
        self.role.run_at_owner(call.clone(), self.ask_lease_here(call)).await
    }

    pub(crate) async fn ask_lease_here(
        &self,
        AskLease { gid, abort }: AskLease,
    ) -> Result<Option<Vec<String>>, Problem> {
        let Some((lease, number)) = self.of_gid(&gid) else { return Ok(None) };
        // Without an answer of its databases, the outcome stays unknown.
        match abort {
            Some(why) => {
                if let Err(why) = self.end_name(&lease, (number, None), why).await {
                    tracing::warn!(gid, why, "it could not be aborted, and may still commit");
                }
            }
            None => drop(self.read_marks(std::slice::from_ref(&lease), Some(number)).await),
        }
        Ok(Some(lease.resources.iter().map(|one| one.name.clone()).collect()))
    }

    /// Why a session of a run is not known to be prepared, if there is one.
    pub(crate) async fn missing_vote(
        &self,
        run: RunId,
        sessions: &[wire::SessionBranch],
    ) -> Option<Reason> {
        let asked = sessions
            .iter()
            .map(|session| self.ask(&session.resource, |it| Some(it.participant.all_prepared())));
        let mut answers = (0..).zip(sessions).zip(join_all(Vec::from_iter(asked)).await);
        answers.find_map(|((index, session), prepared)| {
            let refusal = match prepared {
                Ok(all) if all.contains(&self.runs.branch_id(run, index)) => return None,
                Ok(_) => Refusal {
                    code: codes::NOT_PREPARED.name.into(),
                    message: "nothing is prepared under the branch's id".into(),
                    cause: Cause::Request,
                },
                Err(why) => refusal("resource_down", &why),
            };
            Some(Reason { branch: Some(session.name.clone()), refusal })
        })
    }

    /// Notes which commits an application has seen. The next read of marks compares them.
    pub(crate) fn report(&self, report: &wire::ReportDecided) -> Result<(), Problem> {
        let lease = self.table.lock().by_prefix.get(&report.gid_prefix).cloned();
        let Some(lease) = lease else { return Ok(()) };
        check_secret(&lease, &report.secret)?;
        let mut reported = Vec::new();
        for (resource, numbers) in &report.decided {
            let first = require_resource_index(&lease, resource)?;
            let is_wrong = |it: &u16| !NUMBERS.contains(it);
            if !lease.may_decide(lease.name(0, Some(first))) || numbers.iter().any(is_wrong) {
                let detail = format!("`decided`: `{resource}` cannot have decided these numbers");
                return Err(wrong_shape(detail));
            }
            reported
                .extend(numbers.iter().filter(|it| lease.is_unheard(**it)).map(|it| (*it, first)));
        }
        lease.reported.lock().extend(reported);
        Ok(())
    }
}

fn check_secret(lease: &Lease, secret: &str) -> Result<(), Problem> {
    if lease::hash(secret) == lease.secret_hash {
        return Ok(());
    }
    let problem = Problem::new(&codes::NOT_OWNER, "`secret` is not that of the gid's lease");
    Err(problem.cure("Send the `secret` that came with the lease."))
}

fn require_resource_index(lease: &Lease, resource: &str) -> Result<u8, Problem> {
    let missing = || wrong_shape(format!("the lease has no statements for `{resource}`"));
    lease.resource_index(resource).ok_or_else(missing)
}

fn wrong_shape(detail: String) -> Problem {
    Problem::new(&codes::WRONG_SHAPE, detail).cure("Follow docs/internals/session-protocol.md.")
}
