//! Every schedule of one lock and a few clients.
//!
//! The model runs the production machine of `handfast_core::lock`, as [`single`] describes. A
//! client believes in a lease as the real one does: from before it sent the request. It may also
//! stop at any point, and go on when its lease is long over.
//!
//! [`single`]: crate::single

mod cases;
mod client;
mod invariants;
mod text;

use handfast_core::{
    lock::{Effect, Input, Live, Lock, Mode, Record, Wanted},
    time::Now,
};

use self::{
    client::{Client, Message},
    invariants::Seen,
};
use crate::{
    explore::Violation,
    mutants::Functions,
    single::{Check, Inside, NodeOf, Request, STEP_MS, StateOf, Subject, Timed, Turn},
    world::Budget,
};

pub use self::{cases::CASES, invariants::NAMES};

/// A lock and its clients.
#[derive(Clone)]
pub struct Case {
    /// Its name in lists.
    pub name: &'static str,
    /// The clients.
    pub clients: &'static [Spec],
    /// How many steps of time pass.
    pub steps: u8,
    /// What may go wrong. Beside that of all machines: callers whose connection breaks (`cuts`);
    /// operators who take the lock away (`meddles`); requests that give way in a deadlock
    /// (`collisions`).
    pub budget: Budget,
    /// Whether holders write to a resource that the lock guards.
    pub writes: bool,
    /// The functions of the machine.
    pub lock: &'static Functions<Lock>,
    /// A known mistake outside of the machine.
    pub mistake: Option<Mistake>,
}

/// A client, and what it asks for.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// How it holds the lock.
    pub mode: Mode,
    /// How often it wants the lock.
    pub requests: u8,
    /// How many messages it sends.
    pub sends: u8,
    /// How long it waits, in steps of time.
    pub waits: u64,
    /// How long a renewal is for, in steps of time.
    pub renews: u64,
    /// How long nobody gets the lock if its lease is lost, in steps of time.
    pub delay: u64,
}

/// A known mistake outside of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// A client counts the time of a lease from the answer on.
    BelievesFromAnswer,
    /// The resource does not look at tokens.
    NoGuard,
}

/// How long a lease lasts that is not renewed, in steps of time.
const TTL: u64 = 2;

/// The clients, and what was seen of the lock from outside.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Outside {
    clients: Vec<Client>,
    seen: Seen,
}

/// What can happen only to a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deed {
    /// A client sends a message.
    Send(Message),
    /// A client writes to the resource that the lock guards.
    Write(u8),
    /// An operator takes the lock away.
    TakeAway(Turn),
    /// The connection of a caller breaks.
    Leave(Request),
    /// A request gives way in a deadlock.
    GiveWay(Request),
}

type State = StateOf<Case>;

impl Timed for Lock {
    fn inside(effect: &Effect) -> Option<Inside> {
        match effect {
            Effect::Arm { timer, .. } => Some(Inside::Arm(*timer)),
            Effect::TellTime => Some(Inside::TellTime),
            _ => None,
        }
    }

    fn now(live: &mut Live) -> &mut Now {
        &mut live.now
    }

    fn time(now: Now) -> Input {
        Input::Time(now)
    }
}

impl Case {
    fn wanted(&self, request: Request) -> Wanted {
        let Spec { mode, delay, .. } = self.clients[usize::from(request.client)];
        Wanted {
            request: request.name(),
            owner: request.client.to_string().into(),
            mode,
            ttl_ms: Some(TTL * STEP_MS),
            delay_ms: delay * STEP_MS,
        }
    }
}

/// The requests that wait at the node, one for each caller.
fn waiting(state: &State) -> impl Iterator<Item = Request> {
    let callers = state.node.live.queue.iter().flat_map(|waiter| &waiter.callers);
    callers.map(|caller| Request::of(caller.request))
}

impl Subject for Case {
    type Machine = Lock;
    type Message = Message;
    type Outside = Outside;
    type Deed = Deed;

    fn machine(&self) -> &'static Functions<Lock> {
        self.lock
    }

    fn steps(&self) -> u8 {
        self.steps
    }

    fn budget(&self) -> Budget {
        self.budget
    }

    fn outside(&self) -> Outside {
        let clients = self.clients.iter().map(Client::new).collect();
        Outside { clients, seen: Seen::default() }
    }

    fn deeds(&self, state: &State) -> Vec<Deed> {
        let mut deeds = Vec::new();
        let Outside { clients, seen } = &state.outside;
        for (number, client) in (0..).zip(clients) {
            deeds.extend(client.sends(number, state.now).map(Deed::Send));
            if self.writes && seen.may_write(client) {
                deeds.push(Deed::Write(number));
            }
        }
        let Budget { meddles, cuts, collisions, .. } = state.left;
        if meddles > 0 {
            deeds.extend(state.turns().map(Deed::TakeAway));
        }
        if cuts > 0 {
            deeds.extend(waiting(state).map(Deed::Leave));
        }
        if collisions > 0 {
            deeds.extend(waiting(state).map(Deed::GiveWay));
        }
        deeds
    }

    fn act(check: &Check<Self>, state: &mut State, deed: &Deed) {
        let now = state.time(Turn::Whole);
        match deed {
            Deed::Send(message) => {
                state.outside.clients[usize::from(message.request().client)].sent(message);
                state.fresh.push(message.clone());
            }
            Deed::Write(client) => {
                let is_guarded = check.case.mistake != Some(Mistake::NoGuard);
                let Outside { clients, seen } = &mut state.outside;
                state.broken = seen.write(&clients[usize::from(*client)], is_guarded).err();
            }
            Deed::TakeAway(turn) => {
                state.left.meddles -= 1;
                let (request, reason, by) = (Request::OPERATOR, "".into(), "".into());
                let input = Input::TakeAway { request, now, only: None, reason, by };
                check.turn(state, input, *turn);
            }
            Deed::Leave(request) => {
                state.left.cuts -= 1;
                let gone = Input::Gone { request: request.id(), now, waiter: request.name() };
                check.turn(state, gone, Turn::Whole);
            }
            Deed::GiveWay(request) => {
                state.left.collisions -= 1;
                let (waiter, cycle) = (request.name(), String::new());
                let input = Input::GiveWay { now, waiter, cycle };
                check.turn(state, input, Turn::Whole);
            }
        }
    }

    fn sent(message: &Message) -> Option<u8> {
        (!matches!(message, Message::Answer(..))).then(|| message.request().sent)
    }

    fn doubled(message: &Message) -> Message {
        message.doubled()
    }

    fn matters(outside: &Outside, message: &Message) -> bool {
        message.matters(&outside.clients)
    }

    fn input(&self, message: &Message, now: Now) -> Input {
        let client = message.request();
        let (request, spec) = (client.id(), self.clients[usize::from(client.client)]);
        match message {
            Message::Acquire(_) => {
                let (wanted, wait_ms) = (self.wanted(client), spec.waits * STEP_MS);
                Input::Acquire { request, now, wanted, wait_ms }
            }
            Message::Renew(_, token) => {
                let ttl_ms = Some(spec.renews * STEP_MS);
                Input::Renew { request, now, token: *token, ttl_ms }
            }
            Message::Release(_, token) => Input::Release { request, now, token: *token },
            Message::Answer(..) => unreachable!("it is for a client"),
        }
    }

    fn hear(&self, state: &mut State, message: &Message) {
        let Message::Answer(request, answer) = message else { return };
        let from_answer = self.mistake == Some(Mistake::BelievesFromAnswer);
        let since = if from_answer { state.now } else { request.sent };
        let client = &mut state.outside.clients[usize::from(request.client)];
        client.hear(u64::from(since) * STEP_MS, answer);
    }

    fn recorded(
        &self,
        outside: &mut Outside,
        input: &Input,
        _: &NodeOf<Self>,
        records: &[Record],
    ) -> Result<(), Violation> {
        outside.seen.records(input, records)
    }

    fn told(
        &self,
        outside: &mut Outside,
        before: &NodeOf<Self>,
        after: &NodeOf<Self>,
        records: &[Record],
        effects: &[Effect],
    ) -> Result<Vec<Message>, Violation> {
        outside.seen.effects(before, after, records, effects)?;
        Ok(effects.iter().filter_map(Message::answer).collect())
    }

    fn crashed(outside: &mut Outside) {
        outside.seen.crash();
    }

    fn check(&self, state: &State) -> Result<(), Violation> {
        invariants::check(self, state)
    }

    fn check_alone(&self, node: &NodeOf<Self>, _: &[Effect]) -> Result<(), Violation> {
        invariants::alone(self.lock, node)
    }
}
