//! The contract between [`Lock`](super::Lock) and the system that keeps the locks.
//!
//! Times are given so that a client never believes in a lease for longer than its system: `lasts`
//! counts from *before* the request was sent.

use std::{future::Future, pin::Pin, time::Duration};

use crate::{Error, wire::LockMode};

/// What a system promises about its locks, the weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Guarantee {
    /// There is usually one holder. A clock that jumps, a pause or a fail-over can make it two.
    BestEffort,
    /// There is one holder as long as it is connected. One that lost its connection may not know
    /// yet that another holds the lock.
    Exclusive,
    /// Each grant has a fencing token, higher than all before. A resource that checks it refuses
    /// writes of earlier holders.
    Fenced,
}

/// A request for a lock.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// The name of the lock.
    pub lock: String,
    /// The name of this request. A system must treat the same request as one, however often it is
    /// sent.
    pub request: String,
    /// Who will hold the lock, for people.
    pub owner: String,
    /// How it will be held.
    pub mode: LockMode,
    /// How long the lease lasts without a renewal.
    pub ttl: Duration,
    /// How long nobody gets the lock if the lease is lost, and not released.
    pub delay: Duration,
}

/// A lock that was granted.
#[derive(Clone, Debug)]
pub struct Granted {
    /// Identifies the lease at the system.
    pub lease: String,
    /// The fencing token, if the system has them.
    pub token: Option<u64>,
    /// How long the lease lasts, counted from before the request was sent.
    pub lasts: Duration,
}

/// Why a lock was not granted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotGranted {
    /// Others hold it, and the wait is over.
    #[error("others hold the lock: {0}")]
    Held(String),
    /// Owners waited for each other in a cycle, and this one had to give way.
    #[error("cancelled to break a deadlock: {0}")]
    Deadlock(String),
    /// The system cannot do what was asked for. Nothing has happened.
    #[error("{0}")]
    Unsupported(String),
    /// The lock was granted, but the lease ended before the answer arrived. So nothing is held.
    #[error("the lease ended before it was known: {0}")]
    Ended(String),
    /// The system refused or did not answer. Perhaps it granted the lock; then the lease ends by
    /// itself.
    #[error(transparent)]
    Failed(#[from] Error),
}

/// Why a lease was not renewed or released.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotHeld {
    /// The lease has ended: others may hold the lock.
    #[error("the lease has ended: {0}")]
    Ended(String),
    /// The system did not answer. The lease lasts as long as it would have without this request, or
    /// longer.
    #[error(transparent)]
    Failed(#[from] Error),
}

/// A boxed future, so that systems of all kinds fit one type.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What became of several leases, in the order in which they were given.
pub type Renewed = Vec<Result<Duration, NotHeld>>;

/// A system that keeps locks.
///
/// If a returned future is dropped, the system must not keep a lock for it for longer than its TTL.
pub trait LockSystem: Send + Sync + 'static {
    /// The strongest guarantee that it gives.
    fn guarantee(&self) -> Guarantee;

    /// Requests a lock, and waits for it at most so long.
    fn acquire<'a>(
        &'a self,
        wanted: &'a Wanted,
        wait: Duration,
    ) -> Pending<'a, Result<Granted, NotGranted>>;

    /// Renews a lease. Returns how long it lasts, counted from before the request was sent.
    fn renew<'a>(
        &'a self,
        wanted: &'a Wanted,
        lease: &'a str,
    ) -> Pending<'a, Result<Duration, NotHeld>>;

    /// The most leases that [`renew_all`](Self::renew_all) takes. One, unless the system can renew
    /// several with one request.
    fn renewed_at_once(&self) -> usize {
        1
    }

    /// Renews several leases. An error concerns all of them.
    fn renew_all<'a>(
        &'a self,
        leases: &'a [(&'a Wanted, &'a str)],
    ) -> Pending<'a, Result<Renewed, Error>> {
        Box::pin(async move {
            let mut renewed = Vec::with_capacity(leases.len());
            for (wanted, lease) in leases {
                renewed.push(self.renew(wanted, lease).await);
            }
            Ok(renewed)
        })
    }

    /// Releases a lease. To release it again succeeds, too.
    fn release<'a>(
        &'a self,
        wanted: &'a Wanted,
        lease: &'a str,
    ) -> Pending<'a, Result<(), NotHeld>>;
}
