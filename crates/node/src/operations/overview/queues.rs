//! The metrics of what waits by plan: queued runs, and suspended calls.

use std::collections::BTreeMap;

use handfast_node_coordinator::Coordinator;
use handfast_wire::SagaQueue;
use prometheus_client::{metrics::gauge::ConstGauge, registry::Registry};

use super::{
    metrics::is_label,
    workers::{Metric, add_gauges},
};

/// The number of queued runs, and the age of the oldest.
type QueueGauges = (u64, u64);

pub(super) fn register(queues: &[SagaQueue], coordinator: &Coordinator, registry: &mut Registry) {
    let now_ms = coordinator.transaction_time_ms();
    let mut series = BTreeMap::<_, QueueGauges>::new();
    for queue in queues {
        let saga = if is_label(&queue.saga) { &queue.saga } else { "(others)" };
        let (count, age_ms) = series.entry(vec![("saga", saga)]).or_default();
        *count += queue.count;
        *age_ms = now_ms.saturating_sub(queue.oldest.since_ms).max(*age_ms);
    }
    let metrics: [Metric<QueueGauges>; 2] = [
        ("queued_runs", "Runs that wait for a slot or their locks", |(count, _)| *count),
        ("oldest_queued_run_milliseconds", "Age of the oldest queued run", |(_, age_ms)| *age_ms),
    ];
    add_gauges(&metrics, &series, registry);
    let suspensions = i64::try_from(coordinator.suspension_count()).unwrap_or(i64::MAX);
    let help = "Sagas, steps and resources that an operator has suspended";
    registry.register("suspensions", help, ConstGauge::new(suspensions));
}
