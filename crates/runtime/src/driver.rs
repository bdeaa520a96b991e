//! Runs a partition on a thread of its own: turns, syncs, timers.
//!
//! Inputs are sent through a [`Driver`] and wait in an inbox. The thread takes the waiting inputs,
//! up to [`TURN_MAX`], as one turn: it stages them, commits them with one sync, and hands out the
//! effects. During the sync, inputs for the next turn collect. So the more callers there are, the
//! more of them share a sync.
//!
//! Only this thread uses the partition. If the log fails, it is not known what the log holds. After
//! a panic, the state in memory cannot be trusted. The driver reports either once, and stops for
//! good.

use std::{
    sync::{Arc, mpsc},
    thread::{self, JoinHandle},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use futures_channel::oneshot;
use handfast_core::{
    machine::Machine,
    share::{Blocks, block},
};
use handfast_log::{Log, LogError};

pub use crate::timers::{Armed, CROWD, CROWDED_EVERY, TIMERS_PER_TURN};
use crate::{
    clock::Clock,
    inbox::{Inbox, Job, JobFn},
    partition::{Addressed, Effects, Partition, Refused, Staged},
    timers::{Kind, Moment},
    worker::Worker,
};

/// Most inputs that one turn takes from the queues.
pub const TURN_MAX: usize = 1024;
/// Most callers' requests that wait; one more is refused.
pub const REQUESTS_MAX: usize = 8192;

/// Why a driver did not take a request. Nothing has happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotTaken {
    /// Too many requests wait already.
    #[error("the queue is full")]
    Full,
    /// It is stopping, its log has failed, or its thread has panicked.
    #[error("the partition has stopped")]
    Stopped,
}

/// Sends inputs to a partition. Cheap to clone.
pub struct Driver<M: Machine, L>(Arc<Inbox<M, L>>);

/// Starts the thread of a [`Driver`] that was made before. Dropping it unused stops that driver.
#[must_use = "the driver stops when this is dropped"]
pub struct Starter<M: Machine, L>(Arc<Inbox<M, L>>);

impl<M: Machine, L> Clone for Driver<M, L> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<M: Machine, L: Log + Send + 'static> Driver<M, L> {
    /// A driver without a thread, so that the callbacks can hold it. Its inputs, jobs and timers
    /// wait for [`Starter::start`].
    pub fn new() -> (Self, Starter<M, L>) {
        Self::with_clock(Clock::default())
    }

    /// As [`Driver::new`]. The clock dates the records, and runs the timers.
    pub fn with_clock(clock: Clock) -> (Self, Starter<M, L>) {
        let inbox = Arc::new(Inbox::new(clock));
        (Self(Arc::clone(&inbox)), Starter(inbox))
    }

    /// Starts the thread. It first commits the output of opening the partition.
    ///
    /// `on_effects` carries out the effects of each turn, and may read the partition. `on_refused`
    /// gets the inputs for machines that cannot be read from the log. Both run on the partition's
    /// thread and must not block. `on_broken` is called once if the log fails, or with
    /// [`LogError::Panicked`] if anything panics on that thread. The log is released by then, and
    /// nothing more leaves. Only opening the log again shows what it holds.
    pub fn start(
        opened: (Partition<M, L>, Staged<M>),
        on_effects: impl FnMut(&mut Partition<M, L>, Effects<M>) + Send + 'static,
        on_refused: impl FnMut(Vec<Refused<M>>) + Send + 'static,
        on_broken: impl FnOnce(LogError) + Send + 'static,
    ) -> Self {
        let (driver, starter) = Self::new();
        starter.start(opened, on_effects, on_refused, on_broken);
        driver
    }

    /// Adds a caller's request.
    ///
    /// # Errors
    /// The request was not taken and never will be.
    pub fn try_send(&self, request: Addressed<M>) -> Result<(), NotTaken> {
        let mut queues = self.0.lock();
        queues.check_room()?;
        queues.requests.push_back(request);
        self.0.tell(queues);
        Ok(())
    }

    /// Adds an answer to an effect. It is never refused, because there are no more answers than
    /// effects. After a stop it is dropped, as in a crash.
    pub fn send_internal(&self, answer: Addressed<M>) {
        let mut queues = self.0.lock();
        if !queues.has_ended() {
            queues.answers.push_back(answer);
            self.0.tell(queues);
        }
    }

    /// Adds a peer's message. It is queued with the answers, because it helps to finish work. The
    /// limit does not count callers' requests, so that these cannot keep peers out.
    ///
    /// # Errors
    /// The message was not taken and never will be.
    pub fn try_send_peers(&self, message: Addressed<M>) -> Result<(), NotTaken> {
        let mut queues = self.0.lock();
        if queues.stopping {
            return Err(NotTaken::Stopped);
        }
        if queues.answers.len() >= REQUESTS_MAX {
            return Err(NotTaken::Full);
        }
        queues.answers.push_back(message);
        self.0.tell(queues);
        Ok(())
    }

    /// Adds the input of `timer` after `after_ms`, unless the timer is disarmed or the driver stops
    /// first.
    pub fn arm(&self, after_ms: u64, stream: Arc<str>, timer: M::Timer) -> Armed {
        self.0.arm(Kind::Timeout, after_ms, stream, timer)
    }

    /// As [`Driver::arm`], for a pause between two tries. Skipped time counts, and at most
    /// [`TIMERS_PER_TURN`] pauses end in one turn.
    pub fn arm_pause(&self, after_ms: u64, stream: Arc<str>, timer: M::Timer) -> Armed {
        self.0.arm(Kind::Pause, after_ms, stream, timer)
    }

    /// Adds the input of `timer` when the clock shows `at_ms`, in ms since 1970, and never before,
    /// however the clock is set meanwhile. A jump forward is noticed within half a second. Timers
    /// that are due fire in the order of their times, [`TIMERS_PER_TURN`] in a turn; see also
    /// [`CROWD`].
    pub fn arm_at(&self, at_ms: u64, stream: Arc<str>, timer: M::Timer) -> Armed {
        self.0.arm(Kind::At, at_ms, stream, timer)
    }

    /// As [`Driver::arm_at`], for a timer that inputs from before its time must precede. It also
    /// waits until [`Driver::set_read_to`] has reached its time.
    pub fn arm_after_reads(&self, at_ms: u64, stream: Arc<str>, timer: M::Timer) -> Armed {
        self.0.arm(Kind::AfterReads, at_ms, stream, timer)
    }

    /// Says up to which time of day the inputs from outside have arrived. At first, all have.
    pub fn set_read_to(&self, at_ms: u64) {
        let mut queues = self.0.lock();
        let moment = Moment { now: Instant::now(), clock: &self.0.clock, is_crowded: false };
        let before = queues.timers.next(moment);
        queues.timers.read_to_ms = at_ms;
        if queues.timers.next(moment).is_some_and(|next| before.is_none_or(|it| next < it)) {
            self.0.tell(queues);
        }
    }

    /// Whether a timer is due but for [`Driver::set_read_to`].
    pub fn waits_for_reads(&self) -> bool {
        self.0.lock().timers.waits_for_reads(&self.0.clock)
    }

    /// The partition's clock.
    pub fn clock(&self) -> &Clock {
        &self.0.clock
    }

    /// Moves the clock forward, for tests. Timers of [`Driver::arm`] are not affected.
    pub fn skip(&self, ms: u64) {
        self.0.clock.skip(ms);
        self.0.tell(self.0.lock());
    }

    /// Keeps the timers that follow skipped time from firing, for this long from now. It replaces
    /// an earlier hold, so zero lets them fire.
    pub fn hold_timers(&self, time: Duration) {
        let mut queues = self.0.lock();
        queues.timers.held_until = (!time.is_zero()).then(|| Instant::now() + time);
        self.0.tell(queues);
    }

    /// Whether a timer of [`Driver::arm_at`] or [`Driver::arm_pause`] is due and has not fired. If
    /// a job finds none, the effects of all that were due have left.
    pub fn has_due(&self) -> bool {
        self.0.lock().timers.has_due(&self.0.clock)
    }

    /// Disarms a timer, if it has not fired yet.
    pub fn disarm(&self, armed: Armed) {
        self.0.lock().timers.remove(armed);
    }

    /// Runs `job` on the partition's thread between two turns, and returns its result. After
    /// the job was added, and before it runs, the log has shown that this is still its owner.
    ///
    /// # Errors
    /// The job was not taken, or the driver stopped first.
    pub async fn ask<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Partition<M, L>) -> T + Send + 'static,
    ) -> Result<T, NotTaken> {
        self.run_job(None, job).await
    }

    /// As [`Driver::ask`], for a job that looks only at this stream. The streams of all such jobs
    /// of a turn are read together.
    ///
    /// # Errors
    /// The job was not taken, or the driver stopped first.
    pub async fn ask_about<T: Send + 'static>(
        &self,
        stream: Arc<str>,
        job: impl FnOnce(&mut Partition<M, L>) -> T + Send + 'static,
    ) -> Result<T, NotTaken> {
        self.run_job(Some(stream), job).await
    }

    async fn run_job<T: Send + 'static>(
        &self,
        stream: Option<Arc<str>>,
        job: impl FnOnce(&mut Partition<M, L>) -> T + Send + 'static,
    ) -> Result<T, NotTaken> {
        let (sender, result) = oneshot::channel();
        // If the caller no longer waits, the result is dropped.
        let run: JobFn<M, L> = Box::new(move |partition| {
            drop(sender.send(job(partition)));
            Ok(None)
        });
        self.add(Job { stream, run })?;
        result.await.map_err(|_| NotTaken::Stopped)
    }

    /// As [`Driver::ask`], for a job that adopts blocks or gives them up. It is never refused for
    /// lack of room. Its turn is committed before any later job or input, but may not be yet on
    /// return. Its error stops the driver, as that of a turn does.
    ///
    /// # Errors
    /// The driver has stopped.
    pub async fn change<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Partition<M, L>) -> Result<(T, Staged<M>), LogError> + Send + 'static,
    ) -> Result<T, NotTaken> {
        let (sender, result) = oneshot::channel();
        {
            let mut queues = self.0.lock();
            if queues.stopping {
                return Err(NotTaken::Stopped);
            }
            let run: JobFn<M, L> = Box::new(move |partition| {
                let (done, staged) = job(partition)?;
                drop(sender.send(done));
                Ok(Some(staged))
            });
            queues.jobs.push(Job { stream: None, run });
            self.0.tell(queues);
        }
        result.await.map_err(|_| NotTaken::Stopped)
    }

    /// The blocks for which inputs wait.
    pub fn blocks_with_inputs(&self) -> Blocks {
        let queues = self.0.lock();
        let inputs = queues.answers.iter().chain(&queues.requests).chain(&queues.deferred.inputs);
        inputs.map(|input| block(&input.stream)).collect()
    }

    /// Disarms all timers of the streams in these blocks.
    pub fn disarm_blocks(&self, blocks: Blocks) {
        self.0.lock().timers.retain(|stream| !blocks.holds(stream));
    }

    fn add(&self, job: Job<M, L>) -> Result<(), NotTaken> {
        let mut queues = self.0.lock();
        queues.check_room()?;
        queues.jobs.push(job);
        self.0.tell(queues);
        Ok(())
    }

    /// Refuses new requests, finishes the waiting ones, and closes the log. Returns when the log is
    /// released, the callbacks are dropped, and the thread is over.
    ///
    /// A driver that was not started drops what waits, and returns at once.
    pub async fn stop(&self) {
        let (sender, ended) = oneshot::channel();
        self.begin_stop(Some(sender));
        // The thread closes the channel as its last act, so the join is short.
        let _ = ended.await;
        self.join();
    }

    /// As [`Driver::stop`], but blocks. On the partition's own thread it cannot wait, and only
    /// begins the stop.
    pub fn stop_blocking(&self) {
        self.begin_stop(None);
        self.join();
    }

    fn begin_stop(&self, ended: Option<oneshot::Sender<()>>) {
        let mut queues = self.0.lock();
        if queues.thread_id.is_none() {
            return self.0.end(queues);
        }
        queues.stopping = true;
        if let Some(stops) = &mut queues.stops {
            stops.extend(ended);
        }
        self.0.tell(queues);
    }

    fn join(&self) {
        if self.0.lock().thread_id == Some(thread::current().id()) {
            return;
        }
        let mut thread = self.0.thread.lock();
        // The thread reports its own panics.
        drop(thread.take().map(JoinHandle::join));
    }
}

impl<M: Machine, L: Log + Send + 'static> Starter<M, L> {
    /// Starts the thread, as [`Driver::start`] does. If the driver was stopped before, it only
    /// closes the log.
    ///
    /// # Panics
    /// If the system cannot start a thread.
    pub fn start(
        self,
        (partition, recovered): (Partition<M, L>, Staged<M>),
        on_effects: impl FnMut(&mut Partition<M, L>, Effects<M>) + Send + 'static,
        on_refused: impl FnMut(Vec<Refused<M>>) + Send + 'static,
        on_broken: impl FnOnce(LogError) + Send + 'static,
    ) {
        let worker = Worker::new(partition, Arc::clone(&self.0), on_effects, on_refused);
        // Handed over after the start. A failed start would drop the callbacks under the lock, and
        // what they hold may use the driver when it is dropped.
        let (hand_over, handed) = mpsc::channel();
        let run = move || {
            if let Ok((worker, recovered, on_broken)) = handed.recv() {
                Worker::run(worker, recovered, on_broken);
            }
        };
        let mut queues = self.0.lock();
        if queues.has_ended() {
            drop(queues);
            return worker.close().unwrap_or_else(on_broken);
        }
        let thread = thread::Builder::new().name("partition".into()).spawn(run);
        let thread = thread.expect("a thread can be started");
        queues.thread_id = Some(thread.thread().id());
        *self.0.thread.lock() = Some(thread);
        drop(queues);
        hand_over.send((worker, recovered, on_broken)).expect("the thread waits for it");
    }
}

impl<M: Machine, L> Drop for Starter<M, L> {
    fn drop(&mut self) {
        let queues = self.0.lock();
        if queues.thread_id.is_none() {
            self.0.end(queues);
        }
    }
}

/// Milliseconds since 1970, by the system's clock. Machines follow [`Driver::clock`].
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
