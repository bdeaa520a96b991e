//! One request with a key, from its arrival until it runs.
//!
//! It runs in a task of its own, which goes on if the caller hangs up.

use std::{future::poll_fn, sync::Arc};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Either, Full, LengthLimitError, Limited};
use hyper::{HeaderMap, Request, Response, body::Body};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tower_service::Service;

use super::{
    Begun, BodyDigest, KEY, RequestBody, ResponseBody, Store, StoreError,
    answer::{accepted, mark_lost, replayed},
    caller::Identity,
    fingerprint::{self, Fingerprint, fingerprint, without_fields},
    polling::Polled,
    refusal::Refusal,
    rule::{Checked, IfRunning},
    stream::BoxError,
    work::{finish, work},
};
use crate::{
    barrier::{BadCall, call::idempotency_key},
    wire::{BeginKey, KeyEnd},
};

/// What is needed to answer a request.
pub struct Exchange<S, H> {
    pub store: S,
    pub rule: Arc<Checked>,
    pub service: H,
}

/// The result of a service with response bodies `R` and errors `E`.
pub type Answer<R, E> = Result<Response<ResponseBody<R>>, E>;

/// The caller of a request, as its task sees it.
pub struct Caller<R, E>(oneshot::Sender<Answer<R, E>>);

impl<R, E> Caller<R, E> {
    /// Does nothing if the caller has gone.
    pub fn answer(self, answer: Answer<R, E>) {
        let _ = self.0.send(answer);
    }

    pub fn tell(self, response: Response<Bytes>) {
        self.answer(Ok(whole(response)));
    }
}

/// A response whose body is in memory.
pub fn whole<R>(response: Response<Bytes>) -> Response<ResponseBody<R>> {
    response.map(|body| Either::Right(Either::Left(Full::new(body))))
}

/// A request that was read to its end.
struct Asked<B> {
    key: String,
    begin: BeginKey,
    /// As in [`Fingerprint`].
    is_whole: bool,
    request: Request<RequestBody<B>>,
}

/// A request that waits for its run.
type Offer<B> = Arc<Mutex<Option<Request<RequestBody<B>>>>>;

/// Takes the request back if its caller hangs up before it runs.
struct TakeBack<B>(Offer<B>);

impl<B> Drop for TakeBack<B> {
    fn drop(&mut self) {
        take(&self.0);
    }
}

fn take<B>(offer: &Offer<B>) -> Option<Request<RequestBody<B>>> {
    offer.lock().take()
}

impl<S: Store, H> Exchange<S, H> {
    pub async fn answer<B, R>(self, request: Request<B>, identity: Identity) -> Answer<R, H::Error>
    where
        H: Service<Request<RequestBody<B>>, Response = Response<R>> + Send + 'static,
        H::Future: Send,
        H::Error: Send,
        B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
        R: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let rule = Arc::clone(&self.rule);
        let refuse = |refusal: Refusal| Ok(whole(refusal.under(&rule.rule)));
        let Asked { key, begin, is_whole, request } = match read(&rule, request, identity).await {
            Ok(asked) => asked,
            Err(refusal) => return refuse(refusal),
        };
        let accept = rule.rule.if_running == IfRunning::Accept;
        let polled = accept.then(|| Polled {
            key: key.clone(),
            method: request.method().clone(),
            path: request.uri().path().into(),
        });
        let offer = Arc::new(Mutex::new(Some(request)));
        let _hang_up = TakeBack(Arc::clone(&offer));
        let (caller, answer) = oneshot::channel();
        tokio::spawn(self.run((key, begin, is_whole), offer, polled, Caller(caller)));
        // Without an answer, the task has panicked, or the runtime is about to end.
        answer.await.unwrap_or_else(|_| refuse(Refusal::BrokeOff))
    }

    async fn run<B, R>(
        mut self,
        (key, begin, is_whole): (String, BeginKey, bool),
        offer: Offer<B>,
        polled: Option<Polled>,
        caller: Caller<R, H::Error>,
    ) where
        H: Service<Request<RequestBody<B>>, Response = Response<R>>,
        R: Body<Data = Bytes, Error: Into<BoxError>>,
    {
        let rule = &self.rule.rule;
        let refusal = match self.store.begin(&key, begin).await {
            Ok(Begun::Running(run)) => {
                return match take(&offer) {
                    // In a box, so that a replay does not carry its state.
                    Some(request) => Box::pin(work(self, &key, run, request, caller)).await,
                    // The caller has gone, and nothing has begun.
                    None => drop(finish(&self.store, &run, KeyEnd::Retry, None).await),
                };
            }
            Ok(Begun::Done(replay)) => return caller.tell(replayed(replay, &rule.docs)),
            Ok(Begun::Busy) => match polled {
                Some(polled) => return caller.tell(accepted(&polled.address())),
                None => Refusal::Running,
            },
            Ok(Begun::Differs(parts)) if is_whole => Refusal::Differs(without_fields(parts)),
            Ok(Begun::Differs(parts)) => Refusal::Differs(parts),
            Ok(Begun::Unknown) => Refusal::Unknown,
            Ok(Begun::Absent) => Refusal::Unfit("The store began no run".into()),
            Err(error) => {
                tracing::warn!(key, %error, "idempotency keys are not available");
                if rule.run_without_store
                    && !matches!(error, StoreError::Refused(_))
                    && let Some(request) = take(&offer)
                {
                    let mut answer = call(&mut self.service, request).await;
                    answer.iter_mut().for_each(|response| mark_lost(response.headers_mut()));
                    return caller.answer(answer.map(|response| response.map(Either::Left)));
                }
                match error {
                    StoreError::Refused(why) => Refusal::Unfit(why),
                    _ => Refusal::Away,
                }
            }
        };
        caller.tell(refusal.under(rule));
    }
}

/// Calls the service as soon as it is ready.
pub async fn call<H: Service<Q>, Q>(service: &mut H, request: Q) -> Result<H::Response, H::Error> {
    poll_fn(|context| service.poll_ready(context)).await?;
    service.call(request).await
}

/// Reads a request to its end, so that a caller that hangs up before has begun nothing.
async fn read<B>(
    checked: &Checked,
    request: Request<B>,
    identity: Identity,
) -> Result<Asked<B>, Refusal>
where
    B: Body<Data = Bytes, Error: Into<BoxError>>,
{
    let rule = &checked.rule;
    let (head, body) = request.into_parts();
    let key = key(checked, &head.headers).map_err(Refusal::BadKey)?;
    let guest_part = identity.guest_part(false);
    let Identity { caller, former_caller, headers } = identity;
    if caller.is_none() && rule.caller_required {
        return Err(Refusal::NoCaller(headers.to_string()));
    }
    let (Fingerprint { parts, is_whole }, body) = match head.extensions.get::<BodyDigest>() {
        Some(digest) if digest.length() > rule.request_bytes_max as u64 => {
            return Err(Refusal::TooLong(rule.request_bytes_max));
        }
        Some(digest) => {
            let digest = fingerprint::Body::Known(digest);
            (fingerprint(checked, &head, digest), Either::Left(body))
        }
        None => {
            let body = collected(body, rule.request_bytes_max).await?;
            let whole = fingerprint::Body::Whole(&body);
            (fingerprint(checked, &head, whole), Either::Right(Full::new(body)))
        }
    };
    let begin = BeginKey {
        fingerprint: parts.into_iter().chain(guest_part).collect(),
        caller,
        former_caller,
        lease_ms: rule.lease_ms,
        retain_ms: rule.retain_ms,
        wait_ms: Some(rule.wait_ms),
        if_unknown: rule.if_unknown,
        ..BeginKey::default()
    };
    Ok(Asked { key, begin, is_whole, request: Request::from_parts(head, body) })
}

fn key(checked: &Checked, headers: &HeaderMap) -> Result<String, BadCall> {
    if checked.key_header == KEY {
        return idempotency_key(headers);
    }
    let values = headers.get_all(&checked.key_header).iter();
    idempotency_key(&values.map(|value| (KEY, value.clone())).collect())
}

async fn collected<B>(body: B, most: usize) -> Result<Bytes, Refusal>
where
    B: Body<Data = Bytes, Error: Into<BoxError>>,
{
    if body.size_hint().lower() > most as u64 {
        return Err(Refusal::TooLong(most));
    }
    let body = Limited::new(body, most).collect().await;
    body.map(|body| body.to_bytes()).map_err(|e| match e.is::<LengthLimitError>() {
        true => Refusal::TooLong(most),
        false => Refusal::Unread(e.to_string()),
    })
}
