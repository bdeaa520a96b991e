//! Limits how many calls run at a resource at once; the others wait in a queue.
//!
//! The queue holds requests, not tasks, because a hundred thousand may wait for a slow service.

use std::{collections::VecDeque, sync::Arc};

use futures_util::FutureExt as _;
use parking_lot::{Mutex, MutexGuard};

use super::{Execution, calls::QueuedCall};
use crate::coordinator::resources::Resource;

/// The queue of one resource. Bounded by the number of transactions that may be open.
pub(crate) struct CallQueue {
    line: Mutex<State>,
}

#[derive(Default)]
struct State {
    running: usize,
    running_max: usize,
    waiting: VecDeque<QueuedCall>,
}

impl CallQueue {
    pub(crate) fn new(running_max: usize) -> Self {
        Self { line: Mutex::new(State { running_max, ..State::default() }) }
    }

    /// Makes a call now, or as soon as another one has ended.
    pub(crate) fn call(execution: &Arc<Execution>, resource: &Arc<Resource>, request: QueuedCall) {
        let Some(request) = execution.queues(resource).calls.enter(request) else { return };
        Self::run(execution, resource, request);
    }

    /// Changes how many calls may run. Those that run go on.
    pub(crate) fn limit(execution: &Arc<Execution>, resource: &Arc<Resource>, running_max: usize) {
        let mut line = execution.queues(resource).calls.lock();
        let room = running_max.saturating_sub(line.running).min(line.waiting.len());
        let starting = Vec::from_iter(line.waiting.drain(..room));
        (line.running, line.running_max) = (line.running + room, running_max);
        drop(line);
        for request in starting {
            Self::run(execution, resource, request);
        }
    }

    fn run(execution: &Arc<Execution>, resource: &Arc<Resource>, request: QueuedCall) {
        let (tasks, execution, resource) =
            (execution.role.tasks(), Arc::clone(execution), Arc::clone(resource));
        tasks.spawn_unboxed(async move {
            let mut next = Some(request);
            while let Some(request) = next {
                let call = request.run(&execution, &resource);
                // A panic is a bug, but it must not also reduce the number of calls that may run.
                let _ = std::panic::AssertUnwindSafe(call).catch_unwind().await;
                next = execution.queues(&resource).calls.leave();
            }
        });
    }

    /// How many calls run.
    pub(crate) fn running(&self) -> usize {
        self.lock().running
    }

    /// Whether a new call would have to wait.
    pub(crate) fn is_full(&self) -> bool {
        let line = self.lock();
        line.running >= line.running_max
    }

    fn enter(&self, request: QueuedCall) -> Option<QueuedCall> {
        let mut line = self.lock();
        if line.running >= line.running_max {
            line.waiting.push_back(request);
            return None;
        }
        line.running += 1;
        Some(request)
    }

    /// Ends a call. Returns the next one, if one waits.
    fn leave(&self) -> Option<QueuedCall> {
        let mut line = self.lock();
        let next = if line.running > line.running_max { None } else { line.waiting.pop_front() };
        if next.is_none() {
            line.running -= 1;
            // Frees the memory that a burst needed.
            line.waiting.shrink_to(64);
        }
        next
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.line.lock()
    }
}
