//! Lets the node's own features, such as flows, read the event store without the API's pages.
//!
//! They mostly need only the head of an event: its id, type, stream and causes, without its data.
//! The other methods here tell how far the store has come, in positions and in time.

use std::{collections::BTreeMap, ops::ControlFlow};

use handfast_core::id::BranchId;
use handfast_events::{
    query::Filter,
    store::{Append, Command, Position, Recorded},
};
use handfast_node_base::problem::{Problem, codes};
use handfast_wire::{self as wire, RawJson};
use serde_json::value::RawValue;

use crate::events::Events;

/// An event without its data.
pub struct EventHead {
    /// The event's id, or its position if it has none.
    pub id: String,
    /// Its event type.
    pub kind: String,
    /// Who has sent it, if it says so.
    pub source: Option<String>,
    /// The stream to which it was appended.
    pub stream: String,
    /// Its position in the whole store.
    pub position: Position,
    /// When it was appended, in ms since 1970.
    pub at_ms: u64,
    /// The id that all events of one piece of work share.
    pub correlationid: Option<String>,
    /// The id of the event that has caused it.
    pub causationid: Option<String>,
}

impl EventHead {
    /// The branch that its id names. A branch gives `<branch>/<index>` to events without an id.
    pub fn branch(&self) -> Option<BranchId> {
        let (branch, index) = self.id.split_once('/')?;
        index.parse::<usize>().ok().and_then(|_| BranchId::parse(branch))
    }
}

impl Events {
    /// The position of the newest event.
    pub fn last_position(&self) -> Result<Position, Problem> {
        Ok(self.open_store()?.last_position())
    }

    /// The last position before a time, in ms since 1970.
    pub async fn last_position_before(&self, at_ms: u64) -> Result<Position, Problem> {
        Ok(self.with_store(move |store| store.position_before(at_ms)).await??)
    }

    /// Waits until there is an event after this position.
    pub async fn after(&self, position: Position) -> Result<(), Problem> {
        Ok(self.reached(position + 1).await?)
    }

    /// Waits for the appends that are under way. They have their time already, which may be long
    /// ago if the disk is slow.
    pub async fn settle(&self) -> Result<(), Problem> {
        // An empty append changes nothing, and is answered after the appends before it.
        self.carry_out(Command::Append(Append::default())).await?;
        Ok(())
    }

    /// The time of the oldest append that was prepared since then, and has not ended.
    pub async fn prepared_since(&self, since_ms: u64) -> Result<Option<u64>, Problem> {
        let prepared = self.with_store(|store| store.prepared()).await?;
        let prepared = prepared.map_err(|_| Problem::new(&codes::BUSY, "the event store fails"))?;
        Ok(prepared.into_iter().map(|(_, at_ms)| at_ms).filter(|at_ms| *at_ms >= since_ms).min())
    }

    /// At most `limit` events after a position, and the position up to which they were looked for.
    pub async fn heads(
        &self,
        after: Position,
        limit: usize,
    ) -> Result<(Vec<EventHead>, Position), Problem> {
        self.read_page(move |store| {
            let mut heads = Vec::new();
            let to = store.read(after, &Filter::default(), limit, &mut |event| {
                heads.push(head(&event));
                ControlFlow::Continue(())
            })?;
            Ok((heads, to))
        })
        .await?
    }

    /// The data of an event in its latest version, without personal data; `None` if it is deleted.
    pub async fn data_at(&self, position: Position) -> Result<Option<RawJson>, Problem> {
        let writer = self.writer(wire::Upcast::Latest)?;
        self.read_page(move |store| {
            let mut data = Ok(None);
            store.read(position.saturating_sub(1), &Filter::default(), 1, &mut |event| {
                if event.position == position {
                    let mut text = writer.text();
                    let event = Recorded { sealed: &[], ..event };
                    let read = |json| serde_json::from_slice::<wire::StoredEvent>(json).ok();
                    data = text.single(&event).map(|json| read(json).map(|event| event.data));
                }
                ControlFlow::Break(())
            })?;
            data
        })
        .await?
    }
}

/// A field of an event's metadata as text, if it is a string or a number.
pub(crate) fn attribute(fields: &BTreeMap<String, &RawValue>, name: &str) -> Option<String> {
    let json = fields.get(name)?.get();
    let is_number = json.starts_with(|first: char| first == '-' || first.is_ascii_digit());
    let text = if is_number { json.into() } else { serde_json::from_str(json).ok()? };
    Some(text).filter(|text: &String| !text.is_empty())
}

fn head(event: &Recorded<'_>) -> EventHead {
    let fields: BTreeMap<String, &RawValue> =
        serde_json::from_slice(event.metadata).unwrap_or_default();
    let text = |name| attribute(&fields, name);
    EventHead {
        id: event.id.map_or_else(|| event.position.to_string(), Into::into),
        kind: event.event_type.into(),
        source: text("source"),
        stream: event.stream.into(),
        position: event.position,
        at_ms: event.at_ms,
        correlationid: text("correlationid"),
        causationid: text("causationid"),
    }
}
