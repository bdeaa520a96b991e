//! Runs a transaction with the isolation `snapshot`: it takes a cut (a consistent snapshot of
//! several databases), runs each branch's queries in it, and returns the rows. `api/cuts.rs` calls
//! it.
//!
//! Such a transaction changes nothing, so it needs no two-phase commit, no state machine and no
//! record. After a failure it can be sent again under the same gid.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::try_join_all;
use handfast_core::{
    transaction::{AckWhen, Answer, Branch, Reason},
    vote::Refusal,
};
use handfast_node_base::problem::{Problem, codes};
use handfast_wire as wire;
use tokio::time::{Duration, Instant};

use super::{AdmittedReader, CutError, CutResource, call_until, time_left};
use crate::{
    isolation::Isolation,
    model::{Begin, Rejected, view},
};

/// The rows of branches, by their names.
type RowsByBranch = Vec<(String, Vec<wire::ResultSet>)>;

/// For each resource of the cut, the names of its branches.
type BranchNames = Vec<Vec<String>>;

impl Isolation {
    /// Runs a transaction with the isolation `snapshot`. If the future is dropped, its statements
    /// are stopped.
    ///
    /// A hand-over closes the resources under a snapshot. It has changed nothing, so the next owner
    /// can read it again.
    pub(crate) async fn read_snapshot(
        self: &Arc<Self>,
        begin: Begin,
    ) -> Result<wire::Transaction, Problem> {
        let read = self.read_checked(begin).await;
        let is_read = read.as_ref().is_ok_and(|read| read.outcome == wire::Outcome::Committed);
        match !is_read && self.role.ownership().is_handing_over() {
            true => Err(Rejected::Stopping.into()),
            false => read,
        }
    }

    /// Refuses a snapshot if this node does not run its gid now, or another transaction has that
    /// gid.
    pub(crate) async fn check_snapshot_gid(&self, begin: &Begin) -> Result<(), Rejected> {
        if self.role.is_stopping() || !self.role.holds(&begin.gid) {
            return Err(Rejected::Stopping);
        }
        match !begin.is_new && self.is_gid_used(&begin.gid).await? {
            true => Err(Rejected::OtherContent),
            false => Ok(()),
        }
    }

    async fn read_checked(self: &Arc<Self>, begin: Begin) -> Result<wire::Transaction, Problem> {
        let deadline = Instant::now() + Duration::from_millis(begin.timeout_ms);
        let (parts, names) = self.parts(begin.branches)?;
        let read = match self.cut(&parts, deadline).await {
            Ok(readers) => {
                let mut reading = Vec::new();
                for (at, reader) in readers.into_iter().enumerate() {
                    reading.push(read(reader, &parts[at], &names[at], deadline));
                }
                try_join_all(reading).await
            }
            Err(CutError::At(at, refusal)) => Err(reason(&names[at][0], refusal)),
            Err(CutError::Refused(problem)) => return Err(problem),
        };
        let (answer, state, results) = match read {
            Ok(results) => (Answer::Committed, wire::State::Committed, results),
            Err(reason) => (Answer::Aborted(reason), wire::State::Aborted, Vec::new()),
        };
        let results = results.into_iter().flatten().collect();
        let mut answered = view::answered(&begin.gid, answer, AckWhen::Applied)?;
        if let Some(reason) = &mut answered.reason {
            explain(reason, begin.timeout_ms, Instant::now() >= deadline);
        }
        answered.state = state;
        answered.results = results;
        Ok(answered)
    }

    /// Whether another transaction has this gid.
    async fn is_gid_used(&self, gid: &str) -> Result<bool, Rejected> {
        let found = self.runs.look(gid).await?;
        Ok(found.is_some_and(|(saved, live)| view::run(&saved, &live).is_some()))
    }

    /// One part for each resource, and the names of its branches.
    fn parts(&self, branches: Vec<Branch>) -> Result<(Arc<[CutResource]>, BranchNames), Problem> {
        let mut all = BTreeMap::new();
        for Branch { name, resource, planned } in branches {
            let empty = self.part(&resource).map_err(|problem| problem.branch(&name))?;
            let (part, names) = all.entry(resource).or_insert((empty, Vec::new()));
            part.works.push(planned.work);
            names.push(name);
        }
        let (parts, names): (Vec<_>, _) = all.into_values().unzip();
        Ok((parts.into(), names))
    }
}

/// Reads the branches at one resource, one after the other.
async fn read(
    mut admitted: AdmittedReader,
    part: &CutResource,
    names: &[String],
    deadline: Instant,
) -> Result<RowsByBranch, Reason> {
    let mut results = Vec::new();
    for (at, (work, name)) in part.works.iter().zip(names).enumerate() {
        let rows = call_until(deadline, admitted.reader.read(at, work, time_left(deadline))).await;
        let rows = rows.map_err(|refusal| reason(name, refusal))?;
        if !rows.is_empty() {
            results.push((name.clone(), rows.into_iter().map(view::result_set).collect()));
        }
    }
    Ok(results)
}

/// Names the limit that has ended a snapshot. The usual cures ask for a new gid, which a snapshot
/// never needs.
fn explain(reason: &mut wire::AbortReason, timeout_ms: u64, is_over: bool) {
    let is_slow_statement = reason.code == codes::STATEMENT_TIMEOUT.name;
    reason.cure = if is_over && (is_slow_statement || reason.code == codes::TIMEOUT.name) {
        reason.message = format!("`timeout_ms` ({timeout_ms}) is over: {}", reason.message);
        Some("Send it again with a higher `timeout_ms`, or read less.".into())
    } else if is_slow_statement {
        reason.message = format!("`statement_timeout_ms` is over: {}", reason.message);
        let cure = "Send it again with a higher `statement_timeout_ms` in the branch, or a faster \
                    statement.";
        Some(cure.into())
    } else if reason.code == codes::CONDITION_FAILED.name {
        Some(
            "The data does not match `expect` or `rows`. Remove that check to see the data.".into(),
        )
    } else {
        codes::find(&reason.code).map(|code| code.cure.replace(codes::NEW_GID_CLAUSE, ""))
    };
}

fn reason(branch: &str, refusal: Refusal) -> Reason {
    Reason { branch: Some(branch.into()), refusal }
}
