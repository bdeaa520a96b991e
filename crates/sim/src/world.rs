//! A world: nodes with the production machines over logs in memory, databases, the network between
//! them, their timers, their callers.
//!
//! A world lists what can happen next (`World::actions`) and does it (`World::act`). Doing is
//! deterministic: there is no clock, no thread and no chance. So a random check, an exhaustive
//! check and an experiment in virtual time all drive the code that runs in production, and differ
//! only in how they choose what happens.
//!
//! Nodes are shared until they change, so a copy of a world is cheap.

mod acceptors;
mod action;
mod database;
mod enabled;
mod facts;
mod key;
mod known;
mod memo;
mod network;
mod node;
mod people;
mod process;
mod prune;
mod reached;
mod release;
mod rename;
mod request;
mod search;
mod setup;
mod spec;
mod text;

use std::{cell::RefCell, rc::Rc};

use handfast_core::{
    protocol::SILENT_MAX,
    shard::Inquired,
    transaction::{Decision, Index, Input, Known},
    vote::{Ack, Reply, Vote},
};

pub use self::{
    action::{Action, Person, Step, Timer},
    database::State,
    process::Death,
    setup::{Branch, Budget, Cast, Patience, Place, Searches, Setup},
    spec::{BranchSpec, TransactionSpec},
};
pub(crate) use self::{
    database::Database,
    facts::Facts,
    key::NodeKey,
    memo::Memo,
    network::{Call, Message, Packet},
    node::{Change, Node, SHARD, Search},
    process::Process,
    rename::{Renamed, exchanges},
    setup::{run_number, transaction_of},
    spec::STEP_TRIES_MAX,
    text::refusal,
};
use crate::{
    coverage::{Coverage, Goal},
    mutants::Shard,
};

/// Everything that decides what can happen next.
#[derive(Clone)]
pub(crate) struct World {
    pub setup: Rc<Setup>,
    /// The coordinators, then the shards.
    pub nodes: Vec<Rc<Node>>,
    pub databases: Vec<Rc<Database>>,
    /// The messages under way.
    pub network: Vec<Packet>,
    /// The node that is cut off from all others.
    pub cut_off: Option<Place>,
    /// The faults that are left.
    pub left: Budget,
    /// By transaction. Nobody in the world knows this.
    pub facts: Rc<Vec<Facts>>,
    /// The branches of all runs, kept up to date by [`World::look_again`].
    states: Vec<(Branch, State)>,
    /// Turns that were taken before, if they are remembered.
    memo: Option<Rc<RefCell<Memo>>>,
    /// The situations that were reached since they were last taken.
    pub coverage: Coverage,
}

impl World {
    /// A world in which nothing has happened.
    pub fn new(setup: Rc<Setup>) -> Self {
        let coordinators = (0..setup.coordinators).map(Place::Coordinator);
        let nodes = coordinators.chain((0..setup.shards).map(Place::Shard));
        let nodes = nodes.map(|place| Rc::new(Node::new(&setup, place))).collect();
        let databases = (0..setup.databases).map(|_| Rc::default()).collect();
        let facts = Rc::new(vec![Facts::default(); setup.transactions.len()]);
        let (faults, memo) = ((setup.budget, None), setup.prunes.then(Rc::default));
        Self::of_parts(setup, nodes, databases, Vec::new(), faults, facts, memo)
    }

    pub fn of_parts(
        setup: Rc<Setup>,
        nodes: Vec<Rc<Node>>,
        databases: Vec<Rc<Database>>,
        network: Vec<Packet>,
        (left, cut_off): (Budget, Option<Place>),
        facts: Rc<Vec<Facts>>,
        memo: Option<Rc<RefCell<Memo>>>,
    ) -> Self {
        let (states, coverage) = (Vec::new(), Coverage::default());
        let all = Rc::clone(&facts);
        let mut world =
            Self { setup, nodes, databases, network, cut_off, left, facts, states, memo, coverage };
        all.iter().flat_map(|facts| &facts.runs).for_each(|run| world.watch(*run));
        world
    }

    /// Becomes a copy of another world, in the memory that it has already.
    pub fn copy_from(&mut self, other: &Self) {
        self.setup.clone_from(&other.setup);
        self.nodes.clone_from(&other.nodes);
        self.databases.clone_from(&other.databases);
        self.network.clone_from(&other.network);
        self.facts.clone_from(&other.facts);
        self.states.clone_from(&other.states);
        self.memo.clone_from(&other.memo);
        (self.cut_off, self.left, self.coverage) = (other.cut_off, other.left, other.coverage);
    }

    /// A node's index in [`World::nodes`]; `None` for a database.
    fn index(&self, place: Place) -> Option<usize> {
        match place {
            Place::Coordinator(number) => Some(number.into()),
            Place::Shard(number) => Some(usize::from(self.setup.coordinators + number)),
            Place::Database(_) => None,
        }
    }

    pub fn node(&self, place: Place) -> Option<&Node> {
        Some(&self.nodes[self.index(place)?])
    }

    pub fn coordinator(&self, number: u8) -> &Node {
        &self.nodes[usize::from(number)]
    }

    pub fn shard(&self, number: u8) -> &Process<Shard> {
        &self.nodes[usize::from(self.setup.coordinators + number)].shard
    }

    /// Whether a node is up. Databases always are: one that is down is one that no message reaches.
    pub fn is_up(&self, place: Place) -> bool {
        self.node(place).is_none_or(Node::is_up)
    }

    /// Whether a message between two places can arrive.
    pub fn is_reached(&self, from: Place, to: Place) -> bool {
        let cut = self.cut_off.is_some_and(|place| (place == from) != (place == to));
        self.is_up(to) && !cut
    }

    /// Whether a message can arrive.
    pub fn arrives(&self, packet: &Packet) -> bool {
        let (from, to) = packet.route(&self.setup);
        self.is_reached(from, to)
    }

    fn node_mut(&mut self, place: Place) -> &mut Node {
        let at = self.index(place).expect("databases are no nodes");
        Rc::make_mut(&mut self.nodes[at])
    }

    fn change(&mut self, place: Place, change: Change) {
        let Some(memo) = &self.memo else { return self.node_mut(place).change(change) };
        let at = self.index(place).expect("databases are no nodes");
        self.nodes[at] = memo.borrow_mut().change(&self.setup, &self.nodes[at], change);
    }

    fn facts_mut(&mut self, transaction: usize) -> &mut Facts {
        &mut Rc::make_mut(&mut self.facts)[transaction]
    }
}

/// What happens.
impl World {
    /// Does what can happen.
    pub fn act(&mut self, action: &Action) {
        match action {
            Action::Step(step) => self.step(step, None),
            Action::Torn(step, death) => {
                self.left.crashes -= 1;
                self.step(step, Some(*death));
            }
            Action::Delayed(step) => {
                self.left.delays -= 1;
                self.step(step, None);
            }
            Action::Crash(place) => {
                self.left.crashes -= 1;
                self.change(*place, Change::Crash);
                self.coverage.reach(Goal::Crash);
            }
            Action::Lose(packet) => self.lose(packet),
            Action::Drop(packet) => {
                self.left.drops -= 1;
                self.lose(packet);
            }
            Action::Duplicate(packet) => {
                self.left.duplicates -= 1;
                self.network.push(Rc::clone(packet));
            }
            Action::CutOff(place) => {
                self.left.cuts -= 1;
                self.cut_off = Some(*place);
            }
            Action::Heal => self.cut_off = None,
            Action::Meddle(branch, committed) => {
                self.left.meddles -= 1;
                self.end(*branch, State::Meddled { committed: *committed });
            }
            Action::SessionDies(branch) => self.end(*branch, State::Aborted),
            Action::Revive(branch) => {
                self.left.revivals -= 1;
                self.at_database(*branch, |database| database.revive(*branch));
            }
            Action::Collide(branch) => {
                self.left.collisions -= 1;
                self.voted(*branch, Vote::Lost(text::deadlock()), None);
            }
            Action::Break(branch) => {
                self.left.breaks -= 1;
                self.acked(*branch, Ack::Broken("broken".into()), None);
            }
        }
        self.look_again();
        self.note_choices();
        if self.setup.patience == Patience::All || self.setup.dead_for_good {
            // Either a restart takes longer than any message, or there is none.
            self.keep_packets(Self::arrives);
        }
        if self.setup.prunes {
            self.prune();
        }
    }

    fn keep_packets(&mut self, is_kept: impl Fn(&Self, &Packet) -> bool) {
        let mut network = std::mem::take(&mut self.network);
        network.retain(|packet| is_kept(self, packet));
        self.network = network;
    }

    fn step(&mut self, step: &Step, death: Option<Death>) {
        match step {
            Step::Deliver(packet, cast) => {
                if self.take(packet) {
                    self.deliver(packet, *cast, death);
                }
            }
            Step::Fire(place, timer) => {
                self.left.ballots -= u16::from(timer.leads());
                self.turn(*place, timer.clone().into(), death);
            }
            Step::Flush(place) => self.change(*place, Change::Flush),
            Step::Restart(place) => self.turn(*place, node::Event::Restart, death),
            Step::GiveUp(branch) => self.give_up(*branch, death),
            Step::Silence(branch) => {
                if self.setup.patience == Patience::Suspicion {
                    self.left.takeovers = self.left.takeovers.map(|left| left - 1);
                    for _ in 1..SILENT_MAX {
                        self.inquired(*branch, Inquired::Silent, None);
                    }
                }
                self.inquired(*branch, Inquired::Silent, death);
            }
            Step::Ask(transaction, person) => self.ask(*transaction, *person, death),
            Step::Search(coordinator) => self.search(*coordinator),
        }
    }

    /// Takes a message off the network; false if it is not there any more.
    fn take(&mut self, packet: &Packet) -> bool {
        // Usually it is the very same one, which is faster to find than an equal one.
        let network = &self.network;
        let same = network.iter().position(|other| Rc::ptr_eq(other, packet));
        let at = same.or_else(|| network.iter().position(|other| other == packet));
        at.map(|at| self.network.swap_remove(at)).is_some()
    }

    /// A message is lost. A coordinator that asked whether its caller committed notices that.
    fn lose(&mut self, packet: &Packet) {
        self.take(packet);
        let (Message::Ask(branch) | Message::AskedBack(branch, _)) = **packet else { return };
        if self.coordinator(branch.coordinator).is_up() {
            let reply = Reply::Unknown("no answer".into());
            self.coordinate(branch, Input::AskedBack { run: branch.run, reply }, None);
        }
    }

    fn end(&mut self, branch: Branch, state: State) {
        self.at_database(branch, |database| _ = database.end(branch, state, false));
    }

    /// The driver of a coordinator stops waiting for a branch's answer.
    fn give_up(&mut self, branch: Branch, death: Option<Death>) {
        if self.is_doing(branch) {
            self.answered(branch, Reply::Unknown("no answer".into()), death);
        } else if self.awaits_vote(branch) {
            self.voted(branch, Vote::Lost(text::refusal()), death);
        } else {
            self.acked(branch, Ack::Unknown("no answer".into()), death);
        }
    }
}

/// Whether a transaction is to commit; `None` if that is not decided.
pub(crate) fn commits(known: &Known) -> Option<bool> {
    known.decision.as_ref().map(|decision| *decision == Decision::Commit)
}

fn index_of(branch: usize) -> Index {
    Index::try_from(branch).expect("few branches")
}
