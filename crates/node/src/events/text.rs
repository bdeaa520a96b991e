//! Writes events as JSON.
//!
//! Their data is JSON already, and is copied as it was written. So a page is text that is written
//! once, without a tree of values and without a copy of each event.

use std::{io::Write as _, ops::ControlFlow, sync::Arc};

use handfast_wire::{FORGOTTEN_STREAM, Upcast};
use handfast_events::store::Recorded;
use serde::Serialize;

use crate::{
    problem::Problem,
    schemas::{Registry, Schemas},
    subjects::Subjects,
};

/// Writes events as a reader gets them: upcast, and with their personal data.
#[derive(Clone)]
pub(crate) struct Writer {
    pub(super) registry: Arc<Registry>,
    pub(super) subjects: Arc<Subjects>,
    pub(super) upcast: Upcast,
}

/// The text of events that are read together.
pub(crate) struct Text<'a> {
    pub(super) bytes: Vec<u8>,
    writer: &'a Writer,
    schemas: Arc<Schemas>,
    /// An event that could not be written: why, its position and its version.
    failure: Option<(Problem, u64, u64)>,
}

impl Writer {
    /// Begins a text.
    pub(crate) fn text(&self) -> Text<'_> {
        Text { bytes: Vec::new(), writer: self, schemas: self.registry.now(), failure: None }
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
        // An upcaster could make it name another subject.
        let upcast = if *stream == FORGOTTEN_STREAM { &Upcast::None } else { &self.writer.upcast };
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
            field(",\"personal\":", &self.writer.subjects.unseal(event)?, to);
        }
        if !event.time.is_empty() {
            field(",\"time\":", &event.time, to);
        }
        to.push(b'}');
        Ok(())
    }

    /// If the last event could not be written, removes it: the text is `length` long again. The
    /// events before it can be sent then, and the next read names it.
    pub(super) fn remove_failed(&mut self, length: usize) -> bool {
        self.failure.take().inspect(|_| self.bytes.truncate(length)).is_some()
    }

    /// Adds an event as a server-sent event.
    pub(super) fn sent(&mut self, event: &Recorded<'_>) {
        let _ = write!(self.bytes, "id: {}\ndata: ", event.position);
        let from = self.bytes.len();
        self.event(event);
        // A line ends the field. In JSON, line breaks are only between values, where any space will
        // do.
        for byte in &mut self.bytes[from..] {
            if matches!(byte, b'\n' | b'\r') {
                *byte = b' ';
            }
        }
        self.bytes.extend(b"\n\n");
    }

    /// Whether to read on, for a text of about so many bytes.
    pub(super) fn up_to(&self, bytes: usize) -> ControlFlow<()> {
        super::flow(self.failure.is_none() && self.bytes.len() < bytes)
    }

    /// The text, unless an event could not be written.
    pub(crate) fn end(self) -> Result<Vec<u8>, Problem> {
        self.failure.map_or(Ok(self.bytes), |(problem, ..)| Err(problem))
    }

    /// As [`Text::end`], for a reader that can go on after the event.
    pub(super) fn end_page(self) -> Result<Vec<u8>, Problem> {
        let Some((problem, position, version)) = self.failure else { return Ok(self.bytes) };
        let (next, before) = (version + 1, version - 1);
        Err(problem.or_cure(&format!(
            "To go on without the event, read all streams with `after={position}` (backwards: \
             `before={position}`), or its stream with `from={next}` (backwards: `from={before}`)."
        )))
    }
}

/// Adds a value, with what is before it.
pub(super) fn field(before: &str, value: &impl Serialize, to: &mut Vec<u8>) {
    to.extend(before.as_bytes());
    serde_json::to_writer(to, value).expect("writing to memory does not fail");
}

/// A server-sent event without data: how far its reader has come.
pub(super) fn reached(position: u64) -> Vec<u8> {
    format!("id: {position}\n\n").into()
}
