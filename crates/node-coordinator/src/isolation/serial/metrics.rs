//! The Prometheus metrics of the locks that serializable transactions take, one for each database:
//! holders, waiters, waiting times and refusals. They show an operator how much time
//! serializability costs, and at which database. The lock table in `table.rs` updates them.

use std::time::Duration;

use handfast_node_base::problem::codes;
use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};

use crate::telemetry::seconds;

type Label = [(&'static str, String); 1];

pub(super) struct LockMetrics {
    waited: Histogram,
    refused: Family<Label, Counter>,
}

impl Default for LockMetrics {
    fn default() -> Self {
        let refused = Family::<Label, Counter>::default();
        // Both are shown from the start.
        for code in [codes::RESOURCE_LOCKED, codes::DEADLOCK] {
            drop(refused.get_or_create(&[("code", code.name.into())]));
        }
        Self { waited: seconds(), refused }
    }
}

impl LockMetrics {
    pub(super) fn waited(&self, took: Duration) {
        self.waited.observe(took.as_secs_f64());
    }

    pub(super) fn refused(&self, code: &str) {
        self.refused.get_or_create(&[("code", code.into())]).inc();
    }

    /// Adds the metrics to a registry, with the numbers of holders and waiters at each resource.
    pub(super) fn register<'a>(
        &self,
        counts: impl Iterator<Item = (&'a String, (usize, usize))>,
        registry: &mut Registry,
    ) {
        let [holders, waiters] = [(); 2].map(|()| Family::<Label, Gauge>::default());
        for (resource, (holding, waiting)) in counts {
            for (gauges, count) in [(&holders, holding), (&waiters, waiting)] {
                let label = [("resource", resource.clone())];
                gauges.get_or_create(&label).set(count.try_into().unwrap_or(i64::MAX));
            }
        }
        registry.register("resource_lock_holders", "Transactions that hold its lock", holders);
        registry.register("resource_lock_waiters", "Transactions that wait for its lock", waiters);
        let help = "How long serializable transactions waited for locks, if they had to";
        registry.register("resource_lock_seconds", help, self.waited.clone());
        let help = "Waits for locks that took too long, or were in a deadlock";
        registry.register("resource_lock_refusals", help, self.refused.clone());
    }
}
