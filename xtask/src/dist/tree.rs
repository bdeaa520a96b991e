//! The files of an archive, laid out in a directory. Their modes do not depend on the umask.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use crate::Result;

/// The mode of a file that is only read.
pub const TEXT: u32 = 0o644;
/// The mode of a program or a directory.
pub const RUNS: u32 = 0o755;

/// A directory. All paths are relative to it.
pub struct Tree {
    pub root: PathBuf,
}

impl Tree {
    pub fn new(root: PathBuf) -> Result<Self> {
        fs::create_dir(&root)?;
        set_mode(&root, RUNS)?;
        Ok(Self { root })
    }

    /// Makes a directory and those above it.
    pub fn directory(&self, path: impl AsRef<Path>, mode: u32) -> Result<()> {
        let place = self.place(path)?;
        fs::create_dir_all(&place)?;
        set_mode(&place, mode)
    }

    pub fn write(&self, path: &str, text: impl AsRef<[u8]>) -> Result<()> {
        let place = self.place(path)?;
        fs::write(&place, text)?;
        set_mode(&place, TEXT)
    }

    pub fn copy(&self, path: impl AsRef<Path>, from: &Path, mode: u32) -> Result<()> {
        let place = self.place(path)?;
        fs::copy(from, &place).map_err(|error| format!("{}: {error}", from.display()))?;
        set_mode(&place, mode)
    }

    /// Copies all files of another tree into a directory, as texts.
    pub fn add(&self, directory: &str, other: &Self) -> Result<()> {
        let copy = |file: &String| {
            self.copy(Path::new(directory).join(file), &other.root.join(file), TEXT)
        };
        other.files()?.iter().try_for_each(copy)
    }

    /// All files, sorted.
    pub fn files(&self) -> Result<Vec<String>> {
        files_in(&self.root)
    }

    /// Makes the directories above a path, and returns where it is.
    fn place(&self, path: impl AsRef<Path>) -> Result<PathBuf> {
        let place = self.root.join(path);
        let parent = place.parent().ok_or("a file has no directory")?;
        if !parent.exists() {
            self.directory(parent.strip_prefix(&self.root)?, RUNS)?;
        }
        Ok(place)
    }
}

/// The paths of all files below a directory, sorted.
pub fn files_in(root: &Path) -> Result<Vec<String>> {
    let (mut files, mut directories) = (Vec::new(), vec![root.to_owned()]);
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            match path.is_dir() {
                true => directories.push(path),
                false => files.push(path.strip_prefix(root)?.to_string_lossy().into_owned()),
            }
        }
    }
    files.sort();
    Ok(files)
}

fn set_mode(path: &Path, mode: u32) -> Result<()> {
    Ok(fs::set_permissions(path, fs::Permissions::from_mode(mode))?)
}
