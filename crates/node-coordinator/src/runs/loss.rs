//! Protects transactions after the log has lost its newest records, as in a restore from a backup,
//! and an operator has accepted that loss.
//!
//! A transaction that began before the loss may have continued, ended, or been undone in the lost
//! part. So it is "held": the node fails its calls as broken without making them, and defers its
//! timeouts, until an operator has looked and lets it continue. This file keeps the list of held
//! transactions, which `execution`, `recovery` and `api` consult.
//!
//! A request that is not in the log may have run in the lost part too, so `recovery` first searches
//! the databases for the marks (commit records) of its branches. Other participants have no marks,
//! so after a restore such a request waits until an operator lets the node resume.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use handfast_core::{
    id::{BranchId, RunId},
    plan::Kind,
    transaction::{Decision, Fate, Known, Timer, Transaction, Voted, WaitsFor},
};
use handfast_log::{LogError, NodeLog, Position, sqlite::AcceptedLoss};
use handfast_node_base::{
    platform::{partition_host::Partition, refusal_after_restore::Hold},
    problem::{Problem, codes},
};
use parking_lot::{Mutex, MutexGuard};

use super::{Runs, RunsSettings};
use crate::model::Rejected;

/// The answer to a call of a transaction that is held because of the loss.
pub(crate) const HELD: &str = "the node's log has lost its end since this transaction began, so \
                               nobody knows whether this call was made and what came after it: \
                               look there, then retry or resolve it";

/// Least time for a transaction to reach its decision after an operator has let it continue.
const RESPITE_MS: u64 = 60_000;

/// The timers that a held transaction has not armed, each with its time in ms since 1970.
type DeferredTimers = Vec<(Timer, u64)>;

/// The last loss that was accepted, if there ever was one.
pub struct Loss {
    accepted: Option<AcceptedLoss>,
    /// Transactions that were open at the loss, until an operator lets them continue.
    held: Mutex<BTreeMap<Arc<str>, DeferredTimers>>,
    /// Held runs that an operator has retried, and that wait for a signal or reply to come again.
    retried: Mutex<BTreeSet<RunId>>,
    /// Held while an operator's command ends branches, so that two cannot end a run in two ways.
    pub(crate) ending: tokio::sync::Mutex<()>,
    is_recent: AtomicBool,
    /// Whether the error about branches that stay prepared was logged.
    is_told: AtomicBool,
    hold: Option<Hold>,
    /// Other nodes let held transactions continue, so `held` may be out of date.
    is_released_by_shares: bool,
}

impl Loss {
    pub(super) fn new(log: &dyn NodeLog, settings: RunsSettings) -> Result<Self, LogError> {
        let accepted = log.accepted_loss();
        let RunsSettings { hold, is_released_by_shares, .. } = settings;
        let held =
            log.held()?.into_iter().map(|gid| (Arc::from(gid), DeferredTimers::new())).collect();
        let held = Mutex::new(held);
        let is_recent = AtomicBool::new(accepted.is_some());
        let (retried, ending, is_told) = Default::default();
        Ok(Self {
            accepted,
            held,
            retried,
            ending,
            is_recent,
            is_told,
            hold,
            is_released_by_shares,
        })
    }

    /// The node's hold after a restore; `None` if the coordinator runs without a node.
    pub fn hold(&self) -> Option<&Hold> {
        self.hold.as_ref()
    }

    pub fn is_on_hold(&self) -> bool {
        self.hold().is_some_and(Hold::is_on)
    }

    /// Whether a request may still repeat one from before the loss.
    pub(crate) fn is_recent(&self) -> bool {
        self.is_recent.load(Ordering::Relaxed)
    }

    /// The first of the transactions that wait for an operator because of the loss.
    pub fn held(&self) -> Vec<String> {
        self.lock().keys().take(LISTED_MAX).map(|gid| gid.to_string()).collect()
    }

    /// The position at which the log went on after the loss.
    pub(crate) fn position(&self) -> Option<Position> {
        self.accepted.map(|accepted| accepted.position)
    }

    /// Whether a run is from before the loss, so that the log may lack records of it.
    pub fn is_before(&self, run: RunId) -> bool {
        self.accepted.is_some_and(|accepted| run.epoch < accepted.epoch)
    }

    /// Whether the log may lack a run that an operator could still ask about.
    pub(crate) fn may_lack(&self, run: RunId) -> bool {
        self.is_before(run) && self.is_recent()
    }

    /// Whether a run waits for an operator because of the loss. A transaction that had ended before
    /// the loss does not wait. Neither does a later run that uses a forgotten gid again.
    pub(crate) fn holds(&self, gid: &str, run: RunId) -> bool {
        self.is_before(run) && self.lock().contains_key(gid)
    }

    /// Whether a transaction of this name waits for an operator because of the loss.
    pub(crate) fn holds_gid(&self, gid: &str) -> bool {
        self.lock().contains_key(gid)
    }

    /// Whether a run is held, and no operator has asked for it to continue.
    pub(crate) fn awaits_retry(&self, gid: &str, run: RunId) -> bool {
        self.holds(gid, run) && !self.retried.lock().contains(&run)
    }

    /// Refuses a signal or reply that could commit a held run before an operator has retried it.
    pub(crate) fn check_signal(&self, gid: &str, known: Option<&Known>) -> Result<(), Problem> {
        if !known.is_some_and(|it| self.awaits_retry(gid, it.run) && may_commit_without_call(it)) {
            return Ok(());
        }
        let detail = "this could commit the transaction, which may have been undone in the lost \
                      part of the node's log";
        let cure = "An operator must look at its participants, and `:retry` or `:abort` it. Then \
                    send this again.";
        Err(Problem::new(&codes::ON_HOLD, detail).cure(cure))
    }

    /// Replaces the list of held transactions in these blocks, because another share may have let
    /// some continue.
    pub(crate) fn hold_only(&self, blocks: handfast_core::share::Blocks, held: Vec<String>) {
        let mut all = self.lock();
        all.retain(|gid, _| !blocks.holds(gid));
        let held = held.into_iter().filter(|gid| blocks.holds(gid));
        all.extend(held.map(|gid| (Arc::from(gid), DeferredTimers::new())));
    }

    /// Keeps a timer that would abort a held run until the run may continue. Returns whether it
    /// did. An abort would not undo the steps that began in the lost part.
    pub(crate) fn defer_timer_if_held(
        &self,
        gid: &str,
        run: RunId,
        timer: Timer,
        at_ms: u64,
    ) -> bool {
        self.is_before(run)
            && self.lock().get_mut(gid).map(|timers| timers.push((timer, at_ms))).is_some()
    }

    /// Corrects the advice for a gid that is not in the log: it may be in the lost part.
    pub(crate) fn explain(&self, problem: Problem) -> Problem {
        let is_missing = problem.wire().code == codes::NO_SUCH_TRANSACTION.name;
        match is_missing && self.is_recent() {
            true => problem.cure(
                "Check the gid. The node's log has lost its end, so a transaction from the lost \
                 time may have committed although it is not known: see `handfast loss status`.",
            ),
            false => problem,
        }
    }

    /// Releases a held transaction that has ended by a commit without calls of services. That
    /// decision is older than the loss, and all branches have proved it, so nothing is left to look
    /// at.
    pub(crate) fn closed(&self, partition: &mut Partition<Transaction>, gid: &str, run: RunId) {
        let is_proved = |known: Known| {
            let has_calls = (0..).take(known.branches.len()).any(|at| known.is_called(at));
            let prepares = !known.branches.is_empty() && !has_calls;
            known.finished && known.decision == Some(Decision::Commit) && prepares
        };
        if !self.holds(gid, run) {
            return;
        }
        let known = partition.look(gid).ok().flatten().and_then(|(saved, _)| saved.known);
        // If that is not written, the transaction only stays listed.
        if known.is_some_and(is_proved) && partition.log().release(gid).is_ok() {
            self.lock().remove(gid);
        }
    }

    /// Releases a held transaction whose commit is recorded again. Its timers could only abort it.
    pub(crate) fn recovered(
        &self,
        partition: &mut Partition<Transaction>,
        gid: &str,
    ) -> Result<(), LogError> {
        partition.log().release(gid).map(|()| drop(self.lock().remove(gid)))
    }

    /// Whether any transaction waits for an operator because of the loss.
    pub(crate) fn holds_any(&self) -> bool {
        !self.lock().is_empty()
    }

    /// Whether the lost part may hold another decision about a run than the log: the log does not
    /// know the run, or an operator has not looked at its transaction yet.
    pub(crate) fn is_unclear(&self, gid: Option<&str>, run: RunId) -> bool {
        self.is_before(run) && gid.is_none_or(|gid| self.holds(gid, run))
    }

    /// True for the first call only: the operator must be told once about branches that stay
    /// prepared.
    pub(crate) fn is_first_unclear_branch(&self) -> bool {
        !self.is_told.swap(true, Ordering::Relaxed)
    }

    /// Notes that all records up to `old` have passed the retention time.
    pub(crate) fn note_pruned_up_to(&self, old: Position) {
        if self.accepted.is_some_and(|accepted| accepted.position <= old) {
            self.is_recent.store(false, Ordering::Relaxed);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Arc<str>, DeferredTimers>> {
        self.held.lock()
    }
}

/// Whether signals and replies may be all that a run needs for its decision. Otherwise it stops at
/// a step, which is not called while the run is held.
fn may_commit_without_call(known: &Known) -> bool {
    let Some(plan) = &known.plan else { return false };
    let needs_call = (0..).zip(&known.branches).any(|(at, branch)| {
        let is_always_called = plan.rules(at).is_none_or(|rules| {
            let may_be_skipped =
                rules.only_if.is_some() || rules.for_each.is_some() || rules.continues_on_refusal;
            !rules.wait && !may_be_skipped && rules.reply_within_ms.is_none()
        });
        let is_pending = matches!(branch.vote, Voted::No | Voted::Unknown)
            && matches!(branch.fate, Fate::Open | Fate::Stuck(_));
        known.kind(at) == Kind::Step && is_pending && is_always_called
    });
    known.decision.is_none() && !known.takes_branches() && !needs_call
}

/// Refuses to let a run continue whose wait for a signal or reply would time out by `at_ms`. That
/// may have come in the lost part, with later steps after it, and nobody sends it again by itself.
fn check_timeouts(known: &Known, at_ms: u64) -> Result<(), Rejected> {
    let deadline_ms = known.plan.as_ref().and_then(|plan| plan.terms.deadline_ms);
    let mut waits = known.waiting().filter(|_| known.decision.is_none());
    let over = waits.find(|(_, wait)| {
        let mut ends = wait.until_ms.into_iter().chain(deadline_ms);
        wait.what != WaitsFor::Time && ends.any(|end_ms| end_ms <= at_ms)
    });
    let Some((branch, wait)) = over else { return Ok(()) };
    let name = &known.branches[usize::from(branch)].name;
    let what = wait.what.name();
    Err(Rejected::WrongState(format!(
        "`{name}` would time out, but its {what} may be in the lost part of the log: send it \
         again first; or, if it never came, `:abort` the transaction or `:resolve` the branch"
    )))
}

/// Keeps the owner's list of held transactions up to date, until the shares have released all.
pub(crate) async fn follow_held(runs: Arc<Runs>) {
    while !runs.role.is_stopping() && !runs.loss.lock().is_empty() {
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
        drop(runs.read_held().await);
    }
}

impl Runs {
    /// At the owner of shares, reads again which transactions are held: their holders release them.
    pub(crate) async fn read_held(&self) -> Result<(), Rejected> {
        if !self.loss.is_released_by_shares || self.loss.lock().is_empty() {
            return Ok(());
        }
        let held =
            self.role.ownership().unless_down(self.ask(|partition| partition.log().held())).await;
        self.loss.hold_only(handfast_core::share::Blocks::ALL, held.ok_or(Rejected::Busy)???);
        Ok(())
    }

    /// The transaction, if it waits for an operator because of the loss.
    pub(crate) async fn held(&self, gid: &str) -> Result<Option<Known>, Rejected> {
        if !self.loss.holds_gid(gid) {
            return Ok(None);
        }
        Ok(self.known(gid).await?.filter(|known| self.loss.holds(gid, known.run)))
    }

    /// Lets a transaction from before the loss continue, because of an operator command. A command
    /// about a branch that does not exist changes nothing here; it is refused later.
    pub(crate) async fn release(&self, gid: &str, branch: Option<&str>) -> Result<(), Rejected> {
        if self.loss.accepted.is_none() {
            return Ok(());
        }
        let known = self.ask({
            let gid = gid.to_owned();
            let branch = branch.map(str::to_owned);
            move |partition| {
                let known = partition.look(&gid).ok().flatten()?.0.known?;
                let is_there = |name| known.branches.iter().any(|branch| branch.name == name);
                branch.is_none_or(is_there).then_some(known)
            }
        });
        let Some(known) = known.await?.filter(|known| self.loss.holds(gid, known.run)) else {
            return Ok(());
        };
        if let Err(would_time_out) =
            check_timeouts(&known, self.now_ms().saturating_add(RESPITE_MS))
        {
            self.loss.retried.lock().insert(known.run);
            return Err(would_time_out);
        }
        let name = gid.to_owned();
        let released = self.ask(move |partition| partition.log().release(&name)).await?;
        released.map_err(|error| {
            tracing::error!(%error, "an operator's command was not written");
            Rejected::Stopping
        })?;
        let put_off = self.loss.lock().remove(gid);
        for (timer, at_ms) in put_off.into_iter().flatten() {
            let at_ms = at_ms.max(self.now_ms().saturating_add(RESPITE_MS));
            let armed = self.driver.arm_at(at_ms, gid.into(), timer);
            if let Some(useless) = self.table.keep_timer(known.run, timer, armed, None) {
                self.driver.disarm(useless);
            }
        }
        Ok(())
    }

    /// Releases a held transaction that has nothing left to do. Returns whether it did.
    pub(crate) async fn release_finished(&self, gid: &str) -> Result<bool, Rejected> {
        match self.held(gid).await? {
            Some(known) if known.finished => self.release(gid, None).await.map(|()| true),
            _ => Ok(false),
        }
    }

    /// Those prepared branches whose decision may be lost, each with its gid if the log has it.
    pub(crate) async fn unclear(
        &self,
        prepared: Vec<(BranchId, Option<u64>)>,
    ) -> Result<Vec<(BranchId, Option<String>)>, Rejected> {
        self.read_held().await?;
        let mut unclear = Vec::new();
        for (id, _) in prepared {
            if self.loss.is_before(id.run) {
                let gid = self.gid_of(id.run).await?;
                if self.loss.is_unclear(gid.as_deref(), id.run) {
                    unclear.push((id, gid.map(|gid| gid.to_string())));
                }
            }
        }
        Ok(unclear)
    }
}

/// Most entries of one list in the report of a loss.
pub(crate) const LISTED_MAX: usize = 1_000;
