//! Limits the work of a search, so that no query keeps a thread for long.
//!
//! Work is counted and not timed, so the same request gets the same answer on a busy machine. A
//! unit is one step in a list that is in memory.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

/// The work of reading a part of a list from the index.
pub const LIST_WORK: u64 = 500;

/// The work of reading a record of this length by its address.
pub fn record_work(bytes: usize) -> u64 {
    100 + bytes as u64 / 128
}

/// How much work a search may still do.
#[derive(Clone, Debug)]
pub struct Budget {
    left: u64,
    is_cancelled: Option<Arc<AtomicBool>>,
}

impl Budget {
    /// For usual checks: about 500 reads of the index.
    pub const QUICK: Self = Self { left: 500 * LIST_WORK, is_cancelled: None };
    /// The most for the checks of one append: about 200,000 reads of the index.
    pub const FULL: Self = Self { left: 200_000 * LIST_WORK, is_cancelled: None };
    /// For what was appended between the search and the writer's turn, while all others wait.
    pub(super) const IN_TURN: Self = Self { left: 40_000 * LIST_WORK, is_cancelled: None };

    /// The same budget, which is used up at once when the flag is set.
    pub fn until(self, is_cancelled: Arc<AtomicBool>) -> Self {
        Self { is_cancelled: Some(is_cancelled), ..self }
    }

    pub(crate) fn spend(&mut self, work: u64) {
        self.left = self.left.saturating_sub(work);
    }

    pub(crate) fn is_used_up(&self) -> bool {
        self.left == 0 || self.is_cancelled.as_ref().is_some_and(|flag| flag.load(Relaxed))
    }
}
