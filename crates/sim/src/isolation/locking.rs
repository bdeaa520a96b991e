//! When serializable transactions take their resource locks, and when they release them.

use std::mem;

use handfast_core::{
    resource_locks::{Mode, ResourceLocks, Woken},
    transaction::{Decision, Index, Input},
    vote::Vote,
};

use super::{
    Mistake, Situation,
    database::{Op, Said},
    node::{Call, refusal},
    world::{DATABASES, Event, World},
};
use crate::sorted::SortedSet;

const WAIT_MS: u64 = 3_600;

/// The locks of transactions on databases.
#[derive(Default)]
pub(super) struct Locks {
    /// All owners use the first. The second is for a mistake.
    tables: [ResourceLocks<usize, usize>; 2],
    asked: SortedSet<usize>,
    granted: SortedSet<usize>,
    /// The prepares that wait for the grant.
    waiting: Vec<Call>,
    /// The branches that are to commit, and are not known to have.
    unapplied: SortedSet<(usize, Index)>,
}

impl World {
    /// The first prepare asks for all locks of its transaction, and every prepare waits for them.
    pub fn prepare(&mut self, call: Call) {
        let at = call.transaction;
        if !self.runs[at].is_serializable || self.breaks(Mistake::NoLocks) {
            return self.leave_node(call);
        }
        self.node.locks.waiting.push(call);
        if self.node.locks.asked.insert(at) {
            let wanted = (0..DATABASES).filter_map(|it| Some((it, self.mode(at, it)?)));
            let wanted: Vec<_> = wanted.collect();
            self.change_locks(at, |table| table.request(&at, wanted));
            if !self.node.locks.granted.contains(&at) {
                self.reach_if(true, Situation::LockWaits);
                self.after(WAIT_MS, Event::LockTimeout(at, call.epoch));
            }
        }
    }

    /// A lock is shared if row locks cover all that the transaction reads there.
    fn mode(&self, at: usize, database: usize) -> Option<Mode> {
        let here = self.runs[at].branches.iter().filter(|(it, _)| *it == database);
        let modes = here.map(|(_, op)| match op {
            Op::Update(_) | Op::Insert => Mode::Shared,
            Op::Select(_) if self.breaks(Mistake::SelectIsKeyed) => Mode::Shared,
            Op::Count | Op::CountAndInsert if self.breaks(Mistake::PredicateIsKeyed) => {
                Mode::Shared
            }
            _ => Mode::Exclusive,
        });
        if self.breaks(Mistake::OneKeyedSuffices) { modes.min() } else { modes.max() }
    }

    /// Sends the prepares whose locks are granted.
    pub fn pass_locks(&mut self) {
        for call in mem::take(&mut self.node.locks.waiting) {
            if !self.node.locks.granted.contains(&call.transaction) {
                self.node.locks.waiting.push(call);
                continue;
            }
            let database = self.database_of(call.transaction, call.key.1);
            let (holders, _) = self.table(call.transaction).counts(&database);
            self.reach_if(holders > 1, Situation::Shared);
            self.leave_node(call);
        }
    }

    pub fn stop_waiting(&mut self, at: usize) {
        if let Some(call) = self.node.locks.waiting.iter().find(|call| call.transaction == at) {
            let ((run, branch), vote) = (call.key, Vote::No(refusal("resource_locked")));
            self.node.locks.waiting.retain(|call| call.transaction != at);
            self.reach_if(true, Situation::LockRefused);
            self.turn(at, Input::Voted { run, branch, vote, tried: None });
        }
    }

    /// Keeps the lock of a branch until its commit is applied. After a restart that of any
    /// transaction is exclusive, because the log does not tell what it has read.
    pub fn keep_lock(&mut self, at: usize, branch: Index, is_recovered: bool) {
        let is_new = self.node.locks.unapplied.insert((at, branch));
        if is_new && is_recovered && !self.breaks(Mistake::RecoveryHoldsNothing) {
            let database = self.database_of(at, branch);
            self.table(at).restore(&at, database);
        }
    }

    pub fn runs_again(&mut self, at: usize) {
        self.reach_if(self.runs[at].is_serializable, Situation::Rerun);
        if self.breaks(Mistake::ReleasesAtRerun) {
            self.change_locks(at, |table| table.leave(&at));
        }
    }

    pub fn release_after_vote(&mut self, call: Call, said: Said) {
        let (at, database) = (call.transaction, self.database_of(call.transaction, call.key.1));
        let is_alone = self.runs[at].branches.iter().filter(|it| it.0 == database).count() == 1;
        if said == Said::ReadOnly && is_alone && self.breaks(Mistake::ReleasesAtVote) {
            self.change_locks(at, |table| table.release(&at, &database));
        }
    }

    pub fn release_after_commit(&mut self, call: Call, said: Said) {
        let (at, database) = (call.transaction, self.database_of(call.transaction, call.key.1));
        if said == Said::Finished {
            self.node.locks.unapplied.remove(&(at, call.key.1));
        }
        let mistake = match said {
            Said::Finished => Mistake::ReleasesAtFirst,
            _ => Mistake::ReleasesWhenFailed,
        };
        if self.breaks(mistake) {
            self.change_locks(at, |table| table.release(&at, &database));
        }
    }

    /// From the decision on, a transaction keeps only the locks of its unapplied commits.
    pub fn release_after_turn(&mut self, at: usize) {
        let known = self.runs[at].saved.known.as_ref();
        let Some(decision) = known.and_then(|known| known.decision.as_ref()) else { return };
        let commits = *decision == Decision::Commit;
        self.node.locks.waiting.retain(|call| call.transaction != at);
        if !commits && self.breaks(Mistake::AbortKeepsLocks) {
            return;
        }
        let unapplied = self.node.locks.unapplied.iter().filter(|(of, _)| *of == at);
        let kept: Vec<_> = unapplied.map(|(_, branch)| self.database_of(at, *branch)).collect();
        if !commits || kept.is_empty() || self.breaks(Mistake::ReleasesAtDecision) {
            return self.change_locks(at, |table| table.leave(&at));
        }
        for database in (0..DATABASES).filter(|it| !kept.contains(it)) {
            self.change_locks(at, |table| table.release(&at, &database));
        }
    }

    fn change_locks(
        &mut self,
        at: usize,
        change: impl FnOnce(&mut ResourceLocks<usize, usize>) -> Woken<usize>,
    ) {
        // Nobody asks twice, so nobody is deadlocked.
        let Woken { granted, .. } = change(self.table(at));
        self.node.locks.granted.extend(granted);
    }

    fn table(&mut self, at: usize) -> &mut ResourceLocks<usize, usize> {
        let owner = if self.breaks(Mistake::LocksOfOwner) { self.runs[at].owner } else { 0 };
        &mut self.node.locks.tables[owner]
    }
}
