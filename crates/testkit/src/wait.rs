//! Blocking waits for a condition.

use std::time::{Duration, Instant};

/// The longest wait for anything that must happen, also on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(3);

/// Polls a condition, and returns whether it became true in time.
pub fn within(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let began = Instant::now();
    while !condition() {
        if began.elapsed() > limit {
            return false;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    true
}

/// Waits for a condition, and panics after [`PATIENCE`].
#[track_caller]
pub fn until(event: &str, condition: impl FnMut() -> bool) {
    assert!(within(PATIENCE, condition), "waited in vain for {event}");
}
