//! A resource: a database or service that keeps the newest epoch. It refuses no call for being
//! late.

use std::collections::BTreeSet;

use handfast_core::{
    id::RunId,
    transaction::{Index, Input},
    vote::{Ack, Proof, Reply, Vote},
};

use super::{
    Situation,
    network::{Event, Network, Sender, ToNode},
    rows::Claim,
};
use crate::world::{Branch, Cast, Database, State, refusal};

/// Each transaction has one branch at each resource, with the resource's index.
pub const RESOURCES: usize = 2;

pub fn branch_of(run: RunId, index: Index) -> Branch {
    Branch { coordinator: 0, run, index }
}

pub enum Call {
    /// Renews the caller's claim, or replaces the one that it saw.
    Claim {
        own: Claim,
        replaces: Option<Claim>,
    },
    List,
    /// With the caller's epoch, which only the invariants look at.
    Branch(Branch, Order, u32),
}

#[derive(Clone, Copy)]
pub enum Order {
    Prepare,
    Commit,
    Abort,
    Do,
    Undo,
}

pub enum Returned {
    Claim(Claim),
    /// The prepared branches.
    List(BTreeSet<Branch>),
    State(State),
}

impl Order {
    /// What a transaction is told: its branch is in this state, or there was no answer.
    pub fn input(self, branch: Branch, state: Option<State>) -> Input {
        let (Branch { run, index: branch, .. }, took_ms) = (branch, 0);
        let voted = |vote| Input::Voted { run, branch, vote, tried: None };
        let answered = |reply| Input::Answered { run, branch, reply, took_ms };
        let acked = |ack| Input::Acked { run, branch, ack, took_ms };
        match (self, state) {
            (Self::Prepare, None) => voted(Vote::Lost(refusal())),
            (Self::Prepare, Some(State::Prepared)) => voted(Vote::Yes(Proof::default())),
            (Self::Prepare, Some(_)) => voted(Vote::No(refusal())),
            (Self::Do, None) => answered(Reply::Unknown(String::new())),
            (Self::Do, Some(State::Done)) => answered(Reply::Done(Proof::default())),
            (Self::Do, Some(_)) => answered(Reply::Refused(refusal())),
            (_, None) => acked(Ack::Unknown(String::new())),
            (_, Some(_)) => acked(Ack::Finished),
        }
    }
}

#[derive(Default)]
pub struct Resource {
    claim: Claim,
    database: Database,
    prepared: BTreeSet<Branch>,
}

impl Resource {
    pub fn handle(&mut self, index: usize, from: Sender, call: Call, net: &mut Network) {
        let returned = match call {
            Call::Claim { own, replaces } => {
                let renews = self.claim.epoch == own.epoch && self.claim.progress < own.progress;
                if renews || Some(self.claim) == replaces {
                    net.facts.claimed(index, self.claim, own, net.now);
                    self.claim = own;
                }
                Returned::Claim(self.claim)
            }
            Call::List => Returned::List(self.prepared.clone()),
            Call::Branch(branch, order, epoch) => {
                if epoch < self.claim.epoch.number {
                    net.note(Some(from.node), Situation::LateCall);
                }
                let state = self.obey(branch, order, net);
                net.facts.reached(branch, state);
                Returned::State(state)
            }
        };
        net.send(Event::Node(from.node, ToNode::Returned(from.id, returned)));
    }

    fn obey(&mut self, branch: Branch, order: Order, net: &mut Network) -> State {
        let cast = if net.random.one_in(12) { Cast::No } else { Cast::Yes };
        match order {
            Order::Prepare => _ = self.database.prepare(branch, cast, false),
            // A database does not remember the rollback of a branch that has not come yet.
            Order::Commit => _ = self.database.end(branch, State::Committed, false),
            Order::Abort => _ = self.database.end(branch, State::RolledBack, false),
            Order::Do => _ = self.database.act(branch, cast),
            Order::Undo => self.database.undo(branch, true),
        }
        let state = self.database.state(branch);
        match state {
            State::Prepared => self.prepared.insert(branch),
            _ => self.prepared.remove(&branch),
        };
        state
    }
}
