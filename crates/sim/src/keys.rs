//! Every schedule of one idempotency key and a few clients.
//!
//! The model runs the production machine of `handfast_core::key`, as [`single`] describes. Each
//! client has the same request, and works on it when it is told to. It believes in its run from
//! before it sent the request. It may also stop at any point, and go on when its lease is over.
//!
//! [`single`]: crate::single

mod cases;
mod client;
mod invariants;
mod text;

use std::sync::Arc;

use handfast_core::{
    key::{Begin, Effect, End, Input, Key, Live, Point, Record, Response, Waiting},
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

/// A key and its clients.
#[derive(Clone)]
pub struct Case {
    /// Its name in lists.
    pub name: &'static str,
    /// The clients.
    pub clients: &'static [Spec],
    /// How many steps of time pass.
    pub steps: u8,
    /// How long an end is kept, in steps of time.
    pub retains: u64,
    /// What may go wrong. Beside that of all machines: callers whose connection breaks (`cuts`);
    /// operators who release the key (`meddles`).
    pub budget: Budget,
    /// The functions of the machine.
    pub key: &'static Functions<Key>,
}

/// A client.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// How many messages it sends.
    pub sends: u8,
    /// How long it waits while another one works, in steps of time.
    pub waits: u64,
    /// Whether it works if it is not known what became of an earlier run.
    pub runs_unknown: bool,
    /// What it says when it has worked.
    pub end: End,
    /// How long a renewal is for, in steps of time; 0 if it makes none.
    pub renews: u64,
    /// Whether it stores the result of a step.
    pub checkpoints: bool,
}

/// How long a run lasts that is not renewed, in steps of time.
const LEASE: u64 = 2;

/// The clients, and what was seen of the key from outside.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Outside {
    clients: Vec<Client>,
    seen: Seen,
}

/// What can happen only to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deed {
    /// A client sends a message.
    Send(Message),
    /// An operator releases the key.
    Release(Turn),
    /// The connection of a caller breaks before it is answered.
    Leave(Request),
}

type State = StateOf<Case>;

impl Timed for Key {
    fn inside(effect: &Effect) -> Option<Inside> {
        match effect {
            Effect::Arm { timer, .. } => Some(Inside::Arm(*timer)),
            Effect::Disarm => Some(Inside::Disarm),
            Effect::TellTime => Some(Inside::TellTime),
            Effect::Reply { .. } | Effect::LeaseOver(_) => None,
        }
    }

    fn now(live: &mut Live) -> &mut Now {
        &mut live.now
    }

    fn time(now: Now) -> Input {
        Input::Time(now)
    }
}

impl Subject for Case {
    type Machine = Key;
    type Message = Message;
    type Outside = Outside;
    type Deed = Deed;

    fn machine(&self) -> &'static Functions<Key> {
        self.key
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
        let Outside { clients, .. } = &state.outside;
        for (number, (client, spec)) in (0..).zip(clients.iter().zip(self.clients)) {
            deeds.extend(client.sends(number, spec, state.now).into_iter().map(Deed::Send));
        }
        if state.left.meddles > 0 {
            deeds.extend(state.turns().map(Deed::Release));
        }
        if state.left.cuts > 0 {
            let Live { waiting, callers, .. } = &state.node.live;
            let waiting = waiting.iter().map(|waiting| &waiting.request);
            let is_asking = |request: &Request| clients[usize::from(request.client)].asks();
            deeds.extend(
                waiting.chain(callers).copied().map(Request::of).filter(is_asking).map(Deed::Leave),
            );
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
            Deed::Release(turn) => {
                state.left.meddles -= 1;
                let (request, attempt, why) = (Request::OPERATOR, None, "".into());
                check.turn(state, Input::Release { request, now, attempt, why }, *turn);
            }
            Deed::Leave(request) => {
                state.left.cuts -= 1;
                let gone = Input::Gone { request: request.id(), now };
                check.turn(state, gone, Turn::Whole);
                // It never hears the answer.
                let stays = |message: &Message| match message {
                    Message::Answer(to, _) => to != request,
                    _ => true,
                };
                state.fresh.retain(stays);
                state.late.retain(stays);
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
            Message::Begin(_) => {
                let begin = Begin {
                    request: Some(client.name()),
                    lease_ms: LEASE * STEP_MS,
                    retain_ms: self.retains * STEP_MS,
                    ..Begin::default()
                };
                let (until, runs_unknown) = (now.ms + spec.waits * STEP_MS, spec.runs_unknown);
                Input::Begin { now, waiting: Waiting { request, begin, runs_unknown, until } }
            }
            Message::Renew(_, token) => {
                let lease_ms = Some(spec.renews * STEP_MS);
                Input::Renew { request, now, token: *token, lease_ms }
            }
            Message::Checkpoint(_, token) => {
                let point = Point { name: token.to_string().into(), data: "".into() };
                Input::Checkpoint { request, now, token: *token, point }
            }
            Message::Complete(_, token) => {
                let (token, end) = (*token, spec.end);
                // It tells whose answer it is.
                let response = Response { body: token.to_string(), ..Response::default() };
                let response = end.is_final().then(|| Arc::new(response));
                Input::Complete { request, now, token, end, response }
            }
            Message::Answer(..) => unreachable!("it is for a client"),
        }
    }

    fn hear(&self, state: &mut State, message: &Message) {
        let Message::Answer(request, answer) = message else { return };
        let client = &mut state.outside.clients[usize::from(request.client)];
        client.hear(u64::from(request.sent) * STEP_MS, answer);
    }

    fn recorded(
        &self,
        outside: &mut Outside,
        input: &Input,
        after: &NodeOf<Self>,
        records: &[Record],
    ) -> Result<(), Violation> {
        outside.seen.records(input, after, records)
    }

    fn told(
        &self,
        outside: &mut Outside,
        _: &NodeOf<Self>,
        after: &NodeOf<Self>,
        _: &[Record],
        effects: &[Effect],
    ) -> Result<Vec<Message>, Violation> {
        outside.seen.effects(self, after, effects)?;
        Ok(effects.iter().filter_map(Message::answer).collect())
    }

    fn crashed(_: &mut Outside) {}

    fn check(&self, state: &State) -> Result<(), Violation> {
        invariants::check(state)
    }

    fn check_alone(&self, node: &NodeOf<Self>, _: &[Effect]) -> Result<(), Violation> {
        invariants::alone(self.key, node)
    }
}
