//! One transaction through several services.
//!
//! The caller sends [`Open::headers_for`] with each call, and hands the response to
//! [`Open::joined`]. The called service works in [`Handfast::join`], or with axum behind
//! `JoinLayer`. `docs/internals/session-protocol.md` has the protocol.

mod account;
#[cfg(feature = "barrier-axum")]
mod axum;
mod callee;
mod calls;

use hyper::{HeaderMap, StatusCode, header::HeaderValue};
use uuid::Uuid;

pub(crate) use self::account::CallAccount;
#[cfg(feature = "barrier-axum")]
pub use self::axum::{JoinLayer, JoinService};
pub use self::{callee::Callee, calls::NotJoined};
use crate::{
    Handfast, Open,
    connection::http::Call,
    transactions::{block::AbortOnDrop, open::Role, start::in_block},
    wire::{
        header::{BadCall, one},
        join::{JOIN, JOINED, JoinHeader, NO_BRANCHES, OWNER},
    },
};

/// The request header with the method that the caller has sent, before any redirect.
const JOIN_METHOD: &str = "handfast-join-method";

/// The response header that says to which call a `Handfast-Joined: none` belongs.
const JOINED_CALL: &str = "handfast-joined-call";

/// Why a called service has not done its part. Nothing of this run can commit.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error<E> {
    /// `Handfast-Join` is missing or malformed. The block did not run.
    #[error(transparent)]
    BadHeader(BadCall),
    /// The ticket is not that of a transaction at this node.
    #[error("the node does not accept the ticket in `Handfast-Join`")]
    BadTicket,
    /// The same request has arrived before. The work of that run still counts.
    #[error("another run of this call has already joined the transaction")]
    RepeatedCall,
    /// The transaction takes no more branches.
    #[error("the transaction is already committed or aborted")]
    Late,
    /// The block returned `Ok`, but a part of its work is missing. The text says which.
    #[error("{0}")]
    Incomplete(String),
    /// The block's own error.
    #[error("{0}")]
    Block(E),
}

impl<E> Error<E> {
    /// The status to respond with. For the block's own error, any other from 400 is right too.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::BadHeader(_) => StatusCode::BAD_REQUEST,
            Self::BadTicket => StatusCode::FORBIDDEN,
            Self::RepeatedCall | Self::Late => StatusCode::CONFLICT,
            Self::Incomplete(_) | Self::Block(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }
}

/// The node refuses a whole call, and not only one of its branches.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum CallRefusal {
    BadTicket,
    Repeated,
    Late,
}

impl CallRefusal {
    /// Reads the response to a request that adds a branch.
    pub fn of(call: &Call) -> Option<Self> {
        let problem = call.last.as_ref().ok().filter(|it| it.status >= 400)?.problem()?;
        match problem.code.as_str() {
            "bad_ticket" => Some(Self::BadTicket),
            "repeated_call" => Some(Self::Repeated),
            "wrong_state" => Some(Self::Late),
            _ => problem.transaction.map(|_| Self::Late),
        }
    }
}

impl Handfast {
    /// Runs `block` as a part of the caller's transaction, whose ticket is in the `headers` of its
    /// request. The block must [`prepare`](crate::session::Joined::prepare) each session.
    ///
    /// Returns the headers for the response, and the block's value. The outcome is not known yet:
    /// the caller decides it later. To let the caller go on after a 4xx of your own, add no
    /// branch, return `Ok`, and respond with these headers.
    ///
    /// # Errors
    /// Respond with [`Error::status`]. If the block may have added a branch, the transaction is
    /// aborted, as it is if this future is dropped.
    pub async fn join<T, E>(
        &self,
        headers: &HeaderMap,
        block: impl AsyncFnOnce(&Callee) -> Result<T, E>,
    ) -> Result<(HeaderMap, T), Error<E>> {
        let run = HandlerRun::start(self, headers).map_err(Error::BadHeader)?;
        let returned = in_block(block(&run.callee)).await;
        run.finish(returned).await
    }
}

/// One run of a called service's handler.
struct HandlerRun {
    /// The name that the caller has given the call.
    call: String,
    callee: Callee,
    abandoned: AbortOnDrop,
}

impl HandlerRun {
    fn start(handfast: &Handfast, headers: &HeaderMap) -> Result<Self, BadCall> {
        let header: JoinHeader = one(headers, JOIN)?.parse()?;
        let mut handfast = handfast.clone();
        let to_node = &mut handfast.link.headers;
        to_node.insert(JOIN, secret_value(header.to_string()));
        to_node.insert(OWNER, secret_value(Uuid::new_v4().simple().to_string()));
        for (name, value) in calls::trace(headers) {
            to_node.insert(name, value);
        }
        let call = header.call.clone();
        let open = Open::new(handfast, header.ticket.gid().into(), Role::Callee(header));
        Ok(Self { call, abandoned: AbortOnDrop::new(&open), callee: Callee(open) })
    }

    async fn finish<T, E>(self, returned: Result<T, E>) -> Result<(HeaderMap, T), Error<E>> {
        let ended = self.judge(returned);
        if ended.is_err() {
            self.callee.0.give_up("a called service failed").await;
        }
        self.abandoned.disarm();
        ended
    }

    fn judge<T, E>(&self, returned: Result<T, E>) -> Result<(HeaderMap, T), Error<E>> {
        let mut progress = self.callee.0.progress.lock();
        progress.calls.is_closed = true;
        let value = match progress.refusal {
            Some(CallRefusal::BadTicket) => return Err(Error::BadTicket),
            Some(CallRefusal::Repeated) => return Err(Error::RepeatedCall),
            Some(CallRefusal::Late) => return Err(Error::Late),
            None => returned.map_err(Error::Block)?,
        };
        if let Some(why) = progress.missing_work(&self.callee.0.call_stem()) {
            return Err(Error::Incomplete(why));
        }
        if progress.unprepared_sessions > 0 {
            let why = "a session is not prepared: call `prepare` on each one before you respond";
            return Err(Error::Incomplete(why.into()));
        }
        let names = Vec::from_iter(progress.reported.iter().map(String::as_str)).join(", ");
        // Without its name, a second `none` of this call could count for a call that was lost.
        let report: &[_] = match names.is_empty() {
            true => &[(JOINED, NO_BRANCHES), (JOINED_CALL, self.call.as_str())],
            false => &[(JOINED, names.as_str())],
        };
        let mut headers = HeaderMap::new();
        for (name, text) in report {
            let text = HeaderValue::from_str(text).map_err(|e| Error::Incomplete(e.to_string()))?;
            headers.insert(*name, text);
        }
        Ok((headers, value))
    }
}

/// A header that `Debug` does not show.
fn secret_value(text: String) -> HeaderValue {
    let mut value = HeaderValue::try_from(text).expect("tickets and owners are visible ASCII");
    value.set_sensitive(true);
    value
}
