//! Makes the calls that take effect at once: the steps, undos, reservations and deliveries at
//! services, workers and databases, and the question to a caller's service whether it has
//! committed. `dispatch` hands each call over, and the call passes its ordered queue, its backlog,
//! its step's limit and the resource's limits before it is sent. The machine waits for the result,
//! so it gets exactly one answer for each call, even if the call's task panics or is stopped.

mod failures;
mod queued;
mod request;
mod workers;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::{
    plan::{self, Verb},
    transaction::{Index, Input, Known, Transaction},
    vote::{Ack, Proof, Reply},
};
use handfast_node_base::{platform::partition_host::Partition, template::PUBLISH};
use handfast_participants::{
    Branch, ServiceCall,
    service::{CallOptions, Service, ServiceResponse},
};
use handfast_runtime::stop_point;

use self::failures::is_failure;
pub(crate) use self::{queued::QueuedCall, request::CallRequest};
use super::{Execution, backlog::TargetQueue, call_queue::CallQueue};
use crate::resources::brokers::ORDER_KEY;
use crate::{
    model::{CallKind, Received, fault, functions::NOT_QUOTED, needs_mark, reply_input, unfilled},
    resources::Resource,
    runs::loss,
    telemetry::AttemptSpan,
};

/// The node cannot require the marks by itself, because the earlier SDK may be deployed again.
const MARKS_NOT_REQUIRED: &str = "this version of the saga was stored without today's SDK, so a \
    run that is started by name, a subscription or a flow takes a maintenance page for a step's \
    result: let the SDK store a new version";

/// The most redirections that one poll follows.
const REDIRECTS_MAX: usize = 5;

/// Makes a call, unless the resource is down. An ordered delivery first waits for those before it.
pub(super) fn call(
    execution: &Arc<Execution>,
    partition: &Partition<Transaction>,
    resource: &str,
    mut request: CallRequest,
) {
    let is_held = execution.runs.loss().holds(&request.gid, request.run);
    let Some(resource) = execution.resources.get(resource).filter(|_| !is_held) else {
        // Without a place, deliveries would arrive in the order in which they are retried.
        if let Some(key) = request.lane() {
            execution.reserve_in_order(resource, key, &request.gid, (request.run, request.branch));
        }
        let why = match is_held {
            true => loss::HELD.into(),
            false => format!("resource `{resource}` is not configured any more"),
        };
        return answer_without_call(execution, request, Reply::Broken(why));
    };
    execution.choose_queue(resource, partition, &mut request);
    let key = request.lane().map(str::to_owned);
    let request = match &key {
        Some(key) => execution.enter_in_order(resource, key, request),
        None => Some(request),
    };
    if let Some(request) = request {
        leave(execution, resource, request);
    }
}

/// Makes a call that waits for no other delivery of its ordered queue, unless it must sleep.
pub(crate) fn leave(
    execution: &Arc<Execution>,
    resource: &Arc<Resource>,
    mut request: CallRequest,
) {
    if !execution.admit_call(resource, &mut request) {
        return;
    }
    let throttles = &execution.throttles;
    if throttles.concern(request.subject(resource)) {
        let Some(workers) = &resource.workers else {
            return execution.call_when_unthrottled(resource, request);
        };
        // In this turn, so that no call that comes later takes the slot of a running function.
        if request.may_be_running(execution) && workers.may_attach(&request.gid) {
            request.limit.slot = throttles.count_as_running(request.subject(resource));
        }
    }
    enqueue(execution, resource, QueuedCall::new(request, Instant::now()));
}

/// Gives a call to its resource's queue, unless the resource is down.
pub(super) fn enqueue(execution: &Arc<Execution>, resource: &Arc<Resource>, call: QueuedCall) {
    match resource.down() {
        None => CallQueue::call(execution, resource, call),
        Some(fault) => {
            let QueuedCall { request, since } = call;
            let mut asked =
                ReplyOnce { execution, resource: Some(resource), request, since, answered: false };
            asked.answer(asked.reported(Reply::Unsent(fault), None));
        }
    }
}

/// Answers a call as not sent, if it waits for a worker, a limit, a suspension, or in its ordered
/// queue. It keeps its place in that queue.
pub(crate) fn withdraw(execution: &Arc<Execution>, gid: &str, known: &Known, branch: Index) {
    let name = known.branches.get(usize::from(branch)).map(|branch| &branch.resource);
    let resource = name.and_then(|name| execution.resources.get(name));
    if let Some(workers) = resource.and_then(|it| it.workers.as_ref()) {
        workers.withdraw(&gid.into(), branch, None);
    }
    execution.withdraw_waiting_delivery(gid, known, branch);
    execution.withdraw_throttled(gid, branch);
}

/// Answers a call without making it. After `Broken`, the branch waits for an operator.
pub(super) fn answer_without_call(execution: &Arc<Execution>, request: CallRequest, reply: Reply) {
    let since = Instant::now();
    ReplyOnce { execution, resource: None, request, since, answered: false }.answer(reply);
}

/// The result of sending a call.
struct SentCall {
    /// `None` if the service has accepted the call, and replies later.
    reply: Option<Reply>,
    /// The status of a service's response.
    status: Option<u16>,
    /// The function that a failed response names.
    function: Option<String>,
}

impl From<Reply> for SentCall {
    fn from(reply: Reply) -> Self {
        Self { reply: Some(reply), status: None, function: None }
    }
}

/// A request that must be answered. If it is dropped first, its result is not known.
struct ReplyOnce<'a> {
    execution: &'a Arc<Execution>,
    resource: Option<&'a Arc<Resource>>,
    request: CallRequest,
    since: Instant,
    answered: bool,
}

impl ReplyOnce<'_> {
    /// Makes the call, which has already `waited` for a part of its time limit. Returns `None` if
    /// the service has accepted the call, and replies later.
    async fn call(&self, resource: &Arc<Resource>, mut waited: Duration) -> Option<Reply> {
        let CallRequest { gid, run, branch, verb, within, filling, .. } = &self.request;
        if resource.can.takes_snapshots
            && let Some(held) = self.execution.isolation.holds_calls(resource)
        {
            Box::pin(held.then(async {})).await;
            waited = self.since.elapsed();
        }
        if let Some(fault) = resource.down() {
            return Some(self.reported(Reply::Unsent(fault), None));
        }
        let is_act = matches!(verb, Verb::Do | Verb::Try);
        // This comes before the check of the decision, so that an abort either stops the call or
        // sees it.
        let _running = is_act.then(|| self.execution.isolation.begin_step_call(gid));
        if is_act && self.execution.runs.table().is_decided(*run) {
            return Some(Reply::Unsent("it was decided while the call waited".into()));
        }
        let within = resource.call_within.min(*within);
        let Some(left) = within.checked_sub(waited).filter(|left| !left.is_zero()) else {
            return Some(Reply::Unsent(match resource.pace.is_limited() {
                true => "the resource's rate left no room for it in time".into(),
                false => "all calls that may run there at once were busy".into(),
            }));
        };
        let as_texts = resource.reads_texts();
        let content_type = resource.content_type();
        let call = match filling.call_with_type(*verb, *branch, as_texts, content_type.as_deref()) {
            Ok(call) => call,
            Err(missing) => return Some(unfilled(*verb, filling.is_polled(*branch), missing)),
        };
        let kind = CallKind::from(*verb);
        let shown =
            if kind == CallKind::Do && filling.is_polled(*branch) { CallKind::Poll } else { kind };
        self.execution.runs.table().asked(*run, *branch, shown);
        let calling = resource.calling(kind);
        stop_point::reach(format_args!("before_{}.{branch}", kind.name()));
        let mut span =
            self.execution.telemetry.spans().attempt((*run, *branch), kind, resource.for_span());
        let SentCall { reply, status, function } = self.send(resource, call, left, &mut span).await;
        span.replied(reply.as_ref(), status);
        stop_point::reach(format_args!("after_{}.{branch}", kind.name()));
        if let Some(item) = filling.item() {
            stop_point::reach(format_args!("after_{}.{branch}.{item}", kind.name()));
        }
        let fault = reply.as_ref().and_then(fault);
        let runs = &self.execution.runs;
        let took = calling.took();
        runs.table().answered(*run, *branch, shown, took, fault.as_deref());
        if let Some(status) = status.filter(|_| fault.is_some()) {
            runs.table().note_status(*run, *branch, status);
        }
        resource.replied(reply.as_ref().unwrap_or(&Reply::InProgress(0)));
        if let Some(Reply::Done(answer)) = &reply
            && is_act
            && filling.is_output_checked(*branch)
        {
            Box::pin(self.check_output(answer)).await;
        }
        reply.map(|reply| self.reported(reply, function.as_deref()))
    }

    /// Checks an output against the branches that use it when the run can no longer abort.
    async fn check_output(&self, answer: &Proof) {
        let CallRequest { gid, run, branch, filling, reason_to_pause, .. } = &self.request;
        let output = filling.output(*branch, answer.clone());
        if let Some(reason) = self.execution.check_output((gid, *run, *branch), &output).await {
            _ = reason_to_pause.set(reason.into());
        }
    }

    /// Sends a call in the way that its resource needs: as an SQL step, as an HTTP request, or
    /// through the participant.
    async fn send(
        &self,
        resource: &Resource,
        call: plan::Call,
        within: Duration,
        span: &mut AttemptSpan,
    ) -> SentCall {
        let CallRequest { gid, run, branch, verb, filling, .. } = &self.request;
        let id = self.execution.runs.branch_id(*run, *branch);
        let terms = (within, self.execution.runs.table().epoch);
        if let Some(sql) = call.sql {
            let step = filling.sql_step(Branch { id, gid: Arc::clone(gid) }, *verb, *sql, terms);
            return span.observe(resource.participant.run_step(step)).await.into();
        }
        let mut call = filling.service_call(gid, id, *verb, call, terms);
        span.pass_on(&mut call, filling.template(*verb, *branch));
        call.call.headers.extend(filling.keep_header(*verb, || self.execution.runs.now_ms()));
        if let Some(key) = self.request.lane().filter(|_| call.call.method == PUBLISH) {
            call.call.headers.push((ORDER_KEY.into(), key.into()));
        }
        match (resource.participant.as_service(), filling.later_reply(*verb, *branch)) {
            (Some(service), later) => {
                let has_rules = filling.responses(*verb, *branch).is_some()
                    || filling.calls(*branch).is_some_and(|calls| calls.act.responses.is_some())
                    || resource.responses != plan::Responses::default();
                let is_poll = *verb == Verb::Do && filling.is_polled(*branch);
                let needs_mark = filling.responses(*verb, *branch).is_some_and(needs_mark);
                let uses_refusal = filling.rules(*branch).is_some_and(|it| it.continues_on_refusal);
                let options = CallOptions { later, is_poll, has_rules, needs_mark, uses_refusal };
                self.request_to(service, resource, call, options).await
            }
            (None, None) => resource.participant.call(call).await.into(),
            (None, Some(later)) => {
                let reply = resource.participant.call_or_accept(call, later).await;
                SentCall { reply, status: None, function: None }
            }
        }
    }

    /// Sends a call to an HTTP service, and interprets the response by the call's rules.
    async fn request_to(
        &self,
        service: &Service,
        resource: &Resource,
        call: ServiceCall,
        options: CallOptions,
    ) -> SentCall {
        let CallRequest { ref gid, run, branch, ref filling, .. } = self.request;
        let sent_at = tokio::time::Instant::now();
        let sent = match options.is_poll {
            true => Box::pin(self.poll(service, resource, call, &options)).await,
            false => service.send(call, &options).await,
        };
        let response = match sent {
            Ok(response) => response,
            Err(Reply::Refused(unsendable)) if options.is_poll => {
                return unfilled(Verb::Do, true, unsendable).into();
            }
            Err(reply) => return reply.into(),
        };
        let status = response.status();
        let now = tokio::time::Instant::now();
        match status {
            429 => {
                let retry_after = response.retry_after_ms().map(Duration::from_millis);
                resource.pace.refused(sent_at, now, retry_after);
            }
            _ => resource.pace.taken(now),
        }
        if !options.needs_mark
            && let Some(saga) = filling.saga_of_function(response.verb(), branch)
            && response.is_marked()
            && resource.unprotected_sagas.lock().insert(saga.into())
        {
            tracing::warn!(saga, gid = &**gid, "{MARKS_NOT_REQUIRED}");
        }
        let received = Received { response: &response, branch, filling };
        let mut meant = received.interpret(&resource.responses, options.later.is_some());
        if let Some(Reply::Done(output)) = &mut meant.reply
            && let Some(hidden) = service.without_credentials(&output.0)
        {
            warn_of_hidden_output(resource, gid);
            // Otherwise it is recorded as it is, and only its views lose the credentials.
            if filling.can_replace_output(branch, &output.0, &hidden) {
                output.0 = hidden;
            }
        }
        if let Some(response) = meant.record.filter(|_| filling.item().is_none()) {
            self.execution.runs.send(gid, Input::Responded { run, branch, response });
        }
        let failure = meant.reply.as_ref().filter(|reply| is_failure(reply));
        let function = failure.and_then(|_| response.function());
        SentCall { reply: meant.reply, status: Some(status), function }
    }

    /// Sends a poll, and follows its redirections. All of them share the time of one call.
    async fn poll<'s>(
        &self,
        service: &'s Service,
        resource: &Resource,
        mut call: ServiceCall,
        options: &CallOptions,
    ) -> Result<ServiceResponse<'s>, Reply> {
        let CallRequest { branch, ref filling, .. } = self.request;
        let began = Instant::now();
        let within = call.within;
        let left = || within.saturating_sub(began.elapsed());
        let mut response = service.send(call.clone(), options).await?;
        for _ in 0..REDIRECTS_MAX {
            let received = Received { response: &response, branch, filling };
            let Some(path) = received.redirected_poll(&resource.responses) else { break };
            if resource.pace.is_limited() {
                let too_late = |_| Reply::Unknown("no time was left to follow a 303".into());
                tokio::time::timeout(left(), resource.pace.turn(false)).await.map_err(too_late)?;
            }
            (call.call.method, call.call.path, call.within) = ("GET".into(), path, left());
            response = service.send(call.clone(), options).await?;
        }
        Ok(response)
    }

    /// The queue that learns whether its target works. Workers ask for calls, and need no probes.
    /// A service's step must use up its retries, so that its run aborts or pauses.
    fn probed_queue(&self) -> Option<&TargetQueue> {
        let is_probed =
            self.resource.is_some_and(|it| it.workers.is_none()) && !self.request.is_step();
        self.request.queue.as_deref().filter(|_| is_probed)
    }

    /// Tells the machine that the service has accepted the call, and replies later.
    fn accepted(&mut self) {
        self.answered = true;
        if let Some(queue) = self.probed_queue() {
            queue.note_success();
        }
        let CallRequest { ref gid, run, branch, verb, .. } = self.request;
        let undo = verb == Verb::Undo;
        let now_ms = self.execution.runs.now_ms();
        self.execution.runs.send(gid, Input::Accepted { run, branch, undo, now_ms });
    }

    /// Sends the reply to the machine. A finished ordered delivery then lets the next one leave.
    fn answer(&mut self, reply: Reply) {
        self.answered = true;
        let CallRequest { gid, run, branch, verb, filling, .. } = &self.request;
        if let Some(queue) = self.probed_queue() {
            queue.note_reply(*run, &reply);
        }
        if let Some(fault) = fault(&reply) {
            let gid = &**gid;
            let name = verb.name();
            let has_workers = self.resource.is_some_and(|it| it.workers.is_some());
            let said = if has_workers { NOT_QUOTED } else { &fault };
            tracing::debug!(gid, branch, verb = name, fault = said, "a call was not done");
            if let (Verb::Ask, Reply::Broken(_)) = (verb, &reply) {
                let answer = &*fault;
                tracing::warn!(
                    gid,
                    answer,
                    "its caller's service cannot be asked; it is tried again"
                );
            }
        }
        let run = *run;
        let branch = *branch;
        let took = self.since.elapsed();
        let took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        let reply = match (verb, reply) {
            (Verb::Ask, Reply::Refused(refusal)) => Reply::Refused(filling.asked_back(refusal)),
            (_, Reply::Done(answer)) => Reply::Done(filling.output(branch, answer)),
            (_, reply) => filling.with_least_wait(reply),
        };
        let lack = match (verb, &reply) {
            (Verb::Do, Reply::Done(output)) => filling
                .reason_to_pause(branch, output)
                .or_else(|| self.request.reason_to_pause.get().map(|it| it.to_string())),
            _ => None,
        };
        let input = match (lack, reply) {
            (Some(detail), Reply::Done(output)) => {
                Input::AnsweredInPart { run, branch, output, detail, took_ms }
            }
            (_, reply) => reply_input(*verb, run, (branch, filling.item()), reply, took_ms),
        };
        let is_finished = matches!(input, Input::Acked { ack: Ack::Finished, .. });
        self.execution.runs.send(gid, input);
        if let (true, Some(resource), Some(key)) = (is_finished, self.resource, self.request.lane())
        {
            self.execution.finish_in_order(resource, key, &self.request);
        }
    }
}

impl Drop for ReplyOnce<'_> {
    fn drop(&mut self) {
        if !self.answered {
            self.answer(Reply::Unknown("the call was stopped before it answered".into()));
        }
    }
}

fn warn_of_hidden_output(resource: &Resource, gid: &str) {
    resource.hidden_output_warning.call_once(|| {
        tracing::warn!(
            resource = &*resource.name,
            gid,
            "an output repeats a credential of its resource, so callers get `[hidden]` in its \
             place; if that is a header and no secret, name it in `public_headers`"
        );
    });
}
