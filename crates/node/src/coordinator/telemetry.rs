//! Metrics, spans, and the table of transactions that are in trouble.

pub(super) mod metrics;
pub(super) mod positions;
pub(super) mod spans;
pub(super) mod stuck_log;
pub(super) mod troubles;
