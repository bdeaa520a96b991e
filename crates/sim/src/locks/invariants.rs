//! What must hold in every state. Each invariant names its source.
//!
//! GC: Gray and Cheriton 1989, "Leases". B: Burrows 2006, "The Chubby lock service", with
//! sequencers and lock delays. K: Kleppmann 2016, "How to do distributed locking", with fencing
//! tokens. ZK: the lock recipe of Apache ZooKeeper. E: issue 22082 of etcd, in which a repeated
//! release ended a later lock.

use handfast_core::{
    lock::{Effect, End, Ended, Input, Lease, Lock, Mode, Record, Waiter, Wanted},
    machine::Machine,
};

use super::{
    Case, Outside, State,
    client::{Belief, Client},
};
use crate::{
    explore::Violation,
    mutants::Functions,
    single::{NodeOf, STEP_MS},
    sorted::SortedSet,
};

type Node = NodeOf<Case>;

/// GC.
const BELIEF: &str = "who believes in a lease has it";
/// B: of the lock, and of its delay.
const EXCLUSION: &str = "the lock is never held by too many";
/// K, B.
const TOKENS: &str = "a token is higher than all before";
/// K.
const GUARD: &str = "a guarded resource takes no write of an earlier holder after one of a later";
/// ZK: a request is repeated if its answer was lost.
const ONE_LEASE: &str = "a request gets at most one lease";
/// E.
const RELEASE: &str = "a lease is released only by its holder";
/// GC.
const ENDED: &str = "a lease that has ended stays so";
/// ZK: no overtaking, so readers cannot starve a writer.
const ORDER: &str = "nobody is overtaken";
/// ZK: no lost wake-up.
const WAKE: &str = "nobody waits for a lock that is free";
/// The contract of `Effect::Waits`, by which deadlocks are found.
const WAITS: &str = "the outside knows who waits";
/// GC: a holder that is gone delays others only for its term.
const ALONE: &str = "left alone, the lock becomes free";

/// The names of all invariants.
pub const NAMES: [&str; 11] =
    [BELIEF, EXCLUSION, TOKENS, GUARD, ONE_LEASE, RELEASE, ENDED, ORDER, WAKE, WAITS, ALONE];

/// Most timers that fire until a lock that is left alone is free.
const TIMERS_MAX: usize = 100;

/// What was seen of the lock from outside.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Seen {
    /// Each grant, in order: the name of the request, and the token.
    grants: Vec<(Box<str>, u64)>,
    /// The tokens of leases that have ended, as the outside may know.
    ended: Vec<u64>,
    /// The names of requests with a place in the queue, in the order in which they came.
    places: Vec<Box<str>>,
    /// Those that wait, as the outside was told.
    waits: SortedSet<Box<str>>,
    /// The token of the last write to the guarded resource.
    written: u64,
}

impl Seen {
    /// Checks the records of a turn.
    pub fn records(&mut self, input: &Input, records: &[Record]) -> Result<(), Violation> {
        for record in records {
            match record {
                Record::Granted(Lease { token, wanted, .. }) => {
                    if let Some((_, last)) = self.grants.last().filter(|(_, last)| last >= token) {
                        return broken(TOKENS, format!("{token} comes after {last}"));
                    }
                    if self.grants.iter().any(|(name, _)| *name == wanted.request) {
                        return broken(ONE_LEASE, format!("{} has got two", wanted.request));
                    }
                    self.grants.push((wanted.request.clone(), *token));
                }
                Record::Released { token, .. } => {
                    let is_asked =
                        matches!(input, Input::Release { token: own, .. } if own == token);
                    if !is_asked {
                        return broken(RELEASE, format!("{token} is released by another input"));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks a turn whose effects have left.
    pub fn effects(
        &mut self,
        before: &Node,
        after: &Node,
        records: &[Record],
        effects: &[Effect],
    ) -> Result<(), Violation> {
        for record in records {
            let Record::Granted(lease) = record else { continue };
            let ahead = self.places.iter().take_while(|name| **name != lease.wanted.request);
            let mut ahead = ahead.filter(|name| is_there(before, name) && is_there(after, name));
            if let Some(name) = ahead.next() {
                return broken(ORDER, format!("{name} by {}", lease.wanted.request));
            }
        }
        for effect in effects {
            match effect {
                Effect::Waits(Wanted { request, .. }) => {
                    // It has lost its place if its callers were away for too long.
                    let mut away = before.live.queue.iter().filter(|away| away.callers.is_empty());
                    let is_over = |away: &Waiter| away.kept_until <= after.live.now.ms;
                    if away.any(|away| away.wanted.request == *request && is_over(away)) {
                        self.places.retain(|name| name != request);
                    }
                    if !self.places.contains(request) {
                        self.places.push(request.clone());
                    }
                    self.waits.insert(request.clone());
                }
                Effect::Left(wanted) => drop(self.waits.remove(&wanted.request)),
                _ => {}
            }
        }
        self.places
            .retain(|name| after.live.queue.iter().any(|waiter| waiter.wanted.request == *name));
        let waits = self.places.iter().filter(|name| is_there(after, name));
        if !waits.collect::<SortedSet<_>>().into_iter().eq(&self.waits) {
            return broken(WAITS, format!("it knows of {:?}", self.waits));
        }
        let is_over = |token: &u64| !is_held(after, *token) && !self.ended.contains(token);
        let over: Vec<u64> = self.grants.iter().map(|(_, token)| *token).filter(is_over).collect();
        self.ended.extend(over);
        Ok(())
    }

    /// The node has died.
    pub fn crash(&mut self) {
        self.places.clear();
        self.waits.clear();
    }

    /// Whether a write of this client can change anything.
    pub fn may_write(&self, client: &Client) -> bool {
        client.lease.is_some_and(|lease| lease.token != self.written)
    }

    /// A client writes to the guarded resource.
    pub fn write(&mut self, client: &Client, is_guarded: bool) -> Result<(), Violation> {
        let Some(Belief { token, .. }) = client.lease else { return Ok(()) };
        if is_guarded && token < self.written {
            return Ok(());
        }
        let place = |token| self.grants.iter().position(|(_, known)| *known == token);
        if place(token) < place(self.written) {
            return broken(GUARD, format!("{token} after {}", self.written));
        }
        self.written = token;
        Ok(())
    }
}

/// Checks a state.
pub(super) fn check(case: &Case, state: &State) -> Result<(), Violation> {
    let State { node, outside: Outside { seen, .. }, .. } = state;
    if let Some(token) = seen.ended.iter().find(|token| is_held(node, **token)) {
        return broken(ENDED, format!("{token} is held again"));
    }
    beliefs(case, state)?;
    let modes = || node.saved.leases.iter().map(|lease| lease.wanted.mode);
    let first = node.live.queue.iter().find(|waiter| !waiter.callers.is_empty());
    if let Some(Waiter { wanted, .. }) = first
        && fit(modes().chain([wanted.mode]))
    {
        return broken(WAKE, format!("{} waits", wanted.request));
    }
    Ok(())
}

/// Checks what the clients believe.
fn beliefs(
    case: &Case,
    State { now, node, outside: Outside { clients, .. }, .. }: &State,
) -> Result<(), Violation> {
    let now_ms = u64::from(*now) * STEP_MS;
    let held = node.saved.leases.iter().filter(|lease| !lease.lost);
    let mut modes: Vec<Mode> = held.map(|lease| lease.wanted.mode).collect();
    for (client, spec) in clients.iter().zip(case.clients) {
        let Some(Belief { token, until }) = client.lease else { continue };
        let is_taken = |ended: &Ended| ended.token == token && ended.end == End::TakenAway;
        if is_held(node, token) || node.saved.ended.iter().any(is_taken) {
            continue;
        }
        if until > now_ms {
            return broken(BELIEF, format!("{token} has ended, and is believed in"));
        }
        if until + spec.delay * STEP_MS > now_ms {
            modes.push(spec.mode);
        }
    }
    if fit(modes.iter().copied()) { Ok(()) } else { broken(EXCLUSION, format!("{modes:?}")) }
}

/// Whether the lock can be held in all these modes at once.
fn fit(modes: impl Iterator<Item = Mode> + Clone) -> bool {
    let permits = |mode| match mode {
        Mode::Permits { permits, .. } => permits,
        _ => 0,
    };
    let Some(first) = modes.clone().next() else { return true };
    match first {
        Mode::Exclusive => modes.count() == 1,
        Mode::Shared => modes.into_iter().all(|mode| mode == first),
        Mode::Permits { of, .. } => {
            let is_same = |mode| matches!(mode, Mode::Permits { of: all, .. } if all == of);
            modes.clone().all(is_same) && modes.map(permits).sum::<u32>() <= of
        }
    }
}

/// Checks that timers alone make the lock free, answer all who wait, and let it leave memory.
pub(super) fn alone(lock: &Functions<Lock>, node: &Node) -> Result<(), Violation> {
    let mut node = node.clone();
    if std::mem::take(&mut node.asks_time) {
        node.turn(lock, Input::Time(node.live.now));
    }
    for _ in 0..TIMERS_MAX {
        let Some(timer) = node.timers.pop_first() else { break };
        node.turn(lock, timer.into());
    }
    let is_free = !Lock::is_open(&node.saved) && Lock::is_idle(&node.live);
    let detail = || format!("{:?} and {:?} stay", node.saved.leases, node.live.queue);
    if is_free { Ok(()) } else { broken(ALONE, detail()) }
}

fn is_held(node: &Node, token: u64) -> bool {
    node.saved.leases.iter().any(|lease| lease.token == token && !lease.lost)
}

/// Whether a request waits, and its caller is there.
fn is_there(node: &Node, name: &str) -> bool {
    let mut waiters = node.live.queue.iter();
    waiters.any(|waiter| &*waiter.wanted.request == name && !waiter.callers.is_empty())
}

fn broken(invariant: &'static str, detail: String) -> Result<(), Violation> {
    Err(Violation::new(invariant, detail))
}
