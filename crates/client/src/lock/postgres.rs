//! Locks over PostgreSQL.

use std::time::Duration;

use tokio::time::Instant;
use tokio_postgres::{
    Client, Config, Socket,
    config::Host,
    error::SqlState,
    tls::{MakeTlsConnect, TlsConnect},
};

use super::{
    common::{Can, in_time, leases::Leases},
    system::{Granted, Guarantee, LockSystem, NotGranted, NotHeld, Pending, Wanted},
};
use crate::{Error, wire::LockMode};

/// Locks over PostgreSQL 14 or newer: advisory locks.
///
/// Each lock that is held or waited for has a session of its own, so plan for these connections.
/// Connect to the server itself: a pooler between them may give a session to others.
///
/// The server keeps a lock as long as its session, and ends a session that is not renewed in time.
/// So there is one holder as long as it is connected, but no fencing token. If the connection
/// breaks, or a standby takes over, another may get the lock before the holder knows. The holder
/// learns it with the next renewal. A standby is refused, because its locks do not exclude those of
/// the primary. A lease ends if its server becomes read-only, as the old primary of a switch-over.
///
/// Names are hashed to 64 bits. Two names with the same hash exclude each other, which costs time
/// but never gives a lock to two. In SQL, the same lock is
/// `pg_advisory_lock(hashtextextended('orders/42', 0))`.
pub struct Postgres {
    url: String,
    connect: Box<Connect>,
    sessions: Leases<Session>,
}

/// A session that holds a lock.
struct Session {
    client: Client,
    /// Whether it was read-only from its start, as those of some roles are.
    was_read_only: bool,
}

const IS_READ_ONLY: &str = "current_setting('transaction_read_only')::bool";

type Connect = dyn Fn() -> Pending<'static, Result<Client, tokio_postgres::Error>> + Send + Sync;

impl Postgres {
    /// Locks over the database of `config`. It connects when a lock is acquired.
    pub fn new<T>(config: Config, tls: T) -> Self
    where
        T: MakeTlsConnect<Socket> + Clone + Send + Sync + 'static,
        T::Stream: Send,
        T::TlsConnect: Send,
        <T::TlsConnect as TlsConnect<Socket>>::Future: Send,
    {
        let url = address(&config);
        let connect = move || -> Pending<'static, _> {
            let (config, tls) = (config.clone(), tls.clone());
            Box::pin(async move {
                let (client, connection) = config.connect(tls).await?;
                // It ends with the client. Its errors also reach the client.
                tokio::spawn(connection);
                Ok(client)
            })
        };
        Self { url, connect: Box::new(connect), sessions: Leases::default() }
    }

    async fn lock(&self, wanted: &Wanted, wait: Duration) -> Result<Granted, NotGranted> {
        let begun = Instant::now();
        let place = self.sessions.place(wanted, |session| !session.client.is_closed());
        let mut place = place.lock().await;
        if let Some(session) = place.as_ref().filter(|session| !session.client.is_closed()) {
            return self.granted(&session.client, wanted, begun).await;
        }
        let session = self.open(wanted, wait).await?;
        let granted = self.granted(&session.client, wanted, begun).await?;
        *place = Some(session);
        Ok(granted)
    }

    async fn granted(
        &self,
        session: &Client,
        wanted: &Wanted,
        begun: Instant,
    ) -> Result<Granted, NotGranted> {
        // The lock may have been granted long before that answer arrived.
        let sent = Instant::now();
        session.batch_execute("").await.map_err(|e| self.failed(&e))?;
        let lasts = sent.duration_since(begun) + wanted.ttl;
        Ok(Granted { lease: wanted.request.clone(), token: None, lasts })
    }

    /// Opens a session that holds the lock.
    async fn open(&self, wanted: &Wanted, wait: Duration) -> Result<Session, NotGranted> {
        let Wanted { lock, owner, mode, ttl, .. } = wanted;
        let client = (self.connect)().await.map_err(|e| self.not_connected(&e))?;
        // Operators find the owner in `pg_stat_activity`.
        let settings = format!(
            "SELECT pg_is_in_recovery(), {IS_READ_ONLY}, \
             set_config('application_name', $1, false), \
             set_config('statement_timeout', '0', false), \
             set_config('lock_timeout', $2, false), \
             set_config('idle_session_timeout', $3, false), \
             CASE WHEN current_setting('transaction_timeout', true) IS NOT NULL \
             THEN set_config('transaction_timeout', '0', false) END"
        );
        let (wait, ttl) = (milliseconds(wait), milliseconds(*ttl));
        let row = client.query_one(&settings, &[owner, &wait, &ttl]).await;
        let row = row.map_err(|e| self.failed(&e))?;
        if row.get(0) {
            let why = "it is a standby, and its locks do not exclude those of the primary: connect \
                       to the primary, such as with `target_session_attrs=read-write`";
            return Err(Error::SystemRefused { url: self.url.clone(), why: why.into() }.into());
        }
        let statement = match mode {
            LockMode::Shared => "SELECT pg_advisory_lock_shared(hashtextextended($1, 0))",
            _ => "SELECT pg_advisory_lock(hashtextextended($1, 0))",
        };
        match client.execute(statement, &[lock]).await {
            Ok(_) => Ok(Session { client, was_read_only: row.get(1) }),
            Err(e) if e.code() == Some(&SqlState::LOCK_NOT_AVAILABLE) => {
                Err(NotGranted::Held(format!("see `pg_locks` in {}", self.url)))
            }
            Err(e) => Err(self.failed(&e).into()),
        }
    }

    async fn check(&self, wanted: &Wanted) -> Result<Duration, NotHeld> {
        let place = self.sessions.get(wanted).ok_or_else(ended)?;
        let place = place.lock().await;
        let Session { client, was_read_only } = place.as_ref().ok_or_else(ended)?;
        match client.query_typed(&format!("SELECT {IS_READ_ONLY}"), &[]).await {
            Ok(rows) if !was_read_only && rows.iter().any(|row| row.get(0)) => {
                Err(NotHeld::Ended("its server has become read-only".into()))
            }
            Ok(_) => Ok(wanted.ttl),
            Err(_) if client.is_closed() => Err(ended()),
            Err(e) => Err(self.failed(&e).into()),
        }
    }

    async fn unlock(&self, wanted: &Wanted) -> Result<(), NotHeld> {
        let Some(place) = self.sessions.remove(wanted) else { return Ok(()) };
        let Some(Session { client, .. }) = place.lock().await.take() else { return Ok(()) };
        // The session ends now, but without this nobody would know when the server has noticed.
        match client.batch_execute("SELECT pg_advisory_unlock_all()").await {
            Ok(()) => Ok(()),
            Err(_) if client.is_closed() => Err(ended()),
            Err(e) => Err(self.failed(&e).into()),
        }
    }

    fn not_connected(&self, error: &tokio_postgres::Error) -> Error {
        // A wrong login, an unknown database, or a missing right: waiting does not help.
        let is_final = |code: &SqlState| matches!(code.code().get(..2), Some("28" | "3D" | "42"));
        match error.code().is_some_and(is_final) {
            true => self.failed(error),
            false => Error::Unreachable { url: self.url.clone(), why: with_cause(error) },
        }
    }

    fn failed(&self, error: &tokio_postgres::Error) -> Error {
        let (url, why) = (self.url.clone(), with_cause(error));
        match error.as_db_error() {
            Some(_) => Error::SystemRefused { url, why },
            None => Error::NoAnswer { url, why },
        }
    }
}

impl LockSystem for Postgres {
    fn guarantee(&self) -> Guarantee {
        Guarantee::Exclusive
    }

    fn acquire<'a>(
        &'a self,
        wanted: &'a Wanted,
        wait: Duration,
    ) -> Pending<'a, Result<Granted, NotGranted>> {
        Box::pin(async move {
            Can { share: true, delay: false }.check("PostgreSQL", wanted)?;
            in_time(&self.url, wanted, wait, self.lock(wanted, wait)).await
        })
    }

    fn renew<'a>(
        &'a self,
        wanted: &'a Wanted,
        _: &'a str,
    ) -> Pending<'a, Result<Duration, NotHeld>> {
        Box::pin(in_time(&self.url, wanted, Duration::ZERO, self.check(wanted)))
    }

    fn release<'a>(&'a self, wanted: &'a Wanted, _: &'a str) -> Pending<'a, Result<(), NotHeld>> {
        Box::pin(in_time(&self.url, wanted, Duration::ZERO, self.unlock(wanted)))
    }
}

/// The driver's own text is only the kind of error, such as "db error".
fn with_cause(error: &tokio_postgres::Error) -> String {
    match (error.as_db_error(), std::error::Error::source(error)) {
        (Some(said), _) => format!("{} ({})", said.message(), said.code().code()),
        (None, Some(cause)) => format!("{error}: {cause}"),
        (None, None) => error.to_string(),
    }
}

fn ended() -> NotHeld {
    NotHeld::Ended("its session has ended".into())
}

/// The value of a setting. Zero would mean that there is no limit.
fn milliseconds(time: Duration) -> String {
    time.as_millis().clamp(1, i32::MAX as u128).to_string()
}

/// The servers, without user and password.
fn address(config: &Config) -> String {
    let hosts = config.get_hosts().iter().map(|host| match host {
        Host::Tcp(name) => name.clone(),
        #[cfg(unix)]
        Host::Unix(path) => path.display().to_string(),
    });
    let ports = config.get_ports().iter().copied().chain(std::iter::repeat(5432));
    let servers: Vec<_> = hosts.zip(ports).map(|(host, port)| format!("{host}:{port}")).collect();
    format!("postgres://{}", servers.join(","))
}
