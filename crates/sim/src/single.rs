//! Every schedule of one machine and a few clients.
//!
//! The model runs a production machine. Around it are a log that loses what was not synced, timers
//! that fire late, and a network that loses, doubles and delays messages.
//!
//! Time passes in steps of [`STEP_MS`], at any moment.

mod node;
mod request;

use std::{cell::RefCell, collections::HashSet, fmt, hash::Hash, rc::Rc};

use foldhash::fast::FixedState;
use handfast_core::{
    machine::Machine,
    time::{Now, Timer},
};

use self::node::{Event, Turned};
pub use self::{
    node::{Inside, Node, Timed},
    request::Request,
};
use crate::{
    explore::{Model, Violation},
    mutants::Functions,
    turns::{Interned, Turns},
    world::Budget,
};

/// How much time passes in one step.
pub const STEP_MS: u64 = 5_000;

/// A machine, its clients, and what may go wrong.
pub trait Subject: Sized {
    /// The machine.
    type Machine: Timed;
    /// What the clients and the node send each other.
    type Message: Clone + fmt::Debug + Ord + Hash;
    /// The clients, and what was seen of the machine from outside.
    type Outside: Clone + Eq + Hash;
    /// What can happen only here.
    type Deed: Clone + fmt::Debug;

    /// The functions of the machine.
    fn machine(&self) -> &'static Functions<Self::Machine>;

    /// How many steps of time pass.
    fn steps(&self) -> u8;

    /// What may go wrong: `crashes` of the node; messages that are lost (`drops`), doubled
    /// (`duplicates`) or late (`delays`), and timers that are late. The rest is for
    /// [`Subject::deeds`].
    fn budget(&self) -> Budget;

    /// The clients at the start.
    fn outside(&self) -> Self::Outside;

    /// What else can happen.
    fn deeds(&self, state: &StateOf<Self>) -> Vec<Self::Deed>;

    /// It happens.
    fn act(check: &Check<Self>, state: &mut StateOf<Self>, deed: &Self::Deed);

    /// When a message for the node was sent, in steps of time; `None` if it is for a client.
    fn sent(message: &Self::Message) -> Option<u8>;

    /// The same message, once more.
    fn doubled(message: &Self::Message) -> Self::Message;

    /// Whether somebody takes the message when it arrives.
    fn matters(outside: &Self::Outside, message: &Self::Message) -> bool;

    /// A message arrives at the node.
    fn input(&self, message: &Self::Message, now: Now) -> InputOf<Self>;

    /// A message arrives at a client.
    fn hear(&self, state: &mut StateOf<Self>, message: &Self::Message);

    /// The records of a turn are synced, if they are forced.
    ///
    /// # Errors
    /// They should not be there.
    fn recorded(
        &self,
        outside: &mut Self::Outside,
        input: &InputOf<Self>,
        after: &NodeOf<Self>,
        records: &[<Self::Machine as Machine>::Record],
    ) -> Result<(), Violation>;

    /// The effects of a turn leave the node. Returns the answers that clients do something about.
    ///
    /// # Errors
    /// The turn was wrong.
    fn told(
        &self,
        outside: &mut Self::Outside,
        before: &NodeOf<Self>,
        after: &NodeOf<Self>,
        records: &[<Self::Machine as Machine>::Record],
        effects: &[EffectOf<Self>],
    ) -> Result<Vec<Self::Message>, Violation>;

    /// The node has died.
    fn crashed(outside: &mut Self::Outside);

    /// Checks a state.
    ///
    /// # Errors
    /// Says what does not hold.
    fn check(&self, state: &StateOf<Self>) -> Result<(), Violation>;

    /// The effects to which the node still expects a response.
    fn pending(_outside: &Self::Outside) -> &[EffectOf<Self>] {
        &[]
    }

    /// Checks how a node goes on without its clients; called once for each pair of arguments.
    ///
    /// # Errors
    /// Says what does not hold.
    fn check_alone(&self, node: &NodeOf<Self>, pending: &[EffectOf<Self>])
    -> Result<(), Violation>;
}

/// The node of a case.
pub type NodeOf<C> =
    Node<<<C as Subject>::Machine as Machine>::Saved, <<C as Subject>::Machine as Machine>::Live>;
/// An input of the machine of a case.
pub type InputOf<C> = <<C as Subject>::Machine as Machine>::Input;
/// An effect of the machine of a case.
pub type EffectOf<C> = <<C as Subject>::Machine as Machine>::Effect;
/// A state of a case.
pub type StateOf<C> = State<NodeOf<C>, <C as Subject>::Message, <C as Subject>::Outside>;
/// An action of a case.
pub type ActionOf<C> = Action<<C as Subject>::Message, <C as Subject>::Deed>;

/// The arguments of [`Subject::check_alone`].
type Alone<C> = (Interned<NodeOf<C>>, Vec<EffectOf<C>>);

/// A case, as a model.
pub struct Check<C: Subject> {
    pub(crate) case: C,
    turns: Turns<NodeOf<C>, Event<InputOf<C>>, Turned<C::Machine>>,
    checked_alone: RefCell<HashSet<Alone<C>, FixedState>>,
}

/// The state of a node `N`, of the messages `M` under way, and of what is outside.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct State<N, M, O> {
    /// The time, in steps.
    pub now: u8,
    /// The node.
    pub node: Interned<N>,
    /// The clients, and what was seen of the machine from outside.
    pub outside: O,
    /// The messages that arrive next, unless something goes wrong.
    pub fresh: Vec<M>,
    /// Those that arrive at any time, in no order.
    pub late: Vec<M>,
    /// When the node was started.
    started: u8,
    /// What can still go wrong.
    pub left: Budget,
    /// What was wrong about the last action.
    pub broken: Option<Violation>,
}

/// One thing that can happen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action<M, D> {
    /// Time passes.
    Wait,
    /// Something that can happen only in this model.
    Deed(D),
    /// A message arrives.
    Arrive(M, Turn),
    /// A timer fires.
    Fire(Timer, Turn),
    /// The node is told the time, after a start.
    Time(Turn),
    /// A message is late: it can arrive at any time.
    Delay(M),
    /// A message is lost.
    Drop(M),
    /// A message is doubled, and one of the two is late.
    Duplicate(M),
    /// The node dies, and is started again.
    Crash,
}

/// How a turn of the node goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// To its end.
    Whole,
    /// The same, but the input has waited in the node for a step of time.
    Waited,
    /// The node dies before its sync.
    Unsynced,
    /// The node dies after its sync, and no effect leaves.
    Synced,
}

impl<N, M, O> State<N, M, O> {
    /// How a turn of the node can go.
    pub fn turns(&self) -> impl Iterator<Item = Turn> + use<N, M, O> {
        let may_crash = self.left.crashes > 0;
        let crashes = [Turn::Unsynced, Turn::Synced].into_iter().filter(move |_| may_crash);
        [Turn::Whole].into_iter().chain(crashes)
    }

    /// The time that the node is told in this turn.
    pub fn time(&self, turn: Turn) -> Now {
        let now = u64::from(self.now) - u64::from(turn == Turn::Waited);
        // The clock of the system stands still: tokens must rise nevertheless.
        Now { ms: now * STEP_MS, stamp: 0 }
    }
}

impl<N, M: PartialEq, O> State<N, M, O> {
    fn take(&mut self, message: &M) {
        let is_it = |other: &M| other == message;
        let place = self.late.iter().position(is_it).map(|place| self.late.remove(place));
        if place.is_none() {
            self.fresh.retain(|other| other != message);
        }
    }
}

impl<C: Subject> Check<C> {
    /// The model of a case.
    pub fn new(case: C) -> Self {
        Self { case, turns: Turns::default(), checked_alone: RefCell::default() }
    }

    /// The node takes an input.
    pub(crate) fn turn(&self, state: &mut StateOf<C>, input: InputOf<C>, turn: Turn) {
        self.take_turn(state, Event::Input(input), turn);
    }

    fn take_turn(&self, state: &mut StateOf<C>, event: Event<InputOf<C>>, turn: Turn) {
        let before = state.node.clone();
        let input = event.input::<C::Machine>().expect("only inputs cause turns");
        let (records, effects) = &*self.change(state, event);
        let State { node, outside, .. } = state;
        if turn == Turn::Unsynced {
            node.clone_from(&before);
        } else if let Err(broken) = self.case.recorded(outside, &input, node, records) {
            state.broken = Some(broken);
            return;
        }
        if matches!(turn, Turn::Unsynced | Turn::Synced) {
            return self.crash(state);
        }
        match self.case.told(outside, &before, node, records, effects) {
            Ok(answers) => state.fresh.extend(answers),
            Err(broken) => state.broken = Some(broken),
        }
    }

    fn change(&self, state: &mut StateOf<C>, event: Event<InputOf<C>>) -> Rc<Turned<C::Machine>> {
        let machine = self.case.machine();
        self.turns.take(&mut state.node, event, |node, event| node.change(machine, event))
    }

    fn crash(&self, state: &mut StateOf<C>) {
        self.change(state, Event::Crash);
        C::crashed(&mut state.outside);
        state.started = state.now;
        state.left.crashes -= 1;
    }

    fn wait(&self, state: &mut StateOf<C>) {
        let is_busy = state.node.is_busy(state.time(Turn::Whole));
        state.now += 1;
        if is_busy {
            state.left.delays -= 1;
        } else {
            self.change(state, Event::Pass(state.time(Turn::Whole)));
        }
    }
}

/// What can happen to a message, and in which turns it can arrive.
fn of_message<C: Subject>(
    state: &StateOf<C>,
    message: &C::Message,
    is_late: bool,
) -> Vec<ActionOf<C>> {
    let Budget { delays, drops, duplicates, .. } = state.left;
    let arrive = |turn| Action::Arrive(message.clone(), turn);
    let sent = C::sent(message);
    let mut actions: Vec<_> = match sent {
        None => vec![arrive(Turn::Whole)],
        Some(_) => state.turns().map(arrive).collect(),
    };
    // It came in time, and has waited in the node.
    let has_waited = sent.is_some_and(|sent| sent.max(state.started) < state.now);
    let others = [
        (is_late && has_waited, arrive(Turn::Waited)),
        (!is_late && delays > 0, Action::Delay(message.clone())),
        (!is_late && drops > 0, Action::Drop(message.clone())),
        (!is_late && duplicates > 0, Action::Duplicate(message.clone())),
    ];
    let others = others.into_iter().filter(|(can_be, _)| *can_be);
    actions.extend(others.map(|(_, action)| action));
    actions
}

impl<C: Subject> Model for Check<C> {
    type State = StateOf<C>;
    type Action = ActionOf<C>;

    fn init(&self) -> Vec<StateOf<C>> {
        vec![State {
            now: 0,
            node: self.turns.intern(Node::default()),
            outside: self.case.outside(),
            fresh: Vec::new(),
            late: Vec::new(),
            started: 0,
            left: self.case.budget(),
            broken: None,
        }]
    }

    fn actions(&self, state: &StateOf<C>) -> Vec<ActionOf<C>> {
        if let Some(message) = state.fresh.first() {
            return of_message::<C>(state, message, false);
        }
        let mut actions: Vec<_> = self.case.deeds(state).into_iter().map(Action::Deed).collect();
        actions.extend(state.late.iter().flat_map(|late| of_message::<C>(state, late, true)));
        let now = state.time(Turn::Whole);
        if state.now < self.case.steps() && (state.left.delays > 0 || !state.node.is_busy(now)) {
            actions.push(Action::Wait);
        }
        if let Some(timer) = state.node.due(now) {
            actions.extend(state.turns().map(|turn| Action::Fire(timer, turn)));
        }
        if state.node.asks_time {
            actions.extend(state.turns().map(Action::Time));
        }
        if state.left.crashes > 0 {
            actions.push(Action::Crash);
        }
        actions
    }

    fn next(&self, state: &StateOf<C>, action: &ActionOf<C>) -> StateOf<C> {
        let mut state = state.clone();
        match action {
            Action::Wait => self.wait(&mut state),
            Action::Deed(deed) => C::act(self, &mut state, deed),
            Action::Arrive(message, how) => {
                state.take(message);
                match C::sent(message) {
                    Some(_) => {
                        let input = self.case.input(message, state.time(*how));
                        self.turn(&mut state, input, *how);
                    }
                    None => self.case.hear(&mut state, message),
                }
            }
            Action::Fire(timer, how) => self.take_turn(&mut state, Event::Fire(*timer), *how),
            Action::Time(how) => {
                let now = state.time(Turn::Whole);
                self.take_turn(&mut state, Event::Time(now), *how);
            }
            Action::Delay(message) => {
                state.left.delays -= 1;
                state.take(message);
                state.late.push(message.clone());
            }
            Action::Drop(message) => {
                state.left.drops -= 1;
                state.take(message);
            }
            Action::Duplicate(message) => {
                state.left.duplicates -= 1;
                state.late.push(C::doubled(message));
            }
            Action::Crash => self.crash(&mut state),
        }
        prune::<C>(&mut state);
        state
    }

    fn check_state(&self, state: &StateOf<C>) -> Result<(), Violation> {
        state.broken.clone().map_or_else(|| self.case.check(state), Err)?;
        let alone = (state.node.clone(), C::pending(&state.outside).to_vec());
        if !self.checked_alone.borrow().contains(&alone) {
            self.case.check_alone(&alone.0, &alone.1)?;
            self.checked_alone.borrow_mut().insert(alone);
        }
        Ok(())
    }
}

/// Forgets what can change nothing any more.
fn prune<C: Subject>(state: &mut StateOf<C>) {
    let State { fresh, late, outside, started, .. } = state;
    let matters = |message: &C::Message| C::matters(outside, message);
    fresh.retain(matters);
    late.retain(matters);
    late.sort_unstable();
    if late.is_empty() {
        *started = 0;
    }
}

impl<M: fmt::Display, D: fmt::Display> fmt::Display for Action<M, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Wait => f.write_str("time passes"),
            Self::Deed(deed) => write!(f, "{deed}"),
            Self::Arrive(message, turn) => write!(f, "arrives: {message}{turn}"),
            Self::Fire(timer, turn) => write!(f, "the timer for {} ms fires{turn}", timer.0),
            Self::Time(turn) => write!(f, "the node is told the time{turn}"),
            Self::Delay(message) => write!(f, "late: {message}"),
            Self::Drop(message) => write!(f, "lost: {message}"),
            Self::Duplicate(message) => write!(f, "doubled: {message}"),
            Self::Crash => f.write_str("the node dies and is started again"),
        }
    }
}

impl fmt::Display for Turn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Whole => "",
            Self::Waited => ", after it waited in the node",
            Self::Unsynced => ", and the node dies before its sync",
            Self::Synced => ", and the node dies after its sync",
        })
    }
}
