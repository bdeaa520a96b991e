//! Distributed locks, kept by Handfast or by another system.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use handfast_client::Handfast;
//!
//! # async fn write(token: u64) {}
//! # async fn order() -> Result<(), Box<dyn std::error::Error>> {
//! let hf = Handfast::connect("http://127.0.0.1:7400").await?;
//! let lease = hf.lock("orders/42").ttl(Duration::from_secs(10)).acquire().await?;
//! lease.run(async |lease| write(lease.token()).await).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Locks of another system work in the same way: replace `hf` by [`Locks::over`] that system.

use std::{
    process,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use uuid::Uuid;

pub(crate) mod clock;
#[cfg(any(
    feature = "locks-etcd",
    feature = "locks-postgres",
    feature = "locks-redis",
    feature = "locks-zookeeper"
))]
mod common;
#[cfg(feature = "locks-etcd")]
mod etcd;
mod keeper;
mod lease;
mod node;
mod operate;
#[cfg(feature = "locks-postgres")]
mod postgres;
#[cfg(feature = "locks-redis")]
mod redis;
pub mod system;
#[cfg(feature = "locks-zookeeper")]
mod zookeeper;

#[cfg(feature = "locks-etcd")]
pub use self::etcd::Etcd;
pub use self::lease::{CutOff, Lease};
pub(crate) use self::node::Node;
#[cfg(feature = "locks-postgres")]
pub use self::postgres::Postgres;
#[cfg(feature = "locks-redis")]
pub use self::redis::Redis;
#[cfg(feature = "locks-zookeeper")]
pub use self::zookeeper::ZooKeeper;
use self::{
    keeper::Keeper,
    system::{Guarantee, LockSystem, NotGranted, Wanted},
};
use crate::{
    Handfast,
    wire::{LockMode, Permits},
};

const TTL: Duration = Duration::from_secs(30);
const WAIT: Duration = Duration::from_secs(30);

/// The locks that a system keeps. Cheap to clone.
///
/// Clones renew their leases together, so use one value for each system.
#[derive(Clone)]
pub struct Locks(Arc<Keeper>);

crate::debug::by_name!(Locks);
#[cfg(feature = "locks-postgres")]
crate::debug::by_name!(Postgres);

/// A lock by its name, not acquired yet.
#[derive(Clone)]
#[must_use = "a lock is acquired when `acquire` is called"]
pub struct Lock {
    keeper: Arc<Keeper>,
    wanted: Wanted,
    wait: Duration,
    least: Guarantee,
}

crate::debug::by_name!(Lock);

impl Handfast {
    /// A lock by its name, such as `orders/42`. Set how to hold it, then call
    /// [`acquire`](Lock::acquire).
    pub fn lock(&self, name: impl Into<String>) -> Lock {
        self.locks.lock(name)
    }

    /// The node's locks for code that takes any [`LockSystem`].
    pub fn lock_system(&self) -> impl LockSystem + use<> {
        Node::new(self.link.clone())
    }
}

impl Locks {
    /// The locks of another system than Handfast.
    pub fn over(system: impl LockSystem) -> Self {
        Self(Arc::new(Keeper::new(system)))
    }

    /// As [`Handfast::lock`].
    pub fn lock(&self, name: impl Into<String>) -> Lock {
        Lock::new(Arc::clone(&self.0), name.into())
    }
}

impl Lock {
    fn new(keeper: Arc<Keeper>, lock: String) -> Self {
        let wanted = Wanted {
            lock,
            request: String::new(),
            owner: String::new(),
            mode: LockMode::Exclusive,
            ttl: TTL,
            delay: Duration::ZERO,
        };
        Self { keeper, wanted, wait: WAIT, least: Guarantee::BestEffort }
    }

    /// How long the lock stays taken if this process dies. While it lives, the lease is renewed
    /// each time that a third of this is over. Default 30 s.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.wanted.ttl = ttl;
        self
    }

    /// How long to wait while others hold the lock. Default 30 s.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// How the lock is held, if that is known only at run time. See [`shared`](Self::shared) and
    /// [`permits`](Self::permits).
    pub fn mode(mut self, mode: LockMode) -> Self {
        self.wanted.mode = mode;
        self
    }

    /// Shares the lock with other holders that share it.
    pub fn shared(self) -> Self {
        self.mode(LockMode::Shared)
    }

    /// Takes some permits of the lock. Several holders fit as long as they have at most `of`
    /// permits together. All must name the same `of`.
    pub fn permits(self, permits: u32, of: u32) -> Self {
        self.mode(LockMode::Permits(Permits { permits, of }))
    }

    /// Who holds the lock, for people and to find deadlocks: something that does one thing at a
    /// time, such as a worker. Default: a new name with the host and the process.
    pub fn owner(mut self, owner: impl Into<String>) -> Self {
        self.wanted.owner = owner.into();
        self
    }

    /// How long nobody gets the lock after this lease was lost. That is time for writes that are
    /// still on their way to a resource that does not check fencing tokens. Default zero.
    pub fn delay(mut self, delay: Duration) -> Self {
        self.wanted.delay = delay;
        self
    }

    /// Refuses to acquire the lock from a system that guarantees less than this.
    pub fn at_least(mut self, guarantee: Guarantee) -> Self {
        self.least = guarantee;
        self
    }

    /// Acquires the lock, and waits for it if others hold it.
    ///
    /// If the returned future is dropped, the lock is not held. If it may have been granted
    /// already, it is released in the background.
    ///
    /// # Errors
    /// The lock is not held; see [`NotGranted`].
    pub async fn acquire(self) -> Result<Lease, NotGranted> {
        let Self { keeper, mut wanted, wait, least } = self;
        let has = keeper.system.guarantee();
        if has < least {
            let why = format!("the system guarantees {has:?}, which is less than {least:?}");
            return Err(NotGranted::Unsupported(why));
        }
        wanted.request = Uuid::now_v7().to_string();
        if wanted.owner.is_empty() {
            wanted.owner = new_owner();
        }
        let sent = clock::now();
        let granted = keeper.system.acquire(&wanted, wait).await?;
        let held = keeper.keep(wanted, granted, sent);
        match held.lost() {
            Some(why) => Err(NotGranted::Ended((*why).into())),
            None => Ok(Lease::new(keeper, held)),
        }
    }

    /// Acquires the lock if it is free now. Returns `None` if others hold it.
    ///
    /// # Errors
    /// As [`acquire`](Self::acquire).
    pub async fn try_acquire(self) -> Result<Option<Lease>, NotGranted> {
        match self.wait(Duration::ZERO).acquire().await {
            Ok(lease) => Ok(Some(lease)),
            Err(NotGranted::Held(_)) => Ok(None),
            Err(e) => Err(e),
        }
    }
}

/// A name that no other owner has: host, process, and a number.
pub(crate) fn new_owner() -> String {
    static OWNERS: AtomicU64 = AtomicU64::new(1);
    static PROCESS: LazyLock<String> = LazyLock::new(|| {
        // In a container, each start may get the same process id.
        let start = Uuid::now_v7().as_u128() as u16;
        format!("{}:{}:{start:04x}", host_name(), process::id())
    });
    format!("{}:{}", *PROCESS, OWNERS.fetch_add(1, Ordering::Relaxed))
}

/// The name of this machine; empty if it is not known. It is never looked up on the network.
pub(crate) fn host_name() -> String {
    #[cfg(target_vendor = "apple")]
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    #[cfg(not(target_vendor = "apple"))]
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    name.trim().into()
}
