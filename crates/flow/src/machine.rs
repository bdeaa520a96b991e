//! The machine of a run.
//!
//! It has no timer for deadlines. A clock cannot tell whether an event is missing or only not read
//! yet, so a run becomes overdue by [`Input::ReadUpTo`] alone.

use handfast_core::{
    id::RequestId,
    limits::REASON_BYTES_MAX,
    machine::{Machine, Misfit, Output, Summary},
};
use handfast_wire::{FlowState, OnOverdue};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    EVENTS_MAX, Event, Rules, Run, Standing, TYPES_MAX,
    index::RunIndex,
    judge::Judged,
    names,
    run::{Duty, Reason},
};

/// The pause after the first failure of an action. It doubles with each further one.
const PAUSE_MS: u64 = 1_000;
const PAUSE_MS_MAX: u64 = 60_000;

/// Follows the events of one flow and one correlation id.
#[derive(Clone, Copy, Debug)]
pub struct RunMachine;

/// What a run is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The store has this event. Always answered with [`Effect::Taken`].
    Event {
        /// Who waits for the answer.
        request: RequestId,
        /// The flow as it is now. A run that has events keeps its own rules.
        rules: Rules,
        /// What the events of the run share.
        correlationid: String,
        /// The event.
        event: Event,
    },
    /// Every event that was stored up to this time has been taken.
    ReadUpTo {
        /// In milliseconds since 1970.
        at_ms: u64,
    },
    /// The answer to [`Effect::Act`].
    Acted {
        /// Why the action has not begun; `None` if it has.
        error: Option<String>,
    },
    /// The pause of [`Effect::RetryAfter`] is over.
    Retry,
    /// The flow was deleted. The run becomes empty.
    Remove,
}

impl Input {
    /// The request that wants an answer to this.
    pub fn request(&self) -> Option<RequestId> {
        match self {
            Self::Event { request, .. } => Some(*request),
            _ => None,
        }
    }
}

/// The timer of [`Effect::RetryAfter`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retry;

impl From<Retry> for Input {
    fn from(Retry: Retry) -> Self {
        Self::Retry
    }
}

/// What a run asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The event of this request need not be sent again.
    Taken(RequestId),
    /// The state or the next deadline is another. A run wants [`Input::ReadUpTo`] at its deadline.
    Changed {
        /// Where it stood. After a restart this is the default; a run that has ended is silent.
        from: Standing,
        /// Where it stands now.
        to: Standing,
    },
    /// Carry out the action, and answer with [`Input::Acted`].
    Act(Box<Action>),
    /// Arm [`Retry`].
    RetryAfter {
        /// The pause.
        ms: u64,
    },
}

/// What is done because a run became overdue. It is the same at every try, also if the missing
/// event has come since: an earlier try may have had its effect.
#[derive(Clone, Debug, PartialEq)]
pub struct Action {
    /// Made from the flow and the correlation id, so that the action happens once.
    pub gid: String,
    /// The name of the flow.
    pub flow: String,
    /// What the events of the run share.
    pub correlationid: String,
    /// What to do.
    pub on_overdue: OnOverdue,
    /// The types that were overdue.
    pub missing: Vec<String>,
    /// The type of the event whose deadline passed first.
    pub after: String,
    /// The id of that event.
    pub causationid: String,
    /// The stream of the start event.
    pub start_stream: String,
    /// The position of the start event.
    pub start_position: u64,
}

// JSON has no number that differs from itself.
impl Eq for Action {}

impl Action {
    /// The fields of [`Action::values`].
    pub(crate) const FIELDS: [&str; 5] = ["flow", "correlationid", "missing", "after", "data"];

    /// The input of the saga, or of the message's templates. `data` is that of the start event.
    pub fn values(&self, data: Value) -> Value {
        let Self { flow, correlationid, missing, after, .. } = self;
        json!({
            "flow": flow, "correlationid": correlationid, "missing": missing, "after": after,
            "data": data,
        })
    }
}

/// What the log holds. Records carry the standing, so that a replay need not judge the run after
/// each of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    /// The first event is about to join.
    Began {
        /// What the run is judged by.
        rules: Rules,
        /// What its events share.
        correlationid: String,
    },
    /// An event has joined. It replaces a later copy of itself.
    Joined {
        /// The event.
        event: Event,
        /// Where the run stands with it.
        standing: Standing,
    },
    /// There was no room for an event.
    LeftOut {
        /// Its position.
        position: u64,
    },
    /// A deadline has passed.
    Overdue {
        /// The time up to which the store was read.
        at_ms: u64,
        /// Where the run stands now.
        standing: Standing,
        /// The first time, if the definition has an action.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<Reason>,
    },
    /// The action has begun, or failed in a new way.
    Acted {
        /// Why it has not begun.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        error: Option<String>,
    },
    /// The flow was deleted.
    Removed,
    /// The whole run.
    Snapshot(Box<Run>),
}

impl Record {
    /// Its time in microseconds since 1970; 0 if it has none.
    pub fn stamp(&self) -> u64 {
        match self {
            Self::Joined { event: Event { at_ms, .. }, .. } | Self::Overdue { at_ms, .. } => {
                at_ms.saturating_mul(1_000)
            }
            _ => 0,
        }
    }
}

type Out = Output<RunMachine>;

impl Machine for RunMachine {
    type Saved = Run;
    /// How often the action has failed since the start.
    type Live = u32;
    type Evicted = u32;
    type Input = Input;
    type Timer = Retry;
    type Record = Record;
    type Effect = Effect;

    fn step(run: &Run, failures: &mut u32, input: Input, out: &mut Out) {
        match input {
            Input::Event { request, rules, correlationid, event } => {
                let is_new = run.rules.is_none();
                if is_new && names(rules.definition(), &event.kind) {
                    out.force(Record::Began { rules: rules.clone(), correlationid });
                    join(run, &rules, event.bounded(), out);
                } else if let Some(rules) = &run.rules {
                    join(run, rules, event.bounded(), out);
                }
                out.effect(Effect::Taken(request));
            }
            Input::ReadUpTo { at_ms } => pass(run, at_ms, out),
            Input::Acted { error } => acted(run, failures, error, out),
            Input::Retry => act(run, run.pending().map(|duty| &duty.reason), out),
            Input::Remove if run.rules.is_some() => {
                *failures = 0;
                out.force(Record::Removed);
                change(run.standing, Standing::default(), out);
            }
            Input::Remove => {}
        }
    }

    fn check(run: &Run, record: &Record) -> Result<(), Misfit> {
        match record {
            Record::Acted { .. } if run.duty.is_none() => Err(Misfit("no action is due")),
            _ => Ok(()),
        }
    }

    fn apply(run: &mut Run, record: &Record) {
        match record {
            Record::Began { rules, correlationid } => {
                (run.rules, run.correlationid) = (Some(rules.clone()), correlationid.clone());
            }
            Record::Joined { event, standing } => {
                run.add(event);
                run.standing = *standing;
            }
            Record::LeftOut { position } => {
                run.left_out += 1;
                run.last_left_out = Some(*position);
            }
            Record::Overdue { at_ms, standing, reason } => {
                (run.passed_ms, run.standing) = (Some(*at_ms), *standing);
                if let Some(reason) = reason.clone() {
                    run.duty = Some(Box::new(Duty { reason, is_done: false, error: None }));
                }
            }
            Record::Acted { error } => {
                if let Some(duty) = &mut run.duty {
                    (duty.is_done, duty.error) = (error.is_none(), error.clone());
                }
            }
            Record::Removed => *run = Run::default(),
            Record::Snapshot(whole) => run.clone_from(whole),
        }
    }

    fn restart(run: &Run, _: &mut u32, out: &mut Out) {
        // A run that has ended is restarted whenever a late event finds it in the log. To tell its
        // end again would count it twice.
        if run.standing.is_open() {
            change(Standing::default(), run.standing, out);
        }
        act(run, run.pending().map(|duty| &duty.reason), out);
    }

    /// A run without its start event is not open: that may never come, as for an order that began
    /// before the flow was applied.
    fn is_open(run: &Run) -> bool {
        run.standing.is_open() || run.pending().is_some()
    }

    fn is_idle(_: &u32) -> bool {
        true
    }

    fn evict(_: &Run, failures: &u32) -> Option<u32> {
        Some(*failures)
    }

    fn restore(_: &Run, failures: u32) -> u32 {
        failures
    }

    fn summary(run: &Run) -> Summary {
        let flow = run.rules.as_ref().map(|rules| rules.definition().flow.clone());
        let state = run.standing.state.map_or("", FlowState::name);
        Summary { state, label: flow.unwrap_or_default() }
    }

    fn snapshot(run: &Run) -> Option<Record> {
        Some(Record::Snapshot(Box::new(run.clone())))
    }
}

fn join(run: &Run, rules: &Rules, event: Event, out: &mut Out) {
    let index = run.index.for_leaf(rules, &run.events, &event);
    let copy = || run.events.iter().find(|kept| kept.is_same(&event));
    match if index.is_some() { None } else { copy() } {
        // Of an event that was stored twice, the first copy counts.
        Some(kept) if kept.position <= event.position => return,
        None if !has_room(run, rules, index, &event) => {
            if run.last_left_out < Some(event.position) {
                out.force(Record::LeftOut { position: event.position });
            }
            return;
        }
        _ => {}
    }
    let standing = if let Some(index) = index {
        index.standing_with(rules, &event, run.passed_ms)
    } else {
        let events = run.events.iter().filter(|kept| !kept.is_same(&event)).chain([&event]);
        let judged = Judged::of(rules, events, run.passed_ms);
        judged.map(|judged| judged.standing()).unwrap_or_default()
    };
    out.force(Record::Joined { event, standing });
    change(run.standing, standing, out);
}

/// A full run still takes the first event of each type that its flow names, and up to
/// [`TYPES_MAX`] events that it waits for.
fn has_room(run: &Run, rules: &Rules, index: Option<&RunIndex>, event: &Event) -> bool {
    if run.events.len() < EVENTS_MAX {
        return true;
    }
    let is_first = || match index {
        Some(index) => !index.has_kind(&event.kind),
        None => run.events.iter().all(|kept| kept.kind != event.kind),
    };
    let is_missing = || match index {
        Some(index) => index.is_missing(&event.kind),
        None => run.judged(run.passed_ms).is_some_and(|it| it.missing(false).contains(&event.kind)),
    };
    let has_reserve = run.events.len() < EVENTS_MAX + TYPES_MAX;
    names(rules.definition(), &event.kind) && (is_first() || has_reserve && is_missing())
}

fn pass(run: &Run, at_ms: u64, out: &mut Out) {
    if run.standing.due_at_ms.is_none_or(|due_at_ms| at_ms < due_at_ms) {
        return;
    }
    let has_action = run.rules.as_ref().is_some_and(|it| it.definition().on_overdue.is_some());
    let needs_reason = has_action && run.duty.is_none();
    let (standing, reason) = if let Some(index) = run.index.get().filter(|_| !needs_reason) {
        (index.standing(Some(at_ms)), None)
    } else {
        let Some(judged) = run.judged(Some(at_ms)) else { return };
        (judged.standing(), run.reason(&judged).filter(|_| needs_reason))
    };
    change(run.standing, standing, out);
    act(run, reason.as_ref(), out);
    out.force(Record::Overdue { at_ms, standing, reason });
}

fn acted(run: &Run, failures: &mut u32, mut error: Option<String>, out: &mut Out) {
    let Some(duty) = run.pending() else { return };
    if let Some(error) = &mut error {
        error.truncate(error.floor_char_boundary(REASON_BYTES_MAX));
        let ms = PAUSE_MS.saturating_mul(2_u64.saturating_pow(*failures)).min(PAUSE_MS_MAX);
        *failures = failures.saturating_add(1);
        out.effect(Effect::RetryAfter { ms });
    }
    if error.is_none() || error != duty.error {
        out.force(Record::Acted { error });
    }
}

fn change(from: Standing, to: Standing, out: &mut Out) {
    if from != to {
        out.effect(Effect::Changed { from, to });
    }
}

fn act(run: &Run, reason: Option<&Reason>, out: &mut Out) {
    let (Some(rules), Some(reason)) = (&run.rules, reason) else { return };
    let Some(on_overdue) = rules.definition().on_overdue.clone() else { return };
    let Reason { gid, missing, after, causationid, start_stream, start_position } = reason.clone();
    out.effect(Effect::Act(Box::new(Action {
        gid,
        flow: rules.definition().flow.clone(),
        correlationid: run.correlationid.clone(),
        on_overdue,
        missing,
        after,
        causationid,
        start_stream,
        start_position,
    })));
}
