//! The Prometheus metrics of the admission queue: how many transactions wait for a row or a
//! connection, how long they wait, and how many are refused. They show an operator whether a hot
//! row or a small pool limits the throughput.
//!
//! `tickets.rs` updates them. The refusals of the latest overload are counted separately, so that
//! the node can report an overload while it lasts.

use std::time::{Duration, Instant};

use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};

use super::scheduler::Blocker;
use crate::telemetry::seconds;

type WaitsFor = [(&'static str, &'static str); 1];

const ROW: WaitsFor = [("waits_for", "row")];
const CONNECTION: WaitsFor = [("waits_for", "connection")];
/// Refusals that are further apart do not belong to one overload.
const OVERLOAD_LASTS: Duration = Duration::from_secs(120);

pub(super) struct QueueMetrics {
    waited: Histogram,
    refused: Family<WaitsFor, Counter>,
    /// The refusals of the latest overload, and when the last one was.
    overload: Option<(u64, Instant)>,
}

impl Default for QueueMetrics {
    fn default() -> Self {
        let refused = Family::<WaitsFor, Counter>::default();
        // Both are shown from the start.
        [ROW, CONNECTION].iter().for_each(|label| drop(refused.get_or_create(label)));
        Self { waited: seconds(), refused, overload: None }
    }
}

impl QueueMetrics {
    pub(super) fn waited(&self, took: Duration) {
        self.waited.observe(took.as_secs_f64());
    }

    pub(super) fn refused(&mut self, blocker: Blocker) {
        let label = match blocker {
            Blocker::Row(..) => ROW,
            Blocker::Connection(_) => CONNECTION,
        };
        self.refused.get_or_create(&label).inc();
        self.overload = Some((self.refused_lately() + 1, Instant::now()));
    }

    pub(super) fn refused_lately(&self) -> u64 {
        self.overload.filter(|(_, at)| at.elapsed() < OVERLOAD_LASTS).map_or(0, |(count, _)| count)
    }

    /// Adds the metrics to a registry, with the numbers of transactions that wait now.
    pub(super) fn register(&self, (rows, connections): (usize, usize), registry: &mut Registry) {
        let queued = Family::<WaitsFor, Gauge>::default();
        for (label, count) in [(ROW, rows), (CONNECTION, connections)] {
            queued.get_or_create(&label).set(count.try_into().unwrap_or(i64::MAX));
        }
        registry.register("queue_length", "Transactions that wait for their turn", queued);
        let help = "How long transactions waited for their turn, if they had to";
        registry.register("queue_seconds", help, self.waited.clone());
        let help = "Transactions that were refused because their turn would come too late";
        registry.register("queue_refusals", help, self.refused.clone());
    }
}
