//! Tells the machine of each failed attempt of a call, so that operators can still see the last
//! failure after the call has ended or the node has restarted.
//!
//! `calls` and `calls::workers` report a failure only at the place where the call fails. So a call
//! that was withdrawn, has only waited, or was cut off by a stop is no failure.

use handfast_core::{
    plan::Verb,
    transaction::{CallFailure, Input},
    vote::Reply,
};

use super::ReplyOnce;
use crate::{
    model::{
        CallKind, fault,
        functions::{AttemptOrigin, Function, first_line},
        view::stuck::short_answer,
    },
    resources::workers::{CallEnding, Returned, Workers, protocol::WorkerFailure},
};

/// Whether a reply is a failed attempt. A refusal is a result, and "in progress" is no result yet.
pub(super) fn is_failure(reply: &Reply) -> bool {
    match reply {
        Reply::Done(_) | Reply::Refused(_) | Reply::InProgress(_) => false,
        Reply::RetryAfter(later) => !later.is_worked_on,
        Reply::Unsent(_) | Reply::Unknown(_) | Reply::Broken(_) => true,
    }
}

impl ReplyOnce<'_> {
    /// Reports the reply if it is a failure, and returns it. The call's answer must follow.
    pub(super) fn reported(&self, reply: Reply, function: Option<&str>) -> Reply {
        if is_failure(&reply) {
            let origin = AttemptOrigin::new(None, function);
            self.send_failure(self.request.verb, &self.failure_text(&reply), origin);
        }
        reply
    }

    /// Reports the attempt of a function if it has failed, to its run and to its worker's list.
    pub(super) fn report_attempt(
        &self,
        workers: &Workers,
        verb: Verb,
        ending: &CallEnding<Returned>,
        reply: &Reply,
    ) {
        let origin = match ending {
            CallEnding::Returned(returned) if is_failure(reply) => returned.origin.clone(),
            CallEnding::Lost { worker, .. } | CallEnding::Overdue(worker) => {
                AttemptOrigin::new(Some(worker), None)
            }
            CallEnding::Returned(_) | CallEnding::Blocked { .. } | CallEnding::Withdrawn => return,
        };
        let text = self.failure_text(reply);
        let call = self.request.filling.template(verb, self.request.branch);
        if let Some(worker) = &origin.worker
            && let Some(Function { saga, version, step }) =
                call.and_then(|it| Function::at(&it.path))
        {
            let failure = WorkerFailure {
                gid: self.request.gid.to_string(),
                saga: format!("{saga}@{version}"),
                step: step.into(),
                verb: CallKind::from(verb).name().into(),
                at_ms: self.execution.runs.now_ms(),
                message: short_answer(first_line(&text)),
                function: origin.function.clone(),
            };
            workers.note_failure(worker, failure);
        }
        self.send_failure(verb, &text, origin);
    }

    /// The text of a failure, without credentials. An exception may quote its arguments, and those
    /// may have the credential of any service.
    fn failure_text(&self, reply: &Reply) -> String {
        let mut text = fault(reply).unwrap_or_default().into_owned();
        self.execution.hide_all_credentials(&mut text);
        text
    }

    fn send_failure(&self, verb: Verb, text: &str, origin: AttemptOrigin) {
        let runs = &self.execution.runs;
        if verb == Verb::Ask || !runs.is_migrated() {
            return;
        }
        let failure = Box::new(CallFailure {
            branch: self.request.branch,
            verb,
            // The machine fills in the count.
            count: 0,
            at_ms: runs.now_ms(),
            text: text.into(),
            worker: origin.worker.as_deref().map(String::from),
            function: origin.function,
        });
        runs.send(&self.request.gid, Input::Failed { run: self.request.run, failure });
    }
}
