//! The part of the run table that deals with waiting runs. A sleeping run, whose machine has left
//! memory, keeps only a small entry with the facts that its records cannot tell, because there may
//! be millions of them. A run that has waited counts against `waiting_max` instead of `open_max`,
//! so that waits do not keep new transactions out. `runs::sleep` calls this when the partition
//! evicts or wakes a machine.

use std::{
    collections::BTreeMap,
    num::NonZeroU32,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use handfast_core::id::RunId;
use handfast_runtime::{Armed, now_ms};

use super::{ArmedTimer, OpenRun, RunTable, TimerKind};
use crate::telemetry::Outcome;

/// A run whose machine is not in memory.
pub(super) struct Sleeper {
    pub(super) gid: Arc<str>,
    kind: SleepKind,
    timer: Option<Armed>,
    /// When its work began, in seconds since 1970. A backlog ages, but a wait does not.
    since_s: Option<NonZeroU32>,
    is_measured: bool,
    may_queue: bool,
    pub(super) decided: Option<Outcome>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SleepKind {
    /// It was not loaded since the start, and has no timer.
    Unread,
    /// It keeps its earliest timer. The restart that wakes it arms them all again.
    Restarting,
    /// It keeps the timer of its deadline, which nothing arms again.
    Evicted,
}

impl Sleeper {
    fn of(open: OpenRun, kind: SleepKind, timer: Option<Armed>) -> Self {
        let is_measured = open.is_measured();
        let OpenRun { gid, may_queue, decided, .. } = open;
        Self { gid, kind, timer, since_s: None, is_measured, may_queue, decided }
    }

    pub(super) fn is_unread(&self) -> bool {
        self.kind == SleepKind::Unread
    }

    pub(super) fn deadline(&self) -> Option<Armed> {
        self.timer.filter(|_| self.kind == SleepKind::Evicted)
    }
}

/// Rounds to the nearest second, so that a time does not drift when its run sleeps many times.
fn whole_seconds(at_ms: u64) -> Option<NonZeroU32> {
    NonZeroU32::new((at_ms.saturating_add(500) / 1_000).try_into().ok()?)
}

impl RunTable {
    /// Whether another transaction that can wait may begin.
    pub(crate) fn has_room_to_wait(&self) -> bool {
        self.waited() < self.waiting_max
    }

    /// Whether a queued run may be unknown, after a start or a move.
    pub(crate) fn has_unread_queued_runs(&self) -> bool {
        self.loading_queued.load(Ordering::Acquire) > 0
    }

    /// Whether half of `open_max` is taken.
    pub(crate) fn is_half_full(&self) -> bool {
        let table = self.lock();
        2 * (table.awake.len() - table.waited) >= self.open_max
    }

    /// How many open runs wait, or have waited.
    pub(crate) fn waited(&self) -> usize {
        let table = self.lock();
        table.asleep.len() + table.waited
    }

    /// How many open runs do not sleep.
    pub(crate) fn awake(&self) -> usize {
        self.lock().awake.len()
    }

    /// As [`Self::is_taken_over`], but also for a run that sleeps.
    pub(crate) fn has_begun_elsewhere(&self, run: RunId) -> bool {
        let table = self.lock();
        table.awake.get(&run).is_some_and(|open| !open.is_ours)
            || table.asleep.get(&run).is_some_and(|sleeper| !sleeper.is_measured)
    }

    /// Notes that a run does nothing but wait. It leaves `open_max` for good, so that timers which
    /// fire together cannot keep new transactions out.
    pub(crate) fn rests(&self, run: RunId) {
        let table = &mut *self.lock();
        if let Some(open) = table.awake.get_mut(&run) {
            table.waited += usize::from(!open.has_waited);
            (open.has_waited, open.rests) = (true, true);
            // A queued run rests before it has done anything.
            open.has_begun = true;
        }
    }

    /// Moves a run whose call must wait from `open_max` to `waiting_max`, for good.
    pub(crate) fn count_as_waiting(&self, run: RunId) {
        let table = &mut *self.lock();
        if let Some(open) = table.awake.get_mut(&run) {
            table.waited += usize::from(!open.has_waited);
            open.has_waited = true;
            open.works();
        }
    }

    /// Adds runs that began before this process, and are not loaded. A run that has work to do
    /// comes with the time of its last change, in ms since 1970.
    pub(crate) fn insert_asleep(&self, all: impl Iterator<Item = (RunId, Arc<str>, Option<u64>)>) {
        let sleeper = |gid, since_ms: Option<u64>| Sleeper {
            gid,
            kind: SleepKind::Unread,
            timer: None,
            since_s: since_ms.and_then(whole_seconds),
            is_measured: false,
            may_queue: true,
            decided: None,
        };
        // Built at once, a tree is full. One by one, its nodes would be half empty.
        let mut all: BTreeMap<_, _> =
            all.map(|(run, gid, since_ms)| (run, sleeper(gid, since_ms))).collect();
        let mut table = self.lock();
        table.unread += all.len();
        table.asleep.append(&mut all);
    }

    /// Lets a run sleep until `until_ms`, or `u64::MAX` if no time ends its wait. Returns the
    /// timers to disarm; `None` if it cannot sleep, since no timer would wake it.
    pub(crate) fn fall_asleep(&self, run: RunId, until_ms: u64) -> Option<Vec<Armed>> {
        let mut table = self.lock();
        let timer = table.awake.get(&run)?.timers().find(|it| it.at_ms() == Some(until_ms));
        if timer.is_none() && until_ms != u64::MAX {
            return None;
        }
        let open = table.remove(run)?;
        let others = open.timers().filter(|armed| Some(*armed) != timer).collect();
        table.asleep.insert(run, Sleeper::of(open, SleepKind::Restarting, timer));
        Some(others)
    }

    /// Lets an evicted run sleep. Returns the timers to disarm; `None` if it needs another timer
    /// than that of its deadline. A timer that is due already still fires, and wakes it.
    pub(crate) fn sleep_evicted(&self, run: RunId, is_decided: bool) -> Option<Vec<Armed>> {
        let mut table = self.lock();
        let mut deadline = None;
        let mut useless = Vec::new();
        for kept in &table.awake.get(&run)?.timers {
            match kept.what {
                TimerKind::Deadline | TimerKind::Votes if is_decided => useless.push(kept.armed),
                TimerKind::Deadline if kept.awaited.is_none() => deadline = Some(kept.armed),
                _ if kept.armed.left_on(&self.clock).is_zero() => {}
                _ => return None,
            }
        }
        let open = table.remove(run)?;
        let took_ms = open.took().as_millis().try_into().unwrap_or(u64::MAX);
        let since_s = whole_seconds(now_ms().saturating_sub(took_ms));
        let sleeper = Sleeper { since_s, ..Sleeper::of(open, SleepKind::Evicted, deadline) };
        table.asleep.insert(run, sleeper);
        Some(useless)
    }

    /// Gives a run that slept its full entry back. Returns the timer to disarm.
    pub(crate) fn wake(&self, run: RunId) -> Option<Armed> {
        let mut table = self.lock();
        let sleeper = table.asleep.remove(&run)?;
        table.unread -= usize::from(sleeper.is_unread());
        let deadline = sleeper.deadline();
        let Sleeper { gid, timer, since_s, is_measured, may_queue, decided, .. } = sleeper;
        let mut open =
            OpenRun { has_begun: true, has_waited: true, ..OpenRun::new(gid, is_measured) };
        if let Some(armed) = deadline {
            open.keep_timer(ArmedTimer { what: TimerKind::Deadline, armed, awaited: None });
        }
        if let Some(since_s) = since_s {
            let age_ms = now_ms().saturating_sub(u64::from(since_s.get()) * 1_000);
            open.since =
                open.since.checked_sub(Duration::from_millis(age_ms)).unwrap_or(open.since);
        }
        table.awake.insert(run, OpenRun { may_queue, decided, ..open });
        table.waited += 1;
        timer.filter(|_| deadline.is_none())
    }
}
