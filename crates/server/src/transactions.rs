//! The checks of requests about transactions, and the response for an outcome.

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use handfast_client::wire::{self, Outcome};

use crate::http::{Problem, body::Json};

/// Bulk commands. [`handfast_node::coordinator::Transactions::bulk`] gives them.
pub mod bulk {
    pub use handfast_node::coordinator::BulkCommand;
}

/// Checks requests before anything of them runs.
pub mod checks {
    pub use handfast_node::{
        coordinator::checks::{Rules, Trace, resolve, seen},
        operator::{needed_reason, reason},
    };
}

/// The answer for a transaction that was to commit. The status says what is known.
pub fn outcome(transaction: wire::Transaction) -> Response {
    match transaction.outcome {
        Outcome::Committed => Json(transaction).into_response(),
        Outcome::Aborted => Problem::aborted(transaction).into_response(),
        Outcome::Unknown => {
            let place = format!("/v1/transactions/{}", transaction.gid);
            let mut response = (StatusCode::ACCEPTED, Json(transaction)).into_response();
            if let Ok(place) = HeaderValue::from_str(&place) {
                response.headers_mut().insert(header::LOCATION, place);
            }
            response
        }
    }
}
