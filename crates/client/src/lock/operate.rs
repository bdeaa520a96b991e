//! Operators' requests about the locks of a node.

use std::time::Duration;

use hyper::Method;

use crate::{
    Error, Handfast,
    connection::link::{escape, json, query},
    wire::{Lock, LockFilter, LockPage, LockWaits, TakeLock},
};

impl Handfast {
    /// One page of the locks that are held, by name.
    ///
    /// # Errors
    /// The list could not be read.
    pub async fn list_locks(&self, filter: &LockFilter) -> Result<LockPage, Error> {
        let LockFilter { prefix, contended, after, limit } = filter;
        let limit = limit.map(|limit| limit.to_string());
        let query = query([
            ("prefix", Some(prefix.as_str()).filter(|prefix| !prefix.is_empty())),
            ("contended", contended.then_some("true")),
            ("after", after.as_deref()),
            ("limit", limit.as_deref()),
        ]);
        self.link.read(format!("/v1/locks{query}")).await
    }

    /// The current state of a lock: its holders, its queue, and who held it before.
    ///
    /// # Errors
    /// It could not be read.
    pub async fn get_lock(&self, name: &str) -> Result<Lock, Error> {
        self.link.read(format!("/v1/locks/{}", escape(name))).await
    }

    /// Who waits for whom.
    ///
    /// # Errors
    /// It could not be read.
    pub async fn lock_waits(&self) -> Result<LockWaits, Error> {
        self.link.read("/v1/lock-waits".into()).await
    }

    /// Takes a lock away from all its holders, or does nothing if the one with this fencing token
    /// does not have it any more. They learn it when they renew their leases.
    ///
    /// # Errors
    /// The node did not confirm the command. Only one attempt is made, because another one could
    /// take the lock away from those who got it in the meantime.
    pub async fn release_lock(
        &self,
        name: &str,
        token: Option<u64>,
        reason: &str,
    ) -> Result<Lock, Error> {
        let path = format!("/v1/locks/{}:release", escape(name));
        let take = json(&TakeLock { reason: reason.into(), token });
        let call = self.link.call_once(Method::POST, path, Some(take), Duration::ZERO).await;
        self.link.parsed(call)
    }
}
