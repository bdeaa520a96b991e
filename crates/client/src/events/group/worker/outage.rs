//! Tells a consumer whether its database is down. Without that, each event would use up its
//! attempts during an outage, and an operator would have to resume each key.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::BoxFuture;
use tokio::time::timeout;

use super::Worker;

/// A database that takes longer to respond counts as down.
const PROBE_WITHIN: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(super) struct Probe {
    check: Arc<dyn Fn() -> BoxFuture<'static, bool> + Send + Sync>,
    is_in_outage: Arc<AtomicBool>,
}

impl Probe {
    pub async fn is_up(&self) -> bool {
        let is_up = timeout(PROBE_WITHIN, (self.check)()).await.unwrap_or(false);
        if is_up {
            self.is_in_outage.store(false, Relaxed);
        }
        is_up
    }

    /// Returns true once for each outage.
    pub fn note_outage(&self) -> bool {
        !self.is_in_outage.swap(true, Relaxed)
    }
}

impl Worker {
    /// Waits for the handler's database while it is down. After a failure of the handler, the
    /// worker calls `is_up`. Unless that returns true within 5 s, the event uses up no attempt, and
    /// is handled again when the database is back.
    pub fn wait_for<F, R>(mut self, is_up: F) -> Self
    where
        F: FnOnce() -> R + Clone + Send + Sync + 'static,
        R: Future<Output = bool> + Send + 'static,
    {
        let check = Arc::new(move || -> BoxFuture<'static, bool> { Box::pin(is_up.clone()()) });
        self.probe = Some(Probe { check, is_in_outage: Arc::default() });
        self
    }

    /// As [`wait_for`](Self::wait_for), for a pool of sqlx.
    #[cfg(any(
        feature = "barrier-sqlx-mysql",
        feature = "barrier-sqlx-postgres",
        feature = "barrier-sqlx-sqlite",
    ))]
    pub fn wait_for_database<D: sqlx::Database>(self, pool: &sqlx::Pool<D>) -> Self {
        let pool = pool.clone();
        self.wait_for(move || async move {
            let Ok(mut connection) = pool.acquire().await else { return false };
            sqlx::Connection::ping(&mut *connection).await.is_ok()
        })
    }
}
