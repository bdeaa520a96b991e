//! The machine of a consumer group: one test for each of its rules. Every schedule of small worlds
//! is walked by `handfast-sim`.

mod limits;
mod parked;
mod records;

use std::{collections::BTreeMap, sync::Arc};

use handfast_core::{
    group::{
        Answer, Ask, Consumers, Effect, Event, Input, Live, Record, Retry, Saved, Settings, Waiting,
    },
    id::RequestId,
    machine::{Machine, Output},
    time::{Now, Timer},
};

const LEASE: u64 = 30_000;
const PAUSE: u64 = 1_000;

/// A group with its records, its timer, a clock and a store.
struct World {
    saved: Saved,
    live: Live,
    now_ms: u64,
    timer: Option<u64>,
    requests: u64,
    answers: BTreeMap<RequestId, Answer>,
    records: Vec<Record>,
    /// The key of each event of the store; empty for one that is not for the group.
    store: Vec<String>,
    /// Reads that wait for new events.
    reads: Vec<Effect>,
    /// Whether the store does not answer.
    is_stuck: bool,
    /// The keys that were reported as parked.
    parked: Vec<Arc<str>>,
}

impl World {
    fn new(store: &[&str]) -> Self {
        Self::with(store, Retry { attempts: 2, first_ms: PAUSE, cap_ms: PAUSE, skips: false })
    }

    fn with(store: &[&str], retry: Retry) -> Self {
        let mut world = Self {
            saved: Saved::default(),
            live: Live::default(),
            now_ms: 0,
            timer: None,
            requests: 0,
            answers: BTreeMap::new(),
            records: Vec::new(),
            store: store.iter().map(|key| (*key).into()).collect(),
            reads: Vec::new(),
            is_stuck: false,
            parked: Vec::new(),
        };
        let settings = Settings { retry, ..Settings::default() };
        let created = world.ask(Ask::Create { settings, after: 0 });
        assert_eq!(created, Answer::Created { is_new: true });
        world
    }

    fn now(&self) -> Now {
        Now { ms: self.now_ms, stamp: 7_000_000 + self.now_ms * 1_000 }
    }

    fn tell(&mut self, input: Input) {
        let mut out = Output::new();
        Consumers::step(&self.saved, &mut self.live, input, &mut out);
        self.take(out);
    }

    fn take(&mut self, out: Output<Consumers>) {
        let (records, effects, forced) = out.into_parts();
        // Nothing is told that rests on these.
        let is_lazy = |r: &Record| matches!(r, Record::Returned { .. } | Record::Passed { .. });
        assert_eq!(forced, !records.iter().all(is_lazy), "effects must wait for {records:?}");
        for record in records {
            assert_eq!(Consumers::check(&self.saved, &record), Ok(()), "{record:?}");
            Consumers::apply(&mut self.saved, &record);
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
                    self.timer = Some(at);
                }
                Effect::Disarm => self.timer = None,
                Effect::TellTime => self.tell(Input::Time(self.now())),
                Effect::Read { .. } | Effect::Find { .. } => self.reads.push(effect),
                Effect::Parked(key, _) => self.parked.push(key),
                Effect::LeaseOver(_) | Effect::Skipped(_) => {}
            }
        }
        self.read();
    }

    /// The store answers reads, unless they wait for new events.
    fn read(&mut self) {
        let last = self.store.len() as u64;
        if self.is_stuck {
            return;
        }
        let is_new = |read: &Effect| !matches!(read, Effect::Read { after, .. } if *after >= last);
        while let Some(place) = self.reads.iter().position(is_new) {
            let now = self.now();
            let input = match self.reads.remove(place) {
                Effect::Read { group, after } => {
                    let events = self.events(after, last, None);
                    Input::Read { now, group: group.id, events, to: last }
                }
                Effect::Find { group, key, after, to } => {
                    let events = self.events(after, to, Some(&key));
                    Input::Found { now, group: group.id, key, after, events, to }
                }
                other => unreachable!("{other:?}"),
            };
            self.tell(input);
        }
    }

    fn events(&self, after: u64, to: u64, only: Option<&str>) -> Vec<(u64, Event)> {
        let all = (1..)
            .zip(&self.store)
            .filter(|(p, key)| (after + 1..=to).contains(p) && !key.is_empty());
        let wanted = all.filter(|(_, key)| only.is_none_or(|only| only == *key));
        wanted.map(|(p, key)| (p, Event { key: key.as_str().into(), bytes: 100 })).collect()
    }

    fn append(&mut self, key: &str) {
        self.store.push(key.into());
        self.read();
    }

    /// Time passes, and the timer fires when it is due.
    fn pass(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        while let Some(at) = self.timer.take_if(|at| *at <= end) {
            self.now_ms = self.now_ms.max(at);
            self.tell(Timer(at).into());
        }
        self.now_ms = end;
    }

    /// The node crashes and is started again. Its clock goes on.
    fn restart(&mut self) {
        let mut saved = Saved::default();
        self.records.iter().for_each(|record| Consumers::apply(&mut saved, record));
        assert_eq!(saved, self.saved, "a replay leads to the same state");
        (self.live, self.timer) = (Live::default(), None);
        self.reads.clear();
        let mut out = Output::new();
        Consumers::restart(&self.saved, &mut self.live, &mut out);
        self.take(out);
    }

    fn send(&mut self, ask: Ask) -> RequestId {
        self.requests += 1;
        let (request, now) = (RequestId(self.requests), self.now());
        self.tell(Input::Ask { request, now, ask });
        request
    }

    /// Asks for something that is answered at once.
    fn ask(&mut self, ask: Ask) -> Answer {
        let request = self.send(ask);
        self.answer(request)
    }

    /// The answer to a request, which must be there.
    fn answer(&mut self, request: RequestId) -> Answer {
        self.answers.remove(&request).expect("an answer")
    }

    /// A worker asks for events, and waits for so long.
    fn wait(&mut self, limit: usize, wait_ms: u64, name: Option<&str>) -> RequestId {
        let take = Waiting {
            request: RequestId(0),
            name: name.map(Into::into),
            worker: "w".into(),
            limit,
            lease_ms: LEASE,
            until: self.now_ms + wait_ms,
            last: self.store.len() as u64,
        };
        self.send(Ask::Take(take))
    }

    /// The lease and the positions of the events that a worker gets at once.
    #[track_caller]
    fn get(&mut self, limit: usize) -> (u64, Vec<u64>) {
        let request = self.wait(limit, 0, None);
        given(&self.answer(request))
    }

    fn done(&mut self, lease: u64, events: &[u64]) -> Answer {
        self.ask(Ask::Done { lease, events: Some(events.into()), is_last: false })
    }

    fn fail(&mut self, lease: u64, position: u64) -> Answer {
        self.ask(Ask::Failed { lease, position, reason: "no".into() })
    }

    fn gone(&mut self, request: RequestId) {
        let now = self.now();
        self.tell(Input::Gone { request, now });
    }
}

/// The lease and the events of an answer.
#[track_caller]
fn given(answer: &Answer) -> (u64, Vec<u64>) {
    match answer {
        Answer::Given { lease, events, .. } => (*lease, events.keys().copied().collect()),
        Answer::Nothing => (0, Vec::new()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn workers_share_keys_and_each_key_stays_in_order() {
    let mut group = World::new(&["a", "b", "a", "c", "b"]);
    let (first, events) = group.get(2);
    assert_eq!(events, [1, 2]);
    // Events 3 and 5 wait for the first worker.
    let (second, events) = group.get(9);
    assert_eq!(events, [4]);
    assert_eq!(group.done(first, &[1]), Answer::Done);
    let (third, events) = group.get(9);
    assert_eq!(events, [3]);
    for (lease, event) in [(second, 4), (third, 3), (first, 2)] {
        assert_eq!(group.done(lease, &[event]), Answer::Done);
    }
    assert_eq!(group.saved.position, 4);
    let (last, events) = group.get(9);
    assert_eq!(events, [5]);
    assert_eq!(group.ask(Ask::Done { lease: last, events: None, is_last: false }), Answer::Done);
    assert_eq!((group.saved.position, group.saved.done.len()), (5, 0));
}

#[test]
fn a_worker_that_waits_gets_new_events_at_once() {
    let mut group = World::new(&[]);
    let waiting = group.wait(9, 20_000, None);
    group.append("");
    assert!(!group.answers.contains_key(&waiting), "it is not for the group");
    group.append("a");
    assert_eq!(given(&group.answer(waiting)).1, [2]);
    let waiting = group.wait(9, 20_000, None);
    group.pass(20_000);
    assert_eq!(group.answer(waiting), Answer::Nothing);
}

#[test]
fn events_of_a_lease_that_is_over_go_to_others_and_its_acknowledgement_is_late() {
    let mut group = World::new(&["a", "b"]);
    let (late, _) = group.get(9);
    group.pass(LEASE - 1);
    assert_eq!(group.ask(Ask::Renew { lease: late }), Answer::Renewed { left_ms: LEASE });
    group.pass(LEASE - 1);
    assert_eq!(group.get(9).1, [0; 0]);
    group.pass(1);
    let (next, events) = group.get(9);
    assert_eq!(events, [1], "one of them may have ended the worker: they are given one by one");
    assert_eq!(group.done(late, &[1, 2]), Answer::LeaseLost);
    assert_eq!(group.ask(Ask::Renew { lease: late }), Answer::LeaseLost);
    assert_eq!(group.done(next, &[1]), Answer::Done);
    assert_eq!(group.get(9).1, [2]);
}

#[test]
fn a_lease_outlasts_a_restart() {
    let mut group = World::new(&["a", "a", "b"]);
    let (lease, events) = group.get(2);
    assert_eq!(events, [1, 2]);
    group.restart();
    assert_eq!(group.get(9).1, [3]);
    assert_eq!(group.done(lease, &[1]), Answer::Done);
    group.restart();
    assert_eq!(group.done(lease, &[1]), Answer::Done, "it is sent again");
    assert_eq!(group.done(lease, &[2]), Answer::Done);
    assert_eq!(group.done(lease, &[2]), Answer::Done, "it is sent again");
    assert!(group.saved.is_handled("a", 2));
    group.pass(LEASE);
    assert_eq!(group.get(9).1, [3]);
}

#[test]
fn the_same_request_gets_the_same_events() {
    let mut group = World::new(&["a", "b"]);
    let first = group.wait(1, 0, Some("r"));
    let first = group.answer(first);
    group.restart();
    let again = group.wait(1, 0, Some("r"));
    assert_eq!(group.answer(again), first);
    let waiting = group.wait(9, LEASE, Some("s"));
    assert_eq!(given(&group.answer(waiting)).1, [2]);
}

#[test]
fn a_worker_that_goes_before_its_answer_gets_nothing() {
    let mut group = World::new(&["a"]);
    let told = group.wait(9, 0, None);
    group.gone(told);
    let (lease, events) = group.get(9);
    assert_eq!(events, [1]);
    let waiting = group.wait(9, LEASE, None);
    group.gone(waiting);
    assert_eq!(group.ask(Ask::Done { lease, events: Some(vec![]), is_last: true }), Answer::Done);
    assert!(!group.answers.contains_key(&waiting));
    assert_eq!(group.get(9).1, [1], "it was given back");
}

#[test]
fn acknowledgements_must_keep_the_order_of_a_key() {
    let mut group = World::new(&["a", "a", "b"]);
    let (lease, _) = group.get(9);
    assert_eq!(group.done(lease, &[2, 3]), Answer::OutOfOrder { before: 1 });
    assert_eq!(group.fail(lease, 2), Answer::OutOfOrder { before: 1 });
    assert_eq!(group.done(lease, &[3, 4]), Answer::LeaseLost, "it never had event 4");
    assert_eq!(group.done(lease, &[3]), Answer::Done);
    assert_eq!(group.done(lease, &[2, 1, 3]), Answer::Done);
    assert_eq!(group.saved.position, 3);
}

#[test]
fn deleted_events_hold_nobody_up() {
    let mut group = World::new(&["a", "a", "b", "a"]);
    let (lease, _) = group.get(3);
    assert_eq!(group.ask(Ask::Deleted { lease, events: vec![2, 3] }), Answer::Done);
    assert_eq!(group.done(lease, &[1]), Answer::Done);
    assert_eq!(group.saved.position, 3);
    assert_eq!(group.get(9).1, [4]);
}

#[test]
fn a_group_keeps_its_settings_until_it_is_deleted() {
    let mut group = World::new(&["a"]);
    let settings = group.saved.group.as_ref().unwrap().settings.clone();
    let same = Ask::Create { settings: settings.clone(), after: 7 };
    assert_eq!(group.ask(same.clone()), Answer::Created { is_new: false });
    let other = Settings { prefix: "order-".into(), ..settings };
    assert_eq!(group.ask(Ask::Create { settings: other, after: 0 }), Answer::OtherSettings);
    let (lease, _) = group.get(9);
    let waiting = group.wait(9, LEASE, None);
    assert_eq!(group.ask(Ask::Delete), Answer::Deleted);
    assert_eq!(group.answer(waiting), Answer::NoSuchGroup);
    assert_eq!(group.done(lease, &[1]), Answer::NoSuchGroup);
    assert!(!Consumers::is_open(&group.saved) && Consumers::is_idle(&group.live));
    assert_eq!(group.ask(same), Answer::Created { is_new: true });
    assert!(group.saved.token > lease, "leases of the deleted group are never valid again");
}

fn arc(key: &str) -> Arc<str> {
    key.into()
}

#[test]
fn an_event_that_kills_workers_is_found_however_deep_it_is_in_its_batch() {
    let mut group = World::new(&["a"; 20]);
    let mut killed = 0;
    while group.parked.is_empty() {
        match group.get(100) {
            (_, events) if events.contains(&20) => {
                killed += 1;
                group.pass(LEASE + PAUSE);
            }
            (lease, events) => assert_eq!(group.done(lease, &events), Answer::Done),
        }
    }
    assert_eq!(killed, 3, "once with its batch, and once for each attempt");
}

#[test]
fn events_after_those_of_a_lease_that_is_over_come_together_again() {
    let mut group = World::new(&["a"; 4]);
    group.get(2);
    group.pass(LEASE);
    for wanted in [&[1][..], &[2], &[3, 4]] {
        let (lease, events) = group.get(9);
        assert_eq!(events, wanted);
        group.done(lease, &events);
    }
}

#[test]
fn events_that_may_kill_a_worker_come_alone_also_after_one_of_them_is_skipped() {
    let retry = Retry { attempts: 1, skips: true, ..Retry::default() };
    let mut group = World::with(&["a"; 3], retry);
    for wanted in [&[1, 2, 3][..], &[1], &[2]] {
        assert_eq!(group.get(9).1, wanted);
        group.pass(LEASE);
    }
}
