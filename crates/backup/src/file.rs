//! A file that gets its name only when it is complete and durable.

use std::{
    fs::{self, File, TryLockError},
    io::{self, Write},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use handfast_log::files::private;
use handfast_runtime::stop_point;

use crate::Error;

/// Unsynced data is limited to this much. One large sync at the end would hold up the syncs of a
/// node on the same disk.
const SYNC_EVERY_BYTES: usize = 8 << 20;

/// A file that is written as `NAME.partial`, and that only its owner can read.
///
/// Dropping it unfinished removes it. After a crash, the next one of that name replaces it.
pub struct NewFile {
    path: PathBuf,
    partial: PathBuf,
    /// Locked, so that no other backup takes its name.
    file: File,
    overwrite: bool,
    unsynced: usize,
    is_kept: bool,
}

impl NewFile {
    /// Begins the file.
    ///
    /// # Errors
    /// It exists and `overwrite` is false, another backup writes it, or it cannot be made.
    pub fn create(path: &Path, overwrite: bool) -> Result<Self, Error> {
        check_free(path, overwrite)?;
        let partial = partial_of(path);
        if let Ok(old) = File::open(&partial) {
            lock(&old, &partial)?;
            fs::remove_file(&partial).map_err(Error::io("remove", &partial))?;
        }
        let file = private().write(true).create_new(true).open(&partial);
        let file = file.map_err(Error::io("create", &partial))?;
        lock(&file, &partial)?;
        Ok(Self { path: path.into(), partial, file, overwrite, unsynced: 0, is_kept: false })
    }

    /// Takes over what an earlier process has [kept](NewFile::keep).
    pub(crate) fn reopen(path: &Path, overwrite: bool) -> Result<Self, Error> {
        let partial = partial_of(path);
        let file = private().append(true).open(&partial).map_err(Error::io("open", &partial))?;
        lock(&file, &partial)?;
        Ok(Self { path: path.into(), partial, file, overwrite, unsynced: 0, is_kept: true })
    }

    /// Syncs the file, and gives it its name.
    ///
    /// # Errors
    /// It could not be synced or renamed, or another file has got the name meanwhile.
    pub fn finish(mut self) -> Result<(), Error> {
        self.sync()?;
        check_free(&self.path, self.overwrite)?;
        stop_point::reach("before_backup_renamed");
        fs::rename(&self.partial, &self.path).map_err(Error::io("rename", &self.partial))?;
        self.is_kept = true;
        sync_directory(&self.path)
    }

    pub(crate) fn partial(&self) -> &Path {
        &self.partial
    }

    pub(crate) fn sync(&mut self) -> Result<(), Error> {
        self.file.sync_all().map_err(Error::io("sync", &self.partial))?;
        sync_directory(&self.partial)
    }

    /// From now on the file stays, also if it is not finished.
    pub(crate) fn keep(&mut self) {
        self.is_kept = true;
    }

    /// Shortens a file that was [reopened](NewFile::reopen).
    pub(crate) fn truncate(&mut self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced >= SYNC_EVERY_BYTES {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        self.file.write(bytes).inspect(|written| self.unsynced += written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        if !self.is_kept {
            // If this fails, its name still says that it is not complete.
            let _ = fs::remove_file(&self.partial);
        }
    }
}

pub(crate) fn partial_of(path: &Path) -> PathBuf {
    let mut partial = path.as_os_str().to_owned();
    partial.push(".partial");
    partial.into()
}

fn check_free(path: &Path, overwrite: bool) -> Result<(), Error> {
    let name = path.display();
    match fs::symlink_metadata(path) {
        Ok(found) if !found.is_file() => Err(Error::refused(
            format!("{name} exists, and is not a regular file"),
            "name a new file, or use `-` to write to stdout",
        )),
        Ok(_) if !overwrite => {
            Err(Error::refused(format!("{name} exists"), "name a new file, or add --overwrite"))
        }
        // If the path cannot be used, making the file says why.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Locks a file, and checks that it still has its name.
fn lock(file: &File, path: &Path) -> Result<(), Error> {
    let inode = |found: io::Result<fs::Metadata>| found.map(|found| found.ino()).ok();
    match file.try_lock() {
        // Some network file systems have no locks.
        Ok(()) | Err(TryLockError::Error(_))
            if inode(file.metadata()) == inode(fs::metadata(path)) =>
        {
            Ok(())
        }
        _ => Err(Error::refused(
            format!("{} is being written already", path.display()),
            "give each backup, and its keys, a file of its own",
        )),
    }
}

fn sync_directory(file: &Path) -> Result<(), Error> {
    let dir = file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(Error::io("sync", dir))
}
