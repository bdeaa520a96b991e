//! How far a partition's writer has come, for its readers and the heartbeat.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// The numbers of the last batch that was sent, and of the last that was acknowledged.
#[derive(Default)]
pub(crate) struct Progress {
    numbers: Mutex<Numbers>,
    changed: Condvar,
}

#[derive(Default)]
struct Numbers {
    sent: i64,
    acknowledged: i64,
}

impl Progress {
    pub(crate) fn send(&self, number: i64) {
        self.numbers.lock().sent = number;
    }

    pub(crate) fn acknowledge(&self, number: i64) {
        self.numbers.lock().acknowledged = number;
        self.changed.notify_all();
    }

    pub(crate) fn acknowledged(&self) -> i64 {
        self.numbers.lock().acknowledged
    }

    /// Waits until all that was sent so far is acknowledged; false if that takes longer.
    pub(crate) fn settle(&self, within: Duration) -> bool {
        let mut numbers = self.numbers.lock();
        let sent = numbers.sent;
        self.changed.wait_while_for(&mut numbers, |numbers| numbers.acknowledged < sent, within);
        numbers.acknowledged >= sent
    }
}
