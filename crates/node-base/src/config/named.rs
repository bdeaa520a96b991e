//! Reads and validates the settings whose names the user chooses: API tokens (`auth.tokens.NAME`)
//! and resources (`resources.NAME`).
//!
//! A resource is a database, shard, service or broker that transactions use, and the scheme of its
//! address decides which other settings apply. Mistakes that would be unsafe, such as a short token
//! or an unescaped password, are refused when the configuration is loaded.

mod brokers;
mod services;

use std::{net::IpAddr, path::PathBuf, time::Duration};

use handfast_core::id::{Cluster, check_name};
use handfast_participants::{Secret, ServiceSettings, Settings, Start, TlsMode};
use handfast_wire::fence::Dialect;
use sha2::{Digest, Sha256};

use super::{Hidden, Role, TlsFiles, WORKER_URL, count, layers::Layers, secrets};

const TOKEN_CHARS_MIN: usize = 16;

/// A token for the API. Only its digest is stored.
#[derive(Clone, Debug)]
pub struct Token {
    /// The configured name, which appears in the audit trail.
    pub name: String,
    /// The role.
    pub role: Role,
    /// The SHA-256 of the token.
    pub digest: [u8; 32],
}

/// A resource.
#[derive(Clone, Debug)]
pub struct Resource {
    /// The configured name.
    pub name: String,
    /// What its branches contain.
    pub speaks: BranchContent,
    /// The address.
    pub url: Hidden,
    /// The password or bearer token.
    pub secret: Option<Secret>,
    /// The certificate authorities to trust, instead of the public ones.
    pub ca_file: Option<PathBuf>,
    /// Whether a database connection is encrypted.
    pub tls: TlsMode,
    /// The maximum number of connections at the same time.
    pub connections_max: usize,
    /// The time limit for making a connection.
    pub connect_timeout_ms: u64,
    /// The time limit for a statement, if the branch does not set one.
    pub statement_timeout_ms: u64,
    /// The time limit for a lock, if the branch does not set one.
    pub lock_timeout_ms: u64,
    /// For databases: the table for the marks of branches.
    pub marker_table: String,
    /// For databases: whether its commit may be the decision of a transaction with sessions.
    pub may_decide: bool,
    /// For databases: `true` turns leases on, and `false` leaves this database out of them.
    pub session_leases: Option<bool>,
    /// For databases: whether its outbox table is drained.
    pub outbox: bool,
    /// For databases: the token whose scope applies to the rows of its outbox table.
    pub outbox_token: Option<String>,
    /// For services: the time limit for a call.
    pub call_timeout_ms: u64,
    /// For services: the headers that are sent with every call.
    pub headers: Vec<(String, Hidden)>,
    /// For services: the secret that signs every call.
    pub signing_secret: Option<Secret>,
    /// For services: the client certificate and its key.
    pub client_tls: Option<TlsFiles>,
    /// For services: the path of the health check.
    pub health_path: Option<String>,
    /// For brokers: the destination of the replies to commands.
    pub replies: Option<String>,
    /// For services: their rate, the rules for their responses, and where tokens are fetched.
    pub calls: services::CallSettings,
}

/// What the branches of a resource contain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BranchContent {
    /// `sql`, for a database of this kind.
    Sql(Dialect),
    /// `keys`, for a shard.
    #[default]
    Keys,
    /// Calls, for a service; messages, if it [is a broker](Resource::is_broker).
    Service,
    /// `events`, for the event store of the node.
    Events,
}

impl Token {
    pub(super) fn read(from: &mut Layers, name: &str) -> Option<Self> {
        let key = |field: &str| format!("auth.tokens.{name}.{field}");
        check_user_name(from, &key("role"), name);
        let role = from.choice(&key("role")).and_then(|word| Role::parse(&word));
        if role.is_none() && from.text(&key("role")).is_none() {
            from.fault(&key("role"), "required");
        }
        let digest = from.parsed(&key("sha256"), hex_digest);
        let token = secrets::read(from, &key("token_file"), &key("token_env"));
        let token = token.and_then(|token| token.read().ok());
        let digest = match (digest, token) {
            (Some(digest), None) => digest,
            (None, Some(token)) => match unusable(&token) {
                None => Sha256::digest(token).into(),
                Some(why) => {
                    let place = [key("token_file"), key("token_env")];
                    let given = place.iter().find(|key| from.text(key).is_some())?.clone();
                    from.fault(&given, why);
                    return None;
                }
            },
            (Some(_), Some(_)) => {
                from.fault(&key("sha256"), "given together with `token_file` or `token_env`");
                return None;
            }
            (None, None) => {
                if ["sha256", "token_file", "token_env", "oidc_values"]
                    .iter()
                    .all(|f| from.text(&key(f)).is_none())
                {
                    from.fault(
                        &key("token_file"),
                        "one of `token_file`, `token_env`, `sha256` is required",
                    );
                }
                return None;
            }
        };
        Some(Self { name: name.into(), role: role?, digest })
    }
}

impl Resource {
    pub(super) fn read(from: &mut Layers, name: &str) -> Self {
        let key = |field: &str| format!("resources.{name}.{field}");
        check_user_name(from, &key("url"), name);
        let url = from.text(&key("url")).unwrap_or_default();
        if url.is_empty() {
            from.fault(&key("url"), "required");
        } else if let Some(why) = misread(&url) {
            from.fault(&key("url"), why);
        }
        let tls = tls_mode(from, &key("tls"), &url);
        let replies = from.text(&key("replies"));
        if replies.is_some() && !is_broker(&url) {
            from.fault(&key("replies"), "only a broker has this setting");
        } else if replies.as_ref().is_some_and(|to| to.len() > 256 || to.contains(char::is_control))
        {
            from.fault(&key("replies"), "longer than 256 bytes, or holds a control character");
        }
        let leases_key = key("session_leases");
        let resource = Self {
            name: name.into(),
            speaks: from.parsed(&key("url"), speaks),
            tls,
            secret: secrets::read(from, &key("secret_file"), &key("secret_env")),
            ca_file: from.text(&key("ca_file")).map(PathBuf::from),
            connections_max: count(from, &key("connections_max")),
            connect_timeout_ms: from.number(&key("connect_timeout_ms")),
            statement_timeout_ms: from.number(&key("statement_timeout_ms")),
            lock_timeout_ms: from.number(&key("lock_timeout_ms")),
            marker_table: from.text(&key("marker_table")).unwrap_or_default(),
            may_decide: from.switch(&key("may_decide")),
            session_leases: from.is_given(&leases_key).then(|| from.switch(&leases_key)),
            outbox: from.switch(&key("outbox")),
            outbox_token: from.text(&key("outbox_token")),
            call_timeout_ms: from.number(&key("call_timeout_ms")),
            headers: secrets::read_headers(from, &key("headers"), &key("headers_file")),
            signing_secret: secrets::read(
                from,
                &key("signing_secret_file"),
                &key("signing_secret_env"),
            ),
            client_tls: TlsFiles::read(from, &key("client_cert_file"), &key("client_key_file")),
            health_path: from.text(&key("health_path")),
            replies,
            calls: match url == WORKER_URL {
                true => services::read_for_workers(from, name),
                false => services::read(from, name, url.starts_with("service+")),
            },
            url: Hidden::new(url),
        };
        resource.check_database_switches(from);
        resource.check_outbox_token(from);
        if resource.is_broker() {
            brokers::check(from, &resource);
        }
        check_workers(from, name, resource.has_workers());
        resource
    }

    fn check_database_switches(&self, from: &mut Layers) {
        if self.may_decide && self.session_leases == Some(false) {
            let key = format!("resources.{}.session_leases", self.name);
            from.fault(&key, "`may_decide` needs leases; remove one of the two settings");
        }
        let has_leases = self.session_leases == Some(true);
        let switches = [
            ("may_decide", self.may_decide),
            ("session_leases", has_leases),
            ("outbox", self.outbox),
        ];
        for (field, is_set) in switches {
            if is_set && !matches!(self.speaks, BranchContent::Sql(_)) {
                let key = format!("resources.{}.{field}", self.name);
                from.fault(&key, "only PostgreSQL, MariaDB and MySQL have this setting");
            }
        }
    }

    fn check_outbox_token(&self, from: &mut Layers) {
        let Some(token) = &self.outbox_token else { return };
        let role = from.text(&format!("auth.tokens.{token}.role"));
        let why = match role.and_then(|role| Role::parse(&role)) {
            _ if !self.outbox => "it needs `outbox = true`".to_owned(),
            None => format!("there is no `auth.tokens.{token}`"),
            Some(role) if role < Role::Write => format!("`{token}` lacks the role `write`"),
            Some(_) => return,
        };
        from.fault(&format!("resources.{}.outbox_token", self.name), why);
    }

    /// Whether it is Kafka, RabbitMQ or NATS.
    pub fn is_broker(&self) -> bool {
        is_broker(self.url.expose())
    }

    /// Whether workers take its calls.
    pub fn has_workers(&self) -> bool {
        self.url.expose() == WORKER_URL
    }

    pub(super) fn settings(&self, cluster: &Cluster, start: Start) -> Settings {
        let statement_timeout_ms = match self.speaks {
            BranchContent::Service => self.call_timeout_ms,
            BranchContent::Sql(_) | BranchContent::Keys | BranchContent::Events => {
                self.statement_timeout_ms
            }
        };
        Settings {
            name: self.name.clone(),
            url: self.url.expose().into(),
            secret: self.secret.clone(),
            ca_file: self.ca_file.clone(),
            tls: self.tls,
            connections_max: self.connections_max,
            connect_timeout: Duration::from_millis(self.connect_timeout_ms),
            statement_timeout: Duration::from_millis(statement_timeout_ms),
            lock_timeout: Duration::from_millis(self.lock_timeout_ms),
            marker_table: self.marker_table.clone(),
            service: self.service(),
            cluster: cluster.clone(),
            start,
        }
    }

    fn service(&self) -> ServiceSettings {
        let header = |(name, value): &(String, Hidden)| (name.clone(), value.expose().into());
        let shown = self.client_tls.as_ref();
        ServiceSettings {
            headers: self.headers.iter().map(header).collect(),
            header_secrecy: self.calls.header_secrecy.clone(),
            signing_secret: self.signing_secret.clone(),
            certificate_file: shown.map(|files| files.cert.clone()),
            key_file: shown.map(|files| files.key.clone()),
            health_path: self.health_path.clone(),
            oauth2: self.calls.oauth2.clone(),
            responses: self.calls.responses.clone(),
            interval: self.calls.interval,
            has_default_timeout: self.calls.has_default_timeout,
            proxy: self.calls.proxy.clone(),
        }
    }
}

/// A resource of workers has only a lease, and no other resource has one.
fn check_workers(from: &mut Layers, name: &str, has_workers: bool) {
    let table = format!("resources.{name}.");
    let is_odd = |key: &str| match key.strip_prefix(&table) {
        Some("lease_ms") => !has_workers,
        // With a dot, it may be the setting of a resource with a longer name.
        Some(field) => has_workers && field != "url" && !field.contains('.'),
        None => false,
    };
    let odd = Vec::from_iter(from.given().map(|(key, _)| key.to_owned()).filter(|key| is_odd(key)));
    for key in odd {
        match has_workers {
            true => from.fault(&key, "workers have only `lease_ms`: remove it"),
            false => from.fault(&key, "only workers have this setting: remove it"),
        }
    }
}

/// Whether connections to the database at `url` are encrypted, by the setting `key`.
pub(super) fn tls_mode(from: &mut Layers, key: &str, url: &str) -> TlsMode {
    match from.choice(key).as_deref() {
        Some("verify") => TlsMode::Verify,
        Some("verify-ca") => TlsMode::VerifyCa,
        Some("auto") if !is_loopback(url) => TlsMode::Verify,
        _ => TlsMode::Off,
    }
}

/// Why a token cannot be used, if so.
fn unusable(token: &str) -> Option<String> {
    if token.trim() != token {
        return Some("the token begins or ends with a space, which no request can carry".into());
    }
    if is_placeholder(token) {
        let why = "the token is the placeholder of a variable, which anybody can guess: set that \
                   variable";
        return Some(why.into());
    }
    let is_short = token.len() < TOKEN_CHARS_MIN;
    is_short.then(|| format!("the token is shorter than {TOKEN_CHARS_MIN} characters"))
}

/// Whether a text is what Kubernetes or a template leaves behind for a variable that is not set.
fn is_placeholder(text: &str) -> bool {
    let is_name = |name: &[u8]| {
        let is_allowed = |byte: &u8| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_');
        name.first().is_some_and(u8::is_ascii_uppercase) && name.iter().all(is_allowed)
    };
    match text.as_bytes() {
        [b'$', b'{', .., b'}'] | [b'$', b'(', .., b')'] | [b'{', b'{', .., b'}', b'}'] => true,
        [b'$', name @ ..] | [b'%', name @ .., b'%'] => is_name(name),
        _ => false,
    }
}

fn speaks(url: &str) -> Result<BranchContent, &'static str> {
    match url.split_once("://") {
        Some(("postgres" | "postgresql", _)) => Ok(BranchContent::Sql(Dialect::Postgres)),
        Some(("mysql" | "mariadb", _)) => Ok(BranchContent::Sql(Dialect::Mysql)),
        Some(("http" | "https", _)) => Ok(BranchContent::Keys),
        Some(("service+http" | "service+https", _)) => Ok(BranchContent::Service),
        _ if is_broker(url) || url == WORKER_URL => Ok(BranchContent::Service),
        _ => Err("not an address with a known scheme"),
    }
}

/// Also if this build lacks the broker's adapter.
fn is_broker(url: &str) -> bool {
    url.split_once("://").is_some_and(|(scheme, _)| handfast_brokers::SCHEMES.contains(&scheme))
}

/// Finds a password that is not escaped. A part of it would be taken for the host, and looked up on
/// the network. That must never happen.
pub(super) fn misread(url: &str) -> Option<&'static str> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    // Paths of services can contain an `@`.
    let is_database = !scheme.ends_with("http") && !scheme.ends_with("https");
    let path = path.split('?').next().unwrap_or_default();
    // The name of a database has no `/`. So an `@` before a `/` is before the host.
    let is_cut = path
        .rsplit_once('@')
        .is_some_and(|(_, after)| !authority.contains('@') || after.contains('/'));
    // The driver for PostgreSQL takes what follows the first `@` as the host. All others take what
    // follows the last one.
    let is_split = scheme.starts_with("postgres") && authority.matches('@').count() > 1;
    (is_split || is_database && is_cut).then_some(
        "the password in it is not escaped: write `@` as %40, `/` as %2F, `?` as %3F, `#` as %23, \
         `%` as %25, or keep the password in `secret_file`",
    )
}

/// Whether all hosts of an address are this machine; false for a wrong address. PostgreSQL accepts
/// several hosts, also as parameters, and sockets by their path.
fn is_loopback(url: &str) -> bool {
    let rest = url.split_once("://").map_or("", |(_, rest)| rest);
    let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
    let authority = place.split('/').next().unwrap_or_default();
    let named = authority.rsplit('@').next().unwrap_or_default().split(',');
    let given = query
        .split('&')
        .filter_map(|part| part.strip_prefix("host=").or_else(|| part.strip_prefix("hostaddr=")))
        .flat_map(|hosts| hosts.split(','));
    let mut hosts = named.chain(given).filter(|host| !host.is_empty()).peekable();
    hosts.peek().is_some() && hosts.all(is_local)
}

fn is_local(host: &str) -> bool {
    let name = match host.strip_prefix('[') {
        Some(v6) => v6.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    };
    name == "localhost"
        || name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
        || ["/", "%2F", "%2f"].iter().any(|slash| name.starts_with(slash))
}

fn check_user_name(from: &mut Layers, key: &str, name: &str) {
    if let Err(problem) = check_name(name) {
        from.fault(key, format!("the name {name:?} cannot be used: {problem}"));
    }
}

fn hex_digest(text: &str) -> Result<Option<[u8; 32]>, &'static str> {
    let wrong = "not 64 hexadecimal digits";
    if text.len() != 64 || !text.bytes().all(|b| b.is_ascii_hexdigit()) {
        return Err(wrong);
    }
    let mut digest = [0; 32];
    for (byte, pair) in digest.iter_mut().zip(text.as_bytes().as_chunks::<2>().0) {
        let pair = std::str::from_utf8(pair).map_err(|_| wrong)?;
        *byte = u8::from_str_radix(pair, 16).map_err(|_| wrong)?;
    }
    Ok(Some(digest))
}
