//! Known mistakes of a machine that waits and chooses, each with the case that must find it.

use handfast_core::{
    machine::{Machine, Output},
    plan::Verb,
    rules::Verdict,
    transaction::{
        Answer, Command, Effect, Input, ItemEnd, Late, Live, Receipt, Record, Saved, Timer,
        Transaction,
    },
    vote::{Ack, Cause, Refusal, Reply},
    work::Work,
};
use handfast_sim::{
    mutants::{Functions, Step},
    waits::TICK_MS,
};

use super::Mistake;

/// What came of a turn of the production machine, to be changed.
struct Own {
    records: Vec<Record>,
    effects: Vec<Effect>,
    is_forced: bool,
}

impl Own {
    fn of(turn: impl FnOnce(&mut Output<Transaction>)) -> Self {
        let mut own = Output::new();
        turn(&mut own);
        let (records, effects, is_forced) = own.into_parts();
        Self { records, effects, is_forced }
    }

    fn put(self, out: &mut Output<Transaction>) {
        for record in self.records {
            if self.is_forced { out.force(record) } else { out.note(record) }
        }
        self.effects.into_iter().for_each(|effect| out.effect(effect));
    }
}

const fn step(step: Step<Transaction>) -> Functions<Transaction> {
    Functions { step, ..Functions::RIGHT }
}

/// A step whose output is changed.
macro_rules! changed {
    (|$own:ident| $change:expr) => {
        step(|saved, live, input, out| {
            let mut $own = Own::of(|out| Transaction::step(saved, live, input, out));
            $change;
            $own.put(out);
        })
    };
}

/// A step that does not wait for the sync of such a record.
macro_rules! unsynced {
    ($record:pat) => {
        changed!(|own| own.is_forced &= !own.records.iter().any(|it| matches!(it, $record)))
    };
}

/// A step in which some effects are changed.
macro_rules! effects {
    ($effect:pat => $change:expr) => {
        changed!(|own| for effect in &mut own.effects {
            if let $effect = effect {
                $change;
            }
        })
    };
}

/// A step that takes some inputs for others.
macro_rules! misheard {
    ($input:pat => $other:expr) => {
        step(|saved, live, input, out| {
            let input = match input {
                $input => $other,
                input => input,
            };
            Transaction::step(saved, live, input, out);
        })
    };
}

/// A step that changes the rules of the request's branches.
macro_rules! with_rules {
    (|$rules:ident| $change:expr) => {
        misheard!(Input::Begin(mut begin) => {
            let rules = begin.terms.iter_mut().flat_map(|terms| &mut terms.rules);
            rules.for_each(|(_, $rules)| $change);
            Input::Begin(begin)
        })
    };
}

/// A restart whose timers are changed.
fn restart(
    saved: &Saved,
    live: &mut Live,
    out: &mut Output<Transaction>,
    to: fn(u64) -> Option<u64>,
) {
    let mut own = Own::of(|out| Transaction::restart(saved, live, out));
    own.effects.retain_mut(|effect| match effect {
        Effect::ArmAt { timer: Timer::Due(..), at_ms } => {
            to(*at_ms).map(|to| *at_ms = to).is_some()
        }
        _ => true,
    });
    own.put(out);
}

fn taken() -> Answer {
    Answer::Receipt { branch: String::new(), status: Receipt::Taken }
}

fn command(command: Command) -> Input {
    Input::Command { request: handfast_core::id::RequestId(2), command, reason: String::new() }
}

const SIGNAL: &str = "a signal between two steps";
const TIMES: &str = "two times, one beside a step";
const REPLY: &str = "a step that replies";
const POLL: &str = "a step that is polled, between two steps";
const NO_OUTPUT: &str = "an undo that needs its output, after a step";
const CONDITIONS: &str = "conditions on a step, a signal and a delivery";
const DELAYED: &str = "a delayed delivery";
const POINT: &str = "a point of no return between two steps";

pub static ALL: &[Mistake] = &[
    ("A signal is answered before its sync.", SIGNAL, unsynced!(Record::Signalled { .. })),
    (
        "An early signal is answered, and not kept.",
        SIGNAL,
        changed!(|own| if matches!(own.records[..], [Record::Signalled { .. }]) {
            own.records.clear();
        }),
    ),
    (
        "A late signal is told that it is taken.",
        SIGNAL,
        effects!(Effect::Reply { answer: answer @ Answer::TooLate(_), .. } => *answer = taken()),
    ),
    (
        "A signal that is kept is told that it is too late.",
        SIGNAL,
        effects!(Effect::Reply {
            answer: answer @ Answer::Receipt { status: Receipt::Kept, .. }, ..
        } => *answer = Answer::TooLate(Late::TimedOut)),
    ),
    (
        "A timer is armed too early.",
        TIMES,
        effects!(Effect::ArmAt { timer: Timer::Due(..), at_ms } => *at_ms -= TICK_MS),
    ),
    ("A wait begins before its sync.", SIGNAL, unsynced!(Record::Waiting { .. })),
    (
        "A restart arms no timer for a wait.",
        SIGNAL,
        Functions {
            restart: |saved, live, out| restart(saved, live, out, |_| None),
            ..Functions::RIGHT
        },
    ),
    (
        "A restart begins a wait anew.",
        TIMES,
        Functions {
            restart: |saved, live, out| restart(saved, live, out, |at| Some(at + TICK_MS)),
            ..Functions::RIGHT
        },
    ),
    (
        "A restart ends a wait at once.",
        SIGNAL,
        Functions {
            restart: |saved, live, out| restart(saved, live, out, |_| Some(0)),
            ..Functions::RIGHT
        },
    ),
    (
        "What wakes has forgotten that it runs.",
        SIGNAL,
        Functions { restore: |_, _| Live::default(), ..Functions::RIGHT },
    ),
    ("A 202 is not synced.", REPLY, unsynced!(Record::Waiting { .. })),
    ("A reply is answered before its sync.", REPLY, unsynced!(Record::Replied { .. })),
    (
        "A missing reply is taken for a refusal.",
        REPLY,
        misheard!(Input::Fired(Timer::Due(_, at, _)) => {
            let (branch, result) = (at.to_string(), Err(String::new()));
            command(Command::Reply { branch, undo: false, result, now_ms: 0 })
        }),
    ),
    (
        "A call lacks the outputs that it uses.",
        REPLY,
        effects!(Effect::Call { context, .. } => context.outputs.clear()),
    ),
    ("The response that begins polling is not synced.", POLL, unsynced!(Record::Responded { .. })),
    (
        "A poll without an answer counts as a refusal.",
        POLL,
        step(|saved, live, mut input, out| {
            if let Input::Answered { branch, reply: reply @ Reply::Unknown(_), .. } = &mut input
                && saved.known.as_ref().is_some_and(|known| known.polling(*branch).is_some())
            {
                let (code, message) = Default::default();
                *reply = Reply::Refused(Refusal { code, message, cause: Cause::Business });
            }
            Transaction::step(saved, live, input, out);
        }),
    ),
    (
        "An undo that lacks its output counts as done.",
        NO_OUTPUT,
        misheard!(Input::Acked { run, branch, ack: Ack::Broken(_), took_ms } => {
            Input::Acked { run, branch, ack: Ack::Finished, took_ms }
        }),
    ),
    (
        "The earlier steps wait for an undo that lacks its output.",
        NO_OUTPUT,
        misheard!(Input::Begin(mut begin) => {
            for branch in &mut begin.branches {
                if let Work::Calls(calls) = &mut branch.planned.work {
                    calls.continues_without_output = false;
                }
            }
            Input::Begin(begin)
        }),
    ),
    (
        "A branch runs though its `if` is false.",
        CONDITIONS,
        misheard!(Input::Checked { run, branch, verdict: Verdict::Skip } => {
            Input::Checked { run, branch, verdict: Verdict::Go { now_ms: 0, until_ms: None } }
        }),
    ),
    (
        "A condition that fails counts as false.",
        CONDITIONS,
        misheard!(Input::Checked { run, branch, verdict: Verdict::Refuse(_) } => {
            Input::Checked { run, branch, verdict: Verdict::Skip }
        }),
    ),
    ("A cancellation is answered before its sync.", DELAYED, unsynced!(Record::Skipped { .. })),
    (
        "A delivery is cancelled though it has left.",
        DELAYED,
        effects!(Effect::Reply {
            answer: answer @ Answer::TooLate(Late::Left), ..
        } => *answer = taken()),
    ),
    (
        "A call without an answer counts as not sent.",
        DELAYED,
        misheard!(Input::Acked { run, branch, ack: Ack::Unknown(why), took_ms } => {
            Input::Acked { run, branch, ack: Ack::Unsent(why), took_ms }
        }),
    ),
    (
        "A restart assumes that no call has arrived.",
        DELAYED,
        Functions {
            restart: |saved, live, out| {
                Transaction::restart(saved, live, out);
                let is_decided = saved.known.as_ref().is_some_and(|it| it.decision.is_some());
                live.progress.iter_mut().for_each(|progress| progress.is_begun |= is_decided);
            },
            ..Functions::RIGHT
        },
    ),
    (
        "A signal that was kept counts, though it came after the wait's time.",
        "a signal until a fixed time, after another wait",
        step(|saved, live, mut input, out| {
            if let Input::Checked { branch, verdict: Verdict::Go { until_ms, .. }, .. } = &mut input
                && saved.known.as_ref().is_some_and(|known| known.signal_data(*branch).is_some())
            {
                *until_ms = None;
            }
            Transaction::step(saved, live, input, out);
        }),
    ),
    ("A delivery leaves before it is durably due.", DELAYED, unsynced!(Record::Reached { .. })),
    ("An abort is told before its sync.", POINT, unsynced!(Record::Decided { .. })),
    (
        "The point of no return is a step like any other.",
        POINT,
        with_rules!(|rules| rules.no_return = false),
    ),
];

const ITEMS: &str = "three items, two at once";
const LOST_ITEMS: &str = "two items, one after the other";
const FALLBACK: &str = "a step and its fallback";
const ON_ABORT: &str = "two steps, and a delivery for each outcome";

pub static OF_ORDERS: &[Mistake] = &[
    (
        "The next item is called before the last one is synced.",
        ITEMS,
        unsynced!(Record::ItemEnded { .. }),
    ),
    (
        "One more item is called at once.",
        ITEMS,
        with_rules!(|rules| rules.for_each.iter_mut().for_each(|each| each.at_once += 1)),
    ),
    (
        "An item without an answer counts as not sent.",
        LOST_ITEMS,
        misheard!(Input::ItemAnswered {
            run, branch, item, reply: Reply::Unknown(why), took_ms
        } => {
            Input::ItemAnswered { run, branch, item, reply: Reply::Unsent(why), took_ms }
        }),
    ),
    (
        "The refusal of an item is not recorded.",
        ITEMS,
        changed!(|own| own.records.retain(|record| {
            !matches!(record, Record::ItemEnded { end: ItemEnd::Refused, .. })
        })),
    ),
    (
        "An item's undo is never early.",
        LOST_ITEMS,
        effects!(Effect::CallItem { context, .. } => context.is_early = false),
    ),
    (
        "A refusal after a call without an answer leads to the fallback.",
        FALLBACK,
        step(|saved, live, input, out| {
            if let Input::Answered { branch, reply: Reply::Refused(_), .. } = &input {
                live.progress[usize::from(*branch)].may_be_done = false;
            }
            Transaction::step(saved, live, input, out);
        }),
    ),
    (
        "A delivery for an abort is made after a commit.",
        ON_ABORT,
        with_rules!(|rules| rules.on_abort = false),
    ),
    (
        "An abort is announced beside its undos.",
        ON_ABORT,
        step(|saved, live, input, out| {
            let mut own = Own::of(|out| Transaction::step(saved, live, input, out));
            let plan = saved.known.as_ref().and_then(|known| known.plan.as_ref());
            let ruled = plan.iter().flat_map(|plan| &plan.terms.rules);
            let on_abort = ruled.filter(|(_, rules)| rules.on_abort).map(|(at, _)| *at).next();
            if let Some(Effect::Call { run, verb: Verb::Undo, context, .. }) = own.effects.last()
                && let Some(branch) = on_abort
            {
                let (run, context, resource) = (*run, context.clone(), String::new());
                let (verb, within_ms) = (Verb::Deliver, 1);
                own.effects.push(Effect::Call { run, branch, resource, verb, within_ms, context });
            }
            own.put(out);
        }),
    ),
    (
        "The second of two signals is told that it is taken.",
        "the first of two signals",
        effects!(Effect::Reply {
            answer: answer @ Answer::TooLate(Late::Over), ..
        } => *answer = taken()),
    ),
    (
        "A signal ends only the first of its waits.",
        "two waits for one signal",
        changed!(|own| if let [Record::Signalled { .. }, Record::Signalled { .. }, ..] =
            own.records[..]
        {
            own.records.remove(0);
        }),
    ),
    (
        "A timer that was moved also fires at its old time.",
        "timers that are moved",
        step(|saved, live, input, out| {
            if let Input::Fired(Timer::Due(run, branch, round)) = input {
                Transaction::step(saved, live, Timer::Due(run, branch, round + 1).into(), out);
            }
            Transaction::step(saved, live, input, out);
        }),
    ),
    (
        "A new time is confirmed before its sync.",
        "timers that are moved",
        unsynced!(Record::Rescheduled { .. }),
    ),
];
