//! The partition's thread: turns, flushes, checks, and its end.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::machine::Machine;
use handfast_log::{Log, LogError};

use crate::{
    inbox::{Inbox, Next, Work},
    partition::{Addressed, Effects, Partition, Refused, Staged},
    stop_point,
    timers::CROWD,
};

/// Longest wait of a lazy record for a sync that happens anyway.
const NOTES_WAIT: Duration = Duration::from_millis(20);
/// How often an idle log is checked. A busy one is checked with every append, and before a turn if
/// the last check was [`CHECK_BEFORE_TURN`] ago.
const CHECK_EVERY: Duration = Duration::from_millis(500);
const CHECK_BEFORE_TURN: Duration = Duration::from_millis(10);

/// The state of the thread.
pub(crate) struct Worker<M: Machine, L, E, R> {
    partition: Partition<M, L>,
    inbox: Arc<Inbox<M, L>>,
    on_effects: E,
    on_refused: R,
    notes_since: Option<Instant>,
    /// When the log was checked last.
    checked: Instant,
}

impl<M, L, E, R> Worker<M, L, E, R>
where
    M: Machine,
    L: Log,
    E: FnMut(&mut Partition<M, L>, Effects<M>),
    R: FnMut(Vec<Refused<M>>),
{
    pub fn new(
        partition: Partition<M, L>,
        inbox: Arc<Inbox<M, L>>,
        on_effects: E,
        on_refused: R,
    ) -> Self {
        Self {
            partition,
            inbox,
            on_effects,
            on_refused,
            notes_since: None,
            checked: Instant::now(),
        }
    }

    /// The life of the thread. The log is released before `on_broken` is called, and every callback
    /// is dropped before the end is told.
    pub fn run(mut self, recovered: Staged<M>, on_broken: impl FnOnce(LogError)) {
        let inbox = Arc::clone(&self.inbox);
        let worked = caught(|| self.work(recovered));
        inbox.lock().stopping = true;
        // Apart from the work, because a panic while another one unwinds would end the process.
        let closed = caught(|| if worked.is_ok() { self.close() } else { Ok(()) });
        // Nobody is left to be told of a panic in `on_broken`.
        let _ = caught(|| {
            worked.and(closed).unwrap_or_else(on_broken);
            Ok(())
        });
        inbox.end(inbox.lock());
    }

    /// Writes the waiting records, closes the log, and drops the callbacks.
    pub fn close(self) -> Result<(), LogError> {
        self.partition.close(self.inbox.clock.now_ms())
    }

    /// Returns when it is asked to stop, and nothing waits.
    fn work(&mut self, recovered: Staged<M>) -> Result<(), LogError> {
        self.commit(recovered, false)?;
        loop {
            let flush_at = self.notes_since.map(|since| since + NOTES_WAIT);
            let is_crowded = self.partition.machines().len() > CROWD;
            let next = self.inbox.next(flush_at, self.checked + CHECK_EVERY, is_crowded);
            let since = Instant::now();
            match next {
                Next::Turn { due, new } => {
                    if self.checked.elapsed() > CHECK_BEFORE_TURN {
                        self.check()?;
                        self.partition.was_busy(since.elapsed());
                    }
                    self.take(due, new)?;
                }
                Next::Flush => {
                    stop_point::reach("before_flush");
                    self.partition.flush(self.inbox.clock.now_ms())?;
                    self.partition.retire();
                    stop_point::reach("after_flush");
                    self.notes_since = None;
                }
                Next::Check => self.check()?,
                Next::Stop => return Ok(()),
            }
            self.partition.was_busy(since.elapsed());
        }
    }

    fn check(&mut self) -> Result<(), LogError> {
        self.partition.check_log()?;
        self.checked = Instant::now();
        Ok(())
    }

    /// Makes a turn, and runs its jobs. Requests whose streams must be read over a network wait for
    /// the next turn, and are read meanwhile.
    fn take(&mut self, due: Work<M, L>, mut new: Work<M, L>) -> Result<(), LogError> {
        let deferred = self.partition.streams_to_defer(&new.inputs);
        if !deferred.is_empty() {
            self.inbox.lock().deferred = new.split_off(&deferred);
        }
        let Work { mut inputs, mut jobs } = due;
        inputs.append(&mut new.inputs);
        jobs.append(&mut new.jobs);
        let read_next = || deferred.iter().chain(jobs.iter().filter_map(|job| job.stream.as_ref()));
        self.partition.read_ahead(read_next());
        let early = self.partition.split_off_early(&mut inputs);
        if !early.is_empty() {
            self.turn(early, false)?;
        }
        if !inputs.is_empty() {
            self.turn(inputs, !jobs.is_empty())?;
            // The turn may have dropped some of their machines from memory.
            self.partition.read_ahead(read_next());
        } else if !jobs.is_empty() {
            self.partition.confirm()?;
        }
        for job in jobs {
            // At once, because the next job must not see what is not durable.
            if let Some(staged) = (job.run)(&mut self.partition)? {
                self.commit(staged, false)?;
            }
        }
        self.partition.finish_reading_ahead(&deferred)
    }

    fn turn(&mut self, inputs: Vec<Addressed<M>>, has_jobs: bool) -> Result<(), LogError> {
        let mut staged = self.partition.stage(inputs)?;
        let refused = staged.take_refused();
        if !refused.is_empty() {
            (self.on_refused)(refused);
        }
        self.commit(staged, has_jobs)
    }

    fn commit(&mut self, staged: Staged<M>, has_jobs: bool) -> Result<(), LogError> {
        let forced = staged.is_forced();
        if forced {
            stop_point::reach("before_sync");
        }
        let effects = self.partition.commit_turn(staged, self.inbox.clock.now_ms(), has_jobs)?;
        if forced {
            stop_point::reach("after_sync");
        }
        self.notes_since = match self.partition.has_notes() {
            true => self.notes_since.or_else(|| Some(Instant::now())),
            false => None,
        };
        if !effects.is_empty() {
            (self.on_effects)(&mut self.partition, effects);
        }
        self.partition.retire();
        Ok(())
    }
}

/// Turns a panic into an error. Whatever `work` has used is only dropped afterwards.
fn caught(work: impl FnOnce() -> Result<(), LogError>) -> Result<(), LogError> {
    let ended = catch_unwind(AssertUnwindSafe(work));
    ended.map_err(|panic| LogError::panicked("the thread of a partition", &*panic))?
}
