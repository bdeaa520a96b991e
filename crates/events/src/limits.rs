//! The limits of the store, and what they apply to.

use std::collections::HashSet;

use crate::{
    query::Query,
    store::{Append, Check, Command, Event, Reset},
};

/// Longest name of a stream, a type, a tag, a lock or a branch, and longest id, in bytes.
pub const NAME_BYTES_MAX: usize = 256;
/// Most bytes of an event: its data, its metadata and what is sealed.
pub const EVENT_BYTES_MAX: usize = 1 << 20;
/// Most events in an append.
pub const EVENTS_MAX: usize = 1_000;
/// Most bytes of an append: its events and all names.
pub const APPEND_BYTES_MAX: usize = 8 << 20;
/// Most tags of an event.
pub const TAGS_MAX: usize = 32;
/// Most checks in an append, and most changes.
pub const CHECKS_MAX: usize = 1_000;
/// Most items in a query, and most types and tags in each.
pub const QUERY_MAX: usize = 32;
/// Most branches that are prepared at once.
pub const PREPARED_MAX: usize = 4_096;
/// Most events that prepared branches have at once.
pub const PREPARED_EVENTS_MAX: usize = 65_536;
/// Most queries that prepared branches keep true at once. Each append is compared with all of them.
pub const PREPARED_QUERIES_MAX: usize = 1_024;

/// Bytes for the length of a name.
const NUMBER: usize = 2;

/// Why a command can never be carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{field}` {why}")]
pub struct Invalid {
    /// The part of the command, such as `events[3].type`.
    pub field: String,
    /// What is wrong with it.
    pub why: String,
}

/// Checks a command against the limits, and returns about how many bytes it has.
///
/// # Errors
/// The first one that it breaks.
pub fn check(command: &Command) -> Result<usize, Invalid> {
    match command {
        Command::Append(append) => check_append(append),
        Command::Prepare { branch, append } => Ok(name("branch", branch)? + check_append(append)?),
        Command::Commit { branch } | Command::Rollback { branch } => name("branch", branch),
        Command::Reset(Reset::Fence { lock, .. }) => name("lock", lock),
        Command::Reset(Reset::Clock) => Ok(0),
    }
}

/// As [`check`], for an append.
///
/// # Errors
/// The first limit that it breaks.
pub fn check_append(Append { checks, events, changes }: &Append) -> Result<usize, Invalid> {
    most("checks", checks.len(), CHECKS_MAX)?;
    most("events", events.len(), EVENTS_MAX)?;
    most("changes", changes.len(), CHECKS_MAX)?;
    let mut bytes = 0;
    for (index, check) in checks.iter().enumerate() {
        bytes += match check {
            Check::Stream { stream, .. } => name(&format!("checks[{index}].stream"), stream)?,
            Check::Nothing { query, .. } => check_query(&format!("checks[{index}].query"), query)?,
            Check::Fence { lock, .. } => name(&format!("checks[{index}].lock"), lock)?,
        };
    }
    let mut ids = HashSet::new();
    for (index, event) in events.iter().enumerate() {
        bytes += check_event(event, index)?;
        if event.id.as_ref().is_some_and(|id| !ids.insert(id)) {
            let field = format!("events[{index}].id");
            return Err(Invalid { field, why: "is there twice".into() });
        }
    }
    if !ids.is_empty() && ids.len() < events.len() {
        let why = "have ids only in part: give every event an id, or omit all ids".into();
        return Err(Invalid { field: "events".into(), why });
    }
    for (index, change) in changes.iter().enumerate() {
        bytes += name(&format!("changes[{index}].stream"), change.stream())?;
    }
    if bytes > APPEND_BYTES_MAX {
        let why = format!("have more than {APPEND_BYTES_MAX} bytes: append them in several calls");
        return Err(Invalid { field: "events".into(), why });
    }
    Ok(bytes)
}

pub(crate) fn check_event(event: &Event, index: usize) -> Result<usize, Invalid> {
    let named = |part: &str, text: &str| match fault_of_name(text) {
        Some(why) => Err(Invalid { field: format!("events[{index}].{part}"), why }),
        None => Ok(text.len() + NUMBER),
    };
    let mut bytes = named("stream", &event.stream)? + named("type", &event.event_type)?;
    if let Some(id) = &event.id {
        bytes += named("id", id)?;
    }
    if !event.time.is_empty() {
        bytes += named("time", &event.time)?;
    }
    if event.tags.len() > TAGS_MAX {
        most(&format!("events[{index}].tags"), event.tags.len(), TAGS_MAX)?;
    }
    for tag in &event.tags {
        bytes += named("tags", tag)?;
    }
    let content = event.data.len() + event.metadata.len() + event.sealed.len();
    if content > EVENT_BYTES_MAX {
        let why = format!("has {content} bytes with its metadata, more than {EVENT_BYTES_MAX}");
        return Err(Invalid { field: format!("events[{index}].data"), why });
    }
    Ok(bytes + content)
}

/// Checks a query against the limits, and returns about how many bytes it has. `field` is its name
/// in the request.
///
/// # Errors
/// The first one that it breaks.
pub fn check_query(field: &str, query: &Query) -> Result<usize, Invalid> {
    most(field, query.items.len(), QUERY_MAX)?;
    let mut bytes = 0;
    for (index, item) in query.items.iter().enumerate() {
        for (part, names) in [("types", &item.types), ("tags", &item.tags)] {
            let field = format!("{field}.items[{index}].{part}");
            most(&field, names.len(), QUERY_MAX)?;
            for text in names {
                bytes += name(&field, text)?;
            }
        }
    }
    Ok(bytes)
}

fn most(field: &str, count: usize, max: usize) -> Result<(), Invalid> {
    if count <= max {
        return Ok(());
    }
    Err(Invalid { field: field.into(), why: format!("has {count} entries; the limit is {max}") })
}

/// Checks a name, and returns about how many bytes it needs.
///
/// # Errors
/// It is empty, too long, or has a control character.
pub fn name(field: &str, text: &str) -> Result<usize, Invalid> {
    match fault_of_name(text) {
        Some(why) => Err(Invalid { field: field.into(), why }),
        None => Ok(text.len() + NUMBER),
    }
}

fn fault_of_name(text: &str) -> Option<String> {
    match text.len() {
        0 => Some("is empty".into()),
        length if length > NAME_BYTES_MAX => {
            Some(format!("is longer than {NAME_BYTES_MAX} bytes: `{}…`", start(text)))
        }
        _ if text.contains(char::is_control) => Some(format!("has a control character: {text:?}")),
        _ => None,
    }
}

/// Enough of a long text to recognise it.
fn start(text: &str) -> &str {
    text.char_indices().nth(40).map_or(text, |(end, _)| &text[..end])
}
