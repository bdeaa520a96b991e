//! The blocks of names that a share holds, and how far each has moved.

use std::sync::atomic::{AtomicU8, Ordering};

use handfast_core::share::{BLOCKS, Blocks, block};

/// How far a block has come to this share, or has gone from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Nothing of it is in memory.
    Away,
    /// It was taken, and its open streams are being read.
    Loading,
    /// All requests are taken.
    Served,
    /// Open work goes on, and new work is refused.
    Draining,
}

/// The phase of each block. At the owner, all are away.
pub struct HeldBlocks([AtomicU8; BLOCKS]);

impl Default for HeldBlocks {
    fn default() -> Self {
        Self([const { AtomicU8::new(Phase::Away as u8) }; BLOCKS])
    }
}

impl HeldBlocks {
    pub fn phase(&self, block: u8) -> Phase {
        let all = [Phase::Away, Phase::Loading, Phase::Served, Phase::Draining];
        all[usize::from(self.0[usize::from(block)].load(Ordering::SeqCst))]
    }

    pub fn set(&self, blocks: Blocks, phase: Phase) {
        for block in blocks.iter().map(usize::from) {
            self.0[block].store(phase as u8, Ordering::SeqCst);
        }
    }

    /// Whether memory has all open streams of a block.
    pub fn has(&self, block: u8) -> bool {
        matches!(self.phase(block), Phase::Served | Phase::Draining)
    }

    /// All blocks that it [has](HeldBlocks::has).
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
