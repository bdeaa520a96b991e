//! Publishing.

use std::collections::{HashMap, HashSet};

use krafka::{
    KrafkaError, Record,
    producer::{DeliveryHandle, Producer},
};
use tokio::time::{Instant, timeout_at};

use super::{
    CONTENT_TYPE, ID, before,
    link::{Link, Topic},
};
use crate::{Failure, Outgoing};

pub(super) async fn publish(
    link: &Link,
    messages: &[Outgoing],
    deadline: Instant,
) -> Vec<Result<(), Failure>> {
    let mut producers = HashMap::new();
    for Outgoing { to, .. } in messages {
        if !producers.contains_key(to) {
            producers.insert(to, before(deadline, link.producer(to)).await);
        }
    }
    let mut is_broken = producers.values().any(|one| matches!(one, Err(Failure::Unavailable(_))));
    let (mut queued, mut stopped) = (Vec::with_capacity(messages.len()), HashSet::new());
    for message in messages {
        let key = message.key.as_ref().map(|key| (&message.to, key));
        let one = match &producers[&message.to] {
            Err(failure) => Err(failure.clone()),
            Ok(_) if key.is_some_and(|key| stopped.contains(&key)) => {
                Err(Failure::Unavailable("an earlier message with its key was not sent".into()))
            }
            Ok((producer, topic)) => before(deadline, queue(link, producer, *topic, message)).await,
        };
        stopped.extend(key.filter(|_| one.is_err()));
        queued.push(one);
    }
    let mut results = Vec::with_capacity(messages.len());
    for one in queued {
        results.push(match one {
            Err(failure) => Err(failure),
            Ok(delivery) => match timeout_at(deadline, delivery).await {
                Ok(answer) => answer.map(drop).map_err(|error| after_sending(link, &error)),
                Err(_) => Err(Failure::Unknown("Kafka has not acknowledged it in time".into())),
            },
        });
    }
    is_broken |= results.iter().any(|result| matches!(result, Err(Failure::Unknown(_))));
    if is_broken {
        link.end().await;
    }
    results
}

/// A message that fails here, or is given up here, is not sent.
async fn queue(
    link: &Link,
    producer: &Producer,
    Topic { most_bytes, is_compacted, .. }: Topic,
    message: &Outgoing,
) -> Result<DeliveryHandle, Failure> {
    let (Outgoing { to, .. }, size) = (message, message.size());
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

/// An earlier try may have been stored, whatever the last one was told.
fn after_sending(link: &Link, error: &KrafkaError) -> Failure {
    match link.failure(error) {
        Failure::Unavailable(text) => Failure::Unknown(text),
        other => other,
    }
}
