//! Runs that wait and choose: one transaction, its services, a clock, and those who send signals.
//!
//! The production machine runs over a log that loses what was not synced. Signals, replies,
//! cancellations and aborts come at any moment and any number of times. The invariants judge by
//! what the machine calls and answers, and by what the services have done.
//!
//! Each item of a branch has a service of its own. Their numbers follow those of the branches.

mod choices;
mod driver;
mod invariants;
mod items;
mod jobs;
mod node;
mod operator;
mod part;
mod service;
mod walk;

use std::cell::RefCell;

use handfast_core::transaction::{Index, ItemIndex, Timer, Transaction};

pub use self::{
    choices::ORDER_NAMES,
    invariants::NAMES,
    part::{Does, List, Part, Timeout},
    walk::{walk, walk_jobs, walk_order},
};
use self::{
    invariants::Seen,
    node::Nodes,
    service::{Op, Said, Service},
};
use crate::{
    explore::{Model, Violation},
    mutants::Functions,
    sorted::SortedSet,
    world::Budget,
};

/// The length of every wait, and of a step of the clock, in ms.
pub const TICK_MS: u64 = 60_000;

/// A transaction, and what may go wrong.
#[derive(Clone)]
pub struct Case {
    /// Its branches.
    pub branches: Vec<Part>,
    /// Whether it has a deadline, one step of the clock after its beginning.
    pub deadline: bool,
    /// `crashes` of the node, crashes between two records of a turn (`cuts`), `drops` of calls or
    /// their answers, answers for items that make no sense (`breaks`), timers that an operator
    /// moves (`delays`), and an operator's retries and commands with `anyway` (`meddles`).
    pub budget: Budget,
    /// The functions of the machine.
    pub machine: &'static Functions<Transaction>,
}

/// A case, as a model.
pub struct Check {
    case: Case,
    /// The branch and the item of each service that follows those of the branches.
    items: Vec<(Index, ItemIndex)>,
    nodes: RefCell<Nodes>,
    reached: RefCell<SortedSet<&'static str>>,
}

/// Everything that decides what can happen next.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct State {
    /// The number of the node's state.
    node: usize,
    /// The armed timers, each with the time from which on it may fire.
    timers: SortedSet<(Timer, u64)>,
    /// The branches whose verdict the machine waits for.
    checks: SortedSet<Index>,
    services: Vec<Service>,
    seen: Vec<Seen>,
    now_ms: u64,
    left: Budget,
    /// The node dies in the next turn that has more records, after writing so many.
    tear: Option<u8>,
    /// What was wrong about the last action.
    broken: Option<Violation>,
}

/// What the condition of a branch gives. It is the same each time, as its outputs are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Truth {
    /// The branch runs.
    Holds,
    /// Its `if` is false.
    Skips,
    /// Its `require` is false, or an expression fails.
    Fails,
}

/// One thing that can happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The clock takes a step.
    Tick,
    /// A timer fires, at this time or later.
    Fire(Timer, u64),
    /// The node writes the records that wait for a sync.
    Flush,
    /// The node dies and starts again.
    Crash,
    /// The node starts from a backup that was taken before a step's first response.
    Restore(Index),
    /// The node will die in a turn, after writing so many of its records.
    Tear(u8),
    /// The driver gives its verdict on a branch.
    Judge(Index, Truth),
    /// A call arrives. If it is the first, the service agrees or refuses.
    Arrive(Index, Op, bool),
    /// A call arrives whose answer nobody waits for any more.
    Stray(Index, Op),
    /// The answer to a call arrives.
    Hear(Index, Op, Said),
    /// The driver stops waiting for a call, which has this answer so far.
    GiveUp(Index, Op, Option<Said>),
    /// The answer for an item makes no sense.
    Garble(Index, Op, Said),
    /// A call cannot leave.
    Unsent(Index, Op),
    /// A signal with this data.
    Signal(Index, u8),
    /// A service reports the result of a call that it has accepted.
    Reply(Index, Op),
    /// Somebody cancels a delivery.
    Cancel(Index),
    /// Somebody wants the transaction aborted.
    Abort,
    /// An operator has a stuck branch retried.
    Retry(Index),
    /// An operator does by hand what a stuck branch was to do, and declares that.
    Resolve(Index),
    /// An operator declares, truly, that a stuck step is not done.
    Deny(Index),
    /// An operator does by hand what all items of a stuck branch were to do, and declares that.
    ResolveAll(Index),
    /// An operator moves the end of a wait to so many steps of the clock from now.
    Reschedule(Index, u8),
}

impl Check {
    /// The model of a case.
    pub fn new(case: Case) -> Self {
        let nodes = RefCell::new(Nodes::new(case.machine));
        let lists = (0..).zip(&case.branches).filter_map(|(at, part)| Some((at, part.list?)));
        let items = lists.flat_map(|(at, list)| (0..list.count).map(move |it| (at, it.into())));
        let items = items.collect();
        Self { case, items, nodes, reached: RefCell::default() }
    }

    /// The situations that were reached.
    pub fn reached(&self) -> SortedSet<&'static str> {
        self.reached.borrow().clone()
    }

    fn reach(&self, situation: &'static str) {
        self.reached.borrow_mut().insert(situation);
    }

    /// The branch of a service.
    fn part(&self, service: Index) -> &Part {
        &self.case.branches[usize::from(self.branch_of(service))]
    }

    /// What can happen to the calls of a service.
    fn actions_of_calls(&self, state: &State, at: Index, actions: &mut Vec<Action>) {
        let (part, service) = (self.part(at), &state.services[usize::from(at)]);
        for (op, said) in &service.calls {
            match said {
                Some(said) => actions.push(Action::Hear(at, *op, *said)),
                None => actions.push(Action::Arrive(at, *op, true)),
            }
            if said.is_none() && *op == Op::Do && service.may_refuse(part) {
                actions.push(Action::Arrive(at, *op, false));
            }
            if state.left.drops > 0 {
                actions.push(Action::GiveUp(at, *op, *said));
                actions.extend(said.is_none().then_some(Action::Unsent(at, *op)));
            }
            if state.left.breaks > 0 && part.list.is_some() {
                actions.extend(said.map(|said| Action::Garble(at, *op, said)));
            }
        }
        actions.extend(service.strays.iter().map(|op| Action::Stray(at, *op)));
    }

    /// What can happen to a branch from outside: to its calls, and by people.
    fn actions_of(&self, state: &State, at: Index, actions: &mut Vec<Action>) {
        let (part, service) = (self.part(at), &state.services[usize::from(at)]);
        self.services_of(at).for_each(|it| self.actions_of_calls(state, it, actions));
        match part.does {
            Does::Later => actions.extend(service.accepted.keys().map(|op| Action::Reply(at, *op))),
            Does::Signal(_) if !part.shares_signals => {
                actions.extend([1, 2].map(|data| Action::Signal(at, data)));
            }
            Does::Delayed => actions.push(Action::Cancel(at)),
            Does::Jobs => actions.extend(self.restore_action(state, at)),
            _ => {}
        }
        if state.checks.contains(&at) {
            let truths = match state.seen[usize::from(at)].truth {
                Some(truth) => vec![truth],
                None if part.is_fallback && !self.is_told_refused(state, at - 1) => {
                    vec![Truth::Skips]
                }
                None if part.has_condition => vec![Truth::Holds, Truth::Skips, Truth::Fails],
                None => vec![Truth::Holds],
            };
            actions.extend(truths.into_iter().map(|truth| Action::Judge(at, truth)));
        }
    }
}

impl Model for Check {
    type State = State;
    type Action = Action;

    fn init(&self) -> Vec<State> {
        let count = self.case.branches.len() + self.items.len();
        let mut state = State {
            node: 0,
            timers: SortedSet::new(),
            checks: SortedSet::new(),
            services: vec![Service::default(); count],
            seen: vec![Seen::default(); count],
            now_ms: 0,
            left: self.case.budget,
            tear: None,
            broken: None,
        };
        self.begin(&mut state);
        vec![state]
    }

    fn actions(&self, state: &State) -> Vec<Action> {
        let has_notes = self.nodes.borrow().kept(state.node).has_notes;
        let due = state.timers.iter().filter(|(_, at_ms)| *at_ms <= state.now_ms);
        let mut actions: Vec<_> = due.map(|(timer, at_ms)| Action::Fire(*timer, *at_ms)).collect();
        // Time matters only to timers, which may also fire late.
        actions.extend((actions.len() < state.timers.len()).then_some(Action::Tick));
        actions.extend(has_notes.then_some(Action::Flush));
        actions.extend((state.left.crashes > 0).then_some(Action::Crash));
        if state.left.cuts > 0 && state.tear.is_none() {
            actions.extend([1, 2].map(Action::Tear));
        }
        actions.push(Action::Abort);
        for (at, _) in (0..).zip(&self.case.branches) {
            self.actions_of(state, at, &mut actions);
            self.operator_actions(state, at, &mut actions);
        }
        actions
    }

    fn next(&self, state: &State, action: &Action) -> State {
        let mut state = state.clone();
        self.act(&mut state, *action);
        state
    }

    fn check_state(&self, state: &State) -> Result<(), Violation> {
        state.broken.clone().map_or_else(|| self.holds(state), Err)
    }

    fn is_settled(&self, state: &State) -> bool {
        self.nodes.borrow().get(state.node).is_finished()
    }

    /// A run must end without anybody's help, unless it waits without a limit: for a signal that
    /// has no timeout, or for an operator.
    fn is_fault(&self, action: &Action) -> bool {
        match action {
            Action::Signal(at, _) => {
                let is_endless = |at| self.part(at).does == Does::Signal(Timeout::Never);
                !self.case.waits_with(*at).into_iter().any(is_endless)
            }
            Action::Tick
            | Action::Fire(..)
            | Action::Flush
            | Action::Judge(..)
            | Action::Arrive(..)
            | Action::Hear(..)
            | Action::Resolve(_) => false,
            _ => true,
        }
    }
}
