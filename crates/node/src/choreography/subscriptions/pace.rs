//! Slows a relay down at a destination that has not answered, or not confirmed a message.
//!
//! An exchange refuses a message if one of its queues is full, and the other queues keep it. So
//! each try leaves copies there. The relay tries one message, ever more rarely, and sends more only
//! as the destination takes them. That *trial* runs beside the batches, because a queue that has
//! lost its nodes may not answer at all.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_brokers::{Broker, Failure, Outgoing};
use tokio::sync::oneshot::{self, error::TryRecvError};

const PAUSE_FIRST: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The longest pause after a trial that has sent nothing, and so has left no copy.
const PAUSE_UNSENT_MAX: Duration = Duration::from_secs(4);
/// A destination that has taken so many messages of one batch gets any number again.
const WINDOW_MAX: usize = 512;
/// Most destinations that are slowed down. Those that failed longest ago make room.
const DESTINATIONS_MAX: usize = 1_000;

/// By destination.
#[derive(Default)]
pub(super) struct Paces(BTreeMap<String, Pace>);

struct Pace {
    /// The most messages of a batch, and how many of the present one were sent.
    window: usize,
    sent: usize,
    pause: Duration,
    not_before: Instant,
    /// The last failure, until a message is confirmed.
    why: Option<String>,
    /// The id of the message that is being tried.
    trial: Option<(String, oneshot::Receiver<TrialResult>)>,
    /// The id of the message that a trial has published, and whether it has reached a queue.
    published: Option<(String, bool)>,
}

pub(super) enum TrialResult {
    Published {
        is_routed: bool,
    },
    /// The destination has not answered, and nothing was sent.
    Silent(String),
    Unconfirmed(String),
    /// The destination answers, and the fault is with this message.
    NotTaken,
}

/// What is to be done with a message.
pub(super) enum NextAction {
    Send,
    /// A trial has published it.
    Published {
        is_routed: bool,
    },
    /// It waits for the next batch.
    Next,
    /// It waits for its destination, which has failed for this reason.
    Wait(String),
}

/// Tries one message at a destination that has failed.
pub(super) async fn trial(broker: Arc<dyn Broker>, message: Outgoing) -> TrialResult {
    if let Err(Failure::Unavailable(why)) = broker.destination(&message.to).await {
        return TrialResult::Silent(why);
    }
    match broker.publish_if_routed(vec![message]).await.pop() {
        Some(Ok(is_routed)) => TrialResult::Published { is_routed },
        Some(Err(Failure::Unknown(why))) => TrialResult::Unconfirmed(why),
        Some(Err(Failure::Unavailable(_) | Failure::Refused(_))) | None => TrialResult::NotTaken,
    }
}

impl Pace {
    fn take_result_of_trial(&mut self) {
        let Some((id, mut result)) = self.trial.take() else { return };
        let (why, pause_max) = match result.try_recv() {
            Err(TryRecvError::Empty) => return self.trial = Some((id, result)),
            Ok(TrialResult::Silent(why)) => (why, PAUSE_UNSENT_MAX),
            Ok(TrialResult::Unconfirmed(why)) => (why, PAUSE_MAX),
            Ok(TrialResult::Published { is_routed }) => {
                return (self.why, self.published) = (None, Some((id, is_routed)));
            }
            Ok(TrialResult::NotTaken) | Err(TryRecvError::Closed) => return self.why = None,
        };
        (self.why, self.pause) = (Some(why), pause_max.min(2 * self.pause));
        self.not_before = Instant::now() + self.pause;
    }
}

impl Paces {
    /// Whether a destination has failed, and no trial has succeeded since.
    pub fn has_failed(&self, to: &str) -> bool {
        self.0.get(to).is_some_and(|pace| pace.why.is_some())
    }

    /// Counts a message that is to be sent. `start_trial` begins a [`trial`] of it.
    pub fn admit(
        &mut self,
        message: &Outgoing,
        start_trial: impl FnOnce() -> oneshot::Receiver<TrialResult>,
    ) -> NextAction {
        let Some(pace) = self.0.get_mut(&message.to) else { return NextAction::Send };
        pace.take_result_of_trial();
        if let Some((_, is_routed)) = pace.published.take_if(|(id, _)| *id == message.id) {
            return NextAction::Published { is_routed };
        }
        if let Some(why) = &pace.why {
            if pace.trial.is_none() && pace.not_before <= Instant::now() {
                pace.trial = Some((message.id.clone(), start_trial()));
            }
            return NextAction::Wait(why.clone());
        }
        if pace.sent == pace.window {
            return NextAction::Next;
        }
        pace.sent += 1;
        NextAction::Send
    }

    pub fn failed(&mut self, to: &str, why: &str) {
        // Another message of the same batch has failed.
        if self.has_failed(to) {
            return;
        }
        let published = self.0.remove(to).and_then(|before| before.published);
        if self.0.len() == DESTINATIONS_MAX {
            let oldest = self.0.iter().min_by_key(|(_, pace)| pace.not_before);
            oldest.map(|(to, _)| to.clone()).and_then(|oldest| self.0.remove(&oldest));
        }
        let (why, pause) = (Some(why.into()), PAUSE_FIRST);
        let not_before = Instant::now() + pause;
        let pace = Pace { window: 1, sent: 0, pause, not_before, why, trial: None, published };
        self.0.insert(to.into(), pace);
    }

    pub fn end_batch(&mut self) {
        self.0.retain(|_, pace| {
            if std::mem::take(&mut pace.sent) == pace.window && pace.why.is_none() {
                pace.window *= 2;
            }
            pace.window <= WINDOW_MAX
        });
    }
}
