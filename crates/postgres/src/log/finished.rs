//! The table `finished`: which generation gets new rows, and the removal of old ones.

use handfast_core::share::Blocks;
use handfast_log::{LogError, Position};

use super::{StoreLog, rows::number};
use crate::{
    args::{arg, bits, capped},
    schema::LogLayout,
};

/// As in the function `generations`.
const GENERATIONS: u64 = 32;
/// So many cover the retention. The others give removal and vacuum the time to empty a generation
/// before its turn comes again.
const GENERATIONS_IN_USE: u64 = 28;
/// Stands for the retention until the log has been told it: a week.
const USUAL_RETENTION_MS: u64 = 7 * 24 * 3_600_000;

/// What a log's writer remembers about `finished`.
pub(super) struct Finished {
    /// For how long one generation gets the new rows.
    generation_ms: u64,
    /// No row of `pruned_blocks` is left up to this position. A search that began earlier would
    /// walk over removed rows until their vacuum, and over the old rows of other shares.
    pruned_up_to: i64,
    pruned_blocks: Blocks,
}

impl Default for Finished {
    fn default() -> Self {
        Self {
            generation_ms: USUAL_RETENTION_MS / GENERATIONS_IN_USE,
            pruned_up_to: 0,
            pruned_blocks: Blocks::NONE,
        }
    }
}

impl Finished {
    pub(super) fn set_retention(&mut self, retention_ms: u64) {
        self.generation_ms = (retention_ms / GENERATIONS_IN_USE).max(1);
    }

    /// The clock only makes shares agree on it. A wrong time costs WAL, and changes no result.
    pub(super) fn generation(&self, now_ms: u64) -> i16 {
        (now_ms / self.generation_ms % GENERATIONS) as i16
    }
}

impl StoreLog {
    /// Removes the oldest of its own finished streams that end at or before `last`.
    pub(super) fn prune_finished(
        &mut self,
        last: Position,
        limit: usize,
    ) -> Result<usize, LogError> {
        let tenure = self.writer.tenure();
        let share_epoch = self.shared.as_ref().map(|_| i64::from(tenure.epoch().number));
        let blocks = if share_epoch.is_some() { tenure.blocks() } else { Blocks::ALL };
        if self.layout() < LogLayout::Generations || blocks.is_empty() || last == 0 || limit == 0 {
            return Ok(0);
        }
        if std::mem::replace(&mut self.finished.pruned_blocks, blocks) != blocks {
            self.finished.pruned_up_to = 0;
        }
        let (kind, blocks, after) = (self.kind, bits(blocks), self.finished.pruned_up_to);
        let (up_to, most) = (capped(last), capped(limit));
        let sql = "SELECT * FROM {s}.old_finished($1, $2::bit(256), $3, $4, $5)";
        let rows =
            self.ask(sql, &[arg(&kind), arg(&blocks), arg(&after), arg(&up_to), arg(&most)])?;
        let positions: Vec<_> = rows.iter().map(|row| capped(number(row, 0))).collect();
        if let Some(&newest) = positions.last() {
            let args = [arg(&kind), arg(&share_epoch), arg(&positions)];
            self.write(self.writer.reached(), "remove_finished", &args)?;
            self.finished.pruned_up_to = newest;
        }
        Ok(positions.len())
    }

    /// A block that has left and come back may have kept rows that its removal has skipped.
    pub(super) fn forget_pruned(&mut self) {
        self.finished.pruned_blocks = Blocks::NONE;
    }
}
