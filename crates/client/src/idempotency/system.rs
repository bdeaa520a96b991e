//! The contract between [`Run`] and a system that keeps keys with leases.

use std::{future::Future, pin::Pin, sync::Arc};

use super::{Begun, Run, Store, StoreError};
use crate::wire::{BeginKey, KeyEnd, KeyRun, RecoveryPoint, StoredResponse};

/// How long a run lasts without a renewal, unless its request says so.
pub(super) const LEASE_MS: u64 = 60_000;
/// How long an answer is kept, unless its request says so.
pub(super) const RETAIN_MS: u64 = 24 * 60 * 60 * 1_000;

/// A boxed future, so that systems of all kinds fit one type.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send + 'a>>;

/// A system that keeps idempotency keys. A run has a lease there: if it is not renewed, it ends,
/// and the next request with this key takes over. After that, the system refuses all that comes
/// from the late run, with [`StoreError::Superseded`].
///
/// Every `KeySystem` that is [`Clone`] is a [`Store`], whose [`Run`] renews its lease and records
/// its steps.
pub trait KeySystem: Send + Sync + 'static {
    /// As [`Store::begin`].
    fn begin<'a>(&'a self, key: &'a str, begin: BeginKey) -> Pending<'a, Begun<KeyRun>>;

    /// Extends the lease of a run: it lasts for `lease_ms` from now on.
    fn renew<'a>(&'a self, key: &'a str, run: &'a KeyRun) -> Pending<'a, ()>;

    /// Records the result of a step, and extends the lease. To record the same step again changes
    /// nothing.
    fn checkpoint<'a>(
        &'a self,
        key: &'a str,
        run: &'a KeyRun,
        point: RecoveryPoint,
    ) -> Pending<'a, ()>;

    /// As [`Store::complete`]. To end a run again in the same way succeeds. If the run before it is
    /// unknown, [`KeyEnd::Retry`] leaves the key unknown.
    fn complete<'a>(
        &'a self,
        key: &'a str,
        run: &'a KeyRun,
        end: KeyEnd,
        response: Option<StoredResponse>,
    ) -> Pending<'a, ()>;
}

impl<K: KeySystem + Clone> Store for K {
    type Run = Run;

    async fn begin(&self, key: &str, begin: BeginKey) -> Result<Begun<Run>, StoreError> {
        let begun = KeySystem::begin(self, key, begin).await?;
        Ok(begun.map(|run| Run::new(Arc::new(self.clone()), key, run)))
    }

    async fn complete(
        &self,
        run: Run,
        end: KeyEnd,
        response: Option<StoredResponse>,
    ) -> Result<(), StoreError> {
        run.end(end, response).await
    }
}
