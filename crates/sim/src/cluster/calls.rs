//! What an owner does at resources: it claims them, calls them, and searches them for orphans.

use std::{collections::BTreeSet, mem, sync::Arc};

use handfast_core::{
    id::RunId,
    orphans::{Judged, Listed, Suspects},
    plan::Verb,
    transaction::{Decision, Effect, Input, Known, Saved},
};

use super::{
    Mistake, Situation,
    network::{Event, Network, Sender},
    resources::{Call, Order, RESOURCES, Returned, branch_of},
    rows::{Claim, Numbered, Part, Tables},
};
use crate::{sorted::SortedMap, world::Branch};

/// A call is given up after this time.
const CALL_MS: u64 = 600;
/// The time between two searches, and between two tries to claim a resource.
const ROUND_MS: u64 = 300;
/// A claim is renewed once in so many rounds, on average.
const RENEWAL_ROUNDS: usize = 12;

/// How far a search has come, see [`handfast_core::orphans`].
#[derive(Default)]
enum Search {
    #[default]
    None,
    /// It waits for the store.
    Suspects(Suspects<Branch>),
    /// It waits for the second list, with this id.
    Judged(u64, Judged<Branch, bool>),
}

/// What an answer is for.
enum Awaited {
    Claim,
    List,
    Branch(Arc<str>, Branch, Order),
}

pub struct Calls {
    node: usize,
    epoch: Numbered,
    /// The store at the take-over, with all earlier epochs.
    loaded: Tables,
    /// See [`Claim::progress`].
    pub progress: u32,
    /// Runs that were begun or loaded, and are not closed.
    pub active: SortedMap<RunId, Arc<str>>,
    is_claimed: [bool; RESOURCES],
    searches: [Search; RESOURCES],
    /// Each with its resource, and the time when it was sent.
    awaited: SortedMap<u64, (Awaited, usize, u64)>,
    first_round: Option<u64>,
    next_round: u64,
    /// For the owner: inputs of transactions.
    pub inputs: Vec<(Arc<str>, Input)>,
    /// For the owner: resources whose search needs a read.
    pub to_judge: Vec<usize>,
    /// For the owner: an epoch at a resource that it does not know. That of a branch has no id.
    pub strange: Option<Numbered>,
}

impl Calls {
    pub fn new(
        node: usize,
        epoch: Numbered,
        loaded: Tables,
        active: SortedMap<RunId, Arc<str>>,
    ) -> Self {
        Self {
            node,
            epoch,
            progress: loaded.rows(Part::Lease).last().number,
            loaded,
            active,
            is_claimed: [false; RESOURCES],
            searches: Default::default(),
            awaited: SortedMap::new(),
            first_round: None,
            next_round: 0,
            inputs: Vec::new(),
            to_judge: Vec::new(),
            strange: None,
        }
    }

    /// Whether each resource is claimed, or was given up for now.
    pub fn is_settled(&self, net: &Network) -> bool {
        (0..RESOURCES).all(|resource| self.may_call(resource, net))
            || self.first_round.is_some_and(|at| at + CALL_MS <= net.now)
    }

    fn may_call(&self, resource: usize, net: &Network) -> bool {
        self.is_claimed[resource] || net.makes(Mistake::CallsUnclaimed)
    }

    pub fn tick(&mut self, net: &mut Network) {
        let now = net.now;
        for (_, (awaited, ..)) in self.awaited.extract_if(|_, (.., at)| *at + CALL_MS <= now) {
            if let Awaited::Branch(gid, branch, order) = awaited {
                self.inputs.push((gid, order.input(branch, None)));
            }
        }
        if self.next_round > now {
            return;
        }
        self.first_round.get_or_insert(now);
        self.next_round = now + ROUND_MS;
        for resource in 0..RESOURCES {
            if !self.is_claimed[resource] || net.random.one_in(RENEWAL_ROUNDS) {
                self.claim(resource, None, net);
            }
            if self.may_call(resource, net) {
                self.send(resource, Call::List, Some(Awaited::List), net);
            }
        }
    }

    fn send(&mut self, to: usize, call: Call, awaited: Option<Awaited>, net: &mut Network) -> u64 {
        let from = Sender { node: self.node, id: net.id() };
        self.awaited.extend(awaited.map(|awaited| (from.id, (awaited, to, net.now))));
        if let Call::Branch(..) = call {
            if !self.may_call(to, net) {
                return from.id;
            }
            net.facts.called(to, self.epoch, &self.loaded);
        }
        net.send(Event::Resource(to, from, call));
        from.id
    }

    fn claim(&mut self, resource: usize, replaces: Option<Claim>, net: &mut Network) {
        let own = Claim { epoch: self.epoch, progress: self.progress };
        let call = Call::Claim { own, replaces };
        self.send(resource, call, Some(Awaited::Claim), net);
    }

    fn order(&mut self, branch: Branch, order: Order, gid: Option<Arc<str>>, net: &mut Network) {
        let call = Call::Branch(branch, order, self.epoch.number);
        let awaited = gid.map(|gid| Awaited::Branch(gid, branch, order));
        self.send(branch.index.into(), call, awaited, net);
    }

    pub fn carry_out(&mut self, gid: Arc<str>, effect: Effect, net: &mut Network) {
        let (run, index, order) = match effect {
            Effect::Prepare { run, branch, .. } => (run, branch, Order::Prepare),
            Effect::Commit { run, branch, .. } => (run, branch, Order::Commit),
            Effect::Abort { run, branch, .. } => (run, branch, Order::Abort),
            Effect::Call { run, branch, verb: Verb::Do, .. } => (run, branch, Order::Do),
            Effect::Call { run, branch, .. } => (run, branch, Order::Undo),
            Effect::Close { run } => return drop(self.active.remove(&run)),
            // Calls have left already, and the invariants say more than an alarm.
            Effect::Recall { .. } | Effect::Alarm { .. } | Effect::Rerun { .. } => return,
            other => unreachable!("no transaction of this model asks for {other:?}"),
        };
        self.order(branch_of(run, index), order, Some(gid), net);
    }

    /// Only with [`Mistake::RollsBackUnknown`].
    pub fn roll_back_all(&mut self, net: &mut Network) {
        for run in mem::take(&mut self.active).into_keys() {
            for index in 0..RESOURCES as u8 {
                self.order(branch_of(run, index), Order::Abort, None, net);
            }
        }
    }

    pub fn returned(&mut self, id: u64, returned: Returned, net: &mut Network) {
        let Some((awaited, resource, _)) = self.awaited.remove(&id) else { return };
        match (awaited, returned) {
            (Awaited::Claim, Returned::Claim(held)) => self.claimed(resource, held, net),
            (Awaited::List, Returned::List(prepared)) => self.listed(resource, id, &prepared, net),
            (Awaited::Branch(gid, branch, order), Returned::State(state)) => {
                self.inputs.push((gid, order.input(branch, Some(state))));
            }
            _ => unreachable!("an answer fits its call"),
        }
    }

    fn claimed(&mut self, resource: usize, held: Claim, net: &mut Network) {
        self.is_claimed[resource] = held.epoch == self.epoch;
        if self.is_claimed[resource] {
            return;
        }
        let is_known = self.loaded.knows(held)
            || net.makes(Mistake::ClaimByEpoch) && self.loaded.epochs.contains(&held.epoch)
            || net.makes(Mistake::ClaimByNumber) && held.epoch.number == self.epoch.number
            || net.makes(Mistake::LaterIsReplaced) && held.epoch.number > self.epoch.number;
        if is_known {
            self.claim(resource, Some(held), net);
        } else {
            self.strange = Some(held.epoch);
        }
    }

    fn listed(&mut self, resource: usize, id: u64, prepared: &BTreeSet<Branch>, net: &mut Network) {
        match mem::take(&mut self.searches[resource]) {
            Search::Judged(second, judged) if second == id => {
                for (branch, commits) in judged.orphans(prepared) {
                    net.note(Some(self.node), Situation::Orphan);
                    let order = if commits == Some(true) { Order::Commit } else { Order::Abort };
                    self.order(branch, order, None, net);
                }
            }
            // The read must begin after the look at the active runs, so it serves no later list.
            waiting @ Search::Suspects(_) => self.searches[resource] = waiting,
            _ => self.suspect(resource, prepared, net),
        }
    }

    fn suspect(&mut self, resource: usize, prepared: &BTreeSet<Branch>, net: &Network) {
        let epoch = if net.makes(Mistake::JudgesLater) { u32::MAX } else { self.epoch.number };
        let listed = Listed::new(prepared.iter().map(|branch| (*branch, branch.run)));
        let last = RunId { epoch, number: u64::MAX };
        let suspects = listed.suspects(last, |run| self.active.contains_key(&run));
        if let Some(later) = suspects.later() {
            self.strange = Some(Numbered { number: later.run.epoch, id: 0 });
        } else if !suspects.is_empty() {
            self.searches[resource] = Search::Suspects(suspects);
            self.to_judge.push(resource);
        }
    }

    /// The store has told what is recorded of the suspects.
    pub fn judge(&mut self, resource: usize, tables: &Tables, net: &mut Network) {
        let Search::Suspects(suspects) = mem::take(&mut self.searches[resource]) else { return };
        let runs = suspects.runs().into_iter();
        let recorded = runs.filter_map(|run| Some((run, commits(tables, run)?))).collect();
        let second = self.send(resource, Call::List, Some(Awaited::List), net);
        self.searches[resource] = Search::Judged(second, suspects.judge(&recorded));
    }
}

/// If a run is recorded: whether it commits, if that is decided.
fn commits(tables: &Tables, run: RunId) -> Option<Option<bool>> {
    let mark = Some(Known::mark(run));
    let stream = tables.rows(Part::Transactions).streams.values().find(|one| one.mark == mark)?;
    let mut saved = Saved::default();
    for entry in &stream.entries {
        saved.apply(&serde_json::from_str(&entry.body).expect("the model damages no record"));
    }
    Some(saved.known?.decision.map(|decision| decision == Decision::Commit))
}
