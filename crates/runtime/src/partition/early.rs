//! Early turns: inputs that force no record do not wait for the sync of other streams.

use std::{collections::BTreeSet, sync::Arc};

use handfast_core::machine::Machine;
use handfast_log::Log;

use super::{Addressed, Partition};

/// Gets an input, and the saved state of its machine if that is in memory.
pub(super) type NeedsNoSync<M> = fn(&<M as Machine>::Input, Option<&<M as Machine>::Saved>) -> bool;

impl<M: Machine, L: Log> Partition<M, L> {
    /// Lets the driver give these inputs a turn of their own, before the others that wait. They
    /// overtake only inputs of other streams. It is an ordinary turn, so a wrong guess costs a sync
    /// and no guarantee. Not for a log whose [`Log::confirm`] takes a round trip.
    pub fn take_early(&mut self, needs_no_sync: NeedsNoSync<M>) {
        self.needs_no_sync = Some(needs_no_sync);
    }

    /// Takes the inputs of the early turn out of `inputs`.
    pub(crate) fn split_off_early(&self, inputs: &mut Vec<Addressed<M>>) -> Vec<Addressed<M>> {
        let Some(needs_no_sync) = self.needs_no_sync else { return Vec::new() };
        let is_quick = |it: &Addressed<M>| {
            needs_no_sync(&it.input, self.machine(&it.stream).map(|(saved, _)| saved))
        };
        if !inputs.iter().any(is_quick) || inputs.iter().all(is_quick) {
            return Vec::new();
        }
        let mut waiting = BTreeSet::new();
        let is_early = |it: &mut Addressed<M>| {
            let is_early = is_quick(it) && !waiting.contains(&it.stream);
            if !is_early {
                waiting.insert(Arc::clone(&it.stream));
            }
            is_early
        };
        inputs.extract_if(.., is_early).collect()
    }
}
