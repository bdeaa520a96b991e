//! Publishes events. One batch is under way at a time.
//!
//! A broker keeps the order only within one destination, and several can lead to one queue. So an
//! event waits for the earlier ones of its stream if its destination is another, and else for none.
//! The streams that need a destination which has failed wait in the group, and the others go on.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque, btree_map::Entry},
    convert::Infallible,
    sync::Arc,
    time::{Duration, Instant},
};

use chrono::{DateTime, SecondsFormat};
use handfast_brokers::{Broker, Failure, Outgoing};
use handfast_node_base::{
    config::subscription_store::SubscriptionStore,
    platform::backoff::Backoff,
    template::broker_message::{MessageForm, check_values, uri_reference},
};
use handfast_node_features::events::groups::SubscriptionPart;
use handfast_wire::{StoredEvent, TakenEvent};
use serde::Serialize;

use super::{
    message::Message,
    pace::{self, NextAction, Paces},
    subscriber::{NotHandled, Subscriber},
};

const BATCH: usize = 1_000;
/// How long a stream waits for a destination that has failed, before its event is looked at again.
const POSTPONED_MS: u64 = 1_000;
/// Waiting streams are shown as the subscription's trouble until none was seen for so long.
const TROUBLE_SHOWN_FOR: Duration = Duration::from_secs(3);
const REASON_KEPT_FOR: Duration = Duration::from_secs(30);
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
    broker: Arc<dyn Broker>,
    to: &'a str,
    /// The most bytes of a message, by destination. Forgotten when it fails.
    limits: BTreeMap<String, usize>,
    paces: Paces,
    /// The destinations of which the log has said that no queue is bound to them.
    unrouted: BTreeSet<String>,
    /// Whether the broker has refused the relay's only destination in this batch.
    is_refused: bool,
}

/// What is known of the events of one lease.
#[derive(Default)]
struct RelayedBatch {
    /// The messages that are still to be sent, by key, each with its event's position.
    unsent: BTreeMap<String, VecDeque<(u64, Outgoing)>>,
    done: Vec<u64>,
    /// For each key, the event after those that are done, if it has failed.
    failed: BTreeMap<String, (u64, String)>,
    /// The keys whose events the broker has not taken, each with the reason.
    waiting: BTreeMap<String, String>,
    /// Nothing was published, and the broker does not answer a ping, or refuses the only
    /// destination.
    stops_all: bool,
}

impl RelayedBatch {
    /// Leaves the rest of a key's events to a later batch.
    fn put_off(&mut self, key: &str, why: Option<String>) {
        self.unsent.remove(key);
        self.failed.remove(key);
        self.waiting.remove(key);
        self.waiting.extend(why.map(|why| (key.into(), why)));
    }
}

/// Relays until the group fails. While the broker fails, it waits.
pub(super) async fn run(
    subscriber: &Subscriber,
    resource: &str,
    to: &str,
    backoff: &mut Backoff,
) -> Result<Infallible, NotHandled> {
    let broker = subscriber.broker(resource).map_err(NotHandled::Later)?;
    let (limits, paces, unrouted) = Default::default();
    let mut relay = Relay { subscriber, broker, to, limits, paces, unrouted, is_refused: false };
    let (mut shown_until, mut reason_kept_until) = (Instant::now(), Instant::now());
    loop {
        let wait = shown_until.saturating_duration_since(Instant::now());
        let taken = match wait.is_zero() {
            true => Some(subscriber.take(BATCH).await?),
            false => subscriber.take_within(BATCH, wait).await?,
        };
        let batch = match taken {
            Some((lease, events)) => relay.batch(&lease, events).await?,
            None => RelayedBatch::default(),
        };
        if !batch.done.is_empty() {
            *backoff = Backoff::new();
        }
        match batch.waiting.into_values().next() {
            Some(why) if batch.stops_all => {
                relay.limits.clear();
                reason_kept_until = Instant::now();
                let why = format!("`{resource}` does not take events: {why}");
                subscriber.stumble(SubscriptionPart::Broker, why, backoff).await;
            }
            Some(why) => {
                shown_until = Instant::now() + TROUBLE_SHOWN_FOR;
                // Streams may wait for different reasons, and each change is logged.
                if Instant::now() >= reason_kept_until {
                    reason_kept_until = Instant::now() + REASON_KEPT_FOR;
                    let why =
                        format!("`{resource}` does not take the events of some streams: {why}");
                    let name = subscriber.name();
                    subscriber.groups.set_trouble(name, SubscriptionPart::Broker, Some(why));
                }
            }
            None if Instant::now() < shown_until => {}
            None => {
                reason_kept_until = Instant::now();
                subscriber.goes_on(SubscriptionPart::Broker);
            }
        }
    }
}

impl Relay<'_> {
    /// Publishes the events of a lease, and ends it.
    async fn batch(
        &mut self,
        lease: &str,
        events: Vec<TakenEvent>,
    ) -> Result<RelayedBatch, NotHandled> {
        let mut batch = RelayedBatch::default();
        self.is_refused = false;
        for TakenEvent { key, event, .. } in events {
            let position = event.position;
            if SubscriptionStore::is_held_stream(&event.stream) {
                batch.done.push(position);
            } else if !batch.waiting.contains_key(&key)
                && let Entry::Vacant(failure) = batch.failed.entry(key.clone())
            {
                match self.message(event).await {
                    Ok(it) => batch.unsent.entry(key).or_default().push_back((position, it)),
                    Err(NotHandled::Failed(why) | NotHandled::NeedsOperator(why)) => {
                        _ = failure.insert((position, why))
                    }
                    Err(later) => {
                        batch.waiting.insert(key, later.to_string());
                        // Else each further destination could take the time of a whole call.
                        if self.takes_nothing().await {
                            break;
                        }
                    }
                }
            }
        }
        while !batch.unsent.is_empty() {
            self.send_next(&mut batch).await;
        }
        self.paces.end_batch();
        let (subscriber, waits) = (self.subscriber, !batch.waiting.is_empty());
        subscriber.done(lease, batch.done.clone(), !waits && batch.failed.is_empty()).await?;
        if !waits && batch.failed.is_empty() {
            return Ok(batch);
        }
        for (position, why) in std::mem::take(&mut batch.failed).into_values() {
            subscriber.failed(lease, position, why).await?;
        }
        batch.stops_all = waits && batch.done.is_empty() && self.takes_nothing().await;
        if waits && !batch.stops_all {
            let reasons = batch.waiting.clone();
            subscriber.groups.postpone(subscriber.name(), lease, reasons, POSTPONED_MS).await?;
        }
        subscriber.done(lease, Vec::new(), true).await?;
        Ok(batch)
    }

    async fn takes_nothing(&self) -> bool {
        self.is_refused || self.broker.ping().await.is_err()
    }

    /// Takes the messages of each key up to its next change of destination, in the store's order.
    fn take_next(&mut self, batch: &mut RelayedBatch) -> Vec<(String, u64, Outgoing)> {
        let mut next = Vec::new();
        for (key, messages) in &mut batch.unsent {
            let same = messages.iter().take_while(|(_, it)| it.to == messages[0].1.to).count();
            next.extend(messages.drain(..same).map(|(position, it)| (key.clone(), position, it)));
        }
        batch.unsent.retain(|_, messages| !messages.is_empty());
        next.sort_by_key(|(_, position, _)| *position);
        let mut held_back = BTreeSet::new();
        next.retain(|(key, position, message)| {
            if held_back.contains(key) {
                return false;
            }
            let (subscriber, broker) = (self.subscriber, &self.broker);
            let trial = || subscriber.aside(pace::trial(Arc::clone(broker), message.clone()));
            let why = match self.paces.admit(message, trial) {
                NextAction::Send => return true,
                NextAction::Published { is_routed }
                    if self.count(&message.to, is_routed).is_ok() =>
                {
                    batch.done.push(*position);
                    return false;
                }
                // It has reached no queue, and the usual way judges that.
                NextAction::Published { .. } => return true,
                NextAction::Next => None,
                NextAction::Wait(why) => Some(why),
            };
            batch.put_off(key, why);
            held_back.insert(key.clone());
            false
        });
        next
    }

    async fn send_next(&mut self, batch: &mut RelayedBatch) {
        let next = self.take_next(batch).into_iter();
        let (sent, messages): (Vec<_>, Vec<_>) =
            next.map(|(key, position, it)| ((key, position, it.to.clone()), it)).unzip();
        if messages.is_empty() {
            return;
        }
        let (results, mut behind) =
            (self.broker.publish_if_routed(messages).await, BTreeSet::new());
        for ((key, position, to), result) in sent.into_iter().zip(results) {
            match &result {
                Ok(_) => {}
                Err(Failure::Unknown(why)) => self.paces.failed(&to, why),
                Err(_) => _ = self.limits.remove(&to),
            }
            // It is sent again after the one that failed.
            if behind.contains(&key) {
                continue;
            }
            let Err(failure) = result.and_then(|is_routed| self.count(&to, is_routed)) else {
                batch.done.push(position);
                continue;
            };
            match failure {
                Failure::Refused(why) if to != self.to => {
                    batch.put_off(&key, None);
                    batch.failed.insert(key.clone(), (position, why));
                }
                failure => {
                    self.is_refused |= matches!(failure, Failure::Refused(_));
                    batch.put_off(&key, Some(failure.to_string()));
                }
            }
            behind.insert(key);
        }
    }

    /// Counts a message that the broker has confirmed, unless it lacks a queue that it needs.
    fn count(&mut self, to: &str, is_routed: bool) -> Result<(), Failure> {
        if !is_routed && (to == self.to || self.subscriber.settings.relayed.parks_unrouted) {
            let other_cure = if to == self.to { "" } else { ", or set `unrouted = \"skip\"`" };
            return Err(Failure::Refused(format!(
                "no queue is bound to `{to}`: bind one{other_cure}"
            )));
        }
        if !is_routed && self.unrouted.len() < DESTINATIONS_MAX && self.unrouted.insert(to.into()) {
            let subscription = self.subscriber.name();
            tracing::warn!(subscription, to, "events are skipped while no queue is bound to this");
        }
        self.subscriber.count(if is_routed { "done" } else { "unrouted" }, 1);
        Ok(())
    }

    fn write(&self, event: StoredEvent) -> Result<Outgoing, String> {
        let (position, at_ms, source) = (event.position, event.at_ms, self.subscriber.own_source());
        let mut message = Message::of_event(event, &source);
        message.time = message.time.or_else(|| time(at_ms));
        let (settings, trace) = (&self.subscriber.settings.relayed, message.trace());
        let key = settings.key.as_ref().map(|key| message.fill(key)).transpose()?;
        let mut headers = Vec::new();
        for (name, template) in &settings.headers {
            headers.push((name.clone(), message.fill(template)?));
        }
        let context = [("traceparent", trace.parent), ("tracestate", trace.state)].into_iter();
        headers.extend(context.filter(|it| !it.1.is_empty()).map(|(name, it)| (name.into(), it)));
        (message.traceparent, message.tracestate) = (None, None);
        let to = message.fill(self.to)?;
        message.source = uri_reference(&message.source);
        let event = CloudEvent {
            specversion: "1.0",
            datacontenttype: "application/json",
            message: &message,
        };
        let event = serde_json::to_string(&event).expect("text keys only");
        let form = MessageForm { format: settings.format, key: key.or(message.subject), headers };
        let written = form.write(event, Some(&*self.broker));
        check_values(&written)?;
        // Positions are never used again, not even after a restore.
        let id = format!("{source}/{}/{position}", self.subscriber.name());
        Ok(Outgoing { to, id, ..written })
    }

    /// The message for an event, if its destination can take it.
    async fn message(&mut self, event: StoredEvent) -> Result<Outgoing, NotHandled> {
        let outgoing = self.write(event).map_err(NotHandled::Failed)?;
        if self.paces.has_failed(&outgoing.to) {
            return Ok(outgoing);
        }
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
            Failure::Refused(why) => {
                self.is_refused = true;
                NotHandled::Later(why)
            }
            Failure::Unavailable(why) | Failure::Unknown(why) => {
                self.paces.failed(to, &why);
                NotHandled::Later(why)
            }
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
