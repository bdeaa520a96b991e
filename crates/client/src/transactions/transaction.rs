//! The builder of one transaction.

use std::{
    error::Error as StdError,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use futures_util::FutureExt as _;

use super::{block, retries, start};
use crate::{
    Error, Handfast, NotDone, Open, Outcome, Ran, Value,
    wire::{
        AckWhen, Ask, BeginTransaction, Branch, Call, Decide, KeyOp, Message, ReadEvents, RunSaga,
        Scan, Statement, TransactionIsolation, Wait,
    },
};

/// A transaction to run. Add branches, then call [`run`](Self::run).
///
/// Methods that describe a branch or statement, such as [`undo`](Self::undo), apply to the last one
/// that was added.
///
/// If a clone is run too, it is the same transaction, and gets the same answer.
#[derive(Clone)]
#[must_use = "a transaction does nothing until it is run"]
pub struct Transaction {
    handfast: Handfast,
    begin: BeginTransaction,
    /// Whether the client has made the gid.
    is_made: bool,
    is_gid_known: IsGidKnown,
    attempts: u32,
}

crate::debug::by_name!(Transaction);

/// Whether the caller or a clone has the gid. If not, a block can take a leased one instead.
struct IsGidKnown(AtomicBool);

impl Clone for IsGidKnown {
    fn clone(&self) -> Self {
        self.0.store(true, Relaxed);
        Self(true.into())
    }
}

impl Transaction {
    pub(crate) fn new(handfast: Handfast, gid: String, is_made: bool) -> Self {
        let begin = BeginTransaction { gid: Some(gid), ..BeginTransaction::default() };
        let is_gid_known = IsGidKnown((!is_made).into());
        Self { handfast, begin, is_made, is_gid_known, attempts: retries::ATTEMPTS }
    }

    /// The gid of the transaction.
    pub fn gid(&self) -> &str {
        self.is_gid_known.0.store(true, Relaxed);
        self.begin.gid.as_deref().expect("set when it was made")
    }

    /// Adds a statement with bound parameters to the branch `branch` at `resource`. The text uses
    /// the placeholders of its database. To run several statements in one branch, in order, repeat
    /// the branch.
    pub fn sql(self, branch: &str, resource: &str, text: &str, params: Vec<Value>) -> Self {
        self.statement(branch, resource, Statement(text.into(), params, Default::default()))
    }

    /// Adds operations on keys of a shard, in order.
    pub fn keys(mut self, branch: &str, resource: &str, operations: Vec<KeyOp>) -> Self {
        self.branch(branch, resource).keys.get_or_insert_default().extend(operations);
        self
    }

    /// Adds a scan of a range of keys at a shard, after the operations that the branch has so far.
    pub fn scan(mut self, branch: &str, resource: &str, scan: Scan) -> Self {
        self.branch(branch, resource).add_scan(scan);
        self
    }

    /// Adds an event to the branch `branch`, for the node's event store. To append several events,
    /// in order, repeat the branch.
    pub fn event(
        mut self,
        branch: &str,
        stream: &str,
        event_type: &str,
        data: impl Into<Value>,
    ) -> Self {
        let Branch { resource, events, .. } = Branch::event(branch, stream, event_type, data);
        self.branch(branch, &resource)
            .events
            .get_or_insert_default()
            .extend(events.unwrap_or_default());
        self
    }

    /// Reads events in the branch `branch`; they are in the `results`. The same branch may append,
    /// which it does after it has read.
    pub fn read(mut self, branch: &str, read: ReadEvents) -> Self {
        let Branch { resource, read, .. } = Branch::read(branch, read);
        self.branch(branch, &resource).read = read;
        self
    }

    /// Adds a step: a call to a service, or [`Call::sql`] at a database. It is done before the
    /// decision, and undone if the transaction aborts. Set how with [`undo`](Self::undo).
    pub fn step(self, branch: &str, resource: &str, act: impl Into<Call>) -> Self {
        self.with(Branch::step(branch, resource, act))
    }

    /// Adds a wait. Say what for with [`delay`](Self::delay), [`until`](Self::until) or
    /// [`signal`](Self::signal).
    pub fn wait(self, branch: &str) -> Self {
        self.with(Branch::wait(branch))
    }

    /// Adds a reservation at a service. It is tried before the decision, then confirmed or
    /// cancelled.
    pub fn reserve(
        self,
        branch: &str,
        resource: &str,
        attempt: impl Into<Call>,
        confirm: impl Into<Call>,
        cancel: impl Into<Call>,
    ) -> Self {
        self.with(Branch::reserve(branch, resource, attempt, confirm, cancel))
    }

    /// Adds a call that is made after the decision to commit, and repeated until it succeeds.
    pub fn deliver(self, branch: &str, resource: &str, act: impl Into<Call>) -> Self {
        self.with(Branch::deliver(branch, resource, act))
    }

    /// Starts a stored saga if and only if the transaction commits, as [`Open::start_saga`] does.
    pub fn start_saga(self, branch: &str, saga: &str, run: &RunSaga) -> Self {
        self.with(start::literal_branch(branch, saga, run))
    }

    /// Adds a message that is sent after the decision to commit, and repeated until it arrives.
    pub fn message(self, branch: &str, resource: &str, message: Message) -> Self {
        self.with(Branch::message(branch, resource, message))
    }

    /// Adds a branch that is given as a wire type.
    pub fn with(mut self, branch: Branch) -> Self {
        self.begin.branches.push(branch);
        self
    }

    /// Names a [session](crate::session) as the transaction opens, so that [`Open::join`] needs no
    /// request for it. If it is not joined, the transaction aborts.
    pub fn session(mut self, branch: &str, resource: &str) -> Self {
        self.begin.sessions.insert(branch.into(), resource.into());
        self
    }

    /// Names a [`session`](Self::session) at each resource, with the resource's name.
    pub fn sessions<R: AsRef<str>>(self, resources: impl IntoIterator<Item = R>) -> Self {
        resources.into_iter().fold(self, |all, name| all.session(name.as_ref(), name.as_ref()))
    }

    /// How often [`run_with_retries`](Self::run_with_retries) runs its block at most; default 5.
    /// Zero counts as one.
    pub fn attempts(mut self, attempts: u32) -> Self {
        self.attempts = attempts;
        self
    }

    /// Adds a label, by which lists and the search find the transaction. Its text is literal. A
    /// transaction that is not open, and whose branches all prepare, also needs a
    /// [`deadline`](Self::deadline).
    pub fn label(mut self, name: impl Into<String>, text: impl Into<String>) -> Self {
        self.handfast.link.labels.insert(name.into(), text.into());
        self
    }

    /// The values that calls can use as `{{input.field}}`: an object.
    pub fn input(mut self, input: impl Into<Value>) -> Self {
        self.begin.input = Some(input.into());
        self
    }

    /// The time in which the transaction must be decided. Otherwise it aborts; if it has
    /// [`ask`](Self::ask), Handfast asks first.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.begin.deadline_ms = Some(ms(deadline));
        self
    }

    /// The call that asks whether the caller's local transaction has committed. Handfast makes it
    /// if the deadline of an open transaction is over. [`barrier::ask`](crate::barrier::ask)
    /// answers it.
    pub fn ask(mut self, resource: &str, call: impl Into<Call>) -> Self {
        self.begin.ask = Some(Ask { resource: resource.into(), call: call.into() });
        self
    }

    /// When the answer comes: at the decision (default), or when every branch has applied it. For
    /// an open transaction with sessions or SQL, the default is the latter.
    pub fn ack(mut self, ack: AckWhen) -> Self {
        self.begin.ack = Some(ack);
        self
    }

    /// How the transaction is decided: by the node's log (default), or by the shards together, so
    /// that they can finish without the node. [`Decide`] says which failures each way tolerates.
    pub fn decide(mut self, decide: Decide) -> Self {
        self.begin.decide = decide;
        self
    }

    /// Only reads, and sees every other transaction wholly or not at all. It is not recorded: if
    /// no answer comes, [`run`](Self::run) returns an error, and a repeat reads anew.
    pub fn snapshot(mut self) -> Self {
        self.begin.isolation = Some(TransactionIsolation::Snapshot);
        self
    }

    /// The transactions that ask for this have the effect of running one by one, across all their
    /// resources. [`isolation`](Self::isolation) is the level of one branch in its database.
    pub fn serializable(mut self) -> Self {
        self.begin.isolation = Some(TransactionIsolation::Serializable);
        self
    }

    /// Holds these [locks](crate::lock) from before the first branch until the transaction has
    /// ended everywhere.
    pub fn locks<L: Into<String>>(mut self, locks: impl IntoIterator<Item = L>) -> Self {
        self.begin.locks.extend(locks.into_iter().map(Into::into));
        self
    }

    /// How long to wait for the locks; default 5 s. If it is over, the transaction does not begin.
    pub fn lock_wait(mut self, wait: Duration) -> Self {
        self.begin.lock_wait_ms = Some(ms(wait));
        self
    }

    /// The time in which every branch must vote. Otherwise the transaction aborts. Default 5 s.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.begin.timeout_ms = Some(ms(timeout));
        self
    }

    /// Prepares all branches, then waits for [`Handfast::commit`] or [`Handfast::abort`]. Meanwhile
    /// `run` returns an unknown outcome that [is held](crate::Unknown::is_held).
    pub fn hold(mut self) -> Self {
        self.begin.hold = true;
        self
    }

    /// Answers as soon as the node has accepted the transaction. The outcome is then unknown; ask
    /// for it later.
    pub fn no_wait(mut self) -> Self {
        self.begin.wait = Some(Wait::None);
        self
    }

    /// Runs the transaction.
    ///
    /// Connection errors, a busy node and lost answers are retried under the same gid, for the
    /// client's timeout plus the transaction's own. If the request may have arrived and no answer
    /// came, the outcome is [`Outcome::Unknown`].
    ///
    /// # Errors
    /// The transaction did not start, so nothing of it can happen.
    pub async fn run(self) -> Result<Outcome, Error> {
        self.handfast.begin_as(&self.begin, self.is_made).await
    }

    /// As [`run`](Self::run), but returns as soon as the node has the transaction. The outcome is
    /// then unknown and [running](crate::Unknown::is_running); [`Handfast::wait`] gives it later.
    ///
    /// # Errors
    /// The transaction did not start, so nothing of it can happen.
    pub async fn start(self) -> Result<Outcome, Error> {
        self.no_wait().run().await
    }

    /// Opens the transaction. Its steps are done now. More branches can be added until
    /// [`commit`](Open::commit) or [`abort`](Open::abort), or until the deadline is over (60 s by
    /// default).
    ///
    /// If it is opened again under the same gid with the same content, it is the same open
    /// transaction.
    ///
    /// # Errors
    /// The transaction is not open. [`NotDone`] says why.
    pub async fn open(mut self) -> Result<Open, NotDone> {
        self.begin.open = true;
        Open::begin(self.handfast, &self.begin, self.is_made).await
    }

    /// Opens the transaction, runs `block` in it, and commits if the block returns `Ok`; otherwise
    /// it aborts. The block adds branches, such as [sessions](crate::session), and can let other
    /// services [join](crate::join).
    ///
    /// Of all runs under one gid, only the first enters its block. Any other waits for the first
    /// one's outcome, at most for the client's timeout, and returns that.
    ///
    /// If the future is dropped, or the block panics, the transaction is aborted in the background,
    /// unless it is decided already.
    ///
    /// # Errors
    /// The transaction did not start, and the block did not run.
    pub async fn run_with<T, E>(
        self,
        block: impl AsyncFnOnce(&Open) -> Result<T, E>,
    ) -> Result<Ran<T, E>, Error> {
        // Under a lease no request begins the transaction, so none could carry its labels.
        let has_labels = !self.handfast.link.labels.is_empty();
        let opening = match self.is_gid_known.0.into_inner() || has_labels {
            true => block::open(&self.handfast, self.begin, self.is_made).boxed().await?.1,
            false => block::open_unnamed(&self.handfast, self.begin).boxed().await?,
        };
        Ok(opening.run(block, |_, _| ()).await)
    }

    /// As [`run_with`](Self::run_with), but after a retryable abort the block runs again, as
    /// `GID:try2`, `GID:try3` and so on. At most one of these commits, whatever the number of
    /// callers. The result is that of the last try; an unknown outcome ends the retries.
    ///
    /// The block's error is passed to [`Open::note_error`]. `Box<dyn Error + Send + Sync>` and
    /// `anyhow::Error` have the bound that this needs.
    ///
    /// # Errors
    /// A try did not start, and all earlier ones are aborted.
    pub async fn run_with_retries<T, E: AsRef<dyn StdError + Send + Sync>>(
        self,
        block: impl AsyncFnOnce(&Open) -> Result<T, E> + Clone,
    ) -> Result<Ran<T, E>, Error> {
        retries::run(self.handfast, (self.begin, self.is_made), self.attempts, block).await
    }

    /// Prepares a two-phase message. Its deliveries are made if and only if the local transaction
    /// commits that [`barrier::mark`](crate::barrier::mark) has marked with the same gid.
    ///
    /// Commit that transaction, then call [`submit`](Open::submit). If this does not arrive before
    /// the deadline, Handfast [asks](Self::ask).
    ///
    /// # Errors
    /// As [`open`](Self::open), and if [`ask`](Self::ask) is not set.
    pub async fn prepare(self) -> Result<Open, NotDone> {
        match self.begin.ask {
            Some(_) => self.open().await,
            None => Err(Error::Setup("a two-phase message needs a service to `ask`".into()).into()),
        }
    }

    fn statement(mut self, branch: &str, resource: &str, statement: Statement) -> Self {
        self.branch(branch, resource).sql.get_or_insert_default().push(statement);
        self
    }

    fn last_branch(&mut self) -> Option<&mut Branch> {
        self.begin.branches.last_mut()
    }

    /// The branch of this name, moved to the end, so that the next methods apply to it.
    fn branch(&mut self, name: &str, resource: &str) -> &mut Branch {
        let branches = &mut self.begin.branches;
        // If a name is used at two resources, they stay two branches, and the node explains the
        // error.
        let known = branches.iter().position(|b| b.name == name && b.resource == resource);
        let branch = known.map(|at| branches.remove(at)).unwrap_or_else(|| Branch {
            name: name.into(),
            resource: resource.into(),
            ..Branch::default()
        });
        branches.push(branch);
        branches.last_mut().expect("just pushed")
    }
}

handfast_wire::branch_methods!(Transaction);

pub(crate) fn ms(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}
