//! The error with which a function refuses, if its error type is not `Failure`.

use std::{error::Error as StdError, iter::successors};

use serde::Serialize;
use serde_json::json;

use crate::causes::CAUSES_MAX;

/// A [refusal](super::Failure::refusal) as an ordinary error, for a function with [its own error
/// type](super::Saga::errors). Return it, or an error that has it as a cause.
#[derive(Clone, Debug, thiserror::Error)]
#[error("refused")]
pub struct Refusal(#[source] Body);

/// The source of a [`Refusal`]. Wrappers such as `anyhow::Error` hide the type of the error that
/// they hold, but not the type of its source.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
struct Body(String);

impl Refusal {
    /// The caller finds `body` in [`Abort::body`](crate::Abort::body).
    pub fn new(body: impl Serialize) -> Self {
        Self(Body(json_of(&body)))
    }
}

pub(super) fn json_of(body: &impl Serialize) -> String {
    let unwritable = |error| json!(format!("the refusal is no JSON: {error}")).to_string();
    serde_json::to_string(body).unwrap_or_else(unwritable)
}

/// The body of the first [`Refusal`] among an error and its causes, as JSON.
pub(super) fn body_in(error: &dyn StdError) -> Option<String> {
    let mut causes = successors(error.source(), |&cause| cause.source()).take(CAUSES_MAX);
    causes.find_map(|cause| cause.downcast_ref::<Body>()).map(|body| body.0.clone())
}
