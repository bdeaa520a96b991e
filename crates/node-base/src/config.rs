//! The configuration of a node. Flags override variables, variables override the file, and the file
//! overrides the defaults.
//!
//! [`table`] lists the settings. [`Config::load`] collects all errors before it fails, so that they
//! can be corrected together.

pub mod table;

pub mod spelling;
pub mod subscription_store;

mod check;
mod cluster;
mod hidden;
mod layers;
mod named;
mod oidc;
mod proxy;
mod role;
mod scope;
mod secrets;
mod source;
mod subscriptions;
mod traces;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use handfast_core::id::Cluster;
use handfast_participants::{Settings, Start};

use self::layers::Layers;

pub use self::{
    check::{Checked, Remark, Unusable},
    cluster::{ClusterConfig, StoreConfig},
    hidden::Hidden,
    named::{BranchContent, BranchContent as Speaks, Resource, Token},
    oidc::{ClientAuth, Grant, Oidc},
    role::Role,
    scope::Scope,
    secrets::warn_if_open,
    source::{Digests, Loaded, Source, Stamp},
    subscriptions::{Action, Subscription},
    traces::Traces,
};

const OUTBOX_RETENTION_MS_MIN: u64 = 60_000;

/// The shortest time for which the answer to an idempotency key can be kept.
pub const KEYS_RETAIN_MS_MIN: u64 = 1_000;

/// The resource of workers that exists without settings, unless a configured one has its name.
pub const WORKERS: &str = "workers";
/// The address of a resource of workers.
pub(crate) const WORKER_URL: &str = "worker:";
/// The default of `lease_ms`.
pub const LEASE_MS: u64 = 10_000;

/// All settings, checked.
#[derive(Clone, Debug)]
pub struct Config {
    /// The directory of the log.
    pub data_dir: PathBuf,
    /// The address on which the API listens.
    pub listen: SocketAddr,
    /// Whether to listen on addresses other than loopback without tokens.
    pub allow_remote_without_auth: bool,
    /// The name of the cluster, which marks its branches; read from the data directory if absent.
    pub cluster: Option<Cluster>,
    /// The time between two searches for prepared branches of this cluster.
    pub recovery_interval_ms: u64,
    /// The maximum number of open transactions.
    pub open_max: usize,
    /// The maximum number of open transactions that wait or have waited. They do not count
    /// against `open_max`.
    pub waiting_max: usize,
    /// Whether callers may move the clock of transactions forward.
    pub test_clock: bool,
    /// How long a finished transaction is kept.
    pub retention_ms: u64,
    /// How long the answer to a request with an idempotency key is kept, at most and by default.
    pub keys_retention_ms: u64,
    /// How long a stopping node waits for running requests.
    pub stop_grace_ms: u64,
    /// The 2F shards that are acceptors of Paxos commit; empty for the default.
    pub paxos_acceptors: Vec<String>,
    /// The timeout of a transaction if the request has none.
    pub timeout_ms: u64,
    /// The maximum timeout that a request can set.
    pub timeout_ms_max: u64,
    /// Limits for requests.
    pub limits: Limits,
    /// The format of log lines.
    pub log_format: LogFormat,
    /// The lowest level that is written.
    pub log_level: tracing::Level,
    /// Where spans go; `None` if tracing is off.
    pub traces: Option<Traces>,
    /// The certificate and key of the listener. Without them, it uses plain HTTP.
    pub tls: Option<TlsFiles>,
    /// The tokens for the API. Without them and `oidc`, everybody who reaches the API can use it.
    pub tokens: Vec<Token>,
    /// The scopes of the tokens that have one, by their names.
    pub scopes: BTreeMap<String, Scope>,
    /// The names of the tokens that see only states and names.
    pub without_payloads: BTreeSet<String>,
    /// Single sign-on: the first issuer. [`Oidc::each`] gives all.
    pub oidc: Option<Oidc>,
    /// The resources.
    pub resources: Vec<Resource>,
    /// The subscriptions.
    pub subscriptions: Vec<Subscription>,
    /// How often one source and type may occur along a chain of causes; 0 for no limit.
    pub loops_repeats_max: u32,
    /// Warnings about settings that work, but may not be intended. They are written once log output
    /// has started.
    pub warnings: Vec<String>,
}

/// Limits for requests.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The maximum length of a body.
    pub body_bytes_max: usize,
    /// The memory for the bodies and responses of all requests together.
    pub memory_bytes_max: usize,
    /// The maximum number of branches in a transaction.
    pub branches_max: usize,
    /// The maximum number of statements or key operations in a branch.
    pub statements_max: usize,
    /// The maximum number of parameters of a statement.
    pub params_max: usize,
    /// The maximum length of a statement's text, and of a call's body.
    pub text_bytes_max: usize,
    /// The maximum length of a gid or branch name.
    pub name_bytes_max: usize,
    /// The maximum number of transactions on a page.
    pub list_limit_max: u32,
    /// The maximum time for which a request waits for an outcome.
    pub wait_ms_max: u64,
    /// The maximum number of requests at the same time.
    pub requests_max: usize,
    /// The maximum number of connections at the same time.
    pub connections_max: usize,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// Text on a terminal, JSON otherwise.
    #[default]
    Auto,
    /// Text, for people.
    Text,
    /// JSON, for programs.
    Json,
}

/// A certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// PEM file of the certificate and its chain.
    pub cert: PathBuf,
    /// PEM file of the private key.
    pub key: PathBuf,
}

/// All errors of a configuration.
#[derive(Debug, thiserror::Error)]
pub struct ConfigError(pub Vec<Fault>);

/// An error of a configuration.
#[derive(Debug, PartialEq, Eq)]
pub struct Fault {
    /// The key or file with the error.
    pub key: String,
    /// The given value; absent if there is none, or if it may contain a secret.
    pub value: Option<String>,
    /// Where the value came from.
    pub origin: String,
    /// What is wrong.
    pub problem: String,
    /// The allowed values; empty if they are not the problem.
    pub allowed: String,
}

impl Fault {
    fn of_source(place: String, problem: String) -> Self {
        Self { key: place, value: None, origin: String::new(), problem, allowed: String::new() }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.0.len();
        write!(f, "the configuration has {count} error{}", if count == 1 { "" } else { "s" })?;
        self.0.iter().try_for_each(|fault| write!(f, "\n  {fault}"))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.key)?;
        if let Some(value) = &self.value {
            write!(f, " = {value:?}")?;
        }
        if !self.origin.is_empty() {
            write!(f, " ({})", self.origin)?;
        }
        write!(f, ": {}", self.problem)?;
        if !self.allowed.is_empty() {
            write!(f, "; allowed: {}", self.allowed)?;
        }
        Ok(())
    }
}

impl Config {
    /// Reads and checks all settings, and the secrets that they name. Those of a store are refused:
    /// see [`Config::load_with_store`].
    ///
    /// # Errors
    /// All errors at once. Nothing has been started.
    pub fn load(
        file: Option<&Path>,
        env: impl Iterator<Item = (String, String)>,
        flags: &[(String, String)],
    ) -> Result<Self, ConfigError> {
        let mut layers = Layers::collect(file, env, flags);
        let config = Self::read(&mut layers);
        config.check_together(&mut layers);
        cluster::refuse(&mut layers, "this program cannot be a node of a cluster");
        layers.finish().map(|warnings| Self { warnings, ..config })
    }

    /// The settings for the adapters of all resources.
    pub fn resources(&self, cluster: &Cluster, start: Start) -> Vec<Settings> {
        self.resources.iter().map(|resource| resource.settings(cluster, start)).collect()
    }

    fn read(from: &mut Layers) -> Self {
        // Its errors are reported even if nothing uses it yet.
        proxy::read(from);
        let tokens = from.names("auth.tokens.");
        let resources = from.names("resources.");
        let mut config = Self {
            data_dir: from.text("data_dir").unwrap_or_default().into(),
            listen: from.parsed("listen", address).0,
            allow_remote_without_auth: from.switch("allow_remote_without_auth"),
            cluster: from.parsed("cluster", |text| Cluster::new(text).map(Some)),
            recovery_interval_ms: from.number("recovery_interval_ms"),
            open_max: count(from, "open_max"),
            waiting_max: count(from, "waiting_max"),
            test_clock: from.switch("test_clock"),
            retention_ms: from.number("retention_ms"),
            keys_retention_ms: from.number("keys.retention_ms"),
            loops_repeats_max: from.number("loops.repeats_max").try_into().unwrap_or_default(),
            stop_grace_ms: from.number("stop_grace_ms"),
            paxos_acceptors: from.parsed("paxos_acceptors", acceptors),
            timeout_ms: from.number("transaction.timeout_ms"),
            timeout_ms_max: from.number("transaction.timeout_ms_max"),
            limits: Limits::read(from),
            log_format: match from.choice("log.format").as_deref() {
                Some("text") => LogFormat::Text,
                Some("json") => LogFormat::Json,
                _ => LogFormat::Auto,
            },
            log_level: from
                .choice("log.level")
                .and_then(|word| word.parse().ok())
                .unwrap_or(tracing::Level::INFO),
            traces: Traces::read(from),
            tls: TlsFiles::read(from, "tls.cert_file", "tls.key_file"),
            tokens: tokens.iter().filter_map(|name| Token::read(from, name)).collect(),
            resources: resources.iter().map(|name| Resource::read(from, name)).collect(),
            scopes: BTreeMap::new(),
            without_payloads: BTreeSet::new(),
            oidc: None,
            subscriptions: Vec::new(),
            warnings: Vec::new(),
        };
        let grants = tokens.into_iter().filter_map(|name| config.read_rights(from, name)).collect();
        config.oidc = Oidc::read(from, grants);
        config.subscriptions = subscriptions::read(from, &config.resources);
        config
    }

    /// Reads what limits a token. Returns its rights if they are also for those who sign on.
    fn read_rights(&mut self, from: &mut Layers, name: String) -> Option<(String, Grant)> {
        let key = |field: &str| format!("auth.tokens.{name}.{field}");
        let scope = Scope::read(from, &name, &self.resources);
        self.scopes.extend((!scope.is_all()).then(|| (name.clone(), scope.clone())));
        let role = Role::parse(&from.text(&key("role"))?)?;
        let sees_payloads = from.switch(&key("payloads"));
        if !sees_payloads {
            self.without_payloads.insert(name.clone());
            if role > Role::Read {
                let why = "only for the role `read`: a token that runs statements reads any data";
                from.fault(&key("payloads"), why);
            }
        }
        let values = from.parsed(&key("oidc_values"), scope::list);
        let is_given = from.is_given(&key("oidc_values"));
        is_given.then_some((name, Grant { values, role, scope, sees_payloads }))
    }

    /// Whether every request needs a token.
    pub fn needs_tokens(&self) -> bool {
        !self.tokens.is_empty() || self.oidc.is_some()
    }

    fn check_together(&self, layers: &mut Layers) {
        if self.timeout_ms > self.timeout_ms_max {
            layers.fault("transaction.timeout_ms", "more than `transaction.timeout_ms_max`");
        }
        if self.retention_ms < OUTBOX_RETENTION_MS_MIN && self.resources.iter().any(|it| it.outbox)
        {
            let why = "an outbox table needs at least a minute, because older rows are not taken";
            layers.fault("retention_ms", why);
        }
        let is_shard = |name: &String| {
            self.resources.iter().any(|one| one.name == *name && one.speaks == BranchContent::Keys)
        };
        if let Some(other) = self.paxos_acceptors.iter().find(|name| !is_shard(name)) {
            layers
                .fault("paxos_acceptors", format!("{other:?} is not a shard among the resources"));
        }
        for (at, token) in self.tokens.iter().enumerate() {
            let same = self.tokens[..at].iter().find(|other| other.digest == token.digest);
            let Some(Token { name: first, .. }) = same else { continue };
            let name = &token.name;
            let limits = |name| (self.scopes.get(name), self.without_payloads.contains(name));
            if limits(name) != limits(first) {
                let why = format!("the same token as `auth.tokens.{first}`, with another scope");
                layers.fault(&format!("auth.tokens.{name}.token_file"), why);
            }
            layers.warn(format!(
                "`auth.tokens.{name}` is the same token as `auth.tokens.{first}`: a caller that \
                 sends it gets the lower of their roles"
            ));
        }
        scope::warn_of_overlaps(&self.scopes, layers);
        let remote = !self.listen.ip().is_loopback();
        let is_open = layers.names("auth.tokens.").is_empty() && self.oidc.is_none();
        if remote && is_open && !self.allow_remote_without_auth {
            layers.fault(
                "listen",
                "not a loopback address, and there are no tokens: configure `auth.tokens`, or set \
                 `allow_remote_without_auth` to let everybody in",
            );
        }
        let allows_plain_text = layers.switch("allow_remote_without_tls");
        if remote && !is_open && !layers.is_given("tls.cert_file") && !allows_plain_text {
            layers.fault(
                "listen",
                "not a loopback address, so tokens would cross the network in plain text: set \
                 `tls.cert_file` and `tls.key_file`; or `allow_remote_without_tls`, if a mesh or \
                 a proxy encrypts the traffic",
            );
        }
    }
}

impl Limits {
    fn read(from: &mut Layers) -> Self {
        Self {
            body_bytes_max: count(from, "limits.body_bytes_max"),
            memory_bytes_max: count(from, "limits.memory_bytes_max"),
            branches_max: count(from, "limits.branches_max"),
            statements_max: count(from, "limits.statements_max"),
            params_max: count(from, "limits.params_max"),
            text_bytes_max: count(from, "limits.text_bytes_max"),
            name_bytes_max: count(from, "limits.name_bytes_max"),
            list_limit_max: u32::try_from(from.number("limits.list_limit_max"))
                .expect("its range in the table fits"),
            wait_ms_max: from.number("limits.wait_ms_max"),
            requests_max: count(from, "limits.requests_max"),
            connections_max: count(from, "limits.connections_max"),
        }
    }
}

impl TlsFiles {
    /// Both files, or none.
    fn read(from: &mut Layers, cert_key: &str, key_key: &str) -> Option<Self> {
        match (from.text(cert_key), from.text(key_key)) {
            (Some(cert), Some(key)) => {
                secrets::look_at(from, key_key);
                Some(Self { cert: cert.into(), key: key.into() })
            }
            (None, None) => None,
            (Some(_), None) => {
                from.fault(cert_key, format!("given without `{key_key}`"));
                None
            }
            (None, Some(_)) => {
                from.fault(key_key, format!("given without `{cert_key}`"));
                None
            }
        }
    }
}

/// A socket address with a default. The default is never used: it only replaces a wrong value,
/// which is an error anyway.
struct Address(SocketAddr);

impl Default for Address {
    fn default() -> Self {
        Self((Ipv4Addr::LOCALHOST, 0).into())
    }
}

fn address(text: &str) -> Result<Address, &'static str> {
    let text = match text.strip_prefix("localhost:") {
        Some(port) => &format!("127.0.0.1:{port}"),
        None => text,
    };
    text.parse().map(Address).map_err(|_| "not an address with a port, such as 127.0.0.1:7400")
}

/// The maximum number of acceptors besides the node. With more, each commit costs more than it
/// gains.
const ACCEPTORS_MAX: usize = 8;

fn acceptors(text: &str) -> Result<Vec<String>, &'static str> {
    let names: Vec<String> = text.split(',').map(|name| name.trim().to_owned()).collect();
    let different: BTreeSet<&String> = names.iter().collect();
    match names.len() {
        count if count != different.len() => Err("a name stands twice"),
        count if count % 2 == 1 => Err("an odd number: with the node there would be no majority"),
        count if count > ACCEPTORS_MAX => Err("too many"),
        _ => Ok(names),
    }
}

fn count(from: &mut Layers, key: &str) -> usize {
    usize::try_from(from.number(key)).expect("ranges in the table fit every machine we run on")
}
