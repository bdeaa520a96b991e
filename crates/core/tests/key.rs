//! The machine of an idempotency key: one test for each of its rules. Every schedule of small
//! worlds is walked by `handfast-sim`.

mod records;
mod waiting;

use std::{collections::BTreeMap, sync::Arc};

use handfast_core::{
    id::RequestId,
    key::{
        Answer, Begin, Effect, End, Input, Key, Live, POINTS_MAX, Point, RUNS_MAX, Record,
        Response, Saved, WAITING_MAX, Waiting,
    },
    machine::{Machine, Output},
    time::{Now, Timer},
};

const LEASE: u64 = 60_000;
const RETAIN: u64 = 3_600_000;
const LONG: u64 = 600_000;

/// A key with its records, its timer and a clock.
#[derive(Default)]
struct World {
    saved: Saved,
    live: Live,
    now_ms: u64,
    timer: Option<u64>,
    requests: u64,
    answers: BTreeMap<RequestId, Answer>,
    records: Vec<Record>,
    leases_over: usize,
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
        Key::step(&self.saved, &mut self.live, input, &mut out);
        self.take(out);
    }

    fn take(&mut self, out: Output<Key>) {
        let (records, effects, forced) = out.into_parts();
        // Nothing is told that rests on these.
        let is_lazy = |record: &Record| {
            let is_over = |end| end == End::LeaseOver;
            matches!(record, Record::Withdrawn { .. })
                || matches!(record, Record::Ended { ended, .. } if is_over(ended.end))
        };
        assert_eq!(forced, !records.iter().all(is_lazy), "effects must wait for {records:?}");
        for record in records {
            assert_eq!(Key::check(&self.saved, &record), Ok(()), "{record:?}");
            Key::apply(&mut self.saved, &record);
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
                Effect::LeaseOver(_) => self.leases_over += 1,
            }
        }
        let is_over = !Key::is_open(&self.saved);
        assert_eq!(is_over, Key::is_idle(&self.live), "an ended key leaves memory at once");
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
        self.records.iter().for_each(|record| Key::apply(&mut saved, record));
        assert_eq!(saved, self.saved, "a replay leads to the same state");
        (self.live, self.timer) = (Live::default(), None);
        let mut out = Output::new();
        Key::restart(&self.saved, &mut self.live, &mut out);
        self.take(out);
    }

    /// A request comes, and waits for so long.
    fn begin(&mut self, begin: Begin, wait_ms: u64) -> RequestId {
        self.begin_with(begin, wait_ms, true)
    }

    fn begin_with(&mut self, begin: Begin, wait_ms: u64, runs_unknown: bool) -> RequestId {
        let (request, now) = (self.request(), self.now());
        let until = now.ms + wait_ms;
        self.tell(Input::Begin { now, waiting: Waiting { request, begin, runs_unknown, until } });
        request
    }

    /// A request comes, and does not wait.
    fn ask(&mut self, begin: Begin) -> Answer {
        let request = self.begin(begin, 0);
        self.answer(request)
    }

    /// The token of a run that begins at once.
    fn run(&mut self) -> u64 {
        token(&self.ask(asked()))
    }

    fn renew(&mut self, token: u64, lease_ms: Option<u64>) -> Answer {
        let (request, now) = (self.request(), self.now());
        self.tell(Input::Renew { request, now, token, lease_ms });
        self.answer(request)
    }

    fn checkpoint(&mut self, token: u64, name: &str, data: &str) -> Answer {
        let (request, now) = (self.request(), self.now());
        self.tell(Input::Checkpoint { request, now, token, point: point(name, data) });
        self.answer(request)
    }

    fn complete(&mut self, token: u64, end: End) -> Answer {
        let response = end.is_final().then(|| response("first"));
        self.complete_with(token, end, response)
    }

    fn complete_with(&mut self, token: u64, end: End, response: Option<Arc<Response>>) -> Answer {
        let (request, now) = (self.request(), self.now());
        self.tell(Input::Complete { request, now, token, end, response });
        self.answer(request)
    }

    fn release(&mut self, attempt: Option<u32>) -> Answer {
        let (request, now) = (self.request(), self.now());
        self.tell(Input::Release { request, now, attempt, why: "ada: it hangs".into() });
        self.answer(request)
    }

    fn gone(&mut self, request: RequestId) {
        let now = self.now();
        self.tell(Input::Gone { request, now });
    }

    /// The answer to a request, which must be there.
    fn answer(&mut self, request: RequestId) -> Answer {
        self.answers.remove(&request).expect("an answer")
    }

    fn waits(&self, request: RequestId) -> bool {
        !self.answers.contains_key(&request)
    }

    fn state(&self) -> &str {
        Key::summary(&self.saved).state
    }
}

fn asked() -> Begin {
    let fingerprint = [("body".into(), "sha256:1".into()), ("method".into(), "sha256:2".into())];
    Begin {
        fingerprint: Arc::new(fingerprint.into()),
        lease_ms: LEASE,
        retain_ms: RETAIN,
        ..Begin::default()
    }
}

fn named(request: &str) -> Begin {
    Begin { request: Some(request.into()), ..asked() }
}

fn point(name: &str, data: &str) -> Point {
    Point { name: name.into(), data: data.into() }
}

fn response(body: &str) -> Arc<Response> {
    Arc::new(Response { status: 201, body: body.into(), ..Response::default() })
}

#[track_caller]
fn token(answer: &Answer) -> u64 {
    match answer {
        Answer::Runs { token, .. } => *token,
        other => panic!("it does not run: {other:?}"),
    }
}

#[track_caller]
fn assert_ended(answer: &Answer, as_what: End) {
    assert!(matches!(answer, Answer::Ended { end, .. } if *end == as_what), "{answer:?}");
}

#[test]
fn a_request_runs_once_and_all_others_get_its_answer() {
    let mut key = World::default();
    let answer = key.ask(asked());
    let (token, lease_ms) = (token(&answer), LEASE);
    assert_eq!(answer, Answer::Runs { token, attempt: 1, lease_ms, points: Vec::new() });
    key.pass(1_000);
    assert_eq!(key.ask(asked()), Answer::Running { left_ms: LEASE - 1_000 });
    let at = key.now().stamp;
    assert_eq!(
        key.complete(token, End::Done),
        Answer::Ended { end: End::Done, at, until: at + RETAIN * 1_000 }
    );
    for _ in 0..2 {
        let records = key.records.len();
        key.pass(10);
        let until = at + RETAIN * 1_000;
        assert_eq!(key.ask(asked()), Answer::Done { response: response("first"), at, until });
        assert_eq!(key.records.len(), records, "a replay needs no record");
        key.restart();
    }
}

#[test]
fn a_failure_for_good_is_repeated_too() {
    let mut key = World::default();
    let run = key.run();
    assert_ended(&key.complete(run, End::Failed), End::Failed);
    assert!(matches!(key.ask(asked()), Answer::Done { .. }));
    assert_eq!(key.state(), "failed");
}

#[test]
fn a_repeated_end_gets_the_answer_of_the_first() {
    let mut key = World::default();
    let run = key.run();
    let first = key.complete(run, End::Done);
    key.restart();
    assert_eq!(key.complete_with(run, End::Done, Some(response("second"))), first);
    assert_eq!(key.complete(run, End::Retry), Answer::OtherEnd { end: End::Done });
    assert_eq!(key.renew(run, None), Answer::OtherEnd { end: End::Done });
    let answer = key.ask(asked());
    assert!(matches!(&answer, Answer::Done { response, .. } if response.body == "first"));
}

#[test]
fn a_repeated_end_is_known_when_the_next_run_has_begun() {
    let mut key = World::default();
    let first = key.run();
    let answer = key.complete(first, End::Retry);
    let second = key.run();
    assert_eq!(key.complete(first, End::Retry), answer);
    assert_eq!(key.complete(first, End::Done), Answer::Superseded);
    assert_ended(&key.complete(second, End::Done), End::Done);
}

#[test]
fn whoever_takes_over_fences_the_late_run_off() {
    let mut key = World::default();
    let late = key.run();
    key.pass(LEASE - 1);
    assert!(matches!(key.ask(asked()), Answer::Running { left_ms: 1 }));
    key.pass(1);
    assert_eq!((key.state(), key.leases_over), ("unknown", 1));
    let next = key.run();
    assert!(next > late, "{next} after {late}");
    assert_eq!(key.renew(late, None), Answer::Superseded);
    assert_eq!(key.checkpoint(late, "charge", "1"), Answer::Superseded);
    assert_eq!(key.complete(late, End::Done), Answer::Superseded);
    assert_eq!(key.complete(late + 1, End::Done), Answer::Superseded);
    assert!(key.saved.points.is_empty());
    assert_ended(&key.complete(next, End::Done), End::Done);
}

#[test]
fn a_late_end_is_accepted_while_nobody_has_taken_over() {
    let mut key = World::default();
    let late = key.run();
    key.pass(LONG);
    key.restart();
    assert_ended(&key.complete(late, End::Done), End::Done);
    assert!(matches!(key.ask(asked()), Answer::Done { .. }));
}

#[test]
fn a_late_renewal_or_step_brings_the_run_back() {
    for renews in [true, false] {
        let mut key = World::default();
        let late = key.run();
        key.pass(LONG);
        let answer = if renews { key.renew(late, None) } else { key.checkpoint(late, "a", "1") };
        assert_eq!(answer, Answer::Renewed { lease_ms: LEASE });
        key.restart();
        assert_eq!(key.ask(asked()), Answer::Running { left_ms: LEASE });
        assert_ended(&key.complete(late, End::Done), End::Done);
    }
}

#[test]
fn a_renewal_extends_the_lease_and_never_shortens_it() {
    let mut key = World::default();
    let run = key.run();
    key.pass(LEASE - 1);
    assert_eq!(key.renew(run, Some(100)), Answer::Renewed { lease_ms: 100 });
    assert_eq!(key.renew(run, None), Answer::Renewed { lease_ms: LEASE });
    assert_eq!(key.renew(run, Some(100)), Answer::Renewed { lease_ms: LEASE });
    key.pass(LEASE - 1);
    assert_eq!(key.state(), "running");
    assert_eq!(key.records.len(), 1, "such renewals need no record");
    assert_eq!(key.renew(run, Some(LONG)), Answer::Renewed { lease_ms: LONG });
    // Its owner was told that it lasts for so long, whatever happens to the node.
    key.restart();
    key.pass(LONG - 1);
    assert_eq!(key.state(), "running");
    key.pass(1);
    assert_eq!(key.state(), "unknown");
}

#[test]
fn after_a_restart_the_whole_lease_runs_again() {
    let mut key = World::default();
    key.run();
    key.pass(LEASE - 1);
    key.restart();
    key.pass(LEASE - 1);
    assert_eq!(key.state(), "running");
    key.pass(1);
    assert_eq!(key.state(), "unknown");
}

#[test]
fn an_unknown_request_runs_again_only_if_it_may() {
    for says_so in [true, false] {
        let mut key = World::default();
        let run = key.run();
        match says_so {
            true => assert_ended(&key.complete(run, End::Unknown), End::Unknown),
            false => key.pass(LEASE),
        }
        let refuses = key.begin_with(asked(), LONG, false);
        assert_eq!(key.answer(refuses), Answer::Unknown { attempt: 1 });
        assert!(matches!(key.ask(asked()), Answer::Runs { attempt: 2, .. }));
    }
}

#[test]
fn its_owner_can_still_learn_what_became_of_an_unknown_request() {
    let mut key = World::default();
    let run = key.run();
    assert_ended(&key.complete(run, End::Unknown), End::Unknown);
    assert_eq!(key.renew(run, None), Answer::OtherEnd { end: End::Unknown });
    assert_ended(&key.complete(run, End::Done), End::Done);
    assert!(matches!(key.ask(asked()), Answer::Done { .. }));
}

#[test]
fn another_request_is_refused_with_the_parts_that_differ() {
    let mut key = World::default();
    let run = key.run();
    let other = |parts: &[(&str, &str)]| {
        let parts = parts.iter().map(|(name, digest)| ((*name).into(), (*digest).into()));
        Begin { fingerprint: Arc::new(parts.collect()), ..asked() }
    };
    let differs = |names: &[&str]| Answer::Reused {
        differs: names.iter().map(|name| (*name).into()).collect(),
    };
    for _ in 0..2 {
        let body = other(&[("body", "sha256:9"), ("method", "sha256:2")]);
        assert_eq!(key.ask(body), differs(&["body"]));
        let missing = other(&[("method", "sha256:2"), ("tenant", "sha256:3")]);
        assert_eq!(key.ask(missing), differs(&["body", "tenant"]));
        let upgraded = other(&[("body", "blake3:9"), ("method", "sha256:2")]);
        assert!(!matches!(key.ask(upgraded), Answer::Reused { .. }), "another algorithm");
        key.complete(run, End::Done);
    }
}

#[test]
fn a_request_that_may_be_tried_again_may_be_corrected() {
    let corrected =
        Begin { fingerprint: Arc::new([("body".into(), "sha256:9".into())].into()), ..asked() };
    for (has_point, end) in [(false, End::Retry), (true, End::Retry), (false, End::Unknown)] {
        let mut key = World::default();
        let run = key.run();
        if has_point {
            key.checkpoint(run, "charge", "7");
        }
        key.complete(run, end);
        let answer = key.ask(corrected.clone());
        if has_point || end == End::Unknown {
            assert!(matches!(answer, Answer::Reused { .. }), "{answer:?}");
        } else {
            assert!(matches!(answer, Answer::Runs { attempt: 2, .. }), "{answer:?}");
            assert!(matches!(key.ask(asked()), Answer::Reused { .. }), "the corrected one counts");
        }
    }
}

#[test]
fn recovery_points_survive_into_the_next_run() {
    let mut key = World::default();
    let first = key.run();
    assert_eq!(key.checkpoint(first, "charge", "7"), Answer::Renewed { lease_ms: LEASE });
    // The answer was lost, and the request is sent again.
    assert_eq!(key.checkpoint(first, "charge", "7"), Answer::Renewed { lease_ms: LEASE });
    assert_eq!(key.checkpoint(first, "charge", "8"), Answer::OtherPoint);
    key.complete(first, End::Retry);
    key.restart();
    let answer = key.ask(asked());
    let Answer::Runs { token, attempt: 2, points, .. } = answer else { panic!("{answer:?}") };
    assert_eq!(points, [point("charge", "7")]);
    for number in 1..POINTS_MAX {
        let answer = key.checkpoint(token, &number.to_string(), "0");
        assert_eq!(answer, Answer::Renewed { lease_ms: LEASE });
    }
    assert_eq!(key.checkpoint(token, "last", "0"), Answer::TooManyPoints);
}

#[test]
fn an_ended_key_is_new_again_when_its_time_is_over() {
    for end in [End::Done, End::Failed, End::Retry, End::Unknown] {
        let mut key = World::default();
        let old = key.run();
        key.checkpoint(old, "charge", "7");
        key.complete(old, end);
        key.restart();
        key.pass(RETAIN - 1);
        assert!(key.saved.last(key.now_ms).is_some());
        key.pass(1);
        assert_eq!(key.release(None), Answer::NoSuchKey);
        // Even for another request.
        let other =
            Begin { fingerprint: Arc::new([("body".into(), "a:1".into())].into()), ..asked() };
        let answer = key.ask(other);
        let new = token(&answer);
        assert!(new > old);
        assert_eq!(
            answer,
            Answer::Runs { token: new, attempt: 1, lease_ms: LEASE, points: vec![] }
        );
        assert_eq!(key.complete(old, end), Answer::Superseded);
    }
}

#[test]
fn a_token_is_higher_than_those_of_a_forgotten_key() {
    let mut key = World::default();
    let old = key.run();
    let mut forgotten = World { now_ms: 1, ..World::default() };
    assert!(forgotten.run() > old);
}

#[test]
fn an_operator_releases_a_key() {
    let mut key = World::default();
    let run = key.run();
    assert_eq!(key.release(Some(2)), Answer::Superseded);
    assert_eq!(key.release(Some(1)), Answer::Released);
    assert_eq!(key.release(Some(1)), Answer::Released, "the same once more");
    assert_eq!(key.complete(run, End::Done), Answer::Superseded);
    assert_eq!(key.renew(run, None), Answer::Superseded);
    assert_eq!(key.state(), "retry");
    // Now even those run that would not after an unknown end.
    let next = key.begin_with(asked(), 0, false);
    let next = token(&key.answer(next));
    let why = key.saved.runs[0].end.as_ref().and_then(|ended| ended.why.as_deref());
    assert_eq!(why, Some("ada: it hangs"));
    key.complete(next, End::Done);
    assert_eq!(key.release(None), Answer::OtherEnd { end: End::Done });
}

#[test]
fn only_the_last_runs_are_remembered() {
    let mut key = World::default();
    for _ in 0..2 * RUNS_MAX {
        let run = key.run();
        key.complete(run, End::Retry);
    }
    assert_eq!(key.saved.runs.len(), RUNS_MAX);
    assert_eq!(key.saved.runs.last().map(|run| run.attempt), Some(2 * RUNS_MAX as u32));
}

#[test]
fn only_an_answer_or_an_operator_makes_an_unknown_key_known() {
    let mut key = World::default();
    for end in [End::Unknown, End::Retry, End::Retry] {
        let run = key.run();
        key.complete(run, end);
        assert_eq!(key.state(), "unknown");
    }
    assert_eq!(key.release(None), Answer::Released);
    let run = key.run();
    key.complete(run, End::Retry);
    assert_eq!(key.state(), "retry");
}
