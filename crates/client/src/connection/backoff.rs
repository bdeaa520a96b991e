//! The pauses between the attempts of whatever the client repeats.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// Pauses that double up to a limit, until an optional deadline. Each is shortened at random, so
/// that callers that failed together do not return together.
pub(crate) struct Backoff {
    first: Duration,
    longest: Duration,
    next: Duration,
    deadline: Option<Instant>,
}

impl Backoff {
    pub fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, next: first, deadline: None }
    }

    /// For asking a node about something that may change at any moment.
    pub fn polling() -> Self {
        Self::new(Duration::from_millis(20), Duration::from_secs(1))
    }

    /// Pauses that do not grow.
    pub fn steady(pause: Duration) -> Self {
        Self::new(pause, pause)
    }

    /// Sets the deadline, counted from now.
    pub fn within(self, time: Duration) -> Self {
        Self { deadline: Instant::now().checked_add(time), ..self }
    }

    /// The time until the deadline.
    pub fn left(&self) -> Duration {
        self.deadline.map_or(Duration::MAX, |end| end.saturating_duration_since(Instant::now()))
    }

    /// Starts again with the first pause. The deadline stays.
    pub fn reset(&mut self) {
        self.next = self.first;
    }

    /// Takes the next pause, for a caller that sleeps by itself.
    pub fn pause(&mut self) -> Duration {
        let pause = jitter(self.next);
        self.next = (self.next * 2).min(self.longest);
        pause
    }

    /// Sleeps for the next pause. Returns false at once if that would reach the deadline.
    pub async fn wait(&mut self) -> bool {
        let pause = self.pause();
        self.wait_for(pause).await
    }

    /// As [`wait`](Self::wait), for a pause that the node has asked for.
    pub async fn wait_for(&self, pause: Duration) -> bool {
        if pause >= self.left() {
            return false;
        }
        sleep(pause).await;
        true
    }
}

/// A random time between half of `wait` and all of it.
pub(crate) fn jitter(wait: Duration) -> Duration {
    let chance = uuid::Uuid::now_v7().as_u128() as u32 % 1000;
    wait / 2 + wait * chance / 2000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit_and_can_start_again() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        for _ in 0..2 {
            for most in [1, 2, 4, 5, 5].map(Duration::from_secs) {
                assert!((most / 2..=most).contains(&backoff.pause()));
            }
            backoff.reset();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn no_pause_reaches_the_deadline() {
        let mut backoff = Backoff::polling().within(Duration::from_secs(10));
        while backoff.wait().await {}
        assert!(!backoff.left().is_zero() && backoff.left() <= Duration::from_secs(1));
        assert!(Backoff::polling().within(Duration::MAX).wait().await);
    }
}
