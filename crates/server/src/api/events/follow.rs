//! Followers: readers that get events as they are appended, as server-sent events.
//!
//! A follower is the body of an answer. It reads when its connection can take more, so a slow one
//! costs no memory and delays nobody. When its client hangs up, it is dropped with its place.

use std::{convert::Infallible, ops::ControlFlow, time::Duration};

use axum::{
    Extension,
    body::{Body, Bytes},
    http::{HeaderName, HeaderValue, header},
    response::{IntoResponse, Response},
};
use futures_util::stream;
use handfast_events::{Engine, Store, query::Filter, store::Position};
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use super::{
    Events,
    checks::Begin,
    pages,
    recent::{CHUNK, CHUNK_BYTES, Chunk},
    text::{self, Writer},
};
use crate::http::{Problem, codes, door::Place, listen::Endless};

/// Most followers at once. They are among the requests that wait.
const FOLLOWERS_MAX: usize = 1_024;
/// How long a follower hears nothing at most. A client then knows that the connection is alive, and
/// from which position to go on after it has broken.
const SILENCE: Duration = Duration::from_secs(5);

struct Follower {
    seat: Seat,
    filter: Filter,
    writer: Writer,
    /// The position up to which it has read.
    at: Position,
    /// Changes with each event.
    last: watch::Receiver<Position>,
    ending: watch::Receiver<bool>,
    /// When it must hear something.
    due: Instant,
    place: Place,
}

/// One of the [`FOLLOWERS_MAX`].
struct Seat(Events);

impl Drop for Seat {
    fn drop(&mut self) {
        self.0.recent().leave();
    }
}

/// Answers with the events that pass the filter, until the client hangs up.
pub(super) async fn follow(
    events: Events,
    place: Place,
    begin: Begin,
    filter: Filter,
    writer: Writer,
) -> Result<Response, Problem> {
    place.wait()?;
    let ending = events.ending();
    let last = events.recent().join(&*events.store()?);
    let seat = Seat(events);
    if seat.0.recent().followers() > FOLLOWERS_MAX {
        let detail = format!("{FOLLOWERS_MAX} callers follow events, which is the limit");
        return Err(Problem::new(&codes::BUSY, detail));
    }
    let at = seat.0.read(move |store| pages::position(store, begin)).await??;
    // The first one says at once where it begins.
    let due = Instant::now();
    let follower = Follower { seat, filter, writer, at, last, ending, due, place };
    let body = stream::unfold(Some(follower), async |follower| {
        let mut follower = follower?;
        match follower.next().await {
            Ok(text) => Some((Ok::<_, Infallible>(text?), Some(follower))),
            // The store may be closed while it is read.
            Err(_) if *follower.ending.borrow() => None,
            Err(problem) => Some((Ok(problem_text(&problem)), None)),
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

fn problem_text(problem: &Problem) -> Bytes {
    format!("event: problem\ndata: {}\n\n", problem.json()).into()
}

impl Follower {
    /// The next text for the client; `None` at the end.
    async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        loop {
            if *self.ending.borrow() {
                return Ok(None);
            }
            self.place.check_alone().await?;
            let is_behind = *self.last.borrow_and_update() > self.at;
            if is_behind {
                // The text that followers share has the latest versions.
                let recent = Some(self.seat.0.recent()).filter(|_| self.writer.upcast.is_latest());
                let shared = recent.and_then(|recent| recent.after(self.at, &self.filter));
                let Chunk { text, last } = match shared {
                    Some(chunk) => chunk,
                    None => self.read().await?,
                };
                self.at = last;
                if !text.is_empty() {
                    self.due = Instant::now() + SILENCE;
                    return Ok(Some(text));
                }
            }
            if Instant::now() >= self.due {
                self.due = Instant::now() + SILENCE;
                return Ok(Some(text::reached(self.at).into()));
            }
            if !is_behind {
                tokio::select! {
                    _ = timeout_at(self.due, self.last.changed()) => {}
                    _ = self.ending.changed() => {}
                }
            }
        }
    }

    /// Reads the store.
    async fn read(&self) -> Result<Chunk, Problem> {
        // It is never closed.
        let _turn = self.seat.0.recent().turns.acquire().await;
        let (at, filter, writer) = (self.at, self.filter.clone(), self.writer.clone());
        self.seat.0.read(move |store| chunk(store, &writer, at, &filter)).await?
    }
}

fn chunk(
    store: &Engine,
    writer: &Writer,
    after: Position,
    filter: &Filter,
) -> Result<Chunk, Problem> {
    let (mut text, mut left_out) = (writer.text(), None);
    let last = store.read(after, filter, CHUNK, &mut |event| {
        let length = text.bytes.len();
        text.sent(&event);
        if length > 0 && text.remove_failed(length) {
            left_out = Some(event.position);
            return ControlFlow::Break(());
        }
        text.up_to(CHUNK_BYTES)
    })?;
    let last = left_out.map_or(last, |position| position - 1);
    // Without spare capacity.
    Ok(Chunk { text: text.end_page()?.into_boxed_slice().into(), last })
}
