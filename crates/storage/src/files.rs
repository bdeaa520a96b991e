//! Documents as files.

use std::{
    fs::{self, DirBuilder, File, Permissions},
    io,
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use handfast_log::{Documents, LogError, fault::fault, files::replace};
use parking_lot::RwLock;

use crate::{Collection, contract::check_document_name, parts::closed};

/// Where the file of a document is.
#[derive(Clone, Copy)]
pub(crate) enum Layout {
    /// The name is the file's, and has this extension. Changes are synced.
    Durable { extension: &'static str },
    /// The first two characters of the name are a directory, because there may be millions.
    Spread,
    /// Only these names, in their order, each with its path.
    Fixed(&'static [(&'static str, &'static str)]),
}

pub(crate) struct Files {
    dir: PathBuf,
    layout: Layout,
    /// Read-locked during a change, so that none is under way after `close`.
    is_closed: RwLock<bool>,
}

impl Files {
    pub(crate) fn new(dir: PathBuf, layout: Layout) -> Self {
        Self { dir, layout, is_closed: RwLock::new(false) }
    }

    /// Makes the directory durably, and withdraws its files from other users, which early releases
    /// let read them.
    pub(crate) fn prepare(&self) -> Result<(), LogError> {
        let parent = self.dir.join("..");
        make(&self.dir).map_err(fault("create", &self.dir))?;
        File::open(&parent).and_then(|dir| dir.sync_all()).map_err(fault("sync", &parent))?;
        for name in self.names("", usize::MAX)? {
            let path = self.dir.join(name);
            let set = fs::set_permissions(&path, Permissions::from_mode(0o600));
            set.map_err(fault("take from others", &path))?;
        }
        Ok(())
    }

    pub(crate) fn close(&self) {
        *self.is_closed.write() = true;
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.is_closed.read()
    }

    fn path(&self, name: &str) -> Result<PathBuf, LogError> {
        let location = || self.dir.display().to_string();
        check_document_name(name, location)?;
        let path = match self.layout {
            Layout::Durable { extension } => has(name, extension).then(|| self.dir.join(name)),
            Layout::Spread => {
                let is_plain = name.len() > 2 && name.bytes().all(|b| b.is_ascii_alphanumeric());
                let parts = is_plain.then(|| name.split_at(2));
                parts.map(|(first, rest)| self.dir.join(first).join(rest))
            }
            Layout::Fixed(all) => {
                all.iter().find(|one| one.0 == name).map(|(_, path)| self.dir.join(path))
            }
        };
        path.ok_or_else(|| LogError::Unusable {
            location: location(),
            cause: format!("it has no place for a document `{name}`"),
            cure: "Use a name of this collection.".into(),
        })
    }

    fn change(
        &self,
        name: &str,
        change: impl FnOnce(&Path, bool) -> io::Result<()>,
    ) -> Result<(), LogError> {
        let (path, is_closed) = (self.path(name)?, self.is_closed.read());
        if *is_closed {
            return Err(closed(self.dir.display().to_string()));
        }
        let is_durable = match self.layout {
            Layout::Durable { .. } => true,
            Layout::Spread => false,
            Layout::Fixed(_) => {
                [Collection::ENDED_LOGINS, Collection::SESSION_LEASES, Collection::SUBSCRIPTIONS]
                    .contains(&name)
            }
        };
        change(&path, is_durable).map_err(fault("write", &path))
    }

    fn spread_names(&self, after: &str, limit: usize) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for first in list(&self.dir)? {
            if names.len() >= limit {
                break;
            }
            if first.len() == 2 && *first >= *after.get(..2).unwrap_or(after) {
                let all = list(&self.dir.join(&first))?.into_iter();
                let all = all.map(|rest| format!("{first}{rest}"));
                names.extend(all.filter(|name| **name > *after));
            }
        }
        Ok(names)
    }
}

impl Documents for Files {
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, LogError> {
        let path = self.path(name)?;
        match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(fault("read", &path)),
        }
    }

    fn put(&self, name: &str, content: &[u8]) -> Result<(), LogError> {
        self.change(name, |path, is_durable| {
            // A durable collection must not start again unnoticed if its directory is gone.
            if !is_durable {
                make(&path.with_file_name(""))?;
            }
            replace(path, content, is_durable)
        })
    }

    fn remove(&self, name: &str) -> Result<(), LogError> {
        self.change(name, |path, is_durable| match fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Ok(()) if is_durable => File::open(&self.dir)?.sync_all(),
            removed => removed,
        })
    }

    fn names(&self, after: &str, limit: usize) -> Result<Vec<String>, LogError> {
        let names = match self.layout {
            Layout::Durable { extension } => list(&self.dir)
                .map(|all| all.into_iter().filter(|name| has(name, extension)).collect()),
            Layout::Spread => self.spread_names(after, limit),
            Layout::Fixed(all) => {
                let there = all.iter().filter(|(_, path)| self.dir.join(path).exists());
                Ok(there.map(|(name, _)| (*name).to_owned()).collect())
            }
        };
        let names: Vec<String> = names.map_err(fault("list", &self.dir))?;
        Ok(names.into_iter().filter(|name| **name > *after).take(limit).collect())
    }
}

fn has(name: &str, extension: &str) -> bool {
    Path::new(name).extension().is_some_and(|found| found == extension)
}

/// False for the temporary files of [`replace`].
fn is_document(name: &str) -> bool {
    !has(name, "new")
}

/// Makes a directory that only its owner can read.
pub(crate) fn make(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// The sorted names in a directory; none if it is not there.
fn list(dir: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut names = Vec::new();
    for entry in entries {
        names.extend(entry?.file_name().into_string().ok().filter(|name| is_document(name)));
    }
    names.sort_unstable();
    Ok(names)
}
