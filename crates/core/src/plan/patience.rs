//! How often and for how long a call is retried.

use serde::{Deserialize, Serialize};

use super::is_false;

/// The limits and waits of retries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Patience {
    /// Most tries with an unknown result; `None`: no limit.
    pub attempts: Option<u32>,
    /// Most time, in ms, of all calls and waits since the node started; `None`: no limit.
    pub within_ms: Option<u64>,
    /// Wait after the first try, in ms; doubled after each.
    pub first_ms: u64,
    /// Longest wait, in ms.
    pub cap_ms: u64,
    /// Most time of one call, in ms.
    pub call_ms: u64,
    /// Whether the user has written a step's `within_ms`. A default yields to what a service asks.
    #[serde(default, skip_serializing_if = "is_false")]
    pub is_within_chosen: bool,
}

impl Patience {
    /// A step: 5 tries, 30 s.
    pub const STEP: Self = Self {
        attempts: Some(5),
        within_ms: Some(30_000),
        first_ms: 500,
        cap_ms: 10_000,
        call_ms: 10_000,
        is_within_chosen: false,
    };
    /// Undo and delivery: stuck after 15 tries, which is about half an hour; at most 5 min between
    /// tries.
    pub const UNTIL_DONE: Self = Self {
        attempts: Some(15),
        within_ms: None,
        first_ms: 500,
        cap_ms: 300_000,
        call_ms: 10_000,
        is_within_chosen: false,
    };

    pub(super) fn until_done() -> Self {
        Self::UNTIL_DONE
    }

    /// The log omits the defaults, which would be most of a plan's length.
    pub(super) fn is_for_steps(&self) -> bool {
        *self == Self::STEP
    }

    pub(super) fn is_until_done(&self) -> bool {
        *self == Self::UNTIL_DONE
    }

    /// The wait after the `tries`-th try, in ms.
    pub fn wait_ms(&self, tries: u32) -> u64 {
        let doublings = tries.saturating_sub(1).min(32);
        self.first_ms.saturating_mul(1 << doublings).min(self.cap_ms)
    }

    /// Whether the limit of tries or of time is reached.
    pub fn is_over(&self, tries: u32, spent_ms: u64) -> bool {
        self.attempts.is_some_and(|most| tries >= most)
            || self.within_ms.is_some_and(|most| spent_ms >= most)
    }

    /// The wait before the next try, in ms. It is shortened so that a tenth of the total time is
    /// left for one last try, but not below `least_ms`, for which the service asked. `None` if
    /// there is no time for another try.
    pub fn wait_within_ms(&self, spent_ms: u64, wait_ms: u64, least_ms: u64) -> Option<u64> {
        let wait_ms = wait_ms.max(least_ms);
        let Some(most) = self.within_ms else { return Some(wait_ms) };
        let last_ms = (most - most / 10).saturating_sub(spent_ms).max(least_ms);
        let wait_ms = wait_ms.min(last_ms);
        (last_ms > 0 && !self.is_over(0, spent_ms.saturating_add(wait_ms))).then_some(wait_ms)
    }

    /// How long the next call may take, in ms.
    pub fn call_within_ms(&self, spent_ms: u64) -> u64 {
        let left = self.within_ms.map_or(u64::MAX, |most| most.saturating_sub(spent_ms));
        self.call_ms.min(left).max(1)
    }
}

impl Default for Patience {
    fn default() -> Self {
        Self::STEP
    }
}
