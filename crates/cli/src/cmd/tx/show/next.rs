//! What happens next by itself, and which commands apply.

use std::fmt::Write as _;

use handfast_client::wire::{
    BranchKind, BranchState, BranchView, CallView, Decide, State, StepFailure, Transaction, When,
};

use super::{
    against, call_lines, clean,
    functions::{is_function, last_exception, split_answer, stack_lines},
    is_rerun, soon, waiting, waits, was,
};
use crate::output::relative;

pub fn lines(t: &Transaction, failures: &[StepFailure], now_ms: u64) -> String {
    let warning =
        |b: &BranchView| Some(format!("  Warning: {}: {}\n", b.name, b.warning.as_ref()?));
    let mut text: String = t.branches.iter().filter_map(warning).collect();
    if matches!(t.state, State::Committed | State::Aborted) {
        return text;
    }
    let branches = t.branches.iter().filter_map(|b| by_itself(t, b, now_ms));
    let next = whole(t).into_iter().chain(in_time(t, now_ms)).chain(branches).chain(later(t));
    text.extend(next.map(|line| format!("  Next: {line}\n")));
    for b in t.branches.iter().filter(|b| b.state != BranchState::Stuck) {
        let _ = b.cure.iter().try_for_each(|cure| writeln!(text, "  {}: {}", b.name, clean(cure)));
        // The response to a command has no failures, nor has a store that is not migrated.
        if failures.iter().all(|failure| failure.branch != b.name) {
            text.extend(last_exception(b));
        }
    }
    let stuck: Vec<_> = t.branches.iter().filter(|b| b.state == BranchState::Stuck).collect();
    for b in &stuck {
        let _ = write!(text, "\n{}", stuck_branch(t, b, now_ms));
    }
    if !stuck.is_empty() {
        text.push_str("    Add --dry-run to any of these to see only what it would do.\n");
    }
    text
}

fn whole(t: &Transaction) -> Option<String> {
    let gid = &t.gid;
    match t.state {
        State::Preparing => Some("it is aborted if votes are missing at its timeout.".into()),
        // A commit by anybody else would come before the application has prepared.
        State::Held if t.joinable || t.branches.iter().any(|b| b.session) => {
            Some(format!("its application commits it, or `handfast tx abort {gid}`."))
        }
        State::Held => Some(format!("`handfast tx commit {gid}` or `handfast tx abort {gid}`.")),
        State::Mixed => Some(match against(t) {
            Some(b) if was(t, b, "found missing") && !b.session => format!(
                "`handfast tx rerun {gid} {} --reason …` runs it again as it was; or correct the \
                 data by hand, then `handfast tx resolve {gid} {} --outcome … --reason …`.",
                b.name, b.name
            ),
            Some(b) => format!(
                "correct the data by hand, then `handfast tx resolve {gid} {} --outcome … \
                 --reason …`.",
                b.name
            ),
            None => "nothing; it stays in the lists for as long as it is kept.".into(),
        }),
        State::Running
        | State::Deciding
        | State::Committing
        | State::Aborting
        | State::Committed
        | State::Aborted => None,
    }
}

/// What happens if no command comes in time.
fn in_time(t: &Transaction, now_ms: u64) -> Option<String> {
    if let Some(asking) = &t.asking {
        let answer = asking.last_answer.as_ref();
        let answer = answer.map(|said| format!("; its last answer: {}", clean(said)));
        let again = asking.next_attempt_at_ms.map(|at| format!("; again {}", soon(at, now_ms)));
        return Some(format!(
            "it has timed out; {} is asked whether its caller's local transaction committed{}{}.",
            asking.resource,
            answer.unwrap_or_default(),
            again.unwrap_or_default()
        ));
    }
    let over = t.deadline_at_ms.filter(|_| !t.past_no_return).map(|at| soon(at, now_ms));
    match (t.state, over) {
        (State::Held, None) => Some("without a commit or an abort, it ends at its timeout.".into()),
        (_, Some(over)) => Some(format!("it times out {over} if it is not decided before.")),
        (_, None) => None,
    }
}

/// What a branch does next by itself.
fn by_itself(t: &Transaction, b: &BranchView, now_ms: u64) -> Option<String> {
    let BranchView { name, resource, .. } = b;
    if b.wait || b.waiting.is_some() {
        return waits::next(&t.gid, b, now_ms);
    }
    if b.session && t.state == State::Held {
        let waits = b.waits_for.as_ref().map(|it| format!(", after {}", clean(it)));
        let waits = waits.unwrap_or_default();
        return Some(format!("the application prepares branch {name} at {resource}{waits}."));
    }
    let doing = match (b.state, b.kind) {
        (BranchState::Working, BranchKind::Step) => "done",
        (BranchState::Working, _) => "asked for its vote",
        (BranchState::InDoubt, _) if is_rerun(t, b) => "run again",
        (BranchState::InDoubt, BranchKind::Step) => "undone",
        (BranchState::InDoubt, BranchKind::Deliver) => "delivered",
        (BranchState::Waiting, BranchKind::Deliver) if b.waits_for.is_some() => "delivered",
        (BranchState::InDoubt, BranchKind::Prepare) => "told the decision",
        _ => return None,
    };
    let is_on_abort = b.when == Some(When::Aborted);
    let undone_first = |other: &&BranchView| {
        let is_open = matches!(other.state, BranchState::InDoubt | BranchState::Stuck);
        is_open
            && other.without_output.is_none()
            && other.kind == BranchKind::Step
            && (other.after.contains(name) || is_on_abort)
    };
    let first = t.branches.iter().find(undone_first).filter(|_| doing == "undone" || is_on_abort);
    let again = b.next_attempt_at_ms.filter(|at| *at > now_ms);
    if let Some(why) = b.not_called.as_deref() {
        return Some(format!(
            "branch {name} cannot be {doing}, because it cannot be called: {}.",
            clean(why)
        ));
    }
    let whose = if doing == "undone" { "the compensation of " } else { "" };
    Some(match (first, &b.waits_for, again) {
        (Some(first), ..) => format!("branch {name} is {doing} after {}.", first.name),
        (None, Some(worker), _) if is_function(b) => {
            format!("{whose}branch {name} waits for {}.", clean(worker))
        }
        (None, Some(first), _) => format!("branch {name} is {doing} after {}.", clean(first)),
        (None, None, Some(at)) => {
            format!("{whose}branch {name} is tried again {}.", relative(at, now_ms))
        }
        (None, None, None) => format!("branch {name} is being {doing} at {resource}."),
    })
}

/// The branches that have not started.
fn later(t: &Transaction) -> Option<String> {
    let is_for_this_end = |b: &&BranchView| b.when != Some(When::Aborted) || t.reason.is_some();
    let mut waiting: Vec<_> = waiting(t).filter(is_for_this_end).collect();
    // A delivery that waits for its databases has a line of its own.
    waiting.retain(|b| b.kind != BranchKind::Deliver || b.waits_for.is_none());
    // `after` lists all predecessors, so a later branch has more of them.
    waiting.sort_by_key(|b| b.after.len());
    let (last, before): (Vec<&BranchView>, Vec<_>) =
        waiting.into_iter().partition(|b| b.kind == BranchKind::Deliver);
    let names = |branches: &[&BranchView]| {
        branches.iter().map(|b| b.name.as_str()).collect::<Vec<_>>().join(", ")
    };
    let is_decided = matches!(t.state, State::Committing | State::Aborting);
    match (before.is_empty(), last.is_empty()) {
        (true, true) => None,
        (true, false) if is_decided => Some(format!("still to come: {}.", names(&last))),
        (true, false) => Some(format!("after a decision to commit: {}.", names(&last))),
        (false, true) => Some(format!("still to come: {}, the decision.", names(&before))),
        (false, false) => Some(format!(
            "still to come: {}, the decision; after one to commit: {}.",
            names(&before),
            names(&last)
        )),
    }
}

/// Whether the step is known to be done, and not only possibly done.
fn is_known_done(t: &Transaction, b: &BranchView) -> bool {
    was(t, b, "done") || was(t, b, "declared done")
}

/// A line with the last answer, or with the reason why no call could be made.
fn last_answer(b: &BranchView) -> String {
    match (b.not_called.as_deref(), &b.last_answer) {
        (Some(why), _) => format!("  It cannot be called: {}\n", clean(why)),
        (None, Some(answer)) => {
            let (answer, stack) = split_answer(b, answer);
            format!("  Its last answer: {}\n{}", clean(answer), stack_lines(stack))
        }
        (None, None) => String::new(),
    }
}

/// A call with its values, if the node has told them.
fn as_sent(view: &CallView) -> Option<String> {
    let sent = view.sent.as_ref()?;
    let head = CallView { call: sent.call.clone(), body: None, ..view.clone() };
    let head = call_lines(&[head]).next()?;
    Some(sent.body.as_ref().map_or(head.clone(), |body| format!("{head} {body}")))
}

/// That a branch is stuck, with its last answer and its calls.
fn why_stuck(b: &BranchView, now_ms: u64) -> String {
    let mut text = format!("  Branch {} is STUCK and waits for a person", b.name);
    if b.is_paused() {
        text.push_str("; it is paused");
    } else if let Some(at) = b.next_attempt_at_ms {
        let _ = write!(text, "; the next attempt comes {}", soon(at, now_ms));
    } else if let Some(worker) = b.waits_for.as_ref().filter(|_| is_function(b)) {
        let _ = write!(text, "; its next attempt waits for {}", clean(worker));
    }
    text.push_str(".\n");
    text.push_str(&last_answer(b));
    let mut is_hidden = false;
    for (view, stored) in b.calls.iter().zip(call_lines(&b.calls)) {
        is_hidden |= view.sent.is_none() && view.missing.is_none() && stored.contains("{{");
        let _ = writeln!(text, "  It calls: {}", clean(&as_sent(view).unwrap_or(stored)));
    }
    let _ = b.cure.iter().try_for_each(|cure| writeln!(text, "  {}", clean(cure)));
    if is_hidden {
        text.push_str("  The values of {{…}} are shown only to the role `operate`.\n");
    }
    text
}

/// What an edit of a step is for, and its flags. After the decision only an undo can be stuck, but
/// an edit replaces all calls.
fn new_calls(is_decided: bool) -> (&'static str, &'static str) {
    match is_decided {
        true => (
            "call another undo (give do as it was)",
            "--undo 'DELETE /…' --undo-body '…' --do '…' --body '…'",
        ),
        false => ("call something else", "--do 'POST /…' --body '…' --undo 'DELETE /…'"),
    }
}

fn may_retry_help(t: &Transaction, b: &BranchView) -> bool {
    // The shards and acceptors that decide have forgotten it, so no retry gets another answer.
    let is_forgotten = t.state == State::Deciding && t.decide != Decide::Log;
    b.not_called.is_none() && !is_forgotten && !b.wait
}

fn when_to_retry(b: &BranchView) -> String {
    match is_function(b) {
        true => "its function is corrected".into(),
        false => format!("{} works again", b.resource),
    }
}

/// A stuck branch, and the commands that apply, ready to copy.
fn stuck_branch(t: &Transaction, b: &BranchView, now_ms: u64) -> String {
    let (gid, BranchView { name, id, .. }) = (&t.gid, b);
    let is_decided = !matches!(t.state, State::Running | State::Preparing | State::Held);
    let resolve = |seen: &str| format!("resolve {gid} {name} {seen} --reason '…'");
    let whole = format!("edit {gid} --branch-file FILE --reason '…'");
    let mut words = Vec::new();
    let mut word = |when: &str, what: String| words.push((when.to_owned(), what));
    if let Some(rule) = b.failed_rule.as_deref().filter(|_| b.not_called.is_none()) {
        let when = if rule == "until" { "give another time" } else { "give another condition" };
        word(when, format!("edit {gid} {name} --{rule} '…' --reason '…'"));
    } else if may_retry_help(t, b) {
        word(&when_to_retry(b), format!("retry {gid} {name}"));
    }
    match b.kind {
        BranchKind::Step if b.wait => word("go on without it", resolve("--done")),
        // Before the decision, only a step can be resolved.
        BranchKind::Deliver if !is_decided => word("send something else", whole),
        BranchKind::Prepare if b.is_paused() => {}
        _ if b.items.is_some() => {
            word("call something else", whole);
            ends_of_items(t, b, is_decided)
                .into_iter()
                .for_each(|(when, flags)| word(when, resolve(flags)));
        }
        BranchKind::Step => {
            edits_of_step(gid, b, is_decided, whole).for_each(|(when, what)| word(when, what));
            let (undone, done) = match is_decided {
                true if is_known_done(t, b) => ("it is undone there", "it should stay done"),
                true => ("it is not done there", "it is done there, and should stay done"),
                false => ("it is not done there", "it is done there"),
            };
            if b.no_return || !t.past_no_return {
                word(undone, resolve("--undone"));
            }
            let output = if !is_decided && is_output_used(t, b) { " --output '…'" } else { "" };
            word(done, resolve(&format!("--done{output}")));
        }
        BranchKind::Deliver => {
            // Edit the whole branch, because a message is more than a method and a path.
            word("send something else", whole);
            word("it has arrived", resolve("--done"));
            word("it is not to be delivered", resolve("--undone"));
        }
        BranchKind::Prepare => {
            word(&format!("{id} is committed there"), resolve("--outcome committed"));
            word(&format!("{id} is rolled back there"), resolve("--outcome aborted"));
            if is_decided && !b.session {
                word("a reservation: call something else", whole);
            }
            if matches!(t.state, State::Committing | State::Mixed)
                && t.reason.is_none()
                && !b.session
            {
                let rerun = format!("rerun {gid} {name} --reason '…'");
                word("its database has lost it: run it again", rerun);
            }
        }
    }
    if !is_decided && !t.past_no_return {
        if t.deadline_at_ms.is_some() && t.saga.is_some() {
            word("it needs more time", format!("extend {gid} --by 3d --reason '…'"));
        }
        word("abort the whole transaction", format!("abort {gid} --reason '…'"));
    }
    why_stuck(b, now_ms) + &aligned(&words)
}

/// Whether a call of another branch names the step's output. The node makes the exact check.
fn is_output_used(t: &Transaction, step: &BranchView) -> bool {
    let calls =
        t.branches.iter().filter(|b| b.name != step.name).flat_map(|b| call_lines(&b.calls));
    let uses = ["}}", "."].map(|end| format!("{{{{{}{end}", step.name));
    calls.into_iter().any(|call| uses.iter().any(|template| call.contains(template)))
}

/// What an operator can declare about the items of a branch, each with its flags.
fn ends_of_items(
    t: &Transaction,
    b: &BranchView,
    is_decided: bool,
) -> [(&'static str, &'static str); 2] {
    let done = ("its stuck items are done there", "--done");
    match t.reason.is_some() && b.kind != BranchKind::Deliver {
        true => [
            ("its stuck items are undone there", "--undone"),
            ("all that are left should stay done", "--done --anyway"),
        ],
        false if is_decided => [done, ("give up all that are left", "--undone --anyway")],
        false => [done, ("they are not done there", "--undone")],
    }
}

/// The edits that apply to a stuck step, each with its case. `whole` replaces the whole branch.
fn edits_of_step(
    gid: &str,
    b: &BranchView,
    is_decided: bool,
    whole: String,
) -> impl Iterator<Item = (&'static str, String)> {
    let edit = |flags: &str| format!("edit {gid} {} {flags} --reason '…'", b.name);
    let (when, calls) = new_calls(is_decided);
    let of_calls = match b.calls.iter().all(|call| call.sql.is_empty()) {
        _ if b.calls.iter().any(|call| call.call.starts_with("PUBLISH ")) => {
            ("send other commands", whole)
        }
        _ if is_function(b) => ("run other functions", whole),
        true => (when, edit(calls)),
        false => ("run other statements", whole),
    };
    let lacks_output = is_decided && b.not_called.is_some() && b.output.is_none();
    let to_continue = (lacks_output && b.without_output.is_none())
        .then(|| ("undo the other steps meanwhile", edit("--continue-without-output")));
    [of_calls].into_iter().chain(to_continue)
}

/// Each command behind the case that it is for.
fn aligned(words: &[(String, String)]) -> String {
    let width = words.iter().map(|(when, _)| when.chars().count()).max().unwrap_or(0);
    words.iter().map(|(when, what)| format!("    {when:width$}  handfast tx {what}\n")).collect()
}
