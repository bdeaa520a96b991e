//! The called side in axum: a layer, [`Callee`] as an extractor, and [`Error`] as a response.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use axum_core::{
    extract::FromRequestParts,
    response::{IntoResponse, Response},
};
use futures_util::future::BoxFuture;
use hyper::{Method, Request, http::request::Parts};
use tower_layer::Layer;
use tower_service::Service;

use super::{Callee, Error, HandlerRun, JOIN_METHOD, JOINED_CALL};
use crate::{
    Handfast,
    transactions::start::in_block,
    wire::{
        axum::problem,
        header::BadCall,
        join::{JOINED, NO_BRANCHES},
    },
};

/// Runs each request as [`Handfast::join`] does. Handlers take a [`Callee`], and fail with any
/// status from 400. After a 4xx of a handler that has added no branch, the caller can go on.
#[derive(Clone)]
#[non_exhaustive]
pub struct JoinLayer(Handfast);

crate::debug::by_name!(JoinLayer);

impl JoinLayer {
    /// A layer that adds branches with this client, and so with its token.
    pub fn new(handfast: Handfast) -> Self {
        Self(handfast)
    }
}

impl<S> Layer<S> for JoinLayer {
    type Service = JoinService<S>;

    fn layer(&self, service: S) -> JoinService<S> {
        JoinService { handfast: self.0.clone(), service }
    }
}

/// A service behind [`JoinLayer`].
#[derive(Clone)]
#[non_exhaustive]
pub struct JoinService<S> {
    handfast: Handfast,
    service: S,
}

crate::debug::by_name!([S] JoinService<S>);

impl<S, B> Service<Request<B>> for JoinService<S>
where
    S: Service<Request<B>, Response = Response, Future: Send + 'static, Error: Send>,
{
    type Response = Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        let reached = HandlerReached::default();
        let started = check_method(&request)
            .and_then(|()| HandlerRun::start(&self.handfast, request.headers()));
        let started = started.map(|run| {
            request.extensions_mut().insert(reached.clone());
            request.extensions_mut().insert(run.callee.clone());
            (run, in_block(self.service.call(request)))
        });
        Box::pin(async move {
            let (run, responding) = match started {
                Ok(started) => started,
                Err(bad) => return Ok(Error::<Response>::BadHeader(bad).into_response()),
            };
            let mut response = responding.await?;
            // A handler may pass on the response of a third service.
            response.headers_mut().remove(JOINED);
            Ok(respond(run, response, reached.0.load(Ordering::Relaxed)).await)
        })
    }
}

/// After a 301, 302 or 303, a GET takes the place of a POST, and does not do its work.
fn check_method<B>(request: &Request<B>) -> Result<(), BadCall> {
    let sent = request.headers().get(JOIN_METHOD);
    if request.method() == Method::GET && sent.is_some_and(|it| it != "GET") {
        let must = "the request's method, but a redirect has turned the call into a GET: correct \
                    the call's address";
        return Err(BadCall::Invalid { name: JOIN_METHOD, must });
    }
    Ok(())
}

/// Whether a handler has taken its [`Callee`]. Otherwise a 4xx may be that of a wrong route.
#[derive(Clone, Default)]
struct HandlerReached(Arc<AtomicBool>);

async fn respond(run: HandlerRun, response: Response, is_handler_reached: bool) -> Response {
    let status = response.status();
    let is_declined = status.is_client_error() && is_handler_reached && is_empty(&run.callee);
    let returned = if status.as_u16() < 400 || is_declined { Ok } else { Err };
    let mut response = run.finish(returned(response)).await.into_response();
    let headers = response.headers_mut();
    // A redirect without work says that the work is to be asked for elsewhere.
    if status.is_redirection() && headers.get(JOINED).is_some_and(|it| it == NO_BRANCHES) {
        headers.remove(JOINED);
        headers.remove(JOINED_CALL);
    }
    response
}

/// Whether nothing of this call is in the transaction, and nothing has failed to join it.
fn is_empty(Callee(open): &Callee) -> bool {
    let progress = open.progress.lock();
    !progress.may_have_joined() && progress.missing_work(&open.call_stem()).is_none()
}

impl<S: Sync> FromRequestParts<S> for Callee {
    type Rejection = Error<Response>;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Self::Rejection> {
        let missing = || Error::Incomplete("the route takes a `Callee`: add `JoinLayer`".into());
        if let Some(HandlerReached(reached)) = parts.extensions.get() {
            reached.store(true, Ordering::Relaxed);
        }
        parts.extensions.get().cloned().ok_or_else(missing)
    }
}

/// The block's own error makes its own response. Any other is a problem with [`Error::status`].
impl<E: IntoResponse> IntoResponse for Error<E> {
    fn into_response(self) -> Response {
        let status = self.status().as_u16();
        let (error, code, title): (Error<std::convert::Infallible>, _, _) = match self {
            Self::Block(error) => return error.into_response(),
            Self::BadHeader(bad) => {
                (Error::BadHeader(bad), "bad_call", "The request has no valid ticket.")
            }
            Self::BadTicket => (Error::BadTicket, "bad_ticket", "The ticket is wrong."),
            Self::RepeatedCall => (Error::RepeatedCall, "repeated_call", "The call is repeated."),
            Self::Late => (Error::Late, "late_call", "The call is too late."),
            Self::Incomplete(why) => {
                (Error::Incomplete(why), "not_prepared", "The service has not prepared its work.")
            }
        };
        let cure = "Send the headers of `tx.headers_for(method)`, new ones for each call.";
        problem(status, code, title, &error.to_string(), if status < 500 { cure } else { "" })
    }
}
