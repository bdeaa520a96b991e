//! Requests of shards and other participants that finish transactions: inquiries about decisions,
//! and the messages of commit protocols.

use axum::{
    extract::{FromRef, Request, State},
    http::Method,
};
use handfast_client::wire;
use handfast_node::peers::Incoming;
use serde::Serialize;

use crate::{
    api::Part,
    http::{
        Problem,
        auth::Role::{Operate, Read},
        body::{self, Json},
        door::{Access, Routes},
        path_param::PathParam,
        query_params::NoQuery,
    },
};

/// The routes, and the access that each needs.
pub(crate) fn routes<S: Clone + Send + Sync + 'static>() -> Routes<S>
where
    Part: FromRef<S>,
{
    Routes::default().on(Method::GET, "/v1/inquiries/{branch}", Access::Peers(Read), inquire).on(
        Method::POST,
        "/v1/messages",
        Access::Peers(Operate),
        messages,
    )
}

/// Its part of the API's document.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(inquire, messages))]
pub(crate) struct Document;

/// What was decided for a branch.
#[derive(Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
struct Decision {
    /// `pending`: it may still commit, so ask again.
    decision: wire::Inquiry,
}

/// Returns what was decided for a participant's branch.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/inquiries/{branch}", tag = "participants",
    params(("branch" = String, Path, description = "The branch's `id`.")),
    responses((status = 200, description = "The decision, if there is one.", body = Decision))
))]
async fn inquire(
    State(api): State<Part>,
    PathParam(branch): PathParam,
) -> Result<Json<Decision>, Problem> {
    Ok(Json(Decision { decision: api.transactions().inquire(&branch).await? }))
}

/// How many messages were taken.
#[derive(Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
struct Taken {
    /// The others are lost, which the protocols allow.
    taken: usize,
}

/// Takes messages of shards about transactions that they can finish without this node.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/messages", tag = "participants",
    request_body = Incoming,
    responses((status = 200, description = "Some may be accepted.", body = Taken))
))]
async fn messages(
    State(api): State<Part>,
    _: NoQuery,
    request: Request,
) -> Result<Json<Taken>, Problem> {
    let messages: Incoming = body::json(request).await?;
    Ok(Json(Taken { taken: api.transactions().receive(&messages).await? }))
}
