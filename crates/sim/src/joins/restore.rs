//! A backup and a restore: the node's rules for a held transaction, as in
//! node-coordinator/src/recovery/lost/held.rs, and the operator of docs/how-to/recover.md.

use handfast_core::{
    machine::{Machine, Output},
    transaction::{Answer, Command, Decision, Input, Known, Saved, Transaction},
};

use super::{
    Check, Mistake, State,
    books::{BranchKey, Work},
    node::REQUEST,
};

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Backup {
    NotTaken,
    Taken(Box<Saved>),
    Restored {
        /// What the operator finds out by looking: the caller was told `committed`, or a branch
        /// has taken effect.
        has_committed: bool,
    },
}

/// An action of the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Takes the backup.
    BackUp,
    /// Stops the node for good, and starts one from the backup.
    Restore,
    /// `tx retry`.
    Retry,
    /// `tx abort`.
    Abort,
    /// `tx resolve` with `--anyway`: declares that the transaction has committed.
    DeclareCommit,
    /// `loss end`: commits or rolls back the prepared branches from the lost period.
    EndPrepared,
    /// Sends the deliveries of a commit in the lost period that the log lacks.
    SendByHand,
}

impl Check {
    pub(super) fn operations(&self, state: &State) -> Vec<Operation> {
        let has_committed = match state.backup {
            Backup::NotTaken => {
                return Vec::from_iter(self.case.restores.then_some(Operation::BackUp));
            }
            Backup::Taken(_) => return vec![Operation::Restore],
            Backup::Restored { has_committed } => has_committed,
        };
        let (known, is_held) = (state.node.saved.known.as_ref(), state.node.is_held);
        let is_open = is_held && known.is_some_and(Known::takes_branches);
        let is_lost = known.is_none_or(|known| known.run.epoch > 0);
        let has_commit = known.is_some_and(|known| known.decision == Some(Decision::Commit));
        // Otherwise the prepared branches must be committed first.
        let may_retry = !has_committed || is_open || has_commit || state.has_marks();
        let has_prepared = state.books.with(Work::Prepared).any(|branch| branch.epoch == 0);
        let possible = [
            (Operation::Retry, is_held && may_retry),
            (Operation::Abort, is_open && !has_committed),
            (Operation::DeclareCommit, is_open && has_committed),
            (Operation::EndPrepared, has_prepared && (is_lost || is_held && has_committed)),
            (Operation::SendByHand, state.unsent().next().is_some()),
        ];
        possible.into_iter().filter(|(_, is_possible)| *is_possible).map(|(it, _)| it).collect()
    }

    pub(super) fn operate(&self, state: &mut State, operation: Operation) {
        match operation {
            Operation::BackUp => {
                state.node.durable = state.node.saved.clone();
                state.backup = Backup::Taken(state.node.saved.clone().into());
            }
            Operation::Restore => self.restore(state),
            Operation::Retry => self.retry(state),
            Operation::Abort => _ = self.command(state, Command::Abort),
            Operation::DeclareCommit => {
                self.reach_if(!state.has_marks(), "a commit without a mark is declared");
                self.recover_commit(state);
            }
            Operation::EndPrepared => {
                let commits = state.backup == Backup::Restored { has_committed: true };
                let prepared = state.books.with(Work::Prepared).filter(|branch| branch.epoch == 0);
                for branch in Vec::from_iter(prepared) {
                    match commits {
                        true => _ = state.books.commit(branch),
                        false => state.books.roll_back(branch),
                    }
                }
            }
            Operation::SendByHand => {
                for branch in Vec::from_iter(state.unsent()) {
                    state.books.commit(branch);
                }
            }
        }
    }

    fn restore(&self, state: &mut State) {
        let has_committed = state.caller.told == Some(true) || state.books.done().next().is_some();
        let restored = Backup::Restored { has_committed };
        let Backup::Taken(saved) = std::mem::replace(&mut state.backup, restored) else { return };
        let node = &mut state.node;
        (node.is_held, node.durable, node.epoch) = (Transaction::is_open(&saved), *saved, 1);
        self.restart(state);
    }

    /// Sends `:commit` or `:abort`. Returns the answer, if there is one.
    pub(super) fn command(&self, state: &mut State, command: Command) -> Option<Answer> {
        if let Some(known) = state.held_undecided() {
            let commits_open = command.is_commit() && known.takes_branches();
            if state.has_marks() || commits_open && !self.is_wrong(Mistake::RestoredBlockCommits) {
                self.reach_if(commits_open, "the commit of a restored block is withheld");
                return None;
            }
            state.node.is_held = !commits_open;
        }
        self.step(state, Input::Command { request: REQUEST, command, reason: String::new() })
    }

    fn retry(&self, state: &mut State) {
        match state.held_undecided() {
            Some(_) if state.has_marks() => {
                self.reach_if(true, "a mark proves a lost commit");
                self.recover_commit(state);
            }
            Some(known) if known.takes_branches() => {
                state.node.is_held = !self.is_wrong(Mistake::RestoredBlockContinues);
            }
            _ => state.node.is_held = false,
        }
    }

    /// Commits the prepared branches that the log lacks, and records the commit again.
    fn recover_commit(&self, state: &mut State) {
        let logged = Vec::from_iter(state.node.branches());
        let added = state.books.with(Work::Prepared).filter(|branch| !logged.contains(branch));
        for branch in Vec::from_iter(added) {
            state.books.commit(branch);
        }
        let marked = state.books.with(Work::Committed).filter(|branch| logged.contains(branch));
        let committed = Vec::from_iter(marked.map(|branch| branch.index));
        let (node, mut out) = (&mut state.node, Output::new());
        Transaction::recover_commit(&node.saved, &mut node.live, (&committed, ""), &mut out);
        // The calls of an abort were held back.
        node.calls.clear();
        node.is_held = false;
        self.take(node, out);
    }
}

impl State {
    /// The deliveries of a commit in the lost period that the log lacks, and nobody has sent.
    pub(super) fn unsent(&self) -> impl Iterator<Item = BranchKey> {
        let has_committed = self.backup == Backup::Restored { has_committed: true };
        self.books.with(Work::Promised).filter(move |branch| {
            has_committed && branch.epoch == 0 && self.node.branches().all(|it| it != *branch)
        })
    }

    fn has_marks(&self) -> bool {
        self.books.with(Work::Committed).next().is_some()
    }

    /// The transaction, if it is held, and may have committed without the log's knowledge.
    fn held_undecided(&self) -> Option<&Known> {
        let known = self.node.saved.known.as_ref().filter(|_| self.node.is_held);
        known.filter(|known| !known.finished && known.decision != Some(Decision::Commit))
    }
}
