//! A call on its way through a resource's queue: it waits for the resource's rate limit, and then
//! runs. That wait must neither outlast a step's time limit nor delay an undo, so a timeout, an
//! abort or a waiting undo ends it. `CallQueue` runs each call in one of its tasks.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::{id::RunId, plan::Verb};

use super::{CallRequest, ReplyOnce};
use crate::{
    execution::Execution,
    resources::{Resource, limiter::LimitPermit},
};

/// A request that waits until it may run.
pub(crate) struct QueuedCall {
    pub(super) request: CallRequest,
    pub(crate) since: Instant,
}

/// The reason why a call no longer waits for the resource's rate limit.
enum WaitEnd {
    Turn,
    Timeout,
    /// Its run has aborted.
    Recalled,
    /// The call gives its place among the running calls to an undo.
    UndoWaits,
}

impl QueuedCall {
    pub(in crate::execution) fn new(request: CallRequest, since: Instant) -> Self {
        Self { request, since }
    }

    pub(crate) fn gid(&self) -> &str {
        &self.request.gid
    }

    pub(in crate::execution) fn run_id(&self) -> RunId {
        self.request.run
    }

    /// Whether it is a step's action or a try.
    pub(in crate::execution) fn is_step(&self) -> bool {
        self.request.is_step()
    }

    /// Whether it is an undo or a cancel.
    pub(in crate::execution) fn is_undo(&self) -> bool {
        matches!(self.request.verb, Verb::Undo | Verb::Cancel)
    }

    /// Waits until the resource's pace lets the call leave. A step must not wait behind a backlog
    /// for longer than its caller allows, unless it would only pause then.
    async fn wait_for_turn(&self, execution: &Execution, resource: &Resource) -> WaitEnd {
        let CallRequest { run, within, .. } = self.request;
        let queue = &execution.queues(resource).calls;
        let is_step = self.is_step();
        let left = within.saturating_sub(self.since.elapsed());
        let may_time_out = is_step && !self.request.waits_without_limit;
        if may_time_out && left.is_zero() {
            return WaitEnd::Timeout;
        }
        tokio::select! {
            biased;
            () = queue.until_recalled(execution, run), if is_step => WaitEnd::Recalled,
            () = resource.pace.turn(self.is_undo()) => WaitEnd::Turn,
            () = tokio::time::sleep(left), if may_time_out => WaitEnd::Timeout,
            () = queue.until_undo_waits(), if !self.is_undo() => WaitEnd::UndoWaits,
        }
    }

    /// Waits for the rate limit, makes the call, and answers the machine. The call may instead
    /// return to the queue, or be held back because its block is moving.
    pub(crate) async fn run(self, execution: &Arc<Execution>, resource: &Arc<Resource>) {
        let mut has_waited = false;
        if resource.pace.is_limited() {
            let queue = &execution.queues(resource).calls;
            match Box::pin(self.wait_for_turn(execution, resource)).await {
                WaitEnd::Turn => has_waited = true,
                WaitEnd::Timeout | WaitEnd::Recalled => {}
                WaitEnd::UndoWaits => return queue.put_back(self),
            }
        }
        let Some((Self { mut request, mut since }, pin)) = execution.unless_moving(resource, self)
        else {
            return;
        };
        // It was suspended while it waited in the resource's queue.
        if resource.workers.is_none() && execution.throttles.is_suspended(request.subject(resource))
        {
            request.limit = LimitPermit::default();
            return execution.call_when_unthrottled(resource, request);
        }
        if request.waits_without_limit {
            since = Instant::now();
        }
        let mut asked =
            ReplyOnce { execution, resource: Some(resource), request, since, answered: false };
        if let Some(workers) = &resource.workers {
            return Box::pin(asked.run_function((resource, workers), pin)).await;
        }
        asked.request.permit = None;
        if let Some(turn) = asked.request.limit.turn.take() {
            turn.use_up();
        }
        // A call that began with its last milliseconds would have an unknown result.
        let waited = if has_waited { Duration::ZERO } else { since.elapsed() };
        match asked.call(resource, waited).await {
            Some(reply) => asked.answer(reply),
            None => asked.accepted(),
        }
    }
}
