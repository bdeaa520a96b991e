//! Loads the open transactions of the blocks (hash slots) that this node has taken over in a spread
//! cluster. Their machines restart from the log, as at a start of the node. The blocks are loaded a
//! few at a time, so that the transactions of the other blocks keep running, and each block takes
//! requests only when it is loaded. `Coordinator::adopt` calls this.

use std::sync::Arc;

use handfast_core::share::{BLOCKS, Blocks, block};
use handfast_log::LogError;
use handfast_node_base::platform::cluster::{held_blocks::Phase, node_calls::Members};
use handfast_runtime::{NotTaken, Staged, TURN_MAX};
use handfast_storage::LogName;

use super::tables;
use crate::{
    execution::lanes,
    lifecycle::Lifecycle,
    runs::{UnfinishedTransactions, damaged, sleep},
};

impl Lifecycle {
    /// Loads blocks that this share has just taken, and serves each when all of it is loaded. and
    /// serves each when it is whole. The other blocks have their turns in between. If the log
    /// fails, the tasks get the failure.
    pub(crate) async fn adopt(
        self: &Arc<Self>,
        members: &Members,
        blocks: Blocks,
    ) -> Result<(), NotTaken> {
        let (found, first) = self.find_open(members, blocks).await?;
        let found = Arc::new(found);
        let mut by_block = vec![Vec::new(); BLOCKS];
        first.into_iter().for_each(|gid| by_block[usize::from(block(&gid))].push(gid));
        let mut left = blocks.iter().peekable();
        let mut piece = Vec::new();
        let mut gids = Vec::new();
        while let Some(block) = left.next() {
            piece.push(block);
            gids.append(&mut by_block[usize::from(block)]);
            if gids.len() >= TURN_MAX || left.peek().is_none() {
                let piece = piece.drain(..).collect();
                self.load(piece, std::mem::take(&mut gids), &found).await?;
                members.holding.set(piece, Phase::Served);
            }
        }
        let later = Arc::into_inner(found).map(|found| found.later);
        self.role
            .tasks()
            .spawn(sleep::load(Arc::clone(&self.runs), later.expect("its jobs are over")));
        Ok(())
    }

    /// Lists the open transactions of these blocks, and adds the sleeping runs to the table. Also
    /// returns the gids to load now.
    async fn find_open(
        self: &Arc<Self>,
        members: &Members,
        blocks: Blocks,
    ) -> Result<(UnfinishedTransactions, Vec<Arc<str>>), NotTaken> {
        let held =
            self.runs.driver().change(|partition| Ok((partition.log().held()?, Staged::default())));
        self.runs.loss().hold_only(blocks, held.await?);
        let lifecycle = Arc::clone(self);
        let spread = Arc::clone(&members.spread);
        let found = self.role.tasks().blocking(move || {
            let visit_open =
                |visit: &mut dyn FnMut(_)| spread.visit_open(LogName::Transactions, blocks, visit);
            let mut found = UnfinishedTransactions::read(
                visit_open,
                lifecycle.runs.table(),
                lifecycle.runs.loss(),
            )?;
            let first = found.take_first();
            Ok::<_, LogError>((found, first))
        });
        found.await.ok_or(NotTaken::Stopped)?.map_err(|error| {
            self.role.tasks().fail(error);
            NotTaken::Stopped
        })
    }

    /// Restarts the machines of these gids. Returns when the effects of the restarts have left.
    async fn load(
        self: &Arc<Self>,
        blocks: Blocks,
        gids: Vec<Arc<str>>,
        found: &Arc<UnfinishedTransactions>,
    ) -> Result<(), NotTaken> {
        let lifecycle = Arc::clone(self);
        let restarted = self.runs.driver().change(move |partition| {
            let (staged, errors) = partition.adopt(blocks, &gids)?;
            for gid in damaged::report(&errors, &gids, partition) {
                lifecycle.runs.note_damaged(&gid);
            }
            for gid in &gids {
                let known = partition.machine(gid).and_then(|(saved, _)| saved.known.as_ref());
                known
                    .iter()
                    .for_each(|known| lifecycle.runs.table().insert(known.run, Arc::clone(gid)));
            }
            lanes::adopted(partition, blocks)?;
            tables::adopted(&lifecycle, partition, blocks, &gids);
            Ok(((), staged))
        });
        restarted.await?;
        // Troubles are noted after the turn.
        let lifecycle = Arc::clone(self);
        let found = Arc::clone(found);
        let dated = self.runs.driver().change(move |partition| {
            let log = &mut **partition.log();
            found.date(blocks, log, lifecycle.runs.table(), lifecycle.telemetry.troubles())?;
            drop(found);
            Ok(((), Staged::default()))
        });
        dated.await
    }
}
