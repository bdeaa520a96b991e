//! An open transaction, to which branches are added while the caller's code runs.

pub(crate) mod progress;

use std::{pin::Pin, sync::Arc, time::Duration};

use hyper::Method;
use parking_lot::Mutex;

use self::progress::{Progress, Unconfirmed};
use crate::{
    Abort, Error, Handfast, Outcome, Unknown, Value,
    backoff::Backoff,
    link::{escape, json},
    outcome::put_out,
    wire::{self, BeginTransaction, Branch, BranchKind, BranchState, Call, KeyOp, Message},
};

/// The reason of an abort that takes the place of a commit.
const INCOMPLETE: &str = "the caller failed to add a branch, or to end a savepoint";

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
    handfast: Handfast,
    gid: String,
    /// The time in which its branches must prepare.
    timeout_ms: u64,
    /// Whether it is a two-phase message, which the caller's local transaction decides.
    has_ask: bool,
    pub(crate) progress: Arc<Mutex<Progress>>,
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
        let timeout_ms = crate::client::TRANSACTION_TIMEOUT_MS;
        let (handfast, gid) = (self.clone(), gid.into());
        Open { handfast, gid, timeout_ms, has_ask: false, progress: Arc::default() }
    }
}

impl Open {
    pub(crate) async fn begin(
        handfast: Handfast,
        begin: &BeginTransaction,
        is_made: bool,
    ) -> Result<Self, NotDone> {
        let outcome = handfast.begin_as(begin, is_made).await?;
        Self::of(handfast, begin, outcome)
    }

    /// The open transaction, if that is what the node has answered to `begin`.
    pub(crate) fn of(
        handfast: Handfast,
        begin: &BeginTransaction,
        outcome: Outcome,
    ) -> Result<Self, NotDone> {
        let timeout_ms = begin.timeout_ms.unwrap_or(crate::client::TRANSACTION_TIMEOUT_MS);
        match outcome {
            Outcome::Unknown(Unknown { gid, transaction: Some(_), .. }) => {
                let has_ask = begin.ask.is_some();
                Ok(Self { handfast, gid, timeout_ms, has_ask, progress: Arc::default() })
            }
            outcome => Err(NotDone::of(outcome)),
        }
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

    /// Adds a message that is sent after the decision to commit, and repeated until it arrives.
    pub fn message(&self, branch: &str, resource: &str, message: Message) -> Adding<'_> {
        self.add(Branch::message(branch, resource, message))
    }

    /// Adds a branch that is given as a wire type.
    pub fn add(&self, branch: Branch) -> Adding<'_> {
        Adding { open: self, branch }
    }

    /// Adds a session branch, and returns the statements to send for it. This is for drivers that
    /// [`join`](Self::join) does not take; `docs/reference/sessions.md` has the rules.
    ///
    /// # Errors
    /// The node has not handed out the branch. [`NotDone`] says why.
    pub async fn session(&self, branch: &str, resource: &str) -> Result<wire::Session, NotDone> {
        let Self { handfast, gid, .. } = self;
        let path = format!("/v1/transactions/{}/branches", escape(gid));
        let body = json(&wire::SessionBranch::new(branch, resource));
        let addition = Unconfirmed::Addition(body.clone());
        self.progress.lock().start(&addition);
        let within = Duration::from_millis(self.timeout_ms);
        let call = handfast.link.call_within(Method::POST, path, Some(body), within).await;
        let answer = call.last.as_ref().ok().filter(|answer| answer.status == 200);
        match answer.and_then(|answer| serde_json::from_slice(&answer.body).ok()) {
            Some(session) => {
                self.progress.lock().confirm(&addition);
                Ok(session)
            }
            None => Err(NotDone::of(handfast.outcome_of(gid, call)?)),
        }
    }

    /// Commits the transaction: the branches that prepare do so now, and their votes decide it. If
    /// it is already decided, the result is its outcome. If a branch could not be added, it aborts.
    ///
    /// # Errors
    /// The command had no effect: for example, the node does not know the gid, or cannot be
    /// reached.
    pub async fn commit(&self) -> Result<Outcome, Error> {
        match self.has_ask || self.is_complete() {
            true => self.submit().await,
            false => self.abort(INCOMPLETE).await,
        }
    }

    /// Commits a two-phase message. Call this when the local transaction has committed. If you add
    /// branches after `prepare`, use [`submit_after`](Self::submit_after).
    ///
    /// # Errors
    /// As [`commit`](Self::commit). Nothing is lost then, because Handfast asks at the deadline.
    pub async fn submit(&self) -> Result<Outcome, Error> {
        let within = Duration::from_millis(self.timeout_ms);
        self.decide("commit", "", within).await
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
        let outcome = if self.is_complete() {
            local_commit.await?;
            self.submit().await
        } else {
            drop(local_commit);
            self.abort(INCOMPLETE).await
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
        self.decide("abort", reason, Duration::ZERO).await
    }

    fn is_complete(&self) -> bool {
        self.progress.lock().is_complete()
    }

    async fn decide(&self, verb: &str, reason: &str, within: Duration) -> Result<Outcome, Error> {
        let mut outcome = self.handfast.decide(&self.gid, verb, reason, within).await?;
        if let Outcome::Aborted(abort) = &mut outcome {
            // The node does not see why a session failed to prepare.
            abort.retryable |= self.progress.lock().has_conflict;
        }
        Ok(outcome)
    }
}

/// A branch that is added to an open transaction when you await this value.
///
/// For a step, the result is its output. It comes when the step is done, so that the next branch
/// can use it. For any other branch the result is null, and means that the branch is added. If a
/// branch is added again under the same name with the same content, it is still one branch.
#[must_use = "a branch is added when this is awaited"]
pub struct Adding<'o> {
    open: &'o Open,
    branch: Branch,
}

impl Adding<'_> {
    fn last_branch(&mut self) -> Option<&mut Branch> {
        Some(&mut self.branch)
    }

    async fn done(self) -> Result<Value, NotDone> {
        let Self { open, mut branch } = self;
        if branch.kind != Some(BranchKind::Step) && progress::hold(&open.gid, &branch) {
            return Ok(Value::Null);
        }
        let addition = Unconfirmed::Addition(json(&branch));
        open.progress.lock().start(&addition);
        open.handfast.link.strings.encode_branch(&mut branch)?;
        let output = Self::send(open, branch).await?;
        open.progress.lock().confirm(&addition);
        Ok(output)
    }

    async fn send(open: &Open, branch: Branch) -> Result<Value, NotDone> {
        let Open { handfast, gid, .. } = open;
        let within = crate::client::step_time(&branch);
        let patience = within.saturating_add(handfast.link.timeout);
        let mut backoff = Backoff::polling().within(patience);
        let path = format!("/v1/transactions/{}/branches", escape(gid));
        let body = json(&branch);
        let call = handfast.link.call_within(Method::POST, path, Some(body), within).await;
        let mut seen = handfast.outcome_of(gid, call)?;
        while let Outcome::Unknown(unknown) = &seen {
            if let Some(output) = unknown.transaction.as_ref().and_then(|t| output(t, &branch)) {
                return Ok(output);
            }
            if !backoff.wait().await {
                break;
            }
            match handfast.outcome(gid).await {
                Ok(outcome) => {
                    // The transaction's deadline ends a wait, so only a silent node ends this one.
                    if outcome.transaction().is_some_and(|t| !t.waiting.is_empty()) {
                        backoff = backoff.within(patience);
                    }
                    seen = outcome;
                }
                // The node may have received the branch before it became unreachable.
                Err(Error::Unreachable { .. } | Error::NoAnswer { .. } | Error::Busy(_)) => {}
                Err(_) => break,
            }
        }
        Err(NotDone::of(seen))
    }
}

handfast_wire::branch_methods!(Adding<'_>);

impl<'o> IntoFuture for Adding<'o> {
    type Output = Result<Value, NotDone>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send + 'o>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.done())
    }
}

impl NotDone {
    fn of(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Committed(transaction) => Self::Committed(transaction.into()),
            Outcome::Aborted(abort) => Self::Aborted(abort.into()),
            Outcome::Unknown(unknown) => Self::Unknown(unknown.into()),
        }
    }
}

/// The branch's output, if the branch is as far as the caller waits for: a step is done, any other
/// branch is accepted. So is a step behind a branch that prepares: its turn comes after `commit`.
fn output(transaction: &wire::Transaction, branch: &Branch) -> Option<Value> {
    let named = |name: &str| transaction.branches.iter().find(|view| view.name == name);
    let view = named(&branch.name)?;
    let prepares = |name: &String| named(name).is_some_and(|v| v.kind == BranchKind::Prepare);
    let is_now = branch.kind == Some(BranchKind::Step) && !view.after.iter().any(prepares);
    let is_left_out = view.skipped.is_some() || view.refusal.is_some();
    let done = matches!(view.state, BranchState::Done | BranchState::Resolved) || is_left_out;
    (done || !is_now).then(|| put_out(view))
}
