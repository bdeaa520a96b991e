//! The store of the keys in the proxy's own process, and what all stores of a proxy share.

use std::{convert::Infallible, sync::Arc};

use handfast_client::{
    idempotency::{
        Begun, StoreError,
        system::{KeySystem, Pending},
    },
    wire::{
        BeginKey, BegunKey, CheckpointKey, CompleteKey, KeyEnd, KeyRun, RecoveryPoint, RenewKey,
        StoredResponse,
    },
};
use handfast_node::keys::{KeyError, Keys};
use handfast_runtime::stop_point;
use tokio::sync::mpsc;

/// How long the key of a request counts as running after its proxy has died. A proxy that lives
/// renews it.
const LEASE_MS: u64 = 10_000;

/// A store that knows whether runs are left.
#[derive(Clone)]
pub(super) struct Watched<K> {
    store: K,
    /// Each run has a clone of this, so the channel is closed when none is left.
    _runs: mpsc::Sender<Infallible>,
}

impl<K> Watched<K> {
    pub fn new(store: K, runs: mpsc::Sender<Infallible>) -> Self {
        Self { store, _runs: runs }
    }
}

impl<K: KeySystem> KeySystem for Watched<K> {
    fn begin<'a>(&'a self, key: &'a str, mut begin: BeginKey) -> Pending<'a, Begun<KeyRun>> {
        begin.lease_ms.get_or_insert(LEASE_MS);
        self.store.begin(key, begin)
    }

    fn renew<'a>(&'a self, key: &'a str, run: &'a KeyRun) -> Pending<'a, ()> {
        self.store.renew(key, run)
    }

    fn checkpoint<'a>(
        &'a self,
        key: &'a str,
        run: &'a KeyRun,
        point: RecoveryPoint,
    ) -> Pending<'a, ()> {
        self.store.checkpoint(key, run, point)
    }

    fn complete<'a>(
        &'a self,
        key: &'a str,
        run: &'a KeyRun,
        end: KeyEnd,
        response: Option<StoredResponse>,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            stop_point::reach("before_complete");
            let ended = self.store.complete(key, run, end, response).await;
            stop_point::reach("after_complete");
            ended
        })
    }
}

/// Keys in this process.
#[derive(Clone)]
pub(super) struct OwnKeys {
    pub keys: Keys,
    pub scope: Arc<str>,
}

impl KeySystem for OwnKeys {
    fn begin<'a>(&'a self, key: &'a str, begin: BeginKey) -> Pending<'a, Begun<KeyRun>> {
        Box::pin(async move {
            match self.keys.begin(&self.scope, key, begin).await {
                Ok(BegunKey::Running(run)) => Ok(Begun::Running(run)),
                Ok(BegunKey::Done(replay)) => Ok(Begun::Done(replay)),
                Err(KeyError::Running { .. }) => Ok(Begun::Busy),
                Err(KeyError::Reused(parts)) => Ok(Begun::Differs(parts)),
                Err(KeyError::Unknown { .. }) => Ok(Begun::Unknown),
                Err(KeyError::NotFound) => Ok(Begun::Absent),
                Err(error) => Err(store_error(error)),
            }
        })
    }

    fn renew<'a>(&'a self, key: &'a str, run: &'a KeyRun) -> Pending<'a, ()> {
        Box::pin(async move {
            let renew = RenewKey { owner: run.owner.clone(), lease_ms: None };
            let renewed = self.keys.renew(&run.scope, key, renew).await;
            renewed.map(drop).map_err(store_error)
        })
    }

    fn checkpoint<'a>(
        &'a self,
        key: &'a str,
        run: &'a KeyRun,
        point: RecoveryPoint,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let checkpoint = CheckpointKey { owner: run.owner.clone(), point };
            let stored = self.keys.checkpoint(&run.scope, key, checkpoint).await;
            stored.map(drop).map_err(store_error)
        })
    }

    fn complete<'a>(
        &'a self,
        key: &'a str,
        run: &'a KeyRun,
        end: KeyEnd,
        response: Option<StoredResponse>,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let complete = CompleteKey { owner: run.owner.clone(), end, response };
            let ended = self.keys.complete(&run.scope, key, complete).await;
            ended.map(drop).map_err(store_error)
        })
    }
}

fn store_error(error: KeyError) -> StoreError {
    match error {
        KeyError::Wrong(why) => StoreError::Refused(why),
        KeyError::Superseded | KeyError::Ended(_) | KeyError::NotFound => StoreError::Superseded,
        error => StoreError::Unavailable(Box::new(error)),
    }
}
