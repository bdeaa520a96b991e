//! Workers that increment one number under a lock, in virtual time.

use super::{FAULT_ONE_IN, TTL_US};
use crate::{lab::Options, random::Random, sorted::SortedMap, virtual_time::Delay};

pub(super) const WORKERS: usize = 5;
/// The time between reading and writing.
const WORK: Delay = Delay { mean_us: 10_000, spread_percent: 50 };
/// A worker pauses for its whole lease, and up to this much longer.
const PAUSE_MORE_US: usize = 1_000_000;

/// A system that keeps the lock.
pub(super) trait System {
    /// A message to or in the system, or one of its timers.
    type Message;

    /// A worker requests the lock. Once it knows that it holds the lock, [`Event::Held`] happens.
    fn acquire(&mut self, worker: usize, time: &mut Time<Self::Message>);

    /// The last holder of these workers releases the lock.
    fn release(&mut self, worker: usize, time: &mut Time<Self::Message>);

    /// A message arrives.
    fn take(&mut self, message: Self::Message, time: &mut Time<Self::Message>);
}

pub(super) enum Event<M> {
    /// A worker learns that it holds the lock, with this fencing token.
    Held(usize, u64),
    /// Its request for the number arrives.
    Read(usize),
    /// The number that it writes arrives.
    Write(usize),
    /// It gets the answer to that.
    Answered(usize),
    /// For the system that keeps the lock.
    System(M),
}

/// The clock, and what will happen.
pub(super) struct Time<M> {
    pub now_us: u64,
    pub random: Random,
    pub sync: Delay,
    hop: Delay,
    /// By time. Of two events at the same time, the one with the lower number happens first.
    events: SortedMap<(u64, u64), Event<M>>,
    last: u64,
}

impl<M> Time<M> {
    fn new(options: &Options) -> Self {
        let varied = |mean_us| Delay { mean_us, spread_percent: 50 };
        Self {
            now_us: 0,
            random: Random::new(options.seed),
            sync: varied(options.sync_us),
            hop: varied(options.round_trip_us / 2),
            events: SortedMap::new(),
            last: 0,
        }
    }

    /// Something happens when this time is over.
    pub fn after(&mut self, us: u64, event: Event<M>) {
        self.last += 1;
        self.events.insert((self.now_us + us, self.last), event);
    }

    /// Something happens when a message has arrived that is sent when this time is over.
    pub fn send_after(&mut self, us: u64, event: Event<M>) {
        let hop_us = self.hop.draw(&mut self.random);
        self.after(us + hop_us, event);
    }

    pub fn send(&mut self, event: Event<M>) {
        self.send_after(0, event);
    }

    fn next(&mut self) -> Option<Event<M>> {
        let ((at_us, _), event) = self.events.pop_first()?;
        self.now_us = at_us;
        Some(event)
    }
}

/// The conditions of a run.
#[derive(Clone, Copy)]
pub(super) struct Race<'o> {
    pub options: &'o Options,
    pub workers_pause: bool,
    /// Whether the place of the number refuses tokens that are older than the newest it has seen.
    pub is_guarded: bool,
}

/// The result of a run.
#[derive(Default)]
pub(super) struct Count {
    pub written: u64,
    pub refused: u64,
    /// The number at the end. It was 0.
    number: u64,
}

impl Count {
    pub fn lost(&self) -> u64 {
        self.written - self.number
    }
}

#[derive(Clone, Copy, Default)]
struct Worker {
    token: u64,
    /// The number that it has read.
    read: u64,
}

impl Race<'_> {
    /// Lets the workers increment the number as often as there are trials.
    pub fn run<S: System>(self, mut system: S) -> Count {
        let mut time = Time::new(self.options);
        let mut workers = [Worker::default(); WORKERS];
        let (mut count, mut newest) = (Count::default(), 0);
        let mut left = 0..self.options.trials;
        for (worker, _) in (0..WORKERS).zip(&mut left) {
            system.acquire(worker, &mut time);
        }
        while let Some(event) = time.next() {
            match event {
                Event::Held(worker, token) => {
                    workers[worker].token = token;
                    time.send(Event::Read(worker));
                }
                // The guard must see the token of the read, too. Otherwise an older write could
                // still come between this read and its write.
                Event::Read(worker) => {
                    newest = newest.max(workers[worker].token);
                    workers[worker].read = count.number;
                    let work_us = self.work_us(&mut time.random);
                    time.send_after(work_us, Event::Write(worker));
                }
                Event::Write(worker) => {
                    let Worker { token, read } = workers[worker];
                    match self.is_guarded && token < newest {
                        true => count.refused += 1,
                        false => {
                            count.written += 1;
                            count.number = read + 1;
                        }
                    }
                    time.send(Event::Answered(worker));
                }
                Event::Answered(worker) => {
                    system.release(worker, &mut time);
                    if left.next().is_some() {
                        system.acquire(worker, &mut time);
                    }
                }
                Event::System(message) => system.take(message, &mut time),
            }
        }
        let ended = count.written + count.refused;
        assert!(ended == self.options.trials as u64, "a worker waits for ever");
        count
    }

    /// From the arrival of the read until the write is sent.
    fn work_us(self, random: &mut Random) -> u64 {
        let pauses = self.workers_pause && random.one_in(FAULT_ONE_IN);
        let pause_us = if pauses { TTL_US + random.below(PAUSE_MORE_US) as u64 } else { 0 };
        WORK.draw(random) + pause_us
    }
}
