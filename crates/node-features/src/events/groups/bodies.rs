//! Reads the full events that a consumer group hands to a worker.
//!
//! The group's state machine knows only the position, key and size of each event. So after it has
//! granted a lease, `service.rs` fetches the events here, upcast and with their personal data.
//! Positions that are close together are fetched with one read.

use std::{collections::BTreeMap, ops::ControlFlow};

use handfast_events::{
    NodeStore,
    query::Filter,
    store::{Position, ReadError, Recorded},
};
use handfast_node_base::problem::{Problem, codes};
use handfast_wire::StoredEvent;

use crate::events::reading::text::{Text, Writer};

/// Positions that are at most this far apart are fetched with one read of the store.
const GAP_MAX: Position = 32;

/// Why events cannot be handed out.
pub(super) struct Unreadable {
    /// The events up to this position are readable.
    pub after: Position,
    pub problem: Problem,
}

/// Reads the events at these positions, which are in order. Deleted ones are left out.
pub(super) fn read(
    store: &dyn NodeStore,
    writer: &Writer,
    positions: &[Position],
) -> Result<BTreeMap<Position, StoredEvent>, Box<Unreadable>> {
    let mut found = BTreeMap::new();
    let mut text = writer.text();
    let is_near = |a: &Position, b: &Position| b - a <= GAP_MAX;
    for near in positions.chunk_by(is_near) {
        let (Some(first), Some(last)) = (near.first(), near.last()) else { continue };
        let mut after = first - 1;
        while after < *last {
            let limit = usize::try_from(last - after).unwrap_or(usize::MAX);
            let read = store.read(after, &Filter::default(), limit, &mut |event| {
                if near.binary_search(&event.position).is_ok() {
                    found.insert(event.position, stored(&event, &mut text));
                }
                match event.position < *last {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(()),
                }
            });
            let is_wanted = |next| near.iter().any(|p| (after + 1..next).contains(p));
            after = match read {
                Ok(to) if to == after => break,
                Ok(to) => to,
                // Damaged events that are not in the lease are skipped.
                Err(ReadError::Damaged { next: Some(next), .. }) if !is_wanted(next) => next - 1,
                Err(error) => return Err(Box::new(Unreadable { after, problem: error.into() })),
            };
        }
    }
    let written = |(position, event): (Position, Result<_, _>)| match event {
        Ok(event) => Ok((position, event)),
        Err(problem) => Err(Box::new(Unreadable { after: position - 1, problem })),
    };
    found.into_iter().map(written).collect()
}

/// The approximate size of the events as JSON, in bytes.
pub(super) fn length<'a>(events: impl Iterator<Item = &'a StoredEvent>) -> usize {
    let json =
        |event: &'a StoredEvent| event.personal.values().chain([&event.data, &event.metadata]);
    events.flat_map(json).map(|json| json.text().len()).sum()
}

fn stored(event: &Recorded<'_>, text: &mut Text<'_>) -> Result<StoredEvent, Problem> {
    let read = serde_json::from_slice(text.single(event)?);
    read.map_err(|why| Problem::new(&codes::BUG_HERE, why.to_string()))
}
