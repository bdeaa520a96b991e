//! Caches whether a broker's destinations (topics, subjects or queues) take messages, and of which
//! size. The node checks a message before the commit, because a delivery that the broker refuses
//! afterwards would be stuck. Without the cache, every such transaction would wait for a request to
//! the broker. `Publisher` owns one cache for each broker.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_brokers::{Broker, Failure};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// Templates can name any number of destinations. Beyond this many, all are asked for again.
const DESTINATIONS_MAX: usize = 4_096;

/// What is known of a destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// It takes messages of up to this many bytes, perhaps only those with a key.
    Takes { bytes_max: usize, needs_key: bool },
    /// It takes no messages, for this reason.
    Refuses(String),
    /// The broker did not say.
    Unknown,
}

/// The broker's response, and when it expires. Concurrent callers share one request.
type CachedLookup = Arc<OnceCell<(Destination, Instant)>>;

pub(super) struct Destinations {
    /// How long a transaction may wait for an answer.
    within: Duration,
    lookups: Mutex<HashMap<String, CachedLookup>>,
}

impl Destinations {
    pub(super) fn new(within: Duration) -> Self {
        Self { within, lookups: Mutex::default() }
    }

    pub(super) async fn look_up(&self, broker: &dyn Broker, to: &str) -> Destination {
        let ask = async || {
            let takes = async {
                let bytes_max = broker.destination(to).await?;
                Ok(Destination::Takes { bytes_max, needs_key: broker.needs_key(to).await? })
            };
            let asked = async { unless_locked_out(broker, takes.await).await };
            let (found, seconds) = match tokio::time::timeout(self.within, asked).await {
                Ok(Ok(takes)) => (takes, 60),
                // A refusal is not cached, so that a destination works as soon as somebody creates
                // it.
                Ok(Err(Failure::Refused(why))) => (Destination::Refuses(why), 0),
                Ok(Err(_)) | Err(_) => (Destination::Unknown, 5),
            };
            (found, Instant::now() + Duration::from_secs(seconds))
        };
        self.cached_lookup(to).get_or_init(ask).await.0.clone()
    }

    /// The last limit that the broker told, however old it is.
    pub(super) fn last_limit(&self, to: &str) -> Destination {
        match self.lookups.lock().get(to).and_then(|lookup| lookup.get()) {
            Some((takes @ Destination::Takes { .. }, _)) => takes.clone(),
            _ => Destination::Unknown,
        }
    }

    pub(super) fn forget(&self, to: &str) {
        self.lookups.lock().remove(to);
    }

    fn cached_lookup(&self, to: &str) -> CachedLookup {
        let mut lookups = self.lookups.lock();
        let is_fresh = |lookup: &&CachedLookup| lookup.get().is_none_or(|it| Instant::now() < it.1);
        if let Some(lookup) = lookups.get(to).filter(is_fresh) {
            return Arc::clone(lookup);
        }
        if lookups.len() >= DESTINATIONS_MAX {
            lookups.clear();
        }
        let lookup = CachedLookup::default();
        lookups.insert(to.into(), Arc::clone(&lookup));
        lookup
    }
}

/// Turns a refusal into "unavailable" if the broker does not answer a ping either. A refused login,
/// as while a password is changed, says nothing about the message or its destination.
pub(super) async fn unless_locked_out<T>(
    broker: &dyn Broker,
    result: Result<T, Failure>,
) -> Result<T, Failure> {
    match result {
        Err(Failure::Refused(why)) if broker.ping().await.is_err() => {
            Err(Failure::Unavailable(why))
        }
        result => result,
    }
}
