//! Events and streams as text.

use handfast_client::wire::{AppendedEvents, StoredEvent, StreamList, StreamState};

use super::{append::Sent, import::Imported};
use crate::output::{clean, table, utc};

pub fn list(page: &StreamList) -> String {
    if page.streams.is_empty() {
        return "no such stream".into();
    }
    let rows = page.streams.iter().map(|stream| {
        let StreamState { name, first, last, closed } = stream;
        let state = if *closed { "closed" } else { "open" };
        vec![name.clone(), first.to_string(), last.to_string(), state.into()]
    });
    let mut text = table(&["STREAM", "FIRST", "LAST", "STATE"], &rows.collect::<Vec<_>>());
    if page.next.is_some() {
        text.push_str("and more; see --limit and --all\n");
    }
    text
}

pub fn stream(stream: &StreamState) -> String {
    let StreamState { name, first, last, closed } = stream;
    let events = match first <= last {
        true => format!("has the versions {first} to {last}"),
        false => "has no events".into(),
    };
    let closed = if *closed { ", and is closed" } else { "" };
    format!("{} {events}{closed}", clean(name))
}

pub fn event(event: &StoredEvent) -> String {
    let StoredEvent { position, stream, version, at_ms, event_type, tags, data, .. } = event;
    let tags: String = tags.iter().map(|tag| format!("  {tag}")).collect();
    let personal = event.personal.iter().map(|(subject, data)| {
        format!("  {subject}={}", if data.is_null() { "(forgotten)" } else { data.text() })
    });
    let personal: String = personal.collect();
    let (at, data) = (utc(*at_ms), data.text());
    let time = event.time.as_ref().map(|time| format!("  time={time}")).unwrap_or_default();
    format!("{position}  {at}  {stream} {version}  {event_type}  {data}{personal}{tags}{time}")
}

pub fn appended(appended: &AppendedEvents) -> String {
    let AppendedEvents { position, versions, repeated } = appended;
    let before = if *repeated { "it was there already: " } else { "" };
    let versions = versions.iter().map(|(stream, version)| format!("{} {version}", clean(stream)));
    format!("{before}{}, position {position}", versions.collect::<Vec<_>>().join(", "))
}

pub fn sent(sent: &Sent) -> String {
    let Sent { events, repeated, position } = sent;
    match repeated {
        0 => format!("{events} events appended; the last has position {position}"),
        _ => format!(
            "{events} events, {repeated} of which were there already; the last has position \
             {position}"
        ),
    }
}

pub fn imported(Imported { appended, repeated, skipped }: &Imported) -> String {
    let mut text = format!("{appended} events appended");
    if *repeated > 0 {
        text += &format!(", {repeated} were there already");
    }
    if *skipped > 0 {
        text += &format!(", {skipped} rows skipped because their streams have other events");
    }
    text
}
