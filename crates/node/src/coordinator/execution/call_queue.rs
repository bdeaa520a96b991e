//! Limits how many calls run at a resource at once; the others wait in a queue.
//!
//! The queue holds requests, not tasks, because a hundred thousand may wait for a slow service.
//!
//! A call that waits for the resource's pace counts as running. So that such calls do not hold an
//! undo back, undos are first in the queue, and one of those calls returns to the queue for each.

use std::{collections::VecDeque, sync::Arc};

use futures_util::FutureExt as _;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::{Execution, calls::QueuedCall};
use crate::coordinator::resources::Resource;

/// The queue of one resource. Bounded by the number of transactions that may be open.
pub(crate) struct CallQueue {
    line: Mutex<State>,
    undo_queued: Notify,
}

#[derive(Default)]
struct State {
    running: usize,
    running_max: usize,
    waiting: VecDeque<QueuedCall>,
    /// The undos and cancels that wait, if the resource's pace can limit calls.
    undos: VecDeque<QueuedCall>,
}

impl State {
    fn next_call(&mut self) -> Option<QueuedCall> {
        self.undos.pop_front().or_else(|| self.waiting.pop_front())
    }
}

impl CallQueue {
    pub(crate) fn new(running_max: usize) -> Self {
        let line = Mutex::new(State { running_max, ..State::default() });
        Self { line, undo_queued: Notify::new() }
    }

    /// Makes a call now, or as soon as another one has ended.
    pub(crate) fn call(execution: &Arc<Execution>, resource: &Arc<Resource>, request: QueuedCall) {
        let goes_first = request.is_undo() && resource.pace.can_limit();
        let Some(request) = execution.queues(resource).calls.enter(request, goes_first) else {
            return;
        };
        Self::run(execution, resource, request);
    }

    /// Changes how many calls may run. Those that run go on.
    pub(crate) fn limit(execution: &Arc<Execution>, resource: &Arc<Resource>, running_max: usize) {
        let mut line = execution.queues(resource).calls.lock();
        let room = running_max.saturating_sub(line.running);
        let starting = Vec::from_iter((0..room).map_while(|_| line.next_call()));
        (line.running, line.running_max) = (line.running + starting.len(), running_max);
        drop(line);
        for request in starting {
            Self::run(execution, resource, request);
        }
    }

    fn run(execution: &Arc<Execution>, resource: &Arc<Resource>, request: QueuedCall) {
        let (tasks, execution, resource) =
            (execution.role.tasks(), Arc::clone(execution), Arc::clone(resource));
        tasks.spawn(async move {
            let mut next = Some(request);
            while let Some(request) = next {
                // Boxed, because its state is large, and each wrapper would copy it.
                let call = Box::pin(request.run(&execution, &resource));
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

    /// Waits until an undo is in the queue.
    pub(super) async fn until_undo_waits(&self) {
        while self.lock().undos.is_empty() {
            self.undo_queued.notified().await;
        }
    }

    /// Takes back a call that counts as running but has not left. Its task then runs the next call.
    pub(super) fn put_back(&self, request: QueuedCall) {
        self.lock().waiting.push_front(request);
    }

    fn enter(&self, request: QueuedCall, goes_first: bool) -> Option<QueuedCall> {
        let mut line = self.lock();
        if line.running >= line.running_max {
            if goes_first {
                line.undos.push_back(request);
                self.undo_queued.notify_one();
            } else {
                line.waiting.push_back(request);
            }
            return None;
        }
        line.running += 1;
        Some(request)
    }

    /// Ends a call. Returns the next one, if one waits.
    fn leave(&self) -> Option<QueuedCall> {
        let mut line = self.lock();
        let next = if line.running > line.running_max { None } else { line.next_call() };
        if !line.undos.is_empty() {
            self.undo_queued.notify_one();
        }
        if next.is_none() {
            line.running -= 1;
            // Frees the memory that a burst needed.
            line.waiting.shrink_to(64);
            line.undos.shrink_to(64);
        }
        next
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.line.lock()
    }
}
