//! Calls a saga's function in a worker, a user's process that fetches its calls from the node. This
//! file puts the call into the workers' queue, waits for its end, and translates that end into a
//! reply for the machine. Unlike a call of a service, such a call may wait or run for hours, and
//! its worker may die, so waiting and lost workers must not use up the step's retries. `calls`
//! comes here for resources of workers.

mod throttled;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::{
    plan::Verb,
    transaction::{Input, Response, Timer},
    vote::{Cause, Proof, Refusal, Reply, RetryAfter},
};
use handfast_participants::service::function_key;
use handfast_runtime::stop_point;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use self::throttled::CallInTable;
use super::ReplyOnce;
use crate::{
    execution::moving::BlockPin,
    model::{
        CallKind, SERVICE_REFUSED,
        call_rules::CallSubject,
        fault,
        functions::{Function, RUN, UNDO_BEFORE_FALLBACK, has_undo_before_fallback},
        unfilled,
    },
    resources::{
        Resource,
        limiter::Slot,
        workers::{
            CallEnding, EndedCall, FunctionCall, Purpose, Receipt, Returned, WaitingTask, Workers,
            protocol::WorkerCall,
        },
    },
    telemetry::AttemptSpan,
};

/// The refusal of a step whose own refusal is no longer in memory, as JSON.
const UNDO_INTERRUPTED: &str = "\"it has refused, and the undo before its fallback was interrupted \
    or has failed, so the step is not run again\"";

/// A call that is ready for the queue, and where its end arrives.
type ReadyCall = (FunctionCall<WaitingTask>, oneshot::Receiver<EndedCall>);

impl ReplyOnce<'_> {
    /// Runs the call in a worker, and answers the machine. `pin` keeps the run's block at this node
    /// until the call is in the queue, which a move then empties.
    pub(super) async fn run_function(
        mut self,
        (resource, workers): (&Arc<Resource>, &Workers),
        pin: Option<BlockPin>,
    ) {
        // A call that a stop or a move cuts off is no failed try: the next node attaches to it.
        self.answered = true;
        let permit = self.request.permit.take();
        let slot = self.request.limit.slot.take();
        let ended = self.attempt((resource, workers), self.request.verb, pin, permit, slot).await;
        let Some(ended) = ended else { return };
        let EndedCall { mut ending, took, mut receipt } = ended;
        if let CallEnding::Lost { costs_attempt, .. } = &mut ending {
            // The function may have had its effect, and `attempts: 1` asks for no repeat.
            *costs_attempt |= self.request.filling.has_single_attempt(self.request.branch);
        }
        let is_blocked = matches!(ending, CallEnding::Blocked { .. });
        let is_free_loss = matches!(
            ending,
            CallEnding::Lost { costs_attempt: false, .. }
                | CallEnding::Returned(Returned { is_given_back: true, .. })
        );
        let reply = match ending {
            CallEnding::Returned(Returned {
                reply: Reply::Refused(refusal),
                needs_undo: true,
                ..
            }) => self.refused_with_effect((resource, workers), refusal, &mut receipt).await,
            ending @ CallEnding::Returned(Returned { reply: Reply::Refused(_), .. }) => {
                Some(reply_of(ending))
            }
            // The machine knows that a call may have had an effect, so it undoes the step.
            _ if self.may_be_undone() => Some(Reply::Refused(Refusal {
                code: SERVICE_REFUSED.into(),
                message: UNDO_INTERRUPTED.into(),
                cause: Cause::Business,
            })),
            ending => Some(reply_of(ending)),
        };
        // The time in the queue does not count against the retries. Nor does that of a refusal,
        // which the machine would replace with a timeout, or of an attempt whose worker has failed.
        let is_free = is_blocked || is_free_loss || matches!(reply, Some(Reply::InProgress(_)));
        let took = if is_free { Duration::ZERO } else { took };
        self.since = Instant::now().checked_sub(took).unwrap_or(self.since);
        reply.into_iter().for_each(|reply| self.answer(reply));
        if is_blocked {
            // The undo is stuck now. Its next call waits in the table for the function's end.
            let timer = Timer::Retry(self.request.run, self.request.branch);
            self.execution.runs.send(&self.request.gid, Input::Fired(timer));
        }
    }

    /// Whether this is the do of a step whose undo may have begun. Its function must not run again:
    /// it could return what its provider remembers for the key, and count as done without effect.
    fn may_be_undone(&self) -> bool {
        let request = &self.request;
        request.verb == Verb::Do && request.filling.has_undo_before_fallback(request.branch)
    }

    /// The machine undoes a refused step only if an earlier call may have had an effect. So it is
    /// told "in progress" first, and its next call gets the refusal. A fallback needs a certain
    /// refusal, so there the step is undone before the machine learns of it.
    async fn refused_with_effect(
        &self,
        at: (&Arc<Resource>, &Workers),
        refusal: Refusal,
        receipt: &mut Option<Receipt>,
    ) -> Option<Reply> {
        let request = &self.request;
        let refused = Reply::Refused(refusal);
        let branch = request.branch;
        let filling = &request.filling;
        let has_undo = filling.template(Verb::Undo, branch).is_some();
        if request.verb != Verb::Do || !has_undo || filling.is_repeated() {
            return Some(refused);
        }
        let has_fallback = filling.rules(branch).is_some_and(|rules| rules.continues_on_refusal);
        if has_fallback && self.record_undo_before_fallback().await {
            // The worker's report must not wait for the undo.
            *receipt = None;
            let undone = loop {
                let ended = self.attempt(at, Verb::Undo, None, None, None).await?;
                // An undo that only waits, or was given back, has not failed. So the fallback is
                // still possible.
                if !matches!(
                    ended.ending,
                    CallEnding::Blocked { .. }
                        | CallEnding::Returned(Returned { is_given_back: true, .. })
                ) {
                    break ended;
                }
            };
            *receipt = undone.receipt;
            if matches!(reply_of(undone.ending), Reply::Done(_)) {
                return Some(refused);
            }
        }
        at.1.keep(&request.gid, self.branch_id().into(), refused);
        Some(Reply::InProgress(0))
    }

    /// Returns whether the record is on disk. Only then may the undo begin.
    async fn record_undo_before_fallback(&self) -> bool {
        let (gid, run, branch) = (&self.request.gid, self.request.run, self.request.branch);
        let mut response = Box::<Response>::default();
        response.values = Proof(UNDO_BEFORE_FALLBACK.into());
        self.execution.runs.send(gid, Input::Responded { run, branch, response });
        // Unlike `Runs::look`, this waits for a store that is down.
        let _ = self.execution.runs.ask(|_| ()).await;
        let known = self.execution.runs.known(gid).await.ok().flatten();
        known.is_some_and(|known| known.run == run && has_undo_before_fallback(&known, branch))
    }

    /// Queues one call for the workers, and waits for its end. `None` if the run has left this
    /// node.
    async fn attempt(
        &self,
        (resource, workers): (&Arc<Resource>, &Workers),
        verb: Verb,
        pin: Option<BlockPin>,
        permit: Option<OwnedSemaphorePermit>,
        slot: Option<Slot>,
    ) -> Option<EndedCall> {
        let (gid, run, branch) = (&self.request.gid, self.request.run, self.request.branch);
        let table = self.execution.runs.table();
        let kind = CallKind::from(verb);
        let mut span =
            self.execution.telemetry.spans().attempt((run, branch), kind, resource.for_span());
        let (mut call, end) = match self.prepare(verb, &mut span) {
            Ok(prepared) => prepared,
            Err(reply) => {
                let ending = CallEnding::Returned(Returned::by_node(reply));
                return Some(EndedCall { ending, took: Duration::ZERO, receipt: None });
            }
        };
        call.permit = permit;
        if verb == Verb::Do && (self.may_be_undone() || workers.has_kept(gid, &call.branch)) {
            // No function runs for it, so it is no attempt to show or to count.
            workers.add(gid, || call.never_handed_out());
            drop(pin);
            return end.await.ok();
        }
        table.asked(run, branch, kind);
        let _calling = resource.calling(kind);
        stop_point::reach(format_args!("before_{}.{branch}", kind.name()));
        // The abort may have come before the call is in the queue, and has released the locks.
        let is_aborted = || verb == Verb::Do && table.is_decided(run);
        let throttles = &self.execution.throttles;
        let mut changes = throttles.changes();
        let in_table = CallInTable {
            workers,
            gid,
            branch: &Arc::clone(&call.branch),
            function_saga: &Arc::clone(&call.saga),
            subject: CallSubject { verb, ..self.request.subject(resource) },
        };
        let is_throttled = throttles.concern(in_table.subject);
        call.is_throttled = is_throttled;
        workers.add(gid, || if is_aborted() { call.never_handed_out() } else { call });
        drop(pin);
        let follow_rules = async {
            if !is_throttled {
                _ = changes.changed().await;
            }
            Box::pin(in_table.follow_rules(throttles, changes, slot)).await
        };
        let mut ended = tokio::select! {
            biased;
            ended = end => ended.ok()?,
            never = follow_rules => match never {},
        };
        stop_point::reach(format_args!("after_{}.{branch}", kind.name()));
        // The function may have had its effect, and `attempts: 1` asks for no repeat.
        if let CallEnding::Returned(Returned { reply, is_given_back: true, .. }) = &mut ended.ending
            && !(verb == Verb::Do && self.request.filling.has_single_attempt(branch))
        {
            // It costs a step no try, and the next call still has a higher `attempt`, by which its
            // function knows that an earlier one may have acted.
            *reply = Reply::RetryAfter(RetryAfter {
                detail: "its worker has stopped, and has given the call back".into(),
                after_ms: 0,
                may_be_done: true,
                is_worked_on: true,
            });
        }
        let described;
        let reply = match &ended.ending {
            CallEnding::Returned(returned) => &returned.reply,
            other => {
                described = without_result(other);
                &described
            }
        };
        self.report_attempt(workers, verb, &ended.ending, reply);
        span.replied(Some(reply), None);
        table.answered(run, branch, kind, ended.took, fault(reply).as_deref());
        resource.count_reply(reply);
        if let Reply::Done(answer) = reply
            && verb == Verb::Do
            && self.request.filling.is_output_checked(branch)
        {
            Box::pin(self.check_output(answer)).await;
        }
        Some(ended)
    }

    fn prepare(&self, verb: Verb, span: &mut AttemptSpan) -> Result<ReadyCall, Reply> {
        let super::CallRequest { ref gid, run, branch: index, within, ref filling, .. } =
            self.request;
        let runs = &self.execution.runs;
        let call = filling.call(verb, index, false).map_err(|it| unfilled(verb, false, it))?;
        let terms = (within, runs.table().epoch);
        let mut sent = filling.service_call(gid, runs.branch_id(run, index), verb, call, terms);
        span.pass_on(&mut sent, None);
        let branch = sent.take_id();
        let call = sent.call;
        let function = Function::at(&call.path).filter(|_| call.method == RUN);
        let Function { saga, version, step } = function.ok_or_else(|| {
            Reply::Broken(format!("workers take only calls such as `{RUN} /order/1/charge`"))
        })?;
        let traces = [("traceparent".into(), sent.trace), ("tracestate".into(), sent.trace_state)];
        let headers = call.headers.into_iter().map(|(name, it)| (name.to_ascii_lowercase(), it));
        let headers = headers.chain(traces).chain(filling.keep_header(verb, || runs.now_ms()));
        let of = ((run.epoch, run.number), Arc::from(&*branch));
        let name = format!("{saga}@{version}");
        let timeout_ms = filling.function_timeout_ms(verb, index);
        let call = WorkerCall {
            lease: String::new(),
            key: function_key(&sent.gid, &branch, sent.has_uuid_key),
            gid: sent.gid.to_string(),
            branch,
            saga: saga.into(),
            version,
            step: step.into(),
            verb: verb.name().into(),
            attempt: sent.attempt,
            timeout_ms,
            headers: headers.filter(|(_, value)| !value.is_empty()).collect(),
            body: call.body,
        };
        let purpose = match verb {
            Verb::Do | Verb::Try => Purpose::Step,
            Verb::Undo | Verb::Cancel => Purpose::Undo,
            Verb::Deliver | Verb::Confirm | Verb::Ask => Purpose::Delivery,
        };
        let (sender, end) = oneshot::channel();
        let lacks_output = self.request.verb == Verb::Undo && !filling.is_known_done();
        let without_output = lacks_output.then(|| Box::new(filling.clone()));
        let caller =
            WaitingTask { index, call, without_output, since: Instant::now(), turn: None, sender };
        let mut call = FunctionCall::new(of, (name.into(), step, purpose), timeout_ms, caller);
        call.key = self.request.key;
        call.may_be_running = self.request.may_be_running(self.execution);
        Ok((call, end))
    }

    fn branch_id(&self) -> String {
        let id = self.execution.runs.branch_id(self.request.run, self.request.branch);
        match self.request.filling.item() {
            Some(item) => handfast_participants::service::item_id(&id, item),
            None => id.to_string(),
        }
    }
}

fn reply_of(ending: CallEnding<Returned>) -> Reply {
    match ending {
        CallEnding::Returned(returned) => returned.reply,
        other => without_result(&other),
    }
}

fn without_result(ending: &CallEnding<Returned>) -> Reply {
    match ending {
        CallEnding::Lost { worker, costs_attempt, .. } => {
            let detail = format!(
                "the worker {worker} has lost its lease: it has ended, is paused, or is cut off"
            );
            match costs_attempt {
                true => Reply::Unknown(detail),
                // This reply costs a step no try.
                false => Reply::RetryAfter(RetryAfter {
                    detail,
                    after_ms: 0,
                    may_be_done: true,
                    is_worked_on: true,
                }),
            }
        }
        CallEnding::Blocked { step, worker, timeout_ms } => Reply::Broken(format!(
            "the undo waits for {step}, which is overdue: it has outrun its timeout of \
             {timeout_ms} ms, and still runs in the worker {worker}; restart that worker if the \
             function does not end"
        )),
        CallEnding::Overdue(worker) => Reply::Unknown(format!(
            "the function has outrun its timeout, and still runs in the worker {worker}"
        )),
        CallEnding::Withdrawn | CallEnding::Returned(_) => {
            Reply::Unsent("it waited for a worker".into())
        }
    }
}
