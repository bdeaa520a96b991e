//! Remembers what a broker said about its destinations, so that few transactions wait for it.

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
    /// It takes none, and why.
    Refuses(String),
    /// The broker did not say.
    Unknown,
}

/// The broker's response, and when it expires. Concurrent callers share one request.
type CachedLookup = Arc<OnceCell<(Destination, Instant)>>;

pub(super) struct Destinations {
    /// How long a transaction may wait for an answer.
    within: Duration,
    answers: Mutex<HashMap<String, CachedLookup>>,
}

impl Destinations {
    pub(super) fn new(within: Duration) -> Self {
        Self { within, answers: Mutex::default() }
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
                // Whoever creates it now must not be refused again.
                Ok(Err(Failure::Refused(why))) => (Destination::Refuses(why), 0),
                Ok(Err(_)) | Err(_) => (Destination::Unknown, 5),
            };
            (found, Instant::now() + Duration::from_secs(seconds))
        };
        self.answer(to).get_or_init(ask).await.0.clone()
    }

    /// The last limit that the broker told, however old it is.
    pub(super) fn last_limit(&self, to: &str) -> Destination {
        match self.answers.lock().get(to).and_then(|answer| answer.get()) {
            Some((takes @ Destination::Takes { .. }, _)) => takes.clone(),
            _ => Destination::Unknown,
        }
    }

    pub(super) fn forget(&self, to: &str) {
        self.answers.lock().remove(to);
    }

    fn answer(&self, to: &str) -> CachedLookup {
        let mut answers = self.answers.lock();
        let counts = |answer: &&CachedLookup| answer.get().is_none_or(|it| Instant::now() < it.1);
        if let Some(answer) = answers.get(to).filter(counts) {
            return Arc::clone(answer);
        }
        if answers.len() >= DESTINATIONS_MAX {
            answers.clear();
        }
        let answer = CachedLookup::default();
        answers.insert(to.into(), Arc::clone(&answer));
        answer
    }
}

/// A refusal counts only if the broker answers otherwise. A refused login, as while a password is
/// changed, says nothing about the message or its destination.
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
