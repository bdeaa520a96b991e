//! Virtual time, chance, and the messages that are under way.

use std::sync::Arc;

use handfast_core::{
    share::{Blocks, Map},
    transaction::Timer,
};

use super::{
    Mistake, Situation,
    invariants::Facts,
    locks::{Lease, ToLocks},
    owner::Search,
    resources::{Call, Claim},
    store::Statement,
    work::Gid,
};
use crate::{random::Random, sorted::SortedMap, world::State};

/// Faults end at this time.
pub const CALM_MS: u64 = 8_000;
/// The longest delay of a message, and the longest pause. It is longer than a lease.
pub const LATE_MS: u64 = 3_000;

pub enum Event {
    /// For the share with this epoch.
    Share(u32, ToShare),
    /// From the share with this epoch.
    Store(u32, Statement),
    Resource(Call),
    Locks(ToLocks),
    /// The next step of a search, by the share with this epoch or else by the owner.
    Search(Option<u32>, Search),
    /// A node passes a request on to the holder of its gid.
    Route(Gid),
    Answer(Request, Reply),
    Tick,
}

pub enum ToShare {
    Tick,
    Move,
    /// The append of the turn is acknowledged.
    Appended,
    /// The store has refused a statement, because the epoch has ended.
    Deposed,
    Polled(Polled),
    /// A take or a give is acknowledged. These blocks have come.
    Moved(Blocks, Polled),
    Turn(Gid),
    Claim(Claim),
    Request(Request),
    /// With an id from when it was armed.
    Timer(u64, Arc<str>, Timer),
    Returned(u64, State),
    Listed(Search),
    Granted(Lease, bool),
    /// A run of this transaction is over, or was a repeated request.
    Closed(Gid),
    Leases(Vec<Lease>),
}

pub struct Polled {
    pub map: Map,
    pub store_ms: u64,
    /// The time of the newest record.
    pub newest_ms: u64,
}

#[derive(Clone, Copy)]
pub struct Request {
    pub gid: Gid,
    pub id: u64,
}

#[derive(Clone, Copy)]
pub enum Reply {
    Outcome {
        committed: bool,
    },
    /// The block is not served here.
    Stopping,
    /// Another transaction has the lock.
    Locked,
    /// The block has left while the caller waited.
    Moved,
    Unknown,
}

/// How often in a thousand something goes wrong.
#[derive(Clone, Copy, Default)]
pub struct Weather {
    pub lost: usize,
    pub late: usize,
    pub torn: usize,
    pub refused: usize,
    /// The answer to a heartbeat is lost, so the map stays old.
    pub stale: usize,
    /// An append, a give or a release takes long.
    pub slow: usize,
    /// In a tick, a share begins to leave.
    pub leaves: usize,
}

/// What all parts of a world share.
pub struct Network {
    /// The true time, in ms.
    pub now: u64,
    pub random: Random,
    pub weather: Weather,
    pub facts: Facts,
    mistake: Option<Mistake>,
    events: SortedMap<(u64, u64), Box<Event>>,
    ids: u64,
}

impl Network {
    pub fn new(seed: u64, mistake: Option<Mistake>) -> Self {
        let (mut random, mut facts) = (Random::new(seed), Facts::default());
        facts.is_planned = random.one_in(5);
        let mut draw = |of: [usize; 3]| if facts.is_planned { 0 } else { *random.pick(&of) };
        let (lost, late) = (draw([0, 10, 50]), draw([3, 20, 60]));
        let (torn, refused) = (draw([0, 10, 30]), draw([0, 50, 100]));
        let (stale, slow) = (draw([0, 500, 900]), draw([0, 0, 300]));
        let leaves = if facts.is_planned { 70 } else { *random.pick(&[0, 20, 60]) };
        let weather = Weather { lost, late, torn, refused, stale, slow, leaves };
        Self { now: 0, random, weather, facts, mistake, events: SortedMap::new(), ids: 0 }
    }

    pub fn makes(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    /// A number above all earlier ones.
    pub fn id(&mut self) -> u64 {
        self.ids += 1;
        self.ids
    }

    pub fn between(&mut self, from: u64, to: u64) -> u64 {
        self.random.between(from as usize, to as usize) as u64
    }

    /// True so many times in a thousand, while there are faults.
    pub fn happens(&mut self, per_mille: usize) -> bool {
        self.now < CALM_MS && self.random.below(1_000) < per_mille
    }

    pub fn note(&mut self, epoch: u32, situation: Situation) {
        // Once a second is enough of what happens all the time.
        let mut recent = self.facts.history.iter().rev().take_while(|one| one.0 + 1_000 > self.now);
        if recent.all(|one| (one.1, one.2) != (epoch, situation)) {
            self.facts.history.push((self.now, epoch, situation));
        }
    }

    pub fn after(&mut self, ms: u64, event: Event) {
        let key = (self.now + ms, self.id());
        self.events.insert(key, Box::new(event));
    }

    /// Sends a message that is repeated until it has arrived, and takes effect once.
    pub fn deliver(&mut self, event: Event) {
        let longest_ms = match self.happens(self.weather.late) {
            true => *self.random.pick(&[100, 400, LATE_MS]),
            false => 5,
        };
        let after_ms = self.between(1, longest_ms);
        self.after(after_ms, event);
    }

    /// The same, but in some weather it often takes up to this long.
    pub fn deliver_slowly(&mut self, event: Event, longest_ms: u64) {
        if !self.happens(self.weather.slow) {
            return self.deliver(event);
        }
        let after_ms = self.between(1, longest_ms);
        self.after(after_ms, event);
    }

    /// Sends a message that may be lost.
    pub fn send(&mut self, event: Event) {
        if !self.happens(self.weather.lost) {
            self.deliver(event);
        }
    }

    /// Moves the time to the next event.
    pub fn advance(&mut self) -> Event {
        let ((at, _), event) = self.events.pop_first().expect("the world always ticks");
        self.now = at;
        *event
    }
}
