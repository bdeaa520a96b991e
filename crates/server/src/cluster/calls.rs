//! Carries the calls of nodes: to another node over HTTP, and to a part of this one directly.
//!
//! An answer always has the status 200, so that a problem which the caller expects, such as a lock
//! that is held, is neither logged nor counted as a failed request.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::{
    body::{Body, Bytes},
    extract::Request,
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode},
    response::{IntoResponse as _, Response},
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use futures_util::future::BoxFuture;
use handfast_client::wire;
use handfast_node::{
    context::Permit as _,
    members::{Sent, To, Transport},
};
use handfast_participants::http::CallError;
use sha2::{Digest as _, Sha256};
use tokio::time::timeout;

use super::{
    peer::Peer,
    repeat::{Cause, Refusal, until_taken},
    state::{ForwardTarget, State},
};
use crate::http::{
    Problem,
    auth::{Denied, same},
    body::{self, Bound},
    codes,
    door::{Access, Door, Routes},
    path_param::PathParam,
};

const ROUTE: &str = "/calls/{name}";
/// Has the token of nodes.
pub(super) const NODE: HeaderName = HeaderName::from_static("handfast-node");
/// `owner`, `block-N`, or `epoch-N`.
const TO: HeaderName = HeaderName::from_static("handfast-to");
/// Marks an answer that is a problem.
const PROBLEM: HeaderName = HeaderName::from_static("handfast-problem");
/// The longest call, and the longest answer.
const BYTES_MAX: usize = 256 << 20;
/// A call that takes longer leaves its place to others. It may wait for a lock that they release.
const SLOW: Duration = Duration::from_millis(50);

type Answer = Result<Vec<u8>, Problem>;

/// What shows that a request comes from a node of this cluster.
pub(super) struct Token {
    pub value: HeaderValue,
    digest: [u8; 32],
}

impl Token {
    pub fn new(secret: [u8; 32]) -> Self {
        let text = BASE64.encode(secret);
        let mut value = HeaderValue::from_str(&text).expect("Base64 fits a header");
        value.set_sensitive(true);
        Self { value, digest: Sha256::digest(text).into() }
    }

    pub fn is_in(&self, headers: &HeaderMap) -> bool {
        headers.get(NODE).is_some_and(|given| same(&self.digest, &Sha256::digest(given).into()))
    }
}

/// The [`Transport`] of this node's share and owner.
pub(super) struct Calls(pub Arc<State>);

impl Transport for Calls {
    fn send(&self, Sent { to, name, may_repeat, body }: Sent) -> BoxFuture<'_, Answer> {
        Box::pin(async move {
            let (state, body, was_lost) = (&*self.0, body.into(), AtomicBool::new(false));
            let call = Call { state, to, name, may_repeat, body, was_lost };
            match until_taken(state, false, None, || call.attempt()).await {
                Err(refusal) if call.was_lost.load(Relaxed) && is_refusal(&refusal) => {
                    Err(call.unknown(&refusal.line()))
                }
                answer => answer,
            }
        })
    }
}

struct Call<'a> {
    state: &'a State,
    to: To,
    name: &'static str,
    may_repeat: bool,
    body: Bytes,
    /// Whether an attempt may have been carried out.
    was_lost: AtomicBool,
}

impl Call<'_> {
    async fn attempt(&self) -> Result<Answer, Refusal<Answer>> {
        let answer = match self.state.target_for(self.to) {
            ForwardTarget::Here(part, _) => part.answer(self.name, &self.body).await,
            ForwardTarget::Elsewhere(peer) => self.forward(&peer).await?,
            ForwardTarget::Closed => {
                return Ok(Err(Problem::new(&codes::STOPPING, "it has ended")));
            }
            ForwardTarget::Opening => {
                return Err(Refusal::new(Cause::Starting, "this node is starting"));
            }
            ForwardTarget::Vacant => {
                return Err(Refusal::new(Cause::Away, "no node has taken over"));
            }
        };
        match answer.as_ref().err().and_then(|problem| Cause::of(&problem.wire().code)) {
            // No other share will answer in its place.
            Some(Cause::Stopping) if matches!(self.to, To::Share(_)) => Ok(answer),
            Some(cause) => Err(Refusal { answer, cause }),
            None => Ok(answer),
        }
    }

    async fn forward(&self, peer: &Peer) -> Result<Answer, Refusal<Answer>> {
        let sent = timeout(self.state.answer_within(), peer.call(self.request(), BYTES_MAX)).await;
        let sent = sent.unwrap_or_else(|_| Err(CallError::NoAnswer("no answer in time".into())));
        let answer = sent.and_then(read);
        let result = match &answer {
            Ok(Err(problem)) if is_refusal(problem) => "refused",
            Ok(_) => "answered",
            Err(CallError::NotSent(_)) => "not_sent",
            Err(_) => "lost",
        };
        self.state.calls.get_or_create(&[("result", result)]).inc();
        match answer {
            Ok(answer) => Ok(answer),
            Err(fault @ CallError::NotSent(_)) => {
                Err(Refusal::new(Cause::Away, peer.describe(&fault)))
            }
            Err(fault) if self.may_repeat => {
                self.was_lost.store(true, Relaxed);
                Err(Refusal::new(Cause::Away, peer.describe(&fault)))
            }
            Err(fault) => Ok(Err(self.unknown(&peer.describe(&fault)))),
        }
    }

    fn request(&self) -> Request<Bytes> {
        let to = match self.to {
            To::Owner => "owner".into(),
            To::Holder(block) => format!("block-{block}"),
            To::Share(epoch) => format!("epoch-{epoch}"),
        };
        let mut request = Request::post(ROUTE.replace("{name}", self.name)).header(TO, to);
        if let Some(token) = self.state.routing.token.get() {
            request = request.header(NODE, token.value.clone());
        }
        request.body(self.body.clone()).expect("the name of a call fits a path")
    }

    fn unknown(&self, why: &str) -> Problem {
        Problem::new(&codes::UNKNOWN, format!("the call `{}` has no answer: {why}", self.name))
    }
}

fn is_refusal(problem: &Problem) -> bool {
    Cause::of(&problem.wire().code).is_some()
}

fn read(answer: Response<Bytes>) -> Result<Answer, CallError> {
    let why = || format!("it answered {}", answer.status());
    match answer.status() {
        StatusCode::OK if !answer.headers().contains_key(PROBLEM) => {
            Ok(Ok(answer.into_body().into()))
        }
        StatusCode::OK => match serde_json::from_slice::<wire::Problem>(answer.body()) {
            Ok(problem) => Ok(Err(problem.into())),
            Err(_) => Err(CallError::NoAnswer("its answer is not readable".into())),
        },
        StatusCode::PAYLOAD_TOO_LARGE => Ok(Err(Problem::new(&codes::BODY_TOO_LARGE, why()))),
        StatusCode::SERVICE_UNAVAILABLE => Err(CallError::NotSent(why())),
        status if status.is_client_error() => Err(CallError::NotSent(why())),
        _ => Err(CallError::NoAnswer(why())),
    }
}

/// The route for the calls of other nodes. It checks their token itself, since it must be closed to
/// users also where they need none.
pub(super) fn routes<S: Clone + Send + Sync + 'static>(
    state: &Arc<State>,
    door: &Door,
) -> Routes<S> {
    let (state, door) = (Arc::clone(state), door.clone());
    let handler = async move |PathParam(name): PathParam, request: Request| {
        take(&state, &door, &name, request).await
    };
    Routes::default().on(Method::POST, ROUTE, Access::Everybody, handler)
}

async fn take(state: &State, door: &Door, name: &str, call: Request) -> Result<Response, Problem> {
    if !state.routing.token.get().is_some_and(|token| token.is_in(call.headers())) {
        return Err(Denied::Unauthorized.into());
    }
    let to = addressee(call.headers());
    let to = to.ok_or_else(|| Problem::new(&codes::NO_SUCH_ROUTE, "the call is for nobody"))?;
    let place = door.place_of_peer()?;
    let body = body::as_sent(call.into_body(), Bound(BYTES_MAX), &place).await?;
    let answer = match state.local_target(to) {
        ForwardTarget::Here(part, _) => {
            let mut answer = pin!(part.answer(name, &body));
            match timeout(SLOW, &mut answer).await {
                Ok(answer) => answer,
                Err(_) => {
                    // If no place for waiting is free, it keeps the one that it has.
                    let _ = place.wait();
                    answer.await
                }
            }
        }
        _ => Err(Problem::new(&codes::NO_OWNER, "the node that was called does not do this work")),
    };
    Ok(match answer {
        Ok(answer) => Body::from(answer).into_response(),
        Err(problem) => ([(PROBLEM, "1")], problem.json()).into_response(),
    })
}

fn addressee(headers: &HeaderMap) -> Option<To> {
    let to = headers.get(TO)?.to_str().ok()?;
    match to.split_once('-') {
        Some(("block", block)) => block.parse().ok().map(To::Holder),
        Some(("epoch", epoch)) => epoch.parse().ok().map(To::Share),
        _ => (to == "owner").then_some(To::Owner),
    }
}
