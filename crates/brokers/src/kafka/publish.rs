//! Publishing.

use std::collections::{HashMap, HashSet};

use krafka::{
    Record,
    producer::{DeliveryHandle, Producer},
};
use tokio::time::Instant;

use super::{
    CONTENT_TYPE, ID, before,
    given_up::{EarlierTry, Tries},
    link::Link,
    topic::Topic,
};
use crate::{Failure, Outgoing};

pub(super) async fn publish<'a>(
    link: &Link,
    mut tries: Tries<'a>,
    messages: &'a [Outgoing],
    deadline: Instant,
) -> Vec<Result<(), Failure>> {
    let mut producers = HashMap::new();
    for Outgoing { to, .. } in messages {
        if !producers.contains_key(to) {
            producers.insert(to, before(deadline, link.producer(to)).await);
        }
    }
    if producers.values().any(|one| matches!(one, Err(Failure::Unavailable(_)))) {
        link.end();
    }
    let (mut queued, mut stopped) = (Vec::with_capacity(messages.len()), HashSet::new());
    for message in messages {
        let key = message.key.as_ref().map(|key| (&message.to, key));
        let number_of_try = match &producers[&message.to] {
            Err(failure) => Err(failure.clone()),
            Ok(_) if key.is_some_and(|key| stopped.contains(&key)) => {
                Err(Failure::Unavailable("an earlier message with its key was not sent".into()))
            }
            Ok((producer, topic)) => match tries.earlier(message) {
                EarlierTry::Stored => Ok(None),
                EarlierTry::Open => Err(behind_open_try(topic, message)),
                EarlierTry::None => before(deadline, queue(link, producer, topic, message))
                    .await
                    .map(|delivery| Some(tries.add(message, delivery))),
            },
        };
        stopped.extend(key.filter(|_| number_of_try.is_err()));
        queued.push(number_of_try);
    }
    let mut results = Vec::with_capacity(messages.len());
    for number_of_try in queued {
        results.push(match number_of_try {
            Ok(Some(number)) => tries.answer(number, deadline).await,
            other => other.map(drop),
        });
    }
    results
}

/// The failure of a message that waits for the answer to an earlier try, with the cause if that
/// is known.
fn behind_open_try(topic: &Topic, message: &Outgoing) -> Failure {
    topic.partition_for(message).err().unwrap_or_else(|| {
        let cause = topic.trouble().or(topic.doubt.as_ref()).map(|why| format!("; {why}"));
        let fact = "Kafka has not answered an earlier try of this message or its key yet";
        Failure::Unavailable(format!("{fact}{}", cause.unwrap_or_default()))
    })
}

/// A message that fails here, or is given up here, is not sent.
async fn queue(
    link: &Link,
    producer: &Producer,
    topic: &Topic,
    message: &Outgoing,
) -> Result<DeliveryHandle, Failure> {
    let (Outgoing { to, .. }, size) = (message, message.size());
    let Topic { most_bytes, is_compacted, .. } = *topic;
    if size > most_bytes {
        return Err(Failure::Refused(format!(
            "the message has {size} bytes, and the topic `{to}` takes {most_bytes}"
        )));
    }
    // Kafka would refuse the other messages of its batch, too.
    if is_compacted && message.key.is_none() {
        let why = format!("the message has no key, which the compacted topic `{to}` needs");
        return Err(Failure::Refused(why));
    }
    let mut record = Record::new(to, message.body.clone());
    if let Some(key) = &message.key {
        record = record.key(key.clone());
    }
    if let Some(partition) = topic.partition_for(message)? {
        record = record.partition(partition);
    }
    for (name, value) in [(ID, &message.id), (CONTENT_TYPE, &message.content_type)] {
        if !value.is_empty() {
            record = record.header(name, value.clone());
        }
    }
    for (name, value) in &message.headers {
        record = record.header(name, value.clone());
    }
    record.validate().map_err(|error| Failure::Refused(format!("Kafka: {error}")))?;
    producer.enqueue(record).await.map_err(|error| link.failure(&error))
}
