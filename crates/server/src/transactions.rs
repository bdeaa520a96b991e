//! The checks of requests about transactions, and the response for an outcome.

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use handfast_client::wire::{self, Outcome};

use crate::http::{Problem, body::Json, codes};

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
    outcome_response(transaction.into())
}

/// As [`outcome`], with all fields of a transaction.
pub(crate) fn outcome_response(transaction: wire::TransactionView) -> Response {
    match transaction.outcome {
        Outcome::Committed => Json(transaction).into_response(),
        Outcome::Aborted => Problem::aborted(transaction.into()).into_response(),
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

/// Refuses to show a transaction of which the node knows only the gid. Callers take 202 for "it has
/// begun" and 200 for "it is done", and the problem has no `transaction` for the same reason.
pub(crate) fn confirmed(known: wire::TransactionView) -> Result<wire::TransactionView, Problem> {
    let is_bare = known.state == wire::State::Preparing && known.branches.is_empty();
    if !is_bare || known.outcome != Outcome::Unknown || known.stuck {
        return Ok(known);
    }
    let detail = format!(
        "the node stopped or lost its store before it could confirm this request for the gid {}",
        known.gid
    );
    Err(Problem::new(&codes::UNKNOWN, detail).cure("Send the same request again, with this gid."))
}
