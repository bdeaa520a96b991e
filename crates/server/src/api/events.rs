//! The routes of the event store.

mod follow;
mod operate;

use axum::{
    Extension,
    extract::{Request, State},
    http::{HeaderMap, HeaderValue, Method, header},
    response::{IntoResponse, Response},
};
use handfast_client::wire;
use handfast_events::limits::APPEND_BYTES_MAX;
use handfast_node::events::Events;

use crate::{
    api::Api,
    http::{
        Problem,
        auth::{
            Caller,
            Role::{Operate, Read, Write},
            Scope,
        },
        body::{self, Bound, Json},
        codes,
        door::{Access, RequestPermit, Routes},
        path_param::PathParam,
        query_params::{NoQuery, QueryParams},
    },
};

/// Longest body of an append: the largest one that the store takes, and the names of its fields.
pub(super) const BODY_BYTES_MAX: usize = APPEND_BYTES_MAX + (1 << 20);
pub(super) const APPEND: &str = "/v1/events:append";

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    const GET: Method = Method::GET;
    const POST: Method = Method::POST;
    let to_stream = Access::Verb(&[("close", Write), ("cut", Operate), ("delete", Operate)]);
    Routes::default()
        .scoped(POST, APPEND, Write, append)
        .scoped(GET, "/v1/events", Read, read)
        .scoped(GET, "/v1/streams", Read, list)
        .scoped(GET, "/v1/streams/{*stream}", Read, read_stream)
        .scoped(POST, "/v1/streams/{*stream}", to_stream, tell)
        .scoped(POST, "/v1/events:reset-fence", Operate, operate::reset_fence)
        .on(POST, "/v1/events:reset-clock", Operate, operate::reset_clock)
        .scoped(GET, "/v1/retention", Read, operate::list_retention)
        .scoped(POST, "/v1/retention:set", Operate, operate::set_retention)
        .scoped(POST, "/v1/retention:remove", Operate, operate::remove_retention)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(
    append,
    read,
    list,
    read_stream,
    close,
    cut,
    delete,
    operate::reset_fence,
    operate::reset_clock,
    operate::list_retention,
    operate::set_retention,
    operate::remove_retention
))]
pub(crate) struct Document;

/// Appends events to one or more streams, if all checks hold. All of it happens, or nothing.
///
/// The events are on disk when this is answered. If each of them has an `id`, the same append can
/// be sent again: it is done once.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/events:append", operation_id = "append_events", tag = "events",
    request_body = wire::AppendEvents,
    responses(
        (status = 200, description = "The events are appended, now or earlier.",
            body = wire::AppendedEvents),
        (status = 409, description = "Nothing was appended: `failed_checks` has all conditions \
            that are not met.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn append(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    _: NoQuery,
    mut request: Request,
) -> Result<Json<wire::AppendedEvents>, Problem> {
    let Bound(bound) = request.extensions().get().copied().unwrap_or(Bound(0));
    request.extensions_mut().insert(Bound(bound.max(BODY_BYTES_MAX)));
    node.events().within(&scope).append(body::json(request).await?).await.map(Json)
}

/// Reads the events of all streams, in the order in which they were appended, or backwards.
///
/// With `follow`, or with the header `Accept: text/event-stream`, the answer has no end: it is a
/// `text/event-stream` with each event as it is appended. Its `id` is the position, and its `data`
/// the event. At least every 10 s there is an `id`, also without data. After a lost connection, the
/// header `Last-Event-ID` continues there. An error ends the answer, as an event `problem`.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/events", operation_id = "read_events", tag = "events",
    params(wire::EventFilter),
    responses((status = 200, description = "A page.", body = wire::EventPage))
))]
async fn read(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(place): Extension<RequestPermit>,
    headers: HeaderMap,
    QueryParams(filter): QueryParams<wire::EventFilter>,
) -> Result<Response, Problem> {
    if filter.follow || follow::is_accepted(&headers) {
        return follow::follow(&node.events().within(&scope), place, &headers, filter).await;
    }
    node.events().within(&scope).read_all(filter, &place).await.map(json)
}

/// An answer that is JSON already.
fn json(mut text: Vec<u8>) -> Response {
    // The memory budget counts its length.
    text.shrink_to_fit();
    let kind = HeaderValue::from_static("application/json");
    ([(header::CONTENT_TYPE, kind)], text).into_response()
}

/// Lists the streams that have events, in the order of the bytes of their names.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/streams", operation_id = "list_streams", tag = "events",
    params(wire::StreamFilter),
    responses((status = 200, description = "A page.", body = wire::StreamList))
))]
async fn list(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    QueryParams(filter): QueryParams<wire::StreamFilter>,
) -> Result<Json<wire::StreamList>, Problem> {
    node.events().within(&scope).streams(filter).await.map(Json)
}

/// Reads the events of one stream.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/streams/{stream}", operation_id = "read_stream", tag = "events",
    params(("stream" = String, Path, description = "The stream's name, percent-encoded."),
        wire::ReadStream),
    responses(
        (status = 200, description = "A page.", body = wire::StreamPage),
        (status = 404, description = "The stream never had an event.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn read_stream(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(name): PathParam,
    QueryParams(asked): QueryParams<wire::ReadStream>,
) -> Result<Response, Problem> {
    node.events().within(&scope).read_stream(name, asked).await.map(json)
}

/// Passes `POST /v1/streams/{stream}:verb` to the handler of the verb.
async fn tell(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(Caller(by)): Extension<Caller>,
    PathParam(name_and_verb): PathParam,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::StreamState>, Problem> {
    match name_and_verb.rsplit_once(':') {
        Some((name, "close")) => close(&node.events().within(&scope), &by, name, request).await,
        Some((name, "cut")) => cut(&node.events().within(&scope), &by, name, request).await,
        Some((name, "delete")) => delete(&node.events().within(&scope), &by, name, request).await,
        _ => {
            let detail = "a stream accepts `:close`, `:cut` or `:delete`";
            Err(Problem::new(&codes::NO_SUCH_ROUTE, detail))
        }
    }
}

/// Closes a stream: it takes no more events. Those that it has can be read.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/streams/{stream}:close", operation_id = "close_stream", tag = "events",
    params(("stream" = String, Path, description = "The stream's name, percent-encoded.")),
    request_body = Option<wire::ChangeStream>,
    responses(
        (status = 200, description = "The stream is closed.", body = wire::StreamState),
        (status = 409, description = "The stream is not as expected.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn close(
    events: &Events,
    by: &str,
    name: &str,
    request: Request,
) -> Result<Json<wire::StreamState>, Problem> {
    events.close_stream(name, body::json_or_empty(request).await?, by).await.map(Json)
}

/// Deletes the events of a stream before a version, for every reader and from the disk.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/streams/{stream}:cut", operation_id = "cut_stream", tag = "events",
    params(("stream" = String, Path, description = "The stream's name, percent-encoded.")),
    request_body = wire::CutStream,
    responses(
        (status = 200, description = "The events are deleted.", body = wire::StreamState),
        (status = 409, description = "The stream is not as expected.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn cut(
    events: &Events,
    by: &str,
    name: &str,
    request: Request,
) -> Result<Json<wire::StreamState>, Problem> {
    events.cut_stream(name, body::json(request).await?, by).await.map(Json)
}

/// Deletes all events of a stream, for every reader and from the disk.
///
/// The stream can get new events, unless it is closed. Their versions go on after the old ones.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/streams/{stream}:delete", operation_id = "delete_stream", tag = "events",
    params(("stream" = String, Path, description = "The stream's name, percent-encoded.")),
    request_body = Option<wire::ChangeStream>,
    responses(
        (status = 200, description = "The events are deleted.", body = wire::StreamState),
        (status = 409, description = "The stream is not as expected.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn delete(
    events: &Events,
    by: &str,
    name: &str,
    request: Request,
) -> Result<Json<wire::StreamState>, Problem> {
    events.delete_stream(name, body::json_or_empty(request).await?, by).await.map(Json)
}
