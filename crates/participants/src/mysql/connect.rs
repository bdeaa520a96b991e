//! New connections: the address, its checks, and the properties of the server.

use std::{
    collections::HashMap,
    fmt, io,
    panic::AssertUnwindSafe,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::FutureExt as _;
use handfast_core::vote::{Cause::Passing, Refusal};
use mysql_async::{
    Conn, DriverError, Error, IoError, Opts, OptsBuilder, SslOpts, prelude::Queryable,
};
use rustls::ClientConfig;
use tokio::time::timeout;

use super::{errors, tunnel};
use crate::{
    Secret, Settings, TlsMode,
    background::CLOSED,
    refusal::{self, refusal},
    sql::place,
    tls,
};

/// Most prepared statements that one connection keeps.
const STATEMENTS_MAX: usize = 64;
/// The settings that a session begins with and that make a difference. Not every server has each.
const SETTINGS: &str = "SHOW VARIABLES WHERE Variable_name IN ('tx_isolation', \
    'transaction_isolation', 'sql_mode', 'log_bin', 'binlog_format', 'xa_detach_on_prepare', \
    'max_connections', 'max_user_connections', 'max_error_count')";
/// Whether the server is read-only. It does not enforce `read_only` against administrators, so its
/// errors alone do not tell. Newer MariaDB has words for the values.
pub(super) const IS_READ_ONLY: &str =
    "(CAST(@@GLOBAL.read_only AS CHAR) NOT IN ('0', 'OFF') OR @@GLOBAL.innodb_read_only)";
/// How many warnings of one statement a session should keep. This is MySQL's default.
pub(super) const WARNINGS_KEPT: usize = 1024;

/// Where the server is, and how to get in.
pub(super) struct Address {
    opts: Opts,
    /// The server and the database's name.
    pub(super) place: String,
    /// Read for each new connection; wins over a password in the address.
    secret: Option<Secret>,
    /// The rules for certificates that the driver refuses; only with a `ca_file` or one of ours.
    tls: Option<Arc<ClientConfig>>,
    /// Whether the driver has refused the server's certificate, or we show one.
    needs_tunnel: AtomicBool,
    pub(super) connect_timeout: Duration,
    is_closed: AtomicBool,
}

/// A connection on which nothing has happened yet.
pub(super) struct Connected {
    pub(super) conn: Conn,
    pub(super) server: Server,
    pub(super) identity: Arc<Identity>,
}

/// The properties in which servers differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Server {
    pub(super) mariadb: bool,
    pub(super) version: (u16, u16, u16),
    /// Whether a session is free again once it has prepared: MySQL from 8.0.29 unless told
    /// otherwise. Elsewhere it can do nothing but finish that branch, and while it lives nobody
    /// else can.
    pub(super) detaches: bool,
    /// Whether sessions begin with autocommit on.
    pub(super) autocommit: bool,
    /// Whether plain reads lock what they read.
    pub(super) serializable: bool,
    /// Whether a backslash escapes in strings.
    pub(super) backslash: bool,
    /// Whether the binary log holds statements, not rows.
    pub(super) logs_statements: bool,
    /// Most connections that it gives to this user.
    pub(super) connections: usize,
    pub(super) warnings: Warnings,
}

/// Whether a session keeps [`WARNINGS_KEPT`] warnings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Warnings {
    #[default]
    Kept,
    /// Only if the session sets `max_error_count`.
    KeptIfSet,
    /// It keeps only so many. MySQL lets no ordinary user set `max_error_count`.
    Limited(usize),
}

/// One run of one server.
///
/// MySQL keeps a `server_uuid` in its data directory. MariaDB has no such name: there, `server_id`
/// tells a replica from its primary, for replication works only between different ones. Both names
/// stay the same in a copy of the data and in a restored backup, so they prove nothing about the
/// age of the data: see [`super::proof`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    /// The same after a restart, another one at every replica. Holds no `:`.
    pub(super) name: String,
    /// Host and port, as the server sees them. Holds no `:`.
    pub(super) place: String,
    /// When it was started, in seconds since 1970, by its own clock.
    pub(super) started_s: i64,
}

impl Address {
    /// Checks the settings; does not connect.
    pub(super) fn new(settings: &Settings) -> Result<Self, String> {
        if let Some(secret) = &settings.secret {
            // Only to find a useless one at the start.
            secret.read()?;
        }
        let (secret, connect_timeout) = (settings.secret.clone(), settings.connect_timeout);
        // The driver reads only some kinds of private keys.
        let has_certificate = settings.service.certificate_file.is_some();
        let tls = tls::database_config(settings)?.map(Arc::new);
        let tls = tls.filter(|_| has_certificate || settings.ca_file.is_some());
        let (needs_tunnel, is_closed) = (AtomicBool::new(has_certificate), AtomicBool::new(false));
        let opts = opts(settings)?;
        let server = place(opts.ip_or_hostname(), opts.tcp_port());
        let place = format!("{server}/{}", opts.db_name().unwrap_or_default());
        Ok(Self { opts, place, secret, tls, needs_tunnel, connect_timeout, is_closed })
    }

    /// Makes no connection from now on.
    pub(super) fn close(&self) {
        self.is_closed.store(true, Relaxed);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    /// The name of the database that the address names.
    pub(super) fn database(&self) -> &str {
        self.opts.db_name().expect("checked when it was made")
    }

    /// Connects, and asks nothing.
    pub(super) async fn connect(&self) -> Result<Conn, Refusal> {
        if self.is_closed() {
            return Err(refusal(refusal::UNREACHABLE, Passing, CLOSED));
        }
        let mut opts = OptsBuilder::from_opts(self.opts.clone());
        if let Some(secret) = &self.secret {
            let refused = |why| refusal(refusal::LOGIN_REFUSED, Passing, why);
            opts = opts.pass(Some(secret.read().map_err(refused)?));
        }
        // The driver panics at some ways to log in, and that must not end the node.
        let login = AssertUnwindSafe(self.in_time(self.log_in(opts.into())));
        login.catch_unwind().await.unwrap_or_else(|_| {
            let why = "the driver failed during the login; give the user another authentication \
                       plugin, or use TLS";
            Err(refusal(refusal::LOGIN_REFUSED, Passing, why))
        })
    }

    async fn log_in(&self, opts: Opts) -> Result<Conn, Error> {
        let Some(tls) = &self.tls else { return Conn::new(opts).await };
        if !self.needs_tunnel.load(Relaxed) {
            match Conn::new(opts.clone()).await {
                // This is how a failed TLS handshake is reported.
                Err(Error::Io(IoError::Io(error)))
                    if error.kind() == io::ErrorKind::InvalidData =>
                {
                    self.needs_tunnel.store(true, Relaxed);
                }
                connected => return connected,
            }
        }
        tunnel::connect(opts, tls.clone()).await
    }

    /// Connects, and reads the server's properties.
    pub(super) async fn connected(&self) -> Result<Connected, Refusal> {
        let conn = self.connect().await?;
        self.in_time(Connected::ask(conn)).await
    }

    async fn in_time<T>(&self, made: impl Future<Output = Result<T, Error>>) -> Result<T, Refusal> {
        match timeout(self.connect_timeout, made).await {
            Ok(made) => made.map_err(|error| errors::connecting(&error)),
            Err(_) => {
                let why = format!("no connection within {:?}", self.connect_timeout);
                Err(refusal(refusal::UNREACHABLE, Passing, why))
            }
        }
    }
}

impl Connected {
    async fn ask(mut conn: Conn) -> Result<Self, Error> {
        // A server may start sessions with autocommit off; then XA START would find a transaction.
        conn.query_drop("SET autocommit = 1").await?;
        let told: Option<(String, bool)> =
            conn.query_first("SELECT VERSION(), @@GLOBAL.autocommit").await?;
        let (text, autocommit) = told.unwrap_or_default();
        let told: Vec<(String, String)> = conn.query(SETTINGS).await?;
        let told: HashMap<_, _> = told.into_iter().collect();
        let is = |name: &str, value: &str| told.get(name).is_some_and(|set| set == value);
        // Zero is no limit.
        let limit = |name: &str| told.get(name)?.parse().ok().filter(|&most| most > 0);
        let limits = [limit("max_connections"), limit("max_user_connections")];
        let kept = told.get("max_error_count").and_then(|kept| kept.parse().ok());
        let warnings = match kept.filter(|&kept| kept < WARNINGS_KEPT) {
            None => Warnings::Kept,
            Some(kept) => {
                match conn.query_drop(format!("SET max_error_count = {WARNINGS_KEPT}")).await {
                    Err(Error::Server(_)) => Warnings::Limited(kept),
                    set => set.map(|()| Warnings::KeptIfSet)?,
                }
            }
        };
        let server = Server {
            warnings,
            mariadb: text.to_ascii_lowercase().contains("mariadb"),
            version: conn.server_version(),
            detaches: is("xa_detach_on_prepare", "ON"),
            autocommit,
            serializable: is("tx_isolation", "SERIALIZABLE")
                || is("transaction_isolation", "SERIALIZABLE"),
            backslash: !told
                .get("sql_mode")
                .is_some_and(|mode| mode.contains("NO_BACKSLASH_ESCAPES")),
            logs_statements: is("log_bin", "ON") && is("binlog_format", "STATEMENT"),
            connections: limits.into_iter().flatten().min().unwrap_or(usize::MAX),
        };
        let identity = Arc::new(Identity::ask(&mut conn, server.mariadb).await?);
        Ok(Self { conn, server, identity })
    }

    /// Takes away all that a caller's statements, and triggers and functions that they called, left
    /// in a session: variables, temporary tables, `LAST_INSERT_ID()`, and also what was prepared on
    /// it. It must hold no branch: MariaDB would fail every later write of the session. A role
    /// stays as it is, so a session that may have set one is not used again.
    pub(super) async fn reset(&mut self) -> Result<(), Error> {
        match self.conn.reset().await? {
            true if self.server.autocommit => Ok(()),
            true => self.conn.query_drop("SET autocommit = 1").await,
            false => Err(Error::Driver(DriverError::ConnectionClosed)),
        }
    }
}

impl Identity {
    /// Asks the server. Any user may.
    async fn ask(conn: &mut Conn, mariadb: bool) -> Result<Self, Error> {
        let (name, status) = match mariadb {
            true => ("@@GLOBAL.server_id", "information_schema"),
            false => ("@@GLOBAL.server_uuid", "performance_schema"),
        };
        // Both times are those of one statement, so that their difference is always the same.
        let ask = format!(
            "SELECT CAST({name} AS CHAR), CONCAT(@@hostname, '/', @@port), \
             CAST(UNIX_TIMESTAMP() - VARIABLE_VALUE AS UNSIGNED) \
             FROM {status}.global_status WHERE VARIABLE_NAME = 'Uptime'"
        );
        let told: Option<(String, String, i64)> = conn.query_first(ask).await?;
        let (name, place, started_s) = told.unwrap_or_default();
        let plain = |text: String| text.replace(':', "-");
        Ok(Self { name: plain(name), place: plain(place), started_s })
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "server {} at {}, started at {} s", self.name, self.place, self.started_s)
    }
}

fn opts(settings: &Settings) -> Result<Opts, String> {
    let (_, rest) = settings.url.split_once("://").ok_or("the address has no scheme")?;
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    if authority.rsplit('@').next().is_some_and(|hosts| hosts.contains(',')) {
        return Err(
            "the address names several hosts: name one, which always leads to the primary \
                    (a name or a proxy that moves with it)"
                .into(),
        );
    }
    let address = Opts::from_url(&format!("mysql://{rest}"))
        .map_err(|error| format!("the address is not valid: {error}"))?;
    if address.db_name().is_none_or(str::is_empty) {
        return Err("the address names no database: mysql://user@host:3306/database".into());
    }
    let checks_name = settings.tls != TlsMode::VerifyCa;
    if settings.tls != TlsMode::Off
        && let Some(weaker) = weaker(rest, &address, checks_name)
    {
        return Err(format!(
            "the address says {weaker}, but the setting `tls` asks for a verified connection; take \
             one of them out"
        ));
    }
    let mut opts = OptsBuilder::from_opts(address.clone())
        // An UPDATE counts the rows that it matched, as in PostgreSQL.
        .client_found_rows(true)
        .prefer_socket(false)
        .stmt_cache_size(Some(STATEMENTS_MAX));
    if address.ssl_opts().is_some() || settings.tls != TlsMode::Off {
        // The driver takes the provider of the process. If there is one already, that stays.
        #[allow(deprecated, reason = "ring lacks only post-quantum algorithms")]
        drop(rustls::crypto::ring::default_provider().install_default());
        let mut ssl = address.ssl_opts().cloned().unwrap_or_else(SslOpts::default);
        if let Some(path) = &settings.ca_file {
            ssl = ssl.with_root_certs(vec![path.clone().into()]).with_disable_built_in_roots(true);
        }
        opts = opts.ssl_opts(ssl);
    }
    Ok(opts.into())
}

/// The parameter of an address that makes less of a verified connection.
fn weaker(address: &str, read: &Opts, checks_name: bool) -> Option<&'static str> {
    let (_, query) = address.split_once('?')?;
    let parameters = ["require_ssl=false", "verify_ca=false"];
    let said = parameters.into_iter().find(|weak| query.split(['&', '#']).any(|one| one == *weak));
    // However it was written.
    let ssl = read.ssl_opts();
    let skips_name = ssl.is_some_and(SslOpts::skip_domain_validation)
        || query.split(['&', '#']).any(|one| one == "verify_identity=false");
    said.or_else(|| ssl?.accept_invalid_certs().then_some("verify_ca=false"))
        .or_else(|| (checks_name && skips_name).then_some("verify_identity=false"))
        .or_else(|| read.socket().map(|_| "socket=…"))
}
