//! The names of the newest events, so that the writer checks queries without a round trip.
//!
//! A query is searched before its command waits. The writer looks only at what is new since.

use std::collections::VecDeque;

use super::{lists::Lists, read::Cuts, rows::name_bytes};
use crate::{
    engine::{Budget, decide::Search},
    query::Query,
    store::{Event, Position, Version},
};

/// About how much memory is kept between batches.
const BYTES_MAX: usize = 4 << 20;
/// The [work](Budget) of comparing an event with a query.
const EVENT_WORK: u64 = 100;

/// All events after a position, without their data.
#[derive(Default)]
pub struct Recent {
    after: Position,
    events: VecDeque<(Position, Version, Event)>,
    lists: Lists,
    bytes: usize,
}

impl Recent {
    /// Knows no event up to this position.
    pub fn new(after: Position) -> Self {
        Self { after, ..Self::default() }
    }

    /// The position after which all events are here.
    pub fn after(&self) -> Position {
        self.after
    }

    pub fn add(&mut self, position: Position, version: Version, event: &Event) {
        let names = Event {
            stream: event.stream.clone(),
            event_type: event.event_type.clone(),
            tags: event.tags.clone(),
            ..Event::default()
        };
        self.lists.add(position, &names);
        self.bytes += size_of::<Event>() + name_bytes(&names);
        self.events.push_back((position, version, names));
    }

    /// Forgets the oldest events, down to the limit.
    pub fn trim(&mut self) {
        while self.bytes > BYTES_MAX
            && let Some((position, _, event)) = self.events.pop_front()
        {
            self.lists.remove(position, &event);
            self.bytes -= size_of::<Event>() + name_bytes(&event);
            self.after = position;
        }
    }

    /// The last event here after a position that a query finds. It must not find all events.
    pub fn find(&self, query: &Query, after: Position, cuts: &Cuts, budget: &mut Budget) -> Search {
        for position in self.lists.candidates(query, after + 1..=Position::MAX, true) {
            if budget.is_used_up() {
                return Search::Unfinished;
            }
            budget.spend(EVENT_WORK);
            let index = self.events.partition_point(|event| event.0 < position);
            let (_, version, event) = &self.events[index];
            if query.finds(&event.event_type, &event.tags) && !cuts.hide(&event.stream, *version) {
                return Search::Ended(Some(position));
            }
        }
        Search::Ended(None)
    }
}
