//! The outbox tables, in the overview's verdict and as metrics.

use std::collections::BTreeMap;

use handfast_wire::outbox::OutboxStatus;
use prometheus_client::registry::Registry;

use super::workers::{Metric, add_gauges};

/// A line for `unchecked`. Released clients know all kinds of concerns, so this can be none.
pub(super) fn trouble_line(status: &OutboxStatus) -> Option<String> {
    Some(format!("the outbox of `{}`: {}", status.resource, status.trouble.as_ref()?))
}

pub(super) fn register(statuses: &[OutboxStatus], registry: &mut Registry) {
    let series = statuses.iter().map(|it| (vec![("resource", it.resource.as_str())], it));
    let metrics: [Metric<&OutboxStatus>; 2] = [
        ("outbox_oldest_row_milliseconds", "Age of the oldest row of an outbox table", |status| {
            status.oldest_row_age_ms.unwrap_or(0)
        }),
        ("outbox_blocked", "Whether rows of an outbox table cannot be taken", |status| {
            status.trouble.is_some().into()
        }),
    ];
    add_gauges(&metrics, &BTreeMap::from_iter(series), registry);
}
