//! A journal: groups of frames in one order, each group durable as a whole or not at all.
//!
//! A frame holds any bytes; the journal does not know what they mean. Frames lie in segment files
//! that were filled with zeros beforehand, so a sync writes nothing but the frames. A frame's
//! address never changes and is never used again.
//!
//! ```text
//! 00000000000000000000.segment   head │ frame frame frame … seal
//! 00000000000001048576.segment   head │ frame frame ░░░░░░░░░░░░    named by its first address
//! ```
//!
//! One thread writes: [`Journal::push`] adds a group, [`Journal::sync`] makes all of them durable.
//! Any thread reads, through [`Segments`] and [`Scan`]. [`Segments::release`] gives up the oldest
//! segments, whose files are used again. [`Replacements`] overwrites frames, and a [`Reclaimer`]
//! gives their space back.
//!
//! **After a crash** the journal ends with the last whole group. What follows a frame that is not
//! whole was never acknowledged, unless a watermark or a later frame says that it was synced.
//! Then the journal is damaged there, and reading it fails with the address.
//!
//! There are two ways to open one. [`Opening`] keeps a watermark of addresses beside it. Who has a
//! watermark of another kind calls [`read`] and [`Journal::start`].

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    thread::{self, JoinHandle},
};

use crate::{
    fault::fault,
    files::Files,
    log::LogError,
    watermark::{Mark, Watermark, Witness},
};

mod erase;
mod file;
mod frame;
mod reclaim;
mod replace;
mod scan;
mod segments;

pub use file::FORMAT;
use file::SegmentFile;
pub use frame::Frame;
use frame::{HEAD, LAST, SEAL};
pub use reclaim::Reclaimer;
pub use replace::Replacements;
pub use scan::Scan;
pub use segments::{Segment, Segments};

/// A place in the journal.
pub type Address = u64;

/// Where the first frame of a journal is.
pub const FIRST: Address = segments::SEGMENT_HEAD;
/// Most bytes of a group, with 16 for each frame.
pub const GROUP_BYTES_MAX: usize = 12 << 20;

/// Most bytes that are written between two syncs.
const UNSYNCED_MAX: usize = 16 << 20;
/// The length of the first segment; each next one is twice as long, up to a maximum.
const SEGMENT_MIN: u64 = 1 << 20;
/// The maximum of a journal that [`Opening`] opens. The segment that is written and the next one
/// take their whole length, however much is deleted.
const SEGMENT_MAX: u64 = 32 << 20;

const _: () = assert!(GROUP_BYTES_MAX < UNSYNCED_MAX && UNSYNCED_MAX < SEGMENT_MAX as usize);
// `Segments::survivor` relies on it.
const _: () = assert!(GROUP_BYTES_MAX < 1 << 24);

/// Why frames could not be read.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    /// What was written there is not there.
    #[error("the journal is damaged at {from}")]
    Damaged {
        /// The first address that is damaged.
        from: Address,
        /// The next frame that is whole, if it was looked for and there is one.
        to: Option<Address>,
    },
    /// The files could not be read or written.
    #[error(transparent)]
    Log(#[from] LogError),
}

/// Frames that become durable together.
#[derive(Debug, Default)]
pub struct Group {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Group {
    /// Adds a frame. `write` appends its payload.
    pub fn add(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.bytes);
        self.ends.push(self.bytes.len());
    }

    /// Removes all frames.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }

    /// The payloads.
    pub fn payloads(&self) -> impl Iterator<Item = &[u8]> {
        let starts = [0].into_iter().chain(self.ends.iter().copied());
        starts.zip(&self.ends).map(|(start, end)| &self.bytes[start..*end])
    }

    /// How long it is in the journal.
    pub fn length(&self) -> usize {
        self.bytes.len() + self.ends.len() * HEAD
    }
}

/// The payloads of a group, each with the address of its frame.
pub type Payloads = [(Address, Vec<u8>)];

/// The writer of a journal.
#[derive(Debug)]
pub struct Journal {
    segments: Arc<Segments>,
    /// Most bytes of a segment.
    segment_max: u64,
    /// If there is one, it is raised at each sync.
    watermark: Option<(Watermark, Mark)>,
    /// Everything before this address is durable.
    synced: Address,
    /// The segment that is written, and its file.
    segment: Segment,
    file: Arc<SegmentFile>,
    place: Files,
    /// Frames that are not in the file yet; they begin at `written`.
    buffer: Vec<u8>,
    written: Address,
    /// Makes the next segment.
    ahead: Option<JoinHandle<Result<(), LogError>>>,
    /// A write or a sync failed. Nobody knows what the file holds.
    is_broken: bool,
}

/// How to open a journal with a watermark.
pub struct Opening<'a> {
    /// The directory, which this process owns.
    pub dir: &'a Path,
    /// A frame that is known to be durable, from which to read on. It is the last of its group.
    /// Without it everything is read.
    pub last: Option<Address>,
    /// Whether to go on without what is damaged or missing. Of a synced group that is damaged, the
    /// intact frames are kept.
    pub accepts_loss: bool,
}

impl Opening<'_> {
    /// Reads the journal to its end, and gives each whole group of frames to `each`.
    ///
    /// # Errors
    /// [`Fault::Damaged`] if something that was synced is not there, or what `each` returns. No
    /// file was changed.
    pub fn open(
        self,
        segments: Arc<Segments>,
        each: &mut dyn FnMut(&Payloads) -> Result<(), LogError>,
    ) -> Result<Journal, Fault> {
        // Also after a loss, the mark tells damage in the last write from a write that was torn.
        let mark = match Watermark::read(self.dir) {
            Err(_) if self.accepts_loss => Mark::default(),
            mark => mark?.unwrap_or_default(),
        };
        let known = self.last.map_or(0, |last| last + 1).max(mark.position);
        let first = segments.list().first().map_or(0, |segment| segment.first());
        let from = self.last.unwrap_or(first);
        let end = read(&segments, from, known, self.accepts_loss, each)?;
        let mut journal = Journal::start(segments, end, SEGMENT_MAX)?;
        let mark = Mark { position: journal.synced, epoch: mark.epoch.saturating_add(1) };
        journal.watermark = Some((Watermark::start(self.dir, mark)?, mark));
        Ok(journal)
    }
}

/// Reads the frames from `from` on, and gives each whole group to `each`. Everything before `known`
/// is known to be durable. Returns where the journal ends. No file is changed.
///
/// With `accepts_loss`, damage ends a group: `each` gets the frames before it and those after it
/// apart.
///
/// # Errors
/// [`Fault::Damaged`] if something that was synced is not there, unless `accepts_loss`; or what
/// `each` returns.
pub fn read(
    segments: &Arc<Segments>,
    from: Address,
    known: Address,
    accepts_loss: bool,
    each: &mut dyn FnMut(&Payloads) -> Result<(), LogError>,
) -> Result<Address, Fault> {
    let end = segments.list().last().map_or(0, |segment| segment.end());
    if known > end + segments::SEGMENT_HEAD && !accepts_loss {
        return Err(Fault::Damaged { from: end, to: None });
    }
    let mut scan = Scan::new(Arc::clone(segments), from, end);
    let mut group: Vec<(Address, Vec<u8>)> = Vec::new();
    let end = loop {
        match scan.next_frame() {
            Ok(Some(frame)) => {
                group.push((frame.at, frame.payload.to_vec()));
                if frame.flags & LAST != 0 {
                    each(&group)?;
                    group.clear();
                }
            }
            Ok(None) => break scan.at(),
            Err(Fault::Damaged { from, to }) => {
                let was_synced = from < known || segments.was_synced(from)?;
                if was_synced && !accepts_loss {
                    return Err(Fault::Damaged { from, to });
                }
                if was_synced && !group.is_empty() {
                    each(&group)?;
                    group.clear();
                }
                if !was_synced || to.is_none() {
                    break from;
                }
            }
            Err(error) => return Err(error),
        }
    };
    Ok(group.first().map_or(end, |(start, _)| *start))
}

impl Journal {
    /// Goes on at `end`, where [`read`] says that the journal ends, with segments of at most
    /// `segment_max` bytes.
    ///
    /// # Errors
    /// The files could not be written.
    pub fn start(
        segments: Arc<Segments>,
        end: Address,
        segment_max: u64,
    ) -> Result<Self, LogError> {
        // Left by a write that was not synced. New frames could make it look like the next one.
        let mut remnant = end;
        while let Some(found) = segments.survivor(remnant)? {
            segments.wipe(found.at)?;
            remnant = found.next;
        }
        let segment = match segments.find(end) {
            Some(segment) => segment,
            None => {
                let start = segments.list().last().map_or(0, |last| last.end());
                let segment = Segment { start, length: SEGMENT_MIN };
                segments.create(segment)?;
                segments.add(segment);
                segment
            }
        };
        let end = end.max(segment.first());
        let file = segments.plain_file(segment)?;
        // What was read may be in the system's cache only, if the last process was killed.
        file.file.sync_data().map_err(fault("sync", &segments.path(segment)))?;
        Ok(Self {
            place: Files::opened(&file.file, segments.path(segment))?,
            segments,
            segment_max,
            watermark: None,
            synced: end,
            segment,
            file,
            buffer: Vec::new(),
            written: end,
            ahead: None,
            is_broken: false,
        })
    }

    /// The read side.
    pub fn segments(&self) -> &Arc<Segments> {
        &self.segments
    }

    /// Where the next frame will be, if it fits into the segment.
    pub fn end(&self) -> Address {
        self.written + self.buffer.len() as u64
    }

    /// The frames that are not in the file yet, and where they begin.
    pub fn unwritten(&self) -> (Address, &[u8]) {
        (self.written, &self.buffer)
    }

    /// Whether a write or a sync has failed. Then it is not known what the journal holds.
    pub fn is_broken(&self) -> bool {
        self.is_broken
    }

    /// Everything before this address is durable.
    pub fn synced(&self) -> Address {
        self.synced
    }

    /// Adds a group; `addresses` gets the addresses of its frames. It is durable after
    /// [`Journal::sync`].
    ///
    /// # Errors
    /// It was not added. After [`LogError::Full`] it can be tried again.
    ///
    /// # Panics
    /// If the group is empty, or longer than [`GROUP_BYTES_MAX`].
    pub fn push(&mut self, group: &Group, addresses: &mut Vec<Address>) -> Result<(), LogError> {
        let length = group.length();
        assert!(length > 0 && length <= GROUP_BYTES_MAX, "groups have a limit");
        if self.is_broken {
            return Err(LogError::Broken);
        }
        if self.buffer.len() + length + HEAD > UNSYNCED_MAX {
            self.sync(0)?;
        }
        while self.end() + (length + HEAD) as u64 > self.segment.end() {
            self.roll()?;
        }
        addresses.clear();
        let last = group.ends.len() - 1;
        for (index, payload) in group.payloads().enumerate() {
            let at = self.end();
            let flags = if index == last { LAST } else { 0 };
            let synced = self.synced.max(self.segment.start);
            frame::write(self.segments.id, at, synced, flags, payload, &mut self.buffer);
            addresses.push(at);
        }
        self.make_next_ahead();
        Ok(())
    }

    /// Writes all groups to the file, where readers find them. They are not durable yet.
    ///
    /// # Errors
    /// The journal is broken.
    pub fn write(&mut self) -> Result<(), LogError> {
        if self.is_broken {
            return Err(LogError::Broken);
        }
        let written = self.file.write(&self.buffer, self.written - self.segment.start);
        self.is_broken = written.is_err();
        written.map_err(|error| fault("write", &self.path())(error))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    /// Makes all groups durable. `now_ms` spaces the syncs of the watermark.
    ///
    /// # Errors
    /// The journal is broken: it is not known what is durable of the groups since the last sync.
    pub fn sync(&mut self, now_ms: u64) -> Result<(), LogError> {
        self.write()?;
        let synced = self.sync_file(now_ms);
        self.is_broken = synced.is_err();
        synced
    }

    fn sync_file(&mut self, now_ms: u64) -> Result<(), LogError> {
        self.file.file.sync_data().map_err(|error| fault("sync", &self.path())(error))?;
        self.check()?;
        self.synced = self.written;
        match &mut self.watermark {
            Some((watermark, mark)) => {
                mark.position = self.synced;
                watermark.raise(*mark, now_ms)
            }
            None => Ok(()),
        }
    }

    /// Checks that the file that is written is still in its place. Each sync checks it, too.
    ///
    /// # Errors
    /// It is not, and what was written is on no disk once this process has ended.
    pub fn check(&self) -> Result<(), LogError> {
        self.place.check()
    }

    /// Tells a witness of each later sync, if the journal has a watermark.
    pub fn add_witness(&mut self, witness: Witness) {
        if let Some((watermark, _)) = &mut self.watermark {
            watermark.add_witness(witness);
        }
    }

    /// Makes the watermark durable.
    ///
    /// # Errors
    /// Nothing is lost.
    pub fn close(self) -> Result<(), LogError> {
        self.watermark.as_ref().map_or(Ok(()), |(watermark, _)| watermark.sync())
    }

    fn path(&self) -> PathBuf {
        self.segments.path(self.segment)
    }

    fn next_segment(&self) -> Segment {
        let length = (self.segment.length * 2).clamp(SEGMENT_MIN, self.segment_max);
        Segment { start: self.segment.end(), length }
    }

    /// Ends this segment and goes on in the next one.
    fn roll(&mut self) -> Result<(), LogError> {
        let next = match self.segments.find(self.segment.end()) {
            Some(next) => next,
            None => {
                let next = self.next_segment();
                match self.ahead.take().map(JoinHandle::join) {
                    Some(Ok(Ok(()))) => {}
                    Some(Err(panic)) => {
                        return Err(LogError::panicked("the maker of segments", &*panic));
                    }
                    // Tried again here, for there may be room by now.
                    _ => self.segments.create(next)?,
                }
                self.segments.add(next);
                next
            }
        };
        let file = self.segments.plain_file(next)?;
        let place = Files::opened(&file.file, self.segments.path(next))?;
        let (at, synced) = (self.end(), self.synced.max(self.segment.start));
        frame::write(self.segments.id, at, synced, SEAL, &[], &mut self.buffer);
        self.sync(0)?;
        (self.segment, self.file, self.place, self.written) = (next, file, place, next.first());
        self.synced = self.written;
        Ok(())
    }

    /// Makes the next segment when half of this one is full.
    fn make_next_ahead(&mut self) {
        let is_half_full = self.end() > self.segment.start + self.segment.length / 2;
        if is_half_full && self.ahead.is_none() && self.segments.find(self.segment.end()).is_none()
        {
            let (segments, next) = (Arc::clone(&self.segments), self.next_segment());
            self.ahead = Some(thread::spawn(move || segments.create(next)));
        }
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        // The next owner of the directory must not see a segment appear.
        if let Some(ahead) = self.ahead.take() {
            drop(ahead.join());
        }
    }
}
