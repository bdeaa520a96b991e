//! Symmetry: worlds in which equal branches have exchanged their indices. Each has the votes, the
//! messages and the participant of another, and everything happens there as it does here.

use std::rc::Rc;

use handfast_core::{
    orphans::Listed,
    transaction::{Index, KnownBranch, Live, Saved, Timer as TransactionTimer},
};

use super::{
    Branch, Database, Message, Packet, Place, Search, Setup, Timer, TransactionSpec, key::NodeKey,
};

/// For each branch of a transaction, by its index, the index that it gets.
pub(crate) type Names = [Index];

/// All ways to exchange equal branches. The first exchanges none.
///
/// Branches are equal if each is alone at a database of its own, does the same after the same
/// predecessors, and the coordinator's log decides: otherwise some are acceptors, or lead before
/// others. And of the messages of a dying node, none must leave before another.
pub(crate) fn exchanges(setup: &Setup) -> Vec<Vec<Index>> {
    let is_plain = |spec: &TransactionSpec| {
        let places = (0..setup.databases).map(Place::Database);
        let is_placed = spec.branches.iter().map(|branch| branch.at).eq(places);
        is_placed && spec.decide.is_none() && !spec.asks
    };
    // After a collision the branches run one after the other, in the order of their places.
    let is_at_once = setup.budget.collisions == 0;
    let is_unordered = is_at_once && (setup.torn_max.is_none() || setup.any_left);
    if !is_unordered || !setup.transactions.iter().all(is_plain) {
        return vec![(0..setup.databases).collect()];
    }
    let mut all = vec![Vec::new()];
    for _ in 0..setup.databases {
        let longer = |names: &Vec<Index>| {
            let names = names.clone();
            let free = (0..setup.databases).filter(|index| !names.contains(index));
            free.map(|index| [&names[..], &[index]].concat()).collect::<Vec<_>>()
        };
        all = all.iter().flat_map(longer).collect();
    }
    all.retain(|names| setup.transactions.iter().all(|spec| are_equal(spec, names)));
    all
}

/// Whether each branch does the same, after the same predecessors, as the one whose index it gets.
fn are_equal(spec: &TransactionSpec, names: &Names) -> bool {
    let mut branches = spec.branches.iter().zip(names);
    branches.all(|(branch, to)| {
        let mut after: Vec<_> = branch.after.iter().map(|at| names[usize::from(*at)]).collect();
        after.sort_unstable();
        let other = &spec.branches[usize::from(*to)];
        branch.kind == other.kind && after == other.after
    })
}

/// Something that names branches by their index.
pub(crate) trait Renamed {
    /// The same with other names.
    fn renamed(&self, names: &Names) -> Self;
}

/// Moves the value of each branch to its new index.
fn moved<T: Clone>(all: &[T], names: &Names) -> Vec<T> {
    let mut moved = all.to_vec();
    for (one, to) in all.iter().zip(names) {
        moved[usize::from(*to)] = one.clone();
    }
    moved
}

impl Renamed for Branch {
    fn renamed(&self, names: &Names) -> Self {
        Self { index: names[usize::from(self.index)], ..*self }
    }
}

impl Renamed for Packet {
    fn renamed(&self, names: &Names) -> Self {
        let mut message = (**self).clone();
        match &mut message {
            Message::Call(branch, _)
            | Message::Vote(branch, _)
            | Message::Reply(branch, _)
            | Message::Ack(branch, _)
            | Message::Inquiry(branch)
            | Message::Answer(branch, _) => *branch = branch.renamed(names),
            // These are about a whole transaction.
            Message::Ask(_) | Message::AskedBack(..) | Message::Peer(..) => {}
        }
        Rc::new(message)
    }
}

impl Renamed for Database {
    fn renamed(&self, names: &Names) -> Self {
        Self { branches: self.branches.iter().map(|(of, at)| (of.renamed(names), *at)).collect() }
    }
}

impl Renamed for Search {
    fn renamed(&self, names: &Names) -> Self {
        match self {
            Self::None => Self::None,
            Self::Listed(listed) => {
                Self::Listed(Listed::new(listed.iter().map(|(of, run)| (of.renamed(names), run))))
            }
            Self::Judged(judged) => {
                let renamed = judged.iter().map(|(of, end)| (of.renamed(names), end.copied()));
                Self::Judged(renamed.collect())
            }
        }
    }
}

impl Renamed for Saved {
    fn renamed(&self, names: &Names) -> Self {
        let mut saved = self.clone();
        if let Some(known) = &mut saved.known {
            let before = moved(&known.branches, names);
            for (branch, before) in known.branches.iter_mut().zip(before) {
                // The branch's own name and its resource belong to the index.
                let (name, resource) = (branch.name.clone(), branch.resource.clone());
                *branch = KnownBranch { name, resource, ..before };
            }
        }
        saved
    }
}

impl Renamed for Live {
    fn renamed(&self, names: &Names) -> Self {
        let mut live = self.clone();
        live.progress = moved(&live.progress, names);
        if let Some(voting) = &mut live.voting {
            let before = moved(&voting.branches, names);
            for (voter, before) in voting.branches.iter_mut().zip(before) {
                voter.vote = before.vote;
            }
        }
        live
    }
}

impl Renamed for Timer {
    fn renamed(&self, names: &Names) -> Self {
        match self {
            Self::Transaction(transaction, TransactionTimer::Retry(run, branch)) => {
                let branch = names[usize::from(*branch)];
                Self::Transaction(*transaction, TransactionTimer::Retry(*run, branch))
            }
            other => other.clone(),
        }
    }
}

impl Renamed for NodeKey {
    fn renamed(&self, names: &Names) -> Self {
        let mut key = self.clone();
        key.timers = self.timers.iter().map(|timer| timer.renamed(names)).collect();
        key.search = self.search.renamed(names);
        key.durable.iter_mut().for_each(|(_, saved)| *saved = saved.renamed(names));
        for (_, saved, live) in &mut key.in_memory {
            (*saved, *live) = (saved.renamed(names), live.renamed(names));
        }
        key
    }
}
