//! Lets a block (hash slot) of a spread cluster move to another node without interrupting a call.
//! It counts the calls that are under way in each block, and holds new calls back while a block is
//! about to leave. Otherwise the old and the new holder could call for the same transaction at
//! once. Calls pin their block here, and `lifecycle::moves` asks which blocks are idle.

use std::{collections::BTreeMap, sync::Arc, time::Instant};

use handfast_core::share::{Blocks, block};
use handfast_node_base::platform::cluster::held_blocks::{HeldBlocks, Phase};
use parking_lot::Mutex;

use super::{Execution, branches::TELL_WITHIN, call_queue::CallQueue, calls::QueuedCall};
use crate::{model::Rejected, resources::Resource};

pub(super) struct MovingBlocks {
    holding: Arc<HeldBlocks>,
    state: Arc<Mutex<BlockCalls>>,
}

#[derive(Default)]
struct BlockCalls {
    /// How many [`BlockPin`]s each block has.
    pin: BTreeMap<u8, usize>,
    /// The blocks that leave as soon as nothing is under way, and so begin no calls of services.
    quiet: Blocks,
    /// Since when each of them is quiet.
    quiet_since: BTreeMap<u8, Instant>,
    /// The calls of quiet blocks. They are made after all if their block is needed again.
    parked: Vec<(Arc<Resource>, QueuedCall)>,
    /// When each block last left this node. A call that was queued before then is dropped, because
    /// the next holder makes it.
    left_at: BTreeMap<u8, Instant>,
}

/// Keeps a block from leaving until it is dropped.
pub(crate) struct BlockPin {
    state: Arc<Mutex<BlockCalls>>,
    block: u8,
}

impl Drop for BlockPin {
    fn drop(&mut self) {
        self.state.lock().pin.entry(self.block).and_modify(|count| *count -= 1);
    }
}

impl MovingBlocks {
    pub(super) fn new(holding: Arc<HeldBlocks>) -> Self {
        Self { holding, state: Arc::default() }
    }

    fn enter(&self, state: &mut BlockCalls, block: u8) -> BlockPin {
        *state.pin.entry(block).or_default() += 1;
        BlockPin { state: Arc::clone(&self.state), block }
    }
}

impl Execution {
    /// Keeps the block of a gid here, unless it has begun to leave already. So check that
    /// afterwards, or call this on the partition's thread.
    pub(crate) fn pin_block(&self, gid: &str) -> Option<BlockPin> {
        let moving = self.moving.as_ref()?;
        Some(moving.enter(&mut moving.state.lock(), block(gid)))
    }

    /// Keeps the block of a new transaction here. Fails if the block began to leave while the
    /// request waited.
    pub(crate) fn pin_block_for_new(&self, gid: &str) -> Result<Option<BlockPin>, Rejected> {
        let pin = self.pin_block(gid);
        if self.role.takes_new(gid) { Ok(pin) } else { Err(Rejected::Stopping) }
    }

    /// Returns a call whose turn has come, unless its block is about to leave, or has left since
    /// the call was queued. The machine's restart then makes it again.
    pub(super) fn unless_moving(
        &self,
        resource: &Arc<Resource>,
        call: QueuedCall,
    ) -> Option<(QueuedCall, Option<BlockPin>)> {
        let Some(moving) = &self.moving else { return Some((call, None)) };
        let block = block(call.gid());
        let mut state = moving.state.lock();
        let has_left = state.left_at.get(&block).is_some_and(|at| call.since <= *at);
        if has_left || moving.holding.phase(block) == Phase::Away {
            return None;
        }
        if state.quiet.contains(block) {
            state.parked.push((Arc::clone(resource), call));
            return None;
        }
        Some((call, Some(moving.enter(&mut state, block))))
    }

    /// Whether a block has waited so long for its calls that its next holder must tell the
    /// branches. Otherwise the retries of calls that hang could overlap for ever.
    pub(super) fn is_overdue(&self, gid: &str) -> bool {
        let since =
            |moving: &MovingBlocks| moving.state.lock().quiet_since.get(&block(gid)).copied();
        self.moving.as_ref().and_then(since).is_some_and(|at| at.elapsed() > TELL_WITHIN)
    }

    /// Makes exactly these blocks quiet, and returns those of them in which nothing is under way.
    pub(crate) fn make_quiet(self: &Arc<Self>, quiet: Blocks) -> Blocks {
        let Some(moving) = &self.moving else { return quiet };
        let mut state = moving.state.lock();
        let wakes = !state.quiet.without(quiet).is_empty();
        state.quiet = quiet;
        state.quiet_since.retain(|block, _| quiet.contains(*block));
        for block in quiet.iter() {
            state.quiet_since.entry(block).or_insert_with(Instant::now);
        }
        let busy = state.pin.iter().filter(|(_, count)| **count > 0);
        let idle = quiet.without(busy.map(|(block, _)| *block).collect());
        if wakes {
            let woken = state.parked.extract_if(.., |(_, call)| !quiet.holds(call.gid()));
            let woken: Vec<_> = woken.collect();
            drop(state);
            for (resource, mut call) in woken {
                // This wait does not count against its time limit.
                call.since = Instant::now();
                CallQueue::call(self, &resource, call);
            }
        }
        idle
    }

    /// Forgets the calls that these blocks have queued.
    pub(crate) fn drop_calls(&self, blocks: Blocks) {
        self.lanes.iter().for_each(|lanes| lanes.dropped(blocks));
        self.drop_sleepers(blocks);
        self.drop_throttled(blocks);
        self.drop_borrowed_slots();
        let Some(moving) = &self.moving else { return };
        let mut state = moving.state.lock();
        let now = Instant::now();
        state.left_at.extend(blocks.iter().map(|block| (block, now)));
        state.parked.retain(|(_, call)| !blocks.holds(call.gid()));
        state.parked.shrink_to_fit();
        state.quiet = state.quiet.without(blocks);
        state.quiet_since.retain(|block, _| !blocks.contains(*block));
    }
}
