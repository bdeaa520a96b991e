//! A distributed lock: one machine for each name.
//!
//! ```text
//!           first come, first served              released, taken away
//! waiting ───────────────────────────▶ leased ─────────────────────────▶ ended, remembered
//!    │ wait over, caller gone            │ TTL over, not renewed             ▲
//!    ▼                                   ▼                                   │
//!  gone                                 lost ─── counts as held for a delay ─┘
//! ```
//!
//! Rules:
//!
//! * Every grant has a **fencing token**, which is higher than all earlier ones of this lock. It is
//!   at least the [stamp](Now::stamp) of its time, so it also rises if an old backup is restored.
//! * A grant is durable before its holder is told. So is the end of a lease.
//! * A lease ends by time only after its whole TTL. After a restart the full TTL runs again,
//!   because nobody knows when the holder renewed it last.
//! * Renewals are not recorded, unless they are for longer than the lease was granted for.
//! * The queue is not recorded. After a restart its callers ask again, each with the same request.
//! * A request has a name. While its lease lasts, and for [`REMEMBERED_US`] after that, the same
//!   request never gets a second place or a second lease. A lock with more than [`REMEMBERED_MAX`]
//!   leases in that time forgets the oldest sooner.
//! * The first in the queue whose caller is there is granted the lock as soon as its mode fits.
//!   Nobody overtakes it, so readers cannot starve a writer.
//!
//! A lock can have thousands of holders and waiting requests. Each request for the lock walks all
//! holders; a renewal does so only if something may be over. Only a timer walks the queue.

use alloc::{boxed::Box, collections::BTreeMap, string::String, vec::Vec};
use core::{convert::Infallible, mem};

mod messages;
mod queue;
mod state;

pub use messages::{Answer, Effect, Input, Record};
pub use queue::{Caller, Queue, Waiter};
pub use state::{End, Ended, Ends, Lease, Live, Mode, Saved, Wanted};

use self::state::{Used, push_one};
use crate::{
    id::RequestId,
    machine::{Machine, Misfit, Output, Summary},
    time::{Now, Timer},
};

/// Most holders of a lock that they share; others wait.
pub const SHARED_MAX: u32 = 10_000;
/// Most requests that wait for one lock; one more is refused.
pub const WAITERS_MAX: usize = 10_000;
/// Most callers that wait for the answer to the same request; one more is refused.
pub const CALLERS_MAX: usize = 16;
/// How long a request keeps its place when its caller is gone, so that the caller can ask again.
pub const PLACE_KEPT_MS: u64 = 5_000;
/// How soon a request whose wait is over must come again, or those behind it are served first.
pub const COMES_AGAIN_MS: u64 = 200;
/// Longest time between two looks at a lock of which something can be over. A free lock leaves
/// memory at the next look, so one that is soon held again is not read back from the log.
pub const LOOK_EVERY_MS: u64 = 10_000;
/// How long an ended lease is remembered, in microseconds.
pub const REMEMBERED_US: u64 = 10 * 60 * 1_000_000;
/// Most ended leases that are remembered for one lock.
pub const REMEMBERED_MAX: usize = 1_000;
/// The last ended leases are remembered for ever, for people.
pub const REMEMBERED_MIN: usize = 4;

/// The machine. One for each lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lock;

impl Machine for Lock {
    type Saved = Saved;
    type Live = Live;
    type Evicted = Infallible;
    type Input = Input;
    type Timer = Timer;
    type Record = Record;
    type Effect = Effect;

    /// A lock is small, and has records for each time that it was held.
    const SNAPSHOT_RECORDS_MIN: u64 = 64;

    fn step(saved: &Saved, live: &mut Live, input: Input, out: &mut Output<Self>) {
        let mut step = Step::new(saved, live, &input, out);
        match input {
            Input::Acquire { request, wanted, wait_ms, .. } => {
                step.acquire(request, wanted, wait_ms);
            }
            Input::Renew { request, token, ttl_ms, .. } => step.renew(request, token, ttl_ms),
            Input::Release { request, token, .. } => step.release(request, token),
            Input::Gone { request, waiter, .. } => step.gone(request, &waiter),
            Input::GiveWay { waiter, cycle, .. } => step.give_way(&waiter, &cycle),
            Input::TakeAway { request, only, reason, by, .. } => {
                step.take_away(request, only, reason, by);
            }
            Input::Time(_) | Input::Due(_) => {}
        }
        step.finish();
    }

    fn check(saved: &Saved, record: &Record) -> Result<(), Misfit> {
        saved.check(record)
    }

    fn apply(saved: &mut Saved, record: &Record) {
        saved.apply(record);
    }

    fn restart(saved: &Saved, _: &mut Live, out: &mut Output<Self>) {
        if Self::is_open(saved) {
            out.effect(Effect::TellTime);
        }
    }

    fn is_open(saved: &Saved) -> bool {
        !saved.leases.is_empty()
    }

    fn is_idle(live: &Live) -> bool {
        live.queue.is_empty() && live.timers.is_empty()
    }

    /// Never: renewals come often, and would read it back each time.
    fn evict(_: &Saved, _: &Live) -> Option<Infallible> {
        None
    }

    fn restore(_: &Saved, evicted: Infallible) -> Live {
        match evicted {}
    }

    fn summary(saved: &Saved) -> Summary {
        let state = if Self::is_open(saved) { "held" } else { "free" };
        Summary { state, label: String::new() }
    }

    fn snapshot(saved: &Saved) -> Option<Record> {
        Some(Record::Snapshot(saved.clone()))
    }
}

/// One step: the saved state before it, the live state, and the output.
struct Step<'a> {
    saved: &'a Saved,
    live: &'a mut Live,
    out: &'a mut Output<Lock>,
    now: Now,
    /// The leases that this step has ended, and whether the lock is free of them: a lost one may
    /// still count as held for a delay.
    ended: BTreeMap<u64, bool>,
    /// The leases that this step has granted. Their records follow those of all ends.
    granted: Vec<Lease>,
    /// When the first thing is over that this step has looked at.
    next: Option<u64>,
}

impl<'a> Step<'a> {
    /// Begins a step: ends what is over by the time of the input.
    fn new(saved: &'a Saved, live: &'a mut Live, input: &Input, out: &'a mut Output<Lock>) -> Self {
        let now = live.now.advance(input.now());
        let (ended, granted) = (BTreeMap::new(), Vec::new());
        let mut step = Self { saved, live, out, now, ended, granted, next: None };
        // Nothing is over before the next timer. After a start there is none.
        if step.live.timers.last().is_none_or(|next| *next <= now.ms) {
            step.look();
        }
        step
    }

    /// Ends what is over, and finds out when the next thing is.
    fn look(&mut self) {
        let (saved, now_ms) = (self.saved, self.now.ms);
        self.live.timers.retain(|timer| *timer > now_ms);
        // From the last one on, because many are removed faster in this order.
        for lease in saved.leases.iter().rev() {
            match self.live.ends.get(&lease.token) {
                Some(end) if end <= now_ms => self.time_is_over(lease),
                Some(end) => self.is_due(end),
                // After a start its time begins anew.
                None => self.lasts(lease.token, lease.lasts_ms()),
            }
        }
        self.serve();
        self.end_waits();
    }

    fn time_is_over(&mut self, lease: &Lease) {
        let Lease { token, wanted, lost } = lease;
        let (token, at) = (*token, self.now.stamp);
        if *lost {
            self.out.force(Record::Freed { token, at });
            return self.end(token);
        }
        self.out.force(Record::Lost { token, at });
        self.out.effect(Effect::Lost(wanted.clone()));
        match wanted.delay_ms {
            0 => self.end(token),
            delay_ms => {
                self.ended.insert(token, false);
                self.lasts(token, Some(delay_ms));
            }
        }
    }

    /// Answers callers whose wait is over, and removes requests whose callers did not come back.
    fn end_waits(&mut self) {
        let mut queue = mem::take(&mut self.live.queue);
        let (now_ms, mut place) = (self.now.ms, 0);
        queue.retain(|waiter| {
            let left = waiter.leave(now_ms, |caller| caller.until <= now_ms);
            if !left.is_empty() && waiter.callers.is_empty() {
                self.out.effect(Effect::Left(waiter.wanted.clone()));
                // Perhaps only it kept those behind it from the lock.
                self.is_due(now_ms.saturating_add(COMES_AGAIN_MS));
            }
            for caller in left {
                self.reply(caller.request, Answer::Held { place });
            }
            let next = waiter.next();
            let stays = next > now_ms;
            if stays {
                self.is_due(next);
            }
            place += usize::from(stays);
            stays
        });
        self.live.queue = queue;
    }

    fn acquire(&mut self, request: RequestId, wanted: Wanted, wait_ms: u64) {
        if let Some(answer) = self.answered(&wanted) {
            return self.reply(request, answer);
        }
        let since = self.now.ms;
        let caller = Caller { request, since, until: since.saturating_add(wait_ms) };
        match self.live.queue.get_mut(&wanted.request) {
            None => self.acquire_first(wanted, caller),
            Some(waiter) if !waiter.wanted.is_same(&wanted) => {
                self.reply(request, Answer::OtherRequest);
            }
            Some(waiter) if waiter.callers.len() >= CALLERS_MAX => {
                self.reply(request, Answer::Busy);
            }
            Some(waiter) => {
                if waiter.callers.is_empty() {
                    self.out.effect(Effect::Waits(wanted));
                }
                waiter.callers.push(caller);
                self.is_due(caller.until);
                // Perhaps only its caller was missing.
                self.serve();
            }
        }
    }

    /// A request comes for the first time.
    fn acquire_first(&mut self, wanted: Wanted, caller: Caller) {
        let Caller { request, since, until } = caller;
        let place = self.live.queue.len();
        if self.live.queue.first().is_none() && self.used().fits(wanted.mode) {
            self.grant(wanted, &[caller]);
        } else if until == since {
            self.reply(request, Answer::Held { place });
        } else if place >= WAITERS_MAX {
            self.reply(request, Answer::Busy);
        } else {
            self.out.effect(Effect::Waits(wanted.clone()));
            self.live.queue.push(wanted, caller);
            self.is_due(until);
        }
    }

    /// The answer to a request that was granted the lock before.
    fn answered(&self, wanted: &Wanted) -> Option<Answer> {
        let Saved { leases, ended, .. } = self.saved;
        let is_it = |other: &Wanted| other.request == wanted.request;
        let lease = leases.iter().chain(&self.granted).find(|lease| is_it(&lease.wanted));
        let (known, answer) = match lease {
            Some(lease) if self.is_held(lease) => {
                let (token, end) = (lease.token, self.live.ends.get(&lease.token));
                let left_ms = end.map(|end| end.saturating_sub(self.now.ms));
                (&lease.wanted, Answer::Granted { token, left_ms, waited_ms: 0 })
            }
            Some(lease) => (&lease.wanted, Answer::Ended { end: End::Lost }),
            None => {
                let Ended { wanted, end, .. } = ended.iter().find(|ended| is_it(&ended.wanted))?;
                (wanted, Answer::Ended { end: *end })
            }
        };
        Some(if known.is_same(wanted) { answer } else { Answer::OtherRequest })
    }

    fn renew(&mut self, request: RequestId, token: u64, ttl_ms: Option<u64>) {
        let answer = match self.find(token).map(|lease| lease.wanted.ttl_ms) {
            Ok(Some(own_ms)) => {
                let ttl_ms = ttl_ms.unwrap_or(own_ms);
                if ttl_ms > own_ms {
                    // After a restart, the lease must last at least as long as its holder was told.
                    self.out.force(Record::Renewed { token, ttl_ms, at: self.now.stamp });
                }
                // A late or repeated renewal never shortens the lease.
                let end = self.now.ms.saturating_add(ttl_ms);
                let end = self.live.ends.get(&token).map_or(end, |known| known.max(end));
                self.live.ends.set(token, end);
                Answer::Renewed { left_ms: end - self.now.ms }
            }
            Ok(None) => Answer::NoSuchLease,
            Err(answer) => answer,
        };
        self.reply(request, answer);
    }

    fn release(&mut self, request: RequestId, token: u64) {
        let answer = match self.find(token) {
            Ok(_) => {
                self.out.force(Record::Released { token, at: self.now.stamp });
                self.end(token);
                self.serve();
                Answer::Ended { end: End::Released }
            }
            Err(answer) => answer,
        };
        self.reply(request, answer);
    }

    /// An operator takes the lock away from all holders.
    fn take_away(&mut self, request: RequestId, only: Option<u64>, reason: Box<str>, by: Box<str>) {
        if let Some(Err(ended)) = only.map(|token| self.find(token)) {
            return self.reply(request, ended);
        }
        let leases = self.saved.leases.iter().filter(|lease| self.counts(lease));
        let tokens: Vec<u64> = leases.map(|lease| lease.token).collect();
        if !tokens.is_empty() {
            self.out.force(Record::TakenAway { at: self.now.stamp, reason, by });
            tokens.iter().for_each(|token| self.end(*token));
            self.serve();
        }
        self.reply(request, Answer::TakenAway { tokens });
    }

    /// A caller no longer waits for its answer.
    fn gone(&mut self, request: RequestId, waiter: &str) {
        let now_ms = self.now.ms;
        if let Some(waiter) = self.live.queue.get_mut(waiter) {
            let left = waiter.leave(now_ms, |caller| caller.request == request);
            if !left.is_empty() && waiter.callers.is_empty() {
                self.out.effect(Effect::Left(waiter.wanted.clone()));
            }
            let next = waiter.next();
            self.is_due(next);
            // Perhaps it was the first one, and only its mode did not fit.
            self.serve();
        }
    }

    /// A request leaves the queue, to break a cycle of waiting owners.
    fn give_way(&mut self, waiter: &str, cycle: &str) {
        if let Some(Waiter { wanted, callers, .. }) = self.live.queue.remove(waiter) {
            if !callers.is_empty() {
                self.out.effect(Effect::Left(wanted));
            }
            for caller in callers {
                self.reply(caller.request, Answer::Deadlock { cycle: cycle.into() });
            }
            self.serve();
        }
    }

    /// Grants the lock to those who wait, in their order, until one must go on waiting.
    fn serve(&mut self) {
        if self.live.queue.is_empty() {
            return;
        }
        let mut used = self.used();
        while let Some(Waiter { wanted, callers, .. }) = self.live.queue.pop_if(&used) {
            used.add(wanted.mode);
            self.out.effect(Effect::Left(wanted.clone()));
            self.grant(wanted, &callers);
        }
    }

    fn grant(&mut self, wanted: Wanted, callers: &[Caller]) {
        let last = self.granted.last().map_or(self.saved.token, |lease| lease.token);
        let token = self.now.stamp.max(last + 1);
        self.lasts(token, wanted.ttl_ms);
        for Caller { request, since, .. } in callers {
            let (left_ms, waited_ms) = (wanted.ttl_ms, self.now.ms - since);
            self.reply(*request, Answer::Granted { token, left_ms, waited_ms });
        }
        self.granted.push(Lease { token, wanted, lost: false });
    }

    /// Records the grants, and arms a timer unless one fires in time.
    fn finish(self) {
        let Self { live, out, now, granted, next, .. } = self;
        for lease in granted {
            out.force(Record::Granted(lease));
        }
        let next = next.map(|next| next.min(now.ms.saturating_add(LOOK_EVERY_MS)));
        if let Some(next) = next
            && live.timers.last().is_none_or(|timer| next < *timer)
        {
            push_one(&mut live.timers, next);
            let after_ms = next.saturating_sub(now.ms);
            out.effect(Effect::Arm { timer: Timer(next), after_ms });
        }
    }

    /// The lease with this token, if it is held.
    fn find(&self, token: u64) -> Result<&'a Lease, Answer> {
        let end = match self.saved.lease(token) {
            Some(lease) if self.is_held(lease) => return Ok(lease),
            Some(_) => Some(End::Lost),
            None => self.saved.ended.iter().find(|ended| ended.token == token).map(|e| e.end),
        };
        Err(match end {
            Some(end) => Answer::Ended { end },
            None if token <= self.saved.token => Answer::Ended { end: End::Forgotten },
            None => Answer::NoSuchLease,
        })
    }

    fn is_held(&self, lease: &Lease) -> bool {
        !lease.lost && !self.ended.contains_key(&lease.token)
    }

    /// Whether a lease keeps others from the lock.
    fn counts(&self, lease: &Lease) -> bool {
        self.ended.get(&lease.token) != Some(&true)
    }

    fn used(&self) -> Used {
        let leases = self.saved.leases.iter().filter(|lease| self.counts(lease));
        leases.chain(&self.granted).map(|lease| lease.wanted.mode).collect()
    }

    /// The lock is free of a lease.
    fn end(&mut self, token: u64) {
        self.ended.insert(token, true);
        self.live.ends.remove(token);
        self.is_due(self.now.ms.saturating_add(LOOK_EVERY_MS));
    }

    /// Sets how long a lease or its delay lasts from now on, if it has an end.
    fn lasts(&mut self, token: u64, ms: Option<u64>) {
        if let Some(ms) = ms {
            let end = self.now.ms.saturating_add(ms);
            self.live.ends.set(token, end);
            self.is_due(end);
        }
    }

    fn is_due(&mut self, at: u64) {
        self.next = Some(self.next.map_or(at, |next| next.min(at)));
    }

    fn reply(&mut self, request: RequestId, answer: Answer) {
        self.out.effect(Effect::Reply { request, answer });
    }
}
