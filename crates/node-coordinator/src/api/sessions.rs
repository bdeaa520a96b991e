//! The requests that add *session branches* (XA branches), in which an application works and
//! prepares in its own database connection. The node hands out the SQL statements that begin and
//! prepare the branch; later it checks the vote and finishes the branch.
//!
//! A branch is recorded before its statements are handed out, because recovery rolls back any
//! prepared branch that the log does not know. A session is added when a transaction is opened, or
//! by a later request.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::BranchId,
    plan::Joiner,
    transaction::{Branch, Input},
    vote::{Cause, Refusal, Vote},
};
use handfast_node_base::{
    platform::context::Permit,
    problem::{Problem, codes},
};
use handfast_participants as participants;
use handfast_wire as wire;
use tokio::time::timeout;

use super::{Api, scoped::ScopedApi};
use crate::model::{
    Present, Rejected,
    checks::{self, Trace},
    refusal, view,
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

impl ScopedApi<'_> {
    /// Opens a transaction that has an `owner` or `sessions`, and hands out what the caller needs
    /// for these.
    pub(super) async fn open(
        self,
        (mut wanted, is_new): (wire::BeginTransaction, bool),
        trace: &Trace,
        permit: &dyn Permit,
    ) -> Result<wire::Transaction, Problem> {
        let sessions = wanted.sessions.clone();
        for (name, resource) in &sessions {
            // The request that adds the session waits for the lock, or says what is wrong.
            let needs_lock = wanted.isolation == Some(wire::TransactionIsolation::Serializable);
            if wanted.open && (needs_lock || self.api.is_down(resource).await) {
                wanted.sessions.remove(name);
            }
        }
        let owner = wanted.owner.clone().filter(|_| wanted.joinable);
        let is_try = wanted.owner.is_some();
        let asks = wanted.ask.is_some();
        let mut begin = self.plan_transaction(wanted, trace, permit)?;
        begin.is_new |= is_new;
        self.pin_started_versions(&mut begin, 0).await?;
        let gid = begin.gid.clone();
        let mut opened = match is_try {
            true => match self.open_try(begin, trace).await {
                Err(refusal) if refusal.wire().code == codes::OTHER_CONTENT.name => {
                    Box::pin(self.api.refuse_gid_of_other_work(&gid, asks)).await?;
                    return Err(refusal);
                }
                opened => opened?,
            },
            false => self.api.check_and_begin(begin, trace).await?,
        };
        if opened.outcome != wire::Outcome::Unknown {
            return Ok(opened);
        }
        opened.join = owner.map(|owner| checks::ticket_of(&opened.gid, &owner));
        let is_open =
            opened.state == wire::State::Held && !self.api.runs.loss().holds_gid(&opened.gid);
        let Some(deadline_ms) = opened.deadline_at_ms.filter(|_| is_open) else {
            return Ok(opened);
        };
        for branch in &opened.branches {
            if branch.session
                && sessions.get(&branch.name) == Some(&branch.resource)
                && let Ok(session) = self.api.statements(&opened.gid, branch, deadline_ms).await
            {
                opened.sessions.insert(branch.name.clone(), session);
            }
        }
        Ok(opened)
    }

    /// Adds a branch that the application prepares in its own connection.
    pub async fn add_session(
        self,
        gid: &str,
        wanted: wire::SessionBranch,
        permit: &dyn Permit,
    ) -> Result<AddedSession, Problem> {
        self.scope.check_resource("resource", &wanted.resource)?;
        self.make_room(gid, permit).await?;
        self.check_gid(gid).await?;
        let present = self.api.present(gid).await?;
        self.scope.hidden(self.add_session_to(&present, wanted, None).await)
    }

    /// As [`ScopedApi::add_session`], once the caller is known to have the right.
    pub(super) async fn add_session_to(
        self,
        present: &Present,
        wanted: wire::SessionBranch,
        joined_by: Option<&Joiner>,
    ) -> Result<AddedSession, Problem> {
        let resource = self.api.resources.get(&wanted.resource);
        let name = wanted.name.clone();
        let takes_sessions = resource.is_some_and(|resource| resource.can.takes_sessions);
        let added = async {
            let mut branch = self.rules.add_session(present, wanted, takes_sessions)?;
            branch.planned.joined_by = joined_by.cloned().map(Box::new);
            self.api.add_session(present, branch, self.rules.limits.wait_ms_max).await
        };
        added.await.map_err(|problem| problem.branch(&name))
    }
}

impl Api {
    /// Whether a database is known not to answer. An abort could not end a session there.
    async fn is_down(&self, resource: &str) -> bool {
        match self.resources.get(resource).filter(|resource| resource.can.takes_sessions) {
            Some(resource) => resource.refuses().await.is_some(),
            None => false,
        }
    }

    /// Records a session branch, and only then makes its statements: a branch that is prepared
    /// under an id that the log does not know would be rolled back as an orphan.
    async fn add_session(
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
            return Err(session_refusal(&refusal(codes::RESOURCE_DOWN.name, &fault)));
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
        let Some(added) = added else { return Ok(AddedSession::NotTaken(Box::new(known))) };
        let deadline_ms = present.plan.terms.deadline_ms.unwrap_or_default();
        self.statements(&present.gid, added, deadline_ms).await.map(AddedSession::Ready)
    }

    /// The statements of a session branch that is on disk.
    async fn statements(
        &self,
        gid: &str,
        recorded: &wire::BranchView,
        deadline_ms: u64,
    ) -> Result<wire::Session, Problem> {
        let resource = self.resources.find(&recorded.resource)?;
        let id = BranchId::parse(&recorded.id).ok_or(Rejected::NoSuchBranch)?;
        let branch = participants::Branch { id: id.clone(), gid: gid.into() };
        // To a database, a time limit of 0 means none.
        let left_ms = deadline_ms.saturating_sub(self.runs.now_ms()).max(1);
        let made = resource.participant.session(branch, Duration::from_millis(left_ms));
        let made = timeout(MADE_WITHIN, made).await.unwrap_or_else(|_| {
            Err(refusal(codes::UNREACHABLE.name, &format!("no answer within {MADE_WITHIN:?}")))
        });
        made.map(|sql| view::session(id.to_string(), sql)).map_err(|why| {
            resource.start_probe();
            session_refusal(&why)
        })
    }

    /// Aborts a deadlock's victim by a lost vote of one of its sessions. `None` if no session is
    /// recorded yet.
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

/// The error for a session that got no statements. It has its own cure, because the usual cures of
/// these codes are for aborts, and this transaction is still open.
fn session_refusal(why: &Refusal) -> Problem {
    let code = codes::find(&why.code).unwrap_or(&codes::UNREACHABLE);
    let problem = Problem::new(code, why.message.as_str()).cure(
        "The transaction is still open: abort it, or send this request again when `handfast \
         resource check` finds nothing wrong.",
    );
    if why.cause == Cause::Passing { problem.passing() } else { problem }
}
