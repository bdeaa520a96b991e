//! What an adapter does where several nodes of one cluster work at its system at once.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use handfast_core::id::{BranchId, RunId};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{Asked, EpochClaim};

/// The part of a [participant](crate::Participant::sharing) that lets it work beside other nodes.
pub trait Sharing: Send + Sync {
    /// Tells that the store has given out the epochs up to `last`, and that several of them may
    /// live. From now on their starts are known, and a claim by epoch ends no session.
    fn know_epochs(&self, last: u32);

    /// Reads the claim by epoch, and writes nothing. It is ours if nobody has one.
    fn read_claim(&self) -> Asked<'_, EpochClaim>;

    /// Uses at most so many of its connections for branches, and closes the idle ones beyond that.
    /// One that is in use stays until a later call finds it idle.
    fn limit_connections(&self, most: usize);

    /// Closes the sessions that hold branches of these runs, because another node ends them now.
    /// What is prepared stays so.
    fn let_go(&self, has_left: &dyn Fn(RunId) -> bool) {
        let _ = has_left;
    }

    /// The branches of our cluster on which other processes work, if the system tells its sessions
    /// apart only by their branches.
    fn at_work(&self) -> Asked<'_, Vec<BranchId>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Ends the sessions of the nodes with these `epochs`, or those that work on these `branches`,
    /// whichever the system can tell. What they have not prepared is rolled back.
    fn end_sessions(&self, epochs: Vec<u32>, branches: Vec<BranchId>) -> Asked<'_, ()> {
        let _ = (epochs, branches);
        Box::pin(async { Ok(()) })
    }
}

/// Permits whose number can change while some are held.
pub(crate) struct Permits {
    free: Arc<Semaphore>,
    most: Mutex<usize>,
    /// So many that are held now will be destroyed when they come back.
    surplus: AtomicUsize,
}

impl Permits {
    pub(crate) fn new(most: usize) -> Self {
        let free = Arc::new(Semaphore::new(most));
        Self { free, most: Mutex::new(most), surplus: AtomicUsize::new(0) }
    }

    pub(crate) fn most(&self) -> usize {
        *self.most.lock()
    }

    pub(crate) fn limit(&self, to: usize) {
        let mut most = self.most.lock();
        let before = std::mem::replace(&mut *most, to) + self.surplus.swap(0, Relaxed);
        self.free.add_permits(to.saturating_sub(before));
        let surplus = before.saturating_sub(to);
        self.surplus.store(surplus - self.free.forget_permits(surplus), Relaxed);
    }

    pub(crate) async fn acquire(&self) -> OwnedSemaphorePermit {
        loop {
            let permit = self.free.clone().acquire_owned().await.expect("it is never closed");
            if self.surplus.load(Relaxed) == 0 || !self.take_surplus() {
                return permit;
            }
            permit.forget();
        }
    }

    fn take_surplus(&self) -> bool {
        let _no_change = self.most.lock();
        self.surplus.try_update(Relaxed, Relaxed, |surplus| surplus.checked_sub(1)).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn no_permit_is_given_beyond_the_newest_limit() {
        let (permits, mut held, mut most, mut seed) = (Permits::new(4), Vec::new(), 4, 1_u64);
        for _ in 0..2_000 {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            match seed >> 62 {
                0 => {
                    most = 1 + (seed >> 40) as usize % 8;
                    permits.limit(most);
                }
                1 => drop(held.pop()),
                _ => {
                    let permit = permits.acquire().now_or_never();
                    assert_eq!(permit.is_some(), held.len() < most);
                    held.extend(permit);
                }
            }
        }
    }
}
