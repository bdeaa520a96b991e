//! The response for a transaction's outcome.

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use handfast_client::wire::{self, Outcome};

use crate::http::{Problem, body::Json, codes};

/// The response for a transaction that was to commit. The status says what is known.
pub fn outcome_response(transaction: wire::Transaction) -> Response {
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

/// Refuses to show a transaction of which the node knows only the gid. Callers take 202 for "it has
/// begun" and 200 for "it is done", and the problem has no `transaction` for the same reason.
pub(crate) fn confirmed(known: wire::Transaction) -> Result<wire::Transaction, Problem> {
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
