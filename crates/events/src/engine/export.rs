//! Reads the store as it was at one moment, in one pass over the journal.
//!
//! The journal only grows, so that moment is an address. All that changes before it is erasure,
//! which [`kept`](super::kept) makes up for.

use std::{
    collections::BTreeSet,
    sync::{Arc, mpsc},
};

use handfast_log::{LogError, sqlite::ACCEPT_LOSS, transfer::Export};

use super::{
    Engine, Shared,
    cuts::Cut,
    kept::Kept,
    queue::Message,
    recover::{Hole, missing_segments},
    state::State,
    terms::term,
};
use crate::{
    index::Listing,
    journal::{Address, FIRST, Fault, Scan},
    record::{self, Record},
    store::{Append, Event, Position, Receipt, Recorded},
    transfer::{DeletedId, EventItem},
};

/// No record takes less of the journal.
const RECORD_BYTES_MIN: u64 = 20;

/// What the writer knows at the moment of an export.
pub struct Moment {
    last: Position,
    at_ms: u64,
    end: Address,
    skipped: u64,
    /// Their events are deleted, though they may be on disk.
    cuts: Arc<Vec<Cut>>,
    /// Where the records of the prepared branches are.
    prepared: BTreeSet<Address>,
    accepted: Vec<Hole>,
    kept: Arc<Kept>,
}

impl Moment {
    /// The present, which must be published. Only the writer may call this.
    pub(super) fn now(shared: &Shared, state: &State, end: Address) -> Self {
        // In this order: a cut that is not among these has nothing left that could be kept.
        let cuts = shared.cuts.get();
        let kept = shared.exports.add(&shared.dir, end);
        let prepared = state.holds.branches().values().map(|branch| branch.at).collect();
        let (last, at_ms, skipped) = (state.position, state.at_ms, state.skipped);
        Self { last, at_ms, end, skipped, cuts, prepared, accepted: state.accepted.clone(), kept }
    }
}

/// An export that is under way.
struct Reader {
    engine: Arc<Engine>,
    moment: Moment,
    scan: Scan,
    /// The position of the last item that had one. `None` before the head.
    position: Option<Position>,
    /// After an error, the scan is beyond what it could not read.
    has_failed: bool,
}

/// As [`NodeStore::export`](crate::NodeStore::export).
pub fn export(engine: Arc<Engine>) -> Result<Box<dyn Export<EventItem>>, LogError> {
    let (asker, answer) = mpsc::channel();
    engine.queue.push(Message::Export(asker), 0, true);
    let moment = answer.recv().map_err(|_| engine.shared.unanswered())?;
    let segments = Arc::clone(&engine.shared.segments);
    let missing = missing_segments(&segments);
    let first = segments.list().first().map_or(FIRST, |segment| segment.first());
    let scan = Scan::new(segments, first, moment.end);
    let reader = Reader { engine, moment, scan, position: None, has_failed: false };
    missing.into_iter().try_for_each(|hole| reader.pass(hole))?;
    Ok(Box::new(reader))
}

impl Export<EventItem> for Reader {
    fn estimate(&self) -> u64 {
        // Earlier releases have not counted what they skipped.
        let Moment { last, skipped, end, .. } = self.moment;
        1 + last.saturating_sub(skipped).min(end / RECORD_BYTES_MIN)
    }

    fn next(&mut self) -> Result<Option<EventItem>, LogError> {
        if self.has_failed {
            return Err(LogError::Broken);
        }
        let item = self.read();
        // Only now: what was read before the end cannot have been erased by the next owner.
        let is_shut_down = self.engine.shared.published().is_shut_down;
        let item = if is_shut_down { Err(self.engine.shared.shut_down_error()) } else { item };
        self.has_failed = item.is_err();
        item
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        // If this fails, the file still ends here.
        let _ = self.moment.kept.wipe();
    }
}

impl Reader {
    fn read(&mut self) -> Result<Option<EventItem>, LogError> {
        let Some(position) = self.position else {
            self.position = Some(0);
            return Ok(Some(EventItem::Head { last: self.moment.last, at_ms: self.moment.at_ms }));
        };
        let mut payload = Vec::new();
        while let Some(at) = self.next_frame(&mut payload)? {
            let record = record::read(&payload).ok_or_else(|| self.damaged(at))?;
            let item = self.item(record, at, payload.len())?;
            self.moment.kept.pass(self.scan.at());
            if let Some(item) = item {
                self.position = Some(item.place().map_or(position, |(position, _)| position));
                return Ok(Some(item));
            }
        }
        match position == self.moment.last && self.moment.prepared.is_empty() {
            true => Ok(None),
            false => Err(self.damaged(self.moment.end)),
        }
    }

    /// Reads the next payload as it was at the moment, and returns its address.
    fn next_frame(&mut self, payload: &mut Vec<u8>) -> Result<Option<Address>, LogError> {
        let at = loop {
            match self.scan.next_frame() {
                Ok(None) => return Ok(None),
                Ok(Some(frame)) => {
                    frame.payload.clone_into(payload);
                    break frame.at;
                }
                Err(Fault::Log(error)) => return Err(error),
                Err(Fault::Damaged { from, .. }) => {
                    let segments = &self.engine.shared.segments;
                    // It may have been erased while it was read.
                    match segments.read(from, payload) {
                        Ok(_) => self.scan = Scan::new(Arc::clone(segments), from, self.moment.end),
                        Err(_) => self.pass((from, self.scan.at()))?,
                    }
                }
            }
        };
        if record::is_deleted(payload)
            && let Some(kept) = self.moment.kept.read(at)?
        {
            *payload = kept;
        }
        Ok(Some(at))
    }

    /// The item of a record with this address and length, if it has one.
    fn item(
        &mut self,
        record: Record<'_>,
        at: Address,
        length: usize,
    ) -> Result<Option<EventItem>, LogError> {
        Ok(match record {
            // Of a branch that has ended.
            Record::Event(Recorded { position: 0, .. }) | Record::Deleted { position: 0, .. } => {
                None
            }
            Record::Event(event) if self.moment.cuts.iter().any(|cut| cut.has(&event)) => {
                let erased = record::deleted(&event, length);
                let erased = record::read(&erased).ok_or_else(|| self.damaged(at))?;
                return self.item(erased, at, length);
            }
            Record::Event(event @ Recorded { position, version, at_ms, .. }) => {
                Some(EventItem::Event { position, version, at_ms, event: event.to_event() })
            }
            Record::Deleted { position, version: 0, at_ms, .. } => {
                Some(EventItem::Skipped { position, at_ms })
            }
            Record::Deleted { position, version, at_ms, id, content } => {
                let id = id.map(|hash| DeletedId { hash, content: content.into() });
                Some(EventItem::Deleted { position, version, at_ms, id })
            }
            Record::Stream { name, first, is_closed, .. } => self
                .is_newest(b'l', name, at)?
                .then(|| EventItem::Stream { name: name.into(), first, is_closed }),
            Record::Fence { lock, token } => (token > 0 && self.is_newest(b'f', lock, at)?)
                .then(|| EventItem::Fence { lock: lock.into(), token }),
            Record::Prepared { .. } if !self.moment.prepared.remove(&at) => None,
            Record::Prepared { branch, at_ms, events, append } => {
                let append = Append { events: self.prepared_events(at, events)?, ..append };
                Some(EventItem::Prepared { branch: branch.into(), at_ms, append })
            }
            Record::Ended { branch, receipt: Some(Receipt { first, versions, .. }) } => {
                Some(EventItem::Committed { branch: branch.into(), first, versions })
            }
            Record::Ended { branch, receipt: None } => {
                Some(EventItem::RolledBack { branch: branch.into() })
            }
        })
    }

    /// The events that follow the record of a branch.
    fn prepared_events(&mut self, at: Address, count: usize) -> Result<Vec<Event>, LogError> {
        let mut payload = Vec::new();
        let next = |_| match self.next_frame(&mut payload)?.and_then(|_| record::read(&payload)) {
            Some(Record::Event(event)) if event.position == 0 => Ok(event.to_event()),
            _ => Err(self.damaged(at)),
        };
        (0..count).map(next).collect()
    }

    /// Whether a name had no later record of its kind at the moment.
    fn is_newest(&self, kind: u8, name: &str, at: Address) -> Result<bool, LogError> {
        let (listing, mut found) = (Listing::last(self.moment.end - 1), Vec::new());
        self.engine.shared.index.list(&term(kind, name), listing, &mut found)?;
        Ok(found.iter().all(|(_, newest)| *newest <= at))
    }

    /// Goes on without a part of the journal, if its loss was accepted.
    fn pass(&self, hole: Hole) -> Result<(), LogError> {
        if self.moment.accepted.contains(&hole) { Ok(()) } else { Err(self.damaged(hole.0)) }
    }

    fn damaged(&self, at: Address) -> LogError {
        let what = format!(
            "a record after position {} cannot be read (address {at}), so no copy can be complete. \
             To keep all intact events and go on without the rest, make a file `{ACCEPT_LOSS}` in \
             the directory and start again",
            self.position.unwrap_or(0)
        );
        LogError::Damaged { file: self.engine.shared.dir.clone(), what }
    }
}
