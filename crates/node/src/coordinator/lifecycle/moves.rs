//! Blocks that come to a share's coordinator, or leave it, while it runs.
//!
//! To the transactions of a block a move is a restart, at a moment at which it loses nothing: no
//! call is under way, and no run would be aborted. This file knows what is under way.

mod giving;
mod tables;
mod taking;

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::Instant,
};

use handfast_core::share::{Blocks, block};
use parking_lot::Mutex;

use crate::{
    coordinator::{
        Inner,
        execution::{branches::TELL_WITHIN, calls::QueuedCall, line::CallQueue},
        model::requests::Rejected,
        resources::resource::Resource,
    },
    holding::Phase,
};

/// What keeps blocks here. Unused unless transactions are spread.
#[derive(Default)]
pub(crate) struct Moves(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// How many [`BlockGuard`] each block has.
    under_way: BTreeMap<u8, usize>,
    /// Since when each block is draining.
    draining_since: BTreeMap<u8, Instant>,
    /// The blocks that leave as soon as nothing is under way, and so begin no calls of services.
    quiet: Blocks,
    /// Since when each of them is quiet.
    quiet_since: BTreeMap<u8, Instant>,
    /// The calls of quiet blocks. They are made after all if their block is needed again.
    parked: Vec<(Arc<Resource>, QueuedCall)>,
    /// When each block left last. A call that was queued before then is its next holder's to make.
    left_at: BTreeMap<u8, Instant>,
    /// Since when each of these transactions keeps its block from leaving.
    needed_since: HashMap<Arc<str>, Instant>,
    /// The transactions that were loaded with their blocks, until a sweep has found their locks.
    unswept: HashSet<Arc<str>>,
    /// The transactions of this share's blocks whose records are damaged.
    damaged: HashSet<Arc<str>>,
}

/// Keeps a block from leaving until it is dropped.
pub(crate) struct BlockGuard {
    state: Arc<Mutex<State>>,
    block: u8,
}

impl Moves {
    fn enter(&self, state: &mut State, block: u8) -> BlockGuard {
        *state.under_way.entry(block).or_default() += 1;
        BlockGuard { state: Arc::clone(&self.0), block }
    }

    /// Whether a transaction may have locks at the owner that this share has not heard of.
    pub(crate) fn is_unswept(&self, gid: &str) -> bool {
        self.0.lock().unswept.contains(gid)
    }

    /// Notes that the locks in these blocks are known.
    pub(crate) fn swept(&self, blocks: Blocks) {
        let mut state = self.0.lock();
        state.unswept.retain(|gid| !blocks.holds(gid));
        state.unswept.shrink_to_fit();
    }
}

impl Drop for BlockGuard {
    fn drop(&mut self) {
        self.state.lock().under_way.entry(self.block).and_modify(|count| *count -= 1);
    }
}

impl Inner {
    /// Keeps the block of a gid here, unless it has begun to leave already. So check that
    /// afterwards, or call this on the partition's thread.
    pub(crate) fn under_way(&self, gid: &str) -> Option<BlockGuard> {
        self.members()?;
        Some(self.moves.enter(&mut self.moves.0.lock(), block(gid)))
    }

    /// Keeps the block of a new transaction here. It may have begun to leave while that waited.
    pub(crate) fn begins_here(&self, gid: &str) -> Result<Option<BlockGuard>, Rejected> {
        let under_way = self.under_way(gid);
        if self.takes_new(gid) { Ok(under_way) } else { Err(Rejected::Stopping) }
    }

    /// Returns a call whose turn has come, unless its block is about to leave, or has left since
    /// the call was queued. The machine's restart then makes it again.
    pub(crate) fn unless_moving(
        &self,
        resource: &Arc<Resource>,
        call: QueuedCall,
    ) -> Option<(QueuedCall, Option<BlockGuard>)> {
        let Some(members) = self.members() else { return Some((call, None)) };
        let (block, mut state) = (block(call.gid()), self.moves.0.lock());
        let has_left = state.left_at.get(&block).is_some_and(|at| call.since <= *at);
        if has_left || members.holding.phase(block) == Phase::Away {
            return None;
        }
        if state.quiet.contains(block) {
            state.parked.push((Arc::clone(resource), call));
            return None;
        }
        Some((call, Some(self.moves.enter(&mut state, block))))
    }

    /// Whether a block has waited so long for its calls that its next holder must tell the
    /// branches. Otherwise the retries of calls that hang could overlap for ever.
    pub(crate) fn is_overdue(&self, gid: &str) -> bool {
        let since = || self.moves.0.lock().quiet_since.get(&block(gid)).copied();
        self.members().is_some() && since().is_some_and(|at| at.elapsed() > TELL_WITHIN)
    }

    /// How many transactions do not go on here, because their records are damaged.
    pub(crate) fn damaged(&self) -> u64 {
        match self.members() {
            Some(_) => self.moves.0.lock().damaged.len() as u64,
            None => self.metrics.damaged_count(),
        }
    }

    /// Makes exactly these blocks quiet, and returns those of them in which nothing is under way.
    fn make_quiet(self: &Arc<Self>, quiet: Blocks) -> Blocks {
        let mut state = self.moves.0.lock();
        let wakes = !state.quiet.without(quiet).is_empty();
        state.quiet = quiet;
        state.quiet_since.retain(|block, _| quiet.contains(*block));
        for block in quiet.iter() {
            state.quiet_since.entry(block).or_insert_with(Instant::now);
        }
        let busy = state.under_way.iter().filter(|(_, count)| **count > 0);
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

    /// Forgets the calls that blocks have queued.
    fn forget_calls(&self, blocks: Blocks) {
        let (mut state, now) = (self.moves.0.lock(), Instant::now());
        state.left_at.extend(blocks.iter().map(|block| (block, now)));
        state.parked.retain(|(_, call)| !blocks.holds(call.gid()));
        state.parked.shrink_to_fit();
        state.quiet = state.quiet.without(blocks);
        state.quiet_since.retain(|block, _| !blocks.contains(*block));
        state.draining_since.retain(|block, _| !blocks.contains(*block));
    }
}
