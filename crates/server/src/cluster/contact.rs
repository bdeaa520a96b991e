//! When the store or the owner last answered.

use std::time::{Duration, Instant};

/// The time of the last answer, and why there was none since.
#[derive(Default)]
pub(super) struct Contact {
    at: Option<Instant>,
    fault: Option<String>,
}

impl Contact {
    /// Notes an answer. Returns whether a fault came before it.
    pub fn succeed(&mut self) -> bool {
        self.at = Some(Instant::now());
        self.fault.take().is_some()
    }

    /// Notes a fault. Returns whether it is the first since the last answer.
    pub fn fail(&mut self, why: String) -> bool {
        self.fault.replace(why).is_none()
    }

    pub fn has_fault(&self) -> bool {
        self.fault.is_some()
    }

    /// The time since the last answer.
    pub fn silent_for(&self) -> Duration {
        self.at.map_or(Duration::MAX, |at| at.elapsed())
    }

    /// Why there was no answer for so long; `None` if there was one.
    pub fn lost(&self, within: Duration) -> Option<String> {
        let why = || self.fault.clone().unwrap_or_else(|| "no answer so far".into());
        (self.silent_for() > within).then(why)
    }
}
