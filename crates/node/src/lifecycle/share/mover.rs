//! Takes a share's steps towards an even map: it takes free blocks, and gives others away.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::share::{Blocks, Map, Step};
use handfast_log::LogError;
use handfast_node_base::platform::{
    cluster::{held_blocks::Phase, node_calls::Members},
    context::Context,
};
use handfast_node_coordinator::Coordinator;
use handfast_node_features::keys::Keys;
use handfast_runtime::NotTaken;
use handfast_storage::Spread;
use parking_lot::Mutex;
use tokio::time::sleep;

/// Time between two looks at the map, and at the blocks that are draining.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// The only one who changes the blocks of a share.
pub(super) struct Mover {
    pub(super) context: Context,
    pub(super) members: Members,
    pub(super) coordinator: Coordinator,
    pub(super) keys: Keys,
    /// How long a transaction that cannot move may keep its block.
    pub(super) grace: Mutex<Duration>,
}

impl Mover {
    /// Returns when the share stops.
    pub(super) async fn run(self: Arc<Self>) {
        // Only a share that may act can do anything for a block.
        self.context.ownership.until_active().await;
        let mut draining = Blocks::NONE;
        while let Ok(left) = self.step(draining).await {
            draining = left;
            sleep(LOOK_EVERY).await;
        }
    }

    /// Marks the share as leaving. Returns when it has no block, or nobody is left to take one.
    pub(super) async fn leave(&self, grace: Duration) {
        *self.grace.lock() = grace;
        if self.ask(|spread| spread.leave()).await.is_err() {
            return;
        }
        while !self.members.spread.blocks().is_empty()
            && self.members.spread.map().shares.iter().any(|share| !share.is_leaving)
            && self.context.tasks.failure().is_none()
            && self.context.ownership.why_inactive_now().is_none()
        {
            sleep(LOOK_EVERY).await;
        }
    }

    /// Returns the blocks that are still draining.
    async fn step(&self, draining: Blocks) -> Result<Blocks, NotTaken> {
        let step = self.next_step(&self.members.spread.map());
        let wanted = match step {
            None => draining,
            Some(Step::Give(blocks)) => blocks,
            Some(Step::Stay | Step::Take(_)) => Blocks::NONE,
        };
        self.members.holding.set(draining.without(wanted), Phase::Served);
        self.members.holding.set(wanted, Phase::Draining);
        let mut given = Blocks::NONE;
        // Also once after the last has stopped draining, so that its calls go on.
        if !draining.with(wanted).is_empty() {
            given = self.give(wanted).await?;
        }
        if let Some(Step::Take(blocks)) = step {
            self.take(blocks).await?;
        }
        Ok(wanted.without(given))
    }

    /// `None` if the map is older than this share's last change.
    fn next_step(&self, map: &Map) -> Option<Step> {
        let (spread, ownership) = (&self.members.spread, &self.context.ownership);
        let own = map.share(spread.share()?)?;
        let is_ours = ownership.epoch().is_none_or(|epoch| epoch.number == own.epoch);
        (is_ours && own.blocks == spread.blocks()).then(|| match map.step(own.number) {
            Step::Take(_) if !self.may_take() => Step::Stay,
            step => step,
        })
    }

    fn may_take(&self) -> bool {
        let ownership = &self.context.ownership;
        ownership.why_inactive_now().is_none() && !self.coordinator.role().is_stopping()
    }

    async fn take(&self, wanted: Blocks) -> Result<(), NotTaken> {
        let blocks = self.ask(move |spread| spread.take(wanted)).await?;
        if blocks.is_empty() {
            return Ok(());
        }
        let since = Instant::now();
        self.members.holding.set(blocks, Phase::Loading);
        self.keys.adopt(&self.members, blocks).await?;
        self.coordinator.adopt(&self.members, blocks).await?;
        tracing::info!(blocks = blocks.len(), took = ?since.elapsed(), "blocks were taken");
        Ok(())
    }

    /// Gives away those of the draining blocks that can leave now, and returns them.
    async fn give(&self, draining: Blocks) -> Result<Blocks, NotTaken> {
        let grace = *self.grace.lock();
        let blocks = self.coordinator.drain(&self.members, draining, grace).await?;
        if !blocks.is_empty() {
            self.keys.give_up(blocks).await?;
            self.ask(move |spread| spread.give(blocks)).await?;
            let left = draining.without(blocks).len();
            tracing::info!(blocks = blocks.len(), left, "blocks were given away");
        }
        Ok(blocks)
    }

    /// An error of the store ends the share.
    async fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&dyn Spread) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, NotTaken> {
        let (tasks, spread) = (&self.context.tasks, Arc::clone(&self.members.spread));
        let answer = tasks.blocking(move || question(&*spread)).await.ok_or(NotTaken::Stopped)?;
        answer.map_err(|error| {
            tasks.fail(error);
            NotTaken::Stopped
        })
    }
}
