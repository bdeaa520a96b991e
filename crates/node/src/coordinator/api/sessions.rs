//! Session branches: the application works and prepares in its own connection, and the node hands
//! out the statements, checks the vote and finishes the branch.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::BranchId,
    transaction::{Branch, Input},
    vote::{Cause, Refusal, Vote},
};
use handfast_participants::{self as participants, SessionSql};
use handfast_wire as wire;
use tokio::time::timeout;

use super::Api;
use crate::{
    coordinator::model::{Present, Rejected, refusal},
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

impl Api {
    /// Records a session branch, and only then makes its statements: a branch that is prepared
    /// under an id that the log does not know would be rolled back as an orphan.
    pub(crate) async fn add_session(
        &self,
        present: &Present,
        branch: Branch,
        wait_ms: u64,
    ) -> Result<AddedSession, Problem> {
        let name = branch.name.clone();
        let resource = self.resources.find(&branch.resource)?;
        if !present.is_decided
            && let Some(fault) = resource.refuses().await
        {
            return Err(not_made(&refusal(codes::RESOURCE_DOWN.name, &fault)));
        }
        if let Some(why) = self.isolation.lock_for_session(present, &branch.resource).await? {
            if why.code == codes::DEADLOCK.name
                && let Some(aborted) =
                    self.give_way(&present.gid.as_str().into(), why.clone()).await?
            {
                return Ok(AddedSession::NotTaken(Box::new(aborted)));
            }
            let code = codes::find(&why.code).unwrap_or(&codes::RESOURCE_LOCKED);
            let cure = "The transaction is still open: send this request again, or abort it.";
            return Err(Problem::new(code, why.message).cure(cure));
        }
        let (is_taken, known) = self.add(&present.gid, branch, None, wait_ms).await?;
        let added = known.branches.iter().find(|one| is_taken && one.name == name);
        let Some(id) = added.and_then(|added| BranchId::parse(&added.id)) else {
            return Ok(AddedSession::NotTaken(Box::new(known)));
        };
        let left_ms =
            present.plan.terms.deadline_ms.unwrap_or_default().saturating_sub(self.runs.now_ms());
        let branch = participants::Branch { id: id.clone(), gid: present.gid.as_str().into() };
        // To a database, a time limit of 0 means none.
        let made = resource.participant.session(branch, Duration::from_millis(left_ms.max(1)));
        let made = timeout(MADE_WITHIN, made).await.unwrap_or_else(|_| {
            Err(refusal(codes::UNREACHABLE.name, &format!("no answer within {MADE_WITHIN:?}")))
        });
        match made {
            Ok(sql) => Ok(AddedSession::Ready(answer(&id, sql))),
            Err(why) => {
                resource.start_probe();
                Err(not_made(&why))
            }
        }
    }

    /// Aborts a transaction through one of its sessions. `None` if none is recorded yet.
    async fn give_way(
        &self,
        gid: &Arc<str>,
        why: Refusal,
    ) -> Result<Option<wire::Transaction>, Rejected> {
        let known = self.runs.known(gid).await?;
        let session = known.and_then(|known| {
            let mut branches = (0..).take(known.branches.len());
            Some((known.run, branches.find(|at| known.is_session(*at))?))
        });
        let Some((run, branch)) = session else { return Ok(None) };
        self.runs.send(gid, Input::Voted { run, branch, vote: Vote::Lost(why), tried: None });
        Ok(self
            .execution
            .known_view(gid)
            .await
            .filter(|view| view.outcome == wire::Outcome::Aborted))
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
