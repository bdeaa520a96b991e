//! What must hold in every state of a group, and about every turn.
//!
//! Sources. GC: Gray and Cheriton 1989, "Leases". AX: the sequenced dead-letter queue of Axon,
//! which parks the events after one that failed. KS: the persistent subscriptions of KurrentDB,
//! which do not keep the order of a stream when an event is tried again.

use handfast_core::{
    group::{Answer, Ask, Consumers, Effect, Input, Parked, Record, Waiting},
    id::RequestId,
    machine::Machine,
};

use super::{
    Case, Outside, State,
    worker::{Stage, Work, Worker},
};
use crate::{
    explore::Violation,
    single::{NodeOf, Request, STEP_MS},
    sorted::SortedSet,
};

type Node = NodeOf<Case>;

/// KS.
const ORDER: &str = "an event comes after all with its key";
/// GC.
const ALONE: &str = "nobody handles a key that another one may";
/// The contract of `:done`.
const ONCE: &str = "an acknowledged event stays handled";
/// The contract of groups.
const HANDLED: &str = "only what was acknowledged or skipped is handled";
/// GC.
const LATE: &str = "an acknowledgement counts only with its lease";
/// The contract of writing ahead.
const DURABLE: &str = "nothing is told that a crash can undo";
/// AX.
const PARKED: &str = "a key is parked only for an event that failed";
/// No lost wake-up, and no event is forgotten.
const LEFT: &str = "a worker that comes gets all that is left";

/// The names of all invariants.
pub const NAMES: [&str; 8] = [ORDER, ALONE, ONCE, HANDLED, LATE, DURABLE, PARKED, LEFT];

/// Most inputs until a worker has got all that is left.
const INPUTS_MAX: usize = 200;

/// What was seen of the group from outside.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Seen {
    /// The events that are handled or skipped.
    handled: SortedSet<u64>,
    /// The events that workers got, and those that they got again.
    given: [SortedSet<u64>; 2],
}

impl Seen {
    /// Checks a turn whose records are durable.
    pub fn recorded(
        &mut self,
        case: &Case,
        input: &Input,
        after: &Node,
        records: &[Record],
    ) -> Result<(), Violation> {
        let now = handled(case, after);
        let new: SortedSet<u64> = now.difference(&self.handled).copied().collect();
        let may_be: &[u64] = match input {
            Input::Ask { ask: Ask::Done { events: Some(events), .. }, .. } => events,
            Input::Ask { ask: Ask::Failed { position, .. }, .. } if case.skips => &[*position],
            _ => &[],
        };
        let is_skipped =
            |event: &u64| after.saved.skipped.iter().any(|skipped| skipped.position == *event);
        if let Some(event) = new.iter().find(|event| !may_be.contains(event) && !is_skipped(event))
        {
            return broken(HANDLED, format!("event {event}"));
        }
        let failed = match input {
            Input::Ask { ask: Ask::Failed { position, .. }, .. } => Some(*position),
            _ => None,
        };
        for record in records {
            match record {
                // Or two leases with it have ended.
                Record::Parked { parked: Parked { position, .. }, .. }
                    if failed != Some(*position) && !self.given[1].contains(position) =>
                {
                    return broken(PARKED, format!("event {position}"));
                }
                Record::Given { given, .. } => {
                    for (key, events) in &given.events {
                        let last = events.last().copied().unwrap_or(0);
                        let before = case.events().filter(|(p, k)| *p < last && *k == &**key);
                        let mut before = before.map(|(position, _)| position);
                        let missing = before.find(|p| !now.contains(p) && !events.contains(p));
                        if let Some(missing) = missing {
                            return broken(ORDER, format!("{last} is given, and not {missing}"));
                        }
                        if let Some(event) = events.iter().find(|event| now.contains(event)) {
                            return broken(ONCE, format!("event {event} is given again"));
                        }
                        for event in events {
                            let again = usize::from(self.given[0].contains(event));
                            self.given[again].insert(*event);
                        }
                    }
                }
                _ => {}
            }
        }
        self.handled.extend(new);
        Ok(())
    }
}

/// Checks an effect that has left.
pub(super) fn told(
    case: &Case,
    workers: &[Worker],
    before: &Node,
    after: &Node,
    effect: &Effect,
) -> Result<(), Violation> {
    let Effect::Reply { request, answer } = effect else { return Ok(()) };
    if *request == Request::OPERATOR {
        return Ok(());
    }
    let request = Request::of(*request);
    let is_durable = match (answer, &workers[usize::from(request.client)].stage) {
        (Answer::Given { lease, .. }, _) => after.durable.leases.contains_key(lease),
        (Answer::Done, Stage::Says(Work { lease, .. }, said)) => {
            let saved = &before.saved;
            if !saved.leases.contains_key(lease) && !saved.ended.contains(lease) {
                return broken(LATE, format!("lease {lease}"));
            }
            let is_handled = |event: &u64| after.durable.is_handled(case.key(*event), *event);
            said.iter().all(is_handled)
        }
        (Answer::Parked, _) => after.durable.behind.values().any(|key| key.parked.is_some()),
        _ => true,
    };
    if is_durable { Ok(()) } else { broken(DURABLE, format!("{answer:?}")) }
}

/// Checks a state.
pub(super) fn check(case: &Case, state: &State) -> Result<(), Violation> {
    let State { now, node, outside: Outside { workers, seen, .. }, .. } = state;
    let now_ms = u64::from(*now) * STEP_MS;
    let handled = handled(case, node);
    if let Some(event) = seen.handled.difference(&handled).next() {
        return broken(ONCE, format!("event {event}"));
    }
    let mut keys = SortedSet::new();
    for worker in workers {
        if let Stage::Works(work) = &worker.stage
            && work.until > now_ms
        {
            let own: SortedSet<_> = work.events.iter().map(|event| case.key(*event)).collect();
            if let Some(key) = own.iter().find(|key| !keys.insert(**key)) {
                return broken(ALONE, format!("key {key}"));
            }
        }
    }
    Ok(())
}

/// The events that are handled or skipped.
fn handled(case: &Case, node: &Node) -> SortedSet<u64> {
    let events = case.events().filter(|(position, key)| node.saved.is_handled(key, *position));
    events.map(|(position, _)| position).collect()
}

/// Checks that one worker more, which never fails, gets all events that nobody has handled, but for
/// those of parked keys.
pub(super) fn left(case: &Case, node: &Node, reads: &[Effect]) -> Result<(), Violation> {
    if node.saved.group.is_none() {
        return Ok(());
    }
    // Nobody has this request.
    let request = RequestId(u64::MAX);
    let (mut node, mut reads) = (node.clone(), reads.to_vec());
    let mut next = Some(match std::mem::take(&mut node.asks_time) {
        true => Input::Time(node.live.now),
        false => Input::Gone { request, now: node.live.now },
    });
    let mut is_waiting = false;
    for _ in 0..INPUTS_MAX {
        let now = node.live.now;
        let answer = |reads: &mut Vec<Effect>| {
            let place = reads.iter().position(|read| case.answer(read, now).is_some())?;
            case.answer(&reads.remove(place), now)
        };
        let input = match next.take().or_else(|| answer(&mut reads)) {
            Some(input) => input,
            None if !is_waiting => {
                is_waiting = true;
                let take = Waiting {
                    request,
                    name: None,
                    worker: "".into(),
                    limit: case.events.len(),
                    lease_ms: STEP_MS,
                    until: now.ms + 100 * STEP_MS,
                    last: case.events.len() as u64,
                };
                Input::Ask { request, now, ask: Ask::Take(take) }
            }
            None => match node.timers.pop_first() {
                Some(timer) => timer.into(),
                None => break,
            },
        };
        let (_, effects) = node.turn(case.group, input);
        for effect in effects {
            match effect {
                Effect::Read { .. } | Effect::Find { .. } => reads.push(effect),
                Effect::Reply { request: to, answer: Answer::Given { lease, .. } }
                    if to == request =>
                {
                    is_waiting = false;
                    let ask = Ask::Done { lease, events: None, is_last: false };
                    next = Some(Input::Ask { request, now: node.live.now, ask });
                }
                Effect::Reply { request: to, answer: Answer::Nothing } if to == request => {
                    return all_handled(case, &node);
                }
                _ => {}
            }
        }
    }
    broken(LEFT, format!("the worker still waits: {:?}", node.live))
}

fn all_handled(case: &Case, node: &Node) -> Result<(), Violation> {
    let is_left = |(position, key): &(u64, &str)| {
        let parked = node.saved.behind.get(*key).and_then(|behind| behind.parked.as_ref());
        !node.saved.is_handled(key, *position) && parked.is_none()
    };
    match case.events().find(is_left) {
        Some((position, _)) => broken(LEFT, format!("event {position} is left: {:?}", node.live)),
        None if Consumers::is_open(&node.saved) => Ok(()),
        None => broken(LEFT, "the group is gone".into()),
    }
}

fn broken(invariant: &'static str, detail: String) -> Result<(), Violation> {
    Err(Violation::new(invariant, detail))
}
