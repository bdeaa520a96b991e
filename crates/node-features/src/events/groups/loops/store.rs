//! Reads the ids and causes of stored events into the table with which `loops.rs` detects message
//! loops.
//!
//! A chain of causes also runs through events that no group with `stop_loops` receives, so the
//! delivered events are not enough. The store is read only when an event with a cause is about to
//! be handed out.

use std::{
    ops::ControlFlow,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use handfast_events::{
    NodeStore,
    query::Filter,
    store::{Position, ReadError},
};
use handfast_wire::StoredEvent;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;

use super::chains::{Chains, REMEMBERED, Seen};

const PAGE: usize = 1_000;

/// The keys of `metadata` that tell where an event comes from.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    source: Value,
    correlationid: Value,
    causationid: Value,
}

/// The fields of a stored event that place it in a chain of causes.
pub(super) struct Origin {
    pub position: Position,
    id: String,
    kind: String,
    source: Option<String>,
    correlationid: Option<String>,
    causationid: Option<String>,
}

impl Origin {
    pub fn of(event: &StoredEvent) -> Self {
        let metadata = event.metadata.text().as_bytes();
        Self::new(event.position, event.id.as_deref(), &event.event_type, metadata)
    }

    fn new(position: Position, id: Option<&str>, kind: &str, metadata: &[u8]) -> Self {
        let is_object = metadata.trim_ascii_start().starts_with(b"{");
        let read = is_object.then(|| serde_json::from_slice(metadata).ok()).flatten();
        let Metadata { source, correlationid, causationid } = read.unwrap_or_default();
        let text = |value| match value {
            Value::String(text) => Some(text),
            Value::Number(number) => Some(number.to_string()),
            _ => None,
        };
        Self {
            position,
            id: id.map_or_else(|| position.to_string(), Into::into),
            kind: kind.into(),
            source: text(source),
            correlationid: text(correlationid),
            causationid: text(causationid),
        }
    }

    pub fn seen(&self) -> Seen<'_> {
        Seen {
            id: &self.id,
            source: self.source.as_deref().unwrap_or_default(),
            kind: &self.kind,
            correlationid: self.correlationid.as_deref(),
            causationid: self.causationid.as_deref(),
        }
    }
}

/// The position up to which the store's events are in the table of chains.
#[derive(Default)]
pub(super) struct Cursor {
    read_to: AtomicU64,
    /// Held while the store is read. It does not guard `read_to`, so callers that need no new
    /// events do not wait.
    reading: Mutex<()>,
}

impl Cursor {
    pub fn is_at(&self, position: Position) -> bool {
        self.read_to.load(Relaxed) >= position
    }

    /// Notes the events up to a position, as far as they would be remembered. Blocks.
    pub fn read_to(&self, store: &dyn NodeStore, chains: &Mutex<Chains>, to: Position) {
        if self.is_at(to) {
            return;
        }
        let _reading = self.reading.lock();
        let mut after = self.read_to.load(Relaxed).max(to.saturating_sub(REMEMBERED as u64));
        while after < to {
            let read = store.read(after, &Filter::default(), PAGE, &mut |event| {
                let origin =
                    Origin::new(event.position, event.id, event.event_type, event.metadata);
                chains.lock().note(&origin.seen());
                ControlFlow::Continue(())
            });
            after = match read {
                Ok(looked) if looked > after => looked,
                Err(ReadError::Damaged { next: Some(next), .. }) if next - 1 > after => next - 1,
                // A cause that cannot be read ends its chain, and holds no event up.
                _ => return,
            };
            self.read_to.store(after, Relaxed);
        }
    }
}
