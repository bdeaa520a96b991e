//! What the acceptors of Paxos commit have chosen, seen from outside. Nobody in the world sees it.

use std::rc::Rc;

use handfast_core::{id::RunId, protocol::paxos::Proposal};

use super::{Branch, Place, SHARD, World};

impl World {
    /// Notes what a majority of acceptors has accepted in one ballot.
    pub(super) fn note_choices(&mut self) {
        let setup = Rc::clone(&self.setup);
        for (transaction, spec) in setup.transactions.iter().enumerate() {
            let runs = if spec.has_acceptors() { self.facts[transaction].runs.len() } else { 0 };
            for run in 0..runs {
                let run = self.facts[transaction].runs[run];
                for acceptor in 0..=spec.acceptors.len() {
                    self.note_accepted(transaction, run, acceptor);
                }
            }
        }
    }

    fn note_accepted(&mut self, transaction: usize, run: RunId, acceptor: usize) {
        let Some(proposal) = self.accepted(run, acceptor) else { return };
        if self.facts[transaction].accepted.contains(&(run, proposal, acceptor)) {
            return;
        }
        let acceptors = self.setup.transactions[transaction].acceptors.len() + 1;
        let facts = self.facts_mut(transaction);
        facts.accepted.insert((run, proposal, acceptor));
        // Not at the same time: an acceptor that has gone on to a higher ballot has accepted too.
        let equal = facts.accepted.iter().filter(|(of, other, _)| (*of, *other) == (run, proposal));
        if equal.count() > acceptors / 2 {
            facts.chosen.insert((run, proposal.value));
        }
    }

    /// What an acceptor has accepted durably.
    fn accepted(&self, run: RunId, acceptor: usize) -> Option<Proposal> {
        let spec = self.setup.spec(run);
        let place = match acceptor.checked_sub(1) {
            Some(shard) => spec.acceptors[shard],
            None => Place::Coordinator(spec.coordinator),
        };
        let Place::Shard(shard) = place else { return self.durable_run(run)?.acceptor.accepted };
        let first = Branch { coordinator: spec.coordinator, run, index: 0 };
        let acceptors = &self.shard(shard).durable(SHARD)?.acceptors;
        acceptors.get(&self.setup.id(first))?.accepted
    }
}
