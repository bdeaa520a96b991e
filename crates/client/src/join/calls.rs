//! The calling side: the headers of a call, and the branches that its response reports.

use hyper::{HeaderMap, Method, StatusCode, header::HeaderValue};

use super::{JOIN_METHOD, JOINED_CALL, secret_value};
use crate::{
    Error, Open,
    transactions::open::Role,
    wire::join::{JOIN, JOINED, JoinHeader, NO_BRANCHES},
};

/// A successful response lacks `Handfast-Joined`. The transaction can only abort.
#[derive(Debug, thiserror::Error)]
#[error(
    "a called service responded with success but without `Handfast-Joined`, so it may have \
     committed by itself: run its handler in a Handfast client's block or middleware for joins"
)]
#[non_exhaustive]
pub struct NotJoined;

impl Open {
    /// The headers for **one** call to another service, with which it can [join](crate::join) this
    /// transaction. Hand its response to [`joined`](Self::joined). A savepoint does not take the
    /// call back. By `method`, the service's middleware notices that a redirect has turned the call
    /// into a GET.
    ///
    /// # Errors
    /// The transaction is not that of a running block, or the calls are nested too deeply.
    pub fn headers_for(&self, method: &Method) -> Result<HeaderMap, Error> {
        let mut headers = self.begin_call()?;
        // A method is a token, and so always a valid value.
        if let Ok(method) = HeaderValue::from_str(method.as_str()) {
            headers.insert(JOIN_METHOD, method);
        }
        Ok(headers)
    }

    /// Counts a call, and returns its ticket and trace context.
    fn begin_call(&self) -> Result<HeaderMap, Error> {
        let ticket = match &*self.role {
            Role::Opener { ticket: Some(ticket), .. } => ticket,
            Role::Callee(header) => &header.ticket,
            Role::Opener { ticket: None, .. } => {
                let why = "other services can only join a block: use `run_with`, not `open`";
                return Err(Error::Setup(why.into()));
            }
        };
        let mut progress = self.progress.lock();
        if progress.calls.is_closed {
            return Err(Error::Setup("the block has ended: make each call inside it".into()));
        }
        let call = format!("{}{}", self.call_stem(), progress.calls.count + 1);
        let header = JoinHeader::new(ticket.clone(), call).to_string();
        if let Err(bad) = header.parse::<JoinHeader>() {
            return Err(Error::Setup(format!("the calls are nested too deeply: {bad}")));
        }
        progress.calls.count += 1;
        drop(progress);
        self.open_in_background();
        let mut headers = HeaderMap::new();
        headers.insert(JOIN, secret_value(header));
        for (name, value) in trace(&self.handfast.link.headers) {
            headers.insert(name, value);
        }
        Ok(headers)
    }

    /// Notes the branches that a called service reports in its response. Call it for every
    /// response, also for an error: `tx.joined(response.status(), response.headers())?`.
    /// The transaction commits only if each call has a response with `Handfast-Joined`.
    ///
    /// # Errors
    /// The status is 2xx, but the service has not joined. Any other status is yours to check.
    pub fn joined(&self, status: StatusCode, headers: &HeaderMap) -> Result<(), NotJoined> {
        let lines = headers.get_all(JOINED).iter().filter_map(|line| line.to_str().ok());
        let names = lines.flat_map(|line| line.split(',')).map(str::trim);
        let (nones, branches): (Vec<_>, Vec<_>) =
            names.filter(|name| !name.is_empty()).partition(|name| *name == NO_BRANCHES);
        // A redirect or a server's error is not the handler's own response.
        let is_own = !nones.is_empty() && (status.is_success() || status.is_client_error());
        let mut progress = self.progress.lock();
        progress.calls.has_response = true;
        match branches.first() {
            Some(branch) if status.as_u16() >= 400 => {
                progress.calls.fail(format!("the call that has added `{branch}` got {status}"));
            }
            Some(_) => {
                for branch in branches {
                    if let Some(number) = self.call_number(branch) {
                        progress.calls.note_joined(number);
                    }
                    progress.reported.insert(branch.into());
                }
            }
            None if is_own => {
                let named = headers.get(JOINED_CALL).and_then(|it| it.to_str().ok());
                match named.and_then(|call| self.call_number(call)) {
                    Some(number) => progress.calls.note_joined(number),
                    None => progress.calls.note_unnamed(),
                }
            }
            None => {
                progress.calls.note_not_joined(status);
                if status.is_success() {
                    return Err(NotJoined);
                }
            }
        }
        Ok(())
    }

    /// The name of each call of this block is this text and a number.
    pub(crate) fn call_stem(&self) -> String {
        match &*self.role {
            Role::Opener { .. } => "call".into(),
            Role::Callee(header) => format!("{}.", header.call),
        }
    }

    /// The call to which a name belongs: 2 for `call2`, `call2:pay` and `call2.1:pay`.
    fn call_number(&self, name: &str) -> Option<u32> {
        name.strip_prefix(&self.call_stem())?.split([':', '.']).next()?.parse().ok()
    }
}

/// The headers of the W3C trace context. A `tracestate` may come in several lines.
pub(super) fn trace(headers: &HeaderMap) -> impl Iterator<Item = (&'static str, HeaderValue)> {
    ["traceparent", "tracestate"].into_iter().filter_map(|name| {
        let lines: Vec<_> = headers.get_all(name).iter().map(HeaderValue::as_bytes).collect();
        let value = HeaderValue::from_bytes(&lines.join(&b',')).ok()?;
        (!value.is_empty()).then_some((name, value))
    })
}
