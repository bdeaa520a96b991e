//! The batch of events that a follower gets at a time. A follower is a client that stays connected
//! for new events.
//!
//! Many followers usually want the same events. So the JSON, and its framing for the protocol, are
//! written once into a shared buffer, and a page only lists the ranges that pass its follower's
//! filter.

use std::{
    any::TypeId,
    ops::Range,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use handfast_events::store::Position;

/// How a protocol wraps each event.
pub trait Framing: 'static {
    /// Adds an event, which is a [`StoredEvent`](handfast_wire::StoredEvent) as JSON.
    fn write(position: Position, json: &[u8], to: &mut Vec<u8>);
}

/// The next events of a follower. A page without events says how far the follower has come.
pub struct Page {
    pub(crate) events: Arc<SerializedEvents>,
    /// The indexes of the events that are in the page.
    pub(crate) runs: Vec<Range<usize>>,
    pub(crate) position: Position,
}

/// A batch of events as JSON, which the pages of several followers can share.
#[derive(Default)]
pub(crate) struct SerializedEvents {
    json: Texts,
    positions: Vec<Position>,
    /// The same events in the first framing that was asked for.
    framed: OnceLock<(TypeId, Texts)>,
}

/// Texts in one buffer.
#[derive(Default)]
struct Texts {
    bytes: Bytes,
    ends: Vec<usize>,
}

impl Texts {
    fn new(bytes: Vec<u8>, ends: Vec<usize>) -> Self {
        // Without spare capacity.
        Self { bytes: bytes.into_boxed_slice().into(), ends }
    }

    /// Where the texts with these indexes are.
    fn range(&self, indexes: &Range<usize>) -> Range<usize> {
        let begin = |index: usize| index.checked_sub(1).map_or(0, |before| self.ends[before]);
        begin(indexes.start)..begin(indexes.end)
    }

    fn join(&self, runs: &[Range<usize>]) -> Bytes {
        match runs {
            [run] => self.bytes.slice(self.range(run)),
            _ => {
                Vec::from_iter(runs.iter().map(|run| &self.bytes[self.range(run)])).concat().into()
            }
        }
    }
}

impl SerializedEvents {
    /// `ends` has the position of each event, and where its JSON ends.
    pub(crate) fn new(json: Vec<u8>, ends: Vec<(Position, usize)>) -> Self {
        let (positions, ends) = ends.into_iter().unzip();
        Self { json: Texts::new(json, ends), positions, framed: OnceLock::new() }
    }

    pub(crate) fn positions(&self) -> &[Position] {
        &self.positions
    }

    /// About how much memory it takes once it is framed.
    pub(crate) fn bytes(&self) -> usize {
        2 * self.json.bytes.len()
    }

    fn event(&self, index: usize) -> (Position, &[u8]) {
        (self.positions[index], &self.json.bytes[self.json.range(&(index..index + 1))])
    }

    fn frame<F: Framing>(&self) -> Texts {
        let mut bytes = Vec::with_capacity(self.json.bytes.len() + 32 * self.positions.len());
        let ends = Vec::from_iter((0..self.positions.len()).map(|index| {
            let (position, json) = self.event(index);
            F::write(position, json, &mut bytes);
            bytes.len()
        }));
        Texts::new(bytes, ends)
    }
}

impl Page {
    /// A page with all of these events.
    pub(crate) fn of(events: SerializedEvents, position: Position) -> Self {
        let runs = Vec::from_iter(Some(0..events.positions.len()).filter(|run| !run.is_empty()));
        Self { events: Arc::new(events), runs, position }
    }

    /// The position after which the follower goes on, also after a lost connection.
    pub fn position(&self) -> Position {
        self.position
    }

    /// Whether it has no events.
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// The position of each event, and the [`StoredEvent`](handfast_wire::StoredEvent) as JSON.
    pub fn events(&self) -> impl Iterator<Item = (Position, &[u8])> {
        self.runs.iter().cloned().flatten().map(|index| self.events.event(index))
    }

    /// All events in a framing. Followers with the same framing share the work and the memory.
    pub fn framed<F: Framing>(&self) -> Bytes {
        let id = TypeId::of::<F>();
        match self.events.framed.get_or_init(|| (id, self.events.frame::<F>())) {
            (first, shared) if *first == id => shared.join(&self.runs),
            _ => self.events.frame::<F>().join(&self.runs),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Ending<const END: u8>;

    impl<const END: u8> Framing for Ending<END> {
        fn write(position: Position, json: &[u8], to: &mut Vec<u8>) {
            to.extend([position.to_string().as_bytes(), json, &[END]].concat());
        }
    }

    #[test]
    fn pages_that_share_events_have_their_own_selection_and_framing() {
        let all =
            Page::of(SerializedEvents::new(b"abbccc".into(), vec![(4, 1), (5, 3), (7, 6)]), 9);
        let some = Page { events: Arc::clone(&all.events), runs: vec![0..1, 2..3], position: 9 };
        assert_eq!(all.framed::<Ending<b';'>>(), "4a;5bb;7ccc;");
        assert_eq!(some.framed::<Ending<b';'>>(), "4a;7ccc;");
        assert_eq!(some.framed::<Ending<b'.'>>(), "4a.7ccc.");
        assert_eq!(Vec::from_iter(some.events()), [(4, &b"a"[..]), (7, b"ccc")]);
        assert!(Page::of(SerializedEvents::default(), 9).is_empty());
    }
}
