//! Calls to a run that waits. The node counts each of them once, so they are safe to repeat.

use std::time::Duration;

use hyper::Method;
use serde::Serialize;

use crate::{
    Error, Handfast,
    barrier::{Call, CallKind, Settled},
    connection::link::{escape, json},
    wire::{
        AdvanceClock, CancelDelivery, ClockTime, RawJson, Receipt, ReplyOp, ReplyResult, SendReply,
        SendSignal, whole_ms,
    },
};

/// The most bytes of a refusal that become its reason.
const REASON_BYTES_MAX: usize = 256;

impl Handfast {
    /// Sends a signal, whose `data` becomes the output of its wait; `&()` is no data. A signal that
    /// comes early is kept, and a repeated one counts once.
    ///
    /// # Errors
    /// It is [too late](Error::is_too_late), or the run has no such signal. After
    /// [`Error::NoAnswer`] it may have been taken: send it again.
    pub async fn signal(
        &self,
        gid: &str,
        name: &str,
        data: &impl Serialize,
    ) -> Result<Receipt, Error> {
        let data = RawJson::of(data).map_err(|e| Error::Setup(format!("`data`: {e}")))?;
        self.receipt(gid, "signal", &SendSignal { name: name.into(), data }).await
    }

    /// Reports the result of a step that has answered 202.
    ///
    /// # Errors
    /// As [`signal`](Self::signal).
    pub async fn reply(&self, gid: &str, reply: &SendReply) -> Result<Receipt, Error> {
        self.receipt(gid, "reply", reply).await
    }

    /// Replies to a call that [`barrier::accept`](crate::barrier::accept) has accepted, with the
    /// result of [`barrier::run`](crate::barrier::run). Commit that transaction first.
    ///
    /// Returns `None` if Handfast no longer waits for it. Work that is done is then undone.
    ///
    /// # Errors
    /// The reply may not have arrived. Repeat the run and the reply; nothing is done twice.
    pub async fn reply_to(&self, call: &Call, settled: &Settled) -> Result<Option<Receipt>, Error> {
        let op = match call.kind() {
            CallKind::Do => ReplyOp::Do,
            CallKind::Undo => ReplyOp::Undo,
            other => return Err(Error::Setup(format!("a `{}` has no reply", other.name()))),
        };
        let (result, answer) = match settled {
            Settled::Late => return Ok(None),
            Settled::Empty => (ReplyResult::Done, &[][..]),
            Settled::Done(answer) => (ReplyResult::Done, &answer.bytes[..]),
            Settled::Refused(answer) => (ReplyResult::Refused, &answer.bytes[..]),
            Settled::Missing | Settled::Contradicted => (ReplyResult::Refused, &[][..]),
        };
        let text = String::from_utf8_lossy(answer);
        let reason = (result == ReplyResult::Refused && !text.is_empty())
            .then(|| text[..text.floor_char_boundary(REASON_BYTES_MAX)].into());
        // As in a response, text that is not JSON becomes a string.
        let output = match op == ReplyOp::Do && !text.is_empty() {
            true => RawJson::try_from(text.to_string()).or_else(|_| RawJson::of(&text)).ok(),
            false => None,
        };
        let (branch, output) = (call.branch().into(), output.unwrap_or_default());
        match self.reply(call.gid(), &SendReply { branch, op, result, output, reason }).await {
            Err(error) if error.is_too_late() => Ok(None),
            other => other.map(Some),
        }
    }

    /// Cancels a delayed delivery.
    ///
    /// # Errors
    /// It is [too late](Error::is_too_late), because the delivery may have left. Otherwise as
    /// [`signal`](Self::signal).
    pub async fn cancel(&self, gid: &str, branch: &str) -> Result<Receipt, Error> {
        self.receipt(gid, "cancel", &CancelDelivery { branch: branch.into() }).await
    }

    /// Skips time at a node with the setting `test_clock`. Returns its new time, in milliseconds
    /// since 1970, once the timers that are due have been taken.
    ///
    /// # Errors
    /// The node has no test clock, or did not answer. The client does not repeat this after a lost
    /// answer, because that would skip twice.
    pub async fn advance_clock(&self, by: Duration) -> Result<u64, Error> {
        let (path, body) =
            ("/v1/clock:advance".into(), json(&AdvanceClock { by_ms: whole_ms(by) }));
        let call = self.link.call_once(Method::POST, path, Some(body), self.link.timeout).await;
        self.link.parsed::<ClockTime>(call).map(|time| time.now_ms)
    }

    async fn receipt(
        &self,
        gid: &str,
        verb: &str,
        body: &impl Serialize,
    ) -> Result<Receipt, Error> {
        let (link, path) = (&self.link, format!("/v1/transactions/{}:{verb}", escape(gid)));
        link.parsed(link.call(Method::POST, path, Some(json(body)), link.timeout).await)
    }
}
