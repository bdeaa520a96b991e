//! Making connections, and their common settings.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use handfast_core::vote::Cause::Passing;

use tokio::{
    io::{AsyncRead, AsyncWrite},
    task::AbortHandle,
    time::timeout,
};
use tokio_postgres::{
    AsyncMessage, Client, Config,
    config::{Host, SslMode, SslNegotiation, TargetSessionAttrs},
    error::{DbError, Severity},
};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::{
    errors::{Fault, connect_fault},
    marker::rows,
    pipeline::{MakeStream, Pipelines},
};
use crate::{Secret, Settings, TlsMode, background::CLOSED, refusal, sql::place, tls};

/// Most time between two keepalive probes on an idle connection.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// Knows how to connect to one database.
pub(super) struct Connector {
    config: Config,
    /// The password, read again for each connection.
    secret: Option<Secret>,
    tls: Option<MakeRustlsConnect>,
    pub(super) timeout: Duration,
    /// The servers and the database's name.
    pub(super) database: String,
    is_closed: AtomicBool,
}

/// A connection. Dropping it closes the socket at once: whatever was asked last may still happen
/// on the server, but nothing more can be asked through it.
pub(super) struct Connection {
    pub(super) client: Arc<Client>,
    /// Whether the server has warned of a commit. That is answered with success, and a warning,
    /// when its wait for a synchronous standby was cancelled.
    pub(super) warned: Arc<AtomicBool>,
    pub(super) pipelines: Arc<Pipelines>,
    driver: AbortHandle,
}

impl Drop for Connection {
    fn drop(&mut self) {
        // The driver would otherwise wait for all outstanding answers first.
        self.driver.abort();
    }
}

impl Connector {
    /// Reads the address.
    pub(super) fn new(settings: &Settings) -> Result<Self, String> {
        let mut config = postgres_address(&settings.url, settings.tls)?;
        if let Some(secret) = &settings.secret {
            secret.read()?;
        }
        config
            .application_name(format!("handfast {}", settings.cluster))
            .connect_timeout(settings.connect_timeout)
            .keepalives_idle(KEEPALIVE)
            .keepalives_interval(KEEPALIVE)
            .tcp_user_timeout(2 * KEEPALIVE)
            .ssl_mode(match settings.tls {
                TlsMode::Off => SslMode::Disable,
                TlsMode::Verify | TlsMode::VerifyCa => SslMode::Require,
            });
        let tls =
            tls::database_config(settings)?.map(tls::naming_postgres).map(MakeRustlsConnect::new);
        let hosts = config.get_hosts();
        if tls.is_none() && !hosts.is_empty() && hosts.iter().all(|it| matches!(it, Host::Tcp(_))) {
            // Only so does the driver hand out its socket, and without a word to the server.
            config.ssl_mode(SslMode::Require).ssl_negotiation(SslNegotiation::Direct);
        }
        if config.get_hosts().len().max(config.get_hostaddrs().len()) > 1 {
            // Whichever of them is the primary, also after a fail-over.
            config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        }
        let (secret, timeout) = (settings.secret.clone(), settings.connect_timeout);
        let database = database(&config);
        Ok(Self { config, secret, tls, timeout, database, is_closed: AtomicBool::new(false) })
    }

    /// Makes no connection from now on.
    pub(super) fn close(&self) {
        self.is_closed.store(true, Relaxed);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    /// Connects, and logs in.
    pub(super) async fn connect(&self) -> Result<Connection, Fault> {
        if self.is_closed() {
            return Err(Fault::Broken(CLOSED.into()));
        }
        let mut config = self.config.clone();
        if let Some(secret) = &self.secret {
            let secret = secret.read();
            let refused = |why| Fault::ours(refusal::LOGIN_REFUSED, Passing, why);
            config.password(secret.map_err(refused)?);
        }
        match timeout(self.timeout, self.dial(&config)).await {
            Ok(connected) => connected.map_err(|error| connect_fault(&error)),
            Err(_) => Err(Fault::Broken(format!("no connection within {:?}", self.timeout))),
        }
    }

    /// Asks the server to stop what runs on a connection. It does not say whether it did.
    pub(super) async fn cancel(&self, client: &Client) {
        let token = client.cancel_token();
        let cancel = token.cancel_query(self.stream_for(Arc::default()));
        drop(timeout(self.timeout, cancel).await);
    }

    async fn dial(&self, config: &Config) -> Result<Connection, tokio_postgres::Error> {
        let pipelines = Arc::<Pipelines>::default();
        Ok(drive(config.connect(self.stream_for(Arc::clone(&pipelines))).await?, pipelines))
    }

    fn stream_for(&self, pipelines: Arc<Pipelines>) -> MakeStream {
        MakeStream { tls: self.tls.clone(), pipelines }
    }
}

fn database(config: &Config) -> String {
    const PORT: u16 = 5432;
    let named = config.get_hosts().iter().map(|host| match host {
        Host::Tcp(name) => name.clone(),
        Host::Unix(_) => "localhost".into(),
    });
    let hosts: Vec<String> = match config.get_hostaddrs() {
        [] => named.collect(),
        addresses => addresses.iter().map(ToString::to_string).collect(),
    };
    let ports = config.get_ports();
    let port = |at: usize| ports.get(at).or(ports.first()).copied().unwrap_or(PORT);
    let mut places: Vec<_> =
        hosts.iter().zip(0..).map(|(host, at)| place(host, port(at))).collect();
    places.sort();
    let name = config.get_dbname().or(config.get_user()).unwrap_or_default();
    format!("{}/{name}", places.join(","))
}

/// Reads the address of a PostgreSQL server.
///
/// # Errors
/// It is malformed, or contradicts `tls`. The message quotes no value, since that may be secret.
pub fn postgres_address(url: &str, tls: TlsMode) -> Result<Config, String> {
    // The driver's own words may quote pieces of the address, so they are not passed on.
    let url = adapted(url, tls)?;
    let config: Config = url.parse().map_err(|_| what_is_wrong(&url))?;
    if config.get_user().is_none() {
        return Err("the address names no user".into());
    }
    let is_socket = |host: &Host| matches!(host, Host::Unix(_));
    if tls != TlsMode::Off && config.get_hosts().iter().any(is_socket) {
        return Err("a Unix socket takes no TLS; set tls = \"off\"".into());
    }
    Ok(config)
}

/// The address as the driver takes it. Its `schema`, which many libraries know, becomes the search
/// path. An `sslmode` that contradicts the setting `tls`, which alone decides, is refused.
fn adapted(url: &str, tls: TlsMode) -> Result<String, String> {
    let Some((address, query)) = url.split_once('?') else { return Ok(url.into()) };
    let mut kept = Vec::new();
    for part in query.split('&') {
        match part.split_once('=') {
            Some(("sslmode", mode)) => judge_sslmode(mode, tls)?,
            Some(("sslrootcert", "system")) => {
                return Err(
                    "the address has sslrootcert=system; leave it out to trust the public \
                            authorities, or name the system's bundle in ca_file"
                        .into(),
                );
            }
            Some(("sslrootcert", _)) => return Err(is_a_setting("sslrootcert", "ca_file")),
            Some(("sslcert", _)) => return Err(is_a_setting("sslcert", "client_cert_file")),
            Some(("sslkey", _)) => return Err(is_a_setting("sslkey", "client_key_file")),
            Some(("session_role", _)) => drop(session_role(url)?),
            Some(("schema", _)) if query.contains("options=") => {
                return Err("the address has `schema` beside `options`: put the search path into \
                            `options`"
                    .into());
            }
            Some(("schema", name)) => {
                let plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
                if name.is_empty() || !name.chars().all(plain) {
                    return Err("the `schema` in the address must be of letters, digits and `_`; \
                                for another one use `options=-csearch_path%3D…`"
                        .into());
                }
                kept.push(format!("options=-csearch_path%3D%22{name}%22"));
            }
            _ => kept.push(part.into()),
        }
    }
    let sign = if kept.is_empty() { "" } else { "?" };
    Ok(format!("{address}{sign}{}", kept.join("&")))
}

fn is_a_setting(parameter: &str, setting: &str) -> String {
    format!("the address has {parameter}; leave it out, and name that file in {setting}")
}

/// The role under which applications prepare session branches, if the address names one.
pub(super) fn session_role(url: &str) -> Result<Option<String>, String> {
    let query = url.split_once('?').unwrap_or_default().1;
    let role = query.split('&').find_map(|part| part.strip_prefix("session_role="));
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    match role {
        Some(role) if !(1..=63).contains(&role.len()) || !role.bytes().all(plain) => {
            Err("the `session_role` in the address must be 1 to 63 letters, digits, `_` and `-`"
                .into())
        }
        role => Ok(role.map(Into::into)),
    }
}

fn judge_sslmode(mode: &str, tls: TlsMode) -> Result<(), String> {
    match (tls, mode) {
        // `allow` and `prefer` leave it open.
        (_, "allow" | "prefer")
        | (TlsMode::Off, "disable")
        | (TlsMode::Verify, "require" | "verify-ca" | "verify-full")
        | (TlsMode::VerifyCa, "require" | "verify-ca") => Ok(()),
        (TlsMode::VerifyCa, "disable" | "verify-full") => Err(format!(
            "the address has sslmode={mode}, but tls is \"verify-ca\"; leave sslmode out"
        )),
        (TlsMode::Off, "require" | "verify-ca" | "verify-full") => Err(format!(
            "the address asks for TLS (sslmode={mode}), but tls is off, as is the default for this \
             machine; set tls = \"verify\", or leave sslmode out"
        )),
        (TlsMode::Verify, "disable") => {
            let why = "the address forbids TLS (sslmode=disable), but tls is \"verify\", as it is \
                       by default for other machines; set tls = \"off\", or leave sslmode out";
            Err(why.into())
        }
        _ => Err("the address has an unknown sslmode; set tls instead".into()),
    }
}

/// Why the driver does not take an address, without its values, which may be secret.
fn what_is_wrong(url: &str) -> String {
    // A `?` before the `@` is part of the password.
    let query = url.rfind('@').and_then(|host| Some(host + url[host..].find('?')?));
    let (address, query) = query.map_or((url, ""), |at| (&url[..at], &url[at + 1..]));
    let is_bad = |part: &&str| format!("{address}?{part}").parse::<Config>().is_err();
    match query.split('&').find(is_bad).and_then(|part| part.split('=').next()) {
        Some(name) if address.parse::<Config>().is_ok() => format!(
            "the address has the query parameter `{}`, whose name or value Handfast's driver \
             does not accept",
            name.escape_debug()
        ),
        _ => "the address is not of the form postgres://user@host:port/database".into(),
    }
}

fn drive<S, T>(
    (client, driver): (Client, tokio_postgres::Connection<S, T>),
    pipelines: Arc<Pipelines>,
) -> Connection
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let warned = Arc::new(AtomicBool::new(false));
    let (mut driver, warns) = (driver, warned.clone());
    let driver = tokio::spawn(async move {
        // An error also reaches each caller that waits for an answer on this connection.
        while let Some(Ok(said)) = poll_fn(|cx| driver.poll_message(cx)).await {
            if let AsyncMessage::Notice(notice) = said
                && notice.parsed_severity() == Some(Severity::Warning)
                && may_concern_commit(&notice)
            {
                warns.store(true, Relaxed);
            }
        }
    });
    Connection { client: Arc::new(client), warned, pipelines, driver: driver.abort_handle() }
}

/// Whether a warning of PostgreSQL may say that a commit has not reached the synchronous standby.
///
/// The warning of a cancelled wait for the standby has no code of its own, and its text is
/// translated. So its origin decides, and a warning without an origin counts, too.
pub fn may_concern_commit(warning: &DbError) -> bool {
    warning.file().is_none_or(|file| file.ends_with("syncrep.c"))
        || warning.routine().is_some_and(|routine| routine.starts_with("SyncRep"))
}

/// Most time for a second connection. One that has to wait for the first proves that the session is
/// not shared.
const SECOND_TIMEOUT: Duration = Duration::from_secs(2);

/// Refuses a connection through a pooler that gives its session to others between transactions.
/// Settings of ours would fall upon other applications there, and theirs upon us. So it has to be
/// noticed before anything is set.
pub(super) async fn refuse_shared_sessions(
    connector: &Connector,
    client: &Client,
) -> Result<(), Fault> {
    let before = backend(client, "").await?;
    let second = timeout(SECOND_TIMEOUT, async {
        let second = connector.connect().await.ok()?;
        // Its open block keeps a session. If that is the one of before, the first gets another.
        let taken = backend(&second.client, "BEGIN; ").await;
        Some((second, taken))
    });
    let Ok(Some((_second, taken))) = second.await else { return Ok(()) };
    let is_shared = match taken {
        Ok(taken) => taken == before || backend(client, "").await? != before,
        // "transaction blocks not allowed in statement pooling mode", and it hangs up.
        Err(fault) => fault.message().contains("pooling mode"),
    };
    if !is_shared {
        return Ok(());
    }
    let why = "a pooler gives this session to others between transactions; have it keep sessions \
               (PgBouncer: pool_mode = session), or give the server's own address";
    Err(Fault::ours(refusal::LOGIN_REFUSED, Passing, why))
}

/// The process that answers, on the server's side.
async fn backend(client: &Client, first: &str) -> Result<Option<String>, Fault> {
    let answers = client.simple_query(&format!("{first}SELECT pg_backend_pid()")).await?;
    Ok(rows(&answers).next().and_then(|row| row.get(0)).map(str::to_owned))
}
