//! The transaction machine: golden traces. Every schedule of small worlds is walked by
//! `handfast-sim`.

use std::sync::Arc;

use handfast_core::{
    id::{RequestId, RunId},
    plan::{Ask, Call, Calls, Joiner, Kind, Patience, Planned, QueueTerms, Terms},
    transaction::{
        AckWhen, Begin, Branch, BranchState, Command, CommitRequest, Decision, Input, NotDone,
        QueuedFor, Record, Timer, Transaction, Tried,
    },
    vote::{Ack, Cause, Proof, Refusal, Reply, RetryAfter, Vote},
    work::{Sql, Statement, Work},
};

use crate::{golden, leases, peers};

#[test]
fn traces_are_as_written() {
    golden::check("transaction", 10, |trace| {
        let mut world = golden::World::<Transaction>::default();
        golden::run(trace, |line| match line {
            "crash" => world.crash(),
            "crash of an older node" => {
                world.records.iter_mut().for_each(as_older_nodes_wrote);
                world.crash()
            }
            _ => world.step(input(line)),
        })
    });
}

/// Older nodes called some steps ahead of a sync, and their plans do not say otherwise.
fn as_older_nodes_wrote(record: &mut Record) {
    if let Record::Begun { plan: Some(plan), .. } = record {
        Arc::make_mut(plan).calls_after_sync = false;
    }
}

#[test]
fn a_branch_that_was_never_asked_has_not_refused() {
    let mut world = golden::World::<Transaction>::default();
    let story = "begin r1 A@savings B@checking C@brokerage in-order, C votes yes, B votes no late";
    story.split(", ").for_each(|line| drop(world.step(input(line))));
    let known = world.saved.known.unwrap();
    let states = [0, 1, 2].map(|at| known.branch_state(&world.live, at));
    let [never_asked, refused] = [NotDone::NotBegun, NotDone::Refused].map(BranchState::NotDone);
    assert_eq!(states, [never_asked, refused, BranchState::InDoubt]);
}

#[test]
fn a_timeout_names_whom_it_waited_for() {
    let votes = "not all voted in time; it waited for ";
    for (story, wanted) in [
        ("begin r1 A@s B@t C@u, A votes yes, votes timeout", "B at t: _, and for C at u: _"),
        ("begin r1 A:reserve@s B:step@t beside, A does unsent, votes timeout", "A at s: refused"),
        ("begin r1 A:reserve@s B:step@t, votes timeout", "A at s: _"),
        ("begin r1 three-phase A@s B@t, A votes yes, votes timeout", "B at t: _"),
    ] {
        let wanted = wanted.replace('_', "no answer yet").replace("refused", "connection refused");
        assert_eq!(reason(story.split(", ").map(input)), format!("{votes}{wanted}"), "{story}");
    }
    let story = "begin r1 A:step@s B:step@t beside deadline, A does unknown, deadline";
    let wanted = "it was not decided in time; it waited for A at s: no answer, and for B at t: no \
                  answer yet";
    assert_eq!(reason(story.split(", ").map(input)), wanted);
}

#[test]
fn what_a_timeout_says_is_bounded() {
    let begin = |names: &str| input(&format!("begin r1{names} beside"));
    let answer = Reply::Unsent("\u{df}".repeat(500));
    let answered =
        Input::Answered { run: run("1.1"), branch: 0, reply: answer.clone(), took_ms: 1 };
    let late = Input::Fired(Timer::Votes(run("1.1")));
    let few = " A:reserve@s B:reserve@t C:reserve@u";
    let message = reason([begin(few), answered.clone(), late.clone()].into_iter());
    assert!(message.len() <= 1024 && message.ends_with(", and for C at u: no answer yet"));
    let many: String = (0..64).map(|at| format!(" {at}{}:reserve@s", "n".repeat(60))).collect();
    let message = reason([begin(&many), answered, late].into_iter());
    assert!((900..=1024).contains(&message.len()), "{message}");
}

/// Why what happens ends in an abort.
fn reason(inputs: impl Iterator<Item = Input>) -> String {
    let mut world = golden::World::<Transaction>::default();
    inputs.for_each(|input| drop(world.step(input)));
    match world.saved.known.unwrap().decision {
        Some(Decision::Abort(reason)) => reason.refusal.message,
        decision => panic!("{decision:?}"),
    }
}

/// Reads an input: the words of `transaction::trace`, shortened where only one thing can be meant.
/// `A` and `B` are the branches `#0` and `#1` of the run `1.1`.
pub fn input(line: &str) -> Input {
    let words: Vec<_> = line.split(' ').collect();
    match words.as_slice() {
        ["begin", who, rest @ ..] => begin(request(who), rest),
        ["leased", who, rest @ ..] => leases::decision(request(who), rest),
        [branch @ ("A" | "B" | "C" | "X"), "votes", vote @ ..] => Input::Voted {
            run: run("1.1"),
            branch: index(branch),
            vote: self::vote(vote),
            tried: Some(Tried { times: 1, last_ms: 30 }),
        },
        [branch @ ("A" | "B" | "C"), "answers", ack @ ..] => Input::Acked {
            run: run("1.1"),
            branch: index(branch),
            ack: self::ack(ack),
            took_ms: 20,
        },
        [branch @ ("A" | "B" | "C"), "does", reply @ ..] => Input::Answered {
            run: run("1.1"),
            branch: index(branch),
            reply: self::reply(reply),
            took_ms: if reply.contains(&"slowly") { 9_000 } else { 10 },
        },
        [branch, "is", "queued"] => {
            Input::Queued { run: run("1.1"), branch: index(branch), reason: QueuedFor::Target }
        }
        [branch, "ends", "late", attempt, item @ ..] => {
            let item = item.last().map(|item| item.parse().unwrap());
            let attempt = (*attempt).into();
            Input::LateResult { run: run("1.1"), branch: index(branch), item, attempt }
        }
        ["asked-back", reply @ ..] => {
            Input::AskedBack { run: run("1.1"), reply: self::reply(reply) }
        }
        ["run", id, rest @ ..] => of_run(run(id), input(&rest.join(" "))),
        ["deadline"] => Input::Fired(Timer::Deadline(run("1.1"))),
        ["votes", "timeout"] => Input::Fired(Timer::Votes(run("1.1"))),
        ["lead", "timeout"] => Input::Fired(Timer::Lead(run("1.1"))),
        ["received", algorithm, words @ ..] => {
            let protocol = peers::protocol(algorithm, run("1.1"), 1);
            Input::Received { message: peers::message(protocol, words) }
        }
        ["retry", branch] => Input::Fired(Timer::Retry(run("1.1"), index(branch))),
        ["inquiry", who, about] => Input::Inquired { request: request(who), run: run(about) },
        ["commit-asked", who] => command(who, Command::Commit, "it is ready"),
        ["commit-asked", who, "as", hash, rest @ ..] => {
            let mut commit = CommitRequest::default();
            let (applied, joined): (Vec<&str>, _) = rest.iter().partition(|it| **it == "applied");
            commit.ticket_hash = (*hash).into();
            commit.joined = joined.into_iter().map(Into::into).collect();
            commit.ack =
                if applied.is_empty() { AckWhen::Decided } else { AckWhen::PreparedApplied };
            command(who, Command::CommitWith(commit.into()), "it is ready")
        }
        ["await", who] => Input::Await { request: request(who), ack: AckWhen::Decided },
        ["await", who, "applied"] => Input::Await { request: request(who), ack: AckWhen::Applied },
        ["abort-asked", who] => command(who, Command::Abort, "changed my mind"),
        words => operated(words).unwrap_or_else(|| panic!("no such input: {line}")),
    }
}

/// The same about another run than `1.1`.
fn of_run(run: RunId, input: Input) -> Input {
    match input {
        Input::Voted { branch, vote, tried, .. } => Input::Voted { run, branch, vote, tried },
        Input::Acked { branch, ack, took_ms, .. } => Input::Acked { run, branch, ack, took_ms },
        Input::Fired(Timer::Retry(_, branch)) => Input::Fired(Timer::Retry(run, branch)),
        other => panic!("it names no run: {other:?}"),
    }
}

/// What callers of open transactions and operators say.
fn operated(words: &[&str]) -> Option<Input> {
    Some(match words {
        ["add", who, branch, "by", call, owner] => {
            let mut branch = spec(branch, &[], 0);
            branch.planned.joined_by = Some(Joiner::new((*call).into(), (*owner).into()).into());
            Input::Add { request: request(who), branch }
        }
        ["add", who, branch, rest @ ..] => {
            Input::Add { request: request(who), branch: spec(branch, rest, 1) }
        }
        ["edit", who, branch, rest @ ..] => {
            let uses = rest.iter().skip_while(|word| **word != "using").skip(1);
            let (branch, work) = ((*branch).into(), calls(!rest.contains(&"without")));
            let uses = uses.map(|of| index(of)).collect();
            command(who, Command::Edit { branch, work, uses }, "the address was wrong")
        }
        ["retry-asked", who, rest @ ..] => {
            let (branch, fresh_key) = (named(rest), rest.contains(&"fresh-key"));
            command(who, Command::Retry { branch, fresh_key }, "it is stuck")
        }
        ["resolve", who, branch, outcome, rest @ ..] => {
            let (committed, anyway) = (*outcome == "committed", rest.contains(&"anyway"));
            let branch = (*branch).into();
            command(who, Command::Resolve { branch, committed, anyway }, "looked")
        }
        ["rerun", who, rest @ ..] => {
            command(who, Command::Rerun { branch: named(rest) }, "it was lost")
        }
        ["seen", branch, outcome] => Input::Seen {
            run: run("1.1"),
            branch: index(branch),
            committed: *outcome == "committed",
            detail: "the data say so".into(),
        },
        _ => return None,
    })
}

pub fn command(who: &str, command: Command, reason: &str) -> Input {
    Input::Command { request: request(who), command, reason: reason.into() }
}

fn named(words: &[&str]) -> Option<String> {
    words.first().map(|branch| (*branch).into())
}

/// `begin r1 A@checking B@savings [sql] [hold] [in-order] [applied] [one-phase] [run 1.2]
/// [as other]`, and `[paxos | three-phase]
/// [F=0]` for a protocol; see [`spec`] for branches of a plan, which may be `[open] [deadline]
/// [ask] [pauses] [releases] [queued] [lockless] [keyed]`.
fn begin(request: RequestId, words: &[&str]) -> Input {
    let has = |word: &str| words.contains(&word);
    let after = |word: &str| words.windows(2).find(|pair| pair[0] == word).map(|pair| pair[1]);
    let branches = words.iter().filter(|word| word.contains('@'));
    let run = run(after("run").unwrap_or("1.1"));
    let algorithm = words.iter().copied().find(|word| ["paxos", "three-phase"].contains(word));
    let branches: Vec<_> = (0..).zip(branches).map(|(at, word)| spec(word, words, at)).collect();
    let planned = has("open") || has("deadline") || words.iter().any(|word| word.contains(':'));
    let ask = has("ask").then(|| Ask { resource: "shop".into(), call: Call::default() }.into());
    let steps = (0..).zip(&branches).filter(|(_, it)| it.planned.kind == Kind::Step);
    let pausing_steps = steps.filter(|_| has("pauses")).map(|(at, _)| at).collect();
    let deadline_ms = has("deadline").then_some(60_000);
    let queue = has("queued").then(|| {
        Box::new(QueueTerms {
            place: 1,
            since_ms: 0,
            locks: if has("lockless") { Vec::new() } else { vec!["seat".into()] },
            deadline_after_ms: deadline_ms,
            not_before_ms: None,
        })
    });
    Input::Begin(Begin {
        request,
        run,
        fingerprint: after("as").unwrap_or("this").into(),
        branches,
        one_phase: has("one-phase"),
        timeout_ms: 5000,
        ack: if has("applied") { AckWhen::Applied } else { AckWhen::Decided },
        hold: has("hold"),
        in_order: has("in-order"),
        protocol: algorithm
            .map(|algorithm| peers::protocol(algorithm, run, if has("F=0") { 0 } else { 1 })),
        terms: planned.then(|| Terms {
            open: has("open"),
            hold: has("hold"),
            timeout_ms: 5000,
            deadline_ms: deadline_ms.filter(|_| queue.is_none()),
            ask,
            ticket_hash: after("joinable").unwrap_or_default().into(),
            pausing_steps,
            releases_locks_early: has("releases"),
            saga: has("saga").then(|| "order@1".into()),
            queue,
            queue_key: has("keyed").then(|| "tenant".into()),
            ..Terms::default()
        }),
    })
}

/// `A@checking` prepares; `A:step@x`, `A:final@x` (a step without undo), `A:deliver@x`,
/// `A:reserve@x` and `A:session@x` are of a plan. In a plan every step comes after all branches
/// before it, unless it is said to be `beside`. It has 30 s, `briefly` 1.5 s. `+` after a kind: it
/// uses the output of `#0`.
fn spec(word: &str, words: &[&str], at: u8) -> Branch {
    let (name, resource) = word.split_once('@').unwrap();
    let (name, kind) = name.split_once(':').unwrap_or((name, ""));
    let uses = if kind.ends_with('+') { vec![0] } else { Vec::new() };
    let (kind, work) = match kind.trim_end_matches('+') {
        "step" => (Kind::Step, calls(true)),
        "final" => (Kind::Step, calls(false)),
        "deliver" => (Kind::Deliver, calls(false)),
        "reserve" => (Kind::Prepare, calls(true)),
        "session" => (Kind::Prepare, Work::session()),
        _ if words.contains(&"sql") => {
            let statements = vec![Statement::default()];
            (Kind::Prepare, Work::Sql(Sql { statements, ..Sql::default() }))
        }
        _ => (Kind::Prepare, Work::Keys(Vec::new())),
    };
    let in_order = words.iter().any(|word| word.contains(':')) && !words.contains(&"beside");
    let after = if in_order && kind != Kind::Deliver { (0..at).collect() } else { Vec::new() };
    let within_ms = if words.contains(&"briefly") { Some(1_500) } else { Patience::STEP.within_ms };
    Branch {
        name: name.into(),
        resource: resource.into(),
        planned: Planned {
            kind,
            after,
            overtakes_commits: false,
            uses,
            patience: Patience { attempts: Some(2), within_ms, ..Patience::STEP },
            persistence: Patience { attempts: Some(2), ..Patience::UNTIL_DONE },
            work,
            joined_by: None,
        },
    }
}

fn calls(can_be_undone: bool) -> Work {
    let undo = can_be_undone.then(Call::default);
    Work::Calls(Box::new(Calls { undo, ..Calls::default() }))
}

pub fn reply(words: &[&str]) -> Reply {
    match words {
        ["done"] => Reply::Done(Proof::default()),
        ["done", output] => Reply::Done(Proof((*output).into())),
        ["refused"] => {
            let (code, message) = ("service_refused".into(), "sold out".into());
            Reply::Refused(Refusal { code, message, cause: Cause::Business })
        }
        ["in-progress", ..] => Reply::InProgress(500),
        ["unsent", ..] => Reply::Unsent("connection refused".into()),
        ["unknown", ..] => Reply::Unknown("no answer".into()),
        [word @ ("turned-away" | "overloaded" | "conflict")] => Reply::RetryAfter(later(word)),
        ["broken"] => Reply::Broken("401".into()),
        _ => panic!("no such answer: {words:?}"),
    }
}

fn later(word: &str) -> RetryAfter {
    let (may_be_done, is_worked_on) = (word != "turned-away", word == "conflict");
    RetryAfter { detail: word.into(), after_ms: 7_000, may_be_done, is_worked_on }
}

fn request(word: &str) -> RequestId {
    RequestId(word.strip_prefix('r').unwrap().parse().unwrap())
}

pub fn run(word: &str) -> RunId {
    let (epoch, number) = word.split_once('.').unwrap();
    RunId { epoch: epoch.parse().unwrap(), number: number.parse().unwrap() }
}

pub fn index(branch: &str) -> u8 {
    match branch {
        "A" => 0,
        "B" => 1,
        "C" => 2,
        _ => 9,
    }
}

fn vote(words: &[&str]) -> Vote {
    let refusal =
        |code: &str| Refusal { code: code.into(), message: code.into(), cause: Cause::Passing };
    match words {
        ["yes"] => Vote::Yes(Proof::default()),
        ["yes", proof] => Vote::Yes(Proof((*proof).into())),
        ["read-only"] => Vote::ReadOnly,
        ["no", code] => Vote::No(refusal(code)),
        ["lost"] => Vote::Lost(refusal("lost")),
        _ => panic!("no such vote: {words:?}"),
    }
}

fn ack(words: &[&str]) -> Ack {
    match words {
        ["finished"] => Ack::Finished,
        ["heuristic"] => Ack::Heuristic("found otherwise".into()),
        ["unknown"] => Ack::Unknown("no answer".into()),
        ["broken"] => Ack::Broken("permission denied".into()),
        ["in-progress"] => Ack::InProgress(500),
        ["unsent"] => Ack::Unsent("connection refused".into()),
        [word @ ("turned-away" | "overloaded" | "conflict")] => Ack::RetryAfter(later(word)),
        _ => panic!("no such answer: {words:?}"),
    }
}
