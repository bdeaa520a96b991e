//! The worker of a subscription's group.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc};

use futures_util::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use handfast_wire::{StoredEvent, TakenEvent};

use super::{
    message::Message,
    relay,
    subscriber::{Handled, NotHandled, Subscriber},
};
use crate::{
    config::{Action, subscription_store::SubscriptionStore},
    events::groups::Side,
    platform::backoff::Backoff,
};

const BATCH: usize = 256;
/// No more events are taken while so many keys are being handled.
const KEYS_MAX: usize = 256;
/// Nor while the data of their events has so many bytes.
const BYTES_MAX: usize = 8 << 20;

/// Works for as long as the node may act.
pub(super) async fn run(subscriber: Arc<Subscriber>) {
    let mut backoff = Backoff::new();
    loop {
        subscriber.context.ownership.until_active().await;
        let Err(why) = work(&subscriber, &mut backoff).await;
        subscriber.stumble(Side::Group, why.to_string(), &mut backoff).await;
    }
}

async fn work(
    subscriber: &Arc<Subscriber>,
    backoff: &mut Backoff,
) -> Result<Infallible, NotHandled> {
    subscriber.join().await?;
    subscriber.goes_on(Side::Group);
    if let Action::Publish { broker, to } = &subscriber.settings.action {
        return relay::run(subscriber, broker, to, backoff).await;
    }
    // A slow key holds up no other, so the next events are taken before all are handled.
    let (mut keys, mut next) = (FuturesUnordered::new(), Box::pin(subscriber.take(BATCH)));
    let mut bytes_in_hand = 0;
    loop {
        tokio::select! {
            taken = &mut next, if keys.len() < KEYS_MAX && bytes_in_hand < BYTES_MAX => {
                let ((lease, events), mut by_key) = (taken?, BTreeMap::<_, Vec<_>>::new());
                for taken in events {
                    by_key.entry(taken.key.clone()).or_default().push(taken);
                }
                for events in by_key.into_values() {
                    let bytes: usize = events.iter().map(|it| it.event.data.text().len()).sum();
                    let key = handle_key(Arc::clone(subscriber), lease.clone(), events);
                    keys.push(subscriber.aside(key).map(move |handled| (handled, bytes)));
                    bytes_in_hand += bytes;
                }
                next.set(subscriber.take(BATCH));
            }
            Some((handled, bytes)) = keys.next() => {
                bytes_in_hand -= bytes;
                handled.map_err(|_| NotHandled::Later("the node is stopping".into()))??;
                *backoff = Backoff::new();
            }
        }
    }
}

async fn handle_key(
    subscriber: Arc<Subscriber>,
    lease: String,
    events: Vec<TakenEvent>,
) -> Result<(), NotHandled> {
    let mut done = Vec::new();
    for TakenEvent { event, tries, .. } in events {
        let position = event.position;
        let is_last = tries + 1 >= subscriber.settings.attempts || subscriber.is_overflow(&event);
        let parked = subscriber.why_parked(&event);
        let was_tried = parked.is_none();
        let is_at_broker = subscriber.settings.broker.is_some();
        let to_park = (is_at_broker && (is_last || !was_tried)).then(|| event.clone());
        let result = match parked {
            Some(why) => Err(NotHandled::Failed(why)),
            None => handle(&subscriber, event).await,
        };
        match result {
            Ok(handled) => {
                subscriber.count_handled(handled);
                done.push(position);
            }
            Err(NotHandled::Failed(why)) => {
                subscriber.done(&lease, std::mem::take(&mut done), false).await?;
                let Some(event) = to_park else {
                    return Ok(subscriber.failed(&lease, position, why).await?);
                };
                if !subscriber.park_held(&lease, event, why, was_tried).await? {
                    return Ok(());
                }
            }
            Err(later) => return Err(later),
        }
    }
    Ok(subscriber.done(&lease, done, false).await?)
}

async fn handle(subscriber: &Subscriber, event: StoredEvent) -> Result<Handled, NotHandled> {
    let message = match subscriber.settings.broker {
        Some(_) => {
            let incoming = subscriber.held(&event).await?;
            let message = subscriber.read(&incoming).map_err(NotHandled::Failed)?;
            // It was judged when it came. After a restart, its chain begins here.
            subscriber.groups.loops_in(&[message.seen()]).await?;
            message
        }
        None if SubscriptionStore::is_held_stream(&event.stream) => return Ok(Handled::Ignored),
        None => Message::of_event(event, &subscriber.own_source()),
    };
    subscriber.act(&message, None).await
}
