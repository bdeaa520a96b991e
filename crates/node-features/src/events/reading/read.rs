//! The API for reading one page of events, or of the list of streams.
//!
//! The server's routes call these methods. They check the token's scope and the parameters, wait
//! for a new event if the request is a long poll, and let `pages.rs` read the store on a thread
//! that may block.

use std::time::Duration;

use handfast_node_base::{
    platform::context::Permit,
    problem::{Problem, events::stream_state},
};
use handfast_wire as wire;
use tokio::time::timeout;

use super::{narrowing::Narrowing, pages};
use crate::events::{
    Events,
    checks::{self, Begin, bad_query},
};

/// Longest wait for an event, in milliseconds.
const WAIT_MS_MAX: u64 = 60_000;

impl Events {
    /// A page of the events of all streams: a [`wire::EventPage`] as JSON.
    ///
    /// # Errors
    /// The filter is wrong, or the first event cannot be read.
    pub async fn read_all(
        &self,
        asked: wire::EventFilter,
        permit: &dyn Permit,
    ) -> Result<Vec<u8>, Problem> {
        self.check_active().await?;
        self.scope().ranges(&asked.prefix)?;
        if asked.follow {
            return bad_query("`follow` cannot be given when one page is read");
        }
        let writer = self.writer(asked.upcast.clone())?;
        let wire::EventFilter { backwards, before, limit, wait_ms, .. } = asked;
        let narrowing = Narrowing::new(asked.until_ms, asked.correlationid.clone())?;
        let (begin, filter) = checks::filter(asked)?;
        checks::direction(backwards, before, wait_ms.is_some())?;
        let range = (begin, before.unwrap_or(u64::MAX));
        let limit = checks::limit(limit)?;
        if !backwards {
            self.check_not_lost(begin).await?;
        }
        if let Some(wait_ms) = wait_ms {
            narrowing.check_endless()?;
            self.wait(begin, wait_ms, permit).await?;
        }
        let scope = self.scope().clone();
        self.read_page(move |store| match backwards {
            true => pages::backwards(store, &writer, range, (&filter, &narrowing, &scope), limit),
            false => pages::all(store, &writer, begin, (&filter, &narrowing, &scope), limit),
        })
        .await?
    }

    /// Waits for a new event, if the reader is already at the end of the store.
    async fn wait(&self, begin: Begin, wait_ms: u64, permit: &dyn Permit) -> Result<(), Problem> {
        let (Begin::After(after), ..=WAIT_MS_MAX) = (begin, wait_ms) else {
            return bad_query(format!(
                "`wait_ms` is at most {WAIT_MS_MAX}, and not for `since_ms`"
            ));
        };
        if self.open_store()?.last_position() == after {
            permit.wait()?;
            // Whether an event comes or the time runs out, the response is a page.
            let _ = timeout(Duration::from_millis(wait_ms), self.reached(after + 1)).await;
            self.ownership().check().await?;
        }
        Ok(())
    }

    /// A page of the events of one stream: a [`wire::StreamPage`] as JSON.
    ///
    /// # Errors
    /// The request is wrong, the stream never had an event, or the first event cannot be read.
    pub async fn read_stream(
        &self,
        name: String,
        asked: wire::ReadStream,
    ) -> Result<Vec<u8>, Problem> {
        self.scope().check_name("stream", &name)?;
        self.check_active().await?;
        let limit = checks::limit(asked.limit)?;
        let writer = self.writer(asked.upcast.clone())?;
        self.read_page(move |store| pages::stream(store, &writer, name, asked, limit)).await?
    }

    /// A page of the streams that have events, in the order of the bytes of their names.
    ///
    /// # Errors
    /// The filter is wrong, or the first stream cannot be read.
    pub async fn streams(&self, filter: wire::StreamFilter) -> Result<wire::StreamList, Problem> {
        self.check_active().await?;
        let wire::StreamFilter { prefix, after, limit } = filter;
        let after = after.unwrap_or_default();
        let limit = checks::limit(limit)?;
        let read = |prefix: String, limit| {
            let after = after.clone();
            async move {
                let page = self.with_store(move |store| store.streams(&prefix, &after, limit));
                let page = page.await??;
                let all = page.streams.into_iter().map(|(name, state)| stream_state(name, state));
                Ok((Vec::from_iter(all), page.next))
            }
        };
        let page = self.scope().page((&prefix, limit), |it: &wire::StreamState| &it.name, read);
        let (streams, next) = page.await?;
        Ok(wire::StreamList { streams, next })
    }
}
