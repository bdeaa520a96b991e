//! Keeps a table of the open transactions that have a *trouble* (a branch that keeps failing, is
//! stuck, or has ended against the decision) or are evicted from memory. Metrics, the operators'
//! overview and lists by error are answered from it.
//!
//! The last errors of branches are only in memory, and an evicted state machine cannot be inspected
//! without reading the log. So the partition's thread notes both here after each turn. Transactions
//! with equal troubles share one [`FailureSignature`].
//!
//! A healthy transaction in memory has no entry, and takes no lock while the table is empty. A
//! transaction that only waits has no entry either: see [`WaitCounts`].

pub(super) mod list;
pub(super) mod pattern;
pub(super) mod summary;
mod waiting;

use std::{
    collections::{BTreeMap, HashMap},
    num::NonZeroU64,
    ops::Bound,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use foldhash::fast::RandomState;
use handfast_core::{
    id::RunId,
    share::Blocks,
    transaction::{Activity, Fate, Index, Known, Live, Saved, Transaction},
};
use handfast_node_base::platform::partition_host::Partition;
use handfast_runtime::Clock;
use handfast_wire::{self as wire, ConcernKind};
use parking_lot::{Mutex, MutexGuard};

use self::{pattern::pattern, waiting::WaitCounts};
use super::{pending_starts::PendingStarts, positions::Positions, stuck_log};
use crate::model::{functions::without_stack, view};
pub use waiting::WaitingRuns;

/// A branch is retrying after this many failed calls. Fewer are the usual noise of a network.
const FAILED_CALLS_MIN: u32 = 3;

/// Most entries that are copied, or machines that are counted, while a turn may wait.
const AT_ONCE: usize = 1_024;

/// Bounded by the number of open transactions.
#[derive(Default)]
pub struct Troubles {
    /// The cluster's time, since the times of shares are compared.
    clock: Clock,
    has_entries: AtomicBool,
    table: Mutex<Table>,
    pub waiting: WaitCounts,
    pub(crate) positions: Positions,
    pub(crate) pending_starts: PendingStarts,
}

#[derive(Default)]
struct Table {
    entries: BTreeMap<Arc<str>, TroubledRun>,
    /// The evicted runs without a trouble. A backlog may have millions, so nothing walks them.
    untroubled: BTreeMap<Arc<str>, Arc<FailureSignature>>,
    signatures: HashMap<Arc<FailureSignature>, TransactionsOfSignature, RandomState>,
}

#[derive(Clone)]
struct TroubledRun {
    run: RunId,
    /// When the run got this entry, in ms since 1970. For a run from before this process, when it
    /// last changed.
    since_ms: u64,
    /// If the run waits for an operator: when its deadline aborts it, in ms since 1970.
    stuck_until_ms: Option<NonZeroU64>,
    signature: Arc<FailureSignature>,
}

/// All that counts and filters need to know of a transaction.
#[derive(PartialEq, Eq, Hash)]
struct FailureSignature {
    state: &'static str,
    /// Without its version.
    saga: Option<String>,
    /// Sorted, and each once.
    troubles: Vec<Trouble>,
    /// A bit for each step that is paused.
    paused_steps: u64,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Trouble {
    kind: ConcernKind,
    resource: String,
    /// The [`pattern`] of the answer.
    error: String,
}

/// The transactions that share one signature.
struct TransactionsOfSignature {
    count: u64,
    /// For each trouble, a recent answer.
    answers: Vec<String>,
}

/// The kind of a trouble, its resource, and the answer.
type FailingCall<'a> = (ConcernKind, &'a str, &'a str);

impl Troubles {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, ..Self::default() }
    }

    /// Follows the machines of a partition from now on.
    pub(crate) fn watch(self: &Arc<Self>, partition: &mut Partition<Transaction>) {
        for (gid, saved, live) in partition.machines() {
            self.note(gid, saved, live, false);
        }
        let troubles = Arc::clone(self);
        partition.on_change(Arc::new(move |gid, saved, live, is_evicted| {
            troubles.note(gid, saved, live, is_evicted);
        }));
    }

    /// Notes a machine that may have changed.
    pub(crate) fn note(&self, gid: &Arc<str>, saved: &Saved, live: &Live, is_evicted: bool) {
        let only_waits = saved.known.as_ref().is_some_and(|known| {
            let only_waits = self.waiting.note(gid, known);
            self.positions.note(gid, known, live, is_evicted || only_waits);
            self.pending_starts.note(gid, known);
            only_waits
        });
        let known = saved.known.as_ref().filter(|known| !known.finished && !only_waits);
        let Some(known) =
            known.filter(|known| is_evicted || failing_calls(known, live).next().is_some())
        else {
            if self.has_entries.load(Ordering::Relaxed) {
                let mut table = self.table.lock();
                table.remove(gid);
                self.has_entries.store(!table.signatures.is_empty(), Ordering::Relaxed);
            }
            return;
        };
        let (signature, answers) = signature_and_answers(known, live);
        let mut table = self.table.lock();
        let signature = table.count_signature(signature, answers);
        let before = table.remove(gid);
        self.has_entries.store(true, Ordering::Relaxed);
        if signature.troubles.is_empty() {
            table.untroubled.insert(Arc::clone(gid), signature);
            return;
        }
        let paused_before = before.as_ref().map_or(0, |entry| entry.signature.paused_steps);
        let newly_paused = signature.paused_steps & !paused_before;
        let since_ms = before.map_or_else(|| self.clock.now_ms(), |entry| entry.since_ms);
        let stuck_until_ms =
            known.deadline_ms().filter(|_| known.is_stuck()).and_then(NonZeroU64::new);
        let entry = TroubledRun { run: known.run, since_ms, stuck_until_ms, signature };
        table.entries.insert(Arc::clone(gid), entry);
        drop(table);
        for at in branches(known).filter(|at| newly_paused & (1 << *at) != 0) {
            stuck_log::warn_of_pause(gid, known, at);
        }
    }

    /// Forgets a transaction that has moved to another node.
    pub(crate) fn forget(&self, gid: &Arc<str>, run: RunId) {
        self.waiting.forget(gid, run);
        self.positions.forget(gid);
        self.pending_starts.forget(gid);
        self.table.lock().remove(gid);
    }

    /// A copy of the entries. The partition's thread gets the lock between its pieces.
    fn entries(&self) -> Vec<(Arc<str>, TroubledRun)> {
        let mut all = Vec::<(Arc<str>, TroubledRun)>::new();
        loop {
            all.reserve(AT_ONCE);
            let after =
                all.last().map_or(Bound::Unbounded, |it| Bound::Excluded(Arc::clone(&it.0)));
            let before = all.len();
            let table = self.table.lock();
            let piece = table.entries.range((after, Bound::Unbounded)).take(AT_ONCE);
            all.extend(piece.map(|(gid, entry)| (Arc::clone(gid), entry.clone())));
            MutexGuard::unlock_fair(table);
            if all.len() - before < AT_ONCE {
                return all;
            }
        }
    }

    /// The first runs of these blocks that have a trouble.
    pub(crate) fn gids(&self, blocks: Blocks, limit: usize) -> Vec<Arc<str>> {
        let table = self.table.lock();
        table.entries.keys().filter(|gid| blocks.holds(gid)).take(limit).cloned().collect()
    }

    /// Sets the time since which a transaction from before this process has had its trouble.
    pub(crate) fn date(&self, gid: &str, at_ms: u64) {
        if let Some(entry) = self.table.lock().entries.get_mut(gid) {
            entry.since_ms = entry.since_ms.min(at_ms);
        }
    }
}

impl Table {
    /// Counts one more transaction with this signature, and returns the signature's shared copy.
    fn count_signature(
        &mut self,
        signature: FailureSignature,
        answers: Vec<String>,
    ) -> Arc<FailureSignature> {
        let before = self
            .signatures
            .remove_entry(&signature)
            .map(|(signature, transactions)| (signature, transactions.count));
        let (signature, count) = before.unwrap_or_else(|| (Arc::new(signature), 0));
        self.signatures
            .insert(Arc::clone(&signature), TransactionsOfSignature { count: count + 1, answers });
        signature
    }

    /// Returns the entry, if the run had a trouble.
    fn remove(&mut self, gid: &str) -> Option<TroubledRun> {
        let entry = self.entries.remove(gid);
        let signature = match &entry {
            Some(entry) => Arc::clone(&entry.signature),
            None => self.untroubled.remove(gid)?,
        };
        let transactions = self.signatures.get_mut(&signature)?;
        transactions.count -= 1;
        if transactions.count == 0 {
            self.signatures.remove(&signature);
        }
        if self.signatures.is_empty() {
            // Frees the memory that an outage needed.
            *self = Self::default();
        }
        entry
    }

    fn contains(&self, gid: &str) -> bool {
        self.entries.contains_key(gid) || self.untroubled.contains_key(gid)
    }
}

fn branches(known: &Known) -> impl Iterator<Item = Index> {
    (0..).take(known.branches.len())
}

fn signature_and_answers(known: &Known, live: &Live) -> (FailureSignature, Vec<String>) {
    let trouble = |(kind, resource, answer): FailingCall| {
        let trouble = Trouble { kind, resource: resource.into(), error: pattern(answer) };
        (trouble, view::stuck::short_answer(answer))
    };
    let mut all: Vec<_> = failing_calls(known, live).map(trouble).collect();
    all.sort_unstable();
    all.dedup_by(|one, other| one.0 == other.0);
    let (troubles, answers) = all.into_iter().unzip();
    let saga = view::saga_name(known).map(String::from);
    let pauses_run = |at: &_| known.is_paused(*at) && known.decision.is_none();
    let paused_steps = branches(known).filter(pauses_run).map(|at| 1_u64 << at).sum();
    (FailureSignature { state: state(Some(known), live), saga, troubles, paused_steps }, answers)
}

/// The name of the state of an open transaction.
fn state(known: Option<&Known>, live: &Live) -> &'static str {
    match known {
        _ if live.voting.as_ref().is_some_and(|voting| voting.is_held()) => "held",
        Some(known) => known.state(),
        None => "preparing",
    }
}

fn failing_calls<'a>(known: &'a Known, live: &'a Live) -> impl Iterator<Item = FailingCall<'a>> {
    branches(known)
        .filter_map(|at| failing_call_of_branch(known, live, at))
        .chain(failing_ask_call(known, live))
}

/// The trouble of one branch, if it is mixed or stuck, or its calls keep failing.
fn failing_call_of_branch<'a>(
    known: &'a Known,
    live: &'a Live,
    at: Index,
) -> Option<FailingCall<'a>> {
    let branch = &known.branches[usize::from(at)];
    let (kind, answer) = match &branch.fate {
        Fate::Heuristic(found) => (ConcernKind::Mixed, found.as_str()),
        // The branch has finished, but stays stuck in the log until its transaction ends.
        Fate::Stuck(_) if live.activity(at) == Activity::Finished => return None,
        Fate::Stuck(_) => (ConcernKind::Stuck, known.needs_operator(live, at)?),
        Fate::Open | Fate::Applied | Fate::Resolved { .. } | Fate::Rerun(_) => {
            let progress = live.progress.get(usize::from(at))?;
            let goes_on = progress.activity == Activity::Waiting || progress.activity.is_called();
            let fails =
                goes_on && progress.calls() >= FAILED_CALLS_MIN && known.waits(at).is_none();
            (ConcernKind::Retrying, progress.last_answer.as_deref().filter(|_| fails)?)
        }
    };
    Some((kind, &branch.resource, without_stack(known, at, answer)))
}

/// The failing call, if any, that asks the caller's service whether its local transaction has
/// committed.
fn failing_ask_call<'a>(known: &'a Known, live: &'a Live) -> Option<FailingCall<'a>> {
    let answer = live.ask_answer.as_ref().or(known.ask_stuck.as_ref())?;
    let ask = known.plan.as_ref().filter(|_| known.decision.is_none())?.terms.ask.as_ref()?;
    let kind = match known.ask_stuck {
        Some(_) => ConcernKind::Stuck,
        None => (live.asks > FAILED_CALLS_MIN).then_some(ConcernKind::Retrying)?,
    };
    Some((kind, &ask.resource, answer))
}

impl Trouble {
    /// The resource; `None` for a wait, which has none.
    fn resource(&self) -> Option<String> {
        Some(self.resource.clone()).filter(|resource| !resource.is_empty())
    }

    /// The filter that selects the transactions with this trouble.
    fn filter(&self) -> wire::ListFilter {
        let state = match self.kind {
            ConcernKind::Mixed => "mixed",
            ConcernKind::Stuck => "stuck",
            _ => "retrying",
        };
        wire::ListFilter {
            state: Some(state.into()),
            resource: self.resource(),
            error: Some(self.error.clone()),
            ..wire::ListFilter::default()
        }
    }
}
