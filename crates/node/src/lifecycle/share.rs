//! A share: the part of a node that runs the transactions and keys of its blocks.

mod mover;

use std::{sync::Arc, time::Duration};

use handfast_log::LogError;
use handfast_node_base::{
    config::Config,
    platform::{
        cluster::{
            node_calls::{Members, Transport},
            ownership::ClusterRole,
        },
        context::Context,
    },
};
use handfast_node_coordinator::{Coordinator, StartError, Transactions};
use handfast_node_features::keys::Keys;
use handfast_storage::{Collection, Storage};
use prometheus_client::registry::Registry;
use tokio::time::{Instant, timeout};

use self::mover::Mover;
use crate::{
    lifecycle::{Opened, Running},
    sagas::Definitions,
};

/// A node that is set to stop at once must still not abort transactions whenever another joins.
const GRACE_MIN: Duration = Duration::from_secs(1);
/// What a leaving share adds to its grace, to abort what is left and give the last blocks away.
const LAST_BLOCKS_WITHIN: Duration = Duration::from_secs(2);

/// A running share of a storage that is spread. It takes and gives blocks by itself, until all
/// shares have the same number. Cheap to clone.
///
/// It ends as a [`Node`](crate::Node) does. Its handles refuse names of other blocks with
/// `stopping`.
#[derive(Clone)]
pub struct Share(Arc<Running<Features>>);

struct Features {
    context: Context,
    members: Members,
    coordinator: Coordinator,
    transactions: Transactions,
    sagas: Definitions,
    keys: Keys,
    mover: Arc<Mover>,
}

impl Share {
    /// Opens a share, which begins without blocks. It closes the storage when it ends.
    ///
    /// # Errors
    /// The share did not start, and nothing has happened. The storage is closed.
    pub async fn open(
        config: &Config,
        storage: Arc<dyn Storage>,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, StartError> {
        Ok(Self(Running::open(config, storage, Some(transport), Features::open).await?))
    }

    /// As [`Node::close`](crate::Node::close). Its blocks are free once its epoch has ended.
    pub async fn close(&self, grace: Duration) {
        self.0.close(grace).await;
    }

    /// Gives all blocks to the other shares, and closes. If no other share stays, it ends as in
    /// [`Node::hand_over`](crate::Node::hand_over). May be repeated; it goes on if this future is
    /// dropped.
    pub async fn hand_over(&self, grace: Duration) {
        let (share, since) = (self.clone(), Instant::now());
        // Not one of the share's tasks, because it joins them.
        let handed_over = tokio::spawn(async move {
            let Features { context, mover, .. } = &share.0.features;
            let _ = timeout(grace.saturating_add(LAST_BLOCKS_WITHIN), mover.leave(grace)).await;
            context.ownership.hand_over();
            share.close(grace.saturating_sub(since.elapsed())).await;
        });
        let _ = handed_over.await;
    }

    /// As [`Node::failed`](crate::Node::failed).
    pub async fn failed(&self) -> Arc<LogError> {
        self.0.failed().await
    }

    /// Whether it answers for the names of this block now. It is false before a move ends the
    /// waits of the block's callers with the outcome `unknown`.
    pub fn holds(&self, block: u8) -> bool {
        self.members().holding.has(block)
    }

    /// Whether it may act, and accepts transactions in the blocks that it holds.
    pub fn is_ready(&self) -> bool {
        self.coordinator().is_ready()
    }

    /// As [`Node::why_inactive`](crate::Node::why_inactive).
    pub async fn why_inactive(&self) -> Option<String> {
        self.0.features.context.ownership.why_inactive().await
    }

    /// The metrics of its transactions and keys, as Prometheus text.
    pub async fn metrics(&self) -> String {
        let Features { coordinator, keys, .. } = &self.0.features;
        let mut registry = Registry::with_prefix("handfast");
        coordinator.register_all(&mut registry);
        keys.register(&mut registry);
        coordinator.metrics(&registry).await
    }

    /// What it stores.
    pub fn storage(&self) -> &Arc<dyn Storage> {
        &self.0.features.context.storage
    }

    /// The other nodes.
    pub fn members(&self) -> &Members {
        &self.0.features.members
    }

    /// The part that runs transactions, for requests that are checked already.
    pub fn coordinator(&self) -> &Coordinator {
        &self.0.features.coordinator
    }

    /// Transactions and their resources.
    pub fn transactions(&self) -> &Transactions {
        &self.0.features.transactions
    }

    /// Stored sagas, to run them.
    pub fn sagas(&self) -> &Definitions {
        &self.0.features.sagas
    }

    /// Idempotency keys.
    pub fn keys(&self) -> &Keys {
        &self.0.features.keys
    }
}

impl Features {
    fn open(opened: &mut Opened, config: &Config) -> Result<Self, StartError> {
        let context = opened.context.clone();
        let ClusterRole::Share(members) = context.ownership.role() else {
            return Err(StartError::Log(LogError::Unusable {
                location: context.storage.location(),
                cause: "it was not opened for a share".into(),
                cure: "Open it as a node.".into(),
            }));
        };
        let members = members.clone();
        let retention = Duration::from_millis(config.keys_retention_ms);
        let keys = Keys::open(&context, retention).map_err(StartError::Keys)?;
        opened.keys = Some(keys.clone());
        let coordinator = Coordinator::open_share(&context, config)?;
        opened.coordinator = Some(coordinator.clone());

        let transactions = Transactions::new(config, coordinator.clone());
        let sagas =
            Definitions::copied(context.storage.documents(Collection::Sagas), transactions.clone());
        sagas.serve_starts();
        let mover = Arc::new(Mover {
            context: context.clone(),
            members: members.clone(),
            coordinator: coordinator.clone(),
            keys: keys.clone(),
            grace: Duration::from_millis(config.stop_grace_ms).max(GRACE_MIN).into(),
        });
        context.tasks.spawn(sagas.clone().keep_copied());
        context.tasks.spawn({
            let sagas = sagas.clone();
            let mover = Arc::clone(&mover);
            async move {
                sagas.until_copied().await;
                mover.run().await;
            }
        });
        Ok(Self { context, members, coordinator, transactions, sagas, mover, keys })
    }
}
