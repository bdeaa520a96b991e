//! The contract of a storage whose transactions and idempotency keys are divided among nodes.

use std::{sync::Arc, time::Duration};

use handfast_core::share::{Blocks, Map};
use handfast_log::{Line, LogError};

use crate::LogName;

/// One opening of such a storage: that of the owner, or that of a share.
///
/// A share has the logs of transactions and keys. It writes, loads and prunes only the streams of
/// its blocks, and begins without any. Its [readers](crate::Storage::reader) show all streams. It
/// can read the definitions of sagas, and has no other part.
///
/// The owner has all other parts. Its logs of transactions and keys never have a block.
pub trait Spread: Send + Sync {
    /// The number of this share; `None` for the owner. Does not block.
    fn share(&self) -> Option<u8>;

    /// The blocks of this share, as of its last acknowledged change. Does not block.
    fn blocks(&self) -> Blocks;

    /// The newest map that this node has seen. It may be out of date. Does not block.
    fn map(&self) -> Arc<Map>;

    /// A map that is at least as new as this call, and can no longer be lost.
    ///
    /// # Errors
    /// The store did not answer, or this epoch has ended.
    fn confirmed_map(&self) -> Result<Arc<Map>, LogError>;

    /// Takes those of these blocks that are still free, and returns them. From then on its logs
    /// show all that earlier holders have written there. Waits while the store is down.
    ///
    /// # Errors
    /// This epoch has ended.
    fn take(&self, blocks: Blocks) -> Result<Blocks, LogError>;

    /// Frees blocks. No append to their streams may be under way, or follow. Waits while the store
    /// is down.
    ///
    /// # Errors
    /// This epoch has ended.
    fn give(&self, blocks: Blocks) -> Result<(), LogError>;

    /// Marks this share as leaving, so that the others make room for its blocks.
    ///
    /// # Errors
    /// This epoch has ended.
    fn leave(&self) -> Result<(), LogError>;

    /// Visits the open streams of a log in blocks that this share holds, the last changed first.
    /// Waits while the store is down.
    ///
    /// # Errors
    /// This epoch has ended.
    fn visit_open(
        &self,
        log: LogName,
        blocks: Blocks,
        visit: &mut dyn FnMut(Line),
    ) -> Result<(), LogError>;

    /// The time of the cluster, in ms since 1970: the store's clock, kept above the times of
    /// recent records. It goes back only if that clock was set back by more than a second. Does not
    /// block.
    fn now_ms(&self) -> u64;

    /// Rises whenever a definition is stored or removed. This is the value as of the last
    /// heartbeat. Does not block.
    fn definitions_version(&self) -> u64;

    /// A share takes no request once its last acknowledged heartbeat is this old. Does not block.
    fn lease(&self) -> Duration {
        Duration::from_secs(60)
    }
}
