//! The monotonic clock from which machines get the time for leases and fencing tokens. The system's
//! clock can be set back, and a token that falls would let an earlier holder of a lock pass for the
//! newest. So this clock starts above the last time in the log, and then counts only elapsed time.
//! `Machines` reads it for each input.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use handfast_core::time::Now;
use handfast_log::{LogError, NodeLog};
use handfast_storage::Spread;
use serde::de::DeserializeOwned;

/// Fencing tokens of the last moments before a stop may be a little higher than the last record's.
const MARGIN_US: u64 = 1_000_000;

/// Tells the time for leases and for fencing tokens. It is set once, at the start, so that a change
/// of the system's clock cannot make tokens fall.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    started: Instant,
    /// How long the log was open before this start.
    before: Duration,
    /// The first stamp of this start, in microseconds. It is higher than the stamps of all earlier
    /// starts.
    first: u64,
}

impl Clock {
    /// A clock whose stamps are not lower than those in the log. So tokens rise even if the
    /// system's clock was set back, and the machine itself was forgotten.
    pub(super) fn after<R: DeserializeOwned>(
        log: &mut dyn NodeLog,
        stamp: impl Fn(&R) -> u64,
    ) -> Result<Self, LogError> {
        let before_last = log.last_position().saturating_sub(1);
        let last = match log.tail(before_last, 1) {
            // A damaged record concerns only its own machine.
            Err(LogError::DamagedStream { .. }) => Vec::new(),
            last => last?,
        };
        let last = last.first().and_then(|(_, entry)| serde_json::from_str(&entry.body).ok());
        let last = last.as_ref().map_or(0, stamp);
        // A whole millisecond, so that both clocks tick at once.
        let first = wall_us().max(last + MARGIN_US).next_multiple_of(1_000);
        Ok(Self { started: Instant::now(), before: log.open_before()?, first })
    }

    /// The clock of a share. The cluster's time is never below that of a record, so it needs no
    /// margin.
    pub(super) fn of_share(log: &dyn NodeLog, spread: &dyn Spread) -> Result<Self, LogError> {
        let before = log.open_before()?;
        let first = spread.now_ms().saturating_mul(1_000);
        Ok(Self { started: Instant::now(), before, first })
    }

    pub(super) fn now(&self) -> Now {
        let elapsed = self.started.elapsed();
        let us = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let ms = us(self.before.saturating_add(elapsed)) / 1_000;
        Now { ms, stamp: self.first.saturating_add(us(elapsed)) }
    }
}

/// The time of day, which somebody may set at any time.
fn wall_us() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}
