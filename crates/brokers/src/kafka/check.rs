//! What can be seen of settings that lose messages.

use krafka::admin::{ConfigResource, TopicDescription};

use super::{
    link::Link,
    topic::{ServerSettings as Settings, is_compacted, too_few_in_sync},
};
use crate::{Failure, Finding, Level};

pub(super) async fn check(link: &Link, topics: &[String]) -> Result<Vec<Finding>, Failure> {
    let brokers = link.brokers().await?;
    let message = format!("Kafka answers; brokers: {}", brokers.len());
    let mut found = vec![finding(Level::Ok, "reachable", message, "")];
    let broker = link.settings(ConfigResource::broker(brokers[0])).await?;
    if broker.is_none() {
        found.push(hidden("the brokers"));
    }
    let broker = broker.unwrap_or_default();
    if is_on(&broker, "auto.create.topics.enable") {
        let message = "a misspelt name in another client makes a topic that nobody reads";
        let cure = "set auto.create.topics.enable=false at the brokers";
        found.push(finding(Level::Warning, "automatic_topics", message.into(), cure));
    }
    for name in topics {
        let topic = match link.describe(name).await {
            Err(Failure::Refused(message)) => {
                let cure = "create the topic, correct its name, or give the user rights to it";
                found.push(finding(Level::Error, "no_destination", message, cure));
                continue;
            }
            topic => topic?,
        };
        match link.settings(ConfigResource::topic(name)).await? {
            Some(settings) => found.extend(of_topic(&topic, &settings, &broker)),
            None => found.push(hidden(&format!("the topic `{name}`"))),
        }
    }
    Ok(found)
}

pub(super) fn unreachable(failure: &Failure) -> Finding {
    let cure = "check the address, the user and the TLS settings, and that Kafka runs";
    finding(Level::Error, "unreachable", failure.to_string(), cure)
}

fn of_topic(topic: &TopicDescription, settings: &Settings, broker: &Settings) -> Vec<Finding> {
    let number = |of: &Settings, name: &str| of.get(name).and_then(|text| text.parse::<i64>().ok());
    let mut found = Vec::new();
    let mut warn = |holds: bool, code, fact: &str, cure| {
        let message = format!("the topic `{}` {fact}", topic.name);
        found.extend(holds.then(|| finding(Level::Warning, code, message, cure)));
    };
    let has_one_copy = topic.partitions.iter().any(|partition| partition.replicas.len() < 2)
        || number(settings, "min.insync.replicas").unwrap_or(1) < 2;
    let cure = "give it 3 replicas and min.insync.replicas=2";
    warn(has_one_copy, "one_copy", "may acknowledge a message that only one broker has", cure);

    let is_exposed = has_one_copy && number(settings, "flush.messages") != Some(1);
    let cure = "keep two copies, or set flush.messages=1";
    warn(is_exposed, "not_synced", "acknowledges before its only copy is on disk", cure);

    let is_unclean = is_on(settings, "unclean.leader.election.enable");
    let cure = "set unclean.leader.election.enable=false";
    warn(is_unclean, "unclean_election", "may get a leader that lacks messages", cure);

    let fact = "keeps only the last message of a key, and refuses those without one";
    warn(is_compacted(settings), "compacted", fact, "set cleanup.policy=delete");

    let is_bounded = number(settings, "retention.bytes").is_some_and(|bytes| bytes >= 0);
    let fact = "drops its oldest messages when it is full, read or not";
    warn(is_bounded, "drops_when_full", fact, "set retention.bytes=-1");

    let kept = number(settings, "retention.ms").zip(number(broker, "offsets.retention.minutes"));
    let outlives = kept.is_some_and(|(ms, minutes)| ms < 0 || ms > minutes.saturating_mul(60_000));
    let fact = "keeps messages longer than an idle group's offsets, which then needs an operator";
    warn(outlives, "offsets_expire", fact, "raise offsets.retention.minutes at the brokers");

    if topic.partitions.iter().any(|partition| partition.leader.is_none()) {
        let message = format!("the topic `{}` has a partition without a leader", topic.name);
        found.push(finding(Level::Error, "no_leader", message, "start the brokers that hold it"));
    }
    let short = topic.partitions.iter().find_map(|one| too_few_in_sync(topic, one, settings));
    let cure = "start the brokers that hold the partition's other replicas";
    found.extend(short.map(|message| finding(Level::Error, "too_few_in_sync", message, cure)));
    found
}

fn is_on(settings: &Settings, name: &str) -> bool {
    settings.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

fn hidden(what: &str) -> Finding {
    let message = format!("the user may not read the settings of {what}, so they are not checked");
    finding(Level::Warning, "settings_hidden", message, "give the user the right DescribeConfigs")
}

fn finding(level: Level, code: &'static str, message: String, cure: &str) -> Finding {
    Finding { level, code, message, cure: cure.into() }
}
