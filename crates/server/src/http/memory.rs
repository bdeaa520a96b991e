//! The memory budget that all requests of a server share.
//!
//! A request reserves memory before it reads a long body, and keeps it until it is answered. A long
//! response keeps its memory until it is sent. Short ones reserve nothing, since their number is
//! limited: so commits and renewals of leases never wait for memory.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use super::{Problem, codes};

/// The budget of a server that has no setting for it.
pub(super) const DEFAULT_BYTES: usize = 256 << 20;
/// How long a request waits for memory.
const WAIT: Duration = Duration::from_secs(20);
/// Requests that need no more than this have an eighth of the budget to themselves, so that they do
/// not wait behind long ones.
const SMALL_BYTES: usize = 1 << 20;
/// The bytes of a permit.
const UNIT: usize = 1 << 10;

/// The budget.
pub(crate) struct Memory {
    small: Arc<Semaphore>,
    large: Arc<Semaphore>,
    large_units: usize,
}

/// A part of the budget, which is free again when this is dropped.
pub(crate) struct Reservation(OwnedSemaphorePermit);

impl Memory {
    pub(super) fn new(bytes: usize) -> Self {
        let (small, large) = (bytes / UNIT / 8, bytes / UNIT - bytes / UNIT / 8);
        let pool = |units| Arc::new(Semaphore::new(units));
        Self { small: pool(small), large: pool(large), large_units: large }
    }

    /// Waits for memory. Who needs more than there is gets all, and so runs alone.
    ///
    /// # Errors
    /// There was none in time.
    pub(super) async fn reserve(&self, bytes: usize) -> Result<Reservation, Problem> {
        let acquire =
            |pool: &Arc<Semaphore>| Arc::clone(pool).acquire_many_owned(self.units(bytes));
        let either = async {
            tokio::select! {
                biased;
                permit = acquire(&self.small), if bytes <= SMALL_BYTES => permit,
                permit = acquire(&self.large) => permit,
            }
        };
        timeout(WAIT, either).await.ok().and_then(Result::ok).map(Reservation).ok_or_else(used_up)
    }

    /// Reserves memory for what is allocated already, so that waiting would save nothing.
    ///
    /// # Errors
    /// There is none now.
    pub(super) fn try_reserve(&self, bytes: usize) -> Result<Reservation, Problem> {
        let acquire =
            |pool: &Arc<Semaphore>| Arc::clone(pool).try_acquire_many_owned(self.units(bytes));
        acquire(&self.large)
            .or_else(|_| acquire(&self.small))
            .map(Reservation)
            .map_err(|_| used_up())
    }

    fn units(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.div_ceil(UNIT).min(self.large_units)).unwrap_or(u32::MAX)
    }
}

impl Reservation {
    /// Frees all but so many bytes.
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        drop(self.0.split(self.0.num_permits().saturating_sub(bytes.div_ceil(UNIT))));
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.num_permits() * UNIT
    }
}

fn used_up() -> Problem {
    Problem::new(&codes::BUSY, "other requests use all the memory of `limits.memory_bytes_max`")
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_small_request_does_not_wait_behind_large_ones() {
        let memory = Memory::new(16 << 20);
        let mut all = memory.reserve(usize::MAX).await.expect("there is memory");
        let mut waiting = Box::pin(memory.reserve(8 << 20));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(memory.reserve(SMALL_BYTES).now_or_never().is_some_and(|small| small.is_ok()));
        assert!(memory.try_reserve(4 << 20).is_err());
        all.shrink_to(6 << 20);
        assert_eq!(waiting.await.expect("there is memory").bytes(), 8 << 20);
    }
}
