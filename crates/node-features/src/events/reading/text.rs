//! Writes stored events as the JSON that readers get: upcast to the wanted schema version, and with
//! their personal data decrypted. Pages, followers, consumer groups and transactions all use it.
//!
//! The data of an event is JSON already, and is copied as it was written unless it must be upcast.
//! So a page is written once, without a tree of values and without a copy of each event.

use std::{ops::ControlFlow, sync::Arc};

use handfast_events::store::Recorded;
use handfast_node_base::problem::Problem;
use handfast_wire::{FORGOTTEN_STREAM, Upcast};
use serde::Serialize;

use crate::events::{
    schemas::{Registry, Schemas},
    subjects::{KeyCache, Subjects},
};

/// Writes events as a reader gets them: upcast, and with their personal data.
#[derive(Clone)]
pub(crate) struct Writer {
    pub(crate) registry: Arc<Registry>,
    pub(crate) subjects: Arc<Subjects>,
    pub(crate) upcast: Upcast,
}

/// The text of events that are read together.
pub(crate) struct Text<'a> {
    pub(crate) bytes: Vec<u8>,
    writer: &'a Writer,
    schemas: Arc<Schemas>,
    keys: KeyCache,
    /// An event that could not be written: why, its position and its version.
    failure: Option<(Problem, u64, u64)>,
}

impl Writer {
    /// Begins a text.
    pub(crate) fn text(&self) -> Text<'_> {
        let schemas = self.registry.now();
        let keys = KeyCache::default();
        Text { bytes: Vec::new(), writer: self, schemas, keys, failure: None }
    }
}

impl Text<'_> {
    /// Adds an event as a [`StoredEvent`](handfast_wire::StoredEvent). This may block.
    pub(crate) fn event(&mut self, event: &Recorded<'_>) {
        if let Err(problem) = self.write(event) {
            self.failure = Some((problem, event.position, event.version));
        }
    }

    fn write(&mut self, event: &Recorded<'_>) -> Result<(), Problem> {
        let Recorded { position, version, at_ms, stream, id, event_type, tags, .. } = event;
        let to = &mut self.bytes;
        field("{\"position\":", position, to);
        field(",\"stream\":", stream, to);
        field(",\"version\":", version, to);
        field(",\"at_ms\":", at_ms, to);
        field(",\"type\":", event_type, to);
        if let Some(id) = id {
            field(",\"id\":", id, to);
        }
        if !tags.is_empty() {
            field(",\"tags\":", tags, to);
        }
        let mut upcast = &self.writer.upcast;
        if *stream == FORGOTTEN_STREAM {
            // An upcaster could make it name another subject.
            upcast = &Upcast::None;
            // No event after this one may be read with the destroyed key.
            self.keys.clear();
        }
        if *upcast != Upcast::None {
            self.schemas.check_known(event)?;
        }
        let (data, schema) = self.schemas.try_upcast(event, upcast)?;
        to.extend(b",\"data\":");
        // Null is stored as nothing.
        to.extend(if data.is_empty() { b"null" } else { &*data });
        if !event.metadata.is_empty() {
            to.extend(b",\"metadata\":");
            to.extend(event.metadata);
        }
        if schema > 0 {
            field(",\"schema_version\":", &schema, to);
        }
        if !event.sealed.is_empty() {
            field(",\"personal\":", &self.writer.subjects.unseal(event, &mut self.keys)?, to);
        }
        if !event.time.is_empty() {
            field(",\"time\":", &event.time, to);
        }
        to.push(b'}');
        Ok(())
    }

    /// If the last event could not be written, removes it: the text is `length` long again. The
    /// events before it can be sent then, and the next read names it.
    pub(crate) fn remove_failed(&mut self, length: usize) -> bool {
        self.failure.take().inspect(|_| self.bytes.truncate(length)).is_some()
    }

    /// Writes one event by itself, in a text that has no others.
    pub(crate) fn single(&mut self, event: &Recorded<'_>) -> Result<&[u8], Problem> {
        self.bytes.clear();
        self.write(event).map(|()| &self.bytes[..])
    }

    /// Whether to read on, for a text of about so many bytes.
    pub(crate) fn up_to(&self, bytes: usize) -> ControlFlow<()> {
        match self.failure.is_none() && self.bytes.len() < bytes {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    }

    /// The text, unless an event could not be written.
    pub(crate) fn end(self) -> Result<Vec<u8>, Problem> {
        self.failure.map_or(Ok(self.bytes), |(problem, ..)| Err(problem))
    }

    /// As [`Text::end`], for a reader that can go on after the event.
    pub(crate) fn end_page(self) -> Result<Vec<u8>, Problem> {
        let Some((problem, position, version)) = self.failure else { return Ok(self.bytes) };
        let (next, before) = (version + 1, version - 1);
        Err(problem.or_cure(&format!(
            "To go on without the event, read all streams with `after={position}` (backwards: \
             `before={position}`), or its stream with `from={next}` (backwards: `from={before}`)."
        )))
    }
}

/// Appends the literal text `before`, and then the value as JSON.
pub(crate) fn field(before: &str, value: &impl Serialize, to: &mut Vec<u8>) {
    to.extend(before.as_bytes());
    serde_json::to_writer(to, value).expect("writing to memory does not fail");
}
