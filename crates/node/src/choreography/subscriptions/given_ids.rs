//! Gives ids to messages that have neither an id nor a place, as at RabbitMQ.
//!
//! Equal messages may be different ones, so each gets a new id. The ids of a batch are on disk
//! until it is acknowledged, and a message that the broker delivers again gets the one that it had.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use handfast_brokers::Incoming;

use super::{message::digest, notes::GivenId, subscriber::Subscriber};

/// How long a consumer waits for the messages of those before it. Others may have taken them.
const LEFT_FOR: Duration = Duration::from_secs(10 * 60);
/// Most ids of earlier consumers that are kept.
const LEFT_MAX: usize = 1_024;
/// How long RabbitMQ may take to store an acknowledgement that it has received.
const STORED_WITHIN: Duration = Duration::from_secs(5);
const IN_DOUBT: &str = "it has no id, and an equal message was handled just before the connection \
    to the broker ended. If it is that one, skip it; if it is another, retry it";

/// The ids of one consumer.
pub(super) struct GivenIds<'a> {
    subscriber: &'a Subscriber,
    began: Instant,
    /// Of earlier consumers, for messages that have not come again.
    left: Vec<GivenId>,
    /// Of the batch in hand.
    batch: Vec<GivenId>,
    /// Of the last batches, the newest first, with the time of their acknowledgement.
    recent: VecDeque<(Instant, GivenId)>,
}

impl<'a> GivenIds<'a> {
    pub fn new(subscriber: &'a Subscriber, mut left: Vec<GivenId>) -> Self {
        left.truncate(LEFT_MAX);
        Self { subscriber, began: Instant::now(), left, batch: Vec::new(), recent: VecDeque::new() }
    }

    /// Gives the messages that need one an id, as their place. Returns for each message why it must
    /// wait for an operator, if it must.
    pub async fn give(&mut self, batch: &mut [Incoming]) -> Result<Vec<Option<String>>, String> {
        if self.began.elapsed() > LEFT_FOR {
            self.left.clear();
        }
        let doubts = batch.iter_mut().map(|message| self.give_one(message)).collect();
        // What a crash of the broker brings back comes before all that is new.
        let has_priority = |it: &Incoming| it.properties.iter().any(|(name, _)| name == "priority");
        if batch.iter().any(|message| !message.is_redelivered && !has_priority(message)) {
            self.left.retain(|given| !given.is_acknowledged);
        }
        self.save().await.map(|()| doubts)
    }

    fn give_one(&mut self, message: &mut Incoming) -> Option<String> {
        if message.id.is_some() || message.place.is_some() {
            return None;
        }
        // A template may have it as a part of the id.
        let id = uuid::Uuid::now_v7().to_string();
        message.place = Some(id.clone());
        if self.subscriber.read(message).is_ok_and(|read| !read.id.contains(&id)) {
            message.place = None;
            return None;
        }
        let content = content(message);
        let is_it = |given: &GivenId| message.is_redelivered && given.content == content;
        let given = match self.left.iter().position(is_it) {
            Some(at) => self.left.remove(at),
            None => GivenId { content, id, is_handled: false, is_acknowledged: false },
        };
        message.place = Some(place(&given));
        let doubt = given.is_handled.then(|| IN_DOUBT.into());
        self.batch.push(given);
        doubt
    }

    /// Notes that the batch is about to be acknowledged. From then on, a message that comes again
    /// cannot be told from an equal one that had only been sent ahead.
    pub async fn handled(&mut self) -> Result<(), String> {
        for given in &mut self.batch {
            (given.id, given.is_handled) = (place(given), true);
        }
        self.save().await
    }

    pub async fn acknowledged(&mut self) -> Result<(), String> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let now = Instant::now();
        self.batch.drain(..).for_each(|given| {
            self.recent.push_front((now, GivenId { is_acknowledged: true, ..given }))
        });
        self.recent.truncate(LEFT_MAX);
        self.recent.retain(|(at, _)| now - *at < STORED_WITHIN);
        self.write(self.left.clone()).await
    }

    /// Notes that the broker may have crashed, and lost the last acknowledgements.
    pub async fn broker_failed(self) -> Result<(), String> {
        if self.recent.is_empty() {
            return Ok(());
        }
        let recent = self.recent.iter().map(|(_, given)| given);
        self.write(self.batch.iter().chain(&self.left).chain(recent).cloned().collect()).await
    }

    async fn save(&self) -> Result<(), String> {
        match self.batch.is_empty() {
            true => Ok(()),
            // The batch came first, and will again.
            false => self.write([&self.batch[..], &self.left].concat()).await,
        }
    }

    async fn write(&self, given: Vec<GivenId>) -> Result<(), String> {
        let Subscriber { notes, settings, .. } = self.subscriber;
        notes.change(&settings.name, |note| note.given = given).await.map(drop)
    }
}

/// A message in doubt gets an id of its own, so that it is acted on if an operator retries it.
fn place(given: &GivenId) -> String {
    if given.is_handled { digest(&[given.id.as_bytes()]) } else { given.id.clone() }
}

/// Tells a message from all that differ. The headers `x-…` are the broker's, and may change.
fn content(message: &Incoming) -> String {
    let headers = message.headers.iter().filter(|(name, _)| !name.starts_with("x-"));
    let texts = headers.chain(&message.properties).flat_map(|(name, value)| [name, value]);
    let texts = texts.chain(&message.key).map(String::as_bytes);
    digest(&texts.chain([&message.body[..]]).collect::<Vec<_>>())
}
