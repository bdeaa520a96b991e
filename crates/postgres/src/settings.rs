//! How a node reaches its store.

use std::{fmt, path::PathBuf, time::Duration};

use handfast_core::id::Cluster;
use handfast_participants::{Secret, TlsMode};

/// The settings of a store. Begin with [`StoreSettings::new`].
#[derive(Clone)]
pub struct StoreSettings {
    /// `postgres://user@host:port/database`. Of several hosts, the primary is used.
    pub url: String,
    /// The password, unless the address has it.
    pub secret: Option<Secret>,
    /// The authorities that the server's certificate is checked against; public ones if absent.
    pub ca_file: Option<PathBuf>,
    /// Whether connections are encrypted. If absent, they are unless all hosts are this machine.
    pub tls: Option<TlsMode>,
    /// The schema of the tables: 1 to 63 lower-case ASCII letters, digits and `_`.
    pub schema: String,
    /// The cluster that the store must belong to. If absent, any; a new store gets a random name.
    pub cluster: Option<Cluster>,
    /// Whether to accept a store without a synchronous standby.
    pub accept_unreplicated: bool,
    /// Whether the operator has declared that the storage below PostgreSQL replicates each commit.
    pub has_replicated_storage: bool,
    /// How long an owner may be silent before a standby takes over.
    pub takeover_after: Duration,
    /// The key that encrypts the keys of subjects. It is kept outside the store.
    pub subjects_key: Option<Secret>,
    /// The key before it, while that is being replaced.
    pub old_subjects_key: Option<Secret>,
}

impl StoreSettings {
    /// The defaults, for the store at this address.
    pub fn new(url: impl Into<String>) -> Self {
        Self {
            url: url.into(),
            secret: None,
            ca_file: None,
            tls: None,
            schema: "handfast".into(),
            cluster: None,
            accept_unreplicated: false,
            has_replicated_storage: false,
            takeover_after: Duration::from_millis(1_500),
            subjects_key: None,
            old_subjects_key: None,
        }
    }
}

/// Without the address, which may have a password.
impl fmt::Debug for StoreSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (f.debug_struct("StoreSettings"))
            .field("schema", &self.schema)
            .field("cluster", &self.cluster)
            .field("accept_unreplicated", &self.accept_unreplicated)
            .field("takeover_after", &self.takeover_after)
            .finish_non_exhaustive()
    }
}
