//! Branches with rules: golden traces of waits, signals, replies, conditions, delayed deliveries
//! and the point of no return.

use handfast_core::{
    machine::{Machine, Output},
    plan::{Planned, Verb},
    rules::{ForEach, Require, Rules, Time, Verdict},
    transaction::{
        Branch, CallFailure, Command, Effect, Evicted, Input, Live, NextTry, Timer, Transaction,
    },
    vote::{Cause, Proof, Refusal},
};

use crate::{
    golden::{self, World},
    transaction::{self, command, index, run},
};

#[test]
fn traces_are_as_written() {
    check_traces("waits", 20);
}

pub fn check_traces(dir: &str, at_least: usize) {
    golden::check(dir, at_least, |trace| {
        let mut world = World::<Transaction>::default();
        golden::run(trace, |line| {
            let answers = match line {
                "crash" => world.crash(),
                "recover" => world.turn(|saved, live, out| {
                    Transaction::recover_commit(saved, live, (&[], "found committed"), out);
                }),
                "show" => show(&world),
                _ => world.step(input(line)),
            };
            check_memory(&world, line);
            answers
        })
    });
}

#[test]
fn a_run_that_waits_keeps_two_words() {
    let mut world = World::<Transaction>::default();
    let story = "begin r1 A:step@x B:step@ B=wait,signal:paid; A does unknown; retry A; \
                 A does done; B goes 1000";
    story.split("; ").for_each(|line| drop(world.step(input(line))));
    let evicted = Transaction::evict(&world.saved, &world.live).unwrap();
    assert!(format!("{evicted:?}").ends_with("unrecorded: None }"), "{evicted:?}");
    assert_eq!(size_of::<Evicted>(), 16);
}

#[test]
fn a_service_that_never_replies_is_left_to_an_operator() {
    let mut world = World::<Transaction>::default();
    let mut take = |line: &str| world.step(input(line));
    take("begin r1 A:final@x A=replies:500,no-return");
    let is_retried = |round: &u32| {
        take("retry A");
        take("A accepts do");
        take(&format!("due A {round}")).iter().any(|line| line.starts_with("arm retry"))
    };
    assert_eq!((1..200).take_while(is_retried).count(), 99);
    assert_eq!(take("retry-asked r2"), ["do 1.1 #0 at x try 1", "reply r2 taken"]);
    assert!(world.saved.known.unwrap().is_stuck());
}

/// An evicted run is restored exactly, and one that sleeps needs nothing but timers.
fn check_memory(World { saved, live, .. }: &World<Transaction>, line: &str) {
    let evicted = Transaction::evict(saved, live);
    if let Some(evicted) = evicted.clone() {
        assert_eq!(Transaction::restore(saved, evicted), *live, "after {line}");
    }
    let Some(until_ms) = saved.known.as_ref().and_then(|known| known.asleep_until()) else {
        return;
    };
    assert!(evicted.is_some(), "after {line}");
    let mut out = Output::new();
    Transaction::restart(saved, &mut Live::default(), &mut out);
    let (records, effects, _) = out.into_parts();
    let times = effects.iter().map(|effect| match effect {
        Effect::ArmAt { at_ms, .. } => *at_ms,
        other => panic!("after {line}, a restart asks for {other}"),
    });
    assert_eq!((records, times.min().unwrap_or(u64::MAX)), (Vec::new(), until_ms), "after {line}");
}

/// What lists show, and the state of each branch.
fn show(world: &World<Transaction>) -> Vec<String> {
    let (summary, known) = (world.saved.summary(), world.saved.known.as_ref().unwrap());
    let states = (0..).zip(&known.branches).map(|(at, branch)| {
        let waits = known.waits(at).map(|wait| format!(" for {}", wait.what.name()));
        let skipped = known.skipped(at).map(|why| format!(" by {why:?}"));
        let state = known.branch_state(&world.live, at);
        format!("{} {state:?}{}", branch.name, waits.or(skipped).unwrap_or_default())
    });
    let past = if known.is_past_no_return() { "; past no return" } else { "" };
    let states = states.collect::<Vec<_>>().join(", ");
    vec![format!("{} {}", summary.state, summary.label), format!("{states}{past}")]
}

/// Reads the inputs of [`transaction::input`] and those about rules. `at 500` is the time.
pub fn input(line: &str) -> Input {
    let (line, now_ms) = line.split_once(" at ").unwrap_or((line, "0"));
    let now_ms = now_ms.parse().unwrap();
    let words: Vec<_> = line.split(' ').collect();
    let run = run("1.1");
    let checked = |branch, verdict| Input::Checked { run, branch: index(branch), verdict };
    let proof = |words: &[&str]| Proof(words.join(" "));
    match words.as_slice() {
        ["begin" | "add", ..] => with_rules(&words),
        [branch, "goes", now, until @ ..] => {
            let until_ms = until.last().map(|until| until.parse().unwrap());
            checked(branch, Verdict::Go { now_ms: now.parse().unwrap(), until_ms })
        }
        [branch, "lists", count] => {
            let items = (0..count.parse().unwrap()).map(|at: u16| Proof(at.to_string())).collect();
            checked(branch, Verdict::GoWithItems { now_ms, until_ms: None, items })
        }
        [branch, "item", item, reply @ ..] => {
            let (item, reply) = (item.parse().unwrap(), transaction::reply(reply));
            Input::ItemAnswered { run, branch: index(branch), item, reply, took_ms: 10 }
        }
        ["reschedule", who, branch, until] => {
            let (branch, until_ms) = ((*branch).into(), until.parse().unwrap());
            command(who, Command::Reschedule { branch, until_ms, now_ms }, "more time")
        }
        [branch, "skips"] => checked(branch, Verdict::Skip),
        [branch, "fails", code] => {
            let (code, message) = ((*code).into(), "it is not so".into());
            checked(branch, Verdict::Refuse(Refusal { code, message, cause: Cause::Business }))
        }
        [branch, "accepts", op] => {
            Input::Accepted { run, branch: index(branch), undo: *op == "undo", now_ms }
        }
        [branch, "returns", output @ ..] => {
            Input::Returned { run, branch: index(branch), output: proof(output) }
        }
        ["due", branch, round] => Timer::Due(run, index(branch), round.parse().unwrap()).into(),
        ["signal", who, name, data @ ..] => {
            command(who, Command::Signal { name: (*name).into(), data: proof(data), now_ms }, "")
        }
        ["reply", who, branch, op, result, rest @ ..] => {
            let result = if *result == "done" { Ok(proof(rest)) } else { Err(rest.join(" ")) };
            let (branch, undo) = ((*branch).into(), *op == "undo");
            command(who, Command::Reply { branch, undo, result, now_ms }, "")
        }
        ["cancel", who, branch] => {
            command(who, Command::Cancel { branch: (*branch).into() }, "not needed")
        }
        [branch, "raises", rest @ ..] => failed(branch, rest, now_ms),
        ["leave", "queue"] => Input::LeaveQueue { run, now_ms },
        ["leave", "queue", id] => Input::LeaveQueue { run: transaction::run(id), now_ms },
        ["has", "slot"] => Input::HasSlot { now_ms },
        ["save", "failures"] => Input::SaveFailures,
        ["restart", who, gid] => {
            let next = NextTry { gid: (*gid).into(), version: 1, at_ms: now_ms };
            command(who, Command::Restart(next.into()), "fixed")
        }
        ["restart", who, gid, "unless", "cancelled"] => {
            let next = NextTry { gid: (*gid).into(), version: 1, at_ms: now_ms };
            command(who, Command::RestartUnlessCancelled(next.into()), "fixed")
        }
        ["cancel-aborted", who] => command(who, Command::CancelLate, "not wanted"),
        ["extend", who, by_ms] => {
            command(who, Command::Extend { by_ms: by_ms.parse().unwrap() }, "the fix is late")
        }
        ["deadline", "extension", number] => {
            Timer::ExtendedDeadline(run, number.parse().unwrap()).into()
        }
        [branch, "overflows"] => {
            let (output, detail) = (proof(&["cut"]), "its output is too long".into());
            Input::AnsweredInPart { run, branch: index(branch), output, detail, took_ms: 10 }
        }
        ["declare", who, branch, output @ ..] => {
            let (branch, output) = ((*branch).into(), proof(output));
            command(who, Command::ResolveWithOutput { branch, output }, "by hand")
        }
        _ => transaction::input(line),
    }
}

/// `undo KeyError refund`: the verb, the text, and perhaps the function.
fn failed(branch: &str, words: &[&str], at_ms: u64) -> Input {
    let failure = CallFailure {
        branch: index(branch),
        verb: if words[0] == "undo" { Verb::Undo } else { Verb::Do },
        count: 0,
        at_ms,
        text: words[1].into(),
        worker: None,
        function: words.get(2).map(|name| (*name).into()),
    };
    Input::Failed { run: run("1.1"), failure: failure.into() }
}

/// `B=wait,signal:paid,in:500` are the rules of `B`. With `chain`, deliveries are in order.
fn with_rules(words: &[&str]) -> Input {
    let (ruled, others): (Vec<_>, Vec<_>) = words.iter().partition(|word| word.contains('='));
    let ruled = ruled.into_iter().map(|word: &str| word.split_once('=').unwrap());
    let mut ruled: Vec<_> = ruled.map(|(branch, words)| (index(branch), rules(words))).collect();
    let make_wait = |Branch { planned, .. }: &mut Branch, rules: &Rules| {
        if rules.wait {
            planned.work = Planned::wait().work;
        }
    };
    match (transaction::input(&others.join(" ")), ruled.len()) {
        (Input::Begin(mut begin), _) => {
            for (at, rules) in &ruled {
                make_wait(&mut begin.branches[usize::from(*at)], rules);
            }
            for (at, branch) in (0..).zip(&mut begin.branches).filter(|_| words.contains(&"chain"))
            {
                branch.planned.after = (0..at).collect();
            }
            begin.terms.as_mut().unwrap().rules = ruled;
            Input::Begin(begin)
        }
        (Input::Add { request, mut branch }, 1) => {
            let (_, rules) = ruled.remove(0);
            make_wait(&mut branch, &rules);
            Input::AddWith { request, branch, rules: rules.into() }
        }
        (other, _) => other,
    }
}

fn rules(words: &str) -> Rules {
    let mut rules = Rules::default();
    for word in words.split(',') {
        match word.split_once(':').unwrap_or((word, "")) {
            ("wait", _) => rules.wait = true,
            ("if", _) => rules.only_if = Some("x".into()),
            ("require", _) => rules.require = Some(Require { that: "y".into(), reason: None }),
            ("signal", name) => rules.signal = Some(name.into()),
            ("in", ms) => rules.time = Some(Time::AfterMs(ms.parse().unwrap())),
            ("until", _) => rules.time = Some(Time::Until("{{input.day}}".into())),
            ("continues", _) => rules.continues = true,
            ("replies", ms) => rules.reply_within_ms = Some(ms.parse().unwrap()),
            ("signals", names) => {
                rules.signals = names.split('|').map(Into::into).collect();
                rules.signal = rules.signals.first().cloned();
            }
            ("each", at_once) => {
                rules.for_each = Some(ForEach::new("lines".into(), at_once.parse().unwrap()));
            }
            ("on-refusal", _) => rules.continues_on_refusal = true,
            ("on-abort", _) => rules.on_abort = true,
            ("undo", _) => rules.signal_undo = Some(String::new()),
            ("drop", _) => rules.drops_unused = true,
            ("no-return", _) => rules.no_return = true,
            _ => panic!("no such rule: {word}"),
        }
    }
    rules
}
