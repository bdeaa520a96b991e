//! Gets a request to the owner, wherever that is or will be.
//!
//! A request is sent again only if it is certain that nothing has happened, or if it is a read.

use std::{mem, sync::Arc, time::Duration};

use axum::{
    body::{Body, Bytes, HttpBody as _},
    extract::Request,
    http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header},
    middleware::Next,
    response::{IntoResponse, Response},
};
use handfast_client::wire;
use handfast_node::context::Permit as _;
use handfast_participants::http::CallError;
use http_body_util::BodyExt as _;
use tokio::time::{Instant, timeout};
use tower::ServiceExt as _;

use super::{
    owner::{HOP, Owner},
    state::{Seat, State},
};
use crate::http::{
    Problem,
    auth::{Auth, Role},
    body::{self, Bound},
    codes,
    door::{Place, REQUEST_ID},
};

/// The first and the longest pause between two attempts at the same owner.
const PAUSES: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(100)];
/// A request that takes longer probably waits for other callers, such as for a lock.
const SLOW: Duration = Duration::from_secs(1);
/// How much longer than `limits.wait_ms_max` the owner may take for an answer.
const ANSWER_SLACK: Duration = Duration::from_secs(60);

/// A request that has passed the door, without its body.
struct Head {
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    bound: Bound,
    place: Place,
    /// The tokens by which it was admitted.
    auth: Arc<Auth>,
}

/// A request that can be sent more than once.
struct Relay<'a> {
    state: &'a State,
    head: Head,
    body: Bytes,
}

/// Why an attempt has done nothing.
struct Refusal {
    answer: Response,
    cause: Cause,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// The owner is starting.
    Starting,
    /// The owner is handing over.
    Stopping,
    /// There is no owner, or none that can be reached or can act.
    Away,
}

/// Serves a request at the owner itself. If the node has just stopped being the owner, or is not
/// ready yet, the request goes on like one at a standby.
pub(super) async fn at_owner(
    state: Arc<State>,
    id: String,
    mut request: Request,
    next: Next,
) -> Response {
    let head = Head::of(&request);
    head.place.keep_body(mem::take(request.body_mut()));
    let response = next.run(request).await;
    match head.place.take_body().filter(|_| response.status() == StatusCode::SERVICE_UNAVAILABLE) {
        // In a box, because few requests come here.
        Some(body) => Box::pin(again(&state, id, head, body, response)).await,
        None => response,
    }
}

async fn again(state: &State, id: String, mut head: Head, body: Body, first: Response) -> Response {
    let refusal = match judged(first).await {
        Ok(response) => return response,
        Err(refusal) => refusal,
    };
    if let Ok(id) = HeaderValue::try_from(id) {
        head.headers.insert(REQUEST_ID, id);
    }
    Relay::run(state, head, body, Some(refusal)).await
}

/// Serves a request at a standby.
pub(super) async fn at_standby(state: Arc<State>, request: Request) -> Response {
    let head = Head::of(&request);
    Relay::run(&state, head, request.into_body(), None).await
}

impl Head {
    fn of(request: &Request) -> Self {
        let extensions = request.extensions();
        Self {
            method: request.method().clone(),
            uri: request.uri().clone(),
            headers: request.headers().clone(),
            bound: *extensions.get().expect("the door has set it"),
            place: extensions.get::<Place>().expect("the door has set it").clone(),
            auth: Arc::clone(extensions.get().expect("the door has set it")),
        }
    }
}

impl<'a> Relay<'a> {
    async fn run(state: &'a State, head: Head, body: Body, first: Option<Refusal>) -> Response {
        let bound = crate::api::body_bound(head.uri.path(), head.bound);
        let mut response = match body::as_sent(body, bound, &head.place).await {
            Ok(body) => Self { state, head, body }.answer(first).await,
            Err(problem) => problem.into_response(),
        };
        if state.ends_connections() {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn answer(&self, mut first: Option<Refusal>) -> Response {
        let (state, mut seats) = (self.state, self.state.seat.subscribe());
        let is_forwarded = self.head.headers.contains_key(HOP);
        let (mut pause, mut waited, mut patience) = (PAUSES[0], Duration::ZERO, state.patience());
        loop {
            let (seat, began) = (seats.borrow_and_update().clone(), Instant::now());
            let tried = match first.take() {
                Some(refusal) => Err(refusal),
                None => self.attempt(seat, is_forwarded).await,
            };
            let Refusal { answer, cause } = match tried {
                Ok(response) => return response,
                Err(refusal) => refusal,
            };
            // The node that has forwarded it waits, and knows better for whom.
            if is_forwarded && cause != Cause::Starting {
                return answer;
            }
            if let Some(why) = state.why_no_store() {
                return Problem::new(&codes::STORE_UNAVAILABLE, why).into_response();
            }
            if cause == Cause::Stopping {
                patience = state.patience() + state.grace();
            }
            // A long attempt was at work, and has not waited for an owner. But an owner that is not
            // ready has waited itself before it says so.
            waited += began.elapsed().min(if cause == Cause::Starting { patience } else { SLOW });
            if waited >= patience {
                return answer;
            }
            state.hurry.notify_one();
            let began = Instant::now();
            pause = match timeout(pause, seats.changed()).await {
                Ok(_) => PAUSES[0],
                Err(_) => PAUSES[1].min(pause * 2),
            };
            waited += began.elapsed();
        }
    }

    async fn attempt(&self, seat: Seat, is_forwarded: bool) -> Result<Response, Refusal> {
        let (cause, why) = match seat {
            Seat::Here(_, router) => {
                let Ok(response) = router.oneshot(self.for_this_node()).await;
                return judged(response).await;
            }
            Seat::Opening => (Cause::Starting, "this node is taking over"),
            Seat::Closed => {
                return Ok(Problem::new(&codes::STOPPING, "the node is stopping").into_response());
            }
            _ if is_forwarded => (Cause::Away, "it was forwarded to a standby"),
            Seat::Elsewhere(owner) => return self.forward(&owner).await,
            Seat::Vacant => (Cause::Away, "no node has taken over"),
        };
        Err(Refusal::new(cause, why.into()))
    }

    fn request(&self) -> Request<Bytes> {
        let mut request = Request::new(self.body.clone());
        *request.method_mut() = self.head.method.clone();
        *request.uri_mut() = self.head.uri.clone();
        *request.headers_mut() = self.head.headers.clone();
        request
    }

    /// The request as the door has left it.
    fn for_this_node(&self) -> Request {
        let mut request = self.request().map(Body::from);
        let auth = &self.head.auth;
        if let Ok((caller, role)) = auth.enter(request.headers_mut(), Role::Read) {
            request.extensions_mut().insert(auth.scope_of(&caller.0));
            request.extensions_mut().insert(caller);
            request.extensions_mut().insert(role);
        }
        request.extensions_mut().insert(Arc::clone(auth));
        request.extensions_mut().insert(self.head.bound);
        request.extensions_mut().insert(self.head.place.clone());
        request
    }

    async fn forward(&self, owner: &Arc<Owner>) -> Result<Response, Refusal> {
        let ending = &self.state.ends_connections;
        let mut sent = std::pin::pin!(owner.send(self.request(), &self.head.place, ending));
        let sent = match timeout(SLOW, &mut sent).await {
            Ok(sent) => sent,
            Err(_) => {
                // As at the owner, those who wait for a lock must leave room for its release.
                let _ = self.head.place.wait();
                let most = Duration::from_millis(self.state.config.limits.wait_ms_max);
                let late = |_| Err(CallError::NoAnswer("no answer in time".into()));
                timeout(most + ANSWER_SLACK, sent).await.unwrap_or_else(late)
            }
        };
        let (result, answer) = match sent {
            Ok(response) => {
                let answer = judged(response).await;
                (if answer.is_ok() { "answered" } else { "refused" }, answer)
            }
            Err(fault @ CallError::NotSent(_)) => {
                ("not_sent", Err(Refusal::new(Cause::Away, owner.describe(&fault))))
            }
            Err(fault) if self.head.method.is_safe() => {
                ("lost", Err(Refusal::new(Cause::Away, owner.describe(&fault))))
            }
            Err(fault) => {
                let detail = format!("no answer came from {}", owner.describe(&fault));
                ("lost", Ok(Problem::new(&codes::UNKNOWN, detail).into_response()))
            }
        };
        self.state.forwarded.get_or_create(&[("result", result)]).inc();
        answer
    }
}

impl Refusal {
    fn new(cause: Cause, why: String) -> Self {
        Self { answer: Problem::new(&codes::NO_OWNER, why).into_response(), cause }
    }
}

/// Tells an answer from a refusal that another owner, or the same one later, may not give.
async fn judged(response: Response) -> Result<Response, Refusal> {
    let is_in_memory = response.body().size_hint().exact().is_some();
    if response.status() != StatusCode::SERVICE_UNAVAILABLE || !is_in_memory {
        return Ok(response);
    }
    let (parts, body) = response.into_parts();
    let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    let code = serde_json::from_slice::<wire::Problem>(&body).map(|problem| problem.code);
    let answer = Response::from_parts(parts, body.into());
    let cause = match code.as_deref() {
        Ok("not_ready") => Cause::Starting,
        Ok("stopping") => Cause::Stopping,
        Ok("no_owner" | "store_unavailable") => Cause::Away,
        _ => return Ok(answer),
    };
    Err(Refusal { answer, cause })
}
