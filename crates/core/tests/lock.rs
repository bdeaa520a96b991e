//! The lock machine: one test for each of its rules. Every schedule of small worlds is walked by
//! `handfast-sim`.

mod limits;
mod queue;
mod records;
mod time;

use std::collections::{BTreeMap, BTreeSet};

use handfast_core::{
    id::RequestId,
    lock::{
        Answer, COMES_AGAIN_MS, Effect, End, Input, Live, Lock,
        Mode::{self, Exclusive, Shared},
        Record, Saved, Wanted,
    },
    machine::{Machine, Output},
    time::{Now, Timer},
};

const TTL: u64 = 30_000;
const LONG: u64 = 600_000;

/// A lock with its records, its timers and a clock.
#[derive(Default)]
struct World {
    saved: Saved,
    live: Live,
    now_ms: u64,
    timers: BTreeSet<u64>,
    /// The number of timers that were armed.
    armed: usize,
    requests: u64,
    answers: BTreeMap<RequestId, Answer>,
    /// What else was told to the outside.
    told: Vec<Effect>,
    records: Vec<Record>,
}

impl World {
    fn now(&self) -> Now {
        // Any other number: nothing may depend on how the two clocks compare.
        Now { ms: self.now_ms, stamp: 7_000_000 + self.now_ms * 1_000 }
    }

    fn request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }

    fn tell(&mut self, input: Input) {
        let mut out = Output::new();
        Lock::step(&self.saved, &mut self.live, input, &mut out);
        self.take(out);
    }

    fn take(&mut self, out: Output<Lock>) {
        let (records, effects, forced) = out.into_parts();
        assert_eq!(forced, !records.is_empty(), "effects must wait for {records:?}");
        for record in records {
            assert_eq!(Lock::check(&self.saved, &record), Ok(()), "{record:?}");
            Lock::apply(&mut self.saved, &record);
            self.records.push(record);
        }
        for effect in effects {
            match effect {
                Effect::Reply { request, answer } => {
                    let before = self.answers.insert(request, answer);
                    assert_eq!(before, None, "a request is answered once");
                }
                Effect::Arm { timer: Timer(at), after_ms } => {
                    assert_eq!(after_ms, at.saturating_sub(self.now_ms));
                    self.timers.insert(at);
                    self.armed += 1;
                }
                Effect::TellTime => self.tell(Input::Time(self.now())),
                other => self.told.push(other),
            }
        }
    }

    /// Time passes, and timers fire when they are due.
    fn pass(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        while let Some(at) = self.timers.first().copied().filter(|at| *at <= end) {
            self.timers.remove(&at);
            self.now_ms = self.now_ms.max(at);
            self.tell(Timer(at).into());
        }
        self.now_ms = end;
    }

    /// The node crashes and is started again. Its clock begins anew.
    fn restart(&mut self) {
        let mut saved = Saved::default();
        self.records.iter().for_each(|record| Lock::apply(&mut saved, record));
        assert_eq!(saved, self.saved, "a replay leads to the same state");
        (self.live, self.timers, self.now_ms) = (Live::default(), BTreeSet::new(), 5);
        let mut out = Output::new();
        Lock::restart(&self.saved, &mut self.live, &mut out);
        self.take(out);
    }

    fn acquire(&mut self, wanted: Wanted, wait_ms: u64) -> RequestId {
        let (request, now) = (self.request(), self.now());
        self.tell(Input::Acquire { request, now, wanted, wait_ms });
        request
    }

    fn renew(&mut self, token: u64, ttl_ms: Option<u64>) -> Answer {
        let (request, now) = (self.request(), self.now());
        self.tell(Input::Renew { request, now, token, ttl_ms });
        self.answer(request)
    }

    fn release(&mut self, token: u64) -> Answer {
        let (request, now) = (self.request(), self.now());
        self.tell(Input::Release { request, now, token });
        self.answer(request)
    }

    fn take_away(&mut self, only: Option<u64>) -> Answer {
        let (request, now) = (self.request(), self.now());
        let (reason, by) = ("it hangs".into(), "ada".into());
        self.tell(Input::TakeAway { request, now, only, reason, by });
        self.answer(request)
    }

    fn gone(&mut self, request: RequestId, waiter: &str) {
        let now = self.now();
        self.tell(Input::Gone { request, now, waiter: waiter.into() });
    }

    /// The answer to a request, which must be there.
    fn answer(&mut self, request: RequestId) -> Answer {
        self.answers.remove(&request).expect("an answer")
    }

    /// The token of a request that was granted the lock.
    fn token(&mut self, request: RequestId) -> u64 {
        match self.answer(request) {
            Answer::Granted { token, .. } => token,
            other => panic!("not granted: {other:?}"),
        }
    }

    /// The token of a request that is granted the lock at once.
    fn take_now(&mut self, name: &str, mode: Mode) -> u64 {
        let request = self.acquire(wanted(name, mode), 0);
        self.token(request)
    }

    fn waits(&self, request: RequestId) -> bool {
        !self.answers.contains_key(&request)
    }

    /// The owners that hold the lock.
    fn holders(&self) -> Vec<&str> {
        self.saved.leases.iter().map(|lease| &*lease.wanted.owner).collect()
    }
}

/// A request with the name of its owner.
fn wanted(name: &str, mode: Mode) -> Wanted {
    Wanted { request: name.into(), owner: name.into(), mode, ttl_ms: Some(TTL), delay_ms: 0 }
}

const fn ended(end: End) -> Answer {
    Answer::Ended { end }
}

#[test]
fn a_token_is_higher_than_all_before() {
    let mut lock = World::default();
    let mut last = 0;
    for (name, ms) in [("a", 0), ("b", 0), ("c", 10), ("d", 0)] {
        lock.pass(ms);
        let token = lock.take_now(name, Exclusive);
        assert!(token > last && token >= lock.now().stamp, "{token} after {last}");
        last = token;
        assert_eq!(lock.release(token), ended(End::Released));
    }
    lock.restart();
    // The clock of the system was set back.
    lock.pass(4);
    let (request, now) = (lock.request(), Now { ms: 9, stamp: 3 });
    let wanted = wanted("e", Exclusive);
    lock.tell(Input::Acquire { request, now, wanted, wait_ms: 0 });
    assert!(lock.token(request) > last);
}

#[test]
fn many_grants_at_once_have_different_tokens() {
    let mut lock = World::default();
    let writer = lock.take_now("writer", Exclusive);
    let readers = ["a", "b", "c"].map(|name| lock.acquire(wanted(name, Shared), LONG));
    lock.release(writer);
    let tokens = readers.map(|reader| lock.token(reader));
    assert!(writer < tokens[0] && tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[test]
fn a_lock_that_is_held_is_refused_at_once_without_a_wait() {
    let mut lock = World::default();
    lock.take_now("a", Exclusive);
    let b = lock.acquire(wanted("b", Exclusive), 0);
    assert_eq!(lock.answer(b), Answer::Held { place: 0 });
    lock.acquire(wanted("c", Exclusive), LONG);
    let d = lock.acquire(wanted("d", Exclusive), 0);
    assert_eq!(lock.answer(d), Answer::Held { place: 1 });
    assert_eq!(lock.live.queue.len(), 1, "only `c` has a place");
}

#[test]
fn a_lease_is_released_once_and_only_by_its_token() {
    let mut lock = World::default();
    let a = lock.take_now("a", Exclusive);
    assert_eq!(lock.release(a + 1), Answer::NoSuchLease);
    assert_eq!(lock.release(a - 1), ended(End::Forgotten));
    assert_eq!(lock.holders(), ["a"]);
    assert_eq!(lock.release(a), ended(End::Released));
    let b = lock.take_now("b", Exclusive);
    // The answer was lost, and the request is sent again.
    assert_eq!(lock.release(a), ended(End::Released));
    assert_eq!(lock.renew(a, None), ended(End::Released));
    assert_eq!(lock.holders(), ["b"]);
    assert_eq!(lock.release(b), ended(End::Released));
}

#[test]
fn a_request_never_gets_a_second_lease() {
    let mut lock = World::default();
    let a = lock.take_now("a", Exclusive);
    lock.pass(10_000);
    let again = lock.acquire(wanted("a", Exclusive), LONG);
    let left_ms = Some(TTL - 10_000);
    assert_eq!(lock.answer(again), Answer::Granted { token: a, left_ms, waited_ms: 0 });
    lock.restart();
    assert_eq!(lock.take_now("a", Exclusive), a);
    lock.release(a);
    for again in 0..2 {
        let again = lock.acquire(wanted("a", Exclusive), again * LONG);
        assert_eq!(lock.answer(again), ended(End::Released));
        lock.restart();
    }
    assert!(lock.holders().is_empty());
}

#[test]
fn a_name_belongs_to_one_owner_and_mode() {
    let mut lock = World::default();
    let a = lock.take_now("a", Exclusive);
    lock.acquire(wanted("b", Exclusive), LONG);
    let others = |name| {
        let other = Wanted { owner: "other".into(), ..wanted(name, Exclusive) };
        [other, wanted(name, Shared)]
    };
    let refuses_others = |lock: &mut World| {
        for other in others("a").into_iter().chain(others("b")) {
            let request = lock.acquire(other, LONG);
            assert_eq!(lock.answer(request), Answer::OtherRequest);
        }
    };
    refuses_others(&mut lock);
    lock.release(a);
    refuses_others(&mut lock);
}

#[test]
fn an_operator_takes_the_lock_away_from_all_holders() {
    let mut lock = World::default();
    let tokens = ["a", "b"].map(|name| lock.take_now(name, Shared));
    let writer = lock.acquire(wanted("writer", Exclusive), LONG);
    assert_eq!(lock.take_away(None), Answer::TakenAway { tokens: tokens.into() });
    let writer = lock.token(writer);
    assert_eq!(lock.renew(tokens[0], None), ended(End::TakenAway));
    assert_eq!(lock.release(tokens[1]), ended(End::TakenAway));
    let again = lock.acquire(wanted("a", Shared), 0);
    assert_eq!(lock.answer(again), ended(End::TakenAway));
    assert_eq!(lock.holders(), ["writer"]);
    assert!(lock.saved.ended.iter().all(|ended| ended.why.as_deref() == Some("ada: it hangs")));
    lock.release(writer);
    assert_eq!(lock.take_away(None), Answer::TakenAway { tokens: Vec::new() });
}

#[test]
fn an_operator_takes_the_lock_away_from_nobody_else() {
    let mut lock = World::default();
    let a = lock.take_now("a", Exclusive);
    let b = lock.acquire(wanted("b", Exclusive), LONG);
    lock.release(a);
    let b = lock.token(b);
    assert_eq!(lock.take_away(Some(a)), ended(End::Released));
    assert_eq!(lock.take_away(Some(b + 1)), Answer::NoSuchLease);
    assert_eq!(lock.holders(), ["b"]);
    assert_eq!(lock.take_away(Some(b)), Answer::TakenAway { tokens: vec![b] });
}

#[test]
fn a_transaction_holds_its_lock_until_it_has_ended() {
    let mut lock = World::default();
    let transaction = Wanted { ttl_ms: None, ..wanted("t1", Exclusive) };
    let request = lock.acquire(transaction, 0);
    let Answer::Granted { token, left_ms: None, .. } = lock.answer(request) else { panic!() };
    let b = lock.acquire(wanted("b", Exclusive), 10 * LONG);
    lock.pass(5 * LONG);
    lock.restart();
    lock.pass(5 * LONG);
    assert_eq!(lock.renew(token, None), Answer::NoSuchLease);
    assert_eq!(lock.renew(token, Some(TTL)), Answer::NoSuchLease);
    lock.pass(5 * LONG);
    assert_eq!(lock.holders(), ["t1"]);
    assert_eq!(lock.release(token), ended(End::Released));
    assert!(!Lock::is_idle(&lock.live), "it is perhaps held again soon");
    assert!(lock.waits(b), "the node that it asked has crashed");
}
