//! Reads a broker. A batch is acknowledged when each of its messages is acted on or held.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc};

use handfast_brokers::{Broker, Consumer, Incoming, Start};
use handfast_node_base::platform::backoff::Backoff;
use handfast_node_features::events::groups::SubscriptionPart;
use handfast_wire::GroupStart;

use super::{
    given_ids::GivenIds,
    lag,
    loss::{self, BrokerEvidence},
    message::{Message, is_tombstone},
    notes::StartNote,
    runs::{PATIENCE, Turn},
    subscriber::{Handled, NotHandled, Subscriber},
};

const BATCH: usize = 256;

/// Consumes for as long as the node may act.
pub(super) async fn run(subscriber: Arc<Subscriber>) {
    let (mut backoff, mut is_gap_accepted) = (Backoff::new(), false);
    loop {
        subscriber.context.ownership.until_active().await;
        // Without its group, nobody would see a held message. The worker tells why it is missing.
        let Some(created_at_ms) = subscriber.group_created_at_ms().await else {
            backoff.wait().await;
            continue;
        };
        let Err(why) =
            consume(&subscriber, created_at_ms, &mut is_gap_accepted, &mut backoff).await;
        lag::forget(&subscriber);
        let why = format!("{} is not read: {why}", subscriber.origin());
        subscriber.stumble(SubscriptionPart::Broker, why, &mut backoff).await;
    }
}

async fn consume(
    subscriber: &Arc<Subscriber>,
    group_created_at_ms: u64,
    is_gap_accepted: &mut bool,
    backoff: &mut Backoff,
) -> Result<Infallible, String> {
    let Subscriber { settings, transactions, notes, .. } = &**subscriber;
    let broker = subscriber.broker(settings.broker.as_deref().unwrap_or_default())?;
    let name = format!("handfast-{}-{}", transactions.coordinator().cluster(), settings.name);
    let note = notes.read(&settings.name).await?;
    if !note.is_new && !*is_gap_accepted {
        *is_gap_accepted = subscriber.accept_gap(&*broker, &name).await?;
    }
    // A subscription that begins anew may find the consumer of an earlier one.
    if note.is_new || *is_gap_accepted {
        broker.skip_removed(&settings.from, &name).await.map_err(|why| why.to_string())?;
    }
    let consumer = if settings.start == Some(GroupStart::End) {
        let end = first_end(subscriber, &*broker, note.start, group_created_at_ms).await?;
        broker.subscribe_after(&settings.from, &name, &end).await
    } else {
        broker.subscribe(&settings.from, &name, Start::Oldest).await
    };
    let consumer = consumer.map_err(|why| why.to_string())?;
    *is_gap_accepted = false;
    notes.change(&settings.name, |note| note.is_new = false).await?;
    subscriber.goes_on(SubscriptionPart::Broker);
    let (meter, ids) = (consumer.meter(), GivenIds::new(subscriber, note.given));
    let evidence = BrokerEvidence::new(subscriber, Arc::clone(&broker), note.read_up_to_ms);
    tokio::select! {
        failed = read(subscriber, consumer, ids, evidence, backoff) => failed,
        never = lag::measure(subscriber, meter) => match never {},
    }
}

/// The end that the destination had when the subscription first started.
async fn first_end(
    subscriber: &Subscriber,
    broker: &dyn Broker,
    noted: Option<StartNote>,
    group_created_at_ms: u64,
) -> Result<String, String> {
    let origin = subscriber.origin();
    let is_ours =
        |it: &StartNote| it.origin == origin && it.group_created_at_ms == group_created_at_ms;
    if let Some(noted) = noted.filter(is_ours) {
        return Ok(noted.end);
    }
    let end = broker.end(&subscriber.settings.from).await.map_err(|why| why.to_string())?;
    let start = Some(StartNote { origin, group_created_at_ms, end: end.clone() });
    subscriber.notes.change(subscriber.name(), |note| note.start = start).await?;
    Ok(end)
}

async fn read(
    subscriber: &Arc<Subscriber>,
    mut consumer: Box<dyn Consumer>,
    mut ids: GivenIds<'_>,
    mut evidence: BrokerEvidence<'_>,
    backoff: &mut Backoff,
) -> Result<Infallible, String> {
    let failure = loop {
        let batch = match consumer.next(BATCH).await {
            Ok(batch) => batch,
            Err(failure) => break failure,
        };
        subscriber.context.ownership.check().await.map_err(|why| why.to_string())?;
        evidence.note_progress().await?;
        handle(subscriber, batch, &mut ids, &evidence).await?;
        ids.handled().await?;
        if let Err(failure) = consumer.acknowledge().await {
            break failure;
        }
        ids.acknowledged().await?;
        *backoff = Backoff::new();
    };
    ids.broker_failed().await?;
    Err(failure.to_string())
}

/// Why a message is parked without an attempt.
enum WhyParked {
    /// It goes round in this loop.
    Loop(String),
    /// It may have been handled.
    InDoubt(String),
}

/// A message as it came and as it was read.
struct Received {
    incoming: Incoming,
    message: Result<Message, String>,
    stopped: Option<WhyParked>,
    /// As [`Turn::may_have_run`].
    may_have_run: bool,
}

async fn handle(
    subscriber: &Arc<Subscriber>,
    batch: Vec<Incoming>,
    ids: &mut GivenIds<'_>,
    evidence: &BrokerEvidence<'_>,
) -> Result<(), String> {
    let (tombstones, mut batch): (Vec<_>, Vec<_>) = batch.into_iter().partition(is_tombstone);
    let doubts = ids.give(&mut batch).await?;
    tombstones.iter().for_each(|_| subscriber.count_handled(Handled::Ignored));
    let mut by_key = BTreeMap::<_, Vec<Received>>::new();
    let messages: Vec<_> = batch.iter().map(|incoming| subscriber.read(incoming)).collect();
    let seen: Vec<_> = messages.iter().flatten().map(Message::seen).collect();
    let loops = subscriber.groups.loops_in(&seen).await.map_err(|why| why.to_string())?;
    let mut loops = loops.into_iter();
    for ((incoming, message), doubt) in batch.into_iter().zip(messages).zip(doubts) {
        // Without types, the different steps of a chain would look like repeats.
        let is_judged =
            |it: &Message| it.kind.is_some() && matches!(subscriber.wants(it), Ok(true));
        let cycle = message.as_ref().ok().and_then(|it| loops.next()?.filter(|_| is_judged(it)));
        let is_ignored = message.as_ref().is_ok_and(|it| matches!(subscriber.wants(it), Ok(false)));
        let stopped =
            cycle.map(WhyParked::Loop).or(doubt.filter(|_| !is_ignored).map(WhyParked::InDoubt));
        let key = subscriber.key_stream(&incoming);
        let key = key.or_else(|| Some(subscriber.order_key(message.as_ref().ok()?)));
        let may_have_run = evidence.may_have_run(&incoming);
        by_key.entry(key).or_default().push(Received { incoming, message, stopped, may_have_run });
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

async fn handle_key(
    subscriber: Arc<Subscriber>,
    messages: Vec<Received>,
) -> Result<(), NotHandled> {
    let subscription = subscriber.name();
    let key_stream = messages.first().and_then(|first| subscriber.key_stream(&first.incoming));
    let mut is_behind_held = match &key_stream {
        Some(stream) => subscriber.groups.has_unhandled(subscription, stream).await?,
        None => false,
    };
    for Received { incoming, message, stopped, may_have_run } in messages {
        let turn = Turn { has_key: key_stream.is_some(), may_have_run, ..Turn::default() };
        let is_loop = matches!(stopped, Some(WhyParked::Loop(_)));
        let park = stopped.map(|(WhyParked::Loop(why) | WhyParked::InDoubt(why))| why);
        let failure = match (message, park.clone()) {
            (Err(why), _) | (_, Some(why)) => Some(why),
            (Ok(it), None) if is_behind_held && !matches!(subscriber.wants(&it), Ok(false)) => None,
            (Ok(message), None) => match subscriber.act(&message, turn, Some(PATIENCE)).await {
                Ok(handled) => {
                    subscriber.count_handled(handled);
                    continue;
                }
                Err(NotHandled::Waits(_) | NotHandled::MayHaveRun(_)) => None,
                Err(NotHandled::Failed(why) | NotHandled::NeedsOperator(why)) => Some(why),
                Err(later) => return Err(later),
            },
        };
        let park = park.or_else(|| may_have_run.then(loss::held_reason));
        let (stream, is_new) = subscriber.hold(&incoming, park.as_deref()).await?;
        is_behind_held = turn.has_key;
        match failure {
            Some(_) if is_new && is_loop => subscriber.groups.count_loop(),
            Some(why) if is_new => {
                tracing::info!(subscription, stream, why, "a message is held, and tried again");
            }
            Some(why) => {
                tracing::warn!(subscription, stream, why, "a duplicate failed, and is dropped");
            }
            None => {}
        }
        subscriber.count(if is_new { "held" } else { "repeated" }, 1);
    }
    Ok(())
}
