//! The files of a journal, and the reading of frames from them.

use std::{
    collections::{BTreeMap, HashMap},
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::{Mutex, RwLock};

use rustix::{
    fs::{FallocateFlags, fallocate},
    io::Errno,
};

use super::{
    Address, Fault, UNSYNCED_MAX,
    file::{Head, SegmentFile, trailing_zeros},
    frame::{self, Frame, HEAD, Parsed, Place},
};
use crate::{fault::fault, files::private, log::LogError};

/// Bytes before the first frame of a segment.
pub const SEGMENT_HEAD: u64 = 64;

/// Most released segments that wait to be used again.
const SPARE_MAX: usize = 2;
/// Most files that are kept open for reading.
const OPEN_MAX: usize = 128;
/// How much is read at first for a single frame: more than most events have.
const GUESS: usize = 1_024;
/// How much is searched at once for a frame.
const WINDOW: usize = 1 << 20;
const EXTENSION: &str = "segment";
/// The extension of a segment's new file, until it is whole.
pub(super) const REWRITTEN: &str = "rewritten";

/// A range of addresses, whose frames are in one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    /// The address of its first byte. Addresses go on from one segment to the next.
    pub start: Address,
    /// Its length.
    pub length: u64,
}

impl Segment {
    /// The address of the first byte after it.
    pub fn end(self) -> Address {
        self.start + self.length
    }

    /// Where its first frame is.
    pub fn first(self) -> Address {
        self.start + SEGMENT_HEAD
    }
}

/// All segments of a journal. Any thread may read them while one thread writes.
#[derive(Debug)]
pub struct Segments {
    /// Distinguishes the journal from all others.
    pub id: u64,
    pub(super) dir: PathBuf,
    list: RwLock<Vec<Segment>>,
    /// Released segments.
    spare: Mutex<Vec<Segment>>,
    files: Mutex<HashMap<Address, Arc<SegmentFile>>>,
    /// Held while a frame is replaced, which a reader could otherwise see half done.
    replacing: Mutex<()>,
    /// Held while the file of replacements is used.
    pub(super) replacements: Mutex<()>,
    /// By the start of a segment, how many zeros replacements have left in it.
    pub(super) replaced: Mutex<BTreeMap<Address, u64>>,
}

impl Segments {
    /// Opens the segments in `dir`. `new_id` is for a journal that has none yet.
    ///
    /// # Errors
    /// A file cannot be read, is of another journal, or was written by a newer program.
    pub fn open(dir: &Path, new_id: u64) -> Result<Self, LogError> {
        let mut list = Vec::new();
        let mut id = None;
        for entry in fs::read_dir(dir).map_err(fault("read", dir))? {
            let path = entry.map_err(fault("read", dir))?.path();
            let is_segment = path.extension().is_some_and(|extension| extension == EXTENSION);
            let name = path.file_stem().and_then(|name| name.to_str()?.parse::<u64>().ok());
            let Some(start) = name.filter(|_| is_segment) else { continue };
            let file = File::open(&path).map_err(fault("open", &path))?;
            let SegmentFile { length, id: found, .. } = SegmentFile::new(file, &path, start)?;
            match found {
                Some(found) if id.is_some_and(|id| id != found) => {
                    let what = "it belongs to another journal than the files beside it".into();
                    return Err(LogError::Damaged { file: path, what });
                }
                Some(found) => id = Some(found),
                // Frames are checked one by one, so they can be read without it.
                None => {}
            }
            list.push(Segment { start, length });
        }
        list.sort_by_key(|segment| segment.start);
        Ok(Self {
            id: id.unwrap_or(new_id),
            dir: dir.into(),
            list: RwLock::new(list),
            spare: Mutex::default(),
            files: Mutex::default(),
            replacing: Mutex::default(),
            replacements: Mutex::default(),
            replaced: Mutex::default(),
        })
    }

    /// The segments, in order.
    pub fn list(&self) -> Vec<Segment> {
        self.list.read().clone()
    }

    /// The segment with this address.
    pub fn find(&self, at: Address) -> Option<Segment> {
        let list = self.list.read();
        let index = list.partition_point(|segment| segment.start <= at).checked_sub(1)?;
        list.get(index).copied().filter(|segment| at < segment.end())
    }

    /// Adds a segment that [`Segments::create`] has made.
    pub fn add(&self, segment: Segment) {
        self.list.write().push(segment);
    }

    /// The file of a segment.
    pub fn path(&self, segment: Segment) -> PathBuf {
        self.dir.join(format!("{:020}.{EXTENSION}", segment.start))
    }

    /// Gives up the segments that end at or before `end`. Some of their files are used again, the
    /// others are removed. Nobody may read there any more.
    ///
    /// # Errors
    /// A file could not be removed.
    pub fn release(&self, end: Address) -> Result<(), LogError> {
        let mut list = self.list.write();
        let count = list.partition_point(|segment| segment.end() <= end);
        for segment in list.drain(..count) {
            self.files.lock().remove(&segment.start);
            let mut spare = self.spare.lock();
            spare.push(segment);
            if spare.len() > SPARE_MAX {
                // The oldest is the shortest.
                self.remove(spare.remove(0))?;
            }
        }
        Ok(())
    }

    /// Removes all segments.
    ///
    /// # Errors
    /// A file could not be removed.
    pub fn clear(&self) -> Result<(), LogError> {
        self.list().into_iter().try_for_each(|segment| self.remove(segment))
    }

    /// Removes the released segments that wait to be used again.
    pub(super) fn remove_spares(&self) -> Result<(), LogError> {
        self.spare.lock().drain(..).try_for_each(|segment| self.remove(segment))
    }

    fn remove(&self, segment: Segment) -> Result<(), LogError> {
        let path = self.path(segment);
        fs::remove_file(&path).map_err(fault("remove", &path))
    }

    /// Makes a released segment the next one. Its old frames are none there, since a frame's
    /// checksum covers its address.
    fn reuse(&self, old: Segment, segment: Segment) -> io::Result<()> {
        let file = private().write(true).open(self.path(old))?;
        file.write_all_at(&Head::new(self.id, segment).bytes(), 0)?;
        file.sync_data()?;
        fs::rename(self.path(old), self.path(segment))?;
        File::open(&self.dir)?.sync_all()
    }

    /// Makes a file for a segment. Its blocks are on disk, so a later sync of frames in it need not
    /// write where they are, and cannot run out of space: it is a released segment, or full of
    /// zeros.
    ///
    /// # Errors
    /// It could not be written, and is not there.
    pub fn create(&self, segment: Segment) -> Result<(), LogError> {
        /// Linux caches a file in pieces as large as the writes that filled it, and each later
        /// write and sync goes through a whole piece.
        const PIECE: u64 = 16 << 10;
        /// It is synced in steps, so that syncs of frames need not wait for much.
        const STEP: u64 = 1 << 20;
        let path = self.path(segment);
        let fits = |old: &mut Segment| old.length == segment.length;
        let old = self.spare.lock().extract_if(.., fits).next();
        if let Some(old) = old {
            return self.reuse(old, segment).map_err(fault("create", &path));
        }
        let partial = path.with_extension("partial");
        let write = || {
            let file = private().write(true).create(true).truncate(true).open(&partial)?;
            // Without enough room this fails at once. Not every file system can tell.
            let allocated = fallocate(&file, FallocateFlags::empty(), 0, segment.length);
            if let Err(errno @ (Errno::NOSPC | Errno::DQUOT)) = allocated {
                return Err(errno.into());
            }
            file.write_all_at(&Head::new(self.id, segment).bytes(), 0)?;
            let mut at = SEGMENT_HEAD;
            while at < segment.length {
                let count = (segment.length - at).min(PIECE - at % PIECE);
                file.write_all_at(&[0; PIECE as usize][..count as usize], at)?;
                at += count;
                if at.is_multiple_of(STEP) {
                    file.sync_data()?;
                }
            }
            file.sync_all()?;
            fs::rename(&partial, &path)?;
            File::open(&self.dir)?.sync_all()
        };
        write().map_err(|error| {
            // Without it there may be room for what others write.
            let _ = fs::remove_file(&partial);
            fault("create", &path)(error)
        })
    }

    /// The file of a segment, open for reading and writing.
    pub(super) fn file(&self, segment: Segment) -> Result<Arc<SegmentFile>, LogError> {
        let mut files = self.files.lock();
        if let Some(file) = files.get(&segment.start) {
            return Ok(Arc::clone(file));
        }
        if files.len() >= OPEN_MAX {
            files.clear();
        }
        let path = self.path(segment);
        let file = private().read(true).write(true).open(&path).map_err(fault("open", &path))?;
        let file = Arc::new(SegmentFile::new(file, &path, segment.start)?);
        files.insert(segment.start, Arc::clone(&file));
        Ok(file)
    }

    /// The file of a segment that gets new frames. Only after a loss can that be a packed one.
    pub(super) fn plain_file(&self, segment: Segment) -> Result<Arc<SegmentFile>, LogError> {
        while self.file(segment)?.is_packed() {
            self.replaced.lock().remove(&segment.start);
            self.rewrite(segment, |old, new| old.unpack(Head::new(self.id, segment), new))?;
        }
        self.file(segment)
    }

    /// Gives a segment another file, which `write` fills with the same content. Returns false, and
    /// changes nothing, if the segment is in `replaced` by then: the copy may have old frames.
    pub(super) fn rewrite(
        &self,
        segment: Segment,
        write: impl FnOnce(&SegmentFile, &File) -> io::Result<()>,
    ) -> Result<bool, LogError> {
        let (path, partial) = (self.path(segment), self.path(segment).with_extension(REWRITTEN));
        let old = self.file(segment)?;
        let rewrite = || {
            let new = private().read(true).write(true).create(true).truncate(true).open(&partial);
            let new = new.and_then(|new| write(&old, &new).and(new.sync_all()).map(|()| new));
            let new = new.map_err(fault("write", &partial))?;
            let new = SegmentFile::new(new, &partial, segment.start)?;
            let checksums = old.checksum().and_then(|old| Ok((old, new.checksum()?)));
            let (before, after) = checksums.map_err(fault("read", &path))?;
            let _alone = self.replacements.lock();
            if self.replaced.lock().contains_key(&segment.start) {
                return Ok(false);
            }
            if before != after {
                return Err(fault("write", &partial)(io::Error::other("it reads back otherwise")));
            }
            // Readers that have the old file go on with it.
            let mut files = self.files.lock();
            fs::rename(&partial, &path).map_err(fault("write", &path))?;
            files.remove(&segment.start);
            drop(files);
            // Before the next replacement, which a crash would otherwise undo.
            File::open(&self.dir).and_then(|dir| dir.sync_all()).map_err(fault("sync", &path))?;
            Ok(true)
        };
        let rewritten = rewrite();
        let _ = fs::remove_file(&partial);
        rewritten
    }

    /// Reads the frame at `at`, with `buffer` for its bytes.
    ///
    /// # Errors
    /// [`Fault::Damaged`] if there is none.
    pub fn read<'b>(&self, at: Address, buffer: &'b mut Vec<u8>) -> Result<Frame<'b>, Fault> {
        let segment = self.find(at).ok_or(Fault::Damaged { from: at, to: None })?;
        let file = self.file(segment)?;
        let mut length = GUESS;
        let mut is_second = false;
        let place = loop {
            self.fill(segment, &file, at, length, buffer)?;
            match frame::parse(self.id, at, buffer) {
                Parsed::Frame(frame) => break frame.place(),
                Parsed::Short(needed) if buffer.len() == length => length = needed,
                _ if is_second => return Err(Fault::Damaged { from: at, to: None }),
                // It may have been replaced while it was read.
                _ => {
                    is_second = true;
                    drop(self.replacing.lock());
                }
            }
        };
        Ok(place.frame(buffer))
    }

    /// The payload of the frame that `bytes` begin with, if they are from `at`.
    pub fn parse<'b>(&self, at: Address, bytes: &'b [u8]) -> Option<&'b [u8]> {
        match frame::parse(self.id, at, bytes) {
            Parsed::Frame(frame) => Some(frame.payload),
            _ => None,
        }
    }

    /// What a fault means for somebody who wants to write.
    pub fn error(&self, fault: Fault) -> LogError {
        match fault {
            Fault::Log(error) => error,
            Fault::Damaged { from, .. } => {
                let file =
                    self.find(from).map_or_else(|| self.dir.clone(), |there| self.path(there));
                LogError::DamagedStream { file, what: format!("no record is at address {from}") }
            }
        }
    }

    /// Reads up to `length` bytes from `at`, and no further than the segment's end.
    pub(super) fn fill(
        &self,
        segment: Segment,
        file: &SegmentFile,
        at: Address,
        length: usize,
        buffer: &mut Vec<u8>,
    ) -> Result<(), LogError> {
        let length = length.min((segment.end() - at) as usize);
        buffer.resize(length, 0);
        file.read(buffer, at - segment.start).map_err(|why| fault("read", &self.path(segment))(why))
    }

    /// Writes a frame over the one at `at`, and returns its segment. Only
    /// [`Replacements`](super::Replacements) may, because a crash can tear this write.
    pub(super) fn overwrite(&self, at: Address, frame: &[u8]) -> Result<Option<Segment>, LogError> {
        let Some(segment) = self.find(at) else { return Ok(None) };
        let file = self.file(segment)?;
        let _replacing = self.replacing.lock();
        let written = file.write(frame, at - segment.start);
        *self.replaced.lock().entry(segment.start).or_default() += trailing_zeros(frame) as u64;
        written.map(|()| Some(segment)).map_err(fault("write", &self.path(segment)))
    }

    /// Makes replaced frames of a segment durable.
    ///
    /// # Errors
    /// They may not be.
    pub fn sync(&self, segment: Segment) -> Result<(), LogError> {
        self.file(segment)?.file.sync_data().map_err(fault("sync", &self.path(segment)))
    }

    /// Looks for the next frame at or after `at` that is whole, and passes over everything else. It
    /// looks no further than one write can reach.
    ///
    /// # Errors
    /// The files could not be read.
    pub fn survivor(&self, at: Address) -> Result<Option<Place>, LogError> {
        let (mut window, mut buffer) = (Vec::new(), Vec::new());
        let limit = at + UNSYNCED_MAX as u64;
        let is_near = |segment: &Segment| segment.end() > at && segment.start < limit;
        for segment in self.list().into_iter().filter(is_near) {
            let file = self.file(segment)?;
            let mut from = at.max(segment.first());
            while from + (HEAD as u64) <= segment.end().min(limit) {
                self.fill(segment, &file, from, WINDOW, &mut window)?;
                // Every start looks through the unused end of the file.
                let written = if super::file::is_zeros(&window) { &[] } else { &window[..] };
                let heads = written.windows(HEAD).enumerate();
                // A head does not begin with four zeros, because it has a length or a flag. The
                // length is below 16 MiB. Most text fails this test, so it is passed over quickly.
                let is_likely = |head: &[u8]| head[..4] != [0; 4] && head[3] & 0x3f == 0;
                for (index, head) in heads.filter(|(_, head)| is_likely(head)) {
                    let here = from + index as u64;
                    if matches!(frame::parse(self.id, here, head), Parsed::Bad) {
                        continue;
                    }
                    match self.read(here, &mut buffer) {
                        Ok(frame) => return Ok(Some(frame.place())),
                        Err(Fault::Damaged { .. }) => {}
                        Err(Fault::Log(error)) => return Err(error),
                    }
                }
                from += (window.len() - HEAD + 1) as u64;
            }
        }
        Ok(None)
    }

    /// Whether a frame behind `at` says that everything up to there was durable.
    ///
    /// # Errors
    /// The files could not be read.
    pub fn was_synced(&self, at: Address) -> Result<bool, LogError> {
        let mut next = at;
        while let Some(found) = self.survivor(next)? {
            if found.synced > at {
                return Ok(true);
            }
            next = found.next;
        }
        Ok(false)
    }

    /// Overwrites the head of a frame, so that it is none.
    ///
    /// # Errors
    /// It may still be there.
    pub fn wipe(&self, at: Address) -> Result<(), LogError> {
        let Some(segment) = self.find(at) else { return Ok(()) };
        let written = self.file(segment)?.write(&[0; HEAD], at - segment.start);
        written.map_err(fault("write", &self.path(segment)))?;
        self.sync(segment)
    }

    /// Where the first frame is in the segment after that of `at`. After the last segment that is
    /// where the next one will have it.
    pub(super) fn next_segment(&self, at: Address) -> Address {
        let list = self.list();
        let next = list.iter().find(|segment| segment.start > at).map(|segment| segment.start);
        next.or(list.last().map(|last| last.end())).unwrap_or(0) + SEGMENT_HEAD
    }
}
