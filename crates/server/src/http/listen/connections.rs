//! The connections of a listener. If all places are taken, an idle connection is closed for a new
//! one.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};

use super::Interim;

/// How long a connection may keep its place without progress.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// From the beginning of the connection to the end of its first request's headers.
    pub first_request: Duration,
    /// While the client reads nothing of its answer.
    pub answer: Duration,
    /// For a client that already has its answer to finish what it sends.
    pub rest: Duration,
}

impl Default for Patience {
    fn default() -> Self {
        let half_a_minute = Duration::from_secs(30);
        let first_request = Duration::from_secs(10);
        Self { first_request, answer: half_a_minute, rest: half_a_minute }
    }
}

/// The connections of a listener. If this is dropped, each ends after its running request.
pub struct Connections {
    patience: Patience,
    places: Arc<Semaphore>,
    began: Instant,
    all: Open,
    stop: watch::Sender<()>,
}

/// The open connections, by their numbers.
type Open = Arc<Mutex<BTreeMap<u64, Arc<Connection>>>>;

/// Tells a connection that it must end after its running request.
pub(super) type Stopping = watch::Receiver<()>;

/// One connection.
pub(super) struct Connection {
    pub client: SocketAddr,
    pub patience: Patience,
    began: Instant,
    /// Since when no request is running, in µs since `began`; or [`BUSY`], or [`GONE`].
    idle_since: AtomicU64,
    has_asked: AtomicBool,
    closing: Notify,
    /// Whether a request was answered before its body was read to the end.
    pub still_sends: AtomicBool,
    /// Whether the last answer is [`Endless`](super::Endless).
    pub is_endless: AtomicBool,
    pub interim: Interim,
}

const BUSY: u64 = u64::MAX;
const GONE: u64 = u64::MAX - 1;

/// The place of a connection. It is freed when this is dropped.
pub(super) struct ConnectionPermit {
    all: Open,
    number: u64,
    pub connection: Arc<Connection>,
    _permit: OwnedSemaphorePermit,
}

impl Connections {
    pub(super) fn new(most: usize, patience: Patience) -> Self {
        let (places, stop) = (Arc::new(Semaphore::new(most)), watch::Sender::new(()));
        Self { patience, places, began: Instant::now(), all: Open::default(), stop }
    }

    /// Lets running requests finish. Returns when all connections have ended.
    pub async fn shutdown(self) {
        self.stop.send_replace(());
        self.stop.closed().await;
    }

    pub(super) fn stopping(&self) -> Stopping {
        self.stop.subscribe()
    }

    /// A place for a new connection. If none is free, the connection that has had no request for
    /// the longest time is closed.
    pub(super) async fn place(&self, client: SocketAddr) -> ConnectionPermit {
        let free = Arc::clone(&self.places).try_acquire_owned();
        let permit = match free {
            Ok(permit) => permit,
            Err(_) => {
                self.close_idle();
                let permit = Arc::clone(&self.places).acquire_owned().await;
                permit.expect("the semaphore is never closed")
            }
        };
        let connection = Arc::new(Connection {
            client,
            patience: self.patience,
            began: self.began,
            idle_since: AtomicU64::new(since(self.began)),
            has_asked: AtomicBool::new(false),
            closing: Notify::new(),
            still_sends: AtomicBool::new(false),
            is_endless: AtomicBool::new(false),
            interim: Interim::default(),
        });
        let mut all = self.all.lock();
        let number = all.last_key_value().map_or(0, |(last, _)| last + 1);
        all.insert(number, Arc::clone(&connection));
        drop(all);
        ConnectionPermit { all: Arc::clone(&self.all), number, connection, _permit: permit }
    }

    fn close_idle(&self) {
        let all = self.all.lock();
        // The connection may get a request at this moment. Then another one is closed.
        while let Some((since, connection)) = all
            .values()
            .map(|connection| (connection.idle_since.load(Relaxed), connection))
            .min_by_key(|one| one.0)
        {
            if since >= GONE {
                return;
            }
            if connection.close(since) {
                return;
            }
        }
    }

    /// Closes every connection that has never had a request, because the server is stopping.
    pub(super) fn close_silent(&self) {
        for connection in
            self.all.lock().values().filter(|connection| !connection.has_asked.load(Relaxed))
        {
            connection.close(connection.idle_since.load(Relaxed));
        }
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.all.lock().remove(&self.number);
    }
}

impl Connection {
    /// Closes the connection if it has had no request since then. Returns whether it was closed.
    fn close(&self, since: u64) -> bool {
        let is_idle =
            since < GONE && self.idle_since.compare_exchange(since, GONE, Relaxed, Relaxed).is_ok();
        if is_idle {
            self.closing.notify_one();
        }
        is_idle
    }

    /// Records that a request begins. Returns `false` if the connection is being closed; then the
    /// request must not run.
    pub fn begin(&self) -> bool {
        self.has_asked.store(true, Relaxed);
        self.still_sends.store(false, Relaxed);
        self.is_endless.store(false, Relaxed);
        let begun =
            self.idle_since.try_update(Relaxed, Relaxed, |since| (since != GONE).then_some(BUSY));
        begun.is_ok()
    }

    /// Records that the request is answered.
    pub fn end(&self) {
        self.idle_since.store(since(self.began), Relaxed);
    }

    /// Records that the client reads a part of its answer, so that the connection is not idle yet.
    pub fn takes(&self) {
        let now = since(self.began);
        let _ = self.idle_since.try_update(Relaxed, Relaxed, |since| (since < GONE).then_some(now));
    }

    /// Returns when the connection must be closed because it has no request.
    pub async fn must_close(&self) {
        let silent = async {
            tokio::time::sleep(self.patience.first_request).await;
            if self.has_asked.load(Relaxed) {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! { () = self.closing.notified() => {} () = silent => {} }
    }
}

fn since(began: Instant) -> u64 {
    u64::try_from(began.elapsed().as_micros()).unwrap_or(0)
}
