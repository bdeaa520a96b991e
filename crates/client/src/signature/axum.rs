//! Signatures in axum: a layer, and an extractor for the body of a signed request.

use std::task::{Context, Poll};

use axum_core::{
    body::Body,
    extract::{FromRef, FromRequest, Request},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use hyper::http::request::Parts;
use tower_layer::Layer;
use tower_service::Service;

use super::{BadSignature, Verifier};
use crate::{barrier::call::SignatureCheck, wire::axum::problem};

/// Responds with 401 to each request that Handfast has not signed. Without this layer or
/// [`Signed`], the barrier refuses a handler's [`Call`](crate::barrier::Call).
///
/// Add it outside of any `nest`, which hides a part of the signed path, and before the routes that
/// others call, such as a health check.
#[derive(Clone, Debug)]
pub struct SignatureLayer(Option<Verifier>);

impl SignatureLayer {
    /// A layer that checks signatures.
    ///
    /// # Errors
    /// The verifier has no usable secret.
    pub fn new(verifier: Verifier) -> Result<Self, BadSignature> {
        if verifier.secrets.is_empty() {
            return Err(BadSignature::NoSecret);
        }
        Ok(Self(Some(verifier)))
    }

    /// A layer that accepts every request. Use it only if nobody but Handfast can reach the
    /// service, or if your own middleware checks the caller.
    pub fn unsigned() -> Self {
        Self(None)
    }
}

impl<S> Layer<S> for SignatureLayer {
    type Service = SignatureService<S>;

    fn layer(&self, service: S) -> SignatureService<S> {
        SignatureService { verifier: self.0.clone(), service }
    }
}

/// A service behind [`SignatureLayer`].
#[derive(Clone)]
pub struct SignatureService<S> {
    verifier: Option<Verifier>,
    service: S,
}

crate::debug::by_name!([S] SignatureService<S>);

impl<S> Service<Request> for SignatureService<S>
where
    S: Service<Request, Response = Response> + Clone + Send + 'static,
    S::Future: Send + 'static,
{
    type Response = Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: Request) -> Self::Future {
        let (mut parts, body) = request.into_parts();
        let Some(verifier) = self.verifier.clone() else {
            mark_as_checked(&mut parts);
            return Box::pin(self.service.call(Request::from_parts(parts, body)));
        };
        // Only the service that was polled is ready, and not its clone.
        let clone = self.service.clone();
        let mut ready = std::mem::replace(&mut self.service, clone);
        Box::pin(async move {
            let body = match verified_body(&verifier, &mut parts, body).await {
                Ok(body) => Body::from(body),
                Err(refused) => return Ok(refused.into_response()),
            };
            ready.call(Request::from_parts(parts, body)).await
        })
    }
}

#[allow(clippy::result_large_err, reason = "it is the rejection of `Signed`")]
async fn verified_body(
    verifier: &Verifier,
    parts: &mut Parts,
    body: Body,
) -> Result<Bytes, Refused> {
    let mut request = Request::new(body);
    // They have the router's limit for a body.
    request.extensions_mut().clone_from(&parts.extensions);
    let body = Bytes::from_request(request, &()).await;
    let body = body.map_err(|unread| Refused::Unread(unread.into_response()))?;
    let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
    verifier.verify(&parts.headers, &parts.method, path, &body)?;
    mark_as_checked(parts);
    Ok(body)
}

fn mark_as_checked(parts: &mut Parts) {
    parts.extensions.get_or_insert_with(SignatureCheck::default).0.get_or_init(|| ());
}

/// The body of a request with a valid signature. The handler's state must contain the [`Verifier`].
///
/// The path is verified as the handler's router sees it. Below axum's `nest`, a part of the path is
/// missing there. In that case, use a [`SignatureLayer`] around that router.
pub struct Signed(pub Bytes);

crate::debug::by_name!(Signed);

impl<S> FromRequest<S> for Signed
where
    S: Send + Sync,
    Verifier: FromRef<S>,
{
    type Rejection = Refused;

    async fn from_request(request: Request, state: &S) -> Result<Self, Refused> {
        let verifier = Verifier::from_ref(state);
        let (mut parts, body) = request.into_parts();
        verified_body(&verifier, &mut parts, body).await.map(Self)
    }
}

/// Why a body was not accepted. Nothing has happened.
#[derive(Debug)]
pub enum Refused {
    /// The body could not be read, or is too long.
    Unread(Response),
    /// The signature is missing or wrong.
    Unsigned(BadSignature),
}

impl From<BadSignature> for Refused {
    fn from(why: BadSignature) -> Self {
        Self::Unsigned(why)
    }
}

/// 401, or the answer of axum if the body could not be read.
impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        match self {
            Self::Unread(response) => response,
            Self::Unsigned(why) => {
                let cure = "Give both sides the same signing secret and the right time.";
                problem(401, "bad_signature", "The call is not signed.", &why.to_string(), cure)
            }
        }
    }
}
