//! The addresses of a node and its standbys: which one to use, and whether it still answers.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use hyper::Method;
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{Ask, Transport};

/// After this time without an answer, the node is asked whether it runs at all.
const SLOW: Duration = Duration::from_millis(500);
/// The time that it has for the answer.
const PROBE_WITHIN: Duration = Duration::from_millis(1_500);
/// The least time between two probes of an address, however many calls wait for it.
const PROBE_EVERY: Duration = Duration::from_secs(1);
/// While the node is down, a client that fails fast lets one call through in this time.
const TRIAL_EVERY: Duration = Duration::from_secs(1);

/// At least one address. An address is named by its index.
pub(crate) struct Addresses {
    all: Vec<Address>,
    /// Where the next call begins.
    current: AtomicUsize,
    /// When the next call may find out whether a node that is down is back.
    next_trial: Mutex<Instant>,
}

struct Address {
    /// Without a slash at the end.
    base: String,
    next_probe: Mutex<Instant>,
    /// Changes when a probe gets no answer.
    silent: watch::Sender<()>,
    /// Whether the last attempt has failed to connect.
    is_down: AtomicBool,
}

impl Addresses {
    pub fn new(bases: Vec<String>) -> Self {
        let address = |base| Address {
            base,
            next_probe: Mutex::new(Instant::now()),
            silent: watch::Sender::new(()),
            is_down: AtomicBool::new(false),
        };
        Self {
            all: bases.into_iter().map(address).collect(),
            current: AtomicUsize::new(0),
            next_trial: Mutex::new(Instant::now()),
        }
    }

    pub fn count(&self) -> usize {
        self.all.len()
    }

    pub fn base(&self, at: usize) -> &str {
        &self.all[at].base
    }

    /// All addresses, for messages.
    pub fn list(&self) -> String {
        self.all.iter().map(|address| &*address.base).collect::<Vec<_>>().join(",")
    }

    pub fn current(&self) -> usize {
        self.current.load(Relaxed)
    }

    /// Lets later calls begin at an address that has answered.
    pub fn stay(&self, at: usize) {
        self.current.store(at, Relaxed);
    }

    /// Returns the address after one that has failed. Later calls begin there, unless another call
    /// has chosen already: many calls that fail together move on only once.
    pub fn leave(&self, at: usize) -> usize {
        let next = (at + 1) % self.all.len();
        let _ = self.current.compare_exchange(at, next, Relaxed, Relaxed);
        next
    }

    /// Records whether an attempt has got a connection.
    pub fn note_attempt(&self, at: usize, has_connected: bool) {
        let was_down = self.all[at].is_down.swap(!has_connected, Relaxed);
        if !was_down && !has_connected {
            *self.next_trial.lock() = Instant::now() + TRIAL_EVERY;
        }
    }

    /// Whether the last attempt at every address has failed to connect.
    pub fn are_all_down(&self) -> bool {
        self.all.iter().all(|address| address.is_down.load(Relaxed))
    }

    /// Whether it is the caller's turn to try a node that is down.
    pub fn take_trial(&self) -> bool {
        let now = Instant::now();
        let mut next_trial = self.next_trial.lock();
        let is_due = now >= *next_trial;
        if is_due {
            *next_trial = now + TRIAL_EVERY;
        }
        is_due
    }
}

impl Transport {
    /// Awaits `work`, unless the node turns out not to answer at all. A paused process, or a
    /// machine that is gone, closes no connection, and looks like a node that waits for a lock.
    /// With one address there is nowhere else to go, so nothing is probed.
    pub async fn unless_silent<T>(
        self: &Arc<Self>,
        at: usize,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let silent = async {
            if self.addresses.count() == 1 {
                return pending().await;
            }
            sleep(SLOW).await;
            let mut silent = self.addresses.all[at].silent.subscribe();
            loop {
                self.probe(at);
                tokio::select! {
                    _ = silent.changed() => return,
                    () = sleep(SLOW) => {}
                }
            }
        };
        tokio::select! {
            biased;
            done = work => Some(done),
            () = silent => None,
        }
    }

    /// The probe is a task, so that the client also moves on if every caller gives up sooner, as
    /// the renewal of a short lease does.
    fn probe(self: &Arc<Self>, at: usize) {
        let now = Instant::now();
        let mut next_probe = self.addresses.all[at].next_probe.lock();
        if now < *next_probe {
            return;
        }
        *next_probe = now + PROBE_EVERY;
        let transport = Arc::clone(self);
        tokio::spawn(async move {
            let ask = Ask::new(Method::GET, "/healthz".into(), None, PROBE_WITHIN, Duration::ZERO);
            if transport.exchange(at, &ask, PROBE_WITHIN).await.is_err() {
                transport.addresses.leave(at);
                transport.addresses.all[at].silent.send_replace(());
            }
        });
    }
}
