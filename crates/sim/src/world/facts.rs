//! What an observer who hears everything knows about a transaction. Nobody in the world does.

use handfast_core::{
    id::RunId,
    protocol::paxos::{Proposal, Value},
};

use super::Branch;
use crate::{explore::Violation, sorted::SortedSet};

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Facts {
    /// Its runs, in the order in which they began.
    pub runs: Vec<RunId>,
    /// How often it was begun.
    pub begins: u8,
    /// How often somebody wanted it aborted.
    pub aborts: u8,
    /// The runs that were held when their caller committed them.
    pub asked: Vec<RunId>,
    /// The runs about which an inquiry was answered "abort".
    pub abort_answered: Vec<RunId>,
    pub told: Told,
    /// The first durable decision: on which run, and whether to commit.
    pub decided: Option<(RunId, bool)>,
    /// Paxos commit: what leaders proposed to acceptors.
    pub proposed: SortedSet<(RunId, Proposal)>,
    /// Paxos commit: what acceptors accepted, with their numbers.
    pub accepted: SortedSet<(RunId, Proposal, usize)>,
    /// Paxos commit: what a majority of acceptors accepted in one ballot.
    pub chosen: SortedSet<(RunId, Value)>,
    /// Two-phase message: its caller's local transaction committed, or can never commit.
    pub local: Option<bool>,
    /// What its branches at shards have returned with their votes: a value for each `get`.
    pub reads: SortedSet<(Branch, Vec<i64>)>,
    /// A rule that the driver of the coordinator saw broken.
    pub broken: Option<Violation>,
}

/// What callers were told.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Told {
    pub committed: bool,
    /// Committed, by callers who wait until every branch is.
    pub applied: bool,
    pub aborted: bool,
    pub mixed: bool,
}
