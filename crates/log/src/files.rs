//! The files in the data directory: only their owner may read them, and they must stay in place
//! while they are open.
//!
//! A file that is removed or replaced while it is open still accepts writes and syncs, but all of
//! them are lost when the process ends. So a write counts only after [`Files::check`].

use std::{
    fs::{self, File, OpenOptions, Permissions},
    io,
    os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

use crate::log::LogError;

/// Files, each with its device and inode number.
#[derive(Clone, Debug)]
pub struct Files(Vec<(PathBuf, (u64, u64))>);

impl Files {
    /// The files with these names in `dir`, which are open now.
    pub(crate) fn of(dir: &Path, names: &[&str]) -> Result<Self, LogError> {
        let files = names.iter().map(|name| {
            let path = dir.join(name);
            match identity(&path) {
                Ok(identity) => Ok((path, identity)),
                Err(error) => Err(LogError::from_io(error, "find", path)),
            }
        });
        files.collect::<Result<_, _>>().map(Self)
    }

    /// One file, which was opened at this path.
    pub(crate) fn opened(file: &File, path: PathBuf) -> Result<Self, LogError> {
        match file.metadata() {
            Ok(found) => Ok(Self(vec![(path, (found.dev(), found.ino()))])),
            Err(error) => Err(LogError::from_io(error, "find", path)),
        }
    }

    /// # Errors
    /// [`LogError::Gone`] names the first file that was removed or replaced.
    pub fn check(&self) -> Result<(), LogError> {
        for (file, opened) in &self.0 {
            let is_there = match identity(file) {
                Ok(found) => found == *opened,
                Err(error) if error.kind() == io::ErrorKind::NotFound => false,
                Err(error) => return Err(LogError::from_io(error, "find", file.clone())),
            };
            if !is_there {
                return Err(LogError::Gone { file: file.clone(), saved: None });
            }
        }
        Ok(())
    }
}

/// Only the inode is asked for. After a question about a file's times, Linux 6.13 and later change
/// them with the next write, and the next sync has to write the inode, too.
#[cfg(target_os = "linux")]
fn identity(file: &Path) -> io::Result<(u64, u64)> {
    use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};
    match statx(CWD, file, AtFlags::empty(), StatxFlags::INO) {
        Ok(found) => Ok((makedev(found.stx_dev_major, found.stx_dev_minor), found.stx_ino)),
        // Old kernels and some sandboxes do not have the call.
        Err(_) => fs::metadata(file).map(|found| (found.dev(), found.ino())),
    }
}

#[cfg(not(target_os = "linux"))]
fn identity(file: &Path) -> io::Result<(u64, u64)> {
    fs::metadata(file).map(|found| (found.dev(), found.ino()))
}

/// Options for creating files that only their owner can read. The log contains requests with their
/// headers, and these contain secrets.
pub fn private() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o600);
    options
}

/// Withdraws all access to a file from other users, if the file exists.
pub(crate) fn make_private(file: &Path) -> io::Result<()> {
    match fs::metadata(file) {
        Ok(found) if found.mode() & 0o077 != 0 => {
            fs::set_permissions(file, Permissions::from_mode(0o600))
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}
