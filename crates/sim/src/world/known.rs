//! What the coordinators know, and the states of the branches.

use std::rc::Rc;

use handfast_core::{
    id::RunId,
    shard,
    transaction::{Activity, Known, Live, Saved},
};

use super::{Branch, Database, Node, Place, SHARD, State, World, index_of, transaction_of};

/// What coordinators know.
impl World {
    fn coordinator_of(&self, transaction: usize) -> &Node {
        self.coordinator(self.setup.transactions[transaction].coordinator)
    }

    /// What is recorded of a transaction, durably or not.
    pub fn known(&self, transaction: usize) -> Option<&Known> {
        self.coordinator_of(transaction).known(&self.setup.gids[transaction])
    }

    /// What a crash would leave of that.
    pub fn durably_known(&self, transaction: usize) -> Option<&Known> {
        let machines = &self.coordinator_of(transaction).transactions;
        machines.durable(&self.setup.gids[transaction])?.known.as_ref()
    }

    /// What is recorded of a transaction, if it is about this run.
    pub fn known_run(&self, run: RunId) -> Option<&Known> {
        self.known(transaction_of(run)).filter(|known| known.run == run)
    }

    /// What a crash would leave of that.
    pub fn durable_run(&self, run: RunId) -> Option<&Known> {
        self.durably_known(transaction_of(run)).filter(|known| known.run == run)
    }

    /// A transaction's machine, if it is in memory.
    pub fn machine(&self, transaction: usize) -> Option<(&Saved, &Live)> {
        self.coordinator_of(transaction).transactions.machine(&self.setup.gids[transaction])
    }

    pub fn live(&self, transaction: usize) -> Option<&Live> {
        self.machine(transaction).map(|(_, live)| live)
    }

    /// Whether a run waits for votes.
    pub fn is_voting(&self, run: RunId) -> bool {
        let voting = self.live(transaction_of(run)).and_then(|live| live.voting.as_ref());
        voting.is_some_and(|voting| voting.run == run)
    }

    pub fn awaits_vote(&self, branch: Branch) -> bool {
        self.live(branch.transaction()).is_some_and(|live| awaits_vote(live, branch))
    }

    /// Whether the coordinator waits for the do of a step.
    pub fn is_doing(&self, branch: Branch) -> bool {
        self.live(branch.transaction()).is_some_and(|live| {
            live.voting.as_ref().is_none_or(|voting| voting.run == branch.run)
                && live.activity(branch.index) == Activity::Doing
        })
    }

    /// What is under way for a branch of a recorded run.
    pub fn activity(&self, branch: Branch) -> Activity {
        match self.machine(branch.transaction()) {
            Some((Saved { known: Some(known) }, live)) if known.run == branch.run => {
                live.activity(branch.index)
            }
            _ => Activity::Idle,
        }
    }
}

/// The states of the branches.
impl World {
    /// How each branch of every run is at its participant.
    pub fn states(&self) -> &[(Branch, State)] {
        &self.states
    }

    /// Every branch of every run.
    pub fn branches(&self) -> impl Iterator<Item = Branch> {
        self.states.iter().map(|(branch, _)| *branch)
    }

    pub fn state(&self, branch: Branch) -> State {
        let states = self.states_of(branch.run);
        states.get(usize::from(branch.index)).map_or(State::Fresh, |(_, state)| *state)
    }

    /// The branches of a run and their states; none if it was not begun.
    pub fn states_of(&self, run: RunId) -> &[(Branch, State)] {
        let first = self.states.iter().position(|(branch, _)| branch.run == run);
        let count = self.setup.spec(run).branches.len();
        first.map_or(&[], |first| &self.states[first..first + count])
    }

    /// The branches of a run, begun or not.
    pub fn branches_of(&self, run: RunId) -> impl Iterator<Item = Branch> + use<> {
        let (coordinator, count) =
            (self.setup.spec(run).coordinator, self.setup.spec(run).branches.len());
        (0..count).map(move |index| Branch { coordinator, run, index: index_of(index) })
    }

    /// Adds the branches of a run that begins.
    pub(super) fn watch(&mut self, run: RunId) {
        if self.states_of(run).is_empty() {
            for branch in self.branches_of(run) {
                self.states.push((branch, self.look_up(branch)));
            }
        }
    }

    /// A branch's state, as its participant has it.
    fn look_up(&self, branch: Branch) -> State {
        let number = match self.setup.branch(branch).at {
            Place::Database(number) => return self.databases[usize::from(number)].state(branch),
            Place::Shard(number) | Place::Coordinator(number) => number,
        };
        let Some(saved) = self.shard(number).saved(SHARD) else { return State::Fresh };
        let id = self.setup.id(branch);
        match saved.finished.end(&id) {
            Some(shard::End::Committed) => State::Committed,
            Some(shard::End::Aborted) => State::Aborted,
            None if saved.prepared.contains_key(&id) => State::Prepared,
            None => State::Fresh,
        }
    }

    /// Looks up all branches again.
    pub(super) fn look_again(&mut self) {
        for at in 0..self.states.len() {
            self.states[at].1 = self.look_up(self.states[at].0);
        }
    }

    /// A database does something with a branch. Nothing happens if the branch is at a shard.
    pub(super) fn at_database(&mut self, branch: Branch, act: impl FnOnce(&mut Database)) {
        let Place::Database(number) = self.setup.branch(branch).at else { return };
        act(Rc::make_mut(&mut self.databases[usize::from(number)]));
    }
}

pub(super) fn awaits_vote(live: &Live, branch: Branch) -> bool {
    let voting = live.voting.as_ref().filter(|voting| voting.run == branch.run);
    let Some(voting) = voting else { return false };
    // With a plan, or in order, only those whose turn has come are asked.
    let is_asked = || {
        let progress = live.progress.get(usize::from(branch.index));
        progress.is_some_and(|progress| progress.is_begun)
    };
    let is_awaited = voting.vote(branch.index).is_none() && !voting.is_taken_back();
    is_awaited && (voting.is_at_once() || is_asked())
}

/// Whether a run is rolled back, to be run again.
pub(super) fn is_taken_back(live: &Live, run: RunId) -> bool {
    live.voting.as_ref().is_some_and(|voting| voting.run == run && voting.is_taken_back())
}
