//! What must hold in every state of a key, and about every turn.
//!
//! Sources. GC: Gray and Cheriton 1989, "Leases". K: Kleppmann 2016, "How to do distributed
//! locking", with fencing tokens. IK: the IETF draft "The Idempotency-Key HTTP Header Field". P:
//! issue 8386 of AWS Lambda Powertools for Python, in which a second caller ran while the first
//! one still did.

use handfast_core::{
    key::{Answer, Effect, End, Ended, Input, Key, Record, Response, Run},
    machine::Machine,
};

use super::{
    Case, Outside, State,
    client::{Belief, Stage},
};
use crate::{
    explore::Violation,
    mutants::Functions,
    single::{NodeOf, Request, STEP_MS},
};

type Node = NodeOf<Case>;

/// GC, P.
const ALONE: &str = "nobody works while another one may";
/// K.
const TOKENS: &str = "a token is higher than all before";
/// K.
const LATE: &str = "a run whose place is taken changes nothing";
/// IK.
const ONE_END: &str = "a request that is done never runs again";
/// IK.
const REPLAY: &str = "a replay is the recorded answer";
/// The contract of writing ahead.
const DURABLE: &str = "nothing is told that a crash can undo";
/// The contract of recovery points.
const POINTS: &str = "the next run gets all results";
/// The contract of `if_unknown`.
const REFUSES: &str = "who refuses to repeat an unknown run does not";
/// No lost wake-up.
const WAKE: &str = "nobody waits when nobody works";
/// GC: a client that is gone delays others only for its lease.
const LEFT: &str = "left alone, the key becomes free";

/// The names of all invariants.
pub const NAMES: [&str; 10] =
    [ALONE, TOKENS, LATE, ONE_END, REPLAY, DURABLE, POINTS, REFUSES, WAKE, LEFT];

/// Most timers that fire until a key that is left alone is free.
const TIMERS_MAX: usize = 100;

/// What was seen of the key from outside.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Seen {
    /// The highest token.
    token: u64,
    /// The token of the last run.
    run: u64,
    /// Whether it is not known what became of the request.
    is_unknown: bool,
    /// Whether this was so when the last run began.
    repeats_unknown: bool,
    /// The run whose answer is recorded, and until when that is kept.
    done: Option<(u64, u64)>,
    /// The steps whose results are stored, as their owners were told.
    points: Vec<Box<str>>,
}

impl Seen {
    /// Checks the records of a turn.
    pub fn records(
        &mut self,
        input: &Input,
        after: &Node,
        records: &[Record],
    ) -> Result<(), Violation> {
        for record in records {
            if is_said(record) && owner(input).is_some_and(|token| token != self.run) {
                return broken(LATE, format!("{record:?} after run {}", self.run));
            }
            if let Record::Ended { ended, .. } = record {
                self.is_unknown =
                    ended.end.is_unknown() || ended.end == End::Retry && self.repeats_unknown;
            }
            match record {
                // The last run is the one before it. Nobody knows the token of the other.
                Record::Withdrawn { .. } => {
                    self.run = after.saved.runs.last().map_or(0, |run| run.token);
                }
                Record::Began(Run { token, attempt, .. }) => {
                    if *token <= self.token {
                        return broken(TOKENS, format!("{token} comes after {}", self.token));
                    }
                    if let Some((done, until)) = self.done
                        && until > after.live.now.ms
                    {
                        return broken(ONE_END, format!("{token} runs after {done}"));
                    }
                    if *attempt == 1 {
                        self.points.clear();
                    }
                    (self.token, self.run, self.done) = (*token, *token, None);
                    self.repeats_unknown = *attempt > 1 && self.is_unknown;
                }
                Record::Ended { ended: Ended { end, until, .. }, .. } if end.is_final() => {
                    if let Some((done, _)) = self.done {
                        return broken(ONE_END, format!("{done} had ended"));
                    }
                    self.done = Some((self.run, *until));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks a turn whose effects have left.
    pub fn effects(
        &mut self,
        case: &Case,
        after: &Node,
        effects: &[Effect],
    ) -> Result<(), Violation> {
        for effect in effects {
            let Effect::Reply { request, answer } = effect else { continue };
            let durable = after.durable.runs.last();
            let is_durable = match answer {
                Answer::Runs { token, points, .. } => {
                    let mut missing = self
                        .points
                        .iter()
                        .filter(|name| !points.iter().any(|point| point.name == **name));
                    if let Some(name) = missing.next() {
                        return broken(POINTS, format!("step {name} is forgotten"));
                    }
                    let client = usize::from(Request::of(*request).client);
                    if !case.clients[client].runs_unknown && self.repeats_unknown {
                        return broken(REFUSES, format!("run {token}"));
                    }
                    let is_withdrawn = after.saved.runs.iter().all(|run| run.token != *token);
                    is_withdrawn || durable.is_some_and(|run| run.token == *token)
                }
                Answer::Done { response, .. } => {
                    self.check_replay(response)?;
                    after.durable.response.is_some()
                }
                Answer::Ended { end, .. } => {
                    let is_it = |run: &Run| run.end.as_ref().is_some_and(|e| e.end == *end);
                    after.durable.runs.iter().any(is_it)
                }
                Answer::Renewed { .. } => {
                    let points = after.saved.points.iter().map(|point| point.name.clone());
                    self.points = points.collect();
                    durable.is_some_and(|run| run.end.is_none())
                        && after.durable.points == after.saved.points
                }
                _ => true,
            };
            if !is_durable {
                return broken(DURABLE, format!("{answer:?}"));
            }
        }
        Ok(())
    }

    fn check_replay(&self, response: &Response) -> Result<(), Violation> {
        match self.done {
            Some((token, _)) if token.to_string() == response.body => Ok(()),
            done => broken(REPLAY, format!("{} instead of {done:?}", response.body)),
        }
    }
}

/// Whether an owner causes such a record.
fn is_said(record: &Record) -> bool {
    match record {
        Record::Renewed { .. } | Record::Reached { .. } => true,
        Record::Ended { ended, .. } => ended.end != End::LeaseOver,
        Record::Began(_) | Record::Withdrawn { .. } | Record::Snapshot(_) => false,
    }
}

/// The run whose owner sends the input.
fn owner(input: &Input) -> Option<u64> {
    match input {
        Input::Renew { token, .. }
        | Input::Checkpoint { token, .. }
        | Input::Complete { token, .. } => Some(*token),
        _ => None,
    }
}

/// Checks a state.
pub(super) fn check(state: &State) -> Result<(), Violation> {
    let State { now, node, outside: Outside { clients, seen }, .. } = state;
    let now_ms = u64::from(*now) * STEP_MS;
    let works = clients.iter().filter_map(|client| match client.stage {
        Stage::Works(run) if run.until > now_ms && !is_released(node, run) => Some(run.token),
        _ => None,
    });
    let works: Vec<u64> = works.collect();
    if works.len() > 1 {
        return broken(ALONE, format!("runs {works:?}"));
    }
    if let Some((token, until)) = seen.done
        && until > now_ms
    {
        let last = node.saved.last(now_ms).filter(|run| run.token == token);
        let end = last.and_then(|run| run.end.as_ref());
        if !end.is_some_and(|ended| ended.end.is_final()) {
            return broken(ONE_END, format!("the end of {token} is forgotten"));
        }
    }
    if node.saved.running().is_none() && !node.live.waiting.is_empty() {
        return broken(WAKE, format!("{:?} wait", node.live.waiting));
    }
    Ok(())
}

/// Whether an operator has released the key, which its owner may not know.
fn is_released(node: &Node, run: Belief) -> bool {
    let known = node.saved.runs.iter().find(|known| known.token == run.token);
    let end = known.and_then(|known| known.end.as_ref());
    end.is_some_and(|ended| ended.end == End::Released)
}

/// Checks that timers alone end the run, answer all who wait, and let the key leave memory.
pub(super) fn alone(key: &Functions<Key>, node: &Node) -> Result<(), Violation> {
    let mut node = node.clone();
    if std::mem::take(&mut node.asks_time) {
        node.turn(key, Input::Time(node.live.now));
    }
    for _ in 0..TIMERS_MAX {
        let Some(timer) = node.timers.pop_first() else { break };
        node.turn(key, timer.into());
    }
    let is_free = !Key::is_open(&node.saved) && Key::is_idle(&node.live);
    let detail = || format!("{:?} and {:?} stay", node.saved.running(), node.live.waiting);
    if is_free { Ok(()) } else { broken(LEFT, detail()) }
}

fn broken(invariant: &'static str, detail: String) -> Result<(), Violation> {
    Err(Violation::new(invariant, detail))
}
