//! Message brokers behind one contract: Kafka, RabbitMQ and NATS JetStream.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! A broker takes messages and hands them out, each at least once. It never prepares. The
//! conformance suite in `tests` checks on real servers what [`Broker`] promises.
#![forbid(unsafe_code)]
#![cfg_attr(
    not(all(feature = "kafka", feature = "nats", feature = "rabbitmq")),
    allow(dead_code, reason = "no adapter uses all that they share")
)]

mod address;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "nats")]
mod nats;
#[cfg(feature = "rabbitmq")]
mod rabbitmq;
mod tls;

use std::{future::Future, path::PathBuf, pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;

/// A future that an adapter returns; boxed, so that all adapters fit one map.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The schemes of brokers' addresses, whether or not this build has their adapters.
pub const SCHEMES: [&str; 4] = ["kafka", "amqp", "amqps", "nats"];

/// A broker. It connects when it is needed, and again after a failure.
///
/// Every call but [`Consumer::next`] returns within about [`Settings::timeout`]. Dropping a future
/// is safe; its messages may still arrive.
pub trait Broker: Send + Sync {
    /// `kafka`, `rabbitmq` or `nats`: a word for people to read.
    fn kind(&self) -> &'static str;

    /// Checks the form of a destination, without asking the broker.
    ///
    /// # Errors
    /// No destination can have this name, or none that is used in this way.
    fn check_name(&self, destination: &str, access: Access) -> Result<(), Failure>;

    /// Publishes messages without waiting between them, and gives one result for each. `Ok` means
    /// that the broker has acknowledged the message and keeps it. Messages with one destination
    /// and key are stored in this order. After a failure, the caller repeats from the failed one.
    fn publish(&self, messages: Vec<Outgoing>) -> Pending<'_, Vec<Result<(), Failure>>>;

    /// As [`Broker::publish`], but gives `Ok(false)` for a message that an exchange has dropped
    /// because no queue is bound to its routing key.
    fn publish_if_routed(
        &self,
        messages: Vec<Outgoing>,
    ) -> Pending<'_, Vec<Result<bool, Failure>>> {
        let results = self.publish(messages);
        Box::pin(async { results.await.into_iter().map(|it| it.map(|()| true)).collect() })
    }

    /// The header for an attribute of a CloudEvent in binary mode, by this broker's binding.
    fn attribute_header(&self, name: &str, value: &str) -> (String, String) {
        (format!("ce-{name}"), value.into())
    }

    /// Checks that a destination exists. Gives the largest [size](Outgoing::size) that it takes.
    fn destination<'a>(&'a self, to: &'a str) -> Pending<'a, Result<usize, Failure>>;

    /// Whether a destination takes only messages with a key, as a compacted topic does.
    fn needs_key<'a>(&'a self, _to: &'a str) -> Pending<'a, Result<bool, Failure>> {
        Box::pin(async { Ok(false) })
    }

    /// Reads a destination as a durable consumer. Consumers with one `name` share the messages,
    /// and continue after the last acknowledged one; `start` counts only for the first of them.
    fn subscribe<'a>(
        &'a self,
        from: &'a str,
        name: &'a str,
        start: Start,
    ) -> Pending<'a, Result<Box<dyn Consumer>, Failure>>;

    /// The present end of a destination, as a text to keep for [`Broker::subscribe_after`].
    fn end<'a>(&'a self, _from: &'a str) -> Pending<'a, Result<String, Failure>> {
        Box::pin(async { Ok(String::new()) })
    }

    /// As [`Broker::subscribe`]. If the broker does not know the consumer, it begins after `end`,
    /// or at the oldest message if the destination was made again since.
    fn subscribe_after<'a>(
        &'a self,
        from: &'a str,
        name: &'a str,
        _end: &'a str,
    ) -> Pending<'a, Result<Box<dyn Consumer>, Failure>> {
        self.subscribe(from, name, Start::Newest)
    }

    /// Whether a new consumer would get messages that earlier consumers may have had.
    fn has_history<'a>(&'a self, _from: &'a str) -> Pending<'a, Result<bool, Failure>> {
        Box::pin(async { Ok(false) })
    }

    /// The time that the broker keeps with a received message, in ms since 1970. `None` if it keeps
    /// none.
    fn stored_at_ms(&self, _message: &Incoming) -> Option<u64> {
        None
    }

    /// Why a consumer that has subscribed before cannot go on where it was, if that is so.
    fn gap<'a>(
        &'a self,
        _from: &'a str,
        _name: &'a str,
    ) -> Pending<'a, Result<Option<Gap>, Failure>> {
        Box::pin(async { Ok(None) })
    }

    /// Moves a consumer past the messages that were [removed](Gap::Removed) before it read them.
    /// Until then, [`Consumer::next`] fails there.
    fn skip_removed<'a>(
        &'a self,
        _from: &'a str,
        _name: &'a str,
    ) -> Pending<'a, Result<(), Failure>> {
        Box::pin(async { Ok(()) })
    }

    /// Creates a destination with safe settings, unless it exists. A node never calls this; it is
    /// for tests, benchmarks and examples.
    fn create<'a>(&'a self, destination: &'a str) -> Pending<'a, Result<(), Failure>>;

    /// Whether the broker answers, and takes messages.
    fn ping(&self) -> Pending<'_, Result<(), Failure>>;

    /// Why a destination took no messages when it was last used or pinged, although the broker
    /// answered. It does not ask the broker.
    fn trouble(&self) -> Option<String> {
        None
    }

    /// What can be seen of settings that lose messages, at the broker and at these destinations.
    fn check<'a>(&'a self, destinations: &'a [String]) -> Pending<'a, Vec<Finding>>;

    /// Closes the connections and ends the tasks, within 2 s.
    fn close(&self) -> Pending<'_, ()>;
}

/// Reads one batch at a time, so its memory does not depend on the backlog. After a failure, drop
/// it and subscribe again. What was not acknowledged comes again, however often that happens.
pub trait Consumer: Send {
    /// Waits for messages, and returns at least one and at most `limit`, in the broker's order.
    /// Dropping the future while it waits loses nothing.
    fn next(&mut self, limit: usize) -> Pending<'_, Result<Vec<Incoming>, Failure>>;

    /// Acknowledges all messages that [`Consumer::next`] has returned.
    fn acknowledge(&mut self) -> Pending<'_, Result<(), Failure>>;

    /// What measures its progress, also while it has a batch in hand. It is exact if each batch is
    /// acknowledged before the next is asked for. Drop it with the consumer.
    fn meter(&self) -> Option<Box<dyn Meter>> {
        None
    }
}

/// Why a consumer cannot go on where it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gap {
    /// The broker has removed messages that the consumer had not read.
    Removed {
        /// Their number, at most.
        up_to: u64,
    },
    /// The broker no longer knows the consumer, which would begin anew.
    Forgotten,
}

/// Asks the broker how far a consumer has come.
pub trait Meter: Send + Sync {
    /// Returns within about [`Settings::timeout`].
    fn progress(&self) -> Pending<'_, Result<ReadProgress, Failure>>;
}

/// How far a consumer has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadProgress {
    /// The messages that are not acknowledged.
    pub waiting: u64,
    /// Why a part of the destination cannot be read now. Its messages are not among those that
    /// wait.
    pub trouble: Option<String>,
    /// For each part of the destination: up to where it is acknowledged, and where it ends. An
    /// end that is not known is `u64::MAX`.
    parts: Vec<(u64, u64)>,
}

impl ReadProgress {
    /// Whether all messages are acknowledged that were there at this measure, or an earlier one of
    /// the same meter.
    pub fn has_read_all_of(&self, earlier: &Self) -> bool {
        let mut parts = self.parts.iter().zip(&earlier.parts);
        parts.all(|((read, end), (_, earlier_end))| read >= end.min(earlier_end))
    }
}

/// A message to publish.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outgoing {
    /// The destination.
    pub to: String,
    /// The same for every try of this message, and for no other. A broker may drop repeats by it.
    pub id: String,
    /// Messages with the same key keep their order.
    pub key: Option<String>,
    /// The media type of the body.
    pub content_type: String,
    /// Names and values.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Bytes,
}

impl Outgoing {
    /// At least the bytes that any broker counts for it.
    pub fn size(&self) -> usize {
        const FRAMING: usize = 256;
        let headers = self.headers.iter().map(|(name, value)| name.len() + value.len() + 16);
        let names = self.to.len() + self.id.len() + self.content_type.len();
        let key = self.key.as_ref().map_or(0, String::len);
        FRAMING + names + key + headers.sum::<usize>() + self.body.len()
    }
}

/// A message that was received.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Incoming {
    /// The id that its publisher gave the broker, if any.
    pub id: Option<String>,
    /// Where the broker keeps it, such as topic, partition and offset: the same for every delivery
    /// of this message, and for no other. `None` if the broker does not tell.
    pub place: Option<String>,
    /// Its key, if it has one.
    pub key: Option<String>,
    /// The media type of the body, if it is given.
    pub content_type: Option<String>,
    /// Names and values, as text. Bytes that are not UTF-8 become `0x` and hexadecimal digits, here
    /// and in the id and the key. If a name occurs twice, the value that counts comes first.
    pub headers: Vec<(String, String)>,
    /// What else the broker tells of it, such as AMQP's `correlation_id` or Kafka's `topic`.
    pub properties: Vec<(String, String)>,
    /// Whether a consumer may have had it before. Only told of messages without a `place`.
    pub is_redelivered: bool,
    /// The body.
    pub body: Bytes,
}

impl Incoming {
    /// The content type of a message whose headers cannot be read. Its body is then the whole
    /// message: the headers as they were sent, and what followed them.
    pub const MALFORMED: &str = "application/x-malformed-message";

    /// The value of a header, whatever the case of its name.
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(there, _)| there.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }
}

/// The text of an id, a key or a header. Different bytes must stay different, or two messages would
/// be taken for one.
fn text_of(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| hex_text(bytes), Into::into)
}

/// How an id, a key or a header is written if it is binary.
pub fn hex_text(bytes: &[u8]) -> String {
    bytes.iter().fold("0x".into(), |text: String, byte| text + &format!("{byte:02x}"))
}

/// What is done with a destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It is only read, so it may be a pattern.
    Read,
    /// Messages are published to it.
    Publish,
}

/// Where a new consumer begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Start {
    /// At the oldest message that the broker has.
    #[default]
    Oldest,
    /// At the first message that is published from now on.
    Newest,
}

/// Where a consumer begins that the broker does not know.
#[derive(Clone, Copy)]
enum FirstMessage<'a> {
    At(Start),
    /// What [`Broker::end`] has given.
    After(&'a str),
}

/// Why a call failed, without secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The broker is down, blocked or full, and has certainly not taken the message.
    #[error("{0}")]
    Unavailable(String),
    /// The message may have been stored.
    #[error("{0}")]
    Unknown(String),
    /// Repeating does not help: no such destination, no right, or a message that is too large.
    #[error("{0}")]
    Refused(String),
}

/// One thing that [`Broker::check`] found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// How bad it is.
    pub level: Level,
    /// A stable code.
    pub code: &'static str,
    /// The fact.
    pub message: String,
    /// The change that corrects it; empty if there is nothing to do.
    pub cure: String,
}

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// As it should be.
    Ok,
    /// It works, but messages can be lost.
    Warning,
    /// It does not work.
    Error,
}

/// How to reach a broker. It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub struct Settings {
    /// The address, perhaps with a user and a password.
    pub url: String,
    /// Reads the password or token before each connection; wins over one in the address.
    pub secret: Option<Arc<dyn Fn() -> Result<String, String> + Send + Sync>>,
    /// Whether to use TLS, and verify the server's name.
    pub tls: bool,
    /// PEM file of the authorities to trust, instead of the public ones.
    pub ca_file: Option<PathBuf>,
    /// PEM files of the client's certificate and key.
    pub client_tls: Option<(PathBuf, PathBuf)>,
    /// Most time of one call.
    pub timeout: Duration,
}

impl Settings {
    /// This address, without TLS, and 10 s for a call.
    pub fn new(url: &str) -> Self {
        let (url, timeout) = (url.into(), Duration::from_secs(10));
        Self { url, secret: None, tls: false, ca_file: None, client_tls: None, timeout }
    }
}

/// Makes the adapter that the address asks for. Does not connect yet.
///
/// # Errors
/// What is wrong with the settings, without secrets.
pub fn open(settings: Settings) -> Result<Arc<dyn Broker>, String> {
    match settings.url.split("://").next().unwrap_or_default() {
        #[cfg(feature = "kafka")]
        "kafka" => kafka::open(settings),
        #[cfg(feature = "rabbitmq")]
        "amqp" | "amqps" => rabbitmq::open(settings),
        #[cfg(feature = "nats")]
        "nats" => nats::open(settings),
        scheme if SCHEMES.contains(&scheme) => {
            let feature = if scheme.starts_with("amqp") { "rabbitmq" } else { scheme };
            Err(format!("this build lacks `{scheme}://`: build it with the feature `{feature}`"))
        }
        _ => Err(format!("the address must begin with one of {}", SCHEMES.join("://, ") + "://")),
    }
}
