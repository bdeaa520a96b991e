//! Session branches: an open transaction, its application, and their databases.
//!
//! The production machine runs over a log that loses what was not synced. The application keeps no
//! order and no promise: whatever it can do, it may do at any moment, again, or never. That
//! includes every stop at which it is paused or killed, late begins, late prepares, and a `:commit`
//! for work that is not prepared.

mod database;
mod invariants;
mod node;
mod walk;

use std::cell::RefCell;

use handfast_core::{
    transaction::{Command, Index, Saved, Timer, Transaction},
    vote::{Ack, Reply, Vote},
};

use self::{
    database::{Call, Database, Work},
    node::{Node, Turned},
};
pub use self::{invariants::NAMES, walk::walk};
use crate::{
    explore::{Model, Violation},
    mutants::Functions,
    sorted::SortedSet,
    turns::{Interned, Turns},
    world::Budget,
};

/// The branches of a transaction, and what may go wrong.
#[derive(Clone)]
pub struct Case {
    /// The branches, in the order in which they are added. Each has a database of its own.
    pub branches: Vec<Part>,
    /// `crashes` of the node, and `drops`, `duplicates` and `delays` of its calls and their
    /// answers. The application's faults have no limit.
    pub budget: Budget,
    /// The functions of the machine.
    pub machine: &'static Functions<Transaction>,
    /// A known mistake outside of the machine.
    pub mistake: Option<Mistake>,
}

/// A kind of branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The application prepares it.
    Session,
    /// The node prepares it.
    Sql,
    /// A step with an undo. The branches that prepare come after it, if they are added later.
    Step,
}

/// A mistake of a participant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// An abort leaves no barring row.
    NoBarringRow,
    /// An abort is acknowledged while the barring row still waits for the session.
    BarNotAwaited,
    /// The caller's `:commit` counts as the session's vote.
    VoteNotChecked,
    /// A session can begin although its mark is there.
    MarkWithoutKey,
    /// The database never ends a session that does nothing.
    NoTimeLimit,
    /// A session is committed when its vote is checked.
    CommitsAtTheVote,
}

/// The situations that a check should reach.
pub const SITUATIONS: [&str; 8] = [
    "committed",
    "a prepared session outlives a restart",
    "aborted: not_prepared",
    "aborted: deadline",
    "aborted: node_restarted",
    "a late begin is refused",
    "a prepare after the abort",
    "the barring row waits",
];

/// A case, as a model.
pub struct Check {
    case: Case,
    /// By the action in which the node takes part.
    turns: Turns<Node, Action, Turned>,
    reached: RefCell<SortedSet<String>>,
}

/// Everything that decides what can happen next.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct State {
    node: Interned<Node>,
    databases: Vec<Database>,
    network: SortedSet<Message>,
    /// How many branches the application knows to be added. It has their ids.
    added: Index,
    /// The outcome that the application was told: whether it is commit.
    told: Option<bool>,
    left: Budget,
    /// What was wrong about the last action.
    broken: Option<Violation>,
}

/// A call of a branch, or its answer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Message(Index, Content);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Content {
    Call(Call),
    Vote(Vote),
    Reply(Reply),
    Ack(Ack),
}

/// One thing that can happen.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// The node takes a turn.
    Turn(Event, Ending),
    /// A call arrives at its database.
    Arrive(Message),
    /// The same, and a copy of it is still under way.
    ArriveTwice(Message),
    /// A message is lost.
    Drop(Message),
    /// The application begins its session, and writes the mark.
    Begin(Index),
    /// The application prepares its session.
    Prepare(Index),
    /// A session ends unprepared: its application rolls back or dies, or its time is over.
    End(Index),
    /// The sync of another transaction makes `Sealed` durable before the decision.
    Sync,
    /// The node dies, and is started again.
    Crash,
}

/// The cause of a turn.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// The application adds a branch, or repeats that request.
    Add(Index),
    /// The application commits or aborts.
    Command(Command),
    /// An answer arrives.
    Answer(Message),
    /// The node stops waiting for a branch's answer.
    GiveUp(Index),
    /// A session gives way in a deadlock, before or after the application's `:commit`.
    Deadlock(Index),
    /// A timer fires.
    Fire(Timer),
}

/// How a turn ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Ending {
    /// Its effects leave.
    Whole,
    /// The node dies after the sync, and no effect leaves. A death before the sync is that of a
    /// node at rest.
    Dies,
}

impl Check {
    /// A check that has reached nothing yet.
    pub fn new(case: Case) -> Self {
        Self { case, turns: Turns::default(), reached: RefCell::default() }
    }

    /// Those of [`SITUATIONS`] that no action has reached so far.
    pub fn missed(&self) -> Vec<&'static str> {
        SITUATIONS.into_iter().filter(|name| !self.reached.borrow().contains(*name)).collect()
    }

    fn reach_if(&self, is_so: bool, situation: &str) {
        if is_so && !self.reached.borrow().contains(situation) {
            self.reached.borrow_mut().insert(situation.into());
        }
    }

    fn events(&self, state: &State) -> Vec<Event> {
        let known = usize::from(state.added);
        let adds = (0..).take(self.case.branches.len().min(known + 1));
        let mut events: Vec<_> = adds.map(Event::Add).collect();
        events.extend([Command::Commit, Command::Abort].map(Event::Command));
        let answers = state.network.iter().filter(|message| !message.is_call());
        events.extend(answers.cloned().map(Event::Answer));
        let may_give_up = |at: &Index| {
            state.node.awaits(*at) && (state.left.delays > 0 || !state.is_under_way(*at))
        };
        let branches = (0..).take(self.case.branches.len());
        events.extend(branches.filter(may_give_up).map(Event::GiveUp));
        let may_wait = |at: &Index| state.databases[usize::from(*at)].work == Work::Open;
        events.extend((0..state.added).filter(may_wait).map(Event::Deadlock));
        events.extend(state.node.timers.iter().copied().map(Event::Fire));
        events
    }

    fn act(&self, state: &mut State, action: &Action) {
        match action {
            Action::Turn(..) | Action::Sync | Action::Crash => self.turn(state, action),
            Action::Arrive(message) => {
                state.network.remove(message);
                self.arrive(state, message);
            }
            Action::ArriveTwice(message) => {
                state.left.duplicates -= 1;
                self.arrive(state, message);
            }
            Action::Drop(message) => {
                state.left.drops -= 1;
                state.network.remove(message);
            }
            Action::Begin(at) => self.begin(&mut state.databases[usize::from(*at)]),
            Action::Prepare(at) => {
                self.reach_if(state.node.commits() == Some(false), "a prepare after the abort");
                state.databases[usize::from(*at)].work = Work::Prepared;
            }
            Action::End(at) => state.databases[usize::from(*at)].work = Work::None,
        }
    }
}

impl State {
    fn is_under_way(&self, branch: Index) -> bool {
        self.network.iter().any(|message| message.0 == branch)
    }
}

impl Message {
    fn is_call(&self) -> bool {
        matches!(self.1, Content::Call(_))
    }
}

impl Model for Check {
    type State = State;
    type Action = Action;

    fn init(&self) -> Vec<State> {
        vec![State {
            node: self.turns.intern(Node::opened()),
            databases: vec![Database::default(); self.case.branches.len()],
            network: SortedSet::new(),
            added: 0,
            told: None,
            left: self.case.budget,
            broken: None,
        }]
    }

    fn actions(&self, state: &State) -> Vec<Action> {
        let (mut actions, left) = (Vec::new(), state.left);
        for event in self.events(state) {
            actions.push(Action::Turn(event.clone(), Ending::Whole));
            actions.extend((left.crashes > 0).then_some(Action::Turn(event, Ending::Dies)));
        }
        for message in &state.network {
            let is_call = message.is_call();
            let doubles = is_call && left.duplicates > 0;
            actions.extend(is_call.then(|| Action::Arrive(message.clone())));
            actions.extend(doubles.then(|| Action::ArriveTwice(message.clone())));
            actions.extend((left.drops > 0).then(|| Action::Drop(message.clone())));
        }
        let parts = (0..state.added).zip(&self.case.branches).zip(&state.databases);
        for ((at, _), database) in parts.filter(|((_, part), _)| **part == Part::Session) {
            match database.work {
                Work::None => actions.push(Action::Begin(at)),
                Work::Open => actions.extend([Action::Prepare(at), Action::End(at)]),
                Work::Prepared => {}
            }
        }
        let is_sealed = |saved: &Saved| saved.known.as_ref().is_some_and(|known| known.sealed);
        let is_unsynced = is_sealed(&state.node.saved) && !is_sealed(&state.node.durable);
        actions.extend((left.crashes > 0 && is_unsynced).then_some(Action::Sync));
        actions.extend((left.crashes > 0).then_some(Action::Crash));
        actions
    }

    fn next(&self, state: &State, action: &Action) -> State {
        let mut state = state.clone();
        self.act(&mut state, action);
        state
    }

    fn check_state(&self, state: &State) -> Result<(), Violation> {
        invariants::check(&self.case, state)
    }

    fn is_settled(&self, state: &State) -> bool {
        state.node.is_finished() && state.databases.iter().all(|one| one.work == Work::None)
    }

    /// The end must not need the application: it may be dead, or paused for ever.
    fn is_fault(&self, action: &Action) -> bool {
        match action {
            Action::Turn(event, ending) => {
                let is_chosen =
                    matches!(event, Event::Add(_) | Event::Command(_) | Event::Deadlock(_));
                *ending == Ending::Dies || is_chosen
            }
            Action::Arrive(_) => false,
            Action::End(_) => self.case.mistake == Some(Mistake::NoTimeLimit),
            _ => true,
        }
    }
}
