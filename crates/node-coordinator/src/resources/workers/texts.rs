//! Converts between the texts of the workers' protocol and the node's types. A lease is a text that
//! names its run, branch and attempt, so that a node that did not hand it out can still find its
//! call. A worker's result becomes a reply for the state machine. Results come from users' code, so
//! refusals and exceptions are shortened before they are stored.

use std::sync::Arc;

use handfast_core::{
    id::{BranchId, RunId, check_name},
    limits::OUTPUT_BYTES_MAX,
    vote::{Cause, Proof, Refusal, Reply, RetryAfter},
};

use super::{
    Returned,
    protocol::{WorkerException, WorkerOutcome, WorkerResult},
    table::{AttemptId, CallLease},
};
use crate::model::{
    SERVICE_REFUSED,
    functions::{AttemptOrigin, EXCEPTION_BYTES_MAX},
    view::shortened,
};

/// So that a long message leaves room for the stack.
const MESSAGE_BYTES_MAX: usize = 900;
/// The range of a function's wish to be called later, as for a service's `Retry-After`.
const RETRY_AFTER_MS_MIN: u64 = 100;
const RETRY_AFTER_MS_MAX: u64 = handfast_saga::WAIT_MS_MAX;
/// The end of a suspect's lease.
const SUSPECT_MARK: &str = "/s";

impl CallLease {
    /// The lease as a worker gets it. `/` can separate its parts, since no gid and no id of a
    /// branch has one.
    pub(crate) fn text(&self) -> String {
        let Self {
            gid, branch, is_undo, serial: AttemptId { time_of_day_ms, number, term }, ..
        } = self;
        let verb = if *is_undo { "undo" } else { "do" };
        let mark = if self.is_suspect { SUSPECT_MARK } else { "" };
        format!("{gid}/{branch}/{verb}/{time_of_day_ms:x}/{number:x}/{term:x}{mark}")
    }

    /// The lease, and the run of its branch.
    pub(crate) fn parse(text: &str) -> Option<(Self, RunId)> {
        let mut parts = text.split('/');
        let (gid, branch, verb) = (parts.next()?, parts.next()?, parts.next()?);
        let mut next = || u64::from_str_radix(parts.next()?, 16).ok();
        let serial = AttemptId { time_of_day_ms: next()?, number: next()?, term: next()? };
        let (id, item) = branch.split_once('.').unwrap_or((branch, "0"));
        let is_valid = check_name(gid).is_ok() && item.len() <= 4 && item.parse::<u16>().is_ok();
        let lease = Self {
            gid: gid.into(),
            branch: branch.into(),
            is_undo: verb == "undo",
            serial,
            is_suspect: Self::names_suspect(text),
        };
        is_valid.then_some((lease, BranchId::parse(id)?.run))
    }

    pub(crate) fn branch_and_item(&self) -> Option<(BranchId, Option<u16>)> {
        match self.branch.split_once('.') {
            Some((id, item)) => Some((BranchId::parse(id)?, Some(item.parse().ok()?))),
            None => Some((BranchId::parse(&self.branch)?, None)),
        }
    }

    pub(crate) fn names_suspect(text: &str) -> bool {
        text.ends_with(SUSPECT_MARK)
    }

    /// The gid, even if the rest is wrong.
    pub(crate) fn gid_in(text: &str) -> &str {
        text.split('/').next().unwrap_or_default()
    }
}

impl WorkerResult {
    /// Whether the worker says that the function may have had an effect after its lease.
    pub(super) fn may_be_late(&self, was_silent: bool) -> bool {
        match self.outcome {
            WorkerOutcome::Done | WorkerOutcome::Failed => self.needs_undo,
            // Every refusal of an external step has the flag, even one that is only sent again.
            WorkerOutcome::Refused => self.needs_undo && was_silent,
            WorkerOutcome::NotStarted => false,
        }
    }

    /// The result for the state machine; `None` if the function has not begun.
    pub(super) fn returned(self, worker: &Arc<str>) -> Option<Returned> {
        let body = self.body.unwrap_or_else(|| "null".into());
        let unreadable = || serde_json::from_str::<serde_json::Value>(&body).err();
        let reply = match self.outcome {
            WorkerOutcome::NotStarted => return None,
            WorkerOutcome::Failed => {
                let detail = self.exception.unwrap_or_default().text();
                match self.retry_after_ms {
                    None => Reply::Unknown(detail),
                    // The function may have done a part of its work, so an abort must undo it.
                    Some(after_ms) => Reply::RetryAfter(RetryAfter {
                        detail,
                        after_ms: after_ms.clamp(RETRY_AFTER_MS_MIN, RETRY_AFTER_MS_MAX),
                        may_be_done: true,
                        is_worked_on: true,
                    }),
                }
            }
            WorkerOutcome::Done => match unreadable() {
                None => Reply::Done(Proof(body)),
                Some(why) => Reply::Unknown(format!("its output is not JSON: {why}")),
            },
            WorkerOutcome::Refused => {
                let message = match unreadable().is_none() && body.len() <= OUTPUT_BYTES_MAX {
                    true => body,
                    // As a string, each byte may take six.
                    false => {
                        serde_json::Value::from(shortened(body, OUTPUT_BYTES_MAX / 8)).to_string()
                    }
                };
                let code = SERVICE_REFUSED.into();
                let cause = Cause::Business;
                Reply::Refused(Refusal { code, message, cause })
            }
        };
        let origin = AttemptOrigin::new(Some(worker), self.function.as_deref());
        let is_given_back = self.given_back && self.outcome == WorkerOutcome::Failed;
        Some(Returned { reply, needs_undo: self.needs_undo, is_given_back, origin })
    }
}

impl WorkerException {
    /// Type and message on the first line, which is all that lists show, and then the stack.
    fn text(&self) -> String {
        let kind = if self.kind.is_empty() { "an error" } else { &self.kind };
        let head = match self.message.trim() {
            "" => kind.into(),
            message => format!("{kind}: {message}"),
        };
        let whole = [&shortened(head, MESSAGE_BYTES_MAX), "\n", &self.stack].concat();
        // PostgreSQL stores no NUL, and terminals obey other control characters.
        let is_plain = |c: char| !c.is_control() || matches!(c, '\n' | '\t');
        let whole = whole.replace("\r\n", "\n").replace(|c| !is_plain(c), " ");
        shortened(whole.trim_end().into(), EXCEPTION_BYTES_MAX)
    }
}
