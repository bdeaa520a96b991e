//! The calls of services, brokers and databases that wait for a limit or a suspension. They wait
//! before their resource's queue, so they take no connection from other calls. An abort, an
//! operator's command or the move of their block can take them back at once.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use handfast_core::{share::Blocks, transaction::Index, vote::Reply};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::{
    execution::{
        Execution,
        calls::{self, CallRequest, QueuedCall},
    },
    model::call_rules::CallSubject,
    resources::Resource,
};

/// The waiting calls by their gids.
#[derive(Default)]
pub(super) struct WaitingCalls {
    by_gid: Mutex<HashMap<Arc<str>, Vec<ThrottledCall>>>,
    last_number: AtomicU64,
}

struct ThrottledCall {
    number: u64,
    request: CallRequest,
    /// Dropping it ends the task that waits for this call.
    _task: oneshot::Sender<()>,
}

impl WaitingCalls {
    fn take(&self, gid: &str, is_meant: impl Fn(&ThrottledCall) -> bool) -> Vec<CallRequest> {
        let mut by_gid = self.by_gid.lock();
        let Some(calls) = by_gid.get_mut(gid) else { return Vec::new() };
        let taken = Vec::from_iter(calls.extract_if(.., |it| is_meant(it)).map(|it| it.request));
        if calls.is_empty() {
            by_gid.remove(gid);
        }
        taken
    }
}

impl Execution {
    /// Makes a call when its step's limit and all suspensions let it leave.
    pub(in crate::execution) fn call_when_unthrottled(
        self: &Arc<Self>,
        resource: &Arc<Resource>,
        request: CallRequest,
    ) {
        let waiting = &self.throttles.waiting_calls;
        let number = waiting.last_number.fetch_add(1, Ordering::Relaxed);
        let gid = Arc::clone(&request.gid);
        let saga = request.filling.saga().map(String::from);
        let step = request.step.clone();
        let verb = request.verb;
        let (_task, is_taken_back) = oneshot::channel();
        let mut by_gid = waiting.by_gid.lock();
        // Under the lock, so that an abort either is seen here, or finds the call.
        if request.is_step() && self.runs.table().is_decided(request.run) {
            drop(by_gid);
            return self.answer_unsent(request);
        }
        by_gid.entry(Arc::clone(&gid)).or_default().push(ThrottledCall { number, request, _task });
        drop(by_gid);
        let execution = Arc::clone(self);
        let resource = Arc::clone(resource);
        self.role.tasks().spawn(async move {
            let call =
                CallSubject { saga: saga.as_deref(), step: &step, resource: &resource.name, verb };
            let permit = tokio::select! {
                permit = execution.throttles.wait(call) => permit,
                _ = is_taken_back => return,
            };
            // Before the call is taken, so that a block that leaves from now on drops it.
            let since = Instant::now();
            let waiting = &execution.throttles.waiting_calls;
            let Some(mut request) = waiting.take(&gid, |it| it.number == number).pop() else {
                return;
            };
            request.limit = permit;
            request.waits_without_limit |= request.is_step();
            calls::enqueue(&execution, &resource, QueuedCall::new(request, since));
        });
    }

    /// Ends the waits of an aborted run's steps and tries, so that its undos can begin.
    pub(in crate::execution) fn recall_throttled(self: &Arc<Self>, gid: &str) {
        let steps = self.throttles.waiting_calls.take(gid, |it| it.request.is_step());
        steps.into_iter().for_each(|request| self.answer_unsent(request));
    }

    /// Ends the waits of a branch's calls, so that an operator can change or cancel the branch.
    pub(crate) fn withdraw_throttled(self: &Arc<Self>, gid: &str, branch: Index) {
        let calls = self.throttles.waiting_calls.take(gid, |it| it.request.branch == branch);
        calls.into_iter().for_each(|request| self.answer_unsent(request));
    }

    /// Forgets the calls of blocks that leave. Their next holder makes them.
    pub(in crate::execution) fn drop_throttled(&self, blocks: Blocks) {
        self.throttles.waiting_calls.by_gid.lock().retain(|gid, _| !blocks.holds(gid));
    }

    pub(in crate::execution) fn has_throttled_call(&self, gid: &str, branch: Index) -> bool {
        let by_gid = self.throttles.waiting_calls.by_gid.lock();
        by_gid.get(gid).is_some_and(|calls| calls.iter().any(|it| it.request.branch == branch))
    }

    fn answer_unsent(self: &Arc<Self>, request: CallRequest) {
        let why = "it waited for its limit, or for the end of a suspension";
        calls::answer_without_call(self, request, Reply::Unsent(why.into()));
    }
}
