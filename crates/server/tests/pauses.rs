//! The pauses of a test that polls.

use std::time::{Duration, Instant};

const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Pauses of a quarter of the time that has passed. A quick change is seen at once, and a long wait
/// leaves the processor to others.
pub struct Pauses(Instant);

impl Pauses {
    pub fn start() -> Self {
        Self(Instant::now())
    }

    pub async fn wait(&self) {
        match (self.0.elapsed() / 4).min(PAUSE_MAX) {
            // A timer would take a millisecond at least.
            pause if pause < Duration::from_millis(1) => tokio::task::yield_now().await,
            pause => tokio::time::sleep(pause).await,
        }
    }
}
