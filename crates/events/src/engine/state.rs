//! What the writer remembers. It changes only by records, so reading the journal restores it.

use serde::{Deserialize, Serialize};

use super::{cuts::Cut, holds::Holds, recover::Hole, terms::Terms};
use crate::{
    index::{Checkpoint, Index},
    journal::{Address, Group},
    record::{self, Record},
    store::{Append, Event, Position, Recorded},
};

/// The state after the last record.
#[derive(Debug, Default)]
pub struct State {
    /// The last position.
    pub position: Position,
    /// The time of the last event.
    pub at_ms: u64,
    /// Where the clock was set back, and to which time.
    pub clock_resets: Vec<(Position, u64)>,
    /// How many positions no record has.
    pub skipped: u64,
    /// The parts of the journal whose loss was accepted.
    pub accepted: Vec<Hole>,
    /// The last record.
    pub last: Option<Address>,
    /// The prepared branches.
    pub holds: Holds,
    /// Deletions that were not begun.
    pub cuts: Vec<Cut>,
    /// Where the records of branches are that have ended, and how many events follow each. These
    /// are not needed any more.
    pub ended: Vec<(Address, usize)>,
    /// What is to be added to the index.
    pub terms: Terms,
    /// A branch of which not all events were read yet.
    incomplete: Option<Incomplete>,
}

#[derive(Debug)]
struct Incomplete {
    branch: String,
    at: Address,
    at_ms: u64,
    events: usize,
    append: Append,
}

/// The part of the state that a checkpoint of the index must have.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Note {
    /// The last position.
    pub position: Position,
    /// The time of the last event.
    pub at_ms: u64,
    /// Where the clock was set back, and to which time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clock_resets: Vec<(Position, u64)>,
    /// How many positions no record has.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub skipped: u64,
    /// The parts of the journal whose loss was accepted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<Hole>,
    /// Where the records of the prepared branches are.
    pub prepared: Vec<Address>,
    /// Deletions that are not done.
    pub cuts: Vec<Cut>,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl State {
    /// Applies a group that was just pushed to these addresses, and adds it to the index.
    pub fn apply_written(&mut self, group: &Group, addresses: &[Address], index: &Index) {
        for (payload, at) in group.payloads().zip(addresses) {
            self.apply(&record::read(payload).expect("it was written here"), *at);
        }
        index.add(self.terms.iter());
        self.terms.clear();
    }

    /// Applies the record at this address.
    pub fn apply(&mut self, record: &Record<'_>, at: Address) {
        self.last = Some(at);
        self.terms.add(record, at);
        match record {
            Record::Event(event) if event.position == 0 => self.add_prepared(event),
            Record::Deleted { position: 0, .. } => {
                // Its branch has ended. A crash may have kept the rest from being deleted.
                let branch = self.incomplete.take();
                self.ended.extend(branch.map(|branch| (branch.at, branch.events)));
            }
            Record::Event(Recorded { position, at_ms, .. })
            | Record::Deleted { position, at_ms, .. } => {
                if *at_ms < self.at_ms {
                    self.clock_resets.push((*position, *at_ms));
                }
                self.skipped += position.saturating_sub(self.position + 1);
                (self.position, self.at_ms) = (*position, *at_ms);
            }
            Record::Stream { name, before, first, .. } if before < first => {
                let stream = (*name).to_owned();
                self.cuts.push(Cut { stream, from: *before, to: *first });
            }
            Record::Prepared { branch, at_ms, events, append } => {
                let (branch, append) = ((*branch).to_owned(), append.clone());
                let (at_ms, events) = (*at_ms, *events);
                self.incomplete = Some(Incomplete { branch, at, at_ms, events, append });
                self.end_prepared();
            }
            Record::Ended { branch, .. } => {
                let prepared = self.holds.remove(branch);
                self.ended.extend(prepared.map(|there| (there.at, there.append.events.len())));
            }
            Record::Stream { .. } | Record::Fence { .. } => {}
        }
    }

    /// Ends a group of records. A branch is one group, so one that is still incomplete is damaged,
    /// and must not take the events of a later one.
    pub fn end_group(&mut self) {
        self.incomplete = None;
    }

    fn add_prepared(&mut self, event: &Recorded<'_>) {
        if let Some(incomplete) = &mut self.incomplete {
            incomplete.append.events.push(Event {
                stream: event.stream.into(),
                id: event.id.map(Into::into),
                event_type: event.event_type.into(),
                tags: event.tags.iter().map(ToString::to_string).collect(),
                ..Event::default()
            });
        }
        self.end_prepared();
    }

    fn end_prepared(&mut self) {
        let is_whole = |found: &mut Incomplete| found.append.events.len() == found.events;
        if let Some(Incomplete { branch, at, at_ms, append, .. }) =
            self.incomplete.take_if(is_whole)
        {
            self.holds.add(&branch, at, at_ms, append);
        }
    }

    /// What the index must remember of this state. `cuts` are the deletions that were begun.
    pub fn checkpoint(&self, cuts: &[Cut]) -> Checkpoint {
        let note = Note {
            position: self.position,
            at_ms: self.at_ms,
            clock_resets: self.clock_resets.clone(),
            skipped: self.skipped,
            accepted: self.accepted.clone(),
            prepared: self.holds.branches().values().map(|prepared| prepared.at).collect(),
            cuts: [cuts, &self.cuts].concat(),
        };
        let note = serde_json::to_value(note).expect("it has nothing that JSON has not");
        Checkpoint { last: self.last, note }
    }
}
