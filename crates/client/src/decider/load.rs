//! Computes the state of a stream from its events.

use std::{
    collections::BTreeSet,
    time::{SystemTime, UNIX_EPOCH},
};

use super::{Decider, Error, Repository};
use crate::{
    transactions::transaction::ms,
    wire::{Branch, EventCheck, Expect, NewEvent, ReadStream, StoredEvent, StreamCheck, Upcast},
};

const PAGE: usize = 1_000;

/// A moment in the past.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AsOf {
    /// After this position in the order of all events. States of several streams as of the same
    /// position fit together, unless it is within an append.
    Position(u64),
    /// After this version of the stream.
    Version(u64),
    /// After all events up to this time, by the node's clock.
    Time(SystemTime),
}

impl AsOf {
    const NOW: Self = Self::Version(u64::MAX);

    fn includes(self, version: u64, position: u64, at_ms: u64) -> bool {
        match self {
            Self::Position(last) => position <= last,
            Self::Version(last) => version <= last,
            Self::Time(last) => at_ms <= ms(last.duration_since(UNIX_EPOCH).unwrap_or_default()),
        }
    }
}

/// The state of a stream.
#[derive(Clone, Debug, Default)]
pub struct Loaded<D> {
    /// The state.
    pub state: D,
    /// The version of the last event in it; 0 if there is none.
    pub version: u64,
    /// The position of that event.
    pub position: u64,
    /// Its time, in milliseconds since 1970.
    pub at_ms: u64,
    /// How many events were read. Those before them came from a snapshot.
    pub events_read: u64,
    pub(super) stream: String,
    /// The version of the first event in it.
    pub(super) first: u64,
    /// The time of the snapshot's last event, or else of the first event.
    pub(super) since_ms: u64,
    /// Those whose personal data it was computed from.
    pub(super) subjects: BTreeSet<String>,
}

impl<D: Decider> Repository<D> {
    /// The present state of a stream. A stream without events has the default state.
    ///
    /// # Errors
    /// The node cannot be asked, or an event cannot be read.
    pub async fn load(&self, stream: &str) -> Result<Loaded<D>, Error<D::Refusal>> {
        let loaded = self.load_as_of(stream, AsOf::NOW).await?;
        if let Some(snapshot) = self.snapshot_due(&loaded) {
            // Without it, the next load only takes longer.
            let _ = self.keep(stream, &snapshot).await;
        }
        Ok(loaded)
    }

    /// The state that a stream had.
    ///
    /// # Errors
    /// As for [`load`](Self::load).
    pub async fn load_as_of(
        &self,
        stream: &str,
        as_of: AsOf,
    ) -> Result<Loaded<D>, Error<D::Refusal>> {
        let restored = self.restore(stream).await;
        let restored = restored.filter(|one| as_of.includes(one.version, one.position, one.at_ms));
        let mut loaded = restored.unwrap_or_else(|| Loaded::empty(stream));
        self.read_on(&mut loaded, as_of).await?;
        Ok(loaded)
    }

    async fn read_on(&self, loaded: &mut Loaded<D>, as_of: AsOf) -> Result<(), Error<D::Refusal>> {
        let upcast = Upcast::to(D::SCHEMAS);
        let mut read = ReadStream { limit: Some(PAGE), upcast, ..ReadStream::default() };
        loop {
            read.from = Some(loaded.version + 1);
            let page = match self.hf.read_stream(&loaded.stream, &read).await {
                Err(crate::Error::NotFound(why)) if why.code == "no_such_stream" => return Ok(()),
                page => page?,
            };
            if loaded.version > 0 && page.stream.first != loaded.first {
                // It was cut meanwhile.
                *loaded = Loaded::empty(&loaded.stream);
                continue;
            }
            loaded.first = page.stream.first;
            for event in &page.events {
                if !as_of.includes(event.version, event.position, event.at_ms) {
                    return Ok(());
                }
                let applied = read.upcast.check(event).and_then(|()| loaded.apply(event));
                applied.map_err(|why| Error::Unreadable { position: event.position, why })?;
            }
            if page.next.is_none() {
                return Ok(());
            }
        }
    }
}

impl<D: Decider> Loaded<D> {
    pub(super) fn empty(stream: &str) -> Self {
        Self { stream: stream.into(), ..Self::default() }
    }

    fn apply(&mut self, stored: &StoredEvent) -> Result<(), String> {
        if let Some(event) = D::read(stored).map_err(|why| why.to_string())? {
            self.state.evolve(&event);
        }
        if self.version == 0 {
            self.since_ms = stored.at_ms;
        }
        (self.version, self.position, self.at_ms) = (stored.version, stored.position, stored.at_ms);
        self.events_read += 1;
        let known = stored.personal.iter().filter(|(_, data)| !data.is_null());
        self.subjects.extend(known.map(|(subject, _)| subject.clone()));
        Ok(())
    }

    /// Decides on a command, and makes a branch of its events, for a transaction with databases or
    /// services. That aborts with `events_conflict` if the stream has changed since it was loaded.
    ///
    /// # Errors
    /// The command is refused.
    pub fn branch(mut self, name: &str, command: &D::Command) -> Result<Branch, Error<D::Refusal>> {
        let events = self.decide(command)?;
        Ok(Branch { checks: vec![self.check()], ..Branch::events(name, events) })
    }

    /// Decides on a command, and applies its events to the state. The version stays.
    pub(super) fn decide(
        &mut self,
        command: &D::Command,
    ) -> Result<Vec<NewEvent>, Error<D::Refusal>> {
        let events = self.state.decide(command).map_err(Error::Refused)?;
        let written = events.iter().map(|event| {
            self.state.evolve(event);
            let mut event = D::write(&self.stream, event)?;
            let schema = D::SCHEMAS.iter().find(|(name, _)| *name == event.event_type);
            event.schema_version = event.schema_version.or(schema.map(|(_, version)| *version));
            Ok(event)
        });
        written.collect()
    }

    /// Requires that the stream is as it was loaded.
    pub(super) fn check(&self) -> EventCheck {
        let (stream, expect) = (self.stream.clone(), Expect::Version(self.version));
        EventCheck::Stream(StreamCheck { stream, expect })
    }
}
