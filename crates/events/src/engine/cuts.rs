//! Deletes the events of streams that were cut, from the disk.

use std::sync::{Arc, mpsc};

use handfast_log::LogError;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use super::{Shared, terms::term};
use crate::{
    index::Listing,
    journal::{Fault, Replacements},
    record::{self, Record},
    store::{Recorded, Version},
};

/// Most deletions that are under way at once.
pub const CUTS_MAX: usize = 1_024;
/// How many events are looked up at once.
const STEP: usize = 1_000;

/// Events of a stream that are deleted, and may be on disk still.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq, Eq)]
pub struct Cut {
    /// The stream.
    pub stream: String,
    /// The first version that is deleted.
    pub from: Version,
    /// The first version that stays.
    pub to: Version,
}

impl Cut {
    /// Whether it deletes this event.
    pub fn has(&self, event: &Recorded<'_>) -> bool {
        (self.from..self.to).contains(&event.version) && self.stream == event.stream
    }
}

/// Deletions that are not done on disk yet. Readers pass over their events.
#[derive(Debug, Default)]
pub struct Cuts(RwLock<Arc<Vec<Cut>>>);

impl Cuts {
    /// As they are now.
    pub fn get(&self) -> Arc<Vec<Cut>> {
        Arc::clone(&self.0.read())
    }

    /// Changes them. Readers keep what they have.
    pub fn change(&self, change: impl FnOnce(&mut Vec<Cut>)) {
        let mut cuts = self.0.write();
        change(Arc::make_mut(&mut cuts));
    }
}

/// Carries out deletions until there will be no more. What fails is tried again at the next start.
pub fn run(todo: &mpsc::Receiver<Cut>, shared: &Shared) {
    for first in todo {
        // All that wait share the syncs.
        let all: Vec<Cut> = [first].into_iter().chain(todo.try_iter()).collect();
        let mut replacements = Replacements::new(&shared.segments);
        let deleted = all.iter().try_for_each(|cut| delete(cut, shared, &mut replacements));
        if deleted.and(replacements.write()).is_ok() {
            shared.cuts.change(|cuts| cuts.retain(|cut| !all.contains(cut)));
        }
    }
}

fn delete(cut: &Cut, shared: &Shared, replacements: &mut Replacements<'_>) -> Result<(), LogError> {
    let Shared { segments, index, .. } = shared;
    let term = term(b's', &cut.stream);
    let (mut from, mut found, mut buffer) = (cut.from, Vec::new(), Vec::new());
    while from < cut.to {
        if index.is_closing() {
            return Err(LogError::Broken);
        }
        found.clear();
        let listing = Listing { from, to: cut.to - 1, newest_first: false, limit: STEP };
        index.list(&term, listing, &mut found)?;
        let Some((last, _)) = found.last() else { return Ok(()) };
        from = last + 1;
        for (_, at) in &found {
            let replaced = segments.read(*at, &mut buffer).and_then(|frame| {
                let Some(Record::Event(event)) = record::read(frame.payload) else {
                    return Ok(());
                };
                shared.exports.keep(&frame);
                Ok(replacements.add(frame, &record::deleted(&event, frame.payload.len()))?)
            });
            match replaced {
                // Nothing of it can be read.
                Ok(()) | Err(Fault::Damaged { .. }) => {}
                Err(Fault::Log(error)) => return Err(error),
            }
        }
    }
    Ok(())
}
