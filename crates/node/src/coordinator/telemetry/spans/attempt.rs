//! The span of one call to a participant.
//!
//! It has the status "error" only if the call is known to have failed. It never has the answer's
//! text, which may quote a row or a body.

use std::sync::Arc;

use handfast_core::{
    id::RunId,
    transaction::Index,
    vote::{Ack, Reply, RetryAfter, Vote},
};
use handfast_participants::{Capabilities, ServiceCall};
use handfast_wire::fence::Dialect;

use super::{
    RunTrace, Spans,
    export::{Item, Queue},
    now_ns,
};
use crate::{
    config::Speaks,
    coordinator::model::{CallKind, checks::speaks, first_run_id},
    otlp::{Kind, Span},
    template::PUBLISH,
};

/// With more attempts, a transaction is in trouble, and should be seen before its end.
const HELD_MAX: usize = 256;

/// The resource of an attempt.
pub(crate) struct CalledResource<'a> {
    pub(crate) name: &'a str,
    pub(crate) can: Capabilities,
    pub(crate) broker_kind: Option<&'a str>,
}

/// A call that runs. If it is dropped without a result, that is `unknown`.
pub(crate) struct AttemptSpan(Option<Box<Running>>);

struct Running {
    traced: Arc<RunTrace>,
    queue: Arc<Queue>,
    /// `None` if the caller's service is asked back.
    branch: Option<Index>,
    id: u64,
    /// `None` if the trace is not sampled.
    span: Option<Span>,
    began_ns: u64,
    result: &'static str,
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
            let span = traced.is_sampled().then(|| describe(&traced, id, branch, call, resource));
            let (queue, began_ns) = (Arc::clone(&tracer.queue), now_ns());
            Some(Box::new(Running { traced, queue, branch, id, span, began_ns, result: "unknown" }))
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
    if let Some(system) = at.broker_kind {
        span.text("messaging.system", system);
        span.text("messaging.operation.name", "send");
        span.text("messaging.operation.type", "send");
    } else if let Speaks::Sql(dialect) = speaks(at.can) {
        let system = if dialect == Dialect::Postgres { "postgresql" } else { "mysql" };
        span.text("db.system.name", system);
    }
    span
}

impl AttemptSpan {
    /// Makes this span the parent of what the receiver of the call does.
    pub(crate) fn pass_on(&mut self, call: &mut ServiceCall) {
        let Some(Running { traced, id, span, .. }) = self.0.as_deref_mut() else { return };
        let ids = traced.ids;
        let parent = if span.is_some() { *id } else { ids.parent.unwrap_or(ids.span) };
        call.trace = format!("00-{:032x}-{parent:016x}-{:02x}", ids.trace, traced.flags);
        if let Some(span) = span {
            span.number("handfast.attempt", call.attempt);
            if call.call.method != PUBLISH {
                span.text("http.request.method", &call.call.method);
            }
        }
    }

    pub(crate) fn voted(&mut self, vote: &Vote) {
        match vote {
            Vote::Yes(_) => self.result("done", None),
            Vote::ReadOnly => self.result("read_only", None),
            Vote::No(refusal) => self.result("refused", Some(&refusal.code)),
            Vote::Lost(_) => {}
        }
    }

    pub(crate) fn acked(&mut self, ack: &Ack) {
        match ack {
            Ack::Finished => self.result("done", None),
            Ack::Heuristic(_) => self.result("heuristic", Some("heuristic")),
            Ack::InProgress(_) => self.result("in_progress", None),
            Ack::Unsent(_) => self.result("unsent", Some("unsent")),
            Ack::RetryAfter(later) => self.later(later),
            Ack::Broken(_) => self.result("broken", None),
            Ack::Unknown(_) => {}
        }
    }

    /// `None` if the service has accepted the call, and replies later.
    pub(crate) fn replied(mut self, reply: Option<&Reply>) {
        match reply {
            None => self.result("accepted", None),
            Some(Reply::Done(_)) => self.result("done", None),
            Some(Reply::Refused(refusal)) => self.result("refused", Some(&refusal.code)),
            Some(Reply::InProgress(_)) => self.result("in_progress", None),
            Some(Reply::Unsent(_)) => self.result("unsent", Some("unsent")),
            Some(Reply::RetryAfter(later)) => self.later(later),
            Some(Reply::Broken(_)) => self.result("broken", None),
            Some(Reply::Unknown(_)) => {}
        }
    }

    fn later(&mut self, later: &RetryAfter) {
        if !later.may_be_done {
            self.result("later", None);
        }
    }

    fn result(&mut self, result: &'static str, error: Option<&str>) {
        let Some(running) = &mut self.0 else { return };
        running.result = result;
        if let (Some(span), Some(code)) = (&mut running.span, error) {
            span.fail(code);
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let Some(mut span) = self.span.take() else { return };
        let (began, ended) = (self.began_ns, now_ns());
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
