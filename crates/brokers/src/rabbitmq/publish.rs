//! Publishing with confirms.
//!
//! The broker answers a bad message by closing its channel. So the messages of one call to one
//! destination have a channel to themselves, which is used again only if all went well.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::{
    FutureExt as _,
    future::{join_all, maybe_done},
};
use lapin::{Channel, Confirmation, Connection, options::BasicPublishOptions};
use parking_lot::Mutex;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, sleep, timeout_at},
};

use super::{
    ACCESS_REFUSED, PRECONDITION_FAILED, declare::Destination, failure, is_missing, message, reply,
    silent,
};
use crate::{Failure, Outgoing};

/// RabbitMQ's default for `max_message_size`, which AMQP does not tell.
const MOST_BYTES: usize = 16 << 20;
/// The most channels that publish at once, unless the broker allows less than twice as many.
const CHANNELS: u16 = 128;
/// How often a wait for confirms looks whether the broker has blocked the connection.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Without it, a message that fits no queue is confirmed and dropped.
const MANDATORY: BasicPublishOptions = BasicPublishOptions { mandatory: true, immediate: false };

/// For each message, whether it has reached a queue.
type Results = Vec<Result<bool, Failure>>;

/// A connection that publishes.
pub(super) struct Publisher {
    pub(super) connection: Arc<Connection>,
    turns: Semaphore,
    /// Channels on which every message has been confirmed.
    idle: Mutex<Vec<Channel>>,
    /// Lowered when the broker names a lower limit.
    most_bytes: AtomicUsize,
}

impl Publisher {
    pub(super) fn new(connection: Arc<Connection>) -> Self {
        let channels = (connection.configuration().channel_max() / 2).clamp(1, CHANNELS);
        let turns = Semaphore::new(channels.into());
        Self { connection, turns, idle: Mutex::default(), most_bytes: MOST_BYTES.into() }
    }

    pub(super) fn most_bytes(&self) -> usize {
        self.most_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn takes_messages(&self) -> Result<(), Failure> {
        if self.connection.status().blocked() { Err(blocked()) } else { Ok(()) }
    }

    /// Waits for the right to use a channel.
    pub(super) async fn turn(&self) -> Result<SemaphorePermit<'_>, Failure> {
        self.turns.acquire().await.map_err(|_| silent())
    }

    pub(super) async fn publish(&self, messages: &[Outgoing], until: Instant) -> Results {
        let mut results = vec![Err(silent()); messages.len()];
        let mut groups = BTreeMap::<&str, (Vec<usize>, Vec<&Outgoing>)>::new();
        for (index, message) in messages.iter().enumerate() {
            if let Err(refusal) = self.fits(message) {
                results[index] = Err(refusal);
                continue;
            }
            let (indexes, group) = groups.entry(&message.to).or_default();
            indexes.push(index);
            group.push(message);
        }
        let mut sending = Vec::new();
        for (to, (indexes, group)) in groups {
            sending.push(async move {
                let sent = self.send(to, &group, until).await;
                indexes.into_iter().zip(sent.unwrap_or_else(|why| vec![Err(why); group.len()]))
            });
        }
        for (index, result) in join_all(sending).await.into_iter().flatten() {
            results[index] = result;
        }
        results
    }

    /// Refuses what would close the channel, or, with too many headers, the connection.
    fn fits(&self, message: &Outgoing) -> Result<(), Failure> {
        let frame = self.connection.configuration().frame_max() as usize;
        let headers = message.size() - message.body.len();
        for (what, size, most) in [
            ("the message has", message.size(), self.most_bytes()),
            ("its headers have", headers, frame),
        ] {
            if size > most {
                let why = format!("{what} {size} bytes, and RabbitMQ allows {most}");
                return Err(Failure::Refused(why));
            }
        }
        message::properties(message).map(drop)
    }

    /// Publishes to one destination. Fails as a whole only if nothing was sent.
    async fn send(
        &self,
        to: &str,
        group: &[&Outgoing],
        until: Instant,
    ) -> Result<Results, Failure> {
        let destination = Destination::parse(to)?;
        let properties = group.iter().copied().map(message::properties);
        let properties = properties.collect::<Result<Vec<_>, _>>()?;
        let (_turn, channel) = self.while_up(self.channel(), until).await??;
        let mut pending = Vec::with_capacity(group.len());
        for (message, properties) in group.iter().zip(properties) {
            let (exchange, key) = (destination.exchange.clone(), destination.key.clone());
            let sent = channel.basic_publish(exchange, key, MANDATORY, &message.body, properties);
            let mut confirm = Box::pin(maybe_done(async move { sent.await?.await }));
            // The first poll queues the frames, so the messages leave in this order.
            confirm.as_mut().now_or_never();
            pending.push(confirm);
        }
        let mut answers = Vec::with_capacity(group.len());
        let confirming = async {
            for mut confirm in pending {
                confirm.as_mut().await;
                answers.extend(confirm.as_mut().take_output());
            }
        };
        let waited = self.while_up(confirming, until).await;
        if waited.is_ok() && answers.iter().all(Result::is_ok) {
            self.idle.lock().push(channel);
        }
        let mut results = self.judge(to, destination.is_queue(), group, answers);
        results.resize(group.len(), Err(unknown(&waited.err().unwrap_or_else(silent))));
        Ok(results)
    }

    async fn channel(&self) -> Result<(SemaphorePermit<'_>, Channel), Failure> {
        let turn = self.turn().await?;
        self.takes_messages()?;
        let idle = self.idle.lock().pop().filter(|channel| channel.status().connected());
        if let Some(channel) = idle {
            return Ok((turn, channel));
        }
        let channel = self.connection.create_channel().await.map_err(failure)?;
        channel.confirm_select(<_>::default()).await.map_err(failure)?;
        Ok((turn, channel))
    }

    /// Waits for the work, unless the time ends or the broker blocks the connection.
    async fn while_up<T>(
        &self,
        work: impl Future<Output = T>,
        until: Instant,
    ) -> Result<T, Failure> {
        let blocking = async {
            while self.takes_messages().is_ok() {
                sleep(LOOK_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            done = timeout_at(until, work) => done.map_err(|_| silent()),
            () = blocking => Err(blocked()),
        }
    }

    /// What the answers to the first messages of a group mean.
    fn judge(
        &self,
        to: &str,
        is_queue: bool,
        group: &[&Outgoing],
        mut answers: Vec<lapin::Result<Confirmation>>,
    ) -> Results {
        // lapin attaches a returned message to the next confirm, which may be that of an earlier
        // message. Only the id tells which one came back.
        let mut returned = HashSet::new();
        for answer in &mut answers {
            if let Ok(Confirmation::Ack(back) | Confirmation::Nack(back)) = answer {
                let back = back.take().map(|back| message::incoming(back.delivery));
                returned.extend(back.map(|back| back.id.unwrap_or_default()));
            }
        }
        let none_confirmed = answers.iter().all(Result::is_err);
        let mut closed = answers.iter().filter_map(|answer| answer.as_ref().err());
        let cause = closed.find(|error| reply(error).is_some()).cloned();
        let results = group.iter().zip(answers).map(|(message, answer)| match answer {
            _ if returned.contains(&message.id) && is_queue => Err(unrouted(to)),
            _ if returned.contains(&message.id) => Ok(false),
            Ok(Confirmation::Ack(_)) => Ok(true),
            // One of several queues may have taken it, or one that failed afterwards.
            Ok(Confirmation::Nack(_) | Confirmation::NotRequested) => {
                Err(Failure::Unknown(format!(
                    "RabbitMQ has not confirmed the message: a queue of `{to}` is full or failed"
                )))
            }
            Err(error) => Err(self.closed(message, cause.clone().unwrap_or(error), none_confirmed)),
        });
        results.collect()
    }

    /// What it means for a message that its channel was closed before its confirm.
    fn closed(&self, message: &Outgoing, error: lapin::Error, none_confirmed: bool) -> Failure {
        let is_refused = match reply(&error) {
            Some((PRECONDITION_FAILED, text)) => named_limit(text).is_some_and(|most| {
                self.most_bytes.fetch_min(most, Ordering::Relaxed);
                message.body.len() > most
            }),
            Some((ACCESS_REFUSED, _)) => none_confirmed,
            _ => none_confirmed && is_missing(&error),
        };
        if is_refused { failure(error) } else { unknown(&failure(error)) }
    }
}

/// The limit in "message size 9 is larger than configured max size 8".
fn named_limit(text: &str) -> Option<usize> {
    text.rsplit_once("max size ")?.1.trim().parse().ok()
}

pub(super) fn unrouted(to: &str) -> Failure {
    let cure = "declare the queue, or bind one to the exchange";
    Failure::Refused(format!("no queue takes messages to `{to}`: {cure}"))
}

fn blocked() -> Failure {
    Failure::Unavailable("RabbitMQ blocks publishers: it is short of memory or disk space".into())
}

fn unknown(why: &Failure) -> Failure {
    Failure::Unknown(format!("the message is not confirmed: {why}"))
}
