//! A consumer group: workers that share the events of a store. One machine for each group.
//!
//! ```text
//!        lease                done
//! read ────────▶ with a worker ──────▶ handled
//!  ▲                 │ failed, lease over
//!  ├──── after a pause ◀─┤
//!  │                     ▼ too often
//!  └──── retry, skip ── key is parked
//! ```
//!
//! Rules:
//!
//! * Events with the same key are handled one after the other, in the order of their positions. A
//!   worker has all or none of the keys' events that are being handled.
//! * A lease is durable before its worker is told. So after a restart, nobody else gets the same
//!   events while the worker may still be at work, and its acknowledgement counts.
//! * An acknowledgement is durable before it is answered. Afterwards the events are never given to
//!   a worker again. Other events may be given more than once.
//! * If an event fails too often, its key is **parked**: the group goes on without its events. When
//!   an operator has them tried again, they are found in the store. So a parked key takes the same
//!   room, however many events it has.
//! * A key that is being tried again holds up no other key. If it would, it falls behind like a
//!   parked one, and only its first event stays in memory.
//! * A lease that ends by time may have ended because an event killed its worker. Its events are
//!   then given one by one, and one whose lease ends again has failed.
//! * Everything has a limit. With [`PARKED_MAX`] parked keys, the group hands out no new events.
//!
//! The machine knows positions and keys only. It asks for a part of them ahead, and only while a
//! worker waits.

use alloc::{
    borrow::Cow,
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    format,
    string::String,
    sync::Arc,
    vec::Vec,
};
use core::convert::Infallible;

mod flow;
mod messages;
mod operate;
mod state;

pub use messages::{Answer, Ask, Effect, Given, Input, Record};
pub use state::{
    Behind, Event, EventKey, Failing, First, Group, Lease, Live, Parked, Resuming, Retry, Saved,
    Settings, Skipped, Waiting,
};

use crate::{
    id::RequestId,
    machine::{Machine, Misfit, Output, Summary},
    time::{Now, Timer},
};

/// Most events that a group has read and not passed, and keys that are found again after an event
/// was skipped or tried again. So one slow handler holds others up only after this many. As many
/// events again are of keys that were parked.
pub const AHEAD_MAX: usize = 4_096;
/// Most parked keys. With as many, no events of other keys are given to workers.
pub const PARKED_MAX: usize = 1_000;
/// Most workers that wait for events; one more is refused.
pub const WAITING_MAX: usize = 1_000;
/// How much longer than it asked for a worker waits while events are read that were there already.
pub const READ_MS_MAX: u64 = 5_000;
/// Most bytes of the events that a worker gets at once, unless it is one event.
pub const GIVEN_BYTES_MAX: u32 = 4 << 20;
/// The last leases whose events were all handled are remembered, for repeated acknowledgements.
pub const ENDED_MAX: usize = 256;
/// The last events that were skipped are remembered, for people.
pub const SKIPPED_MAX: usize = 16;
/// Passing this many positions is recorded, also if no event was for the group.
pub const PASSED_MIN: u64 = 1_000;

/// The machine. One for each group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Consumers;

impl Machine for Consumers {
    type Saved = Saved;
    type Live = Live;
    type Evicted = Infallible;
    type Input = Input;
    type Timer = Timer;
    type Record = Record;
    type Effect = Effect;

    /// A group lives for ever, and has records for all events.
    const SNAPSHOT_RECORDS_MIN: u64 = 256;

    fn step(saved: &Saved, live: &mut Live, input: Input, out: &mut Output<Self>) {
        let now = live.now.advance(input.now());
        if let Input::Due(Timer(timer)) = input
            && live.timer == Some(timer)
        {
            // It has fired. Whatever is over next needs another one.
            live.timer = Some(u64::MAX);
        }
        let mut step = Step { saved: Cow::Borrowed(saved), live, out, now };
        step.end_leases();
        match input {
            Input::Ask { request, ask, .. } => step.ask(request, ask),
            Input::Gone { request, .. } => step.gone(request),
            Input::Read { group, events, to, .. } if step.is_group(group) => step.read(events, to),
            Input::Found { group, key, after, events, to, .. } if step.is_group(group) => {
                step.found(&key, after, events, to);
            }
            Input::Read { .. } | Input::Found { .. } | Input::Time(_) | Input::Due(_) => {}
        }
        step.go_on();
        step.arm();
    }

    fn check(saved: &Saved, record: &Record) -> Result<(), Misfit> {
        saved.check(record)
    }

    fn apply(saved: &mut Saved, record: &Record) {
        saved.apply(record);
    }

    fn restart(saved: &Saved, live: &mut Live, out: &mut Output<Self>) {
        for (token, lease) in &saved.leases {
            live.holders.extend(lease.events.keys().map(|key| (Arc::clone(key), *token)));
        }
        for (key, behind) in saved.behind.iter().filter(|(_, behind)| behind.parked.is_none()) {
            live.resuming.insert(Arc::clone(key), Resuming::after(behind.after));
        }
        if Self::is_open(saved) {
            out.effect(Effect::TellTime);
        }
    }

    fn is_open(saved: &Saved) -> bool {
        saved.group.is_some()
    }

    fn is_idle(live: &Live) -> bool {
        live.waiting.is_empty() && live.timer.is_none()
    }

    /// Never: workers ask all the time.
    fn evict(_: &Saved, _: &Live) -> Option<Infallible> {
        None
    }

    fn restore(_: &Saved, evicted: Infallible) -> Live {
        match evicted {}
    }

    fn summary(saved: &Saved) -> Summary {
        let state = if Self::is_open(saved) { "open" } else { "deleted" };
        Summary { state, label: String::new() }
    }

    fn snapshot(saved: &Saved) -> Option<Record> {
        Some(Record::Snapshot(saved.clone()))
    }
}

/// A key, those of its events that are handled now, and whether the lease has no others with it.
type Handled<'a> = (&'a EventKey, Vec<u64>, bool);

/// One step: the saved state with the records of this step, the live state, and the output.
struct Step<'a> {
    saved: Cow<'a, Saved>,
    live: &'a mut Live,
    out: &'a mut Output<Consumers>,
    now: Now,
}

impl Step<'_> {
    fn is_group(&self, id: u64) -> bool {
        self.saved.group.as_ref().is_some_and(|group| group.id == id)
    }

    /// An id for a lease or a group.
    fn next_token(&self) -> u64 {
        self.now.stamp.max(self.saved.token + 1)
    }

    fn ask(&mut self, request: RequestId, ask: Ask) {
        let answer = match ask {
            Ask::Create { settings, after } => self.create(settings, after),
            _ if self.saved.group.is_none() => Answer::NoSuchGroup,
            Ask::Take(waiting) => return self.take(Waiting { request, ..waiting }),
            Ask::Done { lease, events, is_last } => self.done(lease, events, is_last),
            Ask::Deleted { lease, events } => self.deleted(lease, &events),
            Ask::Failed { lease, position, reason } => match self.take_back(lease, position) {
                Ok(key) => self.fail(&key, position, reason),
                Err(refusal) => refusal,
            },
            Ask::Park { lease, position, reason } => match self.take_back(lease, position) {
                Ok(key) => {
                    let tries = self.live.failing.get(&key).map_or(0, |failing| failing.tries);
                    let parked = self.park(&key, position, tries, reason);
                    self.out.effect(Effect::Parked(key, parked));
                    Answer::Parked
                }
                Err(refusal) => refusal,
            },
            Ask::Postpone { lease, reasons, after_ms } => self.postpone(lease, reasons, after_ms),
            Ask::Wake { key } => self.wake(&key),
            Ask::Renew { lease } => self.renew(lease),
            Ask::Retry { key: Some(key) } => self.retry(&key),
            Ask::Retry { key: None } => self.retry_all(),
            Ask::Skip { key, position, why } => self.skip_parked(&key, position, why),
            Ask::Delete => self.delete(),
        };
        self.reply(request, answer);
    }

    /// Takes the events back from workers whose leases are over.
    fn end_leases(&mut self) {
        let (saved, ends, now_ms) = (&self.saved, &mut self.live.ends, self.now.ms);
        if ends.len() < saved.leases.len() {
            // After a start, their time begins anew.
            for (token, lease) in &saved.leases {
                ends.entry(*token).or_insert(now_ms.saturating_add(lease.lease_ms));
            }
        }
        let over = ends.iter().filter(|(_, end)| **end <= now_ms).map(|(token, _)| *token);
        for token in over.collect::<Vec<_>>() {
            let Some(lease) = self.saved.leases.get(&token).cloned() else { continue };
            self.give_back(token, None);
            let mut all = lease.events.values().flatten();
            let only = all.next().filter(|_| all.next().is_none());
            for (key, positions) in &lease.events {
                let alone_to = &mut self.live.failing.entry(Arc::clone(key)).or_default().alone_to;
                match only {
                    Some(position) if alone_to.is_some() => {
                        drop(self.fail(key, *position, "its worker's lease ended".into()));
                    }
                    _ => *alone_to = positions.last().copied().max(*alone_to),
                }
            }
            self.out.effect(Effect::LeaseOver(lease));
        }
    }

    /// Events are handled.
    fn done(&mut self, token: u64, events: Option<Vec<u64>>, is_last: bool) -> Answer {
        let Some(lease) = self.saved.leases.get(&token).cloned() else {
            // Perhaps the answer to the acknowledgement was lost.
            let is_done = self.saved.ended.contains(&token);
            return if is_done { Answer::Done } else { Answer::LeaseLost };
        };
        let named: Option<BTreeSet<u64>> = events.map(|events| events.into_iter().collect());
        let is_named = |p: &u64| named.as_ref().is_none_or(|named| named.contains(p));
        let mut handled = Vec::new();
        for (key, left) in &lease.events {
            let count = left.iter().take_while(|p| is_named(p)).count();
            if left[count..].iter().any(is_named) {
                return Answer::OutOfOrder { before: left[count] };
            }
            handled.push((key, left[..count].to_vec(), count == left.len()));
        }
        let is_all = handled.iter().all(|(_, _, is_all)| *is_all);
        let positions: Vec<u64> = handled.iter().flat_map(|(_, now, _)| now).copied().collect();
        if let Some(named) = named {
            let before = named.intersection(&lease.done).count();
            if named.len() > before + positions.len() {
                return Answer::LeaseLost;
            }
        }
        if !positions.is_empty() {
            let is_behind = |(key, now, _): &Handled<'_>| {
                let last = now.last().filter(|_| self.saved.behind.contains_key(*key));
                last.map(|last| (Arc::clone(key), *last))
            };
            let behind = handled.iter().filter_map(is_behind).collect();
            self.handled(token, &handled, behind, (!is_all).then_some(positions));
        }
        if is_last && !is_all {
            self.give_back(token, None);
        }
        Answer::Done
    }

    /// Events of a lease are no longer in the store, so nobody can handle them. They need not be
    /// the first ones of their keys.
    fn deleted(&mut self, token: u64, events: &[u64]) -> Answer {
        let Some(lease) = self.saved.leases.get(&token).cloned() else { return Answer::LeaseLost };
        let deleted = lease.events.iter().map(|(key, left)| {
            let now: Vec<u64> = left.iter().filter(|p| events.contains(p)).copied().collect();
            let is_all = now.len() == left.len();
            (key, now, is_all)
        });
        let deleted: Vec<Handled<'_>> = deleted.collect();
        // A key that is behind stays where it is: it will not find them again.
        self.handled(token, &deleted, BTreeMap::new(), Some(events.into()));
        Answer::Done
    }

    /// Records that events are handled. `behind` has the last event of each key that is behind.
    fn handled(
        &mut self,
        token: u64,
        handled: &[Handled<'_>],
        behind: BTreeMap<EventKey, u64>,
        events: Option<Vec<u64>>,
    ) {
        for (key, now, is_all) in handled.iter().filter(|(_, now, _)| !now.is_empty()) {
            self.forget_tries(key, now[now.len() - 1]);
            let known = now.iter().filter(|p| self.live.events.remove(p).is_some()).count();
            if let Some(resuming) = self.live.resuming.get_mut(*key) {
                resuming.left -= known;
            }
            if *is_all {
                self.live.holders.remove(*key);
            }
        }
        let position = self.live.passed(&self.saved);
        let others = handled.iter().filter(|(key, ..)| !self.saved.behind.contains_key(*key));
        let ahead = others.flat_map(|(_, now, _)| now).copied().filter(|p| *p > position).collect();
        let at = self.now.stamp;
        self.force(Record::Done { lease: token, events, position, ahead, behind, at });
        self.forget_ended(token);
    }

    /// Takes the events of a key from a lease, if this one is their first. Returns the key.
    fn take_back(&mut self, token: u64, position: u64) -> Result<EventKey, Answer> {
        let events = self.saved.leases.get(&token).map(|lease| &lease.events);
        let found = events.and_then(|events| events.iter().find(|(_, p)| p.contains(&position)));
        let Some((key, left)) = found else { return Err(Answer::LeaseLost) };
        if let Some(before) = left.first().filter(|first| **first < position) {
            return Err(Answer::OutOfOrder { before: *before });
        }
        let key = Arc::clone(key);
        self.give_back(token, Some(&key));
        Ok(key)
    }

    /// A try of the first event of a key has failed.
    fn fail(&mut self, key: &EventKey, position: u64, reason: Box<str>) -> Answer {
        let Some(group) = self.saved.group.clone() else { return Answer::NoSuchGroup };
        let retry = group.settings.retry;
        let failing = self.live.failing.entry(Arc::clone(key)).or_default();
        (failing.tries, failing.is_postponed) = (failing.tries + 1, false);
        let tries = failing.tries;
        if tries < retry.attempts {
            let after_ms = retry.wait_ms(tries);
            (failing.until, failing.reason) = (self.now.ms.saturating_add(after_ms), reason);
            return Answer::TriesAgain { after_ms };
        }
        let skipped = retry.skips.then(|| format!("after {tries} tries: {reason}").into());
        let parked = self.park(key, position, tries, reason);
        match skipped {
            Some(why) => {
                self.skip(key, position, why);
                Answer::Skipped
            }
            None => {
                self.out.effect(Effect::Parked(Arc::clone(key), parked));
                Answer::Parked
            }
        }
    }

    fn postpone(
        &mut self,
        token: u64,
        reasons: BTreeMap<EventKey, Box<str>>,
        after_ms: u64,
    ) -> Answer {
        let Some(lease) = self.saved.leases.get(&token) else { return Answer::LeaseLost };
        let lease = Arc::clone(lease);
        for (key, reason) in reasons.into_iter().filter(|(key, _)| lease.events.contains_key(key)) {
            self.give_back(token, Some(&key));
            let failing = self.live.failing.entry(key).or_default();
            failing.is_postponed = true;
            (failing.until, failing.reason) = (self.now.ms.saturating_add(after_ms), reason);
        }
        Answer::TriesAgain { after_ms }
    }

    fn wake(&mut self, key: &EventKey) -> Answer {
        let postponed = self.live.failing.get_mut(key).filter(|failing| failing.is_postponed);
        let woken = postponed.map(|failing| failing.until = self.now.ms);
        Answer::Resumed { keys: woken.is_some().into() }
    }

    /// The group goes on without the events of a key, from this one on.
    fn park(&mut self, key: &EventKey, position: u64, tries: u32, reason: Box<str>) -> Parked {
        self.forget_tries(key, position);
        self.live.resuming.remove(key);
        // They will be found again.
        self.live.events.retain(|_, event| event.key != *key);
        let parked = Parked { position, tries, reason, at: self.now.stamp };
        self.force(Record::Parked { key: Arc::clone(key), parked: parked.clone() });
        parked
    }

    /// The event of a key at this position is not tried again for now. Later ones that may have
    /// ended a worker are still given alone.
    fn forget_tries(&mut self, key: &EventKey, position: u64) {
        let alone_to = self.live.failing.remove(key).and_then(|failing| failing.alone_to);
        if alone_to > Some(position) {
            self.live.failing.insert(Arc::clone(key), Failing { alone_to, ..Failing::default() });
        }
    }

    fn renew(&mut self, token: u64) -> Answer {
        let Some(lease) = self.saved.leases.get(&token) else { return Answer::LeaseLost };
        let left_ms = lease.lease_ms;
        self.live.ends.insert(token, self.now.ms.saturating_add(left_ms));
        Answer::Renewed { left_ms }
    }

    /// A caller has gone before it was answered.
    fn gone(&mut self, request: RequestId) {
        self.live.waiting.retain(|waiting| waiting.request != request);
        if let Some(token) = self.live.callers.remove(&request)
            && !self.live.callers.values().any(|other| *other == token)
        {
            self.give_back(token, None);
        }
    }

    /// A worker no longer has some events: all of its lease, or those with this key.
    fn give_back(&mut self, token: u64, key: Option<&EventKey>) {
        if !self.saved.leases.contains_key(&token) {
            return;
        }
        self.live.holders.retain(|held, by| *by != token || key.is_some_and(|key| key != held));
        let (key, at) = (key.cloned(), self.now.stamp);
        // If a crash loses the record, the lease runs once more.
        self.note(Record::Returned { lease: token, key, at });
        self.forget_ended(token);
    }

    /// Forgets the time and the callers of a lease that has ended.
    fn forget_ended(&mut self, token: u64) {
        if !self.saved.leases.contains_key(&token) {
            self.live.ends.remove(&token);
            self.live.callers.retain(|_, lease| *lease != token);
        }
    }

    fn note(&mut self, record: Record) {
        self.saved.to_mut().apply(&record);
        self.out.note(record);
    }

    fn force(&mut self, record: Record) {
        self.saved.to_mut().apply(&record);
        self.out.force(record);
    }

    fn reply(&mut self, request: RequestId, answer: Answer) {
        self.out.effect(Effect::Reply { request, answer });
    }
}
