//! Session branches: the application works and prepares in its own connection, and the node hands
//! out the statements, checks the vote and finishes the branch.

use std::{collections::HashMap, sync::Arc, time::Duration};

use handfast_core::{
    id::{BranchId, RunId},
    transaction::{Branch, Index, Transaction},
    vote::{Ack, Cause, Proof, Refusal},
};
use handfast_participants::{self as participants, Pending, SessionSql};
use handfast_wire as wire;
use parking_lot::Mutex;
use tokio::{task::AbortHandle, time::timeout};

use crate::{
    coordinator::{
        Coordinator, Inner,
        execution::branches::refusal,
        model::requests::{Present, Rejected},
        resources::resource::Resource,
    },
    host::Partition,
    problem::{Problem, codes},
};

/// Most time for a resource to make the statements of a session.
const MADE_WITHIN: Duration = Duration::from_secs(10);

/// The answer to a request that adds a session branch.
#[derive(Clone, Debug)]
pub enum AddedSession {
    /// The branch is recorded, and the application can begin it.
    Ready(wire::Session),
    /// The transaction is aborted, or it is not known yet whether the branch is recorded.
    NotTaken(Box<wire::Transaction>),
}

impl Coordinator {
    /// Records a session branch, and only then makes its statements: a branch that is prepared
    /// under an id that the log does not know would be rolled back as an orphan.
    pub(crate) async fn add_session(
        &self,
        present: &Present,
        branch: Branch,
        wait_ms: u64,
    ) -> Result<AddedSession, Problem> {
        let name = branch.name.clone();
        let resource = self.inner.resources.get(&branch.resource);
        let resource = resource.ok_or_else(|| Rejected::NoSuchResource(branch.resource.clone()))?;
        if !present.is_decided
            && let Some(fault) = resource.refuses(&self.inner).await
        {
            return Err(not_made(&refusal(codes::RESOURCE_DOWN.name, &fault)));
        }
        if let Some(aborted) = self.lock_for_session(present, &branch.resource).await? {
            return Ok(AddedSession::NotTaken(Box::new(aborted)));
        }
        let (is_taken, known) = self.add(&present.gid, branch, wait_ms).await?;
        let added = known.branches.iter().find(|one| is_taken && one.name == name);
        let Some(id) = added.and_then(|added| BranchId::parse(&added.id)) else {
            return Ok(AddedSession::NotTaken(Box::new(known)));
        };
        let left_ms =
            present.plan.terms.deadline_ms.unwrap_or_default().saturating_sub(self.now_ms());
        let branch = participants::Branch { id: id.clone(), gid: present.gid.as_str().into() };
        // To a database, a time limit of 0 means none.
        let made = resource.participant.session(branch, Duration::from_millis(left_ms.max(1)));
        let made = timeout(MADE_WITHIN, made).await.unwrap_or_else(|_| {
            Err(refusal(codes::UNREACHABLE.name, &format!("no answer within {MADE_WITHIN:?}")))
        });
        match made {
            Ok(sql) => Ok(AddedSession::Ready(answer(&id, sql))),
            Err(why) => {
                resource.suspect(&self.inner);
                Err(not_made(&why))
            }
        }
    }
}

fn answer(id: &BranchId, sql: SessionSql) -> wire::Session {
    let mut session = wire::Session::default();
    (session.id, session.database) = (id.to_string(), sql.database.into());
    (session.begin, session.prepare, session.rollback) = (sql.begin, sql.prepare, sql.rollback);
    session.close = sql.close;
    session
}

/// The cures of these codes are for aborts, and this transaction is still open.
fn not_made(why: &Refusal) -> Problem {
    let code = codes::find(&why.code).unwrap_or(&codes::UNREACHABLE);
    let problem = Problem::new(code, why.message.as_str()).cure(
        "The transaction is still open: abort it, or send this request again when `handfast \
         resource check` finds nothing wrong.",
    );
    if why.cause == Cause::Passing { problem.passing() } else { problem }
}

impl Resource {
    /// Rolls a branch back. A session is also barred, because its application may still be at work.
    pub(crate) fn abort(&self, id: BranchId, proof: Proof, is_session: bool) -> Pending<'_, Ack> {
        match is_session {
            true => self.participant.abort_session(id, proof),
            false => self.participant.abort(id, proof),
        }
    }
}

/// The session branches of runs that are not decided, each with the task that has its resource
/// searched for deadlocks.
#[derive(Default)]
pub(crate) struct SessionWatches(Mutex<HashMap<RunId, Vec<(Index, AbortHandle)>>>);

impl SessionWatches {
    /// Whether a run that is not decided has a session branch.
    pub(crate) fn has(&self, run: RunId) -> bool {
        self.0.lock().contains_key(&run)
    }

    /// The run is decided, or over.
    pub(crate) fn end(&self, run: RunId) {
        let watches = self.0.lock().remove(&run);
        watches.into_iter().flatten().for_each(|(_, task)| task.abort());
    }
}

impl Inner {
    /// Watches the session branches of a transaction that is not decided. It takes the partition,
    /// so that no decision can come in between and leave a watch behind.
    pub(crate) fn watch_sessions(self: &Arc<Self>, partition: &Partition<Transaction>, gid: &str) {
        let voting = partition.machine(gid).and_then(|(_, live)| live.voting.as_ref());
        let Some((voting, plan)) = voting.and_then(|it| Some((it, it.plan.as_ref()?))) else {
            return;
        };
        let branches = (0..).zip(voting.branches.iter().zip(&plan.branches));
        for (at, (voter, _)) in branches.filter(|(_, (_, planned))| planned.work.is_session()) {
            let Some(resource) = self.resources.get(&voter.resource) else { continue };
            let mut all = self.sessions.0.lock();
            let watches = all.entry(voting.run).or_default();
            if watches.iter().all(|(watched, _)| *watched != at) {
                let watch = Arc::clone(self).watch_session(Arc::clone(resource));
                watches.push((at, self.tasks.spawn(watch)));
            }
        }
    }
}
