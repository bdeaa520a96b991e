//! Tries new versions of a schema on the events that are stored.

use handfast_events::{
    Engine, Store as _,
    query::{Filter, Item, Query},
    store::Recorded,
};
use handfast_schema::{SHOWN_MAX, Versions, shortened};

use super::apply::{json, written_in};
use crate::{
    events::{Events, flow},
    http::{Problem, codes},
};

/// How many events are tried if the type has a schema already. They all fit their versions, so the
/// comparison of the versions decides; these only give a real event for the refusal.
const SAMPLE: u64 = 100_000;
const PAGE: usize = 1_000;

/// Checks that the versions after the `known` ones read the stored events that they must read.
/// Returns how many events were tried. Blocks.
pub(super) fn try_on(
    events: &Events,
    store: &Engine,
    event_type: &str,
    versions: &Versions,
    known: usize,
) -> Result<u64, Problem> {
    let items = vec![Item { types: vec![event_type.into()], tags: Vec::new() }];
    let filter = Filter { query: Query { items }, ..Filter::default() };
    let (mut after, mut tried, mut refusal) = (0, 0, None);
    let last = store.last_position();
    while after < last && (known == 0 || tried < SAMPLE) {
        // A stop of the node must not wait for millions of events.
        events.store()?;
        after = store.read(after, &filter, PAGE, &mut |event| {
            tried += 1;
            refusal = try_one(&event, versions, known).err();
            flow(refusal.is_none())
        })?;
        if let Some(why) = refusal {
            return Err(Problem::new(&codes::SCHEMA_INCOMPATIBLE, why));
        }
    }
    Ok(tried)
}

fn try_one(event: &Recorded<'_>, versions: &Versions, known: usize) -> Result<(), String> {
    let (writer, data) = (written_in(event), json(event.data));
    for (reader, version) in (1..).zip(versions.all()).skip(known.max(writer - 1)) {
        if !version.compatibility.unwrap_or_default().must_read(writer, reader) {
            continue;
        }
        let upcast = versions.upcast(data, writer, reader).map_err(|why| vec![why.to_string()]);
        upcast.and_then(|data| versions.check(reader, &data)).map_err(|why| {
            let Recorded { position, stream, .. } = event;
            format!(
                "version {reader} cannot read the event at position {position} in stream \
                 `{stream}`: {}. Its data, in version {writer}: {}",
                why.join("; "),
                shortened(data.into(), SHOWN_MAX),
            )
        })?;
    }
    Ok(())
}
