//! Lets tests skip time.

use handfast_node_base::{
    config::Config,
    problem::{
        Problem,
        codes::{BAD_TIME, TEST_CLOCK_OFF},
    },
};
use handfast_wire as wire;

use super::Node;

/// The longest step: ten times the longest wait. Whoever asks for more has mistaken the unit.
const BY_MS_MAX: u64 = 3_660 * 24 * 60 * 60 * 1_000;

pub(super) fn warn_of(config: &Config) {
    if config.test_clock {
        tracing::warn!(
            "`test_clock` is on: every caller who may write can end all waits and deadlines. Never \
             use it in production"
        );
    }
}

impl Node {
    /// Moves the clock of this node's transactions forward, until the node ends. Returns when the
    /// timers that are due have fired.
    ///
    /// # Errors
    /// The setting `test_clock` is off, the step is too long, or the node is stopping.
    pub async fn advance_clock(
        &self,
        &wire::AdvanceClock { by_ms }: &wire::AdvanceClock,
    ) -> Result<wire::ClockTime, Problem> {
        self.transactions().check_active().await?;
        if !self.0.features.has_test_clock {
            return Err(Problem::new(&TEST_CLOCK_OFF, "this node follows the system's clock"));
        }
        if by_ms > BY_MS_MAX {
            let detail = format!("`by_ms` is {by_ms}, which is more than 3660 days");
            let cure = format!("Give at most {BY_MS_MAX} milliseconds.");
            return Err(Problem::new(&BAD_TIME, detail).cure(cure));
        }
        let now_ms = self.coordinator().api().skip_all(by_ms).await?;
        tracing::info!(by_ms, now_ms, "the test clock was moved");
        Ok(wire::ClockTime { now_ms })
    }
}
