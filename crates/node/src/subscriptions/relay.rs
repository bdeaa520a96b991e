//! Publishes events. One batch is under way at a time, and its messages do not wait for each other.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    convert::Infallible,
};

use chrono::{DateTime, SecondsFormat};
use handfast_brokers::{Broker, Failure, Outgoing};
use handfast_wire::{StoredEvent, TakenEvent};
use serde::Serialize;

use super::{
    held,
    message::Message,
    subscriber::{NotHandled, Pauses, Subscriber},
};
use crate::{events::groups::Side, message_form::EVENT_TYPE};

const BATCH: usize = 1_000;
/// Most destinations whose limits are remembered.
const DESTINATIONS_MAX: usize = 1_000;

#[derive(Serialize)]
struct CloudEvent<'a> {
    specversion: &'static str,
    datacontenttype: &'static str,
    #[serde(flatten)]
    message: &'a Message,
}

struct Relay<'a> {
    subscriber: &'a Subscriber,
    broker: &'a dyn Broker,
    to: &'a str,
    /// The most bytes of a message, by destination. Forgotten after each failure.
    limits: BTreeMap<String, usize>,
}

/// Relays until the group fails. While the broker fails, it waits.
pub(super) async fn run(
    subscriber: &Subscriber,
    resource: &str,
    to: &str,
    pauses: &mut Pauses,
) -> Result<Infallible, NotHandled> {
    let broker = subscriber.broker(resource).map_err(NotHandled::Later)?;
    let mut relay = Relay { subscriber, broker: &*broker, to, limits: BTreeMap::new() };
    loop {
        let (lease, events) = subscriber.take(BATCH).await?;
        if let Some(why) = relay.batch(&lease, events).await? {
            relay.limits.clear();
            let why = format!("`{resource}` does not take events: {why}");
            subscriber.stumble(Side::Broker, why, pauses).await;
        } else {
            subscriber.goes_on(Side::Broker);
            *pauses = Pauses::new();
        }
    }
}

impl Relay<'_> {
    /// Publishes the events of a lease, and ends it. Returns why the broker has not taken some.
    async fn batch(
        &mut self,
        lease: &str,
        events: Vec<TakenEvent>,
    ) -> Result<Option<String>, NotHandled> {
        let (mut done, mut sent, mut messages) = (Vec::new(), Vec::new(), Vec::new());
        let (mut failed, mut trouble) = (BTreeMap::new(), None);
        for TakenEvent { key, event, .. } in events {
            let position = event.position;
            if event.stream.starts_with(held::PREFIX) {
                done.push(position);
            } else if let Entry::Vacant(failure) = failed.entry(key.clone()) {
                match self.message(event).await {
                    Ok(message) => {
                        sent.push((key, position, message.to != self.to));
                        messages.push(message);
                    }
                    Err(NotHandled::Failed(why)) => _ = failure.insert((position, why)),
                    Err(NotHandled::Later(why)) => {
                        trouble = Some(why);
                        break;
                    }
                }
            }
        }
        let (ignored, mut behind) = (done.len(), BTreeSet::new());
        for ((key, position, is_filled), result) in
            sent.into_iter().zip(self.broker.publish(messages).await)
        {
            match result {
                // It is sent again after the one that failed.
                _ if behind.contains(&key) => {}
                Ok(()) => done.push(position),
                Err(Failure::Refused(why)) if is_filled => {
                    failed.insert(key.clone(), (position, why));
                    behind.insert(key);
                }
                Err(failure) => {
                    trouble.get_or_insert(failure.to_string());
                    failed.remove(&key);
                    behind.insert(key);
                }
            }
        }
        self.subscriber.count("done", done.len() - ignored);
        self.subscriber.done(lease, done, failed.is_empty()).await?;
        if !failed.is_empty() {
            for (position, why) in failed.into_values() {
                self.subscriber.failed(lease, position, why).await?;
            }
            self.subscriber.done(lease, Vec::new(), true).await?;
        }
        Ok(trouble)
    }

    /// The message for an event, if its destination can take it.
    async fn message(&mut self, event: StoredEvent) -> Result<Outgoing, NotHandled> {
        let (position, at_ms, source) = (event.position, event.at_ms, self.subscriber.own_source());
        let mut message = Message::of_event(event, &source);
        message.time = message.time.or_else(|| time(at_ms));
        let event = CloudEvent {
            specversion: "1.0",
            datacontenttype: "application/json",
            message: &message,
        };
        let outgoing = Outgoing {
            to: message.fill(self.to).map_err(NotHandled::Failed)?,
            // Positions are never used again, not even after a restore.
            id: format!("{source}/{}/{position}", self.subscriber.name()),
            key: message.subject.clone(),
            content_type: EVENT_TYPE.into(),
            headers: Vec::new(),
            body: serde_json::to_vec(&event).expect("text keys only").into(),
        };
        let (size, limit) = (outgoing.size(), self.limit(&outgoing.to).await?);
        if size > limit {
            // The limit may have been raised by the next attempt.
            self.limits.remove(&outgoing.to);
            let why = format!("the message has {size} bytes, and `{}` takes {limit}", outgoing.to);
            return Err(NotHandled::Failed(why));
        }
        Ok(outgoing)
    }

    async fn limit(&mut self, to: &str) -> Result<usize, NotHandled> {
        if let Some(limit) = self.limits.get(to) {
            return Ok(*limit);
        }
        let limit = self.broker.destination(to).await.map_err(|failure| match failure {
            // Other events have other destinations, and must not wait for this one.
            Failure::Refused(why) if to != self.to => NotHandled::Failed(why),
            failure => NotHandled::Later(failure.to_string()),
        })?;
        if self.limits.len() == DESTINATIONS_MAX {
            self.limits.clear();
        }
        self.limits.insert(to.into(), limit);
        Ok(limit)
    }
}

fn time(at_ms: u64) -> Option<String> {
    let at = DateTime::from_timestamp_millis(at_ms.try_into().ok()?)?;
    Some(at.to_rfc3339_opts(SecondsFormat::Millis, true))
}
