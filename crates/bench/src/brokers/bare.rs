//! The brokers' client libraries alone, with the messages and the acknowledgements of a relay.

use std::time::Instant;

use futures_util::future::try_join_all;
use krafka::{Kafka, Record, producer::Acks};
use lapin::{
    BasicProperties, Confirmation, Connection, options::BasicPublishOptions, types::ShortString,
};

use super::backlog::{STREAMS, data};
use crate::Result;

/// As many as a relay has under way.
const BATCH: u64 = 1_000;

struct Message {
    id: String,
    key: String,
    body: String,
}

/// Publishes so many messages. Returns how many were acknowledged in a second.
pub async fn publish(url: &str, to: &str, count: u64) -> Result<f64> {
    match url.split_once("://") {
        Some(("kafka", hosts)) => kafka(hosts, to, count).await,
        Some(("nats", _)) => nats(url, to, count).await,
        _ => rabbitmq(url, to, count).await,
    }
}

/// The first batch opens connections, so the time counts from its end.
async fn timed(count: u64, send: impl AsyncFn(Vec<Message>) -> Result<()>) -> Result<f64> {
    let mut since = None;
    for first in (0..count).step_by(BATCH as usize) {
        send((first..count.min(first + BATCH)).map(message).collect()).await?;
        since.get_or_insert_with(Instant::now);
    }
    let seconds = since.ok_or("no messages")?.elapsed().as_secs_f64();
    Ok(count.saturating_sub(BATCH) as f64 / seconds)
}

fn message(number: u64) -> Message {
    let (key, data) = (format!("order-{}", number % STREAMS), data(number));
    let body = format!(
        concat!(
            r#"{{"specversion":"1.0","datacontenttype":"application/json","id":"{}","#,
            r#""source":"/handfast/cluster1","type":"OrderPaid","subject":"{}","#,
            r#""time":"2026-01-01T00:00:00.000Z","data":{}}}"#
        ),
        number, key, data
    );
    Message { id: format!("/handfast/cluster1/s/{number}"), key, body }
}

async fn kafka(hosts: &str, to: &str, count: u64) -> Result<f64> {
    let kafka = Kafka::builder(hosts).connect().await?;
    let producer = kafka.producer().acks(Acks::All).idempotent(true).metrics_push(false);
    let producer = producer.batch_size(256 << 10).linger(std::time::Duration::ZERO).build().await?;
    timed(count, async |messages| {
        let mut sent = Vec::new();
        for Message { id, key, body } in messages {
            let record = Record::new(to, bytes::Bytes::from(body)).key(key);
            sent.push(producer.enqueue(record.header("message-id", id)).await?);
        }
        Ok(try_join_all(sent).await.map(drop)?)
    })
    .await
}

async fn nats(url: &str, to: &str, count: u64) -> Result<f64> {
    let client = async_nats::connect(url).await?;
    let one = async |Message { id, body, .. }| {
        let mut headers = async_nats::HeaderMap::new();
        headers.insert("Nats-Msg-Id", id);
        let answer = client.request_with_headers(to.to_owned(), headers, body.into()).await?;
        match answer.payload.starts_with(br#"{"stream""#) {
            true => Result::Ok(()),
            false => Err(format!("JetStream says {:?}", answer.payload).into()),
        }
    };
    timed(count, async |messages| try_join_all(messages.into_iter().map(one)).await.map(drop)).await
}

async fn rabbitmq(url: &str, to: &str, count: u64) -> Result<f64> {
    const PERSISTENT: u8 = 2;
    let connection = Connection::connect(&format!("{url}/%2f"), <_>::default()).await?;
    let channel = connection.create_channel().await?;
    channel.confirm_select(<_>::default()).await?;
    let one = async |Message { id, body, .. }| {
        let properties = BasicProperties::default().with_delivery_mode(PERSISTENT);
        let properties = properties.with_message_id(ShortString::try_new(id)?);
        let options = BasicPublishOptions { mandatory: true, immediate: false };
        let sent =
            channel.basic_publish("".into(), to.into(), options, body.as_bytes(), properties);
        match sent.await?.await? {
            Confirmation::Ack(None) => Result::Ok(()),
            other => Err(format!("RabbitMQ says {other:?}").into()),
        }
    };
    timed(count, async |messages| try_join_all(messages.into_iter().map(one)).await.map(drop)).await
}
