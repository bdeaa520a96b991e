//! One blocking connection to the store's primary, which is made again after any failure.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, Wake, Waker},
    thread::{self, Thread},
    time::{Duration, Instant},
};

use handfast_participants::may_concern_commit;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_postgres::{
    AsyncMessage, Client, Config, Error, NoTls, Row,
    error::{DbError, Severity},
};

use crate::{
    args::Arg,
    database::Server,
    primary::{Primary, ServerId},
    trouble::{READ_ONLY, Trouble},
};

/// How long one host may take to accept a connection and its login.
const CONNECT_WITHIN: Duration = Duration::from_secs(3);
/// How soon a wait notices its flag.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// How often a warning of the server that has nothing to do with a commit is logged.
const WARN_EVERY: Duration = Duration::from_secs(600);
/// The first with `gen_random_uuid` and with vacuum after inserts.
const VERSION_MIN: i32 = 130_000;

/// How long to wait for an answer.
#[derive(Clone, Copy)]
pub(crate) struct Wait<'a> {
    pub within: Duration,
    /// Ends the wait with [`Trouble::Interrupted`] once it is set.
    pub stop: Option<&'a AtomicBool>,
}

impl Wait<'_> {
    pub(crate) fn up_to(within: Duration) -> Self {
        Self { within, stop: None }
    }
}

/// A connection that is made when it is needed. Each call is one attempt. It may be used and
/// dropped on any thread, also inside a runtime.
pub(crate) struct Link {
    // Before `server`, whose runtime must outlive the socket.
    connection: Option<Connection>,
    server: Arc<Server>,
    /// The host at which the next connection is tried first.
    next_host: Option<usize>,
}

type Messages =
    Box<dyn FnMut(&mut Context<'_>) -> Poll<Option<Result<AsyncMessage, Error>>> + Send>;

struct Connection {
    client: Client,
    /// Moves the bytes, and yields what the server says besides its answers.
    messages: Messages,
    host: usize,
    /// The server that answered the login.
    server: Option<ServerId>,
    has_committed: bool,
}

impl Link {
    pub(crate) fn new(server: &Arc<Server>) -> Self {
        Self { connection: None, server: Arc::clone(server), next_host: None }
    }

    /// Runs one unnamed statement in one round trip; `{s}` stands for the schema. It succeeds only
    /// if its commit has ended without a warning. A write must call `{s}.durable`.
    pub(crate) fn query(
        &mut self,
        sql: &str,
        args: &[Arg<'_>],
        wait: Wait<'_>,
    ) -> Result<Vec<Row>, Trouble> {
        self.connect(wait)?;
        self.query_connected(sql, args, wait)
    }

    /// Runs statements without parameters, as one transaction unless they say otherwise.
    pub(crate) fn script(&mut self, sql: &str, wait: Wait<'_>) -> Result<(), Trouble> {
        self.connect(wait)?;
        self.script_connected(sql, wait)
    }

    /// As [`Link::script`], but never on a new connection.
    pub(crate) fn script_connected(&mut self, sql: &str, wait: Wait<'_>) -> Result<(), Trouble> {
        let sql = self.server.sql(sql);
        self.ask(wait, async |client| client.batch_execute(&sql).await)
    }

    /// As [`Link::query`], but never on a new connection, which would be outside of a transaction
    /// that was begun.
    pub(crate) fn query_connected(
        &mut self,
        sql: &str,
        args: &[Arg<'_>],
        wait: Wait<'_>,
    ) -> Result<Vec<Row>, Trouble> {
        let sql = self.server.sql(sql);
        self.ask(wait, async |client| client.query_typed(&sql, args).await)
    }

    /// As [`Link::query`], on a connection of its own to this host. It changes no other
    /// connection's choice of host.
    pub(crate) fn query_at(
        &self,
        host: usize,
        sql: &str,
        args: &[Arg<'_>],
        within: Duration,
    ) -> Result<Vec<Row>, Trouble> {
        let (sql, wait) = (self.server.sql(sql), Wait::up_to(within));
        let mut connection = self.connect_to(host, Wait::up_to(CONNECT_WITHIN))?;
        connection.ask(&self.server, wait, async |client| client.query_typed(&sql, args).await)
    }

    /// Leaves a server that is not the primary any more. Call it before the first attempt only, so
    /// that later ones try the other hosts.
    pub(crate) fn follow_primary(&mut self) {
        let primary = *self.server.primary.lock();
        self.connection.take_if(|it| primary.is_some_and(|known| it.server != Some(known.server)));
        self.next_host = primary.map(|primary| primary.host);
    }

    /// Notes that this connection's server has acknowledged a commit, so it is the primary.
    pub(crate) fn note_commit(&mut self) {
        let Some(connection) = &mut self.connection else { return };
        // Behind a pooler, an older connection may have got another server without knowing it.
        let is_first = !std::mem::replace(&mut connection.has_committed, true);
        if let Some(server) = connection.server {
            self.note_primary(server, is_first);
        }
    }

    /// Takes `server`, which this connection has reached, for the primary. Unless it `replaces` the
    /// known one, that stays.
    pub(crate) fn note_primary(&self, server: ServerId, replaces: bool) {
        let mut primary = self.server.primary.lock();
        if replaces || primary.is_none() {
            *primary = self.connection.as_ref().map(|it| Primary { host: it.host, server });
        }
    }

    /// Closes the socket at once. What was sent may still happen.
    pub(crate) fn disconnect(&mut self) {
        self.connection = None;
    }

    /// Closes the socket, and lets the other hosts come first.
    pub(crate) fn avoid_host(&mut self) {
        if let Some(connection) = self.connection.take() {
            self.demote(connection.host);
        }
    }

    /// Lets the other hosts come first, for all connections.
    fn demote(&self, host: usize) {
        self.server.preferred.store(host + 1, Relaxed);
        self.forget_primary(host);
    }

    fn forget_primary(&self, host: usize) {
        self.server.primary.lock().take_if(|primary| primary.host == host);
    }

    fn ask<T>(
        &mut self,
        wait: Wait<'_>,
        call: impl AsyncFnOnce(&Client) -> Result<T, Error>,
    ) -> Result<T, Trouble> {
        let connection = self.connection.take();
        let mut connection = connection.ok_or_else(|| Trouble::Passing("no connection".into()))?;
        let answer = connection.ask(&self.server, wait, call);
        match &answer {
            Ok(_) => self.connection = Some(connection),
            // A former primary accepts connections and never commits, so the others come first.
            Err(trouble) if trouble.may_pass() => self.demote(connection.host),
            Err(_) => {}
        }
        answer
    }

    fn connect(&mut self, wait: Wait<'_>) -> Result<(), Trouble> {
        let next_host = self.next_host.take();
        if self.connection.as_mut().is_some_and(Connection::is_open) {
            return Ok(());
        }
        self.connection = None;
        let hosts = &self.server.address.hosts;
        let first = next_host.unwrap_or_else(|| self.server.preferred.load(Relaxed));
        let (mut causes, mut refusal) = (Vec::new(), None);
        for host in (first..first + hosts.len()).map(|host| host % hosts.len()) {
            match self.connect_to(host, Wait { within: CONNECT_WITHIN, ..wait }) {
                Ok(connection) => {
                    self.server.preferred.store(host, Relaxed);
                    self.connection = Some(connection);
                    return Ok(());
                }
                Err(Trouble::Interrupted) => return Err(Trouble::Interrupted),
                Err(Trouble::Refused { cause, cure } | Trouble::Final { cause, cure }) => {
                    refusal = Some(Trouble::Refused { cause, cure });
                }
                Err(trouble) if hosts.len() == 1 => causes.push(trouble.describe()),
                Err(trouble) => causes.push(format!("{}: {}", hosts[host].0, trouble.describe())),
            }
            self.forget_primary(host);
        }
        Err(refusal.unwrap_or_else(|| Trouble::Passing(causes.join("; "))))
    }

    fn connect_to(&self, host: usize, wait: Wait<'_>) -> Result<Connection, Trouble> {
        let mut config: Config = self.server.address.hosts[host].1.clone();
        if let Some(secret) = &self.server.settings.secret {
            let cure = "Correct `store.secret_file`.";
            config.password(secret.read().map_err(|cause| Trouble::refused(cause, cure))?);
        }
        let mut connection = {
            let _runtime = self.server.runtime().enter();
            let mut connecting = pin!(async {
                match self.server.address.tls.clone() {
                    None => config.connect(NoTls).await.map(|made| Connection::new(made, host)),
                    Some(tls) => config.connect(tls).await.map(|made| Connection::new(made, host)),
                }
            });
            block_on(wait, |context| connecting.as_mut().poll(context))??
        };
        let sql = "SELECT current_setting('transaction_read_only')::boolean, \
                   current_setting('server_version_num')::integer, \
                   date_part('epoch', pg_postmaster_start_time()) AS server";
        let rows = connection
            .ask(&self.server, wait, async |client| client.query_typed(sql, &[]).await)?;
        connection.server = rows.first().map(ServerId::of);
        match rows.first().map(|row| (row.get(0), row.get::<_, i32>(1))) {
            Some((_, ..VERSION_MIN)) => {
                Err(Trouble::refused("its PostgreSQL is too old", "Use version 13 or later."))
            }
            Some((false, _)) => Ok(connection),
            _ => Err(Trouble::Passing(READ_ONLY.into())),
        }
    }
}

impl Connection {
    fn new<S, T>(made: (Client, tokio_postgres::Connection<S, T>), host: usize) -> Self
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (client, mut driver) = made;
        let messages: Messages = Box::new(move |context| driver.poll_message(context));
        Self { client, messages, host, server: None, has_committed: false }
    }

    /// False if the server has hung up or spoken since the last answer.
    fn is_open(&mut self) -> bool {
        (self.messages)(&mut Context::from_waker(Waker::noop())).is_pending()
    }

    fn ask<T>(
        &mut self,
        server: &Server,
        wait: Wait<'_>,
        call: impl AsyncFnOnce(&Client) -> Result<T, Error>,
    ) -> Result<T, Trouble> {
        let (mut answer, messages) = (pin!(call(&self.client)), &mut self.messages);
        let (mut warning, mut end) = (None, None);
        let answer = block_on(wait, |context| {
            loop {
                if let Poll::Ready(answer) = answer.as_mut().poll(context) {
                    return Poll::Ready(answer.map_err(Trouble::from));
                }
                // Only now, because the server's last words explain more than the end does.
                if let Some(end) = end.take() {
                    return Poll::Ready(Err(end));
                }
                match std::task::ready!(messages(context)) {
                    Some(Ok(AsyncMessage::Notice(notice))) if is_warning(&notice) => {
                        match may_concern_commit(&notice) {
                            true => warning = Some(notice.message().to_owned()),
                            false => log_warning(server, &notice),
                        }
                    }
                    Some(Ok(_)) => {}
                    Some(Err(error)) => end = Some(Trouble::from(error)),
                    None => end = Some(Trouble::Passing("the connection was closed".into())),
                }
            }
        })??;
        // A cancelled wait for the standby is answered with success, and a warning.
        warning.map_or(Ok(answer), |text| Err(Trouble::Passing(format!("it warned: {text}"))))
    }
}

fn is_warning(notice: &DbError) -> bool {
    notice.parsed_severity().is_none_or(|severity| severity == Severity::Warning)
}

/// A harmless warning may come with every login or every write.
fn log_warning(server: &Server, warning: &DbError) {
    let mut warned_at = server.warned_at.lock();
    if warned_at.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
        *warned_at = Some(Instant::now());
        let store = &server.address.location;
        tracing::warn!(store, warning = warning.message(), "the store sent a warning");
    }
}

struct Unpark {
    thread: Thread,
    is_woken: AtomicBool,
}

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Relaxed);
        self.thread.unpark();
    }
}

/// Polls on this thread. A runtime's own `block_on` would panic inside another runtime.
fn block_on<T>(
    wait: Wait<'_>,
    mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
) -> Result<T, Trouble> {
    let unpark = Arc::new(Unpark { thread: thread::current(), is_woken: AtomicBool::new(false) });
    let (waker, began) = (Waker::from(Arc::clone(&unpark)), Instant::now());
    // Inside a task, tokio would stop serving the socket once the task's budget is used up.
    let mut polled = pin!(tokio::task::unconstrained(std::future::poll_fn(&mut poll)));
    loop {
        if let Poll::Ready(result) = polled.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Ok(result);
        }
        if wait.stop.is_some_and(|stop| stop.load(Relaxed)) {
            return Err(Trouble::Interrupted);
        }
        if unpark.is_woken.swap(false, Relaxed) {
            continue;
        }
        if began.elapsed() >= wait.within {
            return Err(Trouble::Silent(format!("no answer within {:?}", wait.within)));
        }
        thread::park_timeout(LOOK_EVERY);
    }
}
