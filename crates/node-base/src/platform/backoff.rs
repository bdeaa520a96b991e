//! Exponential backoff: the pause before a retry doubles, from 20 ms to 2 s. The node's own retry
//! loops use it, such as those of subscriptions and flows, so that a short fault costs little time
//! and a long one little load.

use std::time::Duration;

const FIRST: Duration = Duration::from_millis(20);
const LONGEST: Duration = Duration::from_secs(2);

/// The state of one retry loop: the length of its next pause.
pub struct Backoff(Duration);

impl Default for Backoff {
    fn default() -> Self {
        Self::new()
    }
}

impl Backoff {
    /// Begins with the shortest pause.
    pub fn new() -> Self {
        Self(FIRST)
    }

    /// The length of the next pause.
    pub fn next(&self) -> Duration {
        self.0
    }

    /// Sleeps, and doubles the next pause up to its limit.
    pub async fn wait(&mut self) {
        tokio::time::sleep(self.0).await;
        self.0 = LONGEST.min(2 * self.0);
    }
}
