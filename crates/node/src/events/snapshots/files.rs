//! A file for each snapshot: a line with its subjects, and then the snapshot, encrypted with a key
//! that is made of theirs. A file that is damaged cannot be decrypted, so none needs a sync.

use std::{
    fs::{self, DirBuilder},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use handfast_wire::Snapshot;
use handfast_events::{Engine, Store as _, store::From};
use sha2::{Digest as _, Sha256};

use crate::{
    events::flow,
    problem::{Problem, codes},
    subjects::Subjects,
};

/// The directory within the data directory.
const DIR: &str = "snapshots";
const SUBJECTS_MAX: usize = 1_000;

/// The snapshots of a node. Its calls block.
pub(crate) struct Snapshots {
    dir: PathBuf,
    subjects: Arc<Subjects>,
}

impl Snapshots {
    pub(crate) fn new(data_dir: &Path, subjects: Arc<Subjects>) -> Self {
        Self { dir: data_dir.join(DIR), subjects }
    }

    pub(super) fn read(&self, store: &Engine, stream: &str) -> Option<Snapshot> {
        let file = fs::read(self.path(stream)).ok()?;
        let mut parts = file.splitn(2, |byte| *byte == b'\n');
        let key = self.subjects.key_of_all(&serde_json::from_slice(parts.next()?).ok()?)?;
        let snapshot = serde_json::from_slice(&key.open(parts.next()?)?).ok()?;
        fits(store, stream, &snapshot).then_some(snapshot)
    }

    pub(super) fn keep(
        &self,
        store: &Engine,
        stream: &str,
        snapshot: &Snapshot,
    ) -> Result<(), Problem> {
        let refused = |why: &str| Err(Problem::new(&codes::BAD_EVENTS, why));
        if snapshot.subjects.len() > SUBJECTS_MAX {
            return refused(&format!("`subjects` has more than {SUBJECTS_MAX} entries"));
        }
        if !fits(store, stream, snapshot) {
            return refused("`first`, `version`, `position` and `at_ms` are not as in the stream");
        }
        let Some(key) = self.subjects.key_of_all(&snapshot.subjects) else {
            return refused("one of the `subjects` has no key, or was forgotten before");
        };
        let write = || {
            let mut bytes = serde_json::to_vec(&snapshot.subjects)?;
            bytes.push(b'\n');
            bytes.extend(key.seal(&serde_json::to_vec(snapshot)?));
            let path = self.path(stream);
            DirBuilder::new().recursive(true).mode(0o700).create(path.with_file_name(""))?;
            // Readers keep the old one until this one is whole.
            let mut new = tempfile::NamedTempFile::new_in(&self.dir)?;
            new.write_all(&bytes)?;
            new.persist(path)?;
            // The stream may have been deleted meanwhile.
            if fits(store, stream, snapshot) { Ok(()) } else { self.remove(stream) }
        };
        write().map_err(unwritten)
    }

    pub(crate) fn remove(&self, stream: &str) -> io::Result<()> {
        match fs::remove_file(self.path(stream)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    fn path(&self, stream: &str) -> PathBuf {
        let name: String =
            Sha256::digest(stream).iter().map(|byte| format!("{byte:02x}")).collect();
        self.dir.join(&name[..2]).join(&name[2..])
    }
}

/// Whether the stream has the events of a snapshot. It may have been cut, or restored from a copy.
fn fits(store: &Engine, stream: &str, snapshot: &Snapshot) -> bool {
    let mut last = None;
    let stream = store.read_stream(stream, From::Up(snapshot.version), 1, &mut |event| {
        last = Some((event.version, event.position, event.at_ms));
        flow(false)
    });
    stream.is_ok_and(|stream| stream.first == snapshot.first)
        && last == Some((snapshot.version, snapshot.position, snapshot.at_ms))
}

pub(super) fn unwritten(error: io::Error) -> Problem {
    Problem::new(&codes::EVENTS_NOT_WRITTEN, format!("the file of the snapshot: {error}"))
}
