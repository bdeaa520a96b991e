//! The worker of a subscription's group.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc};

use futures_util::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use handfast_node_base::{
    config::{Action, subscription_store::SubscriptionStore},
    platform::backoff::Backoff,
};
use handfast_node_coordinator::next_try::TryStarter::Subscription;
use handfast_node_features::events::groups::{LossVerdict, SubscriptionPart};
use handfast_wire::{StoredEvent, TakenEvent};

use super::{
    message::Message,
    relay,
    runs::Turn,
    subscriber::{Handled, NotHandled, Subscriber},
};
use crate::choreography::retried_runs::{Fate, RetriedRuns};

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
        subscriber.stumble(SubscriptionPart::Group, why.to_string(), &mut backoff).await;
    }
}

async fn work(
    subscriber: &Arc<Subscriber>,
    backoff: &mut Backoff,
) -> Result<Infallible, NotHandled> {
    subscriber.join().await?;
    subscriber.goes_on(SubscriptionPart::Group);
    if let Action::Publish { broker, to } = &subscriber.settings.action {
        return relay::run(subscriber, broker, to, backoff).await;
    }
    // A slow key holds up no other, so the next events are taken before all are handled.
    let (mut keys, mut next) = (FuturesUnordered::new(), Box::pin(subscriber.take(BATCH)));
    let (mut bytes_in_hand, mut watching) = (0, Box::pin(subscriber.watch_waits()));
    loop {
        tokio::select! {
            never = &mut watching => match never {},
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
    for TakenEvent { key, event, tries } in events {
        let position = event.position;
        let awaited = subscriber.waits.end(&key, position);
        let may_have_run = subscriber.may_have_run(&event);
        let verdict = match may_have_run {
            true => subscriber.groups.loss_verdict(subscriber.name(), &key, position),
            false => None,
        };
        let turn = Turn {
            has_key: subscriber.settings.broker.is_none() || subscriber.is_key_stream(&key),
            has_waited: awaited.is_some(),
            own_try: awaited.and_then(|run| run.own_try),
            may_have_run: may_have_run && verdict != Some(LossVerdict::Run),
        };
        let is_last = tries + 1 >= subscriber.settings.attempts || subscriber.is_overflow(&event);
        let parked = subscriber.why_parked(&event);
        let mut was_tried = parked.is_none();
        let held = subscriber.settings.broker.is_some().then(|| event.clone());
        let result = match parked {
            Some(why) => Err(NotHandled::NeedsOperator(why)),
            None => handle(&subscriber, event, turn).await,
        };
        let (why, needs_operator) = match result {
            Ok(handled) => {
                subscriber.count_handled(handled);
                done.push(position);
                continue;
            }
            Err(NotHandled::MayHaveRun(_)) if verdict == Some(LossVerdict::Skip) => {
                let subscription = subscriber.name();
                tracing::warn!(subscription, key, position, "a message is skipped after a loss");
                subscriber.count_handled(Handled::Ignored);
                done.push(position);
                continue;
            }
            Err(NotHandled::MayHaveRun(why)) => {
                was_tried = false;
                (why, true)
            }
            Err(NotHandled::NeedsOperator(why)) => (why, true),
            Err(NotHandled::Failed(why)) => (why, false),
            Err(NotHandled::Waits(run)) => {
                subscriber.done(&lease, done, false).await?;
                return Ok(subscriber.postpone(&lease, (key, position), run).await?);
            }
            Err(later) => return Err(later),
        };
        subscriber.done(&lease, std::mem::take(&mut done), false).await?;
        let was_last_attempt = was_tried && is_last;
        let parks_early = needs_operator && !was_last_attempt;
        if parks_early && was_tried {
            subscriber.count("failed", 1);
        }
        let Some(event) = held.filter(|_| parks_early || was_last_attempt) else {
            match parks_early {
                true => subscriber.groups.park(subscriber.name(), &lease, position, why).await?,
                false => subscriber.failed(&lease, position, why).await?,
            }
            return Ok(());
        };
        if !subscriber.park_held(&lease, event, why, was_last_attempt).await? {
            return Ok(());
        }
    }
    Ok(subscriber.done(&lease, done, false).await?)
}

async fn handle(
    subscriber: &Subscriber,
    event: StoredEvent,
    mut turn: Turn,
) -> Result<Handled, NotHandled> {
    let message = match subscriber.settings.broker {
        Some(_) => {
            let incoming = subscriber.held(&event).await?;
            let message = subscriber.read(&incoming).map_err(NotHandled::Failed)?;
            // It was judged when it came. After a restart, its chain begins here.
            subscriber.groups.loops_in(&[message.seen()]).await?;
            // Its first run began before it was held, and may still be open.
            if turn.own_try.is_none()
                && !subscriber.is_retried_by_operator(&event)
                && let Some(first) = subscriber.first_gid(&message)
            {
                let mut runs = RetriedRuns::new(&subscriber.transactions, &first, Subscription);
                match runs.go_to_last().await? {
                    Some(Fate::Again(failure) | Fate::Blocked(failure)) if failure.is_permanent => {
                        return Err(failure.into());
                    }
                    Some(Fate::Open) => turn.own_try = Some(runs.number),
                    _ => {}
                }
            }
            message
        }
        None if SubscriptionStore::is_held_stream(&event.stream) => {
            return Ok(Handled::Ignored);
        }
        None => Message::of_event(event, &subscriber.own_source()),
    };
    subscriber.act(&message, turn, None).await
}
