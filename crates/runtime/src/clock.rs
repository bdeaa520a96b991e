//! The time of one partition. A test can move it forward, or supply the time of day.

use std::{
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use crate::driver::now_ms;

/// Where the steady time of this process begins.
static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The system's time, plus what was skipped. Clones are the same clock.
#[derive(Clone)]
pub struct Clock(Arc<Shared>);

struct Shared {
    time_of_day: Box<dyn Fn() -> u64 + Send + Sync>,
    skipped_ms: AtomicU64,
}

impl Clock {
    /// A clock that reads the time of day, in ms since 1970, from `time_of_day` instead of the
    /// system. That may jump in both directions.
    pub fn reading(time_of_day: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self(Arc::new(Shared { time_of_day: Box::new(time_of_day), skipped_ms: 0.into() }))
    }

    /// Milliseconds since 1970.
    pub fn now_ms(&self) -> u64 {
        (self.0.time_of_day)().saturating_add(self.skipped_ms())
    }

    /// How far [`Driver::skip`](crate::Driver::skip) has moved it.
    pub fn skipped_ms(&self) -> u64 {
        self.0.skipped_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn skip(&self, ms: u64) {
        let add = |skipped: u64| Some(skipped.saturating_add(ms));
        let _ = self.0.skipped_ms.try_update(Ordering::Relaxed, Ordering::Relaxed, add);
    }
}

impl Default for Clock {
    fn default() -> Self {
        Self::reading(now_ms)
    }
}

/// An instant in microseconds of a time that nobody can set.
pub(crate) fn steady_us(at: Instant) -> u64 {
    let since = at.saturating_duration_since(*ORIGIN);
    since.as_secs() * 1_000_000 + u64::from(since.subsec_micros())
}
