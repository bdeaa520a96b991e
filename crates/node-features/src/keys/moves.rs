//! Moves idempotency keys between the nodes of a spread cluster.
//!
//! The names of keys are hashed into blocks, and each node serves some of the blocks (its share).
//! The share calls `adopt` when it gets blocks, and `give_up` before it hands them on. To a key, a
//! move is like a restart: its run goes on under its token, and has its full lease again.

use std::sync::Arc;

use handfast_core::share::Blocks;
use handfast_node_base::platform::cluster::node_calls::Members;
use handfast_runtime::NotTaken;
use handfast_storage::LogName;

use super::service::Keys;

impl Keys {
    /// Loads the running keys of blocks that were taken, and serves these blocks. If the log fails,
    /// the tasks get the failure.
    pub async fn adopt(&self, members: &Members, blocks: Blocks) -> Result<(), NotTaken> {
        let tasks = &self.0.context.tasks;
        let spread = Arc::clone(&members.spread);
        let open = tasks.blocking(move || {
            let mut open = Vec::new();
            let mut add = |line: handfast_log::Line| open.push(line.name.into());
            spread.visit_open(LogName::Keys, blocks, &mut add).map(|()| open)
        });
        let open = open.await.ok_or(NotTaken::Stopped)?.map_err(|error| {
            tasks.fail(error);
            NotTaken::Stopped
        })?;
        self.0.machines.adopt(blocks, open).await
    }

    /// Writes and forgets the keys of these blocks. Requests that wait for a run have had no
    /// effect, so they are refused, and can be sent to the next holder.
    pub async fn give_up(&self, blocks: Blocks) -> Result<(), NotTaken> {
        let left = self.0.machines.give_up(blocks).await?;
        self.0.armed.lock().retain(|name, _| !blocks.holds(name));
        for waiting in left.iter().flat_map(|live| &live.waiting) {
            self.0.machines.answer(waiting.request, Err(NotTaken::Stopped.into()));
        }
        Ok(())
    }
}
