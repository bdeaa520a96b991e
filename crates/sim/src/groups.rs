//! Every schedule of one consumer group and a few workers.
//!
//! The model runs the production machine of `handfast_core::group`, as [`single`] describes. The
//! event store has a few events, and answers reads at any time. Workers may stop at any point, and
//! go on when their lease is over.
//!
//! [`single`]: crate::single

mod cases;
mod invariants;
mod text;
mod worker;

use std::sync::Arc;

use handfast_core::{
    group::{Ask, Consumers, Effect, Event, Input, Live, Record, Retry, Settings, Waiting},
    time::Now,
};

use self::{
    invariants::Seen,
    worker::{Message, Worker},
};
use crate::{
    explore::Violation,
    mutants::Functions,
    single::{Check, Inside, NodeOf, Request, STEP_MS, StateOf, Subject, Timed, Turn},
    world::Budget,
};

pub use self::{cases::CASES, invariants::NAMES};

/// A group, its workers, and the events of the store.
#[derive(Clone)]
pub struct Case {
    /// Its name in lists.
    pub name: &'static str,
    /// The key of each event; the first one has position 1.
    pub events: &'static [&'static str],
    /// The workers.
    pub workers: &'static [Spec],
    /// How many steps of time pass.
    pub steps: u8,
    /// Most tries of an event.
    pub attempts: u32,
    /// Whether an event is skipped after the last try.
    pub skips: bool,
    /// What may go wrong. Beside that of all machines: workers whose connection breaks (`cuts`);
    /// operators who have events tried again, or skip one (`meddles`).
    pub budget: Budget,
    /// The functions of the machine.
    pub group: &'static Functions<Consumers>,
}

/// A worker.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// How many messages it sends.
    pub sends: u8,
    /// Most events that it takes at once.
    pub limit: usize,
    /// The event that it fails to handle; 0 if none.
    pub fails: u64,
}

/// How long a lease lasts, in steps of time.
const LEASE: u64 = 2;
/// Most events of one read.
const PAGE: usize = 2;

/// The workers, the reads that the store has not answered, and what was seen from outside.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Outside {
    workers: Vec<Worker>,
    reads: Vec<Effect>,
    seen: Seen,
}

/// What can happen only to a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deed {
    /// The group is created.
    Create,
    /// A worker sends a message.
    Send(Message),
    /// The store answers a read.
    Answer(Effect),
    /// An operator asks for something.
    Operate(Ask, Turn),
    /// The connection of a worker breaks before it is answered.
    Leave(Request),
}

type State = StateOf<Case>;

impl Timed for Consumers {
    fn inside(effect: &Effect) -> Option<Inside> {
        match effect {
            Effect::Arm { timer, .. } => Some(Inside::Arm(*timer)),
            Effect::Disarm => Some(Inside::Disarm),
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
    fn settings(&self) -> Settings {
        let (attempts, skips) = (self.attempts, self.skips);
        let retry = Retry { attempts, first_ms: STEP_MS, cap_ms: STEP_MS, skips };
        Settings { retry, ..Settings::default() }
    }

    /// The events with their positions.
    fn events(&self) -> impl Iterator<Item = (u64, &'static str)> + use<> {
        (1..).zip(self.events.iter().copied())
    }

    /// The key of an event.
    fn key(&self, position: u64) -> &'static str {
        self.events().find(|(other, _)| *other == position).map_or("", |(_, key)| key)
    }

    /// The store's answer to a read; `None` while there is nothing new.
    fn answer(&self, read: &Effect, now: Now) -> Option<Input> {
        let last = self.events.len() as u64;
        let (after, end, only) = match read {
            Effect::Read { after, .. } if *after < last => (*after, last, None),
            Effect::Find { after, to, key, .. } => (*after, *to, Some(key)),
            _ => return None,
        };
        let is_wanted = |(position, key): &(u64, &str)| {
            *position > after && *position <= end && only.is_none_or(|only| **only == **key)
        };
        let event = |(position, key): (u64, &str)| (position, Event { key: key.into(), bytes: 1 });
        let found = self.events().filter(is_wanted).map(event);
        let events: Vec<_> = found.take(PAGE).collect();
        let is_full = events.len() == PAGE;
        let to = events.last().filter(|_| is_full).map_or(end, |(position, _)| *position);
        match read {
            Effect::Read { group, .. } => Some(Input::Read { now, group: group.id, events, to }),
            Effect::Find { group, key, .. } => {
                let (group, key) = (group.id, Arc::clone(key));
                Some(Input::Found { now, group, key, after, events, to })
            }
            _ => None,
        }
    }
}

impl Subject for Case {
    type Machine = Consumers;
    type Message = Message;
    type Outside = Outside;
    type Deed = Deed;

    fn machine(&self) -> &'static Functions<Consumers> {
        self.group
    }

    fn steps(&self) -> u8 {
        self.steps
    }

    fn budget(&self) -> Budget {
        self.budget
    }

    fn outside(&self) -> Outside {
        let workers = self.workers.iter().map(Worker::new).collect();
        Outside { workers, reads: Vec::new(), seen: Seen::default() }
    }

    fn deeds(&self, state: &State) -> Vec<Deed> {
        let Outside { workers, reads, .. } = &state.outside;
        if state.node.saved.group.is_none() {
            return vec![Deed::Create];
        }
        let now = state.time(Turn::Whole);
        let can_answer = |read: &&Effect| self.answer(read, now).is_some();
        let mut deeds: Vec<Deed> =
            reads.iter().filter(can_answer).cloned().map(Deed::Answer).collect();
        if !deeds.is_empty() && state.left.delays == 0 {
            // The store is faster than everybody else.
            return deeds;
        }
        for (number, (worker, spec)) in (0..).zip(workers.iter().zip(self.workers)) {
            let messages = worker.sends(self, number, spec, state.now);
            deeds.extend(messages.into_iter().map(Deed::Send));
        }
        if state.left.meddles > 0 {
            let parked = state.node.saved.behind.iter().filter(|(_, key)| key.parked.is_some());
            let skip = parked.clone().map(|(key, _)| Ask::Skip {
                key: Arc::clone(key),
                position: None,
                why: "".into(),
            });
            let retry = parked.clone().map(|(key, _)| Ask::Retry { key: Some(Arc::clone(key)) });
            for ask in retry.chain(skip) {
                deeds.extend(state.turns().map(|turn| Deed::Operate(ask.clone(), turn)));
            }
        }
        if state.left.cuts > 0 {
            let Live { waiting, callers, .. } = &state.node.live;
            let asking = waiting.iter().map(|waiting| &waiting.request).chain(callers.keys());
            let is_asking = |request: &Request| {
                let worker = &workers[usize::from(request.client)];
                worker.asks(request.number)
            };
            deeds.extend(asking.copied().map(Request::of).filter(is_asking).map(Deed::Leave));
        }
        deeds
    }

    fn act(check: &Check<Self>, state: &mut State, deed: &Deed) {
        let now = state.time(Turn::Whole);
        let request = Request::OPERATOR;
        match deed {
            Deed::Create => {
                let ask = Ask::Create { settings: check.case.settings(), after: 0 };
                check.turn(state, Input::Ask { request, now, ask }, Turn::Whole);
            }
            Deed::Send(message) => {
                state.outside.workers[usize::from(message.request().client)].sent(message);
                state.fresh.push(message.clone());
            }
            Deed::Answer(read) => {
                state.outside.reads.retain(|other| other != read);
                if let Some(answer) = check.case.answer(read, now) {
                    check.turn(state, answer, Turn::Whole);
                }
            }
            Deed::Operate(ask, turn) => {
                state.left.meddles -= 1;
                check.turn(state, Input::Ask { request, now, ask: ask.clone() }, *turn);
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
        message.matters(&outside.workers)
    }

    fn input(&self, message: &Message, now: Now) -> Input {
        let worker = message.request();
        let ask = match message {
            Message::Take(_) => Ask::Take(Waiting {
                request: worker.id(),
                name: Some(worker.name()),
                worker: "".into(),
                limit: self.workers[usize::from(worker.client)].limit,
                lease_ms: LEASE * STEP_MS,
                until: now.ms + STEP_MS,
                last: self.events.len() as u64,
            }),
            Message::Done(_, lease, events) => {
                Ask::Done { lease: *lease, events: Some(events.clone()), is_last: false }
            }
            Message::Failed(_, lease, position) => {
                Ask::Failed { lease: *lease, position: *position, reason: "".into() }
            }
            Message::Answer(..) => unreachable!("it is for a worker"),
        };
        Input::Ask { request: worker.id(), now, ask }
    }

    fn hear(&self, state: &mut State, message: &Message) {
        let Message::Answer(request, answer) = message else { return };
        let worker = &mut state.outside.workers[usize::from(request.client)];
        worker.hear(self, u64::from(request.sent) * STEP_MS, answer);
    }

    fn recorded(
        &self,
        outside: &mut Outside,
        input: &Input,
        after: &NodeOf<Self>,
        records: &[Record],
    ) -> Result<(), Violation> {
        outside.seen.recorded(self, input, after, records)
    }

    fn told(
        &self,
        outside: &mut Outside,
        before: &NodeOf<Self>,
        after: &NodeOf<Self>,
        _: &[Record],
        effects: &[Effect],
    ) -> Result<Vec<Message>, Violation> {
        for effect in effects {
            invariants::told(self, &outside.workers, before, after, effect)?;
        }
        let is_read =
            |effect: &&Effect| matches!(effect, Effect::Read { .. } | Effect::Find { .. });
        outside.reads.extend(effects.iter().filter(is_read).cloned());
        outside.reads.sort_unstable();
        Ok(effects.iter().filter_map(Message::answer).collect())
    }

    fn crashed(outside: &mut Outside) {
        outside.reads.clear();
    }

    fn check(&self, state: &State) -> Result<(), Violation> {
        invariants::check(self, state)
    }

    fn pending(outside: &Outside) -> &[Effect] {
        &outside.reads
    }

    fn check_alone(&self, node: &NodeOf<Self>, reads: &[Effect]) -> Result<(), Violation> {
        invariants::left(self, node, reads)
    }
}
