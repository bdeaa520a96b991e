//! The storage of a stopped node, proxy or cluster, as the source of a backup.

use std::path::Path;

use handfast_backup::Error;
use handfast_core::id::Cluster;
use handfast_postgres::{Store, StoreSettings};
use handfast_server::proxy::OWN_SCOPE;
use handfast_storage::{Directory, LogName, Moved, Part, Storage, directory::has_log};

use crate::{
    args::Backup,
    cmd::store::settings,
    exit::{Exit, Failure},
};

pub enum Stopped<'a> {
    Directory(&'a Path),
    Store(Box<StoreSettings>),
}

impl<'a> Stopped<'a> {
    /// The storage that the command line names; `None` if a running node is to be asked.
    pub fn of(args: &'a Backup) -> Result<Option<Self>, Failure> {
        if args.store.url.is_some() {
            return Ok(Some(Self::Store(Box::new(settings(&args.store)?))));
        }
        Ok(args.data_dir.as_deref().map(Self::Directory))
    }

    /// Its mark, if it was moved. It cannot be opened then.
    pub fn moved(&self) -> Result<Option<Moved>, Failure> {
        match self {
            Self::Directory(dir) => Ok(Moved::of_directory(dir).map_err(Error::from)?),
            Self::Store(settings) => Ok(Store::moved(settings).map_err(Error::from)?),
        }
    }

    /// Takes the storage for the time of `read`, so that no node starts on it meanwhile.
    pub fn with<T>(
        &self,
        read: impl FnOnce(&dyn Storage) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let storage: Box<dyn Storage> = match self {
            Self::Directory(dir) => Box::new(open_directory(dir)?),
            Self::Store(settings) => Box::new(Store::take_stopped(settings).map_err(Error::from)?),
        };
        let result = read(&*storage);
        // If this fails, the next start only takes longer.
        let _ = storage.close();
        result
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
