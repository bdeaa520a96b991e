//! The entries of runs that wait. One that sleeps keeps only what its records cannot tell.

use std::{collections::BTreeMap, sync::Arc};

use handfast_core::id::RunId;
use handfast_runtime::Armed;

use super::{OpenRun, RunTable};
use crate::coordinator::telemetry::Outcome;

/// A run whose machine is not in memory at all.
pub(super) struct Sleeper {
    pub(super) gid: Arc<str>,
    /// Its earliest timer. The restart that wakes it arms the others again.
    timer: Option<Armed>,
    pub(super) is_read: bool,
    is_measured: bool,
    may_queue: bool,
    pub(super) decided: Option<Outcome>,
}

impl RunTable {
    /// Whether another transaction that can wait may begin.
    pub(crate) fn has_room_to_wait(&self) -> bool {
        self.waited() < self.waiting_max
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
        }
    }

    /// Adds runs that began before this process, and are not loaded.
    pub(crate) fn insert_asleep(&self, all: impl Iterator<Item = (RunId, Arc<str>)>) {
        let sleeper = |gid| Sleeper {
            gid,
            timer: None,
            is_read: false,
            is_measured: false,
            may_queue: true,
            decided: None,
        };
        // Built at once, a tree is full. One by one, its nodes would be half empty.
        let mut all: BTreeMap<_, _> = all.map(|(run, gid)| (run, sleeper(gid))).collect();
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
        let (is_measured, OpenRun { gid, may_queue, decided, .. }) = (open.is_measured(), open);
        table
            .asleep
            .insert(run, Sleeper { gid, timer, is_read: true, is_measured, may_queue, decided });
        Some(others)
    }

    /// Gives a run that slept its full entry back. Returns the timer to disarm.
    pub(crate) fn wake(&self, run: RunId) -> Option<Armed> {
        let mut table = self.lock();
        let Sleeper { gid, timer, is_read, is_measured, may_queue, decided } =
            table.asleep.remove(&run)?;
        let open = OpenRun { has_begun: true, has_waited: true, ..OpenRun::new(gid, is_measured) };
        table.awake.insert(run, OpenRun { may_queue, decided, ..open });
        table.waited += 1;
        table.unread -= usize::from(!is_read);
        timer
    }
}
