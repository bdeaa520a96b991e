//! The storage of a stopped node or proxy, as the source of a backup.

use std::path::Path;

use handfast_backup::Error;
use handfast_core::id::Cluster;
use handfast_server::proxy::OWN_SCOPE;
use handfast_storage::{Directory, LogName, Moved, Part, Storage, directory::has_log};

use crate::{
    args::Backup,
    exit::{Exit, Failure},
};

pub enum Stopped<'a> {
    Directory(&'a Path),
}

impl<'a> Stopped<'a> {
    /// The storage that the command line names; `None` if a running node is to be asked.
    pub fn of(args: &'a Backup) -> Option<Self> {
        args.data_dir.as_deref().map(Self::Directory)
    }

    /// Its mark, if it was moved. It cannot be opened then.
    pub fn moved(&self) -> Result<Option<Moved>, Failure> {
        match self {
            Self::Directory(dir) => Ok(Moved::of_directory(dir).map_err(Error::from)?),
        }
    }

    /// Takes the storage, so that no node starts on it meanwhile. Dropping it closes it.
    pub fn open(&self) -> Result<Box<dyn Storage>, Failure> {
        match self {
            Self::Directory(dir) => Ok(Box::new(open_directory(dir)?)),
        }
    }
}

fn open_directory(dir: &Path) -> Result<Directory, Failure> {
    let opened = if has_log(dir, LogName::Transactions) {
        Directory::open(dir, None)
    } else if has_log(dir, LogName::Keys) {
        // The keys of a node that has lost its log belong to another cluster, and are refused.
        let cluster = Cluster::new(OWN_SCOPE).expect("it is a name");
        Directory::open_parts(dir, cluster, &[Part::Log(LogName::Keys)])
    } else {
        // An opening would make a new node there.
        let why = format!("{} is not the data directory of a node or a proxy", dir.display());
        return Err(Failure::new(Exit::Usage, why).cure("give the node's --data-dir"));
    };
    opened.map_err(|failed| Error::from(failed.error).into())
}
