//! The connections of a listener. If all places are taken, an idle connection is closed for a new
//! one.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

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

/// All connections.
pub(super) struct Guests {
    patience: Patience,
    places: Arc<Semaphore>,
    began: Instant,
    all: Mutex<BTreeMap<u64, Arc<Guest>>>,
}

/// One connection.
pub(super) struct Guest {
    pub client: SocketAddr,
    pub patience: Patience,
    began: Instant,
    /// Since when no request is running, in µs since `began`; or [`BUSY`], or [`GONE`].
    idle_since: AtomicU64,
    has_asked: AtomicBool,
    leaves: Notify,
    /// Whether a request was answered before its body was read to the end.
    pub still_sends: AtomicBool,
    /// Whether the last answer is [`Endless`](super::Endless).
    pub is_endless: AtomicBool,
    pub interim: Interim,
}

const BUSY: u64 = u64::MAX;
const GONE: u64 = u64::MAX - 1;

/// The place of a connection. It is freed when this is dropped.
pub(super) struct Place {
    guests: Arc<Guests>,
    number: u64,
    pub guest: Arc<Guest>,
    _permit: OwnedSemaphorePermit,
}

impl Guests {
    pub fn new(most: usize, patience: Patience) -> Arc<Self> {
        let places = Arc::new(Semaphore::new(most));
        Arc::new(Self { patience, places, began: Instant::now(), all: Mutex::default() })
    }

    /// A place for a new connection. If none is free, the connection that has had no request for
    /// the longest time is closed.
    pub async fn place(self: &Arc<Self>, client: SocketAddr) -> Place {
        let free = Arc::clone(&self.places).try_acquire_owned();
        let permit = match free {
            Ok(permit) => permit,
            Err(_) => {
                self.dismiss_one();
                let permit = Arc::clone(&self.places).acquire_owned().await;
                permit.expect("the semaphore is never closed")
            }
        };
        let guest = Arc::new(Guest {
            client,
            patience: self.patience,
            began: self.began,
            idle_since: AtomicU64::new(since(self.began)),
            has_asked: AtomicBool::new(false),
            leaves: Notify::new(),
            still_sends: AtomicBool::new(false),
            is_endless: AtomicBool::new(false),
            interim: Interim::default(),
        });
        let mut all = self.lock();
        let number = all.last_key_value().map_or(0, |(last, _)| last + 1);
        all.insert(number, Arc::clone(&guest));
        drop(all);
        Place { guests: Arc::clone(self), number, guest, _permit: permit }
    }

    fn dismiss_one(&self) {
        let all = self.lock();
        // The connection may get a request at this moment. Then another one is closed.
        while let Some((since, guest)) = all
            .values()
            .map(|guest| (guest.idle_since.load(Relaxed), guest))
            .min_by_key(|one| one.0)
        {
            if since >= GONE {
                return;
            }
            if guest.dismiss(since) {
                return;
            }
        }
    }

    /// Closes every connection that has never had a request, because the server is stopping.
    pub fn dismiss_silent(&self) {
        for guest in self.lock().values().filter(|guest| !guest.has_asked.load(Relaxed)) {
            guest.dismiss(guest.idle_since.load(Relaxed));
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Guest>>> {
        // A panic leaves the map consistent, because each change is a single call.
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.guests.lock().remove(&self.number);
    }
}

impl Guest {
    /// Closes the connection if it has had no request since then. Returns whether it was closed.
    fn dismiss(&self, since: u64) -> bool {
        let is_idle =
            since < GONE && self.idle_since.compare_exchange(since, GONE, Relaxed, Relaxed).is_ok();
        if is_idle {
            self.leaves.notify_one();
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
            self.idle_since.fetch_update(Relaxed, Relaxed, |since| (since != GONE).then_some(BUSY));
        begun.is_ok()
    }

    /// Records that the request is answered.
    pub fn end(&self) {
        self.idle_since.store(since(self.began), Relaxed);
    }

    /// Records that the client reads a part of its answer, so that the connection is not idle yet.
    pub fn takes(&self) {
        let now = since(self.began);
        let _ =
            self.idle_since.fetch_update(Relaxed, Relaxed, |since| (since < GONE).then_some(now));
    }

    /// Returns when the connection must be closed because it has no request.
    pub async fn overstays(&self) {
        let silent = async {
            tokio::time::sleep(self.patience.first_request).await;
            if self.has_asked.load(Relaxed) {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! { () = self.leaves.notified() => {} () = silent => {} }
    }
}

fn since(began: Instant) -> u64 {
    u64::try_from(began.elapsed().as_micros()).unwrap_or(0)
}
