//! Destinations: how they are written, found and created.

use lapin::{
    Connection, ExchangeKind,
    options::{ExchangeDeclareOptions, QueueDeclareOptions},
    types::{AMQPValue, FieldTable, ShortString},
};

use super::{ACCESS_REFUSED, PRECONDITION_FAILED, RESOURCE_LOCKED, failure, is_missing, reply};
use crate::Failure;

/// `QUEUE` or `EXCHANGE/KEY`. A queue is a key at the exchange without a name, so one with a slash
/// in its name is written `/QUEUE`.
pub(super) struct Destination {
    pub(super) exchange: ShortString,
    pub(super) key: ShortString,
}

/// A name, of which AMQP allows 255 bytes.
pub(super) fn short(what: &str, text: &str) -> Result<ShortString, Failure> {
    ShortString::try_new(text).map_err(|_| {
        Failure::Refused(format!("{what} has {} bytes, and RabbitMQ allows 255", text.len()))
    })
}

impl Destination {
    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        let (exchange, key) = text.split_once('/').unwrap_or(("", text));
        if exchange.is_empty() && key.is_empty() {
            let cure = "write `QUEUE` or `EXCHANGE/ROUTING.KEY`";
            return Err(Failure::Refused(format!("the destination is empty: {cure}")));
        }
        if exchange.is_empty() && key.starts_with("amq.rabbitmq.reply-to") {
            let why = "direct reply-to can lose messages: use a durable queue";
            return Err(Failure::Refused(why.into()));
        }
        let key = short("the queue's name or the routing key", key)?;
        Ok(Self { exchange: short("the exchange's name", exchange)?, key })
    }

    pub(super) fn is_queue(&self) -> bool {
        self.exchange.is_empty()
    }

    /// Fails if the queue or the exchange does not exist.
    pub(super) async fn find(&self, connection: &Connection) -> Result<(), Failure> {
        self.ask_for(connection).await.map_err(failure)
    }

    async fn ask_for(&self, connection: &Connection) -> lapin::Result<()> {
        let (channel, none) = (connection.create_channel().await?, FieldTable::default());
        let answer = if self.is_queue() {
            let passive = QueueDeclareOptions { passive: true, ..<_>::default() };
            channel.queue_declare(self.key.clone(), passive, none).await.map(drop)
        } else {
            let passive = ExchangeDeclareOptions { passive: true, ..<_>::default() };
            channel
                .exchange_declare(self.exchange.clone(), ExchangeKind::Topic, passive, none)
                .await
        };
        // A user may publish to a queue that it may not look at, or that another connection owns.
        answer.or_else(|error| match reply(&error) {
            Some((ACCESS_REFUSED | RESOURCE_LOCKED, _)) => Ok(()),
            _ => Err(error),
        })
    }

    /// Creates a quorum queue that drops nothing, or a durable topic exchange, unless it exists.
    pub(super) async fn create(&self, connection: &Connection) -> Result<(), Failure> {
        let created = match self.ask_for(connection).await {
            Err(error) if is_missing(&error) => match self.declare(connection, true).await {
                // Before RabbitMQ 4, there is no limit unless one is given, and -1 is refused.
                Err(error) if matches!(reply(&error), Some((PRECONDITION_FAILED, _))) => {
                    self.declare(connection, false).await
                }
                declared => declared,
            },
            found => found,
        };
        created.map_err(failure)
    }

    async fn declare(&self, connection: &Connection, lift_limit: bool) -> lapin::Result<()> {
        let (channel, mut arguments) = (connection.create_channel().await?, FieldTable::default());
        if !self.is_queue() {
            let (name, kind) = (self.exchange.clone(), ExchangeKind::Topic);
            let durable = ExchangeDeclareOptions { durable: true, ..<_>::default() };
            return channel.exchange_declare(name, kind, durable, arguments).await;
        }
        arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
        arguments.insert("x-overflow".into(), AMQPValue::LongString("reject-publish".into()));
        if lift_limit {
            arguments.insert("x-delivery-limit".into(), AMQPValue::LongLongInt(-1));
        }
        let durable = QueueDeclareOptions { durable: true, ..<_>::default() };
        channel.queue_declare(self.key.clone(), durable, arguments).await.map(drop)
    }
}
