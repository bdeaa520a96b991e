//! Remembers the file, variables and flags from which a configuration was read, so that the server
//! can reload it while it runs.
//!
//! A `Stamp` shows cheaply whether any of the files has changed. `Digests` then show which settings
//! differ, without keeping their secret values.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use sha2::{Digest as _, Sha256};

use super::{
    ClusterConfig, Config, ConfigError, Fault,
    layers::{Layers, read_text},
    table,
};

/// The ends of the keys whose files are read again by those who use them.
const READ_AGAIN: [&str; 2] = [".secret_file", ".signing_secret_file"];

/// The file, variables and flags of a node. Only files can change.
#[derive(Clone)]
pub struct Source {
    file: Option<PathBuf>,
    env: Arc<[(String, String)]>,
    flags: Vec<(String, String)>,
    /// Without `file`, the settings always name the same files.
    fixed_files: Arc<OnceLock<Vec<PathBuf>>>,
}

/// A configuration, with what is needed to tell it from a later one.
pub struct Loaded {
    /// The settings.
    pub config: Config,
    /// Those of a node with a store.
    pub cluster: Option<ClusterConfig>,
    /// A digest of each value that is not the default.
    pub digests: Digests,
    /// The files, just before they were read.
    pub stamp: Stamp,
}

/// For each key a digest of its value, and of the content of the file that it names.
#[derive(Clone, Default)]
pub struct Digests(BTreeMap<String, [u8; 32]>);

/// Differs after a file was written, replaced or removed, or a link to it was turned.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Stamp(Vec<Option<OfFile>>);

/// Device, inode, length, and the times of the last changes.
type OfFile = (u64, u64, u64, [i64; 4]);

impl Source {
    /// The arguments are those of [`Config::load_with_store`].
    pub fn new(
        file: Option<PathBuf>,
        env: impl Iterator<Item = (String, String)>,
        flags: Vec<(String, String)>,
    ) -> Self {
        Self { file, env: env.collect(), flags, fixed_files: Arc::default() }
    }

    /// Reads and checks all settings for the first time. Blocks.
    ///
    /// # Errors
    /// All errors at once.
    pub fn load(&self) -> Result<Loaded, ConfigError> {
        let stamp = self.stamp();
        Self::read(self.layers(), stamp)
    }

    /// As [`Source::load`], for later times.
    ///
    /// # Errors
    /// Also if a file is a pipe or a device, which would give nothing or never end.
    pub fn load_again(&self) -> Result<Loaded, ConfigError> {
        if let Some(file) = self.files().iter().find(|file| is_special(file)) {
            let problem = "not a regular file, so it can be read only at startup".into();
            return Err(ConfigError(vec![Fault::of_source(file.display().to_string(), problem)]));
        }
        self.load()
    }

    /// The state of all files now. Blocks.
    pub fn stamp(&self) -> Stamp {
        match self.file {
            Some(_) => Stamp::of(self.files()),
            None => Stamp::of(self.fixed_files.get_or_init(|| self.files())),
        }
    }

    fn read(mut layers: Layers, stamp: Stamp) -> Result<Loaded, ConfigError> {
        let digests = Digests::of(&layers);
        let (config, cluster) = Config::read_with_store(&mut layers);
        let warnings = layers.finish()?;
        Ok(Loaded { config: Config { warnings, ..config }, cluster, digests, stamp })
    }

    fn layers(&self) -> Layers {
        Layers::collect(self.file.as_deref(), self.env.iter().cloned(), &self.flags)
    }

    /// The file of the settings, and those that it names.
    fn files(&self) -> Vec<PathBuf> {
        let mut files = Vec::from_iter(self.file.clone());
        if !files.iter().any(|file| is_special(file)) {
            let layers = self.layers();
            let named = layers.given().filter(|(key, _)| key.ends_with("_file"));
            files.extend(named.map(|(_, path)| path.into()));
        }
        files
    }
}

impl Digests {
    fn of(layers: &Layers) -> Self {
        let is_default =
            |key: &str, text: &str| table::find(key).is_some_and(|it| it.default == text);
        let given = layers.given().filter(|(key, text)| !is_default(key, text));
        let digest = |(key, text): (&str, &str)| {
            let mut digest = Sha256::new().chain_update(text);
            let counts = key.ends_with("_file") && !READ_AGAIN.iter().any(|it| key.ends_with(it));
            if counts && !is_special(Path::new(text)) {
                digest.update(read_text(Path::new(text)).unwrap_or_default());
            }
            (key.to_owned(), digest.finalize().into())
        };
        Self(given.map(digest).collect())
    }

    /// The keys whose values differ.
    pub fn differing(&self, other: &Self) -> BTreeSet<String> {
        let keys = self.0.keys().chain(other.0.keys());
        keys.filter(|key| self.0.get(*key) != other.0.get(*key)).cloned().collect()
    }

    /// Takes the value of a key from `other`.
    pub fn take(&mut self, key: &str, other: &Self) {
        self.0.remove(key);
        self.0.extend(other.0.get(key).map(|digest| (key.to_owned(), *digest)));
    }
}

impl Stamp {
    /// The state of these files now. Blocks.
    pub fn of(files: impl IntoIterator<Item = impl AsRef<Path>>) -> Self {
        let of_file = |file: &Path| {
            let it = fs::metadata(file).ok().filter(fs::Metadata::is_file)?;
            let times = [it.mtime(), it.mtime_nsec(), it.ctime(), it.ctime_nsec()];
            Some((it.dev(), it.ino(), it.len(), times))
        };
        Self(files.into_iter().map(|file| of_file(file.as_ref())).collect())
    }
}

fn is_special(file: &Path) -> bool {
    fs::metadata(file).is_ok_and(|it| !it.is_file() && !it.is_dir())
}
