//! The stream that holds a subject.

use std::time::Duration;

use serde_json::{Value, json};

use super::{link::Link, message};
use crate::Failure;

/// Longer than the longest pause between two tries of a delivery, which is five minutes.
pub(super) const SAFE_WINDOW: Duration = Duration::from_secs(10 * 60);

pub(super) struct Stream {
    pub name: String,
    /// Its settings, as JetStream gives them.
    pub config: Value,
    /// When it was made. One that is made again numbers its messages from 1.
    created: String,
    /// The number of its last message.
    last: u64,
}

impl Stream {
    pub async fn of(link: &Link, subject: &str) -> Result<Self, Failure> {
        let missing =
            || Failure::Refused(format!("no JetStream stream holds `{subject}`: create one"));
        let mut names = names(link, subject).await?;
        if names.len() > 1 {
            return Err(Failure::Refused(format!(
                "`{subject}` is in {} streams: name subjects of only one",
                names.len()
            )));
        }
        let name = names.pop().ok_or_else(missing)?;
        let info = link.ask(&format!("STREAM.INFO.{name}"), &Value::Null).await?;
        let info = info.ok_or_else(missing)?;
        let created = info["created"].as_str().unwrap_or_default().into();
        let last = info["state"]["last_seq"].as_u64().unwrap_or(0);
        Ok(Self { name, config: info["config"].clone(), created, last })
    }

    /// Its end, for [`Stream::first_after`].
    pub fn end(&self) -> String {
        format!("{} {}", self.created, self.last)
    }

    /// The number of the first message after an end; `None` if that was another stream's.
    pub fn first_after(&self, end: &str) -> Option<u64> {
        let (_, last) = end.rsplit_once(' ').filter(|(created, _)| *created == self.created)?;
        Some(last.parse::<u64>().ok()? + 1)
    }

    /// Whether it has a message whose subject fits this pattern.
    pub async fn has_messages(&self, link: &Link, pattern: &str) -> Result<bool, Failure> {
        let last = json!({ "last_by_subj": pattern });
        Ok(link.ask(&format!("STREAM.MSG.GET.{}", self.name), &last).await?.is_some())
    }

    pub async fn create(link: &Link, subject: &str) -> Result<(), Failure> {
        if !names(link, subject).await?.is_empty() {
            return Ok(());
        }
        let name = message::as_name(subject);
        let config = json!({
            "name": name,
            "subjects": [subject],
            "storage": "file",
            "retention": "limits",
            "discard": "new",
            "duplicate_window": SAFE_WINDOW.as_secs() * 1_000_000_000,
            "num_replicas": if link.client.server_info().cluster.is_some() { 3 } else { 1 },
        });
        link.ask(&format!("STREAM.CREATE.{name}"), &config).await.map(drop)
    }

    /// The largest message that it takes, if it can say that it has taken one.
    pub fn most_bytes(&self, link: &Link) -> Result<usize, Failure> {
        for (setting, so) in [("no_ack", "acknowledges"), ("sealed", "takes")] {
            if self.config[setting] == true {
                let name = &self.name;
                let why = format!("the stream `{name}` has `{setting}`, so it {so} no message");
                return Err(Failure::Refused(why));
            }
        }
        Ok(limit(&self.config["max_msg_size"]).unwrap_or(usize::MAX).min(link.client.max_payload()))
    }

    /// Whether it keeps a message with this subject. With interest retention it acknowledges all
    /// of them, and keeps only those that a consumer waits for.
    pub async fn keeps(&self, link: &Link, subject: &str) -> Result<bool, Failure> {
        if self.config["retention"] != "interest" {
            return Ok(true);
        }
        let (what, mut offset) = (format!("CONSUMER.LIST.{}", self.name), 0);
        loop {
            let page = link.ask(&what, &json!({ "offset": offset })).await?.unwrap_or_default();
            let consumers = page["consumers"].as_array().map_or(&[][..], Vec::as_slice);
            let is_interested = |consumer: &Value| {
                let filters = filters(&consumer["config"]);
                filters.is_empty() || filters.iter().any(|filter| message::fits(subject, filter))
            };
            offset += consumers.len();
            if consumers.iter().any(is_interested) {
                return Ok(true);
            } else if consumers.is_empty() || limit(&page["total"]) <= Some(offset) {
                return Ok(false);
            }
        }
    }
}

async fn names(link: &Link, subject: &str) -> Result<Vec<String>, Failure> {
    let found = link.ask("STREAM.NAMES", &json!({ "subject": subject })).await?.unwrap_or_default();
    Ok(texts(&found["streams"]).map(Into::into).collect())
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// The subjects that a consumer with these settings reads; none if it reads all.
pub(super) fn filters(config: &Value) -> Vec<&str> {
    let one = config["filter_subject"].as_str().filter(|filter| !filter.is_empty());
    one.into_iter().chain(texts(&config["filter_subjects"])).collect()
}

/// A limit among JetStream's settings, which write "none" as -1 or 0.
pub(super) fn limit(value: &Value) -> Option<usize> {
    value.as_u64().filter(|limit| *limit > 0).and_then(|limit| limit.try_into().ok())
}

/// A time among JetStream's settings.
pub(super) fn time(value: &Value) -> Duration {
    Duration::from_nanos(value.as_u64().unwrap_or_default())
}
