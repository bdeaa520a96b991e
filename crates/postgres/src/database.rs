//! The store's database: its address, and a pool of connections for any thread.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI32, AtomicUsize, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use handfast_log::LogError;
use parking_lot::{Condvar, Mutex};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio_postgres::Row;

use crate::{
    StoreSettings,
    address::Address,
    args::Arg,
    clock::Clock,
    link::{Link, Wait},
    primary::Primary,
    schema::{self, LogLayout},
    trouble::Trouble,
};

/// Most connections of the pool.
const POOL_MAX: usize = 4;
/// How long a call through the pool tries to reach the store.
pub(crate) const TRIES_FOR: Duration = Duration::from_secs(3);
/// How long one statement may take at first.
pub(crate) const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// The time between two attempts.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);

/// What every connection to one store needs.
pub(crate) struct Server {
    pub settings: StoreSettings,
    pub address: Address,
    /// The host to try first.
    pub preferred: AtomicUsize,
    /// `None` after a failure there.
    pub primary: Mutex<Option<Primary>>,
    /// When a harmless warning of the server was last logged.
    pub warned_at: Mutex<Option<Instant>>,
    /// The store may have a later one that this node has not seen yet.
    layout: Mutex<LogLayout>,
    /// As of this node's last announcement.
    /// The lowest format that a living node has announced.
    oldest_node_format: AtomicI32,
    clock: Clock,
    /// The schema's name, quoted.
    schema: String,
    /// Its thread only wakes callers, which drive their own connections.
    runtime: Option<Runtime>,
}

impl Server {
    pub(crate) fn runtime(&self) -> &Handle {
        self.runtime.as_ref().expect("it is taken only when dropped").handle()
    }

    /// Puts the schema in the place of each `{s}`.
    pub(crate) fn sql(&self, text: &str) -> String {
        text.replace("{s}", &self.schema)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // A plain drop panics inside another runtime.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// One store. Clones share the pool.
#[derive(Clone)]
pub(crate) struct Database {
    server: Arc<Server>,
    pool: Arc<Pool>,
}

struct Pool {
    /// The last one is used first, so the others connect only under load.
    idle: Mutex<Vec<Link>>,
    returned: Condvar,
}

impl Database {
    /// Checks the settings. Does not connect yet.
    pub(crate) fn new(settings: &StoreSettings) -> Result<Self, LogError> {
        let unusable = |cause: String| LogError::Unusable {
            location: "the store".into(),
            cause,
            cure: "Correct the settings under `store`.".into(),
        };
        schema::check_name(&settings.schema).map_err(unusable)?;
        settings.secret.as_ref().map(|secret| secret.read()).transpose().map_err(unusable)?;
        let address = Address::new(settings).map_err(unusable)?;
        let mut runtime = Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).thread_name("store").enable_all().build();
        let runtime = runtime.map_err(|error| {
            Trouble::Passing(format!("no thread could be started: {error}")).at(&address.location)
        })?;
        let server = Arc::new(Server {
            settings: settings.clone(),
            address,
            preferred: AtomicUsize::new(0),
            primary: Mutex::default(),
            warned_at: Mutex::default(),
            layout: Mutex::new(LogLayout::Plain),
            oldest_node_format: AtomicI32::new(crate::schema::ANNOUNCED_FORMAT),
            clock: Clock::default(),
            schema: schema::quoted(&settings.schema),
            runtime: Some(runtime),
        });
        let idle = Mutex::new((0..POOL_MAX).map(|_| Link::new(&server)).collect());
        Ok(Self { server, pool: Arc::new(Pool { idle, returned: Condvar::new() }) })
    }

    pub(crate) fn settings(&self) -> &StoreSettings {
        &self.server.settings
    }

    /// See [`LogReader::is_migrated`](handfast_log::LogReader::is_migrated).
    pub(crate) fn is_migrated(&self) -> bool {
        self.layout() >= LogLayout::Labels
    }

    pub(crate) fn layout(&self) -> LogLayout {
        *self.server.layout.lock()
    }

    pub(crate) fn oldest_node_format(&self) -> i32 {
        self.server.oldest_node_format.load(Relaxed)
    }

    pub(crate) fn set_oldest_node_format(&self, format: i32) {
        self.server.oldest_node_format.store(format, Relaxed);
    }

    pub(crate) fn raise_layout(&self, seen: LogLayout) {
        let mut layout = self.server.layout.lock();
        *layout = seen.max(*layout);
    }

    /// The time of the cluster. It is set only once a map was read.
    pub(crate) fn clock(&self) -> &Clock {
        &self.server.clock
    }

    /// The address without secrets.
    pub(crate) fn location(&self) -> &str {
        &self.server.address.location
    }

    pub(crate) fn host_count(&self) -> usize {
        self.server.address.hosts.len()
    }

    pub(crate) fn host_name(&self, host: usize) -> &str {
        &self.server.address.hosts[host].0
    }

    /// Lets all connections move to this server.
    pub(crate) fn change_primary(&self, primary: Primary) {
        *self.server.primary.lock() = Some(primary);
    }

    /// The error for a caller that does not try again.
    pub(crate) fn error(&self, trouble: Trouble) -> LogError {
        trouble.at(self.location())
    }

    /// A connection of the caller's own. It connects when it is first used.
    pub(crate) fn link(&self) -> Link {
        Link::new(&self.server)
    }

    /// Runs a statement that may be repeated, without a fence. Tries for a few seconds.
    pub(crate) fn query(&self, sql: &str, args: &[Arg<'_>]) -> Result<Vec<Row>, LogError> {
        let rows = self.pooled(|link| link.query(sql, args, Wait::up_to(ANSWER_WITHIN)));
        rows.map_err(|trouble| self.error(trouble))
    }

    /// Makes attempts on a connection of the pool, for a few seconds.
    pub(crate) fn pooled<T>(
        &self,
        mut attempt: impl FnMut(&mut Link) -> Result<T, Trouble>,
    ) -> Result<T, Trouble> {
        let until = Instant::now() + TRIES_FOR;
        let mut idle = self.pool.idle.lock();
        self.pool.returned.wait_while_until(&mut idle, |idle| idle.is_empty(), until);
        let mut link =
            idle.pop().ok_or_else(|| Trouble::Passing("all connections are busy".into()))?;
        drop(idle);
        link.follow_primary();
        let mut lent = Lent { link: Some(link), pool: &self.pool };
        loop {
            match attempt(lent.link.as_mut().expect("it is taken only when dropped")) {
                Err(trouble) if trouble.may_pass() && Instant::now() < until => {
                    thread::sleep(PAUSE)
                }
                result => return result,
            }
        }
    }

    /// Closes the idle connections of the pool.
    pub(crate) fn disconnect(&self) {
        self.pool.idle.lock().iter_mut().for_each(Link::disconnect);
    }
}

/// Returns a connection to the pool, also after a panic.
struct Lent<'a> {
    link: Option<Link>,
    pool: &'a Pool,
}

impl Drop for Lent<'_> {
    fn drop(&mut self) {
        self.pool.idle.lock().extend(self.link.take());
        self.pool.returned.notify_one();
    }
}
