//! Snapshots, which the node keeps. Whatever goes wrong with one, the events are read instead.

use std::time::{Duration, UNIX_EPOCH};

use hyper::Method;
use serde::{Serialize, de::DeserializeOwned};

use super::{Decider, Error, Loaded, Repository};
use crate::{
    connection::link::{escape, json},
    wire::{RawJson, Snapshot},
};

/// When a load takes a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Snapshots {
    /// When it has read at least so many events.
    EveryEvents(u64),
    /// When there are new events, and the last event in the snapshot is older than this.
    Every(Duration),
    /// Never: only [`Repository::snapshot`] does.
    OnDemand,
}

/// With functions, so that only states with snapshots need to be serialisable.
pub(super) struct Settings<D> {
    format: &'static str,
    when: Snapshots,
    write: fn(&D) -> serde_json::Result<RawJson>,
    read: fn(&RawJson) -> serde_json::Result<D>,
}

impl<D> Clone for Settings<D> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<D> Copy for Settings<D> {}

impl<D: Decider> Repository<D> {
    /// Uses snapshots. `format` names the code that computes the state, such as `account-1`: change
    /// it whenever the state or [`evolve`](Decider::evolve) changes.
    #[must_use]
    pub fn with_snapshots(self, format: &'static str, when: Snapshots) -> Self
    where
        D: Serialize + DeserializeOwned,
    {
        let settings = Settings { format, when, write: RawJson::of, read: |json| json.read() };
        Self { snapshots: Some(settings), ..self }
    }

    /// Takes a snapshot of a stream now, if it has events.
    ///
    /// # Errors
    /// The stream cannot be loaded, the node does not keep the snapshot, or
    /// [`with_snapshots`](Self::with_snapshots) was not called.
    pub async fn snapshot(&self, stream: &str) -> Result<(), Error<D::Refusal>> {
        let unset = || crate::Error::Setup("call `with_snapshots` first".into());
        let settings = self.snapshots.ok_or_else(unset)?;
        let snapshot = settings.take(&self.load(stream).await?)?;
        if snapshot.version > 0 {
            self.keep(stream, &snapshot).await?;
        }
        Ok(())
    }

    /// Throws the snapshot of a stream away.
    ///
    /// # Errors
    /// The node could not be asked.
    pub async fn discard_snapshot(&self, stream: &str) -> Result<(), crate::Error> {
        let link = &self.hf.link;
        link.done(link.call(Method::DELETE, path(stream), None, link.timeout).await)
    }

    pub(super) fn snapshot_due(&self, loaded: &Loaded<D>) -> Option<Snapshot> {
        let settings = self.snapshots.filter(|_| loaded.events_read > 0)?;
        let is_due = match settings.when {
            Snapshots::EveryEvents(count) => loaded.events_read >= count,
            Snapshots::Every(time) => {
                let since = UNIX_EPOCH + Duration::from_millis(loaded.since_ms);
                since.elapsed().unwrap_or_default() >= time
            }
            Snapshots::OnDemand => false,
        };
        is_due.then(|| settings.take(loaded).ok())?
    }

    pub(super) async fn keep(&self, stream: &str, snapshot: &Snapshot) -> Result<(), crate::Error> {
        let link = &self.hf.link;
        link.done(link.call(Method::PUT, path(stream), Some(json(snapshot)), Duration::ZERO).await)
    }

    pub(super) async fn restore(&self, stream: &str) -> Option<Loaded<D>> {
        let (settings, link) = (self.snapshots?, &self.hf.link);
        let call = link.call(Method::GET, path(stream), None, Duration::ZERO).await;
        let Snapshot { format, first, version, position, at_ms, subjects, state } =
            link.parsed(call).ok()?;
        let state = (format == settings.format).then(|| (settings.read)(&state).ok())??;
        let (stream, since_ms) = (stream.into(), at_ms);
        Some(Loaded {
            state,
            version,
            position,
            at_ms,
            events_read: 0,
            stream,
            first,
            since_ms,
            subjects,
        })
    }
}

impl<D> Settings<D> {
    fn take(&self, loaded: &Loaded<D>) -> serde_json::Result<Snapshot> {
        let Loaded { version, position, at_ms, first, .. } = *loaded;
        let (format, subjects) = (self.format.into(), loaded.subjects.clone());
        let state = (self.write)(&loaded.state)?;
        Ok(Snapshot { format, first, version, position, at_ms, subjects, state })
    }
}

fn path(stream: &str) -> String {
    format!("/v1/snapshots/{}", escape(stream))
}
