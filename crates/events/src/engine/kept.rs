//! Keeps what is erased while an export still needs it.
//!
//! An export must not show a later cut: the append that has cut a stream may have brought the event
//! that replaces what it cut. And an erasure must not wait for a slow reader. So who erases a frame
//! first copies it to a file of each export that has not passed it. That file has no name, so it
//! ends with the export or the process. It is sparse, and has each frame at its address, so no
//! memory is needed to find one.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use handfast_log::{LogError, files::private};
use parking_lot::Mutex;
use rustix::fs::{SeekFrom, seek};

use crate::{
    fault::fault,
    journal::{Address, Frame},
};

/// The length of a payload and its checksum. That is less than the head of its frame.
const HEAD: usize = 8;

/// The exports that are under way.
#[derive(Debug, Default)]
pub struct Exports {
    all: Mutex<Vec<Weak<Kept>>>,
    count: AtomicU64,
}

/// The erased frames of one export.
#[derive(Debug)]
pub struct Kept {
    path: PathBuf,
    /// The export needs the frames from here on, and before `end`.
    next: AtomicU64,
    end: Address,
    /// Made for the first frame, so that a store on a full disk can be exported.
    file: OnceLock<Option<File>>,
    /// Held while a frame is added, so that none is after the wipe.
    writing: Mutex<()>,
    /// Why a frame was not kept.
    failure: OnceLock<io::Error>,
}

impl Exports {
    /// Begins to keep the frames before `end`, until the result is dropped.
    pub fn add(&self, dir: &Path, end: Address) -> Arc<Kept> {
        let path = dir.join(format!("{}.kept", self.count.fetch_add(1, Relaxed)));
        let (next, file, writing, failure) = Default::default();
        let kept = Arc::new(Kept { path, next, end, file, writing, failure });
        let mut all = self.all.lock();
        all.retain(|kept| kept.strong_count() > 0);
        all.push(Arc::downgrade(&kept));
        kept
    }

    /// Call this before a frame is erased. If it fails, the export does, and not the erasure.
    pub fn keep(&self, frame: &Frame<'_>) {
        let all: Vec<_> = self.all.lock().iter().filter_map(Weak::upgrade).collect();
        all.iter().for_each(|kept| kept.write(frame));
    }
}

impl Kept {
    /// Says that the frames before this address are not needed any more.
    pub fn pass(&self, next: Address) {
        self.next.store(next, Relaxed);
    }

    /// The payload that an erased frame had, if it was erased during the export.
    pub fn read(&self, at: Address) -> Result<Option<Vec<u8>>, LogError> {
        if let Some(error) = self.failure.get() {
            let error = io::Error::new(error.kind(), error.to_string());
            return Err(fault("write", &self.path)(error));
        }
        let Some(Some(file)) = self.file.get() else { return Ok(None) };
        let read = || {
            let mut head = [0; HEAD];
            match file.read_exact_at(&mut head, at) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
                Ok(()) if head == [0; HEAD] => return Ok(None),
                read => read?,
            }
            let mut payload = vec![0; u64::from_le_bytes(head) as u32 as usize];
            file.read_exact_at(&mut payload, at + HEAD as u64)?;
            match head == head_of(&payload) {
                true => Ok(Some(payload)),
                false => Err(io::Error::other("it reads back otherwise")),
            }
        };
        read().map_err(fault("read", &self.path))
    }

    /// Overwrites all frames, which would otherwise stay in the free blocks of the disk.
    pub fn wipe(&self) -> io::Result<()> {
        const ZEROS: [u8; 4_096] = [0; 4_096];
        let writing = self.writing.lock();
        self.pass(Address::MAX);
        drop(writing);
        let Some(Some(file)) = self.file.get() else { return Ok(()) };
        let mut next = 0;
        while let Ok(from) = seek(file, SeekFrom::Data(next)) {
            next = seek(file, SeekFrom::Hole(from))?;
            for at in (from..next).step_by(ZEROS.len()) {
                file.write_all_at(&ZEROS[..ZEROS.len().min((next - at) as usize)], at)?;
            }
        }
        file.sync_data()
    }

    fn write(&self, frame: &Frame<'_>) {
        let _writing = self.writing.lock();
        if !(self.next.load(Relaxed)..self.end).contains(&frame.at) {
            return;
        }
        let create = || {
            let mut options = private();
            let file = options.read(true).write(true).create(true).truncate(true).open(&self.path);
            self.noted(file.and_then(|file| fs::remove_file(&self.path).map(|()| file)))
        };
        if let Some(file) = self.file.get_or_init(create) {
            let bytes = [&head_of(frame.payload), frame.payload].concat();
            self.noted(file.write_all_at(&bytes, frame.at));
        }
    }

    fn noted<T>(&self, result: io::Result<T>) -> Option<T> {
        result.map_err(|error| self.failure.set(error)).ok()
    }
}

fn head_of(payload: &[u8]) -> [u8; HEAD] {
    (u64::from(crc32fast::hash(payload)) << 32 | payload.len() as u64).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_kept_until_they_are_wiped() {
        let (dir, exports) = (tempfile::tempdir().expect("a directory"), Exports::default());
        let kept = exports.add(dir.path(), 1 << 30);
        kept.pass(100);
        let payload = &[7; 9_000];
        let keep = |at| exports.keep(&Frame { at, next: 0, synced: 0, flags: 0, payload });
        let all = [64, 10_000, 1 << 29, 1 << 30];
        all.into_iter().for_each(keep);
        let found = all.map(|at| kept.read(at).expect("read").is_some_and(|it| it == payload));
        assert_eq!(found, [false, true, true, false]);

        kept.wipe().expect("wipe");
        keep(10_000);
        let file = kept.file.get().and_then(Option::as_ref).expect("a file");
        for at in [10_000, 1 << 29] {
            let mut bytes = vec![1; HEAD + payload.len()];
            file.read_exact_at(&mut bytes, at).expect("read");
            assert!(bytes.iter().all(|byte| *byte == 0));
        }
    }
}
