//! Opens and closes a `Context` for one feature that runs without a node, as the idempotency keys
//! of a proxy do. No coordinator claims resources there, so the feature may always act. The
//! services of keys and locks call it when they are opened by themselves.

use std::{path::Path, sync::Arc};

use handfast_core::id::Cluster;
use handfast_log::LogError;
use handfast_storage::{Directory, Part};

use crate::platform::{cluster::ownership::Ownership, context::Context, tasks::Tasks};

impl Context {
    /// Opens these parts of a data directory, for a feature that may always act.
    pub fn standalone(
        data_dir: &Path,
        cluster: &Cluster,
        parts: &[Part],
        on_failure: impl FnOnce(LogError) + Send + 'static,
    ) -> Result<Self, LogError> {
        let storage = Directory::open_parts(data_dir, cluster.clone(), parts);
        let storage = Arc::new(storage.map_err(|failed| failed.error)?);
        Ok(Self { storage, tasks: Tasks::new(on_failure), ownership: Ownership::sole() })
    }

    /// Closes a [standalone](Context::standalone) context, after its feature has stopped.
    pub async fn close(&self) {
        let storage = Arc::clone(&self.storage);
        if let Some(Err(error)) = self.tasks.blocking(move || storage.close()).await {
            tracing::warn!(%error, "the storage was not closed cleanly; nothing is lost");
        }
        self.tasks.close().await;
    }
}
