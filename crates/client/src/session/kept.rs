//! Connections that a block keeps after `prepare`, to commit their sessions itself.
//!
//! To the application, `prepare` frees the connection. So one is kept only as long as nobody can be
//! waiting for it; otherwise it is given up, and the node commits its session.

use std::{
    convert::Infallible,
    mem::take,
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::{sync::Notify, task::JoinHandle, time::timeout};

use super::{
    Error,
    driver::{IsExhausted, Pooled},
};
use crate::{
    Open, Outcome,
    wire::{self, AckWhen, BranchKind, BranchState, CommitTransaction, Session, State},
};

const LOOK_EVERY: Duration = Duration::from_millis(5);
/// For the block, and again for the node. Not all waits show in the pool: a pooler's do not.
const WAIT_MOST: Duration = Duration::from_secs(1);

/// What a block knows about its sessions. Other open transactions may be committed from elsewhere.
#[derive(Default)]
pub(crate) struct Keeper {
    connections: Mutex<Connections>,
    added: Notify,
    /// Each running `prepare` has a clone.
    pub preparing: Arc<()>,
}

#[derive(Default)]
struct Connections {
    kept: Vec<Kept>,
    leaving: Vec<JoinHandle<()>>,
    has_ended: bool,
}

pub(super) struct Kept {
    pub name: String,
    pub session: Session,
    /// If there are any statements, the session is not prepared, so that it can still decide.
    pub decide: Vec<String>,
    pub connection: Box<dyn Pooled>,
    pub is_exhausted: IsExhausted,
    pub since: Instant,
}

impl Keeper {
    /// Returns the connection if the block has ended.
    pub(super) fn keep(&self, kept: Kept) -> Option<Kept> {
        let mut connections = self.connections.lock();
        if connections.has_ended {
            return Some(kept);
        }
        connections.kept.push(kept);
        self.added.notify_one();
        None
    }
}

impl Kept {
    pub fn is_decider(&self) -> bool {
        !self.decide.is_empty()
    }

    pub async fn decide(self, second_letter: &str) -> Result<(), Error> {
        let fill = |text: &String| text.replace("{{second}}", second_letter);
        self.connection.commit(&Vec::from_iter(self.decide.iter().map(fill)), false).await
    }

    pub async fn commit(self) -> Result<(), Error> {
        self.connection.commit(&self.session.commit, true).await
    }

    /// Leaves a prepared session to the node, and rolls back any other.
    pub async fn leave(self) {
        if !self.is_decider() {
            self.connection.leave(&self.session).await;
        }
    }
}

impl Open {
    /// Gives up each kept connection that may be needed. It is polled whenever the block waits.
    pub(crate) async fn watch_pools(&self) -> Infallible {
        let Some(keeper) = &self.keeper else { std::future::pending().await };
        loop {
            let is_empty = {
                let Connections { kept, leaving, .. } = &mut *keeper.connections.lock();
                let is_needed = |it: &mut Kept| {
                    Arc::strong_count(&keeper.preparing) == 1
                        && ((it.is_exhausted)() || it.since.elapsed() > WAIT_MOST)
                };
                for mut needed in kept.extract_if(.., is_needed) {
                    let open = self.clone();
                    leaving.push(tokio::spawn(async move {
                        open.prepare_decider(&mut needed).await;
                        needed.leave().await;
                    }));
                }
                kept.is_empty()
            };
            match is_empty {
                true => keeper.added.notified().await,
                false => drop(timeout(LOOK_EVERY, keeper.added.notified()).await),
            }
        }
    }

    /// Prepares a session that will not decide after all.
    async fn prepare_decider(&self, kept: &mut Kept) {
        if kept.is_decider() {
            match kept.connection.prepare(&kept.session).await {
                Ok(()) => {
                    kept.decide.clear();
                    self.progress.lock().unprepared_leased.remove(&kept.name);
                }
                Err(error) => self.note_failure(&error),
            }
        }
    }

    /// Notes an error that no call of the application returns.
    pub(super) fn note_failure(&self, error: &Error) {
        self.note_error(error);
        self.progress.lock().failure = Some(error.to_string());
    }

    async fn take_kept(&self) -> Vec<Kept> {
        let Some(keeper) = &self.keeper else { return Vec::new() };
        let ended = Connections { has_ended: true, ..Connections::default() };
        let Connections { kept, leaving, .. } =
            std::mem::replace(&mut *keeper.connections.lock(), ended);
        join_all(leaving).await;
        kept
    }

    pub(crate) async fn leave_kept(&self) {
        leave(self.take_kept().await).await;
    }

    /// Commits, and where it can on the sessions' own connections.
    pub(crate) async fn commit_sessions(
        &self,
        mut commit: CommitTransaction,
    ) -> Result<Outcome, crate::Error> {
        if self.must_open() && self.open_at_node().await.is_err() {
            return self.abort("the caller failed to open the transaction").await;
        }
        let turn = self.turn().await;
        if let Some(outcome) = self.decision_of_database().await {
            return Ok(outcome);
        }
        let mut kept = self.take_kept().await;
        // The node takes the client's word that leased sessions are prepared.
        let is_decider = |name: &String| kept.iter().any(|it| it.is_decider() && it.name == *name);
        if self.progress.lock().unprepared_leased.iter().all(is_decider) {
            if let Some(outcome) = self.decide_in_database(&mut kept).await {
                return Ok(outcome);
            }
            join_all(kept.iter_mut().map(|it| self.prepare_decider(it))).await;
        }
        let unprepared = self.progress.lock().unprepared_leased.first().cloned();
        if let Some(name) = unprepared {
            leave(kept).await;
            drop(turn);
            return self.abort_unprepared(name).await;
        }
        let for_node = kept.extract_if(.., |it| is_committed_by_node(&it.session)).collect();
        leave(for_node).await;
        commit.leased = self.leased.as_ref().and_then(|leased| leased.end());
        match kept.is_empty() {
            true => self.decide("commit", &commit, self.commit_time(&commit)).await,
            false => self.commit_own(commit, kept).await,
        }
    }

    async fn abort_unprepared(&self, name: String) -> Result<Outcome, crate::Error> {
        let why = format!("the session `{name}` is not prepared");
        let mut outcome = self.abort(&why).await?;
        if let Outcome::Aborted(abort) = &mut outcome
            && abort.message.starts_with(&why)
        {
            (abort.code, abort.branch) = ("not_prepared".into(), Some(name));
        }
        Ok(outcome)
    }

    async fn commit_own(
        &self,
        mut commit: CommitTransaction,
        mut kept: Vec<Kept>,
    ) -> Result<Outcome, crate::Error> {
        let within = self.commit_time(&commit);
        commit.own_commits = kept.iter().map(|it| it.name.clone()).collect();
        let call = {
            let mut call = pin!(self.tell("commit", &commit, within));
            match timeout(WAIT_MOST, &mut call).await {
                Ok(call) => call,
                Err(_) => tokio::join!(call, leave(take(&mut kept))).0,
            }
        };
        let may_commit = call.last.as_ref().is_ok_and(|answer| answer.status == 200);
        let (mut committed, mut done) = match self.outcome_of(call) {
            Ok(Outcome::Committed(committed)) => (committed, Vec::new()),
            other => {
                leave(kept).await;
                return other;
            }
        };
        if may_commit {
            let own = |it: Kept| async {
                let name = it.name.clone();
                it.commit().await.ok().map(|()| name)
            };
            done.extend(join_all(kept.into_iter().map(own)).await.into_iter().flatten());
        } else {
            leave(kept).await;
        }
        let is_all = done.len() == take(&mut commit.own_commits).len();
        if is_all && show_applied(&mut committed, &done) || commit.ack != Some(AckWhen::Applied) {
            return Ok(Outcome::Committed(committed));
        }
        commit.leased = None;
        Ok(match self.decide("commit", &commit, within).await {
            Ok(applied @ Outcome::Committed(_)) => applied,
            _ => Outcome::Committed(committed),
        })
    }
}

/// Whether the node commits this session if the node decides. Behind a pooler, the application's
/// `COMMIT PREPARED` would queue behind those who wait for the session's rows.
pub(super) fn is_committed_by_node(session: &Session) -> bool {
    session.database == "postgres"
}

async fn leave(kept: Vec<Kept>) {
    join_all(kept.into_iter().map(Kept::leave)).await;
}

/// Shows the sessions in `done` as committed. Returns whether no other branch has prepared.
fn show_applied(committed: &mut wire::Transaction, done: &[String]) -> bool {
    let branches = &mut committed.branches;
    for branch in branches.iter_mut().filter(|branch| done.contains(&branch.name)) {
        branch.state = BranchState::Finished;
    }
    let is_all = branches.iter().filter(|it| it.kind == BranchKind::Prepare).count() == done.len();
    if is_all && branches.iter().all(|branch| branch.kind != BranchKind::Deliver) {
        committed.state = State::Committed;
    }
    is_all
}
