//! The time of a spread cluster: the store's clock, smoothed by this process's.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// How far this clock may be ahead of the store's before it slows down.
const AHEAD_MAX: Duration = Duration::from_millis(20);
/// The most that this clock makes up for by running slower. If it is further ahead, it is set back.
const SLEW_MAX: Duration = Duration::from_secs(1);

/// Runs by this process's monotonic clock, and jumps forward to every later time that it is shown.
///
/// While it is a little ahead of the store, it runs a tenth slower, so that records keep their
/// order in time. Beyond [`SLEW_MAX`] it is set back with the store's clock, or timers would fire
/// early long after that clock was corrected.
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
        let ahead = time.saturating_sub(stored + now.saturating_duration_since(asked));
        if ahead > SLEW_MAX {
            return Self { time: stored, at: now, is_ahead: false };
        }
        Self { time: time.max(stored), at: now, is_ahead: ahead > AHEAD_MAX }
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

    /// Moves it up to the time of a record, which is at most [`SLEW_MAX`] ahead of the store.
    pub(crate) fn observe(&self, ms: u64) {
        let (mut reading, now) = (self.0.lock(), Instant::now());
        let time = reading.time_at(now).max(Duration::from_millis(ms));
        *reading = Reading { time, at: now, ..*reading };
    }

    /// Takes the store's time from the answer to a statement that was sent at `asked`.
    pub(crate) fn follow(&self, stored_us: i64, asked: Instant) {
        let mut reading = self.0.lock();
        let stored = Duration::from_micros(u64::try_from(stored_us).unwrap_or(0));
        let (before, now) = (*reading, Instant::now());
        *reading = before.following(stored, asked, now);
        let (old, new) = (before.time_at(now), reading.time);
        drop(reading);
        if !before.time.is_zero() && old.abs_diff(new) > SLEW_MAX {
            let by_s = (new.as_secs_f64() - old.as_secs_f64()).round();
            tracing::warn!(by_s, "the store's clock has jumped; waits and deadlines follow it");
        }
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
            reading = reading.following(seconds(999 + passed), now, now);
            assert!(reading.time >= before + Duration::from_millis(900));
        }
        assert_eq!((reading.time, reading.is_ahead), (seconds(1_029), false));
    }

    #[test]
    fn it_goes_back_with_a_store_whose_clock_is_corrected() {
        let (now, seconds) = (Instant::now(), Duration::from_secs);
        for ahead in [2, 86_400] {
            let reading = Reading { time: seconds(1_000 + ahead), at: now, is_ahead: false };
            assert_eq!(reading.following(seconds(1_000), now, now).time, seconds(1_000));
        }
    }

    #[test]
    fn a_slow_answer_does_not_slow_it_down() {
        let (began, second) = (Instant::now(), Duration::from_secs(1));
        let reading = Reading { time: 100 * second, at: began, is_ahead: false };
        assert!(!reading.following(100 * second, began, began + second).is_ahead);
    }
}
