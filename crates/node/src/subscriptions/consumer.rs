//! Reads a broker. A batch is acknowledged when each of its messages is acted on or held.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use handfast_brokers::{Incoming, Start};
use handfast_wire::GroupStart;

use super::{
    message::{Message, is_tombstone},
    subscriber::{Handled, NotHandled, Pauses, Subscriber},
};
use crate::events::groups::Side;

const BATCH: usize = 256;
/// A run that is still open after this time is held, so that the next batch need not wait for it.
const PATIENCE: Duration = Duration::from_secs(5);

/// Consumes for as long as the node may act.
pub(super) async fn run(subscriber: Arc<Subscriber>) {
    let mut pauses = Pauses::new();
    loop {
        subscriber.context.ownership.until_active().await;
        // Without its group, nobody would see a held message. The worker tells why it is missing.
        if !subscriber.has_group().await {
            pauses.wait().await;
            continue;
        }
        let Err(why) = consume(&subscriber, &mut pauses).await;
        let why = format!("{} is not read: {why}", subscriber.origin());
        subscriber.stumble(Side::Broker, why, &mut pauses).await;
    }
}

async fn consume(subscriber: &Arc<Subscriber>, pauses: &mut Pauses) -> Result<Infallible, String> {
    let Subscriber { settings, context, transactions, .. } = &**subscriber;
    let broker = subscriber.broker(settings.broker.as_deref().unwrap_or_default())?;
    let name = format!("handfast-{}-{}", transactions.coordinator().cluster(), settings.name);
    let start = if settings.start == GroupStart::End { Start::Newest } else { Start::Oldest };
    let consumer = broker.subscribe(&settings.from, &name, start).await;
    let mut consumer = consumer.map_err(|why| why.to_string())?;
    subscriber.goes_on(Side::Broker);
    loop {
        let batch = consumer.next(BATCH).await.map_err(|why| why.to_string())?;
        context.ownership.check().await.map_err(|why| why.to_string())?;
        handle(subscriber, batch).await?;
        consumer.acknowledge().await.map_err(|why| why.to_string())?;
        *pauses = Pauses::new();
    }
}

/// A message as it came and as it was read, and the loop in which it goes round.
type Read = (Incoming, Result<Message, String>, Option<String>);

async fn handle(subscriber: &Arc<Subscriber>, batch: Vec<Incoming>) -> Result<(), String> {
    let (tombstones, batch): (Vec<_>, Vec<_>) = batch.into_iter().partition(is_tombstone);
    tombstones.iter().for_each(|_| subscriber.count_handled(Handled::Ignored));
    let mut by_key = BTreeMap::<_, Vec<Read>>::new();
    let messages: Vec<_> = batch.iter().map(|incoming| subscriber.read(incoming)).collect();
    let seen: Vec<_> = messages.iter().flatten().map(Message::seen).collect();
    let loops = subscriber.groups.loops_in(&seen).await.map_err(|why| why.to_string())?;
    let mut loops = loops.into_iter();
    for (incoming, message) in batch.into_iter().zip(messages) {
        // Without types, the different steps of a chain would look like repeats.
        let is_judged =
            |it: &Message| it.kind.is_some() && matches!(subscriber.wants(it), Ok(true));
        let cycle = message.as_ref().ok().and_then(|it| loops.next()?.filter(|_| is_judged(it)));
        let key = message.as_ref().ok().map(|it| subscriber.order_key(it, incoming.key.as_ref()));
        by_key.entry(key).or_default().push((incoming, message, cycle));
    }
    let mut keys = Vec::new();
    for messages in by_key.into_values() {
        keys.push(subscriber.aside(handle_key(Arc::clone(subscriber), messages)));
    }
    for key in keys {
        key.await.map_err(|_| "the node is stopping")?.map_err(|why| why.to_string())?;
    }
    Ok(())
}

async fn handle_key(subscriber: Arc<Subscriber>, messages: Vec<Read>) -> Result<(), NotHandled> {
    for (incoming, message, cycle) in messages {
        let result = match (message, cycle.clone()) {
            (Err(why), _) | (_, Some(why)) => Err(NotHandled::Failed(why)),
            (Ok(message), None) => subscriber.act(&message, Some(PATIENCE)).await,
        };
        match result {
            Ok(handled) => subscriber.count_handled(handled),
            Err(NotHandled::Failed(why)) => {
                let (stream, is_new) = subscriber.hold(&incoming, cycle.as_deref()).await?;
                let subscription = subscriber.name();
                if is_new && cycle.is_some() {
                    subscriber.groups.count_loop();
                } else if is_new {
                    tracing::info!(subscription, stream, why, "a message is held, and tried again");
                } else {
                    tracing::warn!(subscription, stream, why, "a duplicate failed, and is dropped");
                }
                subscriber.count(if is_new { "held" } else { "repeated" }, 1);
            }
            Err(later) => return Err(later),
        }
    }
    Ok(())
}
