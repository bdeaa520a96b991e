//! Tells at which steps the open runs of sagas stand, so that operators can see where runs pile up.
//!
//! State machines in memory are inspected when `api` asks. An evicted machine could be inspected
//! only by reading the log, so its position is noted here before it leaves memory. Runs that only
//! wait are counted in `troubles/waiting.rs`, at less cost.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use foldhash::fast::RandomState;
use handfast_core::{
    limits::BRANCHES_MAX,
    transaction::{Activity, BranchState, Decision, Known, Live, Transaction},
};
use handfast_node_base::platform::partition_host::Partition;
use parking_lot::Mutex;

/// Most machines that are looked at between two turns.
const SLICE: usize = 2_000;

const _: () = assert!(BRANCHES_MAX <= u64::BITS as usize);

/// Where a run is. Each set of branches has a bit for each index.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct RunPosition {
    /// The saga, with its version: `order@3`.
    pub saga: Arc<str>,
    /// Whether it is decided to abort.
    pub undoes: bool,
    /// The branches that are called, or wait for their next call, and need no operator.
    pub at_work: u64,
    /// The branches that need an operator.
    pub stuck: u64,
    /// The branches that wait for a signal, a time or a reply.
    pub waiting: u64,
}

impl RunPosition {
    /// `None` unless it is an open run of a saga, and does more than wait.
    fn of(known: &Known, live: &Live, names: &mut HashSet<Arc<str>, RandomState>) -> Option<Self> {
        let saga = known.saga().filter(|_| !known.finished && !known.only_waits())?;
        let saga = names.get(saga).cloned().unwrap_or_else(|| {
            let new: Arc<str> = saga.into();
            names.insert(Arc::clone(&new));
            new
        });
        let (mut at_work, mut stuck, mut waiting) = (0, 0, 0);
        for at in (0..).take(known.branches.len()) {
            let is_called = !matches!(live.activity(at), Activity::Idle | Activity::Finished);
            if known.needs_operator(live, at).is_some() {
                stuck |= 1 << at;
            } else if known.waits(at).is_some() {
                waiting |= 1 << at;
            } else if is_called || known.branch_state(live, at) == BranchState::Working {
                at_work |= 1 << at;
            }
        }
        let undoes = matches!(known.decision, Some(Decision::Abort(_)));
        Some(Self { saga, undoes, at_work, stuck, waiting })
    }
}

/// The positions of the open runs that were evicted. Bounded by the number of open runs.
#[derive(Default)]
pub(crate) struct Positions(Mutex<Table>);

#[derive(Default)]
struct Table {
    runs: HashMap<Arc<str>, Arc<RunPosition>, RandomState>,
    /// The runs of a backlog all have the same position, which is stored once.
    distinct: HashSet<Arc<RunPosition>, RandomState>,
    /// Each version's name is stored once.
    names: HashSet<Arc<str>, RandomState>,
}

impl Positions {
    pub(crate) fn forget(&self, gid: &str) {
        self.0.lock().runs.remove(gid);
    }

    /// Notes a run that may have changed; `leaves` if it is evicted, or only waits. An entry stays
    /// while its run is back in memory, so that a count cannot miss it in both.
    pub(crate) fn note(&self, gid: &Arc<str>, known: &Known, live: &Live, leaves: bool) {
        if !(leaves || known.finished) || known.saga().is_none() {
            return;
        }
        let Table { runs, distinct, names } = &mut *self.0.lock();
        match RunPosition::of(known, live, names) {
            Some(position) => drop(runs.insert(Arc::clone(gid), intern(distinct, position))),
            None if runs.remove(gid).is_some() && runs.is_empty() => runs.shrink_to_fit(),
            None => {}
        }
    }

    /// The positions of the evicted runs. The table is copied first, so that the partition's thread
    /// waits only for that copy.
    pub(crate) fn evicted(&self) -> PositionsByGid {
        let runs = self.0.lock().runs.clone();
        runs.into_iter().map(|(gid, position)| (gid, RunPosition::clone(&position))).collect()
    }
}

/// Returns the one stored copy of a position, and drops unused copies when the set is full.
fn intern(
    distinct: &mut HashSet<Arc<RunPosition>, RandomState>,
    position: RunPosition,
) -> Arc<RunPosition> {
    if let Some(same) = distinct.get(&position) {
        return Arc::clone(same);
    }
    if distinct.len() == distinct.capacity() {
        distinct.retain(|other| Arc::strong_count(other) > 1);
        // The room keeps these searches rare.
        distinct.reserve(distinct.len());
    }
    let position = Arc::new(position);
    distinct.insert(Arc::clone(&position));
    position
}

/// Runs by gid.
pub(crate) type PositionsByGid = Vec<(Arc<str>, RunPosition)>;

/// The positions of one slice of the machines, from the gid `first` on, and the gid at which the
/// next slice begins.
pub(crate) fn in_memory(
    partition: &Partition<Transaction>,
    first: &str,
) -> (PositionsByGid, Option<Arc<str>>) {
    let mut machines = partition.machines_from(first);
    let mut names = HashSet::default();
    let found = machines.by_ref().take(SLICE).filter_map(|(gid, saved, live)| {
        Some((Arc::clone(gid), RunPosition::of(saved.known.as_ref()?, live, &mut names)?))
    });
    (found.collect(), machines.next().map(|(gid, ..)| Arc::clone(gid)))
}
