//! The table of open runs: for each run id its gid, its timers, its latest calls and its decision.
//! These facts are not in the log or in the machine, but they are needed to disarm timers, to show
//! progress, and to tell an active run's branch from an orphan. The table also gives out run ids,
//! and enforces `open_max`. `api` adds runs, `execution` updates them, and `recovery` reads them.
//!
//! There may be hundreds of thousands of runs, so each entry is small. Sleeping runs, whose
//! machines have left memory, may be millions, and have a map of their own that no regular task
//! walks.

mod asleep;

use std::{
    collections::{BTreeMap, HashMap},
    ops::Bound,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use foldhash::fast::RandomState;
use handfast_core::share::runs_skipped_by;
use handfast_core::{
    id::RunId,
    share::Blocks,
    transaction::{Index, Timer},
};
use handfast_log::NodeLog;
use handfast_node_base::platform::{cluster::ownership::Ownership, partition_host};
use handfast_runtime::{Armed, Clock};
use parking_lot::{Mutex, MutexGuard};

use self::asleep::Sleeper;
use super::RunsSettings;
use crate::{
    model::{Attempt, Attempts, Begin, CallKind},
    telemetry::Outcome,
};

/// Open runs. Bounded: with `open_max` of them that never waited, a new one is refused.
pub(crate) struct RunTable {
    /// The epoch of this start of the node.
    pub(crate) epoch: u32,
    /// The numbers of its runs begin after this one.
    pub(crate) first_number: u64,
    last: AtomicU64,
    open_max: usize,
    waiting_max: usize,
    pub(crate) clock: Clock,
    /// How many loads of sleeping runs have not armed all timers yet: that of the start, and those
    /// of blocks that were taken.
    pub(crate) loading: AtomicUsize,
    /// How many of these loads have not read all their queued runs yet.
    pub(super) loading_queued: AtomicUsize,
    table: Mutex<Table>,
}

/// No run is in both maps.
#[derive(Default)]
struct Table {
    awake: HashMap<RunId, OpenRun, RandomState>,
    /// How many of `awake` have waited.
    waited: usize,
    asleep: BTreeMap<RunId, Sleeper>,
    /// How many of `asleep` were not read since the start.
    unread: usize,
}

impl Table {
    fn remove(&mut self, run: RunId) -> Option<OpenRun> {
        let open = self.awake.remove(&run)?;
        self.waited -= usize::from(open.has_waited);
        Some(open)
    }
}

/// What this process knows of a run.
pub(crate) struct OpenRun {
    gid: Arc<str>,
    /// When the run began, or its last wait ended. Time spent waiting counts neither as slow nor as
    /// in doubt.
    since: Instant,
    /// The run was created by this process. If the request repeats a known gid, it never begins.
    is_ours: bool,
    has_begun: bool,
    has_waited: bool,
    /// It does nothing but wait.
    rests: bool,
    /// False if it only calls services, and so never has a ticket in the queue of admission.
    may_queue: bool,
    /// Whether its request asked for serializable isolation. After a restart, only the plan has
    /// this.
    is_serializable: bool,
    decided: Option<Outcome>,
    /// The timers that may still run, at most one of each kind.
    timers: Box<[ArmedTimer]>,
    attempts: Attempts,
}

/// A timer that is kept so that it can be disarmed when its run ends.
struct ArmedTimer {
    what: TimerKind,
    armed: Armed,
    /// The resource that is called again when the timer expires.
    awaited: Option<ResourceIndex>,
}

/// A timer without its run, which is the key of the entry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TimerKind {
    Votes,
    Retry(Index),
    Lead,
    Deadline,
    Due(Index),
}

impl From<Timer> for TimerKind {
    fn from(timer: Timer) -> Self {
        match timer {
            Timer::Votes(_) => Self::Votes,
            Timer::Retry(_, branch) => Self::Retry(branch),
            Timer::Lead(_) => Self::Lead,
            Timer::Deadline(_) | Timer::ExtendedDeadline(..) => Self::Deadline,
            Timer::Due(_, branch, _) => Self::Due(branch),
        }
    }
}

impl TimerKind {
    /// The timer, if it is one that can end in a call of a resource.
    fn of(self, run: RunId) -> Option<Timer> {
        match self {
            Self::Retry(branch) => Some(Timer::Retry(run, branch)),
            Self::Deadline => Some(Timer::Deadline(run)),
            Self::Votes | Self::Lead | Self::Due(_) => None,
        }
    }
}

impl OpenRun {
    fn new(gid: Arc<str>, is_ours: bool) -> Self {
        Self {
            gid,
            since: Instant::now(),
            is_ours,
            has_begun: false,
            has_waited: false,
            rests: false,
            may_queue: true,
            is_serializable: false,
            decided: None,
            timers: Box::default(),
            attempts: Attempts::default(),
        }
    }

    /// Whether it began in this process, so that its duration is known.
    pub(crate) fn is_measured(&self) -> bool {
        self.is_ours && self.has_begun
    }

    pub(crate) fn may_queue(&self) -> bool {
        self.may_queue
    }

    /// The decision, once a branch was told.
    pub(crate) fn decided(&self) -> Option<Outcome> {
        self.decided
    }

    /// The time since the run began or its last wait ended; zero while it only waits.
    pub(crate) fn took(&self) -> Duration {
        if self.rests { Duration::ZERO } else { self.since.elapsed() }
    }

    /// Notes that the run has work to do, which ends its wait.
    fn works(&mut self) {
        self.has_begun = true;
        if std::mem::take(&mut self.rests) {
            self.since = Instant::now();
        }
    }

    /// The timers that were not disarmed.
    pub(crate) fn timers(&self) -> impl Iterator<Item = Armed> {
        self.timers.iter().map(|kept| kept.armed)
    }

    fn keep_timer(&mut self, timer: ArmedTimer) -> Option<Armed> {
        if let Some(kept) = self.timers.iter_mut().find(|kept| kept.what == timer.what) {
            return Some(std::mem::replace(kept, timer).armed);
        }
        let mut timers = std::mem::take(&mut self.timers).into_vec();
        timers.reserve_exact(1);
        timers.push(timer);
        self.timers = timers.into();
        None
    }
}

impl RunTable {
    pub(super) fn new(log: &dyn NodeLog, settings: &RunsSettings, of: &Ownership) -> Self {
        let RunsSettings { open_max, waiting_max, first_number, .. } = *settings;
        let (epoch, first_number) = (log.epoch(), first_number + runs_skipped_by(log.id()));
        let last = AtomicU64::new(first_number / RunId::RESERVED);
        let clock = partition_host::clock_of(of);
        let (loading, loading_queued, table) = Default::default();
        Self {
            epoch,
            first_number,
            last,
            open_max,
            waiting_max,
            clock,
            loading,
            loading_queued,
            table,
        }
    }

    /// Creates a run, for a request or for the node itself; `None` if too many are open.
    pub(crate) fn begin(&self, gid: &Arc<str>, begin: Option<&Begin>) -> Option<RunId> {
        let [may_queue, is_serializable] =
            [Begin::may_queue, Begin::is_serializable].map(|is| begin.is_some_and(is));
        let count = self.last.fetch_add(1, Ordering::Relaxed) + 1;
        let run = RunId { epoch: self.epoch, number: count * RunId::RESERVED };
        let mut table = self.lock();
        if table.awake.len() - table.waited >= self.open_max {
            return None;
        }
        table.awake.insert(
            run,
            OpenRun { may_queue, is_serializable, ..OpenRun::new(Arc::clone(gid), true) },
        );
        Some(run)
    }

    /// Moves the entry of a run to `next`, under which its transaction continues.
    pub(crate) fn again(&self, run: RunId, next: RunId) {
        let all = &mut self.lock().awake;
        if let Some(open) = all.remove(&run) {
            all.insert(next, open);
        }
    }

    /// When an open transaction began. If it is older than this process: when it was decided, or
    /// else when this process started.
    pub(crate) fn since(&self, run: RunId) -> Option<Instant> {
        self.lock().awake.get(&run).map(|open| open.since)
    }

    /// The highest run id that this start of the node can have used until now.
    pub(crate) fn last(&self) -> RunId {
        let count = self.last.load(Ordering::Relaxed);
        RunId { epoch: self.epoch, number: (count + 1) * RunId::RESERVED - 1 }
    }

    /// Adds a run that began before this process.
    pub(crate) fn insert(&self, run: RunId, gid: Arc<str>) {
        self.wake(run);
        self.lock().awake.entry(run).or_insert_with(|| OpenRun::new(gid, false));
    }

    /// Adds a leased run whose machine has just begun it. Returns false if it is here already.
    pub(crate) fn adopt(&self, run: RunId, gid: &Arc<str>) -> bool {
        let mut table = self.lock();
        let is_new = !table.awake.contains_key(&run) && !table.asleep.contains_key(&run);
        if is_new {
            let open = OpenRun { has_begun: true, ..OpenRun::new(Arc::clone(gid), true) };
            table.awake.insert(run, open);
        }
        is_new
    }

    /// Sets when a run from before this process was decided, in ms since 1970.
    pub(crate) fn began(&self, run: RunId, at_ms: u64) {
        let age = Duration::from_millis(self.clock.now_ms().saturating_sub(at_ms));
        if let Some(open) = self.lock().awake.get_mut(&run) {
            open.since = open.since.checked_sub(age).unwrap_or(open.since);
        }
    }

    /// The age of the oldest decided run that waits to call a resource again, in ms.
    pub(crate) fn oldest_decided_retry_ms(&self, resource: ResourceIndex) -> Option<u64> {
        let open = &self.lock().awake;
        let told = open.values().filter(|open| {
            open.decided.is_some() && open.timers.iter().any(|kept| kept.awaited == Some(resource))
        });
        told.map(|open| open.took().as_millis().try_into().unwrap_or(u64::MAX)).max()
    }

    /// Reopens a finished run, because a branch of it has ended otherwise.
    pub(crate) fn open_again(&self, run: RunId, gid: &Arc<str>) {
        self.lock().awake.entry(run).or_insert_with(|| OpenRun::new(Arc::clone(gid), false));
    }

    pub(crate) fn gid(&self, run: RunId) -> Option<Arc<str>> {
        let table = self.lock();
        let awake = table.awake.get(&run).map(|open| &open.gid);
        awake.or_else(|| Some(&table.asleep.get(&run)?.gid)).cloned()
    }

    /// Keeps a run's timer, to disarm it when the run ends. Returns a timer that must be disarmed
    /// now: the one that was replaced, or the new one if the run is over.
    pub(crate) fn keep_timer(
        &self,
        run: RunId,
        timer: Timer,
        armed: Armed,
        awaited: Option<ResourceIndex>,
    ) -> Option<Armed> {
        match self.lock().awake.get_mut(&run) {
            Some(open) => {
                open.works();
                open.keep_timer(ArmedTimer { what: timer.into(), armed, awaited })
            }
            None => Some(armed),
        }
    }

    /// Everything that waits for a resource: the gids, and the timers that end the waits.
    pub(crate) fn waiting_for(&self, resource: ResourceIndex) -> Vec<(Arc<str>, Timer)> {
        let is_for = |kept: &&ArmedTimer| {
            kept.awaited == Some(resource) && !kept.armed.left_on(&self.clock).is_zero()
        };
        let open = &self.lock().awake;
        let waiting = open.iter().flat_map(|(run, open)| {
            let timers = open.timers.iter().filter(is_for);
            timers.filter_map(|kept| Some((Arc::clone(&open.gid), kept.what.of(*run)?)))
        });
        waiting.collect()
    }

    /// Notes that the decision is being sent to the branches. Returns how long it took to decide,
    /// but only the first time, and only for a run that began in this process; and whether the run
    /// may have a ticket in the queue of admission.
    pub(crate) fn decided(&self, run: RunId, outcome: Outcome) -> (Option<Duration>, bool) {
        let open = &mut self.lock().awake;
        let Some(open) = open.get_mut(&run) else { return (None, true) };
        let is_first = open.decided.replace(outcome).is_none();
        ((is_first && open.is_measured()).then(|| open.took()), open.may_queue)
    }

    /// Whether a run that began in this process is serializable.
    pub(crate) fn is_serializable(&self, run: RunId) -> bool {
        self.lock().awake.get(&run).is_some_and(|open| open.is_serializable)
    }

    /// Whether the run is over, or its decision has left.
    pub(crate) fn is_decided(&self, run: RunId) -> bool {
        let table = self.lock();
        let awake = table.awake.get(&run).map(|open| open.decided);
        awake.or_else(|| Some(table.asleep.get(&run)?.decided)).is_none_or(|it| it.is_some())
    }

    /// Notes a call to a branch.
    pub(crate) fn asked(&self, run: RunId, branch: Index, call: CallKind) {
        let all = &mut self.lock().awake;
        let count = all.len();
        if let Some(open) = all.get_mut(&run) {
            open.works();
            open.attempts.asked(branch, call, count, handfast_runtime::now_ms());
        }
    }

    /// Notes that a branch answered, or that the call was given up. `fault` says why it was not a
    /// success.
    pub(crate) fn answered(
        &self,
        run: RunId,
        branch: Index,
        call: CallKind,
        took: Duration,
        fault: Option<&str>,
    ) {
        if let Some(open) = self.lock().awake.get_mut(&run) {
            if fault.is_none() {
                // The branch does not wait for its resource any more.
                let of_branch = |kept: &&mut ArmedTimer| kept.what == TimerKind::Retry(branch);
                open.timers.iter_mut().filter(of_branch).for_each(|kept| kept.awaited = None);
            }
            open.attempts.answered(branch, call, took, fault);
        }
    }

    pub(crate) fn note_status(&self, run: RunId, branch: Index, status: u16) {
        if let Some(open) = self.lock().awake.get_mut(&run) {
            open.attempts.note_status(branch, status);
        }
    }

    /// The kind and the HTTP status of a branch's last call, if that has failed.
    pub(crate) fn last_status(&self, run: RunId, branch: Index) -> Option<(CallKind, u16)> {
        self.lock().awake.get(&run)?.attempts.last_status(branch)
    }

    /// Whether so many runs wait to call a resource again that they are a backlog.
    pub(crate) fn is_backlog(&self, resource: ResourceIndex) -> bool {
        let waits = |open: &&OpenRun| open.timers.iter().any(|kept| kept.awaited == Some(resource));
        self.lock().awake.values().filter(waits).nth(self.backlog_min()).is_some()
    }

    /// If more calls than this wait for one resource, they are a backlog.
    pub(crate) fn backlog_min(&self) -> usize {
        self.open_max / 64
    }

    /// The latest calls, oldest first; empty if the run is not open.
    pub(crate) fn attempts(&self, run: RunId) -> Vec<Attempt> {
        self.lock().awake.get(&run).map(|open| open.attempts.all()).unwrap_or_default()
    }

    /// [`RunTable::since`] in ms since 1970.
    pub(crate) fn since_ms(&self, run: RunId) -> Option<u64> {
        let took_ms = self.lock().awake.get(&run)?.took().as_millis();
        Some(self.clock.now_ms().saturating_sub(u64::try_from(took_ms).ok()?))
    }

    /// When a timer of a run expires, in ms since 1970; `None` if it does not run.
    pub(crate) fn due_ms(&self, run: RunId, wanted: Timer) -> Option<u64> {
        let table = self.lock();
        let armed = match table.awake.get(&run) {
            Some(open) => open.timers.iter().find(|kept| kept.what == wanted.into())?.armed,
            None if wanted == Timer::Deadline(run) => table.asleep.get(&run)?.deadline()?,
            None => return None,
        };
        let left_ms = u64::try_from(armed.left_on(&self.clock).as_millis()).ok()?;
        (left_ms > 0).then(|| self.clock.now_ms() + left_ms)
    }

    /// Whether a run is awake here, and an earlier process or another share has worked on it.
    pub(crate) fn is_taken_over(&self, run: RunId) -> bool {
        self.lock().awake.get(&run).is_some_and(|open| !open.is_ours)
    }

    /// The lowest ids of open runs above `after`, in rising order.
    pub(crate) fn open_after(&self, after: Option<RunId>, most: usize) -> Vec<RunId> {
        let table = self.lock();
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let asleep = table.asleep.range((from, Bound::Unbounded)).map(|(run, _)| run).take(most);
        let awake = table.awake.keys().filter(|run| Some(**run) > after);
        let mut runs = Vec::from_iter(awake.chain(asleep).copied());
        drop(table);
        runs.sort_unstable();
        runs.truncate(most);
        runs
    }

    /// Forgets a run.
    pub(crate) fn remove(&self, run: RunId) -> Option<OpenRun> {
        self.lock().remove(run)
    }

    /// Forgets the runs of these blocks, and returns them. The node's own runs have no gid, and
    /// stay.
    pub(crate) fn remove_blocks(&self, blocks: Blocks) -> Vec<(RunId, Arc<str>)> {
        let Table { awake, waited, asleep, unread } = &mut *self.lock();
        let mut gone = Vec::new();
        let goes = |gid: &str| !gid.is_empty() && blocks.holds(gid);
        for (run, open) in awake.extract_if(|_, open| goes(&open.gid)) {
            *waited -= usize::from(open.has_waited);
            gone.push((run, open.gid));
        }
        for (run, sleeper) in asleep.extract_if(.., |_, sleeper| goes(&sleeper.gid)) {
            *unread -= usize::from(sleeper.is_unread());
            gone.push((run, sleeper.gid));
        }
        gone
    }

    /// The number of open runs. Sleeping runs that were not read since the start are left out,
    /// because they would be counted as running.
    pub(crate) fn len(&self) -> usize {
        let table = self.lock();
        table.awake.len() + table.asleep.len() - table.unread
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }
}

/// The index of a resource among all of them. It takes less memory than the name.
pub(crate) type ResourceIndex = u16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_open_run_takes_little_memory() {
        let sizes = (size_of::<OpenRun>(), size_of::<ArmedTimer>());
        assert!(sizes.0 <= 72 && sizes.1 <= 32, "{sizes:?}");
        assert!(size_of::<Sleeper>() <= 40, "{}", size_of::<Sleeper>());
    }
}
