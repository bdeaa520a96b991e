//! Reads the positions and ordering keys of events for a consumer group.
//!
//! The key of an event is its stream or one of its tags, and a group handles the events of one key
//! in order. `read` fetches the next events of all keys. `find` fetches those of one key, so that a
//! key that was parked can catch up. `reader.rs` calls both on a thread that may block.

use std::{ops::ControlFlow, sync::Arc};

use handfast_core::group::{Event, EventKey, Settings};
use handfast_events::{
    NodeStore,
    query::{Filter, Item, Query},
    store::{From, Position, ReadError, Recorded},
};

use crate::events::reading::pages::version_after;

/// In a group whose keys are tags, an event without such a tag gets this prefix and the name of its
/// stream as its key.
pub(super) const STREAM: &str = "stream:";
/// Most events that are read at once for all keys, and for one key.
const PAGE: usize = 1_000;
const PAGE_OF_KEY: usize = 100;
/// About how many bytes an event has besides its data and its names, as JSON.
const FIELDS_BYTES: usize = 200;

/// Events by position, and the position up to which they were looked for.
pub(super) type EventsUpTo = (Vec<(Position, Event)>, Position);

/// Reads the events of a group after a position.
pub(super) fn read(
    store: &dyn NodeStore,
    settings: &Settings,
    after: Position,
) -> Result<EventsUpTo, ReadError> {
    let mut events = Vec::new();
    let to = store.read(after, &filter(settings, None), PAGE, &mut |event| {
        events.push((event.position, seen(settings, &event)));
        ControlFlow::Continue(())
    })?;
    Ok((events, to))
}

/// Reads the events of a group with one key, after a position and up to another one.
pub(super) fn find(
    store: &dyn NodeStore,
    settings: &Settings,
    key: &str,
    after: Position,
    to: Position,
) -> Result<EventsUpTo, ReadError> {
    let mut events = Vec::new();
    let mut is_over = false;
    let Filter { prefix, query } = filter(settings, None);
    let mut visit = |event: Recorded<'_>| {
        is_over |= event.position > to;
        if is_over {
            return ControlFlow::Break(());
        }
        let is_for_group =
            event.stream.starts_with(&prefix) && query.finds(event.event_type, &event.tags);
        if is_for_group && event.position > after {
            let seen = seen(settings, &event);
            events.extend((*seen.key == *key).then_some((event.position, seen)));
        }
        ControlFlow::Continue(())
    };
    let stream = match &settings.key_tag {
        None => Some(key),
        Some(_) => key.strip_prefix(STREAM),
    };
    let looked = match stream {
        None => store.read(after, &filter(settings, Some(key)), PAGE_OF_KEY, &mut visit)?,
        Some(stream) => match read_stream(store, stream, after, &mut visit) {
            // The damaged event may be handled already: its position cannot be read. A search of
            // all streams is slower, but meets only what comes after.
            Err(error @ ReadError::DamagedStream { .. }) => {
                let filter = Filter { prefix: stream.into(), ..filter(settings, None) };
                store.read(after, &filter, PAGE_OF_KEY, &mut visit).map_err(|_| error)?
            }
            read => read?.unwrap_or(to),
        },
    };
    Ok((events, if is_over { to } else { looked.min(to) }))
}

/// Reads a page of a stream after a position. Returns its last position, if the stream goes on.
fn read_stream(
    store: &dyn NodeStore,
    stream: &str,
    after: Position,
    visit: &mut dyn FnMut(Recorded<'_>) -> ControlFlow<()>,
) -> Result<Option<Position>, ReadError> {
    let mut last = after;
    let mut version = 0;
    let from = From::Up(version_after(store, stream, after)?);
    let found = store.read_stream(stream, from, PAGE_OF_KEY, &mut |event| {
        (last, version) = (event.position, event.version);
        visit(event)
    })?;
    // A short page need not be the last one: it also ends before a damaged event.
    Ok((1..found.last).contains(&version).then_some(last))
}

/// Finds the events of a group; only those with this tag, if there is one.
pub(super) fn filter(Settings { prefix, types, tags, .. }: &Settings, tag: Option<&str>) -> Filter {
    let names = |names: &[Box<str>]| names.iter().map(|name| name.to_string()).collect::<Vec<_>>();
    let types = names(types);
    let mut tags = names(tags);
    tags.extend(tag.map(Into::into));
    let items = match types.is_empty() && tags.is_empty() {
        true => Vec::new(),
        false => vec![Item { types, tags }],
    };
    Filter { prefix: prefix.to_string(), query: Query { items } }
}

pub(super) fn key(settings: &Settings, event: &Recorded<'_>) -> EventKey {
    let Some(begin) = &settings.key_tag else { return event.stream.into() };
    let tag = event.tags.iter().find(|tag| tag.starts_with(&**begin));
    tag.map_or_else(|| format!("{STREAM}{}", event.stream).into(), |tag| Arc::from(*tag))
}

/// What the group's machine knows of an event.
fn seen(settings: &Settings, event: &Recorded<'_>) -> Event {
    let names = event.stream.len() + event.tags.iter().map(|tag| tag.len()).sum::<usize>();
    let bytes = event.data.len() + event.metadata.len() + names + FIELDS_BYTES;
    Event { key: key(settings, event), bytes: u32::try_from(bytes).unwrap_or(u32::MAX) }
}
