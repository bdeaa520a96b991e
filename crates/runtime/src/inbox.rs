//! The queues for the next turn: answers, requests, jobs and timers.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    thread::{JoinHandle, ThreadId},
    time::Instant,
};

use futures_channel::oneshot;
use handfast_core::machine::Machine;
use handfast_log::LogError;
use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::{
    clock::Clock,
    driver::{NotTaken, REQUESTS_MAX, TURN_MAX},
    partition::{Addressed, Partition, Staged},
    timers::{Armed, Kind, Moment, Timers},
};

/// Runs on the partition's thread between two turns.
pub(crate) struct Job<M: Machine, L> {
    /// The only stream that it looks at, if that is known.
    pub stream: Option<Arc<str>>,
    pub run: JobFn<M, L>,
}

/// The work of a job. It may make a turn of its own.
pub(crate) type JobFn<M, L> =
    Box<dyn FnOnce(&mut Partition<M, L>) -> Result<Option<Staged<M>>, LogError> + Send>;

/// Inputs, and the jobs that follow them.
pub(crate) struct Work<M: Machine, L> {
    pub inputs: Vec<Addressed<M>>,
    pub jobs: Vec<Job<M, L>>,
}

impl<M: Machine, L> Work<M, L> {
    /// Takes out the inputs for these streams, and the jobs that could see them.
    pub fn split_off(&mut self, streams: &BTreeSet<Arc<str>>) -> Self {
        let sees = |job: &mut Job<M, L>| job.stream.as_ref().is_none_or(|it| streams.contains(it));
        Self {
            inputs: self.inputs.extract_if(.., |it| streams.contains(&it.stream)).collect(),
            jobs: self.jobs.extract_if(.., sees).collect(),
        }
    }
}

impl<M: Machine, L> Default for Work<M, L> {
    fn default() -> Self {
        Self { inputs: Vec::new(), jobs: Vec::new() }
    }
}

/// Shared by the partition's thread and all that send to it.
pub(crate) struct Inbox<M: Machine, L> {
    queues: Mutex<Queues<M, L>>,
    changed: Condvar,
    pub clock: Clock,
    /// Held while the thread is joined, so that nobody else returns before it is over.
    pub thread: Mutex<Option<JoinHandle<()>>>,
}

pub(crate) struct Queues<M: Machine, L> {
    /// Answers to effects. They are taken first, because they finish work, and requests begin it.
    pub answers: VecDeque<Addressed<M>>,
    pub requests: VecDeque<Addressed<M>>,
    pub jobs: Vec<Job<M, L>>,
    /// What the last turn has left to the next one.
    pub deferred: Work<M, L>,
    pub timers: Timers<M::Timer>,
    pub stopping: bool,
    /// `None` until the thread is started.
    pub thread_id: Option<ThreadId>,
    /// Closed when the thread ends; `None` after that.
    pub stops: Option<Vec<oneshot::Sender<()>>>,
    /// Whether the thread waits for a notification. Each notification costs a system call.
    is_idle: bool,
}

/// What the thread does next.
pub(crate) enum Next<M: Machine, L> {
    Turn {
        /// Answers, timers, and what was deferred before.
        due: Work<M, L>,
        /// Requests and jobs that may be deferred once.
        new: Work<M, L>,
    },
    Flush,
    Check,
    Stop,
}

impl<M: Machine, L> Inbox<M, L> {
    pub fn new(clock: Clock) -> Self {
        Self { queues: Mutex::default(), changed: Condvar::new(), clock, thread: Mutex::default() }
    }

    pub fn lock(&self) -> MutexGuard<'_, Queues<M, L>> {
        self.queues.lock()
    }

    /// Notifies the thread of an addition, if it waits.
    pub fn tell(&self, mut queues: MutexGuard<'_, Queues<M, L>>) {
        let was_idle = std::mem::take(&mut queues.is_idle);
        drop(queues);
        if was_idle {
            self.changed.notify_one();
        }
    }

    /// `ms` is the time of day, or else the time from now.
    pub fn arm(&self, kind: Kind, ms: u64, stream: Arc<str>, timer: M::Timer) -> Armed {
        let due_us = kind.due_us(ms, &self.clock);
        let mut queues = self.lock();
        let armed = queues.timers.handle(kind, due_us);
        if !queues.has_ended() && queues.timers.insert(armed, stream, timer) {
            self.tell(queues);
        }
        armed
    }

    /// Takes nothing from now on. Callers that wait for a job see their channel close, and then
    /// those that wait for the end.
    pub fn end(&self, mut queues: MutexGuard<'_, Queues<M, L>>) {
        let thread_id = queues.thread_id;
        let ended = Queues { stopping: true, thread_id, stops: None, ..Queues::default() };
        let mut left = std::mem::replace(&mut *queues, ended);
        let stops = left.stops.take();
        // Without the lock: what a job holds may use the driver when it is dropped.
        drop(queues);
        drop(left);
        drop(stops);
    }

    /// Waits for something to do, at most until `check_at`. The time of day is read after each
    /// wait, so a jump of it is noticed by then, and costs no wake-up of its own.
    pub fn next(
        &self,
        flush_at: Option<Instant>,
        check_at: Instant,
        is_crowded: bool,
    ) -> Next<M, L> {
        let mut queues = self.lock();
        loop {
            let now = Instant::now();
            let moment = Moment { now, clock: &self.clock, is_crowded };
            // Before the turn, so that an endless series of turns without a forced record cannot
            // delay it.
            if flush_at.is_some_and(|at| at <= now) {
                return Next::Flush;
            }
            let due = queues.fire(moment);
            if !due.is_empty() || queues.has_work() {
                return queues.take_turn(due);
            }
            if queues.stopping {
                return Next::Stop;
            }
            if check_at <= now {
                return Next::Check;
            }
            let timer = queues.timers.next(moment).and_then(|wait| now.checked_add(wait));
            let until = [timer, flush_at].into_iter().flatten().fold(check_at, Instant::min);
            queues.is_idle = true;
            self.changed.wait_until(&mut queues, until);
            queues.is_idle = false;
        }
    }
}

impl<M: Machine, L> Queues<M, L> {
    /// Checks that another request or job can be taken.
    pub fn check_room(&self) -> Result<(), NotTaken> {
        if self.stopping {
            Err(NotTaken::Stopped)
        } else if self.requests.len() + self.jobs.len() >= REQUESTS_MAX {
            Err(NotTaken::Full)
        } else {
            Ok(())
        }
    }

    /// Whether no thread will ever take anything from here.
    pub fn has_ended(&self) -> bool {
        self.stops.is_none()
    }

    fn has_work(&self) -> bool {
        let has_inputs = !(self.answers.is_empty() && self.requests.is_empty());
        has_inputs || !self.jobs.is_empty() || !self.deferred.inputs.is_empty()
    }

    /// Adds the timeouts that are over to the answers, and returns a turn's share of the other
    /// timers that are due. A stop does not wait for those.
    fn fire(&mut self, moment: Moment) -> Vec<Addressed<M>> {
        let input =
            |stream, timer: M::Timer| Addressed { stream, input: timer.into(), fresh: false };
        let (Self { timers, answers, stopping, .. }, mut due) = (self, Vec::new());
        timers.fire(Kind::Timeout, moment, |stream, timer| answers.push_back(input(stream, timer)));
        if !*stopping {
            for kind in [Kind::Pause, Kind::At, Kind::AfterReads] {
                timers.fire(kind, moment, |stream, timer| due.push(input(stream, timer)));
            }
        }
        due
    }

    fn take_turn(&mut self, due: Vec<Addressed<M>>) -> Next<M, L> {
        // Timers cause effects, and so answers. These must not keep requests out for as long as
        // timers are due.
        let reserved = self.requests.len().min(due.len() / 2);
        let answers = self.answers.len().min(TURN_MAX - due.len() - reserved);
        let requests = self.requests.len().min(TURN_MAX - due.len() - answers);
        let Work { inputs: deferred, jobs } = std::mem::take(&mut self.deferred);
        let mut inputs = Vec::with_capacity(answers + due.len() + deferred.len() + requests);
        inputs.extend(self.answers.drain(..answers));
        inputs.extend(due);
        inputs.extend(deferred);
        let requests = self.requests.drain(..requests).collect();
        let new = Work { inputs: requests, jobs: std::mem::take(&mut self.jobs) };
        Next::Turn { due: Work { inputs, jobs }, new }
    }
}

impl<M: Machine, L> Default for Queues<M, L> {
    fn default() -> Self {
        Self {
            answers: VecDeque::new(),
            requests: VecDeque::new(),
            jobs: Vec::new(),
            deferred: Work::default(),
            timers: Timers::default(),
            stopping: false,
            thread_id: None,
            stops: Some(Vec::new()),
            is_idle: false,
        }
    }
}
