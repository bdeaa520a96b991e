//! Removes runs that only wait from memory (they "sleep"), and wakes them as after a restart.
//!
//! So a million waiting runs cost only a gid and a timer each. A start need not read their records
//! before the node is ready, because the log's labels tell which runs sleep. `Runs::open` installs
//! the hooks that the partition calls, and `lifecycle` loads the sleeping runs after a start or a
//! move.
//!
//! A run whose call is queued or paused leaves memory too. It is only evicted, and wakes without a
//! restart, so it keeps its count of attempts, its elapsed time, and whether a call may have
//! arrived.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use handfast_core::{
    id::RunId,
    share::Blocks,
    transaction::{Activity, Input, Known, Live, Timer, Transaction},
};
use handfast_log::{Line, LogError, NodeLog, Position};
use handfast_node_base::platform::partition_host::Partition;
use handfast_runtime::{Armed, NotTaken};

use super::{Runs, backlog::read_progress_times, loss::Loss, table::RunTable};
use crate::{
    model::{Rejected, marked_run},
    telemetry::Troubles,
};

/// A shorter wait is not worth a restart of the machine.
const SLEEP_MS_MIN: u64 = 5_000;
/// So many sleeping runs are loaded before the node is ready, so that most nodes know all by then.
const LOADED_FIRST: usize = 2_048;
/// How many of the others are loaded in one turn.
const LOADED_AT_ONCE: usize = 256;
/// The wait before the partition is asked again.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(5);
/// An input that changes nothing, because no run has this id.
const NO_OP_TIMER: Timer = Timer::Deadline(RunId { epoch: 0, number: 0 });

/// The part of a [`Line`] that a start needs. A backlog may have millions.
#[derive(Clone)]
pub(super) struct OpenStream {
    pub(super) gid: Arc<str>,
    pub(super) last_position: Position,
    pub(super) changed_at_ms: u64,
    pub(super) has_failed: bool,
    decided_run: Option<RunId>,
}

impl From<Line> for OpenStream {
    fn from(line: Line) -> Self {
        let is_decided = matches!(&*line.state, "deciding" | "committing" | "aborting");
        Self {
            decided_run: marked_run(&line.label).filter(|_| is_decided),
            has_failed: line.label.split(' ').any(|word| word == Known::FAILED),
            gid: line.name.into(),
            last_position: line.last_position,
            changed_at_ms: line.changed_at_ms,
        }
    }
}

/// The open transactions of a log.
pub(crate) struct UnfinishedTransactions {
    /// The transactions to load now.
    pub(super) first: Vec<OpenStream>,
    pub(crate) later: SleepingGids,
}

/// The sleeping transactions that are still to be loaded.
pub(crate) struct SleepingGids {
    /// The latest to wake first. Queued runs and those with slots wake soonest, because none may
    /// begin before all are known.
    pub(crate) gids: Vec<Arc<str>>,
    /// How many of `gids` wake after all queued runs; `None` if there are no queued runs.
    after_queued: Option<usize>,
}

impl UnfinishedTransactions {
    /// Reads the labels, and adds the runs that sleep to `table`. [`load`] must follow.
    pub(crate) fn read(
        visit_open: impl FnOnce(&mut dyn FnMut(Line)) -> Result<(), LogError>,
        table: &RunTable,
        loss: &Loss,
    ) -> Result<Self, LogError> {
        table.loading.fetch_add(1, Ordering::AcqRel);
        let mut first = Vec::new();
        let mut asleep = Vec::new();
        let mut has_queued = false;
        visit_open(&mut |line| {
            has_queued |= is_in_line(&line);
            match (marked_run(&line.label), asleep_until(&line)) {
                (Some(run), Some(until_ms)) if !loss.holds(&line.name, run) => {
                    asleep.push((until_ms, run, Arc::<str>::from(line.name)));
                }
                _ => first.push(OpenStream::from(line)),
            }
        })?;
        table.loading_queued.fetch_add(has_queued.into(), Ordering::AcqRel);
        first.sort_unstable_by_key(|stream| stream.last_position);
        asleep.sort_unstable_by_key(|(until_ms, run, _)| std::cmp::Reverse((*until_ms, *run)));
        table.insert_asleep(asleep.iter().map(|(_, run, gid)| (*run, Arc::clone(gid), None)));
        let gids = asleep.iter().map(|(.., gid)| Arc::clone(gid)).collect();
        let after_queued = has_queued.then(|| asleep.partition_point(|(until, ..)| *until > 0));
        Ok(Self { first, later: SleepingGids { gids, after_queued } })
    }

    /// The streams to load before the node is ready.
    pub(crate) fn take_first(&mut self) -> Vec<Arc<str>> {
        let later = &mut self.later.gids;
        let soonest = later.drain(later.len().saturating_sub(LOADED_FIRST)..).rev();
        self.first.iter().map(|stream| Arc::clone(&stream.gid)).chain(soonest).collect()
    }

    /// Restores the times since which the transactions of an earlier process have been failing or
    /// in doubt. The records of failing runs are read, because each recorded failure would
    /// otherwise make its run seem new.
    pub(crate) fn date(
        &self,
        of: Blocks,
        log: &mut dyn NodeLog,
        table: &RunTable,
        troubles: &Troubles,
    ) -> Result<(), LogError> {
        let streams = || self.first.iter().filter(|stream| of.holds(&stream.gid));
        let failed = Vec::from_iter(streams().filter(|stream| stream.has_failed).cloned());
        let times = read_progress_times(log, &failed)?;
        let others = streams().filter(|it| !it.has_failed).map(|it| (it, it.changed_at_ms));
        for (stream, since_ms) in failed.iter().zip(times).chain(others) {
            troubles.date(&stream.gid, since_ms);
            if let Some(run) = stream.decided_run {
                table.began(run, since_ms);
            }
        }
        Ok(())
    }
}

/// When a sleeping run must be loaded.
fn asleep_until(line: &Line) -> Option<u64> {
    let until_ms = line.label.split(' ').find_map(|word| word.strip_prefix(Known::ASLEEP))?;
    if is_in_line(line) { Some(0) } else { until_ms.parse().ok() }
}

/// Whether the run is queued, or may have a slot that a queued one waits for.
fn is_in_line(line: &Line) -> bool {
    line.state == Known::QUEUED || line.label.split(' ').any(|word| word == Known::KEYED)
}

/// Follows which runs of a partition wait, and lets them sleep.
pub(crate) fn watch(runs: &Arc<Runs>, partition: &mut Partition<Transaction>) {
    let [for_change, for_evict, for_wake] = [(); 3].map(|()| Arc::clone(runs));
    partition.on_change(Arc::new(move |_, saved, live, is_evicted| {
        let Some(known) = &saved.known else { return };
        if known.only_waits() {
            for_change.table.rests(known.run);
        } else if live.progress.iter().any(|branch| branch.activity == Activity::Waiting)
            && (is_evicted || is_queued_or_paused(known, live))
            && known.may_sleep(live)
        {
            for_change.table.count_as_waiting(known.run);
        }
    }));
    partition.on_evict(Arc::new(move |gid, saved, live| {
        let Some(known) = &saved.known else { return false };
        let useless = for_evict.fall_asleep(gid, known, live);
        let will_restart = useless.is_some();
        let useless = useless.or_else(|| for_evict.sleep_evicted(gid, known, live));
        useless.into_iter().flatten().for_each(|armed| for_evict.driver.disarm(armed));
        will_restart
    }));
    partition.on_wake(Arc::new(move |_, saved, _| {
        if let Some(armed) = saved.known.as_ref().and_then(|known| for_wake.table.wake(known.run)) {
            for_wake.driver.disarm(armed);
        }
    }));
}

fn is_queued_or_paused(known: &Known, live: &Live) -> bool {
    (0..).take(known.branches.len()).any(|at| live.queued(at).is_some() || known.is_paused(at))
}

/// Wakes each run once, the earliest first: that arms its timer, and counts it.
pub(crate) async fn load(
    runs: Arc<Runs>,
    SleepingGids { mut gids, mut after_queued }: SleepingGids,
) {
    while !gids.is_empty() || after_queued.is_some() {
        for gid in gids.drain(gids.len().saturating_sub(LOADED_AT_ONCE)..).rev() {
            runs.send(&gid, Input::Fired(NO_OP_TIMER));
        }
        if runs.after_turn(|| ()).await.is_err() {
            return;
        }
        if after_queued.take_if(|others| gids.len() <= *others).is_some() {
            // The changes of a turn are noted only after its jobs.
            _ = runs.after_turn(|| ()).await;
            runs.table.loading_queued.fetch_sub(1, Ordering::AcqRel);
        }
    }
    runs.table.loading.fetch_sub(1, Ordering::AcqRel);
}

impl Runs {
    /// Makes the partition show a run to its watchers again at this time.
    pub(crate) fn wake_at(&self, gid: &Arc<str>, at_ms: u64) -> Armed {
        self.driver.arm_at(at_ms, Arc::clone(gid), NO_OP_TIMER)
    }

    /// As [`Runs::wake_at`], but not before the outbox tables are read up to that time.
    pub(crate) fn wake_after_outboxes(&self, gid: &Arc<str>, at_ms: u64) -> Armed {
        self.driver.arm_after_reads(at_ms, Arc::clone(gid), NO_OP_TIMER)
    }

    /// Lets a run sleep, and returns the timers to disarm; `None` if a restart would lose
    /// something, or comes too soon.
    fn fall_asleep(&self, gid: &str, known: &Known, live: &Live) -> Option<Vec<Armed>> {
        let until_ms = known.asleep_until()?;
        let has_caller = !live.waiters.is_empty()
            || !live.adders.is_empty()
            || live.voting.as_ref().is_some_and(|voting| voting.hold || voting.open);
        let is_long = until_ms > self.now_ms().saturating_add(SLEEP_MS_MIN);
        let may_sleep = is_long && !has_caller;
        (may_sleep && !self.loss.holds(gid, known.run)).then_some(())?;
        self.table
            .fall_asleep(known.run, until_ms)
            .inspect(|_| self.telemetry.spans().forget(known.run))
    }

    /// Shrinks the entry of an evicted run that waits for a queue or an operator. Returns the
    /// timers to disarm.
    fn sleep_evicted(&self, gid: &str, known: &Known, live: &Live) -> Option<Vec<Armed>> {
        let may_sleep = is_queued_or_paused(known, live) && known.may_sleep(live);
        (may_sleep && !self.loss.holds(gid, known.run)).then_some(())?;
        self.table
            .sleep_evicted(known.run, known.decision.is_some())
            .inspect(|_| self.telemetry.spans().forget(known.run))
    }

    /// Runs `job` on the partition's thread after the next turn. Waits for room in its queue.
    async fn after_turn<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Clone + Send + 'static,
    ) -> Result<T, NotTaken> {
        loop {
            let job = job.clone();
            match self.driver.ask(move |_| job()).await {
                Err(NotTaken::Full) => tokio::time::sleep(ASK_AGAIN_AFTER).await,
                done => return done,
            }
        }
    }

    /// Returns whether [`load`] has ended in time.
    pub(crate) async fn wait_until_loaded(&self, within: Duration) -> bool {
        let loaded = async {
            while self.table.loading.load(Ordering::Acquire) > 0 {
                tokio::time::sleep(ASK_AGAIN_AFTER).await;
            }
        };
        tokio::time::timeout(within, loaded).await.is_ok()
    }

    /// Moves the clock forward, and returns its time. The timers that become due wait for
    /// [`Runs::fire_timers`], at most for `hold`.
    pub(crate) async fn skip(self: &Arc<Self>, ms: u64, hold: Duration) -> Result<u64, Rejected> {
        // Inputs that came before must arm their timers by the old time.
        self.ask_unless_store_is_down(|_| ()).await?;
        // So must the rows of outbox tables, and the skipped time has no rows.
        let is_read = ms > 0 && self.has_read_outboxes().await;
        self.driver.hold_timers(hold);
        self.driver.skip(ms);
        if is_read {
            self.note_outboxes_read(self.now_ms());
        }
        Ok(self.now_ms())
    }

    /// Returns the clock's time when the timers that are due have fired.
    pub(crate) async fn fire_timers(self: &Arc<Self>) -> Result<u64, Rejected> {
        self.driver.hold_timers(Duration::ZERO);
        let for_job = Arc::clone(self);
        let is_done =
            move || for_job.table.loading.load(Ordering::Acquire) == 0 && !for_job.driver.has_due();
        while !self.after_turn(is_done.clone()).await? {
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
        Ok(self.now_ms())
    }
}
