//! Exponential backoff: the pause before a retry doubles, from 20 ms to 2 s.

use std::time::Duration;

const FIRST: Duration = Duration::from_millis(20);
const LONGEST: Duration = Duration::from_secs(2);

pub struct Backoff(Duration);

impl Backoff {
    pub fn new() -> Self {
        Self(FIRST)
    }

    /// The length of the next pause.
    pub fn next(&self) -> Duration {
        self.0
    }

    pub async fn wait(&mut self) {
        tokio::time::sleep(self.0).await;
        self.0 = LONGEST.min(2 * self.0);
    }
}
