//! The work of a request, and the end of its run.

use std::{panic::AssertUnwindSafe, time::Duration};

use bytes::Bytes;
use futures_util::FutureExt as _;
use http_body_util::{BodyExt as _, Either, Full, Limited};
use hyper::{Request, Response, Uri, body::Body, header::CONTENT_LENGTH, http::response::Parts};
use tower_service::Service;

use super::{
    RequestBody, Store, StoreError,
    answer::{self, mark_lost, with_body},
    exchange::{Caller, Exchange, call},
    refusal::Refusal,
    rule::Rule,
    stream::{BoxError, Poured, line},
};
use crate::{
    connection::backoff::Backoff,
    wire::{KeyEnd, StoredResponse},
};

/// How long to try to end a run while the store is away.
pub const KEEP_TRYING: Duration = Duration::from_secs(600);
const PAUSE_LONGEST: Duration = Duration::from_secs(30);

/// Runs a request, stores its answer, and gives it to the caller.
pub async fn work<S, H, B, R>(
    exchange: Exchange<S, H>,
    key: &str,
    run: S::Run,
    mut request: Request<RequestBody<B>>,
    caller: Caller<R, H::Error>,
) where
    S: Store,
    H: Service<Request<RequestBody<B>>, Response = Response<R>>,
    R: Body<Data = Bytes, Error: Into<BoxError>>,
{
    request.extensions_mut().insert(run.clone());
    let (Exchange { store, rule, mut service }, asked) = (exchange, request.uri().clone());
    let result = AssertUnwindSafe(call(&mut service, request)).catch_unwind().await;
    let running = Running { store, key, run, rule: &rule.rule };
    match result {
        Ok(Ok(response)) => running.respond(&asked, response, caller).await,
        Ok(Err(error)) => {
            running.break_off().await;
            caller.answer(Err(error));
        }
        Err(_) => {
            let refusal = running.break_off().await;
            caller.tell(refusal.under(&rule.rule));
        }
    }
}

/// A run whose service has answered.
struct Running<'r, S: Store> {
    store: S,
    key: &'r str,
    run: S::Run,
    rule: &'r Rule,
}

impl<S: Store> Running<'_, S> {
    async fn respond<R, E>(self, asked: &Uri, response: Response<R>, caller: Caller<R, E>)
    where
        R: Body<Data = Bytes, Error: Into<BoxError>>,
    {
        let (mut head, body) = response.into_parts();
        let end = answer::end(self.rule, asked, &head, S::ATOMIC);
        if let KeyEnd::Retry | KeyEnd::Unknown = end {
            if end == KeyEnd::Unknown && !S::ATOMIC {
                tracing::error!(key = self.key, "it is not known whether a request was done");
            }
            // The caller gets its answer in any case.
            let _ = finish(&self.store, &self.run, end, None).await;
            return caller.answer(Ok(Response::from_parts(head, Either::Left(body))));
        }
        let most = self.rule.response_bytes_max;
        let (length, stored) = (length(&head, &body), answer::stored(self.rule, &head));
        if length.is_none_or(|length| length > most as u64) {
            // Without a length, the headers are sent before it is known whether the body fits.
            if length.is_some() {
                mark_lost(&mut head.headers);
            }
            // In a box: it is most of a request's state, and few requests need it.
            return Box::pin(self.stream(head, body, length.is_some(), (end, stored), caller))
                .await;
        }
        let docs = &self.rule.docs;
        let body = Limited::new(body, most).collect();
        let Ok(Ok(body)) = AssertUnwindSafe(body).catch_unwind().await else {
            let refusal = self.break_off().await;
            return caller.tell(refusal.response(docs));
        };
        let body = body.to_bytes();
        match self.keep(end, with_body(stored, &body)).await {
            Ok(is_stored) => {
                if !is_stored {
                    mark_lost(&mut head.headers);
                }
                let body = Either::Right(Either::Left(Full::new(body)));
                caller.answer(Ok(Response::from_parts(head, body)));
            }
            Err(refusal) => caller.tell(refusal.response(docs)),
        }
    }

    /// Gives the answer to the caller while the service is still writing it.
    async fn stream<R, E>(
        self,
        head: Parts,
        body: R,
        knows_length: bool,
        (end, stored): (KeyEnd, StoredResponse),
        caller: Caller<R, E>,
    ) where
        R: Body<Data = Bytes, Error: Into<BoxError>>,
    {
        let (line, streamed) = line();
        let streamed = Either::Right(Either::Right(streamed));
        caller.answer(Ok(Response::from_parts(head, streamed)));
        let poured = line.pour(body, knows_length, self.rule.response_bytes_max);
        let last = match AssertUnwindSafe(poured).catch_unwind().await {
            Ok(Ok(Poured { kept, held })) => {
                let stored = match kept {
                    Some(kept) => with_body(stored, &kept),
                    None => stored,
                };
                self.keep(end, stored)
                    .await
                    .map(|_| held)
                    .map_err(|refusal| refusal.to_string().into())
            }
            Ok(Err(error)) => {
                self.break_off().await;
                Err(error)
            }
            Err(_) => Err(self.break_off().await.to_string().into()),
        };
        line.end(last);
    }

    /// Ends the run with its answer. Returns whether the store took all of it. An error is what the
    /// caller must be told instead of the answer.
    ///
    /// If the store is away, the caller gets the answer all the same. It is true, and a caller that
    /// has it does not send the request again. An error would make it do that, and with the key not
    /// stored, the request would be done twice.
    async fn keep(self, end: KeyEnd, response: StoredResponse) -> Result<bool, Refusal> {
        let status = response.status;
        let mut result = finish(&self.store, &self.run, end, Some(response)).await;
        let is_taken = result.is_ok();
        if let Err(StoreError::Refused(why)) = &result {
            tracing::warn!(key = self.key, why, "the store refuses the answer to a request");
            let without_body = StoredResponse { status, omitted: true, ..Default::default() };
            result = finish(&self.store, &self.run, end, Some(without_body)).await;
        }
        let Err(error) = result else { return Ok(is_taken) };
        tracing::error!(key = self.key, %error, "the answer to a request is not stored");
        match error {
            StoreError::Superseded => Err(Refusal::Superseded),
            _ if S::ATOMIC => Err(Refusal::NotCommitted),
            _ => Ok(false),
        }
    }

    /// Ends a run that has no answer. Returns what to tell the caller.
    async fn break_off(self) -> Refusal {
        // If this fails, the run ends with its lease, and the result is the same.
        let _ = finish(&self.store, &self.run, KeyEnd::Unknown, None).await;
        if S::ATOMIC {
            return Refusal::NotCommitted;
        }
        tracing::error!(key = self.key, "a request broke off; it is not known whether it was done");
        Refusal::BrokeOff
    }
}

/// Ends a run. If the store is away, this goes on trying in the background: otherwise, the lease
/// would end, and nobody would know what became of the request.
pub async fn finish<S: Store>(
    store: &S,
    run: &S::Run,
    end: KeyEnd,
    response: Option<StoredResponse>,
) -> Result<(), StoreError> {
    let result = store.complete(run.clone(), end, response.clone()).await;
    if let Err(StoreError::Unavailable(_)) = result
        && !S::ATOMIC
    {
        tokio::spawn(keep_trying(store.clone(), run.clone(), end, response));
    }
    result
}

async fn keep_trying<S: Store>(
    store: S,
    run: S::Run,
    end: KeyEnd,
    response: Option<StoredResponse>,
) {
    let mut backoff = Backoff::new(Duration::from_secs(1), PAUSE_LONGEST).within(KEEP_TRYING);
    while backoff.wait().await {
        let result = store.complete(run.clone(), end, response.clone()).await;
        if !matches!(result, Err(StoreError::Unavailable(_))) {
            break;
        }
    }
}

/// The length of a body, if the caller knows it before it has read everything.
fn length(head: &Parts, body: &impl Body) -> Option<u64> {
    let said = || head.headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok();
    body.size_hint().exact().or_else(said)
}
