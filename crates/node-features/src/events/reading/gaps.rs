//! Finds the ranges of positions that the event store skipped after a restore or another data loss.
//!
//! No event has such a position, so a gap must not count as lag. And a reader that continues from
//! within a gap has read events that the store has lost, so it is refused. The store does not list
//! its gaps, but it skips only before it is opened, and so far at once that a few reads at the
//! start find them all.

use std::{ops::ControlFlow, sync::Arc};

use handfast_events::{NodeStore, query::Filter, store::Position};
use handfast_log::sqlite::ACCEPTED_LOSS;
use handfast_node_base::problem::{Problem, codes};

use crate::events::{Events, checks::Begin};

/// The distance between two probes. So every gap has a probe with this many positions after it.
const STEP: u64 = ACCEPTED_LOSS / 2;

/// Each gap as the position before it, and its last one. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Gaps(Arc<[(Position, Position)]>);

impl Gaps {
    /// Finds the gaps of a store. Blocks, but reads nothing of a store with few positions.
    pub(crate) fn of(store: &dyn NodeStore) -> Self {
        Self::find(store.last_position(), |after| {
            let mut next = None;
            let looked = store.read(after, &Filter::default(), 1, &mut |event| {
                next = Some(event.position);
                ControlFlow::Break(())
            });
            // What cannot be read may be an event.
            looked.map_or(after, |looked| next.map_or(looked, |next| next - 1))
        })
    }

    /// `empty_to` tells up to where no event follows a position.
    fn find(last: Position, empty_to: impl Fn(Position) -> Position) -> Self {
        let mut gaps = Vec::new();
        let mut low = 0;
        let mut probe = 0;
        while probe + STEP <= last {
            let end = empty_to(probe);
            if end < probe + STEP {
                (low, probe) = (probe, probe + STEP);
                continue;
            }
            while low < probe {
                let middle = low.midpoint(probe);
                match empty_to(middle) >= end {
                    true => probe = middle,
                    false => low = middle + 1,
                }
            }
            gaps.push((low, end));
            (low, probe) = (end, end);
        }
        Self(gaps.into())
    }

    /// The last position of the gap that contains `position`. A gap includes the deleted events
    /// beside it.
    fn end_after(&self, position: Position) -> Option<Position> {
        self.0.iter().find(|(before, end)| *before < position && position < *end).map(|gap| gap.1)
    }

    /// How many events were appended after one position, and up to another.
    pub fn events_between(&self, after: Position, to: Position) -> u64 {
        let skipped =
            self.0.iter().map(|(before, end)| to.min(*end).saturating_sub(after.max(*before)));
        to.saturating_sub(after) - skipped.sum::<u64>()
    }
}

impl Events {
    /// Refuses a reader that continues from a lost event. What it has computed includes events that
    /// the store lacks, and it would get those again that are appended again.
    pub(crate) async fn check_not_lost(&self, begin: Begin) -> Result<(), Problem> {
        let Begin::After(after) = begin else { return Ok(()) };
        let Some(end) = self.lost_up_to(after).await? else { return Ok(()) };
        let detail = format!(
            "position {after} was lost when the event store was restored or lost its end, so a \
             reader that has come so far has read events that the store no longer has"
        );
        Err(Problem::new(&codes::NO_SUCH_POSITION, detail).cure(format!(
            "Rebuild what it has computed, from `after=0`; for a projection, raise its version. To \
             keep the effects of the lost events instead, continue with `after={end}`."
        )))
    }

    /// The last position of the gap, if the event at this position is lost.
    pub(crate) async fn lost_up_to(&self, position: Position) -> Result<Option<Position>, Problem> {
        let Some(end) = self.gaps().end_after(position) else { return Ok(None) };
        // A reader passes damaged events by continuing just before the next position.
        let is_kept = self.with_store(move |store| {
            Ok::<_, Problem>(store.has_position(position)? || store.has_position(position + 1)?)
        });
        // Boxed, because few requests come here.
        Ok((!Box::pin(is_kept).await??).then_some(end))
    }
}

#[cfg(test)]
#[test]
fn only_positions_of_events_are_counted() {
    let far = 1_798_402_979_834;
    let many = 3 * STEP + 7;
    // No events before the first loss; two losses close together; none after the last.
    let third = far + 2 + ACCEPTED_LOSS;
    let events =
        [ACCEPTED_LOSS + 1..=ACCEPTED_LOSS + many, far + 1..=far + 2, third + 1..=third + 1];
    let last = third + 1 + ACCEPTED_LOSS;
    let gaps = Gaps::find(last, |after| {
        let next = events.iter().find(|run| *run.end() > after);
        next.map_or(last, |run| after.max(run.start() - 1))
    });
    let after = [0, ACCEPTED_LOSS + many - 2, far - 9, far + 1, third + 1, last, last + 1];
    assert_eq!(after.map(|after| gaps.events_between(after, last)), [many + 3, 5, 3, 2, 0, 0, 0]);
    assert_eq!(gaps.events_between(last, last + 4), 4);
}
