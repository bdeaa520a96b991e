//! Known mistakes: the production machines with some functions replaced. The names are those of the
//! table in docs/internals/proof.md.

use std::{cell::Cell, sync::Arc};

use handfast_core::{
    id::{RequestId, RunId},
    machine::{Machine, Output},
    plan::{CallContext, Kind, Plan, Verb},
    protocol::{
        Content, Message,
        paxos::{Proposal, Value},
    },
    shard::{self, Inquired, Shard},
    transaction::{
        Activity, Answer, Command, Decision, Effect, Index, Input, Known, Record, Timer,
        Transaction, Voted,
    },
    vote::{Ack, Vote},
};
use handfast_sim::mutants::{Functions, Mutant, Outside, Step};

const fn transaction(name: &'static str, step: Step<Transaction>) -> Mutant {
    Mutant { name, transaction: Functions { step, ..Functions::RIGHT }, ..Mutant::NONE }
}

const fn shard(name: &'static str, step: Step<Shard>) -> Mutant {
    Mutant { name, shard: Functions { step, ..Functions::RIGHT }, ..Mutant::NONE }
}

const fn outside(name: &'static str, what: Outside) -> Mutant {
    Mutant { name, outside: Some(what), ..Mutant::NONE }
}

/// What came of a step of the production machine, to be changed.
struct Outcome<'a, M: Machine> {
    records: Vec<M::Record>,
    effects: Vec<M::Effect>,
    forced: bool,
    out: &'a mut Output<M>,
}

impl<'a, M: Machine> Outcome<'a, M> {
    fn of(saved: &M::Saved, live: &mut M::Live, input: M::Input, out: &'a mut Output<M>) -> Self {
        let mut own = Output::<M>::new();
        M::step(saved, live, input, &mut own);
        let (records, effects, forced) = own.into_parts();
        Self { records, effects, forced, out }
    }

    fn has(&self, is_it: fn(&M::Record) -> bool) -> bool {
        self.records.iter().any(is_it)
    }

    fn put(self) {
        for record in self.records {
            if self.forced { self.out.force(record) } else { self.out.note(record) }
        }
        self.effects.into_iter().for_each(|effect| self.out.effect(effect));
    }
}

/// A step with a changed outcome.
macro_rules! changed {
    (|$outcome:ident| $change:expr) => {
        |saved, live, input, out| {
            let mut $outcome = Outcome::of(saved, live, input, out);
            $change;
            $outcome.put();
        }
    };
}

/// A step that takes some inputs for others.
macro_rules! misheard {
    ($machine:ty, $($input:pat => $other:expr),* $(,)?) => {
        |saved, live, input, out| {
            let input = match input { $($input => $other,)* input => input };
            <$machine>::step(saved, live, input, out);
        }
    };
}

// Two-phase commit.

pub static UNSYNCED_DECISION: Mutant = transaction(
    "Effects of a decision leave before its sync.",
    changed!(|outcome| outcome.forced &= !outcome.has(decides)),
);
pub static UNSYNCED_DELEGATION: Mutant = transaction(
    "The same for a delegation.",
    changed!(|outcome| outcome.forced &= !outcome.has(|r| matches!(r, Record::Delegated(_)))),
);
pub static UNSYNCED_PRE_COMMIT: Mutant = transaction(
    "The same for the order to precommit: three-phase commit.",
    changed!(|outcome| {
        outcome.forced &= !outcome.has(|r| matches!(r, Record::PreCommitted { .. }));
    }),
);
pub static UNSYNCED_PRE_COMMITTED: Mutant = shard(
    "A member says that it is precommitted before its record is durable.",
    changed!(|outcome| {
        outcome.forced &= !outcome.has(|r| matches!(r, shard::Record::PreCommitted { .. }));
    }),
);
pub static RECOVERING_COUNTS: Mutant = Mutant {
    shard: Functions {
        step: misheard!(Shard, shard::Input::Received { message } => {
            shard::Input::Received { message: never_down(message) }
        }),
        restart: |saved, live, out| {
            Shard::restart(saved, live, out);
            live.inquiries.values_mut().for_each(|inquiry| inquiry.is_recovering = false);
        },
        ..Functions::RIGHT
    },
    ..transaction(
        "A member that was down counts, and leads, as if it had not been.",
        misheard!(Transaction, Input::Received { message } => {
            Input::Received { message: never_down(message) }
        }),
    )
};
pub static FORGOTTEN_ABORT: Mutant = transaction(
    "Aborts are not recorded, as presumed abort would allow if no caller asked twice.",
    changed!(|outcome| outcome.records.retain(|record| !aborts(record))),
);
pub static EARLY_FINISH: Mutant = transaction(
    "The end is recorded with the decision, before the last branch acknowledged it.",
    changed!(|outcome| if outcome.has(decides) {
        outcome.records.push(Record::Finished);
    }),
);
pub static EARLY_INQUIRY_ABORT: Mutant = transaction(
    "An inquiry is answered \"abort\" while votes are awaited.",
    changed!(|outcome| for effect in &mut outcome.effects {
        if let Effect::Reply { answer: answer @ Answer::InquiryPending, .. } = effect {
            *answer = Answer::InquiryAbort;
        }
    }),
);
pub static MISSING_CLOSE: Mutant = transaction(
    "The driver is not told that a run is over.",
    changed!(|outcome| outcome.effects.retain(|effect| !matches!(effect, Effect::Close { .. }))),
);
pub static ABORTS_FOR_NOTHING: Mutant = transaction(
    "A coordinator aborts when the last vote comes, as if it had come too late.",
    misheard!(Transaction, Input::Voted { run, branch: 1, vote: Vote::Yes(_), .. } => {
        Input::Fired(Timer::Votes(run))
    }),
);
pub static LATE_TIMEOUT: Mutant = transaction(
    "The time for votes goes on after the decision.",
    misheard!(Transaction, Input::Fired(Timer::Votes(_)) => abort_asked()),
);
pub static ONE_VOTE_FOR_ALL: Mutant =
    transaction("A yes counts for all branches.", |saved, live, input, out| {
        if let Input::Voted { run, branch, vote, .. } = &input {
            let voters = live.voting.as_ref().map_or(0, |voting| voting.branches.len());
            for other in (0..voters as Index).filter(|other| other != branch) {
                let (run, vote) = (*run, vote.clone());
                let input = Input::Voted { run, branch: other, vote, tried: None };
                Transaction::step(saved, live, input, out);
            }
        }
        Transaction::step(saved, live, input, out);
    });
pub static HOLD_IGNORED: Mutant = transaction(
    "What is to be held is not.",
    misheard!(Transaction, Input::Begin(mut begin) => {
        begin.hold = false;
        Input::Begin(begin)
    }),
);
pub static LOST_TAKEN_AS_NO: Mutant = transaction(
    "A vote that was lost is taken for a no, which holds nothing and need not be told.",
    misheard!(Transaction, Input::Voted { run, branch, vote: Vote::Lost(why), tried } => {
        Input::Voted { run, branch, vote: Vote::No(why), tried }
    }),
);
pub static GONE_TAKEN_AS_FINISHED: Mutant = transaction(
    "A branch that is gone when it is told to commit is taken for committed.",
    misheard!(Transaction, Input::Acked { run, branch, ack: Ack::Heuristic(_), took_ms } => {
        Input::Acked { run, branch, ack: Ack::Finished, took_ms }
    }),
);
pub static NO_FENCE: Mutant = outside(
    "A participant acknowledges the abort of a branch it never saw, and lets it prepare later.",
    Outside::NoFence,
);
pub static ACTIVE_BEFORE_PREPARED: Mutant = outside(
    "A search looks at what is active and decided before it looks at what is prepared.",
    Outside::ActiveBeforePrepared,
);
pub static NO_TIMERS: Mutant = transaction(
    "Nothing is tried again.",
    changed!(|outcome| outcome.effects.retain(|effect| !matches!(effect, Effect::Arm { .. }))),
);
pub static ANY_RUN: Mutant =
    transaction("The run that a vote names is not looked at.", |saved, live, mut input, out| {
        if let (Input::Voted { run, .. }, Some(voting)) = (&mut input, &live.voting) {
            *run = voting.run;
        }
        Transaction::step(saved, live, input, out);
    });
pub static ANY_RUN_COMMITS: Mutant = outside(
    "A participant commits what is prepared for a transaction, of whatever run.",
    Outside::AnyRunCommits,
);

thread_local! {
    /// Records of an end that the last step has made, and that were not applied yet.
    static ENDS: Cell<usize> = const { Cell::new(0) };
}

pub static FORGETFUL_REPLAY: Mutant = Mutant {
    transaction: Functions {
        step: |saved, live, input, out| {
            let outcome = Outcome::of(saved, live, input, out);
            ENDS.set(outcome.records.iter().filter(|record| **record == Record::Finished).count());
            outcome.put();
        },
        apply: |saved, record| {
            let is_new = ENDS.get() > 0;
            if *record != Record::Finished || is_new {
                Transaction::apply(saved, record);
            }
            ENDS.set(ENDS.get() - usize::from(is_new && *record == Record::Finished));
        },
        ..Functions::RIGHT
    },
    name: "A replay leaves out the end that was recorded.",
    ..Mutant::NONE
};
pub static FORGETFUL_SLEEP: Mutant = Mutant {
    transaction: Functions {
        restore: |saved, evicted| {
            let mut live = Transaction::restore(saved, evicted);
            live.progress.iter_mut().for_each(|branch| branch.tries = 0);
            live
        },
        ..Functions::RIGHT
    },
    name: "What wakes has forgotten how often its services were tried.",
    ..Mutant::NONE
};
pub static TAKEN_FOR_NEW: Mutant =
    outside("A gid that is not in memory is taken for a new one.", Outside::TakenForNew);
pub static SILENT_RESTART: Mutant = Mutant {
    transaction: Functions { restart: |_, _, _| {}, ..Functions::RIGHT },
    name: "A start tells nobody what was decided before.",
    ..Mutant::NONE
};
pub static RUN_USED_AGAIN: Mutant = outside(
    "A gid that is begun again is begun under the run that it had before.",
    Outside::RunUsedAgain,
);

// Shards.

pub static UNSYNCED_PREPARED: Mutant = shard(
    "A shard votes yes before its record is durable.",
    changed!(|outcome| outcome.forced &= !outcome.has(prepares)),
);
pub static VOTE_FORGOTTEN: Mutant = Mutant {
    shard: Functions {
        restart: |saved, live, out| {
            let forgotten = shard::Saved { prepared: Default::default(), ..saved.clone() };
            let record = Shard::snapshot(&forgotten).filter(|_| !saved.prepared.is_empty());
            let mut saved = saved.clone();
            if let Some(record) = record {
                Shard::apply(&mut saved, &record);
                out.note(record);
            }
            Shard::restart(&saved, live, out);
        },
        ..Functions::RIGHT
    },
    name: "A shard that is started again has forgotten how it voted.",
    ..Mutant::NONE
};
pub static WRITES_EARLY: Mutant = shard(
    "A shard writes when it votes, before the decision.",
    changed!(|outcome| {
        let written: Vec<_> = outcome.records.iter().filter_map(written).collect();
        outcome.records.extend(written);
    }),
);
pub static UNASKED_ANSWER: Mutant = shard(
    "A shard acts on an answer that it did not ask for.",
    misheard!(Shard, shard::Input::Answered { branch, answer: Inquired::Abort } => {
        shard::Input::Abort { request: RequestId(0), branch }
    }),
);
pub static LOCKS_KEPT: Mutant =
    shard("A shard keeps the locks of a branch that is over.", |saved, live, input, out| {
        let before = live.clone();
        let outcome = Outcome::of(saved, live, input, out);
        if outcome.has(|record| matches!(record, shard::Record::Committed { .. })) {
            live.locks = before.locks;
        }
        outcome.put();
    });
pub static LOCKS_LET_GO_EARLY: Mutant =
    shard("A shard lets go of its locks when it votes.", |saved, live, input, out| {
        let outcome = Outcome::of(saved, live, input, out);
        if outcome.has(prepares) {
            live.locks = Default::default();
        }
        outcome.put();
    });
pub static READ_LOCKS_RELEASED: Mutant = shard(
    "A shard's branch that only reads votes read-only, and releases its locks.",
    |saved, live, input, out| {
        let before = live.clone();
        let mut outcome = Outcome::of(saved, live, input, out);
        if let [shard::Record::Prepared { prepared, .. }] = &outcome.records[..]
            && prepared.writes.is_empty()
            && let [shard::Effect::Reply { answer: shard::Answer::Voted { vote, .. }, .. }] =
                &mut outcome.effects[..]
        {
            (*vote, *live) = (Vote::ReadOnly, before);
            outcome.records.clear();
        }
        outcome.put();
    },
);

// Paxos commit.

pub static TAKEOVER_COMMITS: Mutant = Mutant {
    shard: Functions {
        step: misheard!(Shard, shard::Input::Received { message } => {
            shard::Input::Received { message: has_accepted(message) }
        }),
        ..Functions::RIGHT
    },
    ..transaction(
        "A leader that is free to choose proposes to commit.",
        misheard!(Transaction, Input::Received { message } => {
            Input::Received { message: has_accepted(message) }
        }),
    )
};
pub static TWO_PROPOSALS: Mutant = Mutant {
    shard: Functions {
        step: changed!(|outcome| for effect in &mut outcome.effects {
            if let shard::Effect::Send { message, .. } = effect {
                propose_otherwise(message);
            }
        }),
        ..Functions::RIGHT
    },
    ..transaction(
        "A leader proposes something else to the last acceptor, in the same ballot.",
        changed!(|outcome| for effect in &mut outcome.effects {
            if let Effect::Send { message, .. } = effect {
                propose_otherwise(message);
            }
        }),
    )
};
pub static ACCEPTOR_FORGETS: Mutant = shard(
    "An acceptor does not record what it promised and accepted.",
    changed!(|outcome| outcome.records.retain(|record| {
        !matches!(record, shard::Record::Promised { .. } | shard::Record::Accepted { .. })
    })),
);
pub static DECIDES_ALONE: Mutant = shard(
    "A shard whose coordinator is silent rolls back alone.",
    misheard!(Shard, shard::Input::Answered { branch, answer: Inquired::Silent } => {
        shard::Input::Answered { branch, answer: Inquired::Abort }
    }),
);

// Steps and deliveries.

pub static UNDO_SKIPPED: Mutant = transaction(
    "A step is not undone.",
    changed!(|outcome| {
        for record in &mut outcome.records {
            if let Record::Decided { case: Some(case), .. } = record {
                case.branches.iter_mut().for_each(|branch| branch.vote = Voted::No);
            }
        }
        let is_undo = |effect: &Effect| matches!(effect, Effect::Call { verb: Verb::Undo, .. });
        outcome.effects.retain(|effect| !is_undo(effect));
    }),
);
pub static UNDO_BEFORE_SETTLED: Mutant =
    transaction("A step is undone while its do is under way.", |saved, live, input, out| {
        let mut outcome = Outcome::of(saved, live, input, out);
        if let Some(known) = saved.known.as_ref().filter(|_| outcome.has(aborts)) {
            let undone = calls(known, Kind::Step, Verb::Undo);
            let undone = undone.filter(|(at, _)| live.activity(*at) == Activity::Doing);
            outcome.effects.extend(undone.map(|(_, call)| call));
        }
        outcome.put();
    });
pub static UNDO_UNORDERED: Mutant =
    transaction("Steps are undone in any order.", |saved, live, input, out| {
        let mut outcome = Outcome::of(saved, live, input, out);
        if let Some(known) = saved.known.as_ref().filter(|_| outcome.has(aborts)) {
            let is_called = |at: Index| {
                let mut effects = outcome.effects.iter();
                effects.any(|e| matches!(e, Effect::Call { branch, .. } if *branch == at))
            };
            let undone = calls(known, Kind::Step, Verb::Undo).filter(|(at, _)| {
                known.branches[usize::from(*at)].vote == Voted::Yes && !is_called(*at)
            });
            let undone: Vec<_> = undone.map(|(_, call)| call).collect();
            outcome.effects.extend(undone);
        }
        outcome.put();
    });
pub static EARLY_DELIVERY: Mutant = transaction(
    "A message is delivered before the decision.",
    changed!(|outcome| {
        let begun = outcome.records.iter().find_map(|record| match record {
            Record::Begun { case, plan: Some(plan), .. } => Some((case.run, Arc::clone(plan))),
            _ => None,
        });
        let calls = begun.map(|(run, plan)| calls_of(run, &plan, Kind::Deliver, Verb::Deliver));
        outcome.effects.extend(calls.into_iter().flatten().map(|(_, call)| call));
    }),
);
pub static DELIVERY_OVERTAKES: Mutant = transaction(
    "A message is delivered while a database commits.",
    |saved, live, mut input, out| {
        if let Input::Begin(begin) = &mut input {
            begin.branches.iter_mut().for_each(|branch| branch.planned.overtakes_commits = true);
        }
        Transaction::step(saved, live, input, out);
    },
);
pub static STEP_AFTER_ABORT: Mutant =
    transaction("A step is done after the decision to abort.", |saved, live, input, out| {
        let mut outcome = Outcome::of(saved, live, input, out);
        if let Some(known) = saved.known.as_ref().filter(|_| outcome.has(aborts)) {
            let not_done = calls(known, Kind::Step, Verb::Do)
                .filter(|(at, _)| known.branches[usize::from(*at)].vote != Voted::Yes);
            outcome.effects.extend(not_done.map(|(_, call)| call));
        }
        outcome.put();
    });
pub static RESULT_LOST: Mutant = transaction(
    "That a step is done is not recorded.",
    changed!(|outcome| outcome.records.retain(|record| !matches!(record, Record::Done { .. }))),
);
pub static UNSYNCED_RESULT: Mutant = transaction(
    "The next step is called before it is durable that the last one is done.",
    changed!(|outcome| outcome.forced &= !outcome.has(|r| matches!(r, Record::Done { .. }))),
);
pub static SILENCE_TAKEN_FOR_NO: Mutant = transaction(
    "A caller who is silent is taken for one who has not committed.",
    misheard!(Transaction, Input::Fired(Timer::Deadline(_)) => abort_asked()),
);
pub static UNSYNCED_PLAN: Mutant = transaction(
    "Services are called before the plan is durable.",
    changed!(|outcome| outcome.forced &= !outcome.has(|r| matches!(r, Record::Begun { .. }))),
);
pub static WAITS_IGNORED: Mutant = transaction(
    "A branch that waits is called again when another one is done.",
    |saved, live, input, out| {
        Transaction::step(saved, live, input, out);
        let waits = live.progress.iter_mut().filter(|one| one.activity == Activity::Waiting);
        if live.voting.is_none() {
            waits.for_each(|branch| branch.activity = Activity::Idle);
        }
    },
);

fn decides(record: &Record) -> bool {
    matches!(record, Record::Decided { .. })
}

fn aborts(record: &Record) -> bool {
    matches!(record, Record::Decided { decision: Decision::Abort(_), .. })
}

fn prepares(record: &shard::Record) -> bool {
    matches!(record, shard::Record::Prepared { .. })
}

fn abort_asked() -> Input {
    let (request, reason) = (RequestId(0), String::new());
    Input::Command { request, command: Command::Abort, reason }
}

/// A member that was down seems not to have been.
fn never_down(mut message: Message) -> Message {
    if let Content::Told { recovering, .. } = &mut message.content {
        *recovering = false;
    }
    message
}

/// An acceptor that has accepted nothing seems to have accepted commit.
fn has_accepted(mut message: Message) -> Message {
    if let Content::Promise { accepted, .. } = &mut message.content {
        accepted.get_or_insert(Proposal::OWN);
    }
    message
}

fn propose_otherwise(message: &mut Message) {
    if let Content::Accept { proposal, acceptor } = &mut message.content
        && usize::from(*acceptor) == message.protocol.acceptors.len()
    {
        proposal.value = match proposal.value {
            Value::Prepared => Value::Aborted,
            Value::Aborted => Value::Prepared,
        };
    }
}

/// What a branch writes, as a record of its own.
fn written(record: &shard::Record) -> Option<shard::Record> {
    let shard::Record::Prepared { prepared, .. } = record else { return None };
    let keys = prepared.writes.iter();
    let keys = keys.filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
    Some(shard::Record::Loaded { keys })
}

/// A call of every branch of this kind.
fn calls(known: &Known, kind: Kind, verb: Verb) -> impl Iterator<Item = (Index, Effect)> + use<> {
    calls_of(known.run, &known.plan.clone().unwrap_or_default(), kind, verb)
}

fn calls_of(
    run: RunId,
    plan: &Arc<Plan>,
    kind: Kind,
    verb: Verb,
) -> impl Iterator<Item = (Index, Effect)> + use<> {
    let plan = Arc::clone(plan);
    let all = 0..plan.branches.len() as Index;
    let of_kind: Vec<_> = all.filter(|at| plan.kind(*at) == kind).collect();
    of_kind.into_iter().map(move |branch| {
        let (plan, outputs) = (Arc::clone(&plan), Vec::new());
        let context =
            CallContext { plan, outputs, attempt: 1, is_early: false, is_repeated: false };
        let (resource, within_ms) = (String::new(), 1_000);
        (branch, Effect::Call { run, branch, resource, verb, within_ms, context })
    })
}
