//! For services in axum: [`Fence`] as an extractor, and wrong headers as responses.

use axum_core::{
    body::Body,
    extract::{FromRequestParts, OptionalFromRequestParts},
    response::{IntoResponse, Response},
};
use http::{
    StatusCode,
    header::{CONTENT_TYPE, HeaderName, HeaderValue},
    request::Parts,
};

use crate::{Fence, Problem, header::BadCall};

/// This header says that a 409 is a refusal, and not that an earlier request is still being
/// processed.
const ANSWER: HeaderName = HeaderName::from_static("handfast-answer");

/// The request needs a fence, and has none that can be read. Nothing has happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadFence(pub BadCall);

impl<S: Sync> FromRequestParts<S> for Fence {
    type Rejection = BadFence;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, BadFence> {
        Self::from_headers(&parts.headers).map_err(BadFence)
    }
}

/// `None` if the header is missing: an undo has none.
impl<S: Sync> OptionalFromRequestParts<S> for Fence {
    type Rejection = BadFence;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Option<Self>, BadFence> {
        match Self::from_headers(&parts.headers) {
            Ok(fence) => Ok(Some(fence)),
            Err(BadCall::Missing(_)) => Ok(None),
            Err(bad) => Err(BadFence(bad)),
        }
    }
}

/// 400.
impl IntoResponse for BadFence {
    fn into_response(self) -> Response {
        let cure =
            "Send the lock and its fencing token; docs/reference/fences.md describes the header.";
        problem(400, "bad_fence", "The request has no valid fence.", &self.0.to_string(), cure)
    }
}

/// 400: the request is not a call of Handfast. Nothing has happened.
impl IntoResponse for BadCall {
    fn into_response(self) -> Response {
        let cure = "Let Handfast make the call; docs/reference/barrier.md lists its headers.";
        problem(400, "bad_call", "The headers are no call.", &self.to_string(), cure)
    }
}

/// The answer of a service that does not take a call.
#[doc(hidden)]
pub fn problem(status: u16, code: &str, title: &str, detail: &str, cure: &str) -> Response {
    let problem = Problem {
        kind: "about:blank".into(),
        status,
        code: code.into(),
        title: title.into(),
        detail: detail.into(),
        cure: cure.into(),
        branch: None,
        retryable: false,
        transaction: None,
        lock: None,
        differs: Vec::new(),
        failed_checks: Vec::new(),
        prefixes: Vec::new(),
        field_errors: Vec::new(),
    };
    let body = serde_json::to_vec(&problem).expect("a problem has string keys only");
    response(status, "application/problem+json", body)
}

/// The answer of a service to a call.
#[doc(hidden)]
pub fn response(status: u16, content_type: &'static str, body: Vec<u8>) -> Response {
    let bare = body.is_empty();
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = StatusCode::from_u16(status).expect("the statuses above are statuses");
    if !bare {
        let content_type = HeaderValue::from_static(content_type);
        response.headers_mut().insert(CONTENT_TYPE, content_type);
    }
    if status == 409 {
        response.headers_mut().insert(ANSWER, HeaderValue::from_static("refused"));
    }
    response
}
