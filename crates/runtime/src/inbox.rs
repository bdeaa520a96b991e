//! The queues for the next turn: answers, requests, jobs and timers.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    thread::{JoinHandle, ThreadId},
    time::{Duration, Instant},
};

use futures_channel::oneshot;
use handfast_core::machine::Machine;
use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::{
    driver::{NotTaken, REQUESTS_MAX, TURN_MAX},
    partition::{Addressed, Partition},
};

/// Used for a timer that is too long for the clock. No process lives that long.
const NEVER: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// Runs on the partition's thread between two turns.
pub(crate) type Job<M, L> = Box<dyn FnOnce(&mut Partition<M, L>) + Send>;

/// A timer that was armed.
#[derive(Clone, Copy, Debug)]
pub struct Armed((Instant, u64));

impl Armed {
    /// The time until it fires; zero if it has fired.
    pub fn left(self) -> Duration {
        self.0.0.saturating_duration_since(Instant::now())
    }
}

/// Shared by the partition's thread and all that send to it.
pub(crate) struct Inbox<M: Machine, L> {
    queues: Mutex<Queues<M, L>>,
    changed: Condvar,
    /// Held while the thread is joined, so that nobody else returns before it is over.
    pub thread: Mutex<Option<JoinHandle<()>>>,
}

pub(crate) struct Queues<M: Machine, L> {
    /// Answers to effects. They are taken first, because they finish work, and requests begin it.
    pub answers: VecDeque<Addressed<M>>,
    pub requests: VecDeque<Addressed<M>>,
    pub jobs: VecDeque<Job<M, L>>,
    /// By deadline. The number distinguishes and orders timers with the same deadline.
    timers: BTreeMap<(Instant, u64), (Arc<str>, M::Timer)>,
    timers_armed: u64,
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
    Turn(Vec<Addressed<M>>, VecDeque<Job<M, L>>),
    Flush,
    Check,
    Stop,
}

impl<M: Machine, L> Inbox<M, L> {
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

    pub fn arm(&self, after_ms: u64, stream: Arc<str>, timer: M::Timer) -> Armed {
        let now = Instant::now();
        let deadline = now.checked_add(Duration::from_millis(after_ms)).unwrap_or(now + NEVER);
        let mut queues = self.lock();
        queues.timers_armed += 1;
        let key = (deadline, queues.timers_armed);
        if queues.has_ended() {
            return Armed(key);
        }
        let is_first = queues.timers.first_key_value().is_none_or(|(first, _)| key < *first);
        queues.timers.insert(key, (stream, timer));
        if is_first {
            self.tell(queues);
        }
        Armed(key)
    }

    pub fn disarm(&self, armed: Armed) {
        self.lock().timers.remove(&armed.0);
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

    /// Waits for something to do.
    pub fn next(&self, flush_at: Option<Instant>, check_at: Instant) -> Next<M, L> {
        let mut queues = self.lock();
        loop {
            let now = Instant::now();
            queues.fire(now);
            // Before the turn, so that an endless series of turns without a forced record cannot
            // delay it.
            if flush_at.is_some_and(|at| at <= now) {
                return Next::Flush;
            }
            if queues.has_work() {
                return queues.take_turn();
            }
            if queues.stopping {
                return Next::Stop;
            }
            if check_at <= now {
                return Next::Check;
            }
            let timer = queues.timers.first_key_value().map(|((deadline, _), _)| *deadline);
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
        !(self.answers.is_empty() && self.requests.is_empty() && self.jobs.is_empty())
    }

    fn fire(&mut self, now: Instant) {
        while let Some(timer) = self.timers.first_entry() {
            if timer.key().0 > now {
                return;
            }
            let (stream, timer) = timer.remove();
            self.answers.push_back(Addressed { stream, input: timer.into(), fresh: false });
        }
    }

    fn take_turn(&mut self) -> Next<M, L> {
        let answers = self.answers.len().min(TURN_MAX);
        let requests = self.requests.len().min(TURN_MAX - answers);
        let inputs = self.answers.drain(..answers).chain(self.requests.drain(..requests));
        Next::Turn(inputs.collect(), std::mem::take(&mut self.jobs))
    }
}

impl<M: Machine, L> Default for Inbox<M, L> {
    fn default() -> Self {
        Self { queues: Mutex::default(), changed: Condvar::new(), thread: Mutex::default() }
    }
}

impl<M: Machine, L> Default for Queues<M, L> {
    fn default() -> Self {
        Self {
            answers: VecDeque::new(),
            requests: VecDeque::new(),
            jobs: VecDeque::new(),
            timers: BTreeMap::new(),
            timers_armed: 0,
            stopping: false,
            thread_id: None,
            stops: Some(Vec::new()),
            is_idle: false,
        }
    }
}
