//! Brings the index up to the journal at a start, and names damage that is in the way.

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt,
    path::Path,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use handfast_log::{LogError, owner::Owner, sqlite::ACCEPT_LOSS};

use super::state::{Note, State};
use crate::{
    fault::fault,
    index::{Flusher, Index},
    journal::{Address, Fault, Journal, Opening, Scan, Segments},
    record::{self, Record},
    store::{Position, Recorded},
};

/// The directory of the index.
pub const INDEX: &str = "index";

/// Where a part of the journal begins that cannot be read, and where the journal goes on.
pub type Hole = (Address, Address);

/// Takes a directory, which is made if it is not there.
pub fn own(dir: &Path) -> Result<Owner, LogError> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(fault("create", dir))?;
    Owner::take(dir)
}

/// The segments in a directory. A new journal gets the time as its id.
pub fn open_segments(dir: &Path) -> Result<Arc<Segments>, LogError> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Segments::open(dir, now.as_nanos() as u64).map(Arc::new)
}

/// Opens index and journal, and reads what the index does not have.
pub fn recover(
    dir: &Path,
    segments: &Arc<Segments>,
    accepts_loss: bool,
) -> Result<(Journal, Flusher, State), LogError> {
    let path = dir.join(INDEX);
    let (mut index, mut checkpoint) = Index::open(&path, segments.id)?;
    let mut note = serde_json::from_value::<Note>(checkpoint.note.take()).ok();
    // After a loss it may know events that are gone. Without its note, positions would be used
    // again.
    if accepts_loss || (note.is_none() && checkpoint.last.is_some()) {
        fs::remove_dir_all(&path).map_err(fault("remove", &path))?;
        ((index, checkpoint), note) = (Index::open(&path, segments.id)?, None);
    }
    let note = note.unwrap_or_default();
    let mut state = State::default();
    for at in &note.prepared {
        let prepared = read_prepared(segments, *at, &mut state);
        prepared.map_err(|fault| refusal(dir, segments, fault))?;
    }
    (state.position, state.at_ms) = (note.position, note.at_ms);
    (state.cuts, state.last, state.clock_resets) = (note.cuts, checkpoint.last, note.clock_resets);
    (state.skipped, state.accepted) = (note.skipped, note.accepted);
    let mut flusher = Flusher::new(Arc::new(index));
    let opening = Opening { dir, last: checkpoint.last, accepts_loss };
    let opened = opening.open(Arc::clone(segments), &mut |group| {
        for (at, payload) in group.iter().filter(|(at, _)| Some(*at) != checkpoint.last) {
            let unknown = || segments.error(Fault::Damaged { from: *at, to: None });
            state.apply(&record::read(payload).ok_or_else(unknown)?, *at);
        }
        state.end_group();
        flusher.index().add(state.terms.iter());
        state.terms.clear();
        flusher.keep_up(|| state.checkpoint(&[]))
    });
    let journal = opened.map_err(|fault| refusal(dir, segments, fault))?;
    if accepts_loss {
        state.accepted = holes(segments, journal.end())?;
    }
    Ok((journal, flusher, state))
}

/// Where files are missing before the last one. A scan passes over them without a word.
pub fn missing_segments(segments: &Segments) -> Vec<Hole> {
    let list = segments.list();
    let ends = [0].into_iter().chain(list.iter().map(|segment| segment.end()));
    ends.zip(&list).map(|(end, next)| (end, next.start)).filter(|(from, to)| from < to).collect()
}

/// All that cannot be read before `end`. By this an export tells accepted damage from new.
fn holes(segments: &Arc<Segments>, end: Address) -> Result<Vec<Hole>, LogError> {
    let mut holes = missing_segments(segments);
    let first = segments.list().first().map_or(end, |segment| segment.first());
    let mut scan = Scan::new(Arc::clone(segments), first, end);
    loop {
        match scan.next_frame() {
            Ok(Some(_)) => {}
            Ok(None) => return Ok(holes),
            Err(Fault::Damaged { from, .. }) => holes.push((from, scan.at().min(end))),
            Err(Fault::Log(error)) => return Err(error),
        }
    }
}

/// Applies the records of a branch that was prepared before the checkpoint.
fn read_prepared(segments: &Arc<Segments>, at: Address, state: &mut State) -> Result<(), Fault> {
    let mut scan = Scan::new(Arc::clone(segments), at, Address::MAX);
    let damaged = Fault::Damaged { from: at, to: None };
    let before = state.holds.branches().len();
    while state.holds.branches().len() == before {
        let Some(frame) = scan.next_frame()? else { return Err(damaged) };
        match record::read(frame.payload) {
            Some(record @ (Record::Prepared { .. } | Record::Event(_))) => {
                state.apply(&record, frame.at);
            }
            // It has ended since the checkpoint.
            Some(record @ Record::Deleted { .. }) => {
                state.apply(&record, frame.at);
                return Ok(());
            }
            _ => return Err(damaged),
        }
    }
    Ok(())
}

/// Why the store does not open. It cannot go on by itself: the index would lack what is damaged,
/// and a check could pass that must fail.
fn refusal(dir: &Path, segments: &Arc<Segments>, fault: Fault) -> LogError {
    let Fault::Damaged { from, to } = fault else { return segments.error(fault) };
    let mut earlier = segments.list().into_iter().rev();
    let before = earlier
        .find_map(|segment| positions(segments, segment.first(), segment.end().min(from)).last());
    let first = before.unwrap_or(0) + 1;
    let end = segments.list().last().map_or(0, |segment| segment.end());
    let next = to.and_then(|to| positions(segments, to, end).next());
    let lost = match next {
        None => format!("its end, from position {first} on, was acknowledged and cannot be read"),
        Some(next) if next <= first => format!("a record before position {next} cannot be read"),
        Some(next) if next == first + 1 => format!("the event at position {first} cannot be read"),
        Some(next) => format!("the events at positions {first} to {} cannot be read", next - 1),
    };
    let later = next.map_or_else(String::new, |next| {
        format!(" Later events are intact, beginning with position {next}.")
    });
    let what = format!(
        "{lost} (address {from}).{later} To keep all intact events and go on without the rest, \
         make a file `{ACCEPT_LOSS}` in the directory"
    );
    LogError::Damaged { file: dir.into(), what }
}

/// The positions of the intact events between two addresses.
fn positions(
    segments: &Arc<Segments>,
    from: Address,
    to: Address,
) -> impl Iterator<Item = Position> {
    let mut scan = Scan::new(Arc::clone(segments), from, to);
    let next = move || match scan.next_frame() {
        Ok(Some(frame)) => Some(match record::read(frame.payload) {
            Some(Record::Event(Recorded { position, .. }) | Record::Deleted { position, .. }) => {
                position
            }
            _ => 0,
        }),
        Err(Fault::Damaged { to: Some(_), .. }) => Some(0),
        Ok(None) | Err(_) => None,
    };
    std::iter::from_fn(next).filter(|position| *position > 0)
}
