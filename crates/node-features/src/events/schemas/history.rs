//! Tests new versions of a schema against the events that are already stored, before `registry.rs`
//! accepts them.
//!
//! A version that cannot read an old event would make later reads fail. The first schema of a type
//! is tested against all of its events, and later versions against a sample.

use std::ops::ControlFlow;

use handfast_events::{
    NodeStore,
    query::{Filter, Item, Query},
    store::Recorded,
};
use handfast_node_base::{
    platform::scope::Scope,
    problem::{Problem, codes},
};
use handfast_schema::{SHOWN_MAX, Versions, shortened};

use super::{
    apply::{json, written_in},
    cancel::Cancel,
};

/// How many events are tried if the type has a schema already. They all fit their versions, so the
/// comparison of the versions decides; these only give a real event for the refusal.
const SAMPLE: u64 = 100_000;
/// The same in bytes, where an event counts once for each new version.
const SAMPLE_BYTES: usize = 256 << 20;
const PAGE: usize = 1_000;
const OUT_OF_SCOPE_REASON: &str = "it cannot read an event of this type outside the token's scope";

/// Checks that the versions after the `known` ones read the stored events that they must read.
/// Returns how many events in the scope were tried. Blocks.
pub(super) fn try_on(
    (store, scope): (&dyn NodeStore, &Scope),
    event_type: &str,
    versions: &Versions,
    known: usize,
    cancel: &Cancel,
) -> Result<u64, Problem> {
    let items = vec![Item { types: vec![event_type.into()], tags: Vec::new() }];
    let filter = Filter { query: Query { items }, ..Filter::default() };
    let (mut after, mut tried, mut bytes, mut refusal) = (0, 0, 0, None);
    let wants_more = |tried, bytes| known == 0 || (tried < SAMPLE && bytes < SAMPLE_BYTES);
    let mut own = 0;
    let last = store.last_position();
    while after < last && wants_more(tried, bytes) {
        after = store.read(after, &filter, PAGE, &mut |event| {
            tried += 1;
            bytes += event.data.len() * versions.last().saturating_sub(known);
            refusal = try_one(&event, versions, known).err();
            match scope.has_name(event.stream) {
                true => own += 1,
                false => refusal = refusal.take().map(|_| OUT_OF_SCOPE_REASON.into()),
            }
            match refusal.is_none() && !cancel.is_set() && wants_more(tried, bytes) {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        })?;
        cancel.check()?;
        if let Some(why) = refusal {
            return Err(Problem::new(&codes::SCHEMA_INCOMPATIBLE, why));
        }
    }
    Ok(own)
}

fn try_one(event: &Recorded<'_>, versions: &Versions, known: usize) -> Result<(), String> {
    let writer = written_in(event);
    let data = json(event.data);
    versions.check_stored(data, writer, known).map_err(|(reader, why)| {
        let Recorded { position, stream, .. } = event;
        format!(
            "version {reader} cannot read the event at position {position} in stream `{stream}`: \
             {}. Its data, in version {writer}: {}",
            why.join("; "),
            shortened(data.into(), SHOWN_MAX),
        )
    })
}
