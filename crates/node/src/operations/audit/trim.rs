//! Deletes old entries.

use std::ops::ControlFlow;

use handfast_events::{
    NodeStore,
    query::Filter,
    store::{Append, Change, Command, Position, ReadError, Version},
};
use handfast_node_base::problem::{Problem, codes};

use super::COMMANDS;

/// A stream is trimmed after so many events.
pub(super) const EVERY: Version = 256;
/// The newest events of each stream stay whatever their age, so a wrong clock cannot empty it.
pub(super) const NEWEST: Version = 10_000;
/// Commands stay for so long however many follow, so nobody can push one out.
pub(super) const AGE_MS: u64 = 400 * 24 * 60 * 60 * 1_000;

/// Trims a stream whose last version is `last`. Blocks.
pub(super) fn trim(
    store: &dyn NodeStore,
    stream: &str,
    last: Version,
    now_ms: u64,
) -> Result<(), Problem> {
    let mut before = (last + 1).saturating_sub(NEWEST);
    if before > 1 && stream == COMMANDS {
        let expired = store.position_before(now_ms.saturating_sub(AGE_MS))?;
        before = before.min(first_after(store, stream, expired)?.unwrap_or(before));
    }
    if before <= 1 {
        return Ok(());
    }
    // What the last cut has deleted is erased by now.
    store.reclaim().map_err(|error| Problem::new(&codes::EVENTS_NOT_WRITTEN, error.to_string()))?;
    let changes = vec![Change::Cut { stream: stream.into(), before }];
    store.carry_out(Command::Append(Append { changes, ..Append::default() }), now_ms)?;
    Ok(())
}

/// The version of the first event of a stream after a position.
fn first_after(
    store: &dyn NodeStore,
    stream: &str,
    mut after: Position,
) -> Result<Option<Version>, ReadError> {
    let (filter, mut found) = (Filter { prefix: stream.into(), ..Filter::default() }, None);
    loop {
        let reached = store.read(after, &filter, 1, &mut |event| {
            found = Some(event.version);
            ControlFlow::Break(())
        })?;
        if found.is_some() || reached == after {
            return Ok(found);
        }
        after = reached;
    }
}
