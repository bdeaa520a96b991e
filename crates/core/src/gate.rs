//! The gate of a resource, at which commits and snapshots take turns.
//!
//! A *cut* is all transactions that were decided before one moment. Commits and cuts get tickets in
//! the order in which they come. A cut's snapshot opens when the earlier commits have left, and
//! later commits wait until it has opened. So the snapshot holds exactly the commits of the cut.
//!
//! The caller keeps three rules:
//!
//! * All commits of a transaction enter their gates in one step, and a cut closes all its gates in
//!   one step. Then every gate has the transaction on the same side of the cut.
//! * A commit is sent only if it [may pass](Gate::may_pass), and leaves only when its end is known.
//! * A snapshot counts only if it was opened between [`Turn::Clear`] and [`Gate::open`].
//!
//! Nobody waits for a later ticket, so the gates cause no deadlock among themselves.

use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};

use crate::{id::RunId, transaction::Index};

/// A branch that is to commit.
pub type Key = (RunId, Index);

/// A place in the order of one gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(u64);

/// What a cut can do at a gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// Open its snapshot.
    Clear,
    /// Wait for earlier commits, which are under way.
    Wait,
    /// Give up, so that it holds nobody: a commit is [in doubt](Gate::in_doubt).
    Blocked,
}

/// The commits that a resource has not applied yet, and the cuts among them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Gate {
    /// How many cuts there were. Commits between two cuts share a ticket.
    closed: u64,
    commits: BTreeMap<Key, Commit>,
    /// How many of the commits are in doubt.
    doubts: usize,
    /// The earliest first, each with the number of commits that it waits for.
    cuts: Vec<(Ticket, usize)>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Commit {
    gid: Arc<str>,
    ticket: Ticket,
    is_in_doubt: bool,
}

impl Gate {
    /// Registers a commit. One that is tried again keeps its ticket.
    pub fn enter(&mut self, key: Key, gid: &Arc<str>) -> Ticket {
        let ticket = self.now();
        let new = || Commit { gid: Arc::clone(gid), ticket, is_in_doubt: false };
        self.commits.entry(key).or_insert_with(new).ticket
    }

    /// The ticket of a write that waits for the present cuts, but that no cut waits for.
    pub fn now(&self) -> Ticket {
        Ticket(self.closed)
    }

    /// The ticket of a commit that has entered and not left.
    pub fn ticket(&self, key: Key) -> Option<Ticket> {
        self.commits.get(&key).map(|commit| commit.ticket)
    }

    /// Whether a commit may be sent. Once true, it stays true.
    pub fn may_pass(&self, commit: Ticket) -> bool {
        self.cuts.first().is_none_or(|(cut, _)| commit <= *cut)
    }

    /// Notes that a commit has failed, so that it may take long. Does nothing if it is not here.
    pub fn doubt(&mut self, key: Key) {
        if let Some(commit) = self.commits.get_mut(&key).filter(|commit| !commit.is_in_doubt) {
            commit.is_in_doubt = true;
            self.doubts += 1;
        }
    }

    /// Doubts the commits that a cut has waited for in vain, so that the next cut does not hold
    /// writers for them again.
    pub fn doubt_before(&mut self, cut: Ticket) {
        for commit in self.commits.values_mut().filter(|commit| commit.ticket <= cut) {
            self.doubts += usize::from(!core::mem::replace(&mut commit.is_in_doubt, true));
        }
    }

    /// Removes a commit that is proved finished, or resolved. Returns whether it was here.
    pub fn leave(&mut self, key: Key) -> bool {
        let Some(commit) = self.commits.remove(&key) else { return false };
        self.doubts -= usize::from(commit.is_in_doubt);
        for (_, earlier) in self.cuts.iter_mut().filter(|(cut, _)| commit.ticket <= *cut) {
            *earlier -= 1;
        }
        true
    }

    /// Takes a cut: commits that enter from now on are held until [`Gate::open`].
    pub fn close(&mut self) -> Ticket {
        let cut = self.now();
        self.cuts.push((cut, self.commits.len()));
        self.closed += 1;
        cut
    }

    /// What a cut can do now. One that was opened already is blocked.
    pub fn turn(&self, cut: Ticket) -> Turn {
        match self.cuts.iter().find(|(ticket, _)| *ticket == cut) {
            Some((_, 0)) if self.doubts == 0 => Turn::Clear,
            Some(_) if self.doubts == 0 => Turn::Wait,
            _ => Turn::Blocked,
        }
    }

    /// Ends a cut here, because its snapshot is open or it has given up.
    pub fn open(&mut self, cut: Ticket) {
        self.cuts.retain(|(ticket, _)| *ticket != cut);
    }

    /// The gid of the oldest commit that is in doubt.
    pub fn in_doubt(&self) -> Option<&Arc<str>> {
        let commits = (self.doubts > 0).then(|| self.commits.values());
        commits?.find(|commit| commit.is_in_doubt).map(|commit| &commit.gid)
    }

    /// The commit of the oldest run, with its gid.
    pub fn oldest(&self) -> Option<(RunId, &Arc<str>)> {
        self.commits.first_key_value().map(|((run, _), commit)| (*run, &commit.gid))
    }
}
