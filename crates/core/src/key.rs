//! An idempotency key: one machine for each key.
//!
//! ```text
//!                   done, failed for good
//! new ──▶ running ───────────────────────▶ over: every later request gets the answer
//!          ▲   │
//!          │   ├── to be tried again, released ──▶ retry ────▶ the next request runs
//!          │   └── lease over, nobody knows ─────▶ unknown ──▶ the next request runs, if it may
//!          └───────────────────────────────────────────────────────────┘
//! ```
//!
//! Rules:
//!
//! * One run at a time. Each has a **token**, which is higher than all earlier ones of the key. It
//!   is at least the [stamp](Now::stamp) of its time, so it also rises if the key was forgotten.
//! * A run lasts until its owner ends it, or until its lease is over. After a restart the full
//!   lease runs again, because nobody knows when the owner renewed it last.
//! * While no other run has taken its place, a run whose lease is over can still be ended, renewed
//!   or given a recovery point. After that, it changes nothing.
//! * The end of a run is durable before anybody is told. It stays, and a repeated end gets the same
//!   answer. Only after `unknown` can the same run still say what became of the request.
//! * A run that is to be tried again says nothing about an unknown run before it: the key stays
//!   unknown.
//! * A run whose callers have gone before they were told is withdrawn, as if it had never begun.
//! * Requests that wait are answered when the run ends, or one of them becomes the next run.
//! * A request that differs from the recorded one is refused, with the names of the parts.
//! * Recovery points survive into the next run.
//! * Some time after its end, the key is new again. [`Now::ms`] measures that time, so it must
//!   never jump ahead at a restart.
//! * The answer to a request that was done before needs no record.

use alloc::{borrow::Cow, boxed::Box, string::String, sync::Arc, vec::Vec};
use core::{convert::Infallible, mem};

mod messages;
mod state;

pub use messages::{Answer, Effect, Input, Record};
pub use state::{Begin, End, Ended, Live, Point, Response, Run, Saved, Waiting};

use crate::{
    id::RequestId,
    machine::{Machine, Misfit, Output, Summary},
    time::{Now, Timer},
};

/// Most requests that wait for the run of one key; one more is refused.
pub const WAITING_MAX: usize = 1_000;
/// Most recovery points of one key.
pub const POINTS_MAX: usize = 64;
/// The last runs are remembered: for people, and for repeated ends.
pub const RUNS_MAX: usize = 8;

/// The machine. One for each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key;

impl Machine for Key {
    type Saved = Saved;
    type Live = Live;
    type Evicted = Infallible;
    type Input = Input;
    type Timer = Timer;
    type Record = Record;
    type Effect = Effect;

    /// A key that is used again and again has records for each run.
    const SNAPSHOT_RECORDS_MIN: u64 = 64;

    fn step(saved: &Saved, live: &mut Live, input: Input, out: &mut Output<Self>) {
        let now = live.now.advance(input.now());
        if let Input::Due(Timer(timer)) = input
            && live.timer == Some(timer)
        {
            // It has fired. Whatever is over next needs another one.
            live.timer = Some(u64::MAX);
        }
        let mut step = Step { saved: Cow::Borrowed(saved), live, out, now };
        step.look();
        match input {
            Input::Begin { waiting, .. } => step.begin(waiting),
            Input::Renew { request, token, lease_ms, .. } => {
                let answer = step.extend(token, lease_ms);
                step.reply(request, answer);
            }
            Input::Checkpoint { request, token, point, .. } => {
                step.checkpoint(request, token, point);
            }
            Input::Complete { request, token, end, response, .. } => {
                step.complete(request, token, end, response);
            }
            Input::Release { request, attempt, why, .. } => step.release(request, attempt, why),
            Input::Gone { request, .. } => step.gone(request),
            Input::Time(_) | Input::Due(_) => {}
        }
        step.arm();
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
        saved.running().is_some()
    }

    fn is_idle(live: &Live) -> bool {
        live.waiting.is_empty() && live.timer.is_none()
    }

    /// Never: most runs are short, and their ends would read them back.
    fn evict(_: &Saved, _: &Live) -> Option<Infallible> {
        None
    }

    fn restore(_: &Saved, evicted: Infallible) -> Live {
        match evicted {}
    }

    fn summary(saved: &Saved) -> Summary {
        let state = |run: &Run| run.end.as_ref().map_or("running", |ended| ended.end.state());
        Summary { state: saved.runs.last().map_or("", state), label: String::new() }
    }

    fn snapshot(saved: &Saved) -> Option<Record> {
        Some(Record::Snapshot(saved.clone()))
    }
}

/// One step: the saved state with the records of this step, the live state, and the output.
struct Step<'a> {
    saved: Cow<'a, Saved>,
    live: &'a mut Live,
    out: &'a mut Output<Key>,
    now: Now,
}

impl Step<'_> {
    /// Ends the run if its lease is over, and the waits that are over.
    fn look(&mut self) {
        if let Some(run) = self.saved.running() {
            // After a start, its time begins anew.
            let anew = self.now.ms.saturating_add(run.begin.lease_ms);
            if *self.live.lease_end.get_or_insert(anew) <= self.now.ms {
                self.out.effect(Effect::LeaseOver(run.clone()));
                self.end(End::LeaseOver, None, None);
                self.serve();
            }
        }
        let now_ms = self.now.ms;
        let over = self.live.waiting.extract_if(.., |waiting| waiting.until <= now_ms);
        for Waiting { request, .. } in over.collect::<Vec<_>>() {
            self.reply_running(request);
        }
    }

    fn begin(&mut self, waiting: Waiting) {
        let request = waiting.request;
        let Some(last) = self.saved.last(self.now.ms) else { return self.run(waiting) };
        // Nothing of a request that is to be tried again is kept, unless it has recovery points. So
        // it may be corrected.
        let is_free = self.saved.points.is_empty()
            && last.end.as_ref().is_some_and(|ended| ended.end == End::Retry);
        let differs = last.begin.differs(&waiting.begin);
        if !is_free && !differs.is_empty() {
            return self.reply(request, Answer::Reused { differs });
        }
        if last.end.is_some() {
            return self.follow(waiting);
        }
        if last.begin.is_same(&waiting.begin) {
            // The answer to the request that began the run was lost.
            self.tell_run(request);
        } else if waiting.until <= self.now.ms {
            self.reply_running(request);
        } else if self.live.waiting.len() >= WAITING_MAX {
            self.reply(request, Answer::Busy);
        } else {
            self.live.waiting.push(waiting);
        }
    }

    /// After a run has ended: answers a request, or begins its run.
    fn follow(&mut self, waiting: Waiting) {
        let Some((run, ended)) = self.saved.ended() else { return };
        match ended.end {
            End::Done | End::Failed => {
                let (at, until) = (ended.at, self.now.stamp_at(ended.until));
                let response = self.saved.response.clone().unwrap_or_default();
                self.reply(waiting.request, Answer::Done { response, at, until });
            }
            end if end.is_unknown() && !waiting.runs_unknown => {
                self.reply(waiting.request, Answer::Unknown { attempt: run.attempt });
            }
            _ => self.run(waiting),
        }
    }

    /// After a run has ended: lets one of the requests that wait run, or answers all of them.
    fn serve(&mut self) {
        let end = self.saved.ended().map(|(_, ended)| ended.end);
        let runs = |waiting: &Waiting| match end {
            None => true,
            Some(end) => !end.is_final() && (waiting.runs_unknown || !end.is_unknown()),
        };
        match self.live.waiting.iter().position(runs) {
            Some(next) => {
                let next = self.live.waiting.remove(next);
                self.run(next);
            }
            None => mem::take(&mut self.live.waiting).into_iter().for_each(|w| self.follow(w)),
        }
    }

    fn run(&mut self, Waiting { request, begin, .. }: Waiting) {
        let last = self.saved.last(self.now.ms);
        let attempt = last.map_or(0, |run| run.attempt).saturating_add(1);
        // The same request, sent again while it waited.
        let is_same = |waiting: &mut Waiting| begin.is_same(&waiting.begin);
        let same: Vec<_> = self.live.waiting.extract_if(.., is_same).collect();
        let token = self.now.stamp.max(self.saved.token + 1);
        self.force(Record::Began(Run { token, attempt, begin, end: None }));
        self.tell_run(request);
        same.into_iter().for_each(|waiting| self.tell_run(waiting.request));
    }

    /// Tells a caller that it runs the request. Its lease begins.
    fn tell_run(&mut self, request: RequestId) {
        let Some(Run { token, attempt, begin, .. }) = self.saved.running() else { return };
        let (token, attempt, lease_ms) = (*token, *attempt, begin.lease_ms);
        let lease_end = self.now.ms.saturating_add(lease_ms);
        self.live.lease_end = self.live.lease_end.max(Some(lease_end));
        self.live.callers.push(request);
        let points = self.saved.points.clone();
        self.reply(request, Answer::Runs { token, attempt, lease_ms, points });
    }

    fn checkpoint(&mut self, request: RequestId, token: u64, point: Point) {
        let mut answer = self.extend(token, None);
        if let Answer::Renewed { .. } = answer {
            match self.saved.points.iter().find(|known| known.name == point.name) {
                // It was sent again.
                Some(known) if *known == point => {}
                Some(_) => answer = Answer::OtherPoint,
                None if self.saved.points.len() >= POINTS_MAX => answer = Answer::TooManyPoints,
                None => self.force(Record::Reached { point, at: self.now.stamp }),
            }
        }
        self.reply(request, answer);
    }

    /// Extends the lease of a run, also if it is over and no other run has taken its place.
    fn extend(&mut self, token: u64, lease_ms: Option<u64>) -> Answer {
        let Some(run) = self.saved.runs.last().filter(|run| run.token == token) else {
            return Answer::Superseded;
        };
        let own_ms = run.begin.lease_ms;
        let is_over = match run.end.as_ref().map(|ended| ended.end) {
            None => false,
            Some(End::LeaseOver) => true,
            Some(end) => return end.refusal(),
        };
        let lease_ms = lease_ms.unwrap_or(own_ms);
        if is_over || lease_ms > own_ms {
            // After a restart, the lease must last at least as long as its owner was told.
            let lease_ms = lease_ms.max(own_ms);
            self.force(Record::Renewed { lease_ms, at: self.now.stamp });
        }
        // A late or repeated renewal never shortens the lease.
        let end = self.now.ms.saturating_add(lease_ms).max(self.live.lease_end.unwrap_or(0));
        self.live.lease_end = Some(end);
        Answer::Renewed { lease_ms: end - self.now.ms }
    }

    fn complete(
        &mut self,
        request: RequestId,
        token: u64,
        end: End,
        response: Option<Arc<Response>>,
    ) {
        let mut runs = self.saved.runs.iter().rev().skip_while(|run| run.token != token);
        let Some(run) = runs.next() else { return self.reply(request, Answer::Superseded) };
        let before = runs.next().and_then(|before| before.end.as_ref());
        let follows_unknown = before.is_some_and(|ended| ended.end.is_unknown());
        let end = if end == End::Retry && follows_unknown { End::Unknown } else { end };
        let is_last = self.saved.runs.last().is_some_and(|last| last.token == token);
        match run.end.as_ref().map(|ended| ended.end) {
            // It was sent again.
            Some(known) if known == end => self.reply_ended(request, token),
            _ if !is_last => self.reply(request, Answer::Superseded),
            None | Some(End::LeaseOver | End::Unknown) => {
                self.end(end, response, None);
                self.reply_ended(request, token);
                self.serve();
            }
            Some(known) => self.reply(request, known.refusal()),
        }
    }

    /// An operator releases the key, so that its request can run again.
    fn release(&mut self, request: RequestId, attempt: Option<u32>, why: Box<str>) {
        let Some(last) = self.saved.last(self.now.ms) else {
            return self.reply(request, Answer::NoSuchKey);
        };
        let is_other = attempt.is_some_and(|attempt| attempt != last.attempt);
        match last.end.as_ref().map(|ended| ended.end) {
            _ if is_other => return self.reply(request, Answer::Superseded),
            Some(end) if end.is_final() => return self.reply(request, end.refusal()),
            Some(end) if !end.is_unknown() => {}
            _ => {
                self.end(End::Released, None, Some(why));
                self.serve();
            }
        }
        self.reply(request, Answer::Released);
    }

    /// A caller has gone before it was answered.
    fn gone(&mut self, request: RequestId) {
        self.live.waiting.retain(|waiting| waiting.request != request);
        let callers = &mut self.live.callers;
        let was_told = callers.contains(&request);
        callers.retain(|caller| *caller != request);
        if was_told && callers.is_empty() {
            self.live.lease_end = None;
            self.note(Record::Withdrawn { at: self.now.stamp });
            self.serve();
        }
    }

    fn end(&mut self, end: End, response: Option<Arc<Response>>, why: Option<Box<str>>) {
        let Some(run) = self.saved.runs.last() else { return };
        let until = self.now.ms.saturating_add(run.begin.retain_ms);
        let ended = Ended { end, at: self.now.stamp, until, why };
        (self.live.lease_end, self.live.callers) = (None, Vec::new());
        let record = Record::Ended { ended, response };
        if end == End::LeaseOver { self.note(record) } else { self.force(record) }
    }

    /// If a crash loses such a record, the run goes on until its lease is over.
    fn note(&mut self, record: Record) {
        self.saved.to_mut().apply(&record);
        self.out.note(record);
    }

    fn force(&mut self, record: Record) {
        self.saved.to_mut().apply(&record);
        self.out.force(record);
    }

    /// Arms a timer for the next thing that is over, unless one fires in time.
    fn arm(&mut self) {
        let Live { waiting, lease_end, timer, .. } = &mut *self.live;
        let next = waiting.iter().map(|waiting| waiting.until).chain(*lease_end).min();
        match next {
            None if timer.take().is_some() => self.out.effect(Effect::Disarm),
            Some(next) if timer.is_none_or(|timer| next < timer) => {
                *timer = Some(next);
                let after_ms = next.saturating_sub(self.now.ms);
                self.out.effect(Effect::Arm { timer: Timer(next), after_ms });
            }
            _ => {}
        }
    }

    /// Tells a caller that the request is running, and the wait over.
    fn reply_running(&mut self, request: RequestId) {
        let left_ms = self.live.lease_end.unwrap_or(0).saturating_sub(self.now.ms);
        self.reply(request, Answer::Running { left_ms });
    }

    /// Tells an owner the recorded end of its run.
    fn reply_ended(&mut self, request: RequestId, token: u64) {
        let run = self.saved.runs.iter().find(|run| run.token == token);
        if let Some(Ended { end, at, until, .. }) = run.and_then(|run| run.end.as_ref()) {
            let (end, at, until) = (*end, *at, self.now.stamp_at(*until));
            self.reply(request, Answer::Ended { end, at, until });
        }
    }

    fn reply(&mut self, request: RequestId, answer: Answer) {
        self.out.effect(Effect::Reply { request, answer });
    }
}
