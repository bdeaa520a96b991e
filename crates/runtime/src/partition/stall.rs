//! What happens to the machines after the log has kept their thread waiting.

use std::{sync::Arc, time::Duration};

use handfast_core::machine::Machine;

use super::Partition;

/// How long a stall is at least, and what it does to each machine.
pub(super) type OnStall<M> = (Duration, Arc<dyn Fn(&mut <M as Machine>::Live) + Send + Sync>);

impl<M: Machine, L> Partition<M, L> {
    /// If the thread could take no input for `at_least`, `change` gets the live state of each
    /// machine in memory, before the next input and before the timers that expired meanwhile.
    pub fn on_stall(
        &mut self,
        at_least: Duration,
        change: impl Fn(&mut M::Live) + Send + Sync + 'static,
    ) {
        self.on_stall = Some((at_least, Arc::new(change)));
    }

    /// Notes that the thread could take no input for so long.
    pub(crate) fn was_busy(&mut self, took: Duration) {
        if let Some((_, change)) = self.on_stall.as_ref().filter(|(least, _)| took >= *least) {
            self.machines.values_mut().for_each(|slot| change(&mut slot.live));
        }
    }
}
