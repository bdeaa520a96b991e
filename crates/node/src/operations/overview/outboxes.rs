//! The outbox tables, in the overview's verdict and as metrics.

use std::collections::BTreeMap;

use handfast_wire::{Concern, ConcernKind, outbox::OutboxStatus};
use prometheus_client::registry::Registry;

use super::workers::{Metric, add_gauges};

/// The concern of a table in which rows stay until somebody acts.
pub(super) fn concern(status: OutboxStatus, now_ms: u64) -> Option<Concern> {
    Some(Concern {
        is_outbox: true,
        oldest_at_ms: status.oldest_row_age_ms.map(|age_ms| now_ms.saturating_sub(age_ms)),
        resource: Some(status.resource),
        ..Concern::new(ConcernKind::Unfit, &status.trouble?, 1)
    })
}

/// A line for `unchecked`, about a trouble that may pass.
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
