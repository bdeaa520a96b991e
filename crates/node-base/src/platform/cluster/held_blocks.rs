//! Tracks which blocks this node serves in a spread cluster. A *block* is one of the 256 hash slots
//! of transaction ids and idempotency keys, and a *share* is the part of a node that runs some of
//! them. Blocks move between shares in phases, so that no share answers for a name whose state it
//! has not loaded. The code that moves blocks sets the phases, and requests read them without a
//! lock.

use std::sync::atomic::{AtomicU8, Ordering};

use handfast_core::share::{BLOCKS, Blocks, block};

/// The state of a block at this share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// No state of the block is in memory.
    Away,
    /// The share has taken the block, and is reading its unfinished streams from the log.
    Loading,
    /// The share takes all requests for the block.
    Served,
    /// Open work goes on, and new work is refused.
    Draining,
}

/// The phase of each block. The cluster's owner (leader) holds no block, so there all are `Away`.
pub struct HeldBlocks([AtomicU8; BLOCKS]);

impl Default for HeldBlocks {
    fn default() -> Self {
        Self([const { AtomicU8::new(Phase::Away as u8) }; BLOCKS])
    }
}

impl HeldBlocks {
    /// What this node may do with the block now.
    pub fn phase(&self, block: u8) -> Phase {
        let all = [Phase::Away, Phase::Loading, Phase::Served, Phase::Draining];
        all[usize::from(self.0[usize::from(block)].load(Ordering::SeqCst))]
    }

    /// Moves all of these blocks to a phase.
    pub fn set(&self, blocks: Blocks, phase: Phase) {
        for block in blocks.iter().map(usize::from) {
            self.0[block].store(phase as u8, Ordering::SeqCst);
        }
    }

    /// Whether memory has all open streams of a block.
    pub fn has(&self, block: u8) -> bool {
        matches!(self.phase(block), Phase::Served | Phase::Draining)
    }

    /// All blocks for which [`HeldBlocks::has`] is true.
    pub fn blocks(&self) -> Blocks {
        Blocks::ALL.iter().filter(|block| self.has(*block)).collect()
    }

    /// Whether this share answers for a name.
    pub fn holds(&self, name: &str) -> bool {
        self.has(block(name))
    }

    /// Whether new work may begin under a name.
    pub fn takes_new(&self, name: &str) -> bool {
        self.phase(block(name)) == Phase::Served
    }
}
