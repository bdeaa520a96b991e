//! A lock that is held.

use std::{
    future::poll_fn,
    pin::pin,
    sync::Arc,
    task::{Poll, ready},
};

use super::{
    Lock,
    keeper::{Held, Keeper},
    system::NotHeld,
};
use crate::Error;

/// A lock that is held. Its lease is renewed in the background.
///
/// The lock is lost if the lease cannot be renewed in time, or if an operator takes the lock away.
/// In the first case, this value tells it before anybody else can get the lock; if the machine was
/// suspended, as soon as it goes on. In the second case, it tells it after the next renewal.
///
/// If this value is dropped, the lock is released in the background. If the runtime ends before
/// that is done, the lock becomes free when its TTL is over.
#[must_use = "the lock is released when this is dropped"]
pub struct Lease {
    keeper: Arc<Keeper>,
    held: Arc<Held>,
}

crate::debug::by_name!(Lease);

/// The lock was lost before the work under it had ended, so the work was cut off.
///
/// A part of the work may be done, or all of it, and others may hold the lock now. Look at what is
/// done before you repeat the work.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the work was cut off, since lock `{lock}` was lost: {why}; a part of the work may be done, or \
     all of it"
)]
#[non_exhaustive]
pub struct CutOff {
    /// The name of the lock.
    pub lock: String,
    /// Why the lock was lost, for people.
    pub why: String,
}

impl Lease {
    pub(super) fn new(keeper: Arc<Keeper>, held: Arc<Held>) -> Self {
        Self { keeper, held }
    }

    /// The fencing token: higher than those of all earlier holders. Give it to the resource with
    /// each write, so that the resource can refuse writes of earlier holders.
    ///
    /// It is 0 if another system keeps the lock and has no fencing tokens. Handfast's guards refuse
    /// that. [`Guarantee::Fenced`](super::system::Guarantee) excludes such systems.
    pub fn token(&self) -> u64 {
        self.held.token
    }

    /// Whether the lock is still held.
    pub fn is_held(&self) -> bool {
        self.held.lost().is_none()
    }

    /// Waits until the lock is lost, and returns the reason for people.
    pub async fn lost(&self) -> String {
        let mut changed = pin!(self.held.changed.notified());
        self.keeper.start();
        poll_fn(|context| {
            loop {
                // Each poll looks at the clock, since timers notice too late that the machine was
                // suspended.
                if let Some(why) = self.held.lost() {
                    return Poll::Ready((*why).into());
                }
                ready!(changed.as_mut().poll(context));
                changed.set(self.held.changed.notified());
                self.keeper.start();
            }
        })
        .await
    }

    /// Does work under the lock, then releases it and returns the result of the work. If the lock
    /// is lost before that, the work is cancelled: its future is dropped.
    ///
    /// If the release is not confirmed, the result comes after the client's timeout.
    ///
    /// # Errors
    /// The work was cut off: see [`CutOff`]. Errors of the work itself are part of its result.
    pub async fn run<T>(self, work: impl AsyncFnOnce(&Self) -> T) -> Result<T, CutOff> {
        let cut_off = |why| CutOff { lock: self.held.wanted.lock.clone(), why };
        let result = tokio::select! {
            // No step of the work begins after the lock is lost.
            biased;
            why = self.lost() => return Err(cut_off(why)),
            result = work(&self) => result,
        };
        let Some(released) = self.keeper.release(&self.held) else {
            return Err(cut_off(self.lost().await));
        };
        match released.await {
            // Its time is not over, so an operator took the lock away.
            Ok(Err(NotHeld::Ended(why))) if self.is_held() => Err(cut_off(why)),
            _ => Ok(result),
        }
    }

    /// Releases the lock, and waits until that is done.
    ///
    /// # Errors
    /// * [`NotHeld::Ended`]: the lock was lost before. Others may have held it already.
    /// * [`NotHeld::Failed`]: the system did not confirm it. The lock becomes free at the latest
    ///   when its TTL is over.
    pub async fn release(self) -> Result<(), NotHeld> {
        match self.keeper.release(&self.held) {
            Some(released) => released.await.unwrap_or_else(|e| {
                let url = "the system that keeps the lock".into();
                Err(Error::NoAnswer { url, why: e.to_string() }.into())
            }),
            None => Err(NotHeld::Ended(self.lost().await)),
        }
    }

    /// Another lock for the same owner. If owners wait for each other in a cycle, Handfast finds
    /// that, and one of them gets an error.
    pub fn lock(&self, name: impl Into<String>) -> Lock {
        Lock::new(Arc::clone(&self.keeper), name.into()).owner(self.held.wanted.owner.clone())
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        drop(self.keeper.release(&self.held));
    }
}
