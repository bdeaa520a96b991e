//! Loads the open transactions of blocks that a share has taken, as a start does.

use std::sync::Arc;

use handfast_core::share::{BLOCKS, Blocks, block};
use handfast_log::LogError;
use handfast_runtime::{NotTaken, Staged, TURN_MAX};
use handfast_storage::LogName;

use super::tables;
use crate::{
    coordinator::{
        Coordinator, Inner,
        execution::lanes,
        runs::sleep::{self, OpenAtLoad},
    },
    holding::Phase,
    members::Members,
};

impl Coordinator {
    /// Loads blocks that are loading, and serves each when it is whole. The other blocks have their
    /// turns in between. If the log fails, the tasks get the failure.
    pub(crate) async fn adopt(&self, members: &Members, blocks: Blocks) -> Result<(), NotTaken> {
        let inner = &self.inner;
        let (found, first) = inner.find_open(members, blocks).await?;
        let (found, mut by_block) = (Arc::new(found), vec![Vec::new(); BLOCKS]);
        first.into_iter().for_each(|gid| by_block[usize::from(block(&gid))].push(gid));
        let (mut left, mut piece, mut gids) = (blocks.iter().peekable(), Vec::new(), Vec::new());
        while let Some(block) = left.next() {
            piece.push(block);
            gids.append(&mut by_block[usize::from(block)]);
            if gids.len() >= TURN_MAX || left.peek().is_none() {
                let piece = piece.drain(..).collect();
                inner.load(piece, std::mem::take(&mut gids), &found).await?;
                members.holding.set(piece, Phase::Served);
            }
        }
        let later = Arc::into_inner(found).map(|found| found.later);
        inner.tasks.spawn(sleep::load(Arc::clone(inner), later.expect("its jobs are over")));
        Ok(())
    }
}

impl Inner {
    /// Reads the labels, and adds the runs that sleep. Returns also the gids to load now.
    async fn find_open(
        self: &Arc<Self>,
        members: &Members,
        blocks: Blocks,
    ) -> Result<(OpenAtLoad, Vec<Arc<str>>), NotTaken> {
        let held = self.driver.change(|partition| Ok((partition.log().held()?, Staged::default())));
        self.loss.hold_only(blocks, held.await?);
        let (inner, spread) = (Arc::clone(self), Arc::clone(&members.spread));
        let found = self.tasks.blocking(move || {
            let visit_open =
                |visit: &mut dyn FnMut(_)| spread.visit_open(LogName::Transactions, blocks, visit);
            let mut found = OpenAtLoad::read(visit_open, &inner.runs, &inner.loss)?;
            let first = found.take_first();
            Ok::<_, LogError>((found, first))
        });
        found.await.ok_or(NotTaken::Stopped)?.map_err(|error| {
            self.tasks.fail(error);
            NotTaken::Stopped
        })
    }

    /// Returns when the effects of the restarts have left.
    async fn load(
        self: &Arc<Self>,
        blocks: Blocks,
        gids: Vec<Arc<str>>,
        found: &Arc<OpenAtLoad>,
    ) -> Result<(), NotTaken> {
        let inner = Arc::clone(self);
        let restarted = self.driver.change(move |partition| {
            let (staged, damaged) = partition.adopt(blocks, &gids)?;
            sleep::report(&damaged, &inner.metrics);
            if !damaged.is_empty() {
                // The errors name their gids only in their texts.
                let unread = gids.iter().filter(|gid| partition.look(gid).is_err());
                let unread = Vec::from_iter(unread.cloned());
                inner.moves.0.lock().damaged.extend(unread);
            }
            for gid in &gids {
                let known = partition.machine(gid).and_then(|(saved, _)| saved.known.as_ref());
                known.iter().for_each(|known| inner.runs.insert(known.run, Arc::clone(gid)));
            }
            lanes::adopted(partition, blocks)?;
            tables::adopted(&inner, partition, blocks, &gids);
            Ok(((), staged))
        });
        restarted.await?;
        // Troubles are noted after the turn.
        let (inner, found) = (Arc::clone(self), Arc::clone(found));
        let dated = self.driver.change(move |_| {
            found.date(blocks, &inner.runs, &inner.troubles);
            drop(found);
            Ok(((), Staged::default()))
        });
        dated.await
    }
}
