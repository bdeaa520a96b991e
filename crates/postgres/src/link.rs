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

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_postgres::{AsyncMessage, Client, Config, Error, NoTls, Row, error::Severity};

use crate::{
    args::Arg,
    database::Server,
    trouble::{READ_ONLY, Trouble},
};

/// How long one host may take to accept a connection and its login.
const CONNECT_WITHIN: Duration = Duration::from_secs(3);
/// How soon a wait notices its flag.
const LOOK_EVERY: Duration = Duration::from_millis(50);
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
}

type Messages =
    Box<dyn FnMut(&mut Context<'_>) -> Poll<Option<Result<AsyncMessage, Error>>> + Send>;

struct Connection {
    client: Client,
    /// Moves the bytes, and yields what the server says besides its answers.
    messages: Messages,
    host: usize,
}

impl Link {
    pub(crate) fn new(server: &Arc<Server>) -> Self {
        Self { connection: None, server: Arc::clone(server) }
    }

    /// Runs one unnamed statement in one round trip; `{s}` stands for the schema. It succeeds only
    /// if its transaction has ended without a warning. A write must call `{s}.durable`.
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

    /// Closes the socket at once. What was sent may still happen.
    pub(crate) fn disconnect(&mut self) {
        self.connection = None;
    }

    /// Closes the socket, and lets the other hosts come first.
    pub(crate) fn avoid_host(&mut self) {
        if let Some(connection) = self.connection.take() {
            self.server.preferred.store(connection.host + 1, Relaxed);
        }
    }

    fn ask<T>(
        &mut self,
        wait: Wait<'_>,
        call: impl AsyncFnOnce(&Client) -> Result<T, Error>,
    ) -> Result<T, Trouble> {
        let connection = self.connection.take();
        let mut connection = connection.ok_or_else(|| Trouble::Passing("no connection".into()))?;
        let answer = connection.ask(wait, call);
        match &answer {
            Ok(_) => self.connection = Some(connection),
            // A former primary accepts connections and never commits, so the others come first.
            Err(trouble) if trouble.may_pass() => {
                self.server.preferred.store(connection.host + 1, Relaxed);
            }
            Err(_) => {}
        }
        answer
    }

    fn connect(&mut self, wait: Wait<'_>) -> Result<(), Trouble> {
        if self.connection.as_mut().is_some_and(Connection::is_open) {
            return Ok(());
        }
        self.connection = None;
        let (hosts, first) = (&self.server.address.hosts, self.server.preferred.load(Relaxed));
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
                   current_setting('server_version_num')::integer";
        let rows = connection.ask(wait, async |client| client.query_typed(sql, &[]).await)?;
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
        Self { client, messages: Box::new(move |context| driver.poll_message(context)), host }
    }

    /// False if the server has hung up or spoken since the last answer.
    fn is_open(&mut self) -> bool {
        (self.messages)(&mut Context::from_waker(Waker::noop())).is_pending()
    }

    fn ask<T>(
        &mut self,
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
                    Some(Ok(AsyncMessage::Notice(notice))) => {
                        if notice.parsed_severity().is_none_or(|it| it == Severity::Warning) {
                            warning = Some(notice.message().to_owned());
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
