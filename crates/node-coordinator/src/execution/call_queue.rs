//! Limits how many calls run at a resource at once, so that the node does not overload it. `calls`
//! passes each call of a step, undo or delivery through here, and those over the limit wait in a
//! queue.
//!
//! The queue holds requests, not tasks, because a hundred thousand may wait for a slow service.
//!
//! A call that waits for the resource's pace counts as running. So that such calls do not hold an
//! undo back, undos are first in the queue, and one of those calls returns to the queue for each.
//! The undos of a run wait for the answers of its steps, so an abort ends the waits of those steps.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use futures_util::FutureExt as _;
use handfast_core::id::RunId;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::{Execution, calls::QueuedCall};
use crate::resources::Resource;

/// The queue of one resource. Bounded by the number of transactions that may be open.
pub(crate) struct CallQueue {
    state: Mutex<State>,
    undo_queued: Notify,
    run_aborted: Notify,
}

#[derive(Default)]
struct State {
    running: usize,
    running_max: usize,
    /// The waiting calls, with rising numbers. A call that was put back has 0.
    waiting: VecDeque<(u64, QueuedCall)>,
    last_number: u64,
    /// The numbers of the steps and tries in `waiting`, if the resource's pace can limit calls.
    steps: BTreeSet<(RunId, u64)>,
    /// The undos and cancels that wait at such a resource, and the steps of aborted runs.
    undos: VecDeque<QueuedCall>,
}

impl State {
    fn next_call(&mut self) -> Option<QueuedCall> {
        self.undos.pop_front().or_else(|| self.take_waiting(0))
    }

    fn take_waiting(&mut self, at: usize) -> Option<QueuedCall> {
        let (number, request) = self.waiting.remove(at)?;
        self.steps.remove(&(request.run_id(), number));
        Some(request)
    }

    fn take_step_of(&mut self, run: RunId) -> Option<QueuedCall> {
        let mut put_back = self.waiting.iter().take_while(|(number, _)| *number == 0);
        if let Some(at) = put_back.position(|(_, it)| it.is_step() && it.run_id() == run) {
            return self.take_waiting(at);
        }
        let &(_, number) = self.steps.range((run, 0)..=(run, u64::MAX)).next()?;
        self.take_waiting(self.waiting.partition_point(|(other, _)| *other < number))
    }
}

impl CallQueue {
    pub(crate) fn new(running_max: usize) -> Self {
        let state = Mutex::new(State { running_max, ..State::default() });
        Self { state, undo_queued: Notify::new(), run_aborted: Notify::new() }
    }

    /// Makes a call now, or as soon as another one has ended.
    pub(crate) fn call(execution: &Arc<Execution>, resource: &Arc<Resource>, request: QueuedCall) {
        let is_paced = resource.pace.can_limit();
        let Some(request) = execution.queues(resource).calls.enter(request, is_paced) else {
            return;
        };
        Self::run(execution, resource, request);
    }

    /// Changes how many calls may run. Those that run go on.
    pub(crate) fn limit(execution: &Arc<Execution>, resource: &Arc<Resource>, running_max: usize) {
        let mut state = execution.queues(resource).calls.lock();
        let room = running_max.saturating_sub(state.running);
        let starting = Vec::from_iter((0..room).map_while(|_| state.next_call()));
        (state.running, state.running_max) = (state.running + starting.len(), running_max);
        drop(state);
        for request in starting {
            Self::run(execution, resource, request);
        }
    }

    fn run(execution: &Arc<Execution>, resource: &Arc<Resource>, request: QueuedCall) {
        let tasks = execution.role.tasks();
        let execution = Arc::clone(execution);
        let resource = Arc::clone(resource);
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
        let state = self.lock();
        state.running >= state.running_max
    }

    /// Waits until an undo is in the queue.
    pub(super) async fn until_undo_waits(&self) {
        while self.lock().undos.is_empty() {
            self.undo_queued.notified().await;
        }
    }

    /// Ends the waits of an aborted run's steps and tries, which are then answered as not sent.
    pub(super) fn recall(execution: &Execution, run: RunId) {
        for resource in execution.resources.values().filter(|it| it.pace.can_limit()) {
            let queue = &execution.queues(resource).calls;
            let mut state = queue.lock();
            while let Some(step) = state.take_step_of(run) {
                state.undos.push_front(step);
                queue.undo_queued.notify_one();
            }
            drop(state);
            queue.run_aborted.notify_waiters();
        }
    }

    /// Waits until [`CallQueue::recall`] is called for the run, unless it is decided already.
    pub(super) async fn until_recalled(&self, execution: &Execution, run: RunId) {
        loop {
            let aborted = self.run_aborted.notified();
            if execution.runs.table().is_decided(run) {
                return;
            }
            aborted.await;
        }
    }

    /// Takes back a call that counts as running but has not left. Its task then runs the next call.
    pub(super) fn put_back(&self, request: QueuedCall) {
        self.lock().waiting.push_front((0, request));
    }

    fn enter(&self, request: QueuedCall, is_paced: bool) -> Option<QueuedCall> {
        let mut state = self.lock();
        if state.running >= state.running_max {
            if is_paced && request.is_undo() {
                state.undos.push_back(request);
                self.undo_queued.notify_one();
            } else {
                state.last_number += 1;
                let number = state.last_number;
                if is_paced && request.is_step() {
                    state.steps.insert((request.run_id(), number));
                }
                state.waiting.push_back((number, request));
            }
            return None;
        }
        state.running += 1;
        Some(request)
    }

    /// Ends a call. Returns the next one, if one waits.
    fn leave(&self) -> Option<QueuedCall> {
        let mut state = self.lock();
        let next = if state.running > state.running_max { None } else { state.next_call() };
        if !state.undos.is_empty() {
            self.undo_queued.notify_one();
        }
        if next.is_none() {
            state.running -= 1;
            // Frees the memory that a burst needed.
            state.waiting.shrink_to(64);
            state.undos.shrink_to(64);
        }
        next
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}
