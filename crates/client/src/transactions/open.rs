//! An open transaction, to which branches are added while the caller's code runs.

mod adding;
pub(crate) mod progress;

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use parking_lot::Mutex;

pub use self::adding::Adding;
use self::progress::Progress;
use super::start;
use crate::{
    Abort, Error, Handfast, Outcome, Unknown, Value,
    connection::{http, link::json},
    operations::operate::word,
    session::{kept::Keeper, leased::Leased},
    wire::{
        self, AbortTransaction, AckWhen, BeginTransaction, Branch, Call, CommitTransaction, KeyOp,
        Message, RunSaga,
        join::{JoinHeader, Ticket},
    },
};

/// How long the node holds back the response to a commit for `ack: applied`.
const APPLIED_WITHIN: Duration = Duration::from_secs(5);

/// An open transaction.
///
/// If adding a branch fails or is cancelled, the transaction can only abort, unless the same branch
/// is then added with success.
///
/// If it is neither committed nor aborted, it aborts at its deadline. For a two-phase message,
/// Handfast first asks whether the local transaction has committed.
#[derive(Clone)]
#[must_use = "an open transaction is aborted at its deadline"]
pub struct Open {
    pub(crate) handfast: Handfast,
    gid: String,
    pub(crate) role: Arc<Role>,
    /// The time in which its branches must prepare.
    timeout_ms: u64,
    /// Whether it is a two-phase message, which the caller's local transaction decides.
    has_ask: bool,
    pub(crate) progress: Arc<Mutex<Progress>>,
    /// Only a block has one.
    pub(crate) keeper: Option<Arc<Keeper>>,
    pub(crate) leased: Option<Arc<Leased>>,
}

crate::debug::by_name!(Open, gid);

/// What this process is to the transaction.
pub(crate) enum Role {
    /// It can commit. Only a block has an owner and a ticket.
    Opener { owner: Option<String>, ticket: Option<Ticket>, ack: Option<AckWhen> },
    /// A called service, with the header that it has received.
    Callee(JoinHeader),
}

/// Why a branch is not done, or a transaction is not open.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotDone {
    /// The whole transaction has aborted.
    #[error("the transaction is aborted: {}", .0.message)]
    Aborted(Box<Abort>),
    /// An earlier run under the same gid has committed.
    #[error("the transaction is committed already")]
    Committed(Box<wire::Transaction>),
    /// It is not known whether it is done. Repeat the call, which does nothing twice, or abort.
    #[error("it is not known whether it is done: {}", .0.why)]
    Unknown(Box<Unknown>),
    /// The branch is not added. Repeat the call, or abort.
    #[error(transparent)]
    Error(#[from] Error),
}

impl Handfast {
    /// An open transaction that was begun elsewhere, or before this process started.
    pub fn opened(&self, gid: impl Into<String>) -> Open {
        Open::new(self.clone(), gid.into(), Role::Opener { owner: None, ticket: None, ack: None })
    }
}

impl Open {
    pub(crate) fn new(handfast: Handfast, gid: String, role: Role) -> Self {
        let (timeout_ms, role) = (crate::client::TRANSACTION_TIMEOUT_MS, Arc::new(role));
        let (progress, keeper, leased) = Default::default();
        Self { handfast, gid, role, timeout_ms, has_ask: false, progress, keeper, leased }
    }

    pub(crate) async fn begin(
        handfast: Handfast,
        begin: &BeginTransaction,
        is_made: bool,
    ) -> Result<Self, NotDone> {
        let mut outcome = handfast.begin_as(begin, is_made).await?;
        // In the response to a begin, only the abort of an earlier request has its time.
        if let Outcome::Aborted(abort) = &mut outcome
            && abort.transaction.decided_at_ms.is_some()
        {
            abort.message += " (this is the gid's earlier answer: to try again, use a new gid)";
        }
        Self::of(handfast, begin, outcome)
    }

    /// The open transaction, if that is what the node has answered to `begin`.
    pub(crate) fn of(
        handfast: Handfast,
        begin: &BeginTransaction,
        outcome: Outcome,
    ) -> Result<Self, NotDone> {
        let Outcome::Unknown(Unknown { gid, transaction: Some(opened), .. }) = outcome else {
            return Err(NotDone::of(outcome));
        };
        let role = Role::Opener { owner: begin.owner.clone(), ticket: opened.join, ack: begin.ack };
        let mut open = Self::new(handfast, gid, role);
        open.timeout_ms = begin.timeout_ms.unwrap_or(open.timeout_ms);
        open.has_ask = begin.ask.is_some();
        open.progress = Arc::new(Mutex::new(Progress::new(begin, opened.sessions)));
        Ok(open)
    }

    /// The gid of the transaction.
    pub fn gid(&self) -> &str {
        &self.gid
    }

    /// Does a step now. Await it to get its output. Before that, set how it is undone
    /// with [`undo`](Adding::undo).
    pub fn step(&self, branch: &str, resource: &str, act: impl Into<Call>) -> Adding<'_> {
        self.add(Branch::step(branch, resource, act))
    }

    /// Waits now, at most until the transaction's deadline. Say what for with
    /// [`delay`](Adding::delay), [`until`](Adding::until) or [`signal`](Adding::signal).
    pub fn wait(&self, branch: &str) -> Adding<'_> {
        self.add(Branch::wait(branch))
    }

    /// Adds a reservation at a service. It is made when you call [`commit`](Self::commit).
    pub fn reserve(
        &self,
        branch: &str,
        resource: &str,
        attempt: impl Into<Call>,
        confirm: impl Into<Call>,
        cancel: impl Into<Call>,
    ) -> Adding<'_> {
        self.add(Branch::reserve(branch, resource, attempt, confirm, cancel))
    }

    /// Adds a statement at a database. It runs when you call [`commit`](Self::commit).
    pub fn sql(&self, branch: &str, resource: &str, text: &str, params: Vec<Value>) -> Adding<'_> {
        self.add(Branch::sql(branch, resource, text, params))
    }

    /// Adds operations on keys of a shard. They run when you call [`commit`](Self::commit).
    pub fn keys(&self, branch: &str, resource: &str, operations: Vec<KeyOp>) -> Adding<'_> {
        let (name, resource, keys) = (branch.into(), resource.into(), Some(operations));
        self.add(Branch { name, resource, keys, ..Branch::default() })
    }

    /// Adds a call that is made after the decision to commit, and repeated until it succeeds.
    pub fn deliver(&self, branch: &str, resource: &str, act: impl Into<Call>) -> Adding<'_> {
        self.add(Branch::deliver(branch, resource, act))
    }

    /// Starts a stored saga if and only if the transaction commits; its run appears shortly after.
    /// `run` needs a gid, and takes no `wait` or `ack`. Its plain strings are always literal.
    pub fn start_saga(&self, branch: &str, saga: &str, run: &RunSaga) -> Adding<'_> {
        self.add(start::literal_branch(branch, saga, run))
    }

    /// Adds a message that is sent after the decision to commit, and repeated until it arrives.
    pub fn message(&self, branch: &str, resource: &str, message: Message) -> Adding<'_> {
        self.add(Branch::message(branch, resource, message))
    }

    /// Adds a branch that is given as a wire type.
    pub fn add(&self, branch: Branch) -> Adding<'_> {
        Adding { open: self, branch }
    }

    /// Shows the client an error of your own statements. If it, or one of its sources, is a
    /// deadlock or a serialization failure of sqlx or tokio-postgres, a later abort is retryable.
    pub fn note_error(&self, error: &(dyn std::error::Error + 'static)) {
        self.progress.lock().has_conflict |= crate::session::is_conflict(error);
    }

    /// Commits the transaction: the branches that prepare do so now, and their votes decide it. If
    /// it is already decided, the result is its outcome. If a branch could not be added, it aborts.
    ///
    /// With sessions or SQL, it waits up to 5 s until the databases have committed too, so that
    /// your next query reads your writes.
    ///
    /// # Errors
    /// The command had no effect: for example, the node does not know the gid, or cannot be
    /// reached.
    pub async fn commit(&self) -> Result<Outcome, Error> {
        let Some(why) = self.missing_work().filter(|_| !self.has_ask) else {
            return self.submit().await;
        };
        let mut outcome = self.abort(&why).await?;
        if let Outcome::Aborted(abort) = &mut outcome {
            self.progress.lock().mark_unreported(abort, &why);
        }
        Ok(outcome)
    }

    /// Commits a two-phase message. Call this when the local transaction has committed. If you add
    /// branches after `prepare`, use [`submit_after`](Self::submit_after).
    ///
    /// # Errors
    /// As [`commit`](Self::commit). Nothing is lost then, because Handfast asks at the deadline.
    pub async fn submit(&self) -> Result<Outcome, Error> {
        let mut commit = CommitTransaction::default();
        if let Role::Opener { owner, ack, .. } = &*self.role {
            let progress = self.progress.lock();
            let writes = progress.has_database || !progress.reported.is_empty();
            commit.owner.clone_from(owner);
            commit.joined = progress.reported.iter().cloned().collect();
            commit.ack = ack.or(writes.then_some(AckWhen::Applied));
        }
        self.commit_sessions(commit).boxed().await
    }

    /// How long the node may need for this commit.
    pub(crate) fn commit_time(&self, commit: &CommitTransaction) -> Duration {
        let votes = Duration::from_millis(self.timeout_ms);
        let waits = commit.ack == Some(AckWhen::Applied);
        if waits { votes.saturating_add(APPLIED_WITHIN) } else { votes }
    }

    /// Commits the local transaction of a two-phase message, and then the message:
    /// `message.submit_after(tx.commit())`. If a branch could not be added, the message aborts, and
    /// `local_commit` is dropped, which rolls the local transaction back.
    ///
    /// # Errors
    /// The error of `local_commit`. It may have committed all the same, so do not abort: Handfast
    /// asks at the deadline.
    pub async fn submit_after<E>(
        &self,
        local_commit: impl Future<Output = Result<(), E>>,
    ) -> Result<Outcome, E> {
        let outcome = if let Some(why) = self.missing_work() {
            drop(local_commit);
            self.abort(&why).await
        } else {
            local_commit.await?;
            self.submit().await
        };
        let unknown = |error: Error| self.handfast.unknown(&self.gid, error.to_string());
        Ok(outcome.unwrap_or_else(|error| Outcome::Unknown(unknown(error))))
    }

    /// Aborts the transaction, and undoes its steps. If it is already decided, the result is its
    /// outcome.
    ///
    /// # Errors
    /// As [`commit`](Self::commit).
    pub async fn abort(&self, reason: &str) -> Result<Outcome, Error> {
        let _turn = self.turn().await;
        if let Some(outcome) = self.decision_of_database().await {
            return Ok(outcome);
        }
        self.leave_kept().boxed().await;
        let abort = AbortTransaction {
            leased: self.leased.as_ref().and_then(|leased| leased.end()),
            reason: reason.into(),
            retryable: self.progress.lock().has_conflict,
        };
        self.decide("abort", &abort, Duration::ZERO).await
    }

    /// Aborts after a failure whose outcome nobody waits for. If this fails, the deadline aborts.
    pub(crate) async fn give_up(&self, reason: &str) {
        // A called service without branches leaves the decision to its caller.
        if matches!(*self.role, Role::Opener { .. }) || self.progress.lock().may_have_joined() {
            let _ = self.abort(reason).await;
        }
    }

    /// Ends the calls to other services, and returns why the transaction may not commit.
    fn missing_work(&self) -> Option<String> {
        let mut progress = self.progress.lock();
        progress.calls.is_closed = true;
        progress.missing_work(&self.call_stem())
    }

    /// The name of a branch at the node.
    pub(crate) fn full_name(&self, branch: &str) -> String {
        match &*self.role {
            Role::Opener { .. } => branch.into(),
            Role::Callee(header) => format!("{}:{branch}", header.call),
        }
    }

    /// Tells the savepoints of a caller from those of a service that it calls in the same task.
    pub(crate) fn savepoint_scope(&self) -> String {
        format!("{}/{}", self.gid, self.full_name(""))
    }

    /// Keeps leased sessions from beginning, and others from telling the node about them.
    pub(crate) async fn turn(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        Some(self.leased.as_ref()?.turn.lock().await)
    }

    pub(crate) async fn decide(
        &self,
        verb: &str,
        body: &(impl serde::Serialize + Sync),
        within: Duration,
    ) -> Result<Outcome, Error> {
        self.outcome_of(self.tell(verb, body, within).boxed().await)
    }

    pub(crate) async fn tell(
        &self,
        verb: &str,
        body: &(impl serde::Serialize + Sync),
        within: Duration,
    ) -> http::Call {
        let call = self.handfast.tell(word(&self.gid, verb), json(body), within).await;
        if let Some(leased) = &self.leased {
            leased.note_response(&call);
        }
        call
    }

    pub(crate) fn outcome_of(&self, call: http::Call) -> Result<Outcome, Error> {
        let mut outcome = self.handfast.outcome_of(&self.gid, call)?;
        if let Outcome::Aborted(abort) = &mut outcome {
            // The node does not see why a session failed to prepare.
            let progress = self.progress.lock();
            abort.retryable |= progress.has_conflict;
            abort.message.extend(progress.failure.iter().flat_map(|failure| [": ", failure]));
        }
        Ok(outcome)
    }
}

impl NotDone {
    pub(crate) fn of(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Committed(transaction) => Self::Committed(transaction.into()),
            Outcome::Aborted(abort) => Self::Aborted(abort.into()),
            Outcome::Unknown(unknown) => Self::Unknown(unknown.into()),
        }
    }
}
