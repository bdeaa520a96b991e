//! Reads and validates the settings of a node in a cluster: the database that holds the cluster's
//! state (its store), and how other nodes reach this one.
//!
//! They are not fields of [`Config`], which programs may build field by field.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use handfast_core::id::Cluster;
use handfast_participants::{Secret, TlsMode};

use super::{Config, ConfigError, Hidden, layers::Layers, named, secrets, table::SETTINGS};

const NAME_BYTES_MAX: usize = 255;

/// The settings of a node that has a store instead of a data directory.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// The store.
    pub store: StoreConfig,
    /// The address at which other nodes reach this one, without a `/` at its end.
    pub advertise: Option<String>,
    /// The name of this node, for people.
    pub node_name: Option<String>,
    /// The certificate authorities to trust for other nodes, instead of the public ones.
    pub ca_file: Option<PathBuf>,
}

/// The settings of a store.
#[derive(Clone, Debug)]
pub struct StoreConfig {
    /// The address.
    pub url: Hidden,
    /// The password.
    pub secret: Option<Secret>,
    /// The certificate authorities to trust, instead of the public ones.
    pub ca_file: Option<PathBuf>,
    /// Whether connections are encrypted.
    pub tls: TlsMode,
    /// The schema that holds the tables.
    pub schema: String,
    /// The name that the cluster must have.
    pub cluster: Option<Cluster>,
    /// Whether a store without a synchronous standby is accepted.
    pub accept_unreplicated: bool,
    /// Whether the operator has declared that the storage below PostgreSQL replicates each commit.
    pub has_replicated_storage: bool,
    /// How long an owner may be silent before a standby takes over.
    pub takeover_after: Duration,
    /// The key that encrypts the keys of subjects.
    pub subjects_key: Option<Hidden>,
    /// The key that `subjects_key` replaces.
    pub old_subjects_key: Option<Hidden>,
}

impl Config {
    /// As [`Config::load`], for a node that may have a store. If it has one, `data_dir` means
    /// nothing.
    ///
    /// # Errors
    /// All errors at once. Nothing has been started.
    pub fn load_with_store(
        file: Option<&Path>,
        env: impl Iterator<Item = (String, String)>,
        flags: &[(String, String)],
    ) -> Result<(Self, Option<ClusterConfig>), ConfigError> {
        let mut layers = Layers::collect(file, env, flags);
        let (config, cluster) = Self::read_with_store(&mut layers);
        layers.finish().map(|warnings| (Self { warnings, ..config }, cluster))
    }

    pub(super) fn read_with_store(layers: &mut Layers) -> (Self, Option<ClusterConfig>) {
        let config = Self::read(layers);
        config.check_together(layers);
        let cluster = ClusterConfig::read(layers, &config);
        (config, cluster)
    }
}

impl ClusterConfig {
    pub(super) fn read(from: &mut Layers, config: &Config) -> Option<Self> {
        if !from.is_given("store.url") {
            // A file that cannot be read may have it.
            if from.faults().iter().all(|fault| !fault.origin.is_empty()) {
                refuse(from, "given without `store.url`");
            }
            return None;
        }
        if from.is_given("data_dir") {
            let problem = "given together with `store.url`: a node with a store keeps nothing on \
                           its disk. To move a data directory into a store, see \
                           docs/how-to/cluster.md";
            from.fault("data_dir", problem);
        }
        Some(Self {
            store: StoreConfig::read(from, config.cluster.clone()),
            advertise: from.parsed("advertise", advertised),
            node_name: from.parsed("node_name", node_name),
            ca_file: from.text("tls.ca_file").map(PathBuf::from),
        })
    }
}

/// Records an error for each given setting that only a node with a store has. Otherwise a node that
/// was meant for a cluster could run alone, on an empty directory.
pub(super) fn refuse(from: &mut Layers, problem: &str) {
    let is_ours = |key: &&str| {
        key.starts_with("store.") || ["advertise", "node_name", "tls.ca_file"].contains(key)
    };
    for key in SETTINGS.iter().map(|setting| setting.key).filter(is_ours) {
        if from.is_given(key) {
            from.fault(key, problem);
        }
    }
}

impl StoreConfig {
    /// Reads the settings of the store alone, for commands that run no node. The secrets of
    /// resources and tokens need not be there.
    ///
    /// # Errors
    /// All errors at once, such as that no store is given.
    pub fn load(
        file: Option<&Path>,
        env: impl Iterator<Item = (String, String)>,
        flags: &[(String, String)],
    ) -> Result<Self, ConfigError> {
        let mut layers = Layers::collect(file, env, flags);
        let cluster = layers.parsed("cluster", |text| Cluster::new(text).map(Some));
        let store = Self::read(&mut layers, cluster);
        layers.finish().map(|_| store)
    }

    fn read(from: &mut Layers, cluster: Option<Cluster>) -> Self {
        let url = from.text("store.url").unwrap_or_default();
        if url.is_empty() {
            from.fault("store.url", "required");
        } else if !matches!(url.split_once("://"), Some(("postgres" | "postgresql", _))) {
            from.fault("store.url", "not a PostgreSQL address");
        } else if let Some(why) = named::misread(&url) {
            from.fault("store.url", why);
        }
        let durability = from.choice("store.durability");
        let has_replicated_storage = durability.as_deref() == Some("replicated_storage");
        Self {
            secret: secrets::read(from, "store.secret_file", "store.secret_env"),
            ca_file: from.text("store.ca_file").map(PathBuf::from),
            tls: named::tls_mode(from, "store.tls", &url),
            schema: from.text("store.schema").unwrap_or_default(),
            cluster,
            accept_unreplicated: has_replicated_storage || durability.as_deref() == Some("single"),
            has_replicated_storage,
            takeover_after: Duration::from_millis(from.number("store.takeover_after_ms")),
            subjects_key: key(from, "store.subjects_key"),
            old_subjects_key: key(from, "store.old_subjects_key"),
            url: Hidden::new(url),
        }
    }
}

fn key(from: &mut Layers, name: &str) -> Option<Hidden> {
    let file_key = format!("{name}_file");
    let secret = secrets::read(from, &file_key, &format!("{name}_env"))?;
    secret.read().map_err(|why| from.fault(&file_key, why)).ok().map(Hidden::new)
}

fn advertised(text: &str) -> Result<Option<String>, &'static str> {
    let wrong = "not an address such as https://node1.internal:7400";
    let uri: http::Uri = text.parse().map_err(|_| wrong)?;
    let (Some(scheme @ ("http" | "https")), Some(authority)) = (uri.scheme_str(), uri.authority())
    else {
        return Err(wrong);
    };
    if authority.as_str().contains('@') || uri.path() != "/" || uri.query().is_some() {
        return Err("it has more than a scheme, a host and a port");
    }
    if ["", "0.0.0.0", "[::]"].contains(&authority.host()) || authority.port_u16() == Some(0) {
        return Err("no other node can connect to it");
    }
    Ok(Some(format!("{scheme}://{authority}")))
}

fn node_name(text: &str) -> Result<Option<String>, &'static str> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_graphic());
    match is_plain && (1..=NAME_BYTES_MAX).contains(&text.len()) {
        true => Ok(Some(text.into())),
        false => Err("not a name"),
    }
}
