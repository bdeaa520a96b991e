//! What a program says about its node.

use std::{collections::BTreeMap, env, fmt, path::PathBuf, sync::Arc};

use handfast_node::{Config, Participants, StartError, config::ConfigError};
use handfast_participants::Participant;
use handfast_storage::{Directory, Memory, Storage};

use crate::Error;

/// The settings of a node. They are checked when it is opened.
#[must_use]
pub struct Settings {
    source: Source,
    values: BTreeMap<String, String>,
    participants: Participants,
    pub(crate) edition: Option<u16>,
}

/// It leaves out the values, because addresses may hold passwords.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut settings = f.debug_struct("Settings");
        settings.field("keys", &self.values.keys()).finish_non_exhaustive()
    }
}

/// Where the data is.
enum Source {
    /// In this directory, which may have a name that is not text.
    Directory(PathBuf),
    Memory,
    /// Where this file of settings says.
    File(PathBuf),
    Storage(Arc<dyn Storage>),
}

impl Settings {
    /// A node on a data directory, which is created if it is not there. `handfast serve` can use
    /// the same directory later.
    pub fn directory(path: impl Into<PathBuf>) -> Self {
        Self::of(Source::Directory(path.into()))
    }

    /// A node that stores nothing on disk. All that it knows is lost when it closes.
    pub fn in_memory() -> Self {
        Self::of(Source::Memory)
    }

    /// A node as `handfast serve --config` would start it from this TOML file. Only for such a node
    /// do the variables `HANDFAST_…` override settings.
    pub fn file(path: impl Into<PathBuf>) -> Self {
        Self::of(Source::File(path.into()))
    }

    /// A node on a storage that the program has opened. The node closes it.
    pub fn storage(storage: Arc<dyn Storage>) -> Self {
        Self::of(Source::Storage(storage))
    }

    fn of(source: Source) -> Self {
        Self { source, values: BTreeMap::new(), participants: Vec::new(), edition: None }
    }

    /// Has no effect: the only edition is 2027, which is the default. Any other is refused.
    pub fn edition(mut self, year: u16) -> Self {
        self.edition = Some(year);
        self
    }

    /// Adds a database, shard or service by its address: `resources.<name>.url`.
    pub fn resource(self, name: &str, url: impl Into<String>) -> Self {
        self.set(format!("resources.{name}.url"), url.into())
    }

    /// Adds a resource that the program implements itself. Add it at every opening, because
    /// unfinished transactions may need it.
    pub fn participant(mut self, name: impl Into<String>, it: Arc<dyn Participant>) -> Self {
        self.participants.push((name.into(), it));
        self
    }

    /// Lets a test skip time with [`Handfast::advance_clock`](crate::Handfast::advance_clock).
    pub fn test_clock(self) -> Self {
        self.set("test_clock", true)
    }

    /// Sets any setting of `docs/settings.md`, such as `transaction.timeout_ms`. It overrides the
    /// file, the variables, and an earlier value.
    pub fn set(mut self, key: impl Into<String>, value: impl ToString) -> Self {
        self.values.insert(key.into(), value.to_string());
        self
    }

    /// Whether `resources.NAME.outbox` is set.
    pub(crate) fn reads_outbox(&self) -> bool {
        self.values.iter().any(|(key, value)| key.ends_with(".outbox") && value == "true")
    }

    /// Checks the settings, and opens the storage. Blocks.
    pub(crate) fn open(self) -> Result<(Config, Arc<dyn Storage>, Participants), Error> {
        let mut config = self.config()?;
        if let Source::Directory(path) = &self.source
            && !self.values.contains_key("data_dir")
        {
            config.data_dir.clone_from(path);
        }
        let cluster = config.cluster.clone();
        let storage: Arc<dyn Storage> = match self.source {
            Source::Directory(_) | Source::File(_) => {
                Arc::new(Directory::open(&config.data_dir, cluster).map_err(StartError::from)?)
            }
            Source::Memory => Arc::new(cluster.map_or_else(Memory::new, Memory::of_cluster).open()),
            Source::Storage(storage) => storage,
        };
        Ok((config, storage, self.participants))
    }

    fn config(&self) -> Result<Config, ConfigError> {
        let file = match &self.source {
            Source::File(path) => Some(path.as_path()),
            _ => None,
        };
        // A test must not get the resources of the shell in which it runs. Secrets still come from
        // the variables that settings name.
        let is_named = |name: &String| {
            self.values.iter().any(|(key, value)| key.ends_with("_env") && value == name)
        };
        let variables = env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
            .filter(|(name, _)| file.is_some() || !name.starts_with("HANDFAST_") || is_named(name));
        let values: Vec<_> = self.values.clone().into_iter().collect();
        Config::load(file, variables, &values).map_err(|mut error| {
            for fault in error.0.iter_mut().filter(|fault| self.values.contains_key(&fault.key)) {
                fault.origin = "set by the program".into();
            }
            error
        })
    }
}
