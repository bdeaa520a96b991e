//! The event store: facts in one order.

mod admit;
mod change;
mod checks;
mod clock;
mod depth;
mod follow;
mod maintenance;
mod open;
mod operate;
mod pages;
mod participant;
mod parts;
mod recent;
mod refusal;
mod retention;
mod search;
mod service;
mod side;
mod text;

use std::time::Duration;

use axum::{
    Extension,
    extract::{FromRef, Request, State},
    http::{HeaderMap, HeaderName, HeaderValue, Method, header},
    response::{IntoResponse, Response},
};
use handfast_client::wire;
use handfast_events::{
    Store,
    limits::APPEND_BYTES_MAX,
    store::{Change, Version},
};
use tokio::time::timeout;

pub use self::service::{Closed, Events};
use self::{
    change::change,
    checks::{Begin, bad_query},
};
pub(crate) use self::{
    maintenance::maintain,
    operate::check_reason,
    pages::version_after,
    participant::{EVENTS, EventStore, checked},
    recent::flow,
    side::SideStore,
    text::Writer,
};
use crate::http::{
    Problem,
    asked::{Asked, Nothing},
    auth::{
        Caller,
        Role::{Operate, Read, Write},
    },
    body::{self, Bound, Json},
    codes,
    door::{Access, Place, Routes},
    path_param::PathParam,
};

/// Longest body of an append: the largest one that the store takes, and the names of its fields.
const BODY_BYTES_MAX: usize = APPEND_BYTES_MAX + (1 << 20);
/// Longest wait for an event, in milliseconds.
const WAIT_MS_MAX: u64 = 60_000;
const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// The routes, and the roles that they need. Their state needs only the event store.
pub(crate) fn routes<S>() -> Routes<S>
where
    Events: FromRef<S>,
    S: Clone + Send + Sync + 'static,
{
    const GET: Method = Method::GET;
    const POST: Method = Method::POST;
    let to_stream = Access::Verb(&[("close", Write), ("cut", Operate), ("delete", Operate)]);
    Routes::default()
        .on(POST, "/v1/events:append", Write, append)
        .on(GET, "/v1/events", Read, read)
        .on(GET, "/v1/streams", Read, list)
        .on(GET, "/v1/streams/{*stream}", Read, read_stream)
        .on(POST, "/v1/streams/{*stream}", to_stream, tell)
        .on(POST, "/v1/events:reset-fence", Operate, operate::reset_fence)
        .on(POST, "/v1/events:reset-clock", Operate, operate::reset_clock)
        .on(GET, "/v1/retention", Read, operate::list_retention)
        .on(POST, "/v1/retention:set", Operate, operate::set_retention)
        .on(POST, "/v1/retention:remove", Operate, operate::remove_retention)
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
        (status = 200, description = "They are appended, now or before.",
            body = wire::AppendedEvents),
        (status = 409, description = "Nothing was appended: `failed_checks` has all conditions \
            that are not met.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn append(
    State(events): State<Events>,
    _: Asked<Nothing>,
    mut request: Request,
) -> Result<Json<wire::AppendedEvents>, Problem> {
    let Bound(bound) = request.extensions().get().copied().unwrap_or(Bound(0));
    request.extensions_mut().insert(Bound(bound.max(BODY_BYTES_MAX)));
    let asked: wire::AppendEvents = body::json(request).await?;
    if asked.events.is_empty() {
        return Err(Problem::new(&codes::BAD_EVENTS, "`events` has no events"));
    }
    let appended = events.append(asked).await?;
    handfast_runtime::stop_point::reach("before_event_reply");
    Ok(Json(appended))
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
    State(events): State<Events>,
    Extension(place): Extension<Place>,
    headers: HeaderMap,
    Asked(filter): Asked<wire::EventFilter>,
) -> Result<Response, Problem> {
    let (follows, limit) = (filter.follow || wants_stream(&headers), filter.limit);
    let (wait_ms, writer) = (filter.wait_ms, events.writer(filter.upcast.clone())?);
    let (backwards, before) = (filter.backwards, filter.before);
    let (mut begin, filter) = checks::filter(filter)?;
    if backwards {
        if follows || wait_ms.is_some() {
            return bad_query(
                "`backwards` cannot be given with `wait_ms`, or when events are followed",
            );
        }
        let (range, limit) = ((begin, before.unwrap_or(u64::MAX)), checks::limit(limit)?);
        let page = move |store: &_| pages::backwards(store, &writer, range, &filter, limit);
        return Ok(json(events.read_page(page).await??));
    }
    if before.is_some() {
        return bad_query("`before` is only for reading with `backwards=true`");
    }
    if !follows {
        let limit = checks::limit(limit)?;
        if let Some(wait_ms) = wait_ms {
            wait(&events, &place, begin, wait_ms).await?;
        }
        let page = events.read_page(move |store| pages::all(store, &writer, begin, &filter, limit));
        return Ok(json(page.await??));
    }
    if limit.is_some() {
        return bad_query("`limit` is for a page, and cannot be given when events are followed");
    }
    if let Some(last) = headers.get(LAST_EVENT_ID) {
        let position = last.to_str().ok().and_then(|last| last.trim().parse().ok());
        let Some(position) = position else {
            return bad_query(format!("the header `Last-Event-ID` is {last:?}, and no position"));
        };
        begin = Begin::After(position);
    }
    follow::follow(events, place, begin, filter, writer).await
}

/// Waits for an event, if the reader has all that are there.
async fn wait(events: &Events, place: &Place, begin: Begin, wait_ms: u64) -> Result<(), Problem> {
    let (Begin::After(after), ..=WAIT_MS_MAX) = (begin, wait_ms) else {
        return bad_query(format!("`wait_ms` is at most {WAIT_MS_MAX}, and not for `since_ms`"));
    };
    if events.store()?.last_position() == after {
        place.wait()?;
        // However it ends, the page is the answer.
        let _ = timeout(Duration::from_millis(wait_ms), events.reached(after + 1)).await;
        place.check_alone().await?;
    }
    Ok(())
}

fn wants_stream(headers: &HeaderMap) -> bool {
    let accepts = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    accepts.flat_map(|value| value.split(',')).any(|kind| {
        let kind = kind.split(';').next().unwrap_or_default();
        kind.trim().eq_ignore_ascii_case("text/event-stream")
    })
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
    State(events): State<Events>,
    Asked(filter): Asked<wire::StreamFilter>,
) -> Result<Json<wire::StreamList>, Problem> {
    let wire::StreamFilter { prefix, after, limit } = filter;
    let (after, limit) = (after.unwrap_or_default(), checks::limit(limit)?);
    let page = events.read(move |store| store.streams(&prefix, &after, limit)).await??;
    let streams = page.streams.into_iter().map(|(name, stream)| parts::state(name, stream));
    Ok(Json(wire::StreamList { streams: streams.collect(), next: page.next }))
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
    State(events): State<Events>,
    PathParam(name): PathParam,
    Asked(asked): Asked<wire::ReadStream>,
) -> Result<Response, Problem> {
    let limit = checks::limit(asked.limit)?;
    let writer = events.writer(asked.upcast.clone())?;
    let page = events.read_page(move |store| pages::stream(store, &writer, name, asked, limit));
    Ok(json(page.await??))
}

/// Passes `POST /v1/streams/{stream}:verb` to the handler of the verb.
async fn tell(
    State(events): State<Events>,
    Extension(by): Extension<Caller>,
    PathParam(name_and_verb): PathParam,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Json<wire::StreamState>, Problem> {
    match name_and_verb.rsplit_once(':') {
        Some((name, "close")) => close(&events, &by, name, request).await,
        Some((name, "cut")) => cut(&events, &by, name, request).await,
        Some((name, "delete")) => delete(&events, &by, name, request).await,
        _ => {
            let detail = "a stream is told `:close`, `:cut` or `:delete`";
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
        (status = 200, description = "It is closed.", body = wire::StreamState),
        (status = 409, description = "The stream is not as expected.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn close(
    events: &Events,
    by: &Caller,
    name: &str,
    request: Request,
) -> Result<Json<wire::StreamState>, Problem> {
    let only_if = body::json_or_empty(request).await?;
    if name == wire::FORGOTTEN_STREAM {
        return Err(Problem::new(&codes::BAD_EVENTS, "the node itself appends to this stream"));
    }
    change(events, by, Change::Close { stream: name.into() }, only_if).await
}

/// Deletes the events of a stream before a version, for every reader and from the disk.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/streams/{stream}:cut", operation_id = "cut_stream", tag = "events",
    params(("stream" = String, Path, description = "The stream's name, percent-encoded.")),
    request_body = wire::CutStream,
    responses(
        (status = 200, description = "They are deleted.", body = wire::StreamState),
        (status = 409, description = "The stream is not as expected.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn cut(
    events: &Events,
    by: &Caller,
    name: &str,
    request: Request,
) -> Result<Json<wire::StreamState>, Problem> {
    let wire::CutStream { before, expect, fence } = body::json(request).await?;
    let only_if = wire::ChangeStream { expect, fence };
    change(events, by, Change::Cut { stream: name.into(), before }, only_if).await
}

/// Deletes all events of a stream, for every reader and from the disk.
///
/// The stream can get new events, unless it is closed. Their versions go on after the old ones.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/streams/{stream}:delete", operation_id = "delete_stream", tag = "events",
    params(("stream" = String, Path, description = "The stream's name, percent-encoded.")),
    request_body = Option<wire::ChangeStream>,
    responses(
        (status = 200, description = "They are deleted.", body = wire::StreamState),
        (status = 409, description = "The stream is not as expected.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn delete(
    events: &Events,
    by: &Caller,
    name: &str,
    request: Request,
) -> Result<Json<wire::StreamState>, Problem> {
    let only_if = body::json_or_empty(request).await?;
    change(events, by, Change::Cut { stream: name.into(), before: Version::MAX }, only_if).await
}
