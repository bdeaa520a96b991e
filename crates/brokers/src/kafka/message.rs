//! Kafka's records as messages.

use std::collections::HashSet;

use krafka::ConsumerRecord;

use super::{CONTENT_TYPE, ID};
use crate::{Incoming, text_of};

pub(super) fn incoming(record: ConsumerRecord) -> Incoming {
    let ConsumerRecord { topic, partition, offset, timestamp, .. } = &record;
    // Offsets are used again in a topic that was made anew, or has lost its end.
    let place = Some(format!("{topic}/{partition}/{offset}/{timestamp}"));
    let properties = vec![
        ("topic".into(), topic.to_string()),
        ("partition".into(), partition.to_string()),
        ("offset".into(), offset.to_string()),
        ("timestamp".into(), timestamp.to_string()),
    ];
    let (key, body) = (record.key.as_deref().map(text_of), record.value.unwrap_or_default());
    let mut message = Incoming { place, key, properties, body, ..Incoming::default() };
    // A service that passes headers on appends its own, so Kafka's clients take the last value.
    let (mut names, mut replaced) = (HashSet::new(), Vec::new());
    for (name, value) in record.headers.into_iter().rev() {
        let value = value.as_deref().map(text_of).unwrap_or_default();
        if !names.insert(name.to_ascii_lowercase()) {
            replaced.push((name, value));
        } else if name == ID && !value.is_empty() {
            message.id = Some(value);
        } else if name.eq_ignore_ascii_case(CONTENT_TYPE) {
            message.content_type = Some(value);
        } else {
            message.headers.push((name, value));
        }
    }
    message.headers.reverse();
    message.headers.extend(replaced);
    message
}
