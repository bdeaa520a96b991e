//! The files in the data directory: only their owner may read them, and they must stay in place
//! while they are open.
//!
//! A file that is removed or replaced while it is open still accepts writes and syncs, but all of
//! them are lost when the process ends. So a write counts only after [`Files::check`].

use std::{
    ffi::{CString, OsString},
    fs::{self, File, OpenOptions, Permissions},
    io::{self, Write as _},
    os::unix::{
        ffi::OsStrExt,
        fs::{MetadataExt, OpenOptionsExt, PermissionsExt},
    },
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use crate::log::LogError;

/// Files, each with its device and inode number.
#[derive(Clone, Debug)]
pub struct Files(Vec<(Place, (u64, u64))>);

/// A path, also as the system takes it: it is looked up after every sync.
#[derive(Clone, Debug)]
struct Place {
    path: PathBuf,
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only `statx` takes it"))]
    for_system: CString,
}

impl Place {
    fn new(path: &Path) -> io::Result<Self> {
        Ok(Self { path: path.into(), for_system: CString::new(path.as_os_str().as_bytes())? })
    }
}

impl Files {
    /// The files with these names in `dir`, which are open now.
    pub(crate) fn of(dir: &Path, names: &[&str]) -> Result<Self, LogError> {
        let files = names.iter().map(|name| {
            let path = dir.join(name);
            let found = Place::new(&path).and_then(|it| identity(&it).map(|found| (it, found)));
            found.map_err(|error| LogError::from_io(error, "find", path))
        });
        files.collect::<Result<_, _>>().map(Self)
    }

    /// One file, which was opened at this path.
    pub(crate) fn opened(file: &File, path: PathBuf) -> Result<Self, LogError> {
        match Place::new(&path).and_then(|place| Ok((place, file.metadata()?))) {
            Ok((place, found)) => Ok(Self(vec![(place, (found.dev(), found.ino()))])),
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
                Err(error) => return Err(LogError::from_io(error, "find", file.path.clone())),
            };
            if !is_there {
                return Err(LogError::Gone { file: file.path.clone(), saved: None });
            }
        }
        Ok(())
    }
}

/// Only the inode is asked for. After a question about a file's times, Linux 6.13 and later change
/// them with the next write, and the next sync has to write the inode, too.
#[cfg(target_os = "linux")]
fn identity(file: &Place) -> io::Result<(u64, u64)> {
    use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};
    match statx(CWD, file.for_system.as_c_str(), AtFlags::empty(), StatxFlags::INO) {
        Ok(found) => Ok((makedev(found.stx_dev_major, found.stx_dev_minor), found.stx_ino)),
        // Old kernels and some sandboxes do not have the call.
        Err(_) => fs::metadata(&file.path).map(|found| (found.dev(), found.ino())),
    }
}

#[cfg(not(target_os = "linux"))]
fn identity(file: &Place) -> io::Result<(u64, u64)> {
    fs::metadata(&file.path).map(|found| (found.dev(), found.ino()))
}

/// Options for creating files that only their owner can read. The log contains requests with their
/// headers, and these contain secrets.
pub fn private() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o600);
    options
}

/// Creates or replaces a file that only its owner can read. A reader sees the old content or the
/// new one, also while several threads or processes replace it.
///
/// If `durable`, the file survives a loss of power once this returns. Otherwise it may then be
/// missing, old or damaged. A crash may leave a file `.<name>.<number>-<number>.new` beside it.
///
/// # Errors
/// The file has the old content or the new one.
pub fn replace(path: &Path, bytes: &[u8], durable: bool) -> io::Result<()> {
    let (mut file, new) = create_beside(path)?;
    let written = (file.write_all(bytes))
        .and_then(|()| if durable { file.sync_all() } else { Ok(()) })
        .and_then(|()| fs::rename(&new, path));
    written.inspect_err(|_| drop(fs::remove_file(&new)))?;
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if durable { File::open(dir)?.sync_all() } else { Ok(()) }
}

/// Creates a hidden file beside `path`, which no other writer uses.
fn create_beside(path: &Path) -> io::Result<(File, PathBuf)> {
    static CREATED: AtomicU64 = AtomicU64::new(0);
    loop {
        let number = CREATED.fetch_add(1, Ordering::Relaxed);
        let mut name = OsString::from(".");
        name.push(path.file_name().ok_or(io::ErrorKind::InvalidInput)?);
        name.push(format!(".{}-{number}.new", std::process::id()));
        let new = path.with_file_name(name);
        match private().write(true).create_new(true).open(&new) {
            // Another process has or had the same id.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            file => return Ok((file?, new)),
        }
    }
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
