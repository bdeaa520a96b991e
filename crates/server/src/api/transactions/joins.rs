//! Requests that come with the ticket of a transaction, in `Handfast-Join`.

use axum::{extract::Request, http::HeaderMap, response::Response};
use handfast_client::wire::{
    header::{self, BadCall},
    join::{JOIN, OWNER},
};
use handfast_node::coordinator::{Joined, ScopedApi};

use super::aborted;
use crate::http::{Problem, auth::Caller, body, codes};

/// The headers of a called service.
#[cfg(feature = "openapi")]
#[derive(utoipa::IntoParams)]
#[into_params(parameter_in = Header)]
#[allow(dead_code, reason = "it only describes the headers")]
pub(super) struct Headers {
    /// From a called service: the header that it has received, with the transaction's ticket.
    #[param(rename = "Handfast-Join", nullable = false)]
    join: Option<String>,
    /// With `Handfast-Join`: a random name for this run of the service's handler.
    #[param(rename = "Handfast-Owner", nullable = false)]
    owner: Option<String>,
}

/// The transaction as the request's ticket may use it; `None` if the request has no ticket.
pub(super) async fn joined<'a>(
    transactions: ScopedApi<'a>,
    gid: &str,
    headers: &HeaderMap,
) -> Result<Option<Joined<'a>>, Problem> {
    if !headers.contains_key(JOIN) && !headers.contains_key(OWNER) {
        return Ok(None);
    }
    let bad = |why: BadCall| Problem::new(&codes::BAD_TICKET, why.to_string());
    let join = header::one(headers, JOIN).and_then(str::parse).map_err(bad)?;
    let owner = header::one(headers, OWNER).map_err(bad)?;
    // Boxed, because every command holds this future.
    Box::pin(transactions.with_ticket(gid, join, owner)).await.map(Some)
}

/// Carries out the only command that a ticket allows.
pub(super) async fn tell(
    joined: &Joined<'_>,
    (verb, dry_run): (&str, bool),
    by: &Caller,
    request: Request,
) -> Result<Response, Problem> {
    if verb != "abort" || dry_run {
        let detail = "the only command that a ticket allows is a plain `:abort`";
        return Err(Problem::new(&codes::NOT_OWNER, detail));
    }
    Ok(aborted(joined.abort(body::json_or_empty(request).await?, &by.0).await?))
}
