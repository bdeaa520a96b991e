//! Gets a request to the owner, or to the holder of its name, wherever that is or will be.
//!
//! A request is sent again only if it is certain that nothing has happened, if it is a read, or if
//! it is known to attach to the transaction that it has begun.

use std::{mem, sync::Arc, time::Duration};

use axum::{
    Router,
    body::{Body, Bytes, HttpBody as _},
    extract::Request,
    http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header},
    middleware::Next,
    response::{IntoResponse, Response},
};
use handfast_client::wire;
use handfast_node::{context::Permit as _, members::To};
use handfast_participants::http::CallError;
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout, timeout_at};
use tower::ServiceExt as _;

use super::{
    peer::{HOP, Peer},
    repeat::{Cause, Refusal, SLOW, until_taken},
    state::{ForwardTarget, State},
    subject::{Named, Sent, Subject},
    target_block::{self, TargetBlock},
};
use crate::{
    api::{Part, cluster::SPREAD},
    http::{
        Problem,
        auth::{Auth, Rights},
        body::{self, Bound},
        codes,
        door::{Declared, REQUEST_ID, RequestPermit},
    },
};

/// How often one request follows its transaction to another share. Then it is answered with 202.
const MOVES_MAX: usize = 8;

/// A request that has passed the door, without its body.
struct Head {
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    bound: Bound,
    place: RequestPermit,
    /// The tokens by which it was admitted.
    auth: Arc<Auth>,
    rights: Rights,
    subject: Option<Subject>,
}

/// A request that can be sent more than once.
struct Relay<'a> {
    state: &'a State,
    head: Head,
    body: Bytes,
    is_forwarded: bool,
    target_block: Mutex<Option<TargetBlock>>,
}

/// Serves a request at the owner itself. If the node has just stopped being the owner, or is not
/// ready yet, or if the request is for a share, it goes on like one at a standby.
pub(super) async fn at_owner(
    state: Arc<State>,
    id: String,
    mut request: Request,
    next: Next,
) -> Response {
    let head = Head::of(&request);
    if head.subject.is_some() && state.is_spread() {
        return Box::pin(Relay::run(&state, head.with_id(id), request.into_body(), None)).await;
    }
    head.place.keep_body(mem::take(request.body_mut()));
    let response = next.run(request).await;
    match head.place.take_body().filter(|_| response.status() == StatusCode::SERVICE_UNAVAILABLE) {
        // In a box, because few requests come here.
        Some(body) => Box::pin(again(&state, head.with_id(id), body, response)).await,
        None => response,
    }
}

async fn again(state: &State, head: Head, body: Body, first: Response) -> Response {
    match judged(first).await {
        Ok(response) => response,
        Err(refusal) => Relay::run(state, head, body, Some(refusal)).await,
    }
}

/// Serves a request at a standby.
pub(super) async fn at_standby(state: Arc<State>, request: Request) -> Response {
    let head = Head::of(&request);
    Relay::run(&state, head, request.into_body(), None).await
}

impl Head {
    fn of(request: &Request) -> Self {
        fn set<T: Clone + Send + Sync + 'static>(request: &Request) -> T {
            request.extensions().get::<T>().expect("the door has set it").clone()
        }
        Self {
            method: request.method().clone(),
            uri: request.uri().clone(),
            headers: request.headers().clone(),
            bound: set(request),
            place: set(request),
            auth: set(request),
            rights: set(request),
            subject: Subject::of(request.method(), set::<Declared>(request).0),
        }
    }

    fn with_id(mut self, id: String) -> Self {
        if let Ok(id) = HeaderValue::try_from(id) {
            self.headers.insert(REQUEST_ID, id);
        }
        self
    }
}

impl<'a> Relay<'a> {
    async fn run(state: &'a State, head: Head, body: Body, first: Option<Refusal>) -> Response {
        let bound = crate::api::body_bound(head.uri.path(), head.bound);
        let is_forwarded = head.headers.contains_key(HOP);
        let mut response = match body::as_sent(body, bound, &head.place).await {
            Ok(body) => {
                Self { state, head, body, is_forwarded, target_block: Mutex::default() }
                    .answer(first)
                    .await
            }
            Err(problem) => problem.into_response(),
        };
        if state.ends_connections() {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn answer(&self, first: Option<Refusal>) -> Response {
        // Each holder starts the wait anew, and the caller expects an answer within the limit.
        let over_at = Instant::now() + Duration::from_millis(self.state.config.limits.wait_ms_max);
        let mut answer = until_taken(self.state, self.is_forwarded, first, || self.attempt()).await;
        let mut moves = 0;
        while !self.is_forwarded && target_block::take_moved(&mut answer) && moves < MOVES_MAX {
            moves += 1;
            // In a box, because few requests come here.
            answer = Box::pin(self.attach_again(answer, over_at)).await;
        }
        answer
    }

    /// The same request with the same gid waits for the same transaction. If it is refused, the
    /// first answer stays, since a refusal would say that nothing has happened. It also stays if
    /// there is no other at `over_at`.
    async fn attach_again(&self, first: Response, over_at: Instant) -> Response {
        let second = until_taken(self.state, false, None, || self.attempt());
        let Ok(second) = timeout_at(over_at, second).await else { return first };
        if second.status().is_success() {
            return second;
        }
        match with_problem(second).await {
            (second, Some(wire::Problem { transaction: Some(known), .. }))
                if known.outcome == wire::Outcome::Aborted =>
            {
                second
            }
            _ => first,
        }
    }

    async fn attempt(&self) -> Result<Response, Refusal> {
        let Some(subject) = self.head.subject.filter(|_| self.state.is_spread()) else {
            return self.send(self.state.target_for(To::Owner), None).await;
        };
        if subject == Subject::Branches {
            return match self.state.local_target(To::Holder(0)) {
                here @ ForwardTarget::Here(..) => self.send(here, None).await,
                _ => self.send(self.state.target_for(To::Owner), None).await,
            };
        }
        if self.is_forwarded {
            // The share itself refuses a name that it does not hold.
            let made = self
                .state
                .routing
                .token
                .get()
                .and_then(|it| target_block::made_gid(&self.head.headers, it));
            let target_block = TargetBlock { block: 0, made };
            return self.send(self.state.local_target(To::Holder(0)), Some(&target_block)).await;
        }
        let known = self.target_block.lock().take();
        let target_block = known.or_else(|| self.first_target_block(subject)).ok_or_else(|| {
            Refusal::new(Cause::Starting, "this node has not opened its share yet")
        })?;
        *self.target_block.lock() = Some(target_block.again());
        self.send(self.state.target_for(To::Holder(target_block.block)), Some(&target_block)).await
    }

    fn first_target_block(&self, subject: Subject) -> Option<TargetBlock> {
        let Head { uri, headers, bound, rights, .. } = &self.head;
        let sent = Sent { path: uri.path(), headers, body: &self.body, bound: *bound };
        match subject.block(&sent, self.state.routing.key_blocks.get()) {
            Named::Block(block) => Some(TargetBlock { block, made: None }),
            Named::NoGid => Some(TargetBlock::at_new(rights.scope.new_gid())),
            Named::Unknown => None,
        }
    }

    async fn send(
        &self,
        target: ForwardTarget,
        target_block: Option<&TargetBlock>,
    ) -> Result<Response, Refusal> {
        let (cause, why) = match target {
            ForwardTarget::Here(part, router) => {
                // The door may have admitted it before this node had reached its store.
                if let Err(ended) = self.head.auth.check_login(&self.head.rights).await {
                    return Ok(ended.into_response());
                }
                return judged(self.serve(&part, router, target_block).await).await;
            }
            ForwardTarget::Opening => (Cause::Starting, "this node is taking over"),
            ForwardTarget::Closed => {
                return Ok(Problem::new(&codes::STOPPING, "the node is stopping").into_response());
            }
            _ if self.is_forwarded => (Cause::Away, "it was forwarded to a standby"),
            ForwardTarget::Elsewhere(peer) => return self.forward(&peer, target_block).await,
            ForwardTarget::Vacant => (Cause::Away, "no node has taken over"),
        };
        Err(Refusal::new(cause, why))
    }

    fn request(&self) -> Request<Bytes> {
        let mut request = Request::new(self.body.clone());
        *request.method_mut() = self.head.method.clone();
        *request.uri_mut() = self.head.uri.clone();
        *request.headers_mut() = self.head.headers.clone();
        request
    }

    /// Gives a part of this node the request as the door has left it.
    async fn serve(
        &self,
        part: &Part,
        router: Router,
        target_block: Option<&TargetBlock>,
    ) -> Response {
        let Head { bound, place, auth, rights, .. } = &self.head;
        let mut request = self.request().map(Body::from);
        let extensions = request.extensions_mut();
        extensions.insert(rights.scope.clone());
        extensions.insert(rights.caller.clone());
        extensions.insert(rights.role);
        extensions.insert(rights.clone());
        extensions.insert(Arc::clone(auth));
        extensions.insert(*bound);
        extensions.insert(place.clone());
        place.set_gid(target_block.and_then(|target_block| target_block.made.clone()));
        let Ok(mut response) = router.oneshot(request).await;
        if let Part::Share(share) = part {
            target_block::mark_moved(&mut response, share, || {
                self.first_target_block(self.head.subject?)
            });
        }
        response
    }

    async fn forward(
        &self,
        peer: &Arc<Peer>,
        target_block: Option<&TargetBlock>,
    ) -> Result<Response, Refusal> {
        let (mut request, ending) = (self.request(), &self.state.shutdown.ends_connections);
        if let Some((target_block, token)) = target_block.zip(self.state.routing.token.get()) {
            target_block.write(request.headers_mut(), token);
        }
        let mut sent = std::pin::pin!(peer.send(request, &self.head.place, ending));
        let sent = match timeout(SLOW, &mut sent).await {
            Ok(sent) => sent,
            Err(_) => {
                // As at the owner, those who wait for a lock must leave room for its release.
                let _ = self.head.place.wait();
                let late = |_| Err(CallError::NoAnswer("no answer in time".into()));
                timeout(self.state.answer_within(), sent).await.unwrap_or_else(late)
            }
        };
        let (result, answer) = match sent {
            Ok(response)
                if response.status() == StatusCode::NOT_FOUND && self.head.uri.path() == SPREAD =>
            {
                let detail = peer.describe(&"it runs an older version; upgrade all nodes first");
                ("answered", Ok(Problem::new(&codes::NOT_SPREAD, detail).into_response()))
            }
            Ok(response) => {
                let answer = judged(response).await;
                (if answer.is_ok() { "answered" } else { "refused" }, answer)
            }
            Err(fault @ CallError::NotSent(_)) => {
                ("not_sent", Err(Refusal::new(Cause::Away, peer.describe(&fault))))
            }
            Err(fault) if self.head.method.is_safe() => {
                ("lost", Err(Refusal::new(Cause::Away, peer.describe(&fault))))
            }
            Err(fault) => {
                let detail = format!("no answer came from {}", peer.describe(&fault));
                ("lost", Ok(Problem::new(&codes::UNKNOWN, detail).into_response()))
            }
        };
        self.state.forwarded.get_or_create(&[("result", result)]).inc();
        answer
    }
}

/// Tells an answer from a refusal that another receiver, or the same one later, may not give.
async fn judged(response: Response) -> Result<Response, Refusal> {
    if response.status() != StatusCode::SERVICE_UNAVAILABLE {
        return Ok(response);
    }
    let (answer, problem) = with_problem(response).await;
    match problem.and_then(|problem| Cause::of(&problem.code)) {
        Some(cause) => Err(Refusal { answer, cause }),
        None => Ok(answer),
    }
}

/// The response, and its problem if that is in memory.
async fn with_problem(response: Response) -> (Response, Option<wire::Problem>) {
    if response.body().size_hint().exact().is_none() {
        return (response, None);
    }
    let (parts, body) = response.into_parts();
    let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    let problem = serde_json::from_slice(&body).ok();
    (Response::from_parts(parts, body.into()), problem)
}
