//! A partition that has only some [blocks](handfast_core::share) of its log. They come and go while
//! it runs.

use std::sync::Arc;

use handfast_core::{machine::Machine, share::Blocks};
use handfast_log::{Log, LogError};

use super::{Addressed, Partition, Refused, Staged};

/// Why an input for a stream of another block is refused.
const ELSEWHERE: &str = "this node does not hold its block";

/// What the machines of blocks that were given up had in memory only.
pub struct GivenUp<M: Machine> {
    /// Of those that were in memory.
    pub live: Vec<M::Live>,
    /// Of those that were evicted.
    pub evicted: Vec<M::Evicted>,
}

impl<M: Machine> Refused<M> {
    /// Whether it was refused because its block is not here. Its stream is not damaged then.
    pub fn is_elsewhere(&self) -> bool {
        self.why == ELSEWHERE
    }
}

impl<M: Machine, L: Log> Partition<M, L> {
    /// The blocks whose streams it steps and shows. After the opening, these are all.
    pub fn blocks(&self) -> Blocks {
        self.blocks
    }

    /// Takes inputs for more blocks, and loads these of their streams as an opening does. Returns
    /// the turn of their restarts, and the errors of the damaged ones.
    ///
    /// # Errors
    /// The log could not be read. The partition is broken, because it has only a part of them.
    pub fn adopt(
        &mut self,
        blocks: Blocks,
        open: &[Arc<str>],
    ) -> Result<(Staged<M>, Vec<LogError>), LogError> {
        self.check()?;
        assert!(self.blocks.without(blocks) == self.blocks, "a machine would restart twice");
        self.blocks = self.blocks.with(blocks);
        self.load(open).inspect_err(|_| self.broken = true)
    }

    /// Writes the waiting records, forgets the machines of these blocks, and refuses their inputs
    /// from now on. No turn may be staged.
    ///
    /// # Errors
    /// As for [`Partition::commit`].
    pub fn give_up(&mut self, blocks: Blocks, now_ms: u64) -> Result<GivenUp<M>, LogError> {
        self.flush(now_ms)?;
        self.blocks = self.blocks.without(blocks);
        self.cache.clear();
        self.stopped.retain(|stream, _| !blocks.holds(stream));
        let live = self.machines.extract_if(.., |stream, _| blocks.holds(stream));
        let evicted = self.evicted.extract_if(.., |stream, _| blocks.holds(stream));
        Ok(GivenUp {
            live: live.map(|(_, slot)| slot.live).collect(),
            evicted: evicted.map(|(_, evicted)| evicted).collect(),
        })
    }

    /// Takes the inputs for other blocks out of a turn.
    pub(super) fn refuse_others(&self, inputs: &mut Vec<Addressed<M>>) -> Vec<Refused<M>> {
        if self.blocks == Blocks::ALL {
            return Vec::new();
        }
        let others = inputs.extract_if(.., |input| !self.blocks.holds(&input.stream));
        others.map(|input| Refused { input, why: ELSEWHERE.into() }).collect()
    }

    /// What the log has of another block may be out of date.
    pub(super) fn check_holds(&self, stream: &str) -> Result<(), LogError> {
        match self.blocks.holds(stream) {
            true => self.check(),
            false => {
                Err(LogError::Unavailable { location: stream.into(), cause: ELSEWHERE.into() })
            }
        }
    }
}
