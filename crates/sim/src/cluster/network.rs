//! Virtual time, chance, and the messages that are under way.

use std::sync::Arc;

use handfast_core::{lock, transaction};

use super::{
    Mistake, Situation,
    clients::{Reply, Request},
    faults::{CALM_MS, Fault, Weather},
    invariants::Facts,
    resources::{Call, Returned},
    store::{Selected, Statement, ToServer},
};
use crate::{random::Random, sorted::SortedMap};

/// The longest delay of a message. It is longer than a take-over takes.
pub const LATE_MS: u64 = 5_000;

/// Who waits for an answer. A node ignores answers whose id it has given up or forgotten.
#[derive(Clone, Copy)]
pub struct Sender {
    pub node: usize,
    pub id: u64,
}

pub enum Event {
    Node(usize, ToNode),
    /// It goes to the server that the node is connected to by then.
    Store(Sender, Statement),
    Server(usize, ToServer),
    Resource(usize, Sender, Call),
    Client(Request, Reply),
    /// Clients send their next requests.
    Clients,
    Fault(Fault),
}

pub enum ToNode {
    Tick,
    Selected(u64, Selected),
    Returned(u64, Returned),
    /// A timer of the owner with this id of its epoch.
    Timer(u64, Arc<str>, Timer),
    Request(Request),
    /// The owner's answer to a forwarded request.
    Forwarded(u64, Reply),
}

pub enum Timer {
    Transaction(transaction::Timer),
    Lock(lock::Input),
}

/// What all parts of a world share.
pub struct Network {
    /// The true time, in ms.
    pub now: u64,
    pub random: Random,
    pub mistake: Option<Mistake>,
    pub weather: Weather,
    pub facts: Facts,
    events: SortedMap<(u64, u64), Box<Event>>,
    ids: u64,
}

impl Network {
    pub fn new(seed: u64, mistake: Option<Mistake>) -> Self {
        let mut random = Random::new(seed);
        let weather = Weather::draw(&mut random);
        let facts = Facts::new(weather.has_only_outages());
        Self { now: 0, random, mistake, weather, facts, events: SortedMap::new(), ids: 0 }
    }

    pub fn makes(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    /// Whether the time of faults is over.
    pub fn is_calm(&self) -> bool {
        self.now >= CALM_MS
    }

    /// A number that nothing else has. It stands for a random id.
    pub fn id(&mut self) -> u64 {
        self.ids += 1;
        self.ids
    }

    pub fn between(&mut self, from: u64, to: u64) -> u64 {
        self.random.between(from as usize, to as usize) as u64
    }

    /// True so many times in a thousand, while there are faults.
    pub fn happens(&mut self, per_mille: usize) -> bool {
        !self.is_calm() && self.random.below(1_000) < per_mille
    }

    pub fn note(&mut self, node: Option<usize>, situation: Situation) {
        // Once a second is enough of what happens all the time.
        let mut recent = self.facts.history.iter().rev().take_while(|one| one.0 + 1_000 > self.now);
        if recent.all(|one| (one.1, one.2) != (node, situation)) {
            self.facts.history.push((self.now, node, situation));
        }
    }

    pub fn after(&mut self, ms: u64, event: Event) {
        let key = (self.now + ms, self.id());
        self.events.insert(key, Box::new(event));
    }

    /// How long a message takes.
    pub fn delay(&mut self) -> u64 {
        let longest_ms = if self.happens(self.weather.late) { LATE_MS } else { 8 };
        self.between(1, longest_ms)
    }

    /// Sends a message, which may be lost or late.
    pub fn send(&mut self, event: Event) {
        if !self.happens(self.weather.lost) {
            let after_ms = self.delay();
            self.after(after_ms, event);
        }
    }

    /// Moves the time to the next event.
    pub fn advance(&mut self) -> Event {
        let ((at, _), event) = self.events.pop_first().expect("clients never stop");
        self.now = at;
        *event
    }
}
