//! The event store of a node.
//!
//! ```no_run
//! use futures_util::TryStreamExt as _;
//! use handfast_client::{
//!     Handfast,
//!     wire::{AppendEvents, EventFilter, Expect, NewEvent},
//! };
//!
//! # async fn pay() -> Result<(), Box<dyn std::error::Error>> {
//! let hf = Handfast::connect("http://127.0.0.1:7400").await?;
//! let paid = NewEvent::new("order-42", "OrderPaid", &serde_json::json!({ "amount": 100 }))?;
//! let events = vec![paid.tag("customer:7")];
//! let expect = Some(Expect::Version(7));
//! hf.append_events(&mut AppendEvents { events, expect, ..AppendEvents::default() }).await?;
//!
//! let mut events = hf.follow_events(EventFilter::default());
//! while let Some(event) = events.try_next().await? {
//!     println!("{} {}", event.position, event.event_type);
//! }
//! # Ok(())
//! # }
//! ```

mod follow;
mod operate;
mod progress;
mod schema;
mod sse;
mod subject;

use std::time::Duration;

use futures_util::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use hyper::Method;
use serde::{Serialize, de::DeserializeOwned};

use self::follow::Follower;
use crate::{
    Error, Handfast,
    connection::{
        backoff::Backoff,
        http::Call,
        link::{escape, json, query},
    },
    wire::{
        AppendEvents, AppendedEvents, ChangeStream, CutStream, EventFilter, EventPage, EventQuery,
        Expect, ReadStream, StoredEvent, StreamFilter, StreamList, StreamPage, StreamState,
    },
};

/// Events, one after the other. They are read as fast as they are taken.
pub type Events = BoxStream<'static, Result<StoredEvent, Error>>;

impl Handfast {
    /// Appends events, if all checks hold: all of it happens, or nothing.
    ///
    /// Each event without an id gets one here. If an answer is lost, the same events are sent again
    /// and are appended once. You can do the same after an error: call this again with the same
    /// value.
    ///
    /// If a prepared transaction is in the way, this waits for its end, for as long as the
    /// [timeout](crate::Builder::timeout) allows.
    ///
    /// # Errors
    /// Nothing was appended, unless there was [no answer](Error::NoAnswer). The
    /// [problem](Error::problem) has the code `events_conflict` if checks failed, and lists them in
    /// `failed_checks`.
    pub async fn append_events(&self, append: &mut AppendEvents) -> Result<AppendedEvents, Error> {
        for event in &mut append.events {
            event.id.get_or_insert_with(|| uuid::Uuid::now_v7().to_string());
        }
        let body = json(append);
        let mut backoff = Backoff::polling().within(self.link.timeout);
        let mut may_have_arrived = false;
        loop {
            let path = "/v1/events:append".into();
            let left = backoff.left();
            let mut call = self.link.call(Method::POST, path, Some(body.clone()), left).await;
            call.may_have_arrived |= may_have_arrived;
            may_have_arrived = call.may_have_arrived;
            // The node looks for the ids before it checks anything. So a refusal proves that no
            // earlier attempt was done, unless its reason may be over when that attempt arrives.
            let refused = |error: &Error| {
                let problem = error.problem().filter(|_| matches!(error, Error::BadRequest(_)));
                problem.map(|problem| problem.retryable)
            };
            match self.changed(call, |error| refused(error) == Some(false)) {
                Err(error) if refused(&error) == Some(true) && backoff.wait().await => {}
                appended => return appended,
            }
        }
    }

    /// One page of the events of all streams, in their order.
    ///
    /// # Errors
    /// They could not be read.
    pub async fn read_events(&self, filter: &EventFilter) -> Result<EventPage, Error> {
        let wait = Duration::from_millis(filter.wait_ms.unwrap_or(0));
        let call = self.link.call_within(Method::GET, path_of_events(filter), None, wait).await;
        self.link.parsed(call)
    }

    /// The position of the last event; 0 if there is none.
    ///
    /// # Errors
    /// The node could not be asked.
    pub async fn last_position(&self) -> Result<u64, Error> {
        // No event is so late.
        let filter = EventFilter { since_ms: Some(u64::MAX), limit: Some(1), ..Default::default() };
        Ok(self.read_events(&filter).await?.next)
    }

    /// The last event that passes a filter.
    ///
    /// # Errors
    /// The events could not be read.
    pub async fn last_event(&self, filter: EventFilter) -> Result<Option<StoredEvent>, Error> {
        self.events(EventFilter { backwards: true, limit: Some(1), ..filter }).try_next().await
    }

    /// The events of all streams that are there now, in their order or backwards, page by page.
    pub fn events(&self, filter: EventFilter) -> Events {
        if filter.backwards {
            return self.events_backwards(filter);
        }
        let hf = self.clone();
        let pages = stream::try_unfold(Some((filter, None)), move |state| {
            let hf = hf.clone();
            async move {
                let Some((mut filter, last)) = state else { return Ok(None) };
                // Without a fixed end, this would never end while others append.
                let last = match last {
                    Some(last) => last,
                    None => hf.last_position().await?,
                };
                let mut page = hf.read_events(&filter).await?;
                page.events.retain(|event| event.position <= last);
                // A store that was put back from a copy may end before `last`.
                let goes_on = page.next < last && filter.after != Some(page.next);
                (filter.after, filter.since_ms) = (Some(page.next), None);
                Ok(Some((page.events, goes_on.then_some((filter, Some(last))))))
            }
        });
        one_by_one(pages)
    }

    fn events_backwards(&self, filter: EventFilter) -> Events {
        let hf = self.clone();
        one_by_one(stream::try_unfold(Some(filter), move |filter| {
            let hf = hf.clone();
            async move {
                let Some(mut filter) = filter else { return Ok(None) };
                let page = hf.read_events(&filter).await?;
                let goes_on = filter.before.replace(page.next) != Some(page.next) && page.next > 1;
                Ok(Some((page.events, goes_on.then_some(filter))))
            }
        }))
    }

    /// The events of all streams, and then those that are appended later, without an end.
    ///
    /// While the node is away, this waits and connects again after the last position. No event is
    /// left out or given twice. It ends only with an error: the node refuses the request, or events
    /// are damaged. After that, the next call tries again.
    pub fn follow_events(&self, filter: EventFilter) -> Events {
        let follower = Follower::new(self.link.clone(), filter);
        let next = |mut follower: Follower| async { Some((follower.next().await, follower)) };
        stream::unfold(follower, next).boxed()
    }

    /// One page of streams that have events, in the order of their names.
    ///
    /// # Errors
    /// The list could not be read.
    pub async fn list_streams(&self, filter: &StreamFilter) -> Result<StreamList, Error> {
        let StreamFilter { prefix, after, limit } = filter;
        let limit = limit.map(|limit| limit.to_string());
        let query = query([
            ("prefix", Some(prefix.as_str()).filter(|prefix| !prefix.is_empty())),
            ("after", after.as_deref()),
            ("limit", limit.as_deref()),
        ]);
        self.link.read(format!("/v1/streams{query}")).await
    }

    /// One page of the events of a stream.
    ///
    /// # Errors
    /// [`Error::NotFound`]: no event was ever appended to it.
    pub async fn read_stream(&self, stream: &str, read: &ReadStream) -> Result<StreamPage, Error> {
        let ReadStream { from, limit, backwards, upcast, correlationid, .. } = read;
        let [since_ms, until_ms] = [read.since_ms, read.until_ms].map(|n| n.map(|n| n.to_string()));
        let upcast = (!upcast.is_latest()).then(|| upcast.to_string());
        let (from, limit) = (from.map(|n| n.to_string()), limit.map(|n| n.to_string()));
        let query = query([
            ("from", from.as_deref()),
            ("since_ms", since_ms.as_deref()),
            ("until_ms", until_ms.as_deref()),
            ("correlationid", correlationid.as_deref()),
            ("limit", limit.as_deref()),
            ("backwards", backwards.then_some("true")),
            ("upcast", upcast.as_deref()),
        ]);
        self.link.read(format!("/v1/streams/{}{query}", escape(stream))).await
    }

    /// The events of a stream that are there now, page by page.
    pub fn events_of(&self, stream: impl Into<String>, read: ReadStream) -> Events {
        let (hf, stream) = (self.clone(), stream.into());
        let pages = stream::try_unfold(Some((read, None)), move |state| {
            let (hf, stream) = (hf.clone(), stream.clone());
            async move {
                let Some((read, last)) = state else { return Ok(None) };
                let mut page = hf.read_stream(&stream, &read).await?;
                let last = Option::unwrap_or(last, page.stream.last);
                page.events.retain(|event| event.version <= last);
                let from = page.next.filter(|next| *next <= last);
                let next = from.map(|_| (ReadStream { from, ..read }, Some(last)));
                Ok(Some((page.events, next)))
            }
        });
        one_by_one(pages)
    }

    /// Closes a stream: it takes no events from now on.
    ///
    /// # Errors
    /// Nothing has changed, unless there was [no answer](Error::NoAnswer).
    pub async fn close_stream(
        &self,
        stream: &str,
        close: &ChangeStream,
    ) -> Result<StreamState, Error> {
        self.change_stream(stream, "close", close).await
    }

    /// Deletes the events of a stream before a version, for every reader and from the disk.
    ///
    /// # Errors
    /// As [`close_stream`](Self::close_stream).
    pub async fn cut_stream(&self, stream: &str, cut: &CutStream) -> Result<StreamState, Error> {
        self.change_stream(stream, "cut", cut).await
    }

    /// Deletes all events of a stream. Later events get new versions, unless it is closed.
    ///
    /// After a lost answer the request is repeated only if it expects a version. Otherwise it could
    /// delete events that were appended in the meantime.
    ///
    /// # Errors
    /// As [`close_stream`](Self::close_stream).
    pub async fn delete_stream(
        &self,
        stream: &str,
        delete: &ChangeStream,
    ) -> Result<StreamState, Error> {
        if let Some(Expect::Version(_)) = delete.expect {
            return self.change_stream(stream, "delete", delete).await;
        }
        let (path, body) = (format!("/v1/streams/{}:delete", escape(stream)), Some(json(delete)));
        let call = self.link.call_once(Method::POST, path, body, self.link.timeout).await;
        self.changed(call, |_| false)
    }

    async fn change_stream(
        &self,
        stream: &str,
        verb: &str,
        change: &impl Serialize,
    ) -> Result<StreamState, Error> {
        let path = format!("/v1/streams/{}:{verb}", escape(stream));
        let call = self.link.call(Method::POST, path, Some(json(change)), self.link.timeout).await;
        // An earlier attempt may be the reason why this one was refused.
        self.changed(call, |_| false)
    }

    /// The result of a call that changes the event store. If it may have been done, an error is
    /// [`Error::NoAnswer`], unless it `proves` that nothing has happened.
    fn changed<T: DeserializeOwned>(
        &self,
        call: Call,
        proves: impl FnOnce(&Error) -> bool,
    ) -> Result<T, Error> {
        let is_success = call.last.as_ref().is_ok_and(|last| matches!(last.status, 200..300));
        let may_be_done = call.may_have_arrived || is_success;
        self.link.parsed(call).map_err(|error| match error {
            Error::NoAnswer { .. } => error,
            error if !may_be_done || proves(&error) => error,
            error => Error::NoAnswer { url: self.link.url(), why: error.to_string() },
        })
    }
}

fn one_by_one(
    pages: impl stream::Stream<Item = Result<Vec<StoredEvent>, Error>> + Send + 'static,
) -> Events {
    pages.map_ok(|events| stream::iter(events.into_iter().map(Ok))).try_flatten().boxed()
}

fn path_of_events(filter: &EventFilter) -> String {
    let EventFilter { after, since_ms, prefix, types, tags, query: queries, limit, follow, .. } =
        filter;
    let upcast = (!filter.upcast.is_latest()).then(|| filter.upcast.to_string());
    let [wait_ms, before, until_ms] =
        [filter.wait_ms, filter.before, filter.until_ms].map(|n| n.map(|n| n.to_string()));
    let [after, since_ms, limit] = [*after, *since_ms, limit.map(|limit| limit as u64)]
        .map(|number| number.map(|number| number.to_string()));
    // A query can have names with commas, and lists cannot. The node refuses both together.
    let listed = EventQuery { types: types.clone(), tags: tags.clone() };
    let (listed, queries) = match queries.is_empty() {
        true => (EventQuery::default(), vec![listed]),
        false => (listed, queries.clone()),
    };
    let [types, tags] = [listed.types, listed.tags].map(|names| names.join(","));
    let queries = serde_json::to_string(&queries).expect("queries have string keys only");
    let given = |text: &str| !text.is_empty() && text != "[{}]";
    let query = query([
        ("after", after.as_deref()),
        ("since_ms", since_ms.as_deref()),
        ("until_ms", until_ms.as_deref()),
        ("correlationid", filter.correlationid.as_deref()),
        ("backwards", filter.backwards.then_some("true")),
        ("before", before.as_deref()),
        ("prefix", Some(prefix.as_str()).filter(|text| given(text))),
        ("types", Some(types.as_str()).filter(|text| given(text))),
        ("tags", Some(tags.as_str()).filter(|text| given(text))),
        ("query", Some(queries.as_str()).filter(|text| given(text))),
        ("limit", limit.as_deref()),
        ("follow", follow.then_some("true")),
        ("wait_ms", wait_ms.as_deref()),
        ("upcast", upcast.as_deref()),
    ]);
    format!("/v1/events{query}")
}
