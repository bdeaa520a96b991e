//! Writes a definition with its labels at the top, where its author has them.

use serde::{Serialize, Serializer};

use super::{Defaults, SagaDefinition};
use crate::{Branch, Labels, TransactionIsolation};

#[derive(Serialize)]
#[serde(rename = "SagaDefinition")]
struct WrittenDefinition<'a> {
    name: &'a str,
    version: u32,
    #[serde(skip_serializing_if = "str::is_empty")]
    description: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    input: &'a Option<serde_json::Value>,
    #[serde(skip_serializing_if = "Labels::is_empty")]
    labels: &'a Labels,
    #[serde(skip_serializing_if = "Option::is_none")]
    isolation: &'a Option<TransactionIsolation>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timeout_ms: &'a Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timeout: &'a Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deadline_ms: &'a Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deadline: &'a Option<String>,
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    locks: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    lock_wait_ms: &'a Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lock_wait: &'a Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    defaults: Option<&'a Defaults>,
    branches: &'a [Branch],
}

impl Serialize for SagaDefinition {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let written = WrittenDefinition {
            name: &self.name,
            version: self.version,
            description: &self.description,
            input: &self.input,
            labels: self.labels(),
            isolation: &self.isolation,
            timeout_ms: &self.timeout_ms,
            timeout: &self.timeout,
            deadline_ms: &self.deadline_ms,
            deadline: &self.deadline,
            locks: &self.locks,
            lock_wait_ms: &self.lock_wait_ms,
            lock_wait: &self.lock_wait,
            defaults: self.defaults.as_ref().filter(|defaults| !has_only_labels(defaults)),
            branches: &self.branches,
        };
        written.serialize(to)
    }
}

fn has_only_labels(defaults: &Defaults) -> bool {
    !defaults.labels.is_empty()
        && *defaults == Defaults { labels: defaults.labels.clone(), ..Defaults::default() }
}
