//! Tells whether the node may have begun a transaction for a cause, although its log has none.
//!
//! A known gid is all that keeps a message or an overdue run from starting its saga twice. That
//! fails if the log of transactions has lost the run. It also fails if the feature's own log has
//! lost its progress, and comes back to a cause whose run is past its retention.

use std::time::Duration;

use handfast_node_base::platform::refusal_after_restore::Hold;
use handfast_node_coordinator::Transactions;
use handfast_runtime::now_ms;

/// The last accepted losses, in ms since 1970. They never expire: a cause may wait for long.
#[derive(Clone, Copy)]
pub(crate) struct LostPeriod {
    pub transactions_lost_ms: Option<u64>,
    progress_lost_ms: Option<u64>,
    retention_ms: u64,
}

impl LostPeriod {
    /// `progress` is the hold of the log in which the feature notes what it has done. Call this
    /// when that log is opened.
    pub fn new(transactions: &Transactions, progress: &Hold, retention: Duration) -> Self {
        // A loss soon after another is dated a few seconds ahead.
        let lost_ms = |hold: &Hold| hold.accepted_at_ms().map(|at_ms| at_ms.min(now_ms()));
        Self {
            transactions_lost_ms: transactions.coordinator().loss().hold().and_then(lost_ms),
            progress_lost_ms: lost_ms(progress),
            retention_ms: u64::try_from(retention.as_millis()).unwrap_or(u64::MAX),
        }
    }

    /// Whether a cause of this time may have had a transaction that the log lacks.
    pub fn covers(self, cause_ms: u64) -> bool {
        let precedes = |lost_ms: Option<u64>| lost_ms.is_some_and(|lost_ms| cause_ms <= lost_ms);
        let may_be_forgotten = cause_ms.saturating_add(self.retention_ms) <= now_ms();
        precedes(self.transactions_lost_ms) || (precedes(self.progress_lost_ms) && may_be_forgotten)
    }
}
