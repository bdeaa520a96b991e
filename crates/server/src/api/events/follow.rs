//! Sends the pages of a follower as server-sent events.
//!
//! A follower is the body of an answer, and is read when its connection can take more. When its
//! client hangs up, it is dropped with its place.

use std::{convert::Infallible, io::Write as _};

use axum::{
    Extension,
    body::{Body, Bytes},
    http::{HeaderMap, HeaderName, HeaderValue, header},
    response::{IntoResponse, Response},
};
use futures_util::stream;
use handfast_client::wire;
use handfast_node::events::{Events, Framing, Page};

use crate::http::{Problem, codes, door::RequestPermit, listen::Endless};

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

struct ServerSent;

impl Framing for ServerSent {
    fn write(position: u64, json: &[u8], to: &mut Vec<u8>) {
        let _ = write!(to, "id: {position}\ndata: ");
        // A line ends the field. In JSON, line breaks are only between values, where any space will
        // do.
        to.extend(json.iter().map(|&byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { byte }));
        to.extend(b"\n\n");
    }
}

/// Whether the request accepts server-sent events.
pub(super) fn is_accepted(headers: &HeaderMap) -> bool {
    let accepts = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    accepts.flat_map(|value| value.split(',')).any(|kind| {
        let kind = kind.split(';').next().unwrap_or_default();
        kind.trim().eq_ignore_ascii_case("text/event-stream")
    })
}

/// Answers with the events that pass the filter, until the client hangs up.
pub(super) async fn follow(
    events: &Events,
    place: RequestPermit,
    headers: &HeaderMap,
    filter: wire::EventFilter,
) -> Result<Response, Problem> {
    let resume_after = headers.get(LAST_EVENT_ID).map(position).transpose()?;
    let follower = events.follow(filter, resume_after, &place).await?;
    let body = stream::unfold(Some((follower, place)), async |state| {
        let (mut follower, place) = state?;
        match follower.next_page().await {
            Ok(page) => Some((Ok::<_, Infallible>(text(&page?)), Some((follower, place)))),
            Err(why) => {
                Some((Ok(format!("event: problem\ndata: {}\n\n", why.json()).into()), None))
            }
        }
    });
    let headers = [
        (header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream")),
        (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
        // Otherwise nginx holds events back.
        (HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no")),
    ];
    Ok((headers, Extension(Endless), Body::from_stream(body)).into_response())
}

fn position(last_id: &HeaderValue) -> Result<u64, Problem> {
    last_id.to_str().ok().and_then(|id| id.trim().parse().ok()).ok_or_else(|| {
        let detail = format!("the header `Last-Event-ID` is {last_id:?}, which is not a position");
        Problem::new(&codes::BAD_QUERY, detail)
    })
}

fn text(page: &Page) -> Bytes {
    match page.is_empty() {
        // An id without data tells the client how far it has come.
        true => format!("id: {}\n\n", page.position()).into(),
        false => page.framed::<ServerSent>(),
    }
}
