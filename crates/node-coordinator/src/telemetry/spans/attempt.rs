//! Makes the span of one call to a participant. The code that makes the call creates an
//! [`AttemptSpan`], reports the result to it, and ends the span by dropping it.
//!
//! The span follows OpenTelemetry's semantic conventions for HTTP, databases and messaging. So its
//! status says whether the call has failed, and only `handfast.result` says whether it has taken
//! effect. It never has the response's text, which may quote a row or a body.

use std::sync::Arc;

use handfast_core::{
    id::RunId,
    plan,
    transaction::Index,
    vote::{Ack, Reply, RetryAfter, Vote},
};
use handfast_node_base::{config::BranchContent, template::PUBLISH};
use handfast_participants::{
    Capabilities, ServiceCall,
    status::{self, Status},
};
use handfast_wire::fence::Dialect;

use super::{
    RunTrace, Spans,
    export::{Item, Queue},
    now_ns,
    server::ServerAddress,
};
use crate::{
    model::{CallKind, checks::speaks, first_run_id, functions::RUN},
    telemetry::otlp::{Kind, Span},
};

/// The most spans that one run holds back. With more attempts, a transaction is in trouble, and
/// should be visible before its end.
const HELD_MAX: usize = 256;

/// The resource of an attempt.
pub(crate) struct CalledResource<'a> {
    pub(crate) name: &'a str,
    pub(crate) can: Capabilities,
    pub(crate) server: Option<&'a ServerAddress>,
    pub(crate) broker_kind: Option<&'a str>,
}

/// A call that runs. If it is dropped without a result, that is `unknown`.
pub(crate) struct AttemptSpan(Option<Box<RunningAttempt>>);

struct RunningAttempt {
    traced: Arc<RunTrace>,
    queue: Arc<Queue>,
    /// `None` if the call asks the caller's service whether its local transaction has committed.
    branch: Option<Index>,
    id: u64,
    /// `None` if the trace is not sampled.
    span: Option<Span>,
    began_ns: u64,
    result: &'static str,
    is_broker: bool,
    /// The last status that the server has answered with.
    status: Option<Status>,
}

impl Spans {
    pub(crate) fn attempt(
        &self,
        (run, branch): (RunId, Index),
        call: CallKind,
        resource: CalledResource<'_>,
    ) -> AttemptSpan {
        AttemptSpan(self.0.as_ref().and_then(|tracer| {
            let traced = Arc::clone(tracer.runs.lock().get(&first_run_id(run))?);
            let branch = (call != CallKind::Ask).then_some(branch);
            // The last 62 bits of a UUID are random.
            let id = uuid::Uuid::now_v7().as_u64_pair().1;
            let is_broker = resource.broker_kind.is_some();
            let span = traced.is_sampled().then(|| describe(&traced, id, branch, call, resource));
            let queue = Arc::clone(&tracer.queue);
            let began_ns = now_ns();
            let result = "unknown";
            let status = None;
            Some(Box::new(RunningAttempt {
                traced,
                queue,
                branch,
                id,
                span,
                began_ns,
                result,
                is_broker,
                status,
            }))
        }))
    }
}

fn describe(
    traced: &RunTrace,
    id: u64,
    branch: Option<Index>,
    call: CallKind,
    at: CalledResource<'_>,
) -> Span {
    let parent = branch.map_or(traced.ids.span, |branch| traced.branch_id(branch));
    let kind = if at.broker_kind.is_some() { Kind::Producer } else { Kind::Client };
    let mut span = traced.span((id, Some(parent)), &format!("{} {}", call.name(), at.name), kind);
    let seen = traced.seen.lock();
    if let Some(branch) = branch.and_then(|at| seen.branches.get(usize::from(at))) {
        span.text("handfast.branch", &branch.name);
    }
    span.text("handfast.call", call.name());
    span.text("handfast.resource", at.name);
    span.text("peer.service", at.name);
    if let Some(server) = at.server {
        server.describe(&mut span);
    }
    if let Some(system) = at.broker_kind {
        span.text("messaging.system", system);
        span.text("messaging.operation.name", "send");
        span.text("messaging.operation.type", "send");
    } else if let BranchContent::Sql(dialect) = speaks(at.can) {
        let system = if dialect == Dialect::Postgres { "postgresql" } else { "mysql" };
        span.text("db.system.name", system);
        // Other calls run the user's statements, which have no single name.
        match call {
            CallKind::Commit => span.text("db.operation.name", "COMMIT"),
            CallKind::Abort => span.text("db.operation.name", "ROLLBACK"),
            _ => {}
        }
    } else if !at.can.takes_calls && at.server.is_some_and(|it| it.http_scheme.is_some()) {
        // A shard.
        span.text("http.request.method", "POST");
    }
    span
}

impl AttemptSpan {
    /// Makes this span the parent of what the receiver of the call does. `planned` is the call
    /// before its templates were filled in.
    pub(crate) fn pass_on(&mut self, call: &mut ServiceCall, planned: Option<&plan::Call>) {
        let Some(RunningAttempt { traced, id, span, is_broker, .. }) = self.0.as_deref_mut() else {
            return;
        };
        let ids = traced.ids;
        let parent = if span.is_some() { *id } else { ids.parent.unwrap_or(ids.span) };
        call.trace = format!("00-{:032x}-{parent:016x}-{:02x}", ids.trace, traced.flags);
        let Some(span) = span else { return };
        span.number("handfast.attempt", call.attempt);
        if call.call.method == RUN {
            span.text("code.function.name", &call.call.path);
        } else if call.call.method != PUBLISH {
            span.text("http.request.method", &call.call.method);
            if call.attempt > 1 {
                span.number("http.request.resend_count", call.attempt - 1);
            }
        } else if let Some(planned) = planned.filter(|_| *is_broker) {
            // What a template is filled with comes from inputs and outputs.
            match planned.path == call.call.path {
                true => span.text("messaging.destination.name", &planned.path),
                false => span.text("messaging.destination.template", &planned.path),
            }
        }
    }

    /// Runs the call to a database or a shard, and notes the status of its response.
    pub(crate) async fn observe<T>(&mut self, call: impl Future<Output = T>) -> T {
        let Some(running) = self.0.as_mut().filter(|it| it.span.is_some()) else {
            return call.await;
        };
        // Boxed, so that a call without a span does not carry it.
        let (answer, status) = Box::pin(status::observe(call)).await;
        running.status = status;
        answer
    }

    pub(crate) fn voted(&mut self, vote: &Vote) {
        match vote {
            Vote::Yes(_) => self.result("done", ErrorType::None),
            Vote::ReadOnly => self.result("read_only", ErrorType::None),
            Vote::No(refusal) => self.result("refused", ErrorType::Code(&refusal.code)),
            Vote::Lost(refusal) => self.result("unknown", ErrorType::Status(&refusal.code)),
        }
    }

    pub(crate) fn acked(&mut self, ack: &Ack) {
        match ack {
            Ack::Finished => self.result("done", ErrorType::None),
            Ack::Heuristic(_) => self.result("heuristic", ErrorType::Code("heuristic")),
            Ack::InProgress(_) => self.result("in_progress", ErrorType::None),
            Ack::Unsent(_) => self.result("unsent", ErrorType::Code("unsent")),
            Ack::RetryAfter(later) => self.later(later),
            Ack::Broken(_) => self.result("broken", ErrorType::Status("broken")),
            Ack::Unknown(_) => self.result("unknown", ErrorType::Status("unknown")),
        }
    }

    /// `reply` is `None` if the service has accepted the call, and replies later.
    pub(crate) fn replied(mut self, reply: Option<&Reply>, http_status: Option<u16>) {
        if let (Some(running), Some(status)) = (&mut self.0, http_status) {
            running.status = Some(Status::Http(status));
        }
        match reply {
            None => self.result("accepted", ErrorType::None),
            Some(Reply::Done(_)) => self.result("done", ErrorType::None),
            Some(Reply::Refused(refusal)) => self.result("refused", ErrorType::Code(&refusal.code)),
            Some(Reply::InProgress(_)) => self.result("in_progress", ErrorType::None),
            Some(Reply::Unsent(_)) => self.result("unsent", ErrorType::Code("unsent")),
            Some(Reply::RetryAfter(later)) => self.later(later),
            Some(Reply::Broken(_)) => self.result("broken", ErrorType::Status("broken")),
            Some(Reply::Unknown(_)) => self.result("unknown", ErrorType::Status("unknown")),
        }
    }

    fn later(&mut self, later: &RetryAfter) {
        let result = if later.may_be_done { "unknown" } else { "later" };
        self.result(result, ErrorType::Status(result));
    }

    fn result(&mut self, result: &'static str, fault: ErrorType<'_>) {
        let Some(running) = &mut self.0 else { return };
        running.result = result;
        let Some(span) = &mut running.span else { return };
        let error_status = match (running.status.take(), fault) {
            (Some(Status::Http(status)), _) => {
                span.number("http.response.status_code", status.into());
                (status >= 400).then(|| status.to_string())
            }
            // The adapter has dealt with that error, and gone on.
            (None, _) | (_, ErrorType::None) => None,
            (Some(Status::Database { refusal, .. }), ErrorType::Code(code)) if refusal != code => {
                None
            }
            (Some(Status::Database { code, .. }), _) => {
                span.text("db.response.status_code", &code);
                Some(code)
            }
        };
        match fault {
            ErrorType::None => {}
            ErrorType::Code(code) => span.fail(code),
            ErrorType::Status(otherwise) => span.fail(error_status.as_deref().unwrap_or(otherwise)),
        }
    }
}

/// The `error.type` of a call.
#[derive(Clone, Copy)]
enum ErrorType<'a> {
    /// It has not failed.
    None,
    /// This code.
    Code(&'a str),
    /// The server's status if that is an error, and else this code.
    Status(&'a str),
}

impl Drop for RunningAttempt {
    fn drop(&mut self) {
        let Some(mut span) = self.span.take() else { return };
        let began = self.began_ns;
        let ended = now_ns();
        span.times(began, ended);
        span.text("handfast.result", self.result);
        let mut seen = self.traced.seen.lock();
        if let Some(branch) = self.branch.and_then(|at| seen.branches.get_mut(usize::from(at))) {
            branch.times_ns = Some((branch.times_ns.map_or(began, |it| it.0.min(began)), ended));
        }
        let leaving = match &mut seen.held {
            Some(held) if held.len() < HELD_MAX => return held.push(span),
            Some(held) => std::mem::take(held),
            None => Vec::new(),
        };
        drop(seen);
        leaving.into_iter().chain([span]).for_each(|span| self.queue.push(Item::Span(span)));
    }
}
