//! The time of a spread cluster: a hybrid logical clock that follows the store's.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// How far this clock may be ahead of the store's before it slows down.
const AHEAD_MAX: Duration = Duration::from_millis(20);

/// Runs by this process's monotonic clock, and jumps forward to every later time that it is shown.
///
/// While it is ahead of the store, it runs a tenth slower. If it stood still instead, no deadline
/// would pass after a fail-over to a server whose clock is behind.
pub(crate) struct Clock(Mutex<Reading>);

#[derive(Clone, Copy)]
struct Reading {
    /// Since 1970.
    time: Duration,
    at: Instant,
    is_ahead: bool,
}

impl Reading {
    fn time_at(self, now: Instant) -> Duration {
        let passed = now.saturating_duration_since(self.at);
        self.time + if self.is_ahead { passed * 9 / 10 } else { passed }
    }

    /// The store's clock showed `stored` at some moment between `asked` and `now`.
    fn following(self, stored: Duration, asked: Instant, now: Instant) -> Self {
        let time = self.time_at(now);
        let is_ahead = time > stored + now.saturating_duration_since(asked) + AHEAD_MAX;
        Self { time: time.max(stored), at: now, is_ahead }
    }
}

impl Default for Clock {
    fn default() -> Self {
        Self(Mutex::new(Reading { time: Duration::ZERO, at: Instant::now(), is_ahead: false }))
    }
}

impl Clock {
    /// In milliseconds since 1970.
    pub(crate) fn now_ms(&self) -> u64 {
        let reading = self.0.lock();
        u64::try_from(reading.time_at(Instant::now()).as_millis()).unwrap_or(u64::MAX)
    }

    /// From now on, it is not below this time of a record.
    pub(crate) fn observe(&self, ms: u64) {
        let (mut reading, now) = (self.0.lock(), Instant::now());
        let time = reading.time_at(now).max(Duration::from_millis(ms));
        *reading = Reading { time, at: now, ..*reading };
    }

    /// Takes the store's time from the answer to a statement that was sent at `asked`.
    pub(crate) fn follow(&self, stored_us: i64, asked: Instant) {
        let mut reading = self.0.lock();
        let stored = Duration::from_micros(u64::try_from(stored_us).unwrap_or(0));
        *reading = reading.following(stored, asked, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_goes_on_more_slowly_until_a_store_that_went_back_has_caught_up() {
        let (began, seconds) = (Instant::now(), Duration::from_secs);
        let mut reading = Reading { time: Duration::ZERO, at: began, is_ahead: false };
        reading = reading.following(seconds(1_000), began, began);
        assert_eq!(reading.time, seconds(1_000));
        for passed in 1..=30 {
            let (now, before) = (began + seconds(passed), reading.time);
            reading = reading.following(seconds(998 + passed), now, now);
            assert!(reading.time >= before + Duration::from_millis(900));
        }
        assert_eq!((reading.time, reading.is_ahead), (seconds(1_028), false));
    }

    #[test]
    fn a_slow_answer_does_not_slow_it_down() {
        let (began, second) = (Instant::now(), Duration::from_secs(1));
        let reading = Reading { time: 100 * second, at: began, is_ahead: false };
        assert!(!reading.following(100 * second, began, began + second).is_ahead);
    }
}
