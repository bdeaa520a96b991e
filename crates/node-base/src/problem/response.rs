//! Converts a `Problem` to an HTTP response, with its status, content type and headers such as
//! `Retry-After`.
//!
//! The server's handlers rely on this to return problems. It cannot be in the server's crate,
//! because Rust allows an `impl` only in the crate of the type or of the trait.

use axum_core::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};

use super::Problem;

/// The extension of a response that was made from a problem: its code.
#[derive(Clone, Debug)]
pub struct Answered(pub String);

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.0.status).unwrap_or(StatusCode::CONFLICT);
        let mut response = (status, self.json()).into_response();
        response.extensions_mut().insert(Answered(self.0.code.clone()));
        let headers = response.headers_mut();
        let problem = HeaderValue::from_static("application/problem+json");
        headers.insert(header::CONTENT_TYPE, problem);
        match status {
            StatusCode::SERVICE_UNAVAILABLE => {
                headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
            }
            StatusCode::UNAUTHORIZED => {
                headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
            }
            _ => {}
        }
        response
    }
}
