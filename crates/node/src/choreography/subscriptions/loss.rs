//! Finds the messages whose sagas may have run in the period that the log has lost. Such a message
//! begins no run until an operator has retried it.
//!
//! | message | evidence |
//! |---|---|
//! | an event of the store, or a held message | it was stored before the loss |
//! | from a broker that keeps a time with it | that time is before the loss |
//! | from another broker | it is redelivered, and the broker was not read past the loss yet |

use std::sync::Arc;

use handfast_brokers::{Broker, Incoming};
use handfast_node_base::{config::Action, platform::stored_texts::FailureKind::MayHaveRun};
use handfast_wire::StoredEvent;

use super::{
    held,
    message::field,
    subscriber::{NotHandled, Subscriber},
};

/// How long a broker may take to notice that the lost node is gone, and take its messages back.
const RETURNED_WITHIN_MS: u64 = 10 * 60_000;

/// The evidence about the messages of one consumer.
pub(super) struct BrokerEvidence<'a> {
    subscriber: &'a Subscriber,
    broker: Arc<dyn Broker>,
    /// `None` if the log has had no loss, or the subscription runs no sagas.
    lost_ms: Option<u64>,
    /// As in the subscription's note.
    read_up_to_ms: u64,
}

impl<'a> BrokerEvidence<'a> {
    pub fn new(subscriber: &'a Subscriber, broker: Arc<dyn Broker>, noted_ms: Option<u64>) -> Self {
        let runs_sagas = matches!(subscriber.settings.action, Action::Run { .. });
        let lost_ms = subscriber.lost_period.transactions_lost_ms.filter(|_| runs_sagas);
        Self { subscriber, broker, lost_ms, read_up_to_ms: noted_ms.unwrap_or(0) }
    }

    pub fn may_have_run(&self, message: &Incoming) -> bool {
        let Some(lost_ms) = self.lost_ms else { return false };
        match self.broker.stored_at_ms(message) {
            Some(stored_ms) => stored_ms <= lost_ms,
            None => message.is_redelivered && !self.is_past_loss(self.read_up_to_ms),
        }
    }

    /// Notes once that the broker is read past the loss, or each later restart would park the
    /// messages that the broker had sent ahead.
    pub async fn note_progress(&mut self) -> Result<(), String> {
        if self.is_past_loss(self.read_up_to_ms) {
            return Ok(());
        }
        let subscriber = self.subscriber;
        let read_ms = subscriber.groups.at_broker(subscriber.name()).read_up_to_ms;
        if self.is_past_loss(read_ms) {
            let notes = &subscriber.notes;
            notes.change(subscriber.name(), move |note| note.read_up_to_ms = Some(read_ms)).await?;
            self.read_up_to_ms = read_ms;
        }
        Ok(())
    }

    fn is_past_loss(&self, read_ms: u64) -> bool {
        self.lost_ms.is_none_or(|lost_ms| read_ms > lost_ms.saturating_add(RETURNED_WITHIN_MS))
    }
}

/// The reason with which a broker's message is held, so that the worker keeps the doubt.
pub(super) fn held_reason() -> String {
    MayHaveRun.write("the broker had it then")
}

impl Subscriber {
    /// Whether an event of the subscription's group may have had a run that the log lacks.
    pub(super) fn may_have_run(&self, event: &StoredEvent) -> bool {
        let is_marked = self.settings.broker.is_some()
            && field(&event.metadata, held::PARKED)
                .is_some_and(|why| MayHaveRun.read(&why).is_some());
        is_marked || self.lost_period.covers(event.at_ms)
    }

    /// Why no run begins under this gid.
    pub(super) fn lacks_run(&self, gid: &str) -> NotHandled {
        let all = self.store().lost_key();
        let cure = format!("skip it if {gid} has run, or retry it. For all of them: key {all}");
        NotHandled::MayHaveRun(MayHaveRun.write(&cure))
    }
}
