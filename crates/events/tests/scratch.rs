//! Data directories of tests, and images of them as a crash would leave them.

use std::{
    fs,
    path::{Path, PathBuf},
};

use handfast_events::Engine;
use handfast_log::LogError;
use tempfile::TempDir;

/// A data directory that lives as long as this.
pub struct Scratch {
    _parent: TempDir,
    pub dir: PathBuf,
}

impl Scratch {
    /// A name for a directory that is not there yet.
    pub fn new() -> Self {
        let parent = tempfile::tempdir().unwrap();
        Self { dir: parent.path().join("data"), _parent: parent }
    }

    /// A copy of every file, as the system would hold them if the owner of `dir` died now.
    pub fn image(dir: &Path) -> Self {
        let image = Self::new();
        copy(dir, &image.dir);
        image
    }

    pub fn open(&self) -> Result<Engine, LogError> {
        Engine::open(&self.dir)
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &to),
            false => {
                at_rest(&entry.path()).into_iter().for_each(|all| fs::write(&to, all).unwrap())
            }
        }
    }
}

/// A file as it was at one moment. Deletions go on in the background, and their own file comes and
/// goes.
fn at_rest(file: &Path) -> Option<Vec<u8>> {
    loop {
        let [first, second] = [fs::read(file).ok(), fs::read(file).ok()];
        if first == second {
            return first;
        }
    }
}
