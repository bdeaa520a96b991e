//! Fences in axum: [`FencedOff`] as a response.

use axum_core::response::{IntoResponse, Response};

use super::FencedOff;
use crate::wire::axum::problem;

/// 409, which Handfast takes for a refusal.
impl IntoResponse for FencedOff {
    fn into_response(self) -> Response {
        let cure = "Acquire the lock again, read the data, and decide anew.";
        problem(409, "fenced_off", "The lock was lost.", &self.to_string(), cure)
    }
}
