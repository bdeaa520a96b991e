//! How a participant is reached, and the adapter that its address asks for.

use std::{path::PathBuf, sync::Arc, time::Duration};

use handfast_core::id::Cluster;

use crate::{
    Claimant, Participant, Secret, ServiceSettings, Start, http, mysql, postgres, service,
};

/// How to reach a participant, and how much of it to use.
#[derive(Clone)]
pub struct Settings {
    /// The resource's name, for messages.
    pub name: String,
    /// `postgres://`, `mysql://`, `mariadb://`, `http://`, `https://`, `service+http://` or
    /// `service+https://`; a password in it is taken out before the address is shown anywhere.
    pub url: String,
    /// The password, or for HTTP the bearer token; wins over one in the address.
    pub secret: Option<Secret>,
    /// PEM file of the authorities to trust, instead of the public ones.
    pub ca_file: Option<PathBuf>,
    /// Whether to use TLS where the address leaves it open: databases.
    pub tls: TlsMode,
    /// Most connections at once.
    pub connections_max: usize,
    /// Most time to make a connection.
    pub connect_timeout: Duration,
    /// Most time of one statement, where the branch says nothing.
    pub statement_timeout: Duration,
    /// Most time to wait for one lock, where the branch says nothing.
    pub lock_timeout: Duration,
    /// Databases: the table in which every branch leaves its mark; made if missing.
    pub marker_table: String,
    /// Settings of services alone.
    pub service: ServiceSettings,
    /// The cluster of this node; branches of others are never touched.
    pub cluster: Cluster,
    /// This start of the node.
    pub start: Start,
}

/// Whether a database connection is encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsMode {
    /// Never.
    Off,
    /// Always, with the server's certificate verified against its name.
    Verify,
    /// Always, with the server's certificate verified against `ca_file`, whatever names it has.
    VerifyCa,
}

/// As [`open_as`], for a process with one node: all adapters that are made so claim as one.
///
/// # Errors
/// What is wrong with the settings, without secrets.
pub fn open(settings: Settings) -> Result<Arc<dyn Participant>, String> {
    open_as(settings, Claimant::of_process())
}

/// Makes the adapter that the address asks for, for one node. Does not connect yet.
///
/// The program need not install a provider for rustls. The driver for MariaDB and MySQL takes only
/// that of the process, so TLS to these installs `ring` if the process has none by then.
///
/// # Errors
/// What is wrong with the settings, without secrets.
pub fn open_as(settings: Settings, claimant: &Claimant) -> Result<Arc<dyn Participant>, String> {
    let name = settings.name.clone();
    let opened = match settings.url.split("://").next().unwrap_or_default() {
        "postgres" | "postgresql" => postgres::open(settings),
        "mysql" | "mariadb" => mysql::open(settings),
        "http" | "https" => http::open(settings, claimant),
        "service+http" | "service+https" => service::open(settings),
        other => Err(format!("unknown scheme `{other}`")),
    };
    opened.map_err(|why| format!("resource `{name}`: {why}"))
}
