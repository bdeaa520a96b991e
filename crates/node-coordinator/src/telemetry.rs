//! Collects what the coordinator reports about its work: Prometheus metrics, OpenTelemetry spans,
//! recent outcomes, and the table of transactions that fail or are stuck. Operators need these to
//! notice a problem and to find its cause.
//!
//! The other parts of the coordinator report to one shared [`Telemetry`], and `api` reads from it.
//! All of its state is in memory.

pub(super) mod metrics;
mod otlp;
pub(super) mod outcomes;
pub(super) mod pending_starts;
pub(super) mod positions;
mod spans;
mod stuck_log;
pub(super) mod troubles;

use std::sync::Arc;

use handfast_core::transaction::Known;
use handfast_node_base::platform::scope::Scope;
use handfast_runtime::Clock;

use self::outcomes::{Outcomes, RecentOutcomes};
pub(crate) use self::{
    metrics::{Metrics, Outcome, ResourceMetrics, seconds},
    positions::{PositionsByGid, in_memory},
    spans::{AttemptSpan, Spans, attempt::CalledResource, server::ServerAddress},
    stuck_log::StuckLog,
    troubles::{
        Troubles,
        list::{SelectedRuns, TroubleFilter, has_error, is_selected_here},
        summary::{Census, count_state, sum},
    },
};

/// What the coordinator reports about its work.
pub struct Telemetry {
    metrics: Metrics,
    spans: Spans,
    troubles: Arc<Troubles>,
    outcomes: Outcomes,
    clock: Clock,
}

impl Telemetry {
    /// `clock` tells the cluster's time of day.
    pub(crate) fn new(spans: Spans, clock: Clock) -> Self {
        let troubles = Troubles::new(clock.clone());
        let outcomes = Outcomes::new(clock.now_ms());
        Self { metrics: Metrics::new(), spans, troubles: Arc::new(troubles), outcomes, clock }
    }

    /// Notes how a transaction has ended, if it has.
    pub(crate) fn note_outcome(&self, gid: &Arc<str>, known: &Known) {
        self.outcomes.note(gid, known, self.clock.now_ms());
    }

    pub fn outcomes_within(&self, scope: &Scope) -> RecentOutcomes {
        self.outcomes.within(scope, self.clock.now_ms())
    }

    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub fn spans(&self) -> &Spans {
        &self.spans
    }

    pub fn troubles(&self) -> &Arc<Troubles> {
        &self.troubles
    }
}
