//! Warns when the machine's clock jumps ahead, or the event store's clock is ahead of it.
//!
//! The times of events never go back, so a clock that was ahead once keeps all later events ahead,
//! until an operator resets it. The maintenance task runs this check regularly.

use std::time::{Duration, Instant};

use handfast_events::NodeStore;
use handfast_runtime::now_ms;

/// A smaller difference passes by itself, and is not reported.
pub(crate) const TOLERANCE_MS: u64 = 60_000;
pub(crate) const CURE: &str =
    "correct the clock of the machine; if it is right, run `handfast stream reset-clock`";
const WARN_EVERY: Duration = Duration::from_secs(60 * 60);

/// How far the times of new events are ahead of the machine's clock.
pub(crate) fn ahead_ms(store: &dyn NodeStore) -> u64 {
    store.last_time_ms().saturating_sub(now_ms())
}

/// Logs warnings about the clock.
#[derive(Default)]
pub(crate) struct ClockWatch {
    /// The time of the last check, by the monotonic clock and by the wall clock.
    looked: Option<(Instant, u64)>,
    warned: Option<Instant>,
}

impl ClockWatch {
    pub(crate) fn look(&mut self, store: &dyn NodeStore) {
        let now = Instant::now();
        let wall_ms = now_ms();
        if let Some((then, then_ms)) = self.looked.replace((now, wall_ms)) {
            let jump_ms = wall_ms.saturating_sub(then_ms + (now - then).as_millis() as u64);
            if jump_ms > TOLERANCE_MS {
                let by_s = jump_ms / 1_000;
                tracing::warn!(by_s, "the clock has jumped ahead, and the times of events with it");
            }
        }
        let ahead_ms = ahead_ms(store);
        if ahead_ms <= TOLERANCE_MS {
            self.warned = None;
        } else if self.warned.is_none_or(|warned| warned.elapsed() >= WARN_EVERY) {
            self.warned = Some(now);
            let ahead_s = ahead_ms / 1_000;
            tracing::warn!(ahead_s, "the times of new events are ahead of the clock: {CURE}");
        }
    }
}
