//! Serves followers: clients that stay connected and get events as they are appended.
//!
//! The server calls [`Follower::next_page`] in a loop, and streams the pages to the client. A page
//! comes from the shared cache of recent events if possible, and otherwise from the store. A
//! follower reads only when it is asked for its next page, so a slow one costs no memory and delays
//! nobody.

use std::{ops::ControlFlow, time::Duration};

use handfast_events::{NodeStore, query::Filter, store::Position};
use handfast_node_base::{
    platform::{context::Permit, scope::Scope},
    problem::{Problem, codes},
};
use handfast_wire as wire;
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use super::{
    narrowing::Narrowing,
    page::{Page, SerializedEvents},
    pages,
    recent::{CHUNK, CHUNK_BYTES},
    text::Writer,
};
use crate::events::{
    Events,
    checks::{self, Begin, bad_query},
    scope,
};

/// Most followers at once. They are among the requests that wait.
const FOLLOWERS_MAX: usize = 1_024;
/// The longest time between two pages; without events, an empty page is sent. A client then knows
/// that the connection is alive, and from which position to go on after it has broken.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// A reader of events as they are appended. It counts towards the limit until it is dropped.
pub struct Follower {
    slot: FollowerSlot,
    filter: Filter,
    narrowing: Narrowing,
    writer: Writer,
    /// The position up to which it has read.
    at: Position,
    /// The last position of the store, which changes with each event.
    last: watch::Receiver<Position>,
    ending: watch::Receiver<bool>,
    /// When an empty page is due, unless events come first.
    heartbeat_at: Instant,
}

/// Counts a follower towards [`FOLLOWERS_MAX`] until it is dropped.
struct FollowerSlot(Events);

impl Drop for FollowerSlot {
    fn drop(&mut self) {
        self.0.recent().leave();
    }
}

impl Events {
    /// Follows the events that pass a filter. `resume_after` replaces the filter's beginning.
    ///
    /// # Errors
    /// The filter is wrong, or there are too many followers.
    pub async fn follow(
        &self,
        asked: wire::EventFilter,
        resume_after: Option<Position>,
        permit: &dyn Permit,
    ) -> Result<Follower, Problem> {
        self.check_active().await?;
        self.scope().ranges(&asked.prefix)?;
        let writer = self.writer(asked.upcast.clone())?;
        let backwards = asked.backwards;
        let before = asked.before;
        let limit = asked.limit;
        let narrowing = Narrowing::new(asked.until_ms, asked.correlationid.clone())?;
        narrowing.check_endless()?;
        let (begin, filter) = checks::filter(asked)?;
        checks::direction(backwards, before, true)?;
        if limit.is_some() {
            return bad_query(
                "`limit` is for a page, and cannot be given when events are followed",
            );
        }
        permit.wait()?;
        let begin = resume_after.map_or(begin, Begin::After);
        let ending = self.ending();
        self.check_not_lost(begin).await?;
        let last = self.recent().join(self.open_store()?);
        let slot = FollowerSlot(self.clone());
        if self.recent().followers() > FOLLOWERS_MAX {
            let detail = format!("{FOLLOWERS_MAX} callers follow events, which is the limit");
            return Err(Problem::new(&codes::BUSY, detail));
        }
        let at = self.with_store(move |store| pages::position(store, begin)).await??;
        // The first page says at once where it begins.
        Ok(Follower {
            slot,
            filter,
            narrowing,
            writer,
            at,
            last,
            ending,
            heartbeat_at: Instant::now(),
        })
    }
}

impl Follower {
    /// Waits for the next page; `None` when the node stops. If no events pass the filter, there is
    /// an empty page every 5 s. If the returned future is dropped, no event is lost.
    ///
    /// # Errors
    /// The next event cannot be read, or the node must not act.
    pub async fn next_page(&mut self) -> Result<Option<Page>, Problem> {
        match self.wait_for_page().await {
            // The store may be closed while it is read.
            Err(_) if *self.ending.borrow() => Ok(None),
            page => page,
        }
    }

    async fn wait_for_page(&mut self) -> Result<Option<Page>, Problem> {
        loop {
            if *self.ending.borrow() {
                return Ok(None);
            }
            self.slot.0.ownership().check().await?;
            let is_behind = *self.last.borrow_and_update() > self.at;
            if is_behind {
                // The text that followers share has the latest versions, and no correlation ids.
                let is_shared =
                    self.writer.upcast.is_latest() && self.narrowing.correlationid.is_none();
                let recent = is_shared.then(|| self.slot.0.recent());
                let wanted = (&self.filter, self.slot.0.scope());
                let page = match recent.and_then(|recent| recent.after(self.at, wanted)) {
                    Some(page) => page,
                    None => self.read().await?,
                };
                self.at = page.position;
                if !page.is_empty() {
                    self.heartbeat_at = Instant::now() + HEARTBEAT_INTERVAL;
                    return Ok(Some(page));
                }
            }
            if Instant::now() >= self.heartbeat_at {
                self.heartbeat_at = Instant::now() + HEARTBEAT_INTERVAL;
                return Ok(Some(Page::of(SerializedEvents::default(), self.at)));
            }
            if !is_behind {
                tokio::select! {
                    _ = timeout_at(self.heartbeat_at, self.last.changed()) => {}
                    _ = self.ending.changed() => {}
                }
            }
        }
    }

    /// Reads the store.
    async fn read(&self) -> Result<Page, Problem> {
        // The semaphore is never closed.
        let _turn = self.slot.0.recent().read_permits.acquire().await;
        let at = self.at;
        let filter = self.filter.clone();
        let writer = self.writer.clone();
        let narrowing = self.narrowing.clone();
        let read = move |events: &Events, store: &dyn NodeStore| {
            read_page(store, &writer, at, (&filter, &narrowing, events.scope()))
        };
        self.slot.0.blocking(read).await?
    }
}

fn read_page(
    store: &dyn NodeStore,
    writer: &Writer,
    after: Position,
    (filter, narrowing, scope): (&Filter, &Narrowing, &Scope),
) -> Result<Page, Problem> {
    let mut text = writer.text();
    let mut ends = Vec::new();
    let mut left_out = None;
    let last = scope::read_events(scope, store, (after, filter, CHUNK), narrowing, &mut |event| {
        let length = text.bytes.len();
        text.event(&event);
        if length > 0 && text.remove_failed(length) {
            left_out = Some(event.position);
            return ControlFlow::Break(());
        }
        ends.push((event.position, text.bytes.len()));
        text.up_to(CHUNK_BYTES)
    })?;
    let last = left_out.map_or(last, |position| position - 1);
    Ok(Page::of(SerializedEvents::new(text.end_page()?, ends), last))
}
