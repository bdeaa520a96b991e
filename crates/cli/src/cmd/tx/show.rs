//! The page of one transaction, written for somebody who was just woken up. First it says what the
//! state means, then what happens next and which commands apply, then it shows the details.

pub mod details;
mod functions;
mod items;
mod next;
mod rows;
mod starts;
mod tries;
mod values;
mod waits;

use std::fmt::Write as _;

use handfast_client::wire::{
    BranchKind, BranchState, BranchView, CallView, Decide, State, StepFailure, TimelineEntry,
    Transaction,
};
use handfast_saga::kind_word;

use crate::{
    cmd::queues,
    output::{clean, relative, span, table, utc},
};

pub use waits::awaited;

/// The longest output, or answer in a list, that is shown in full; `--json` shows more.
const SHOWN_CHARS_MAX: usize = 60;

/// `has_details`: the view comes from a `GET`, so it says whether the run was restarted.
pub fn page(t: &Transaction, has_details: bool, now_ms: u64) -> String {
    let failures = t.step_failures.as_slice();
    // The node's clock may be ahead of ours, as a test clock is.
    let now_ms = t.timeline.last().map_or(now_ms, |entry| entry.at_ms.max(now_ms));
    let waits = if waits::only_waits(t) { ", waiting" } else { "" };
    let stuck = match t.stuck {
        true if t.branches.iter().any(BranchView::is_paused) => ", STUCK (paused)",
        true => ", STUCK",
        false if t.queued.is_some() => ", queued",
        false => waits,
    };
    let mut text = format!("{}  {}{stuck}\n\n", t.gid, state_word(t.state));
    let _ = writeln!(text, "  {}", meaning(t, now_ms));
    if t.erased {
        text.push_str("  Its input, outputs, labels and history are erased.\n");
    }
    if t.past_no_return && t.state == State::Running {
        text.push_str("  It is past its point of no return: nothing aborts it.\n");
    }
    if let Some(saga) = &t.saga {
        let _ = writeln!(text, "  A run of the saga {saga}.");
    }
    text.push_str(&details::lines(t));
    text.extend(t.branches.iter().filter_map(starts::line));
    if let Some(trace_id) = &t.trace_id {
        let _ = writeln!(text, "  Its trace id is {}.", clean(trace_id));
    }
    if !t.locks.is_empty() {
        let _ = writeln!(text, "  It holds the locks {}.", clean(&t.locks.join(", ")));
    }
    match t.decide {
        Decide::Log => {}
        Decide::ThreePhase => {
            text.push_str("  Its shards may decide without the node (three_phase).\n")
        }
        Decide::Paxos => text.push_str("  Its shards may decide without the node (paxos).\n"),
    }
    text.push_str(&because(t, t.restarted_as.is_some()));
    text.push_str(&undone(t));
    let next = next::lines(t, failures, now_ms);
    text.push_str(&details::failures(t, failures, &format!("{text}{next}")));
    text.push_str(&next);
    text.extend(details::restart_hint(t).filter(|_| has_details));
    if !t.branches.is_empty() {
        let _ = write!(text, "\n{}", branches(t, failures, now_ms));
        let _ = write!(text, "\n{}", there(&t.branches));
    }
    text.push_str(&items::lines(t));
    text.push_str(&waits::terms(t));
    text.push_str(&values::lines(t));
    text.push_str(&rows::tables(t));
    if !t.timeline.is_empty() {
        let _ = write!(text, "\n{}", timeline(t, now_ms));
    }
    text
}

/// The page of a snapshot read: its rows, or why there are none.
pub fn snapshot(t: &Transaction) -> String {
    match t.reason {
        Some(_) => format!("The snapshot was not read.\n{}", because(t, false)),
        None if t.results.is_empty() => {
            "No rows were asked for: give the statements `returns: true`.".into()
        }
        None => rows::tables(t).trim_start().into(),
    }
}

/// Why it has aborted.
fn because(t: &Transaction, is_restarted: bool) -> String {
    let mut text = String::new();
    if let Some(reason) = &t.reason {
        let branch = reason.branch.as_ref().map(|b| format!("branch {b}: ")).unwrap_or_default();
        let (message, stack) = functions::split_reason(t, &reason.message);
        let _ = writeln!(text, "  Because: {branch}{} [{}]", clean(message), reason.code);
        text.push_str(&functions::stack_lines(stack));
        if let Some(cure) = &reason.cure {
            let _ = writeln!(text, "  Cure: {}", clean(cure));
        }
        // Of a mixed transaction, some work has stayed, and a restart is doing it again.
        if reason.retryable && t.state != State::Mixed && !is_restarted {
            text.push_str(match t.saga {
                Some(_) => {
                    "  Another try may succeed: use `handfast tx restart`. Starting it anew as \
                     well does the work twice.\n"
                }
                None => "  The same work may succeed under a new gid.\n",
            });
        }
    }
    text
}

pub fn state_word(state: State) -> &'static str {
    match state {
        State::Preparing => "preparing",
        State::Running => "running",
        State::Held => "held",
        State::Deciding => "deciding",
        State::Committing => "committing",
        State::Aborting => "aborting",
        State::Committed => "committed",
        State::Aborted => "aborted",
        State::Mixed => "MIXED",
    }
}

fn held(t: &Transaction) -> &'static str {
    if t.branches.iter().any(|b| b.session) {
        "its application prepares its sessions, and then asks to commit"
    } else if t.joinable {
        "other services can join it, and only its owner can commit it"
    } else if waiting(t).any(|b| b.kind != BranchKind::Deliver) {
        "it waits for a commit or an abort; a commit runs more branches"
    } else {
        "all is done or voted yes; it waits for a commit or an abort"
    }
}

fn meaning(t: &Transaction, now_ms: u64) -> String {
    let decided = t.decided_at_ms.map(|at| format!(" {}", relative(at, now_ms)));
    let decided = decided.unwrap_or_default();
    if let Some(queued) = &t.queued {
        if queued.on_hold {
            return "It may have begun in the lost part of the log. Look at its participants, then \
                    use `handfast tx retry`; `handfast tx abort` would compensate nothing."
                .into();
        }
        let age = span(now_ms.saturating_sub(queued.since_ms));
        return format!("Not begun: it has waited {age} for {}.", queues::awaited(queued, now_ms));
    }
    if let Some(verdict) = super::outbox_row::verdict(t) {
        return verdict.into();
    }
    match t.state {
        State::Preparing => "Not decided: it waits for votes.".into(),
        State::Running if waits::only_waits(t) => "Not decided: it waits, as planned.".into(),
        State::Running if t.branches.iter().any(BranchView::is_paused) => {
            "Not decided: it is paused until an operator acts.".into()
        }
        // The response to a command does not say whether the run is queued.
        State::Running if !t.branches.is_empty() && waiting(t).count() == t.branches.len() => {
            "Not decided: none of its branches has begun.".into()
        }
        State::Running => "Not decided: its steps are being done.".into(),
        State::Held => format!("Not decided: {}.", held(t)),
        State::Deciding if t.decide != Decide::Log => {
            "Not decided as far as the node knows: it waits for its shards and acceptors.".into()
        }
        State::Deciding => {
            "Its only branch decides by committing; the node waits for the answer.".into()
        }
        State::Committing if waits::only_waits(t) => {
            format!(
                "It will happen: commit was decided{decided}. Only delayed deliveries are left."
            )
        }
        State::Committing => {
            format!("It will happen: commit was decided{decided}. Not yet applied everywhere.")
        }
        State::Aborting => {
            format!("It will not happen: abort was decided{decided}. Not yet undone everywhere.")
        }
        State::Committed => format!("It happened: decided{decided}, applied everywhere."),
        State::Aborted if t.branches.iter().any(stays) => {
            format!("It did not happen: decided{decided}. Some of it had no undo.")
        }
        State::Aborted => format!("It did not happen: decided{decided}, nothing of it is left."),
        State::Mixed => {
            let who = match against(t) {
                Some(b) if was(t, b, "found missing") => {
                    return format!(
                        "{}: {} has lost branch {}, which was committed there.",
                        mixed(t),
                        b.resource,
                        b.name
                    );
                }
                Some(b) if functions::is_function(b) && was(t, b, "found committed") => {
                    "a step's function ended after its undo, so its effect may remain"
                }
                Some(_) => "a branch was finished against the decision by someone else",
                None if t.branches.iter().any(|b| is_rerun(t, b)) => {
                    return "The branches that a database has lost are run again.".into();
                }
                None => "a branch ended against the decision, and an operator said so",
            };
            format!("{}: {who}.", mixed(t))
        }
    }
}

/// Whether the timeline has this entry for the branch.
fn was(t: &Transaction, b: &BranchView, what: &str) -> bool {
    t.timeline.iter().any(|line| line.what == what && line.branch.as_ref() == Some(&b.name))
}

/// Whether a branch that was lost is being run again.
fn is_rerun(t: &Transaction, b: &BranchView) -> bool {
    b.state == BranchState::InDoubt && t.state == State::Mixed && was(t, b, "run again")
}

/// How much of a mixed transaction has happened.
fn mixed(t: &Transaction) -> &'static str {
    let is_commit = t.reason.is_none();
    let is_against = |b: &BranchView| match b.state {
        BranchState::Heuristic => true,
        BranchState::Resolved => resolved_as(t, b) == Some(!is_commit),
        _ => false,
    };
    match (t.branches.iter().all(is_against), is_commit) {
        (true, true) => "NOTHING OF IT HAPPENED, though commit was decided",
        (true, false) => "ALL OF IT HAPPENED, though abort was decided",
        (false, _) => "PART OF IT HAPPENED",
    }
}

/// Whether a branch has happened, as an operator last declared it.
fn resolved_as(t: &Transaction, b: &BranchView) -> Option<bool> {
    let lines = t.timeline.iter().rev().filter(|line| line.branch.as_ref() == Some(&b.name));
    lines.into_iter().find_map(|line| match line.what.as_str() {
        "declared done" => Some(true),
        "declared undone" => Some(false),
        "resolved" => line.committed,
        _ => None,
    })
}

/// The branches that have not started.
fn waiting(t: &Transaction) -> impl Iterator<Item = &BranchView> {
    t.branches.iter().filter(|b| b.state == BranchState::Waiting && b.waiting.is_none())
}

/// A branch that was finished against the decision, and that no operator has resolved.
fn against(t: &Transaction) -> Option<&BranchView> {
    t.branches.iter().find(|b| b.state == BranchState::Heuristic)
}

/// After an abort: whether this is a step that is or may be done, and has no undo.
fn stays(b: &BranchView) -> bool {
    b.kind == BranchKind::Step
        && !b.wait
        && matches!(b.state, BranchState::Done | BranchState::InDoubt)
}

/// After an abort: whether this is a step that may be done, and has no undo.
fn stays_in_doubt(t: &Transaction, b: &BranchView) -> bool {
    let lacks_undo = !b.calls.is_empty() && b.calls.iter().all(|call| call.verb != "undo");
    let is_open = b.kind == BranchKind::Step && b.state == BranchState::InDoubt;
    is_open && t.reason.is_some() && (t.state == State::Aborted || lacks_undo)
}

/// For an abort: which steps were undone, and which were not.
fn undone(t: &Transaction) -> String {
    let is_over = t.state == State::Aborted;
    if !is_over && t.state != State::Aborting {
        return String::new();
    }
    let steps = t.branches.iter().filter(|b| b.kind == BranchKind::Step && !b.wait);
    let of = |state| {
        let names = steps.clone().filter(|b| b.state == state).map(|b| b.name.as_str());
        names.collect::<Vec<_>>().join(", ")
    };
    let maybe = "May be done, and nothing undoes it";
    let lines = [
        ("Undone", of(BranchState::Undone)),
        ("Done, and nothing undoes it", of(BranchState::Done)),
        (if is_over { maybe } else { "To be undone" }, of(BranchState::InDoubt)),
    ];
    let said = lines.iter().filter(|(_, names)| !names.is_empty());
    said.map(|(what, names)| format!("  {what}: {names}.\n")).collect()
}

fn branches(t: &Transaction, failures: &[StepFailure], now_ms: u64) -> String {
    let branches = &t.branches;
    let row = |b: &BranchView| {
        vec![
            b.name.clone(),
            match b {
                BranchView { session: true, .. } => "session",
                BranchView { wait: true, .. } => "wait",
                _ => kind_word(b.kind),
            }
            .to_owned()
                + &b.joined_by
                    .as_ref()
                    .map(|call| format!(", joined by {call}"))
                    .unwrap_or_default(),
            right_before(b, branches).join(", "),
            b.resource.clone(),
            waits::state(t, b, now_ms).unwrap_or_else(|| branch_word(t, b).into()),
            tries::cell(t, b, failures),
            b.next_attempt_at_ms.map_or("-".into(), |at| soon(at, now_ms)),
            functions::split_answer(b, b.last_answer.as_deref().unwrap_or_default()).0.into(),
        ]
    };
    let head = ["BRANCH", "KIND", "AFTER", "RESOURCE", "STATE", "TRIES", "NEXT TRY", "LAST ANSWER"];
    table(&head, &branches.iter().map(row).collect::<Vec<_>>())
}

/// The direct predecessors of a branch. The API lists all predecessors.
fn right_before<'b>(branch: &'b BranchView, all: &[BranchView]) -> Vec<&'b str> {
    let is_before_another = |name: &String| {
        let others = all.iter().filter(|other| branch.after.contains(&other.name));
        others.into_iter().any(|other| other.after.contains(name))
    };
    let near = branch.after.iter().filter(|name| !is_before_another(name));
    near.map(String::as_str).collect()
}

/// When the next attempt comes. A time in the past is shown as now: the node is about to make the
/// attempt, or has just begun it.
fn soon(at_ms: u64, now_ms: u64) -> String {
    if at_ms > now_ms { relative(at_ms, now_ms) } else { "now".into() }
}

/// The id of each branch at its participant, and its output.
fn there(branches: &[BranchView]) -> String {
    let row = |b: &BranchView| {
        let output = b.output_json.clone().or(b.output.as_ref().map(ToString::to_string));
        let id = if b.wait { "-" } else { &b.id };
        vec![b.name.clone(), id.into(), output.map(shortened).unwrap_or_default()]
    };
    table(&["BRANCH", "ID THERE", "OUTPUT"], &branches.iter().map(row).collect::<Vec<_>>())
}

pub fn shortened(text: String) -> String {
    match text.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

fn branch_word(t: &Transaction, b: &BranchView) -> &'static str {
    match b.state {
        BranchState::Waiting => "waiting",
        BranchState::Working => "working",
        BranchState::Done => "done",
        BranchState::Undone => "undone",
        BranchState::Skipped => "skipped",
        BranchState::NotDone => "not done",
        BranchState::Prepared => "prepared",
        BranchState::ReadOnly => "read only",
        BranchState::Refused => "refused",
        // The API has one word for all that is not known to be finished.
        BranchState::InDoubt => match b.kind {
            BranchKind::Step if t.reason.is_none() || stays_in_doubt(t, b) => "may be done",
            BranchKind::Step => "to be undone",
            BranchKind::Deliver => "to be delivered",
            BranchKind::Prepare => "in doubt",
        },
        BranchState::Stuck if b.is_paused() => "PAUSED",
        BranchState::Stuck => "STUCK",
        BranchState::Finished => "finished",
        BranchState::Heuristic => "AGAINST DECISION",
        BranchState::Resolved => "resolved",
    }
}

fn timeline(t: &Transaction, now_ms: u64) -> String {
    let entries = &t.timeline;
    // Only transactions with a plan, and those of Paxos commit, record that they begin.
    let begun = entries.iter().find(|entry| entry.what == "begun");
    let first = begun.or(entries.first()).map_or(now_ms, |entry| entry.at_ms);
    let mut before = begun.map(|entry| entry.at_ms);
    let mut rows = Vec::new();
    for alike in entries.chunk_by(is_same) {
        let between = alike.len().saturating_sub(2);
        for (at, entry) in alike.iter().enumerate() {
            let is_edge = at == 0 || at + 1 == alike.len();
            if is_edge || between == 1 {
                rows.push(row(t, entry, before));
                before = Some(entry.at_ms);
            } else if at == 1 {
                let branch = entry.branch.clone().unwrap_or_default();
                let more = format!("{between} more the same");
                rows.push(["", "", "", &more, &branch, ""].map(String::from).to_vec());
            }
        }
    }
    let since = match begun {
        Some(_) => "Began",
        None => "Its start is not recorded; known since",
    };
    let since = format!("{since} {}, {}\n", utc(first), relative(first, now_ms));
    let mut text = since + &table(&["TIME", "PASSED", "RECORD", "WHAT", "BRANCH", "DETAIL"], &rows);
    if entries.iter().any(|entry| entry.position.is_none()) {
        text.push_str(
            "(lines without a record are not on disk: they are lost when the node stops)\n",
        );
    }
    text
}

/// `before_ms` is the time of the entry before, if it is known.
fn row(t: &Transaction, entry: &TimelineEntry, before_ms: Option<u64>) -> Vec<String> {
    let passed = before_ms.map(|before_ms| span(entry.at_ms.saturating_sub(before_ms)));
    let detail = detail(entry);
    let branch = t.branches.iter().find(|b| entry.branch.as_ref() == Some(&b.name));
    vec![
        time_of_day(entry.at_ms),
        passed.map_or("-".into(), |passed| format!("+{passed}")),
        entry.position.map_or("-".into(), |position| format!("#{position}")),
        entry.what.clone(),
        entry.branch.clone().unwrap_or_default(),
        branch.map_or(&*detail, |b| functions::split_answer(b, &detail).0).into(),
    ]
}

/// For the end of a call: its verb, the number of tries, how long the last one took, and other
/// details.
fn detail(entry: &TimelineEntry) -> String {
    let (Some(call), Some(took_ms)) = (&entry.call, entry.took_ms) else {
        return entry.detail.clone();
    };
    let mut text = match entry.tries {
        Some(tries) if tries > 1 => {
            format!("{call}, {tries} tries, the last took {took_ms} ms")
        }
        _ => format!("{call}, took {took_ms} ms"),
    };
    if !entry.detail.is_empty() {
        let _ = write!(text, ": {}", entry.detail);
    }
    text
}

/// The calls of a branch, one on each line.
pub fn call_lines(calls: &[CallView]) -> impl Iterator<Item = String> + '_ {
    calls.iter().map(|CallView { verb, call, headers, body, sql, .. }| {
        if !sql.is_empty() {
            return format!("{verb} {}", sql.join("; "));
        }
        let headers = match headers.is_empty() {
            true => String::new(),
            false => format!(" with {}", headers.join(", ")),
        };
        let body = body.as_ref().map(|body| format!(" {body}")).unwrap_or_default();
        format!("{verb} {call}{headers}{body}")
    })
}

/// Whether both entries are tries of the same branch with the same answer.
fn is_same(one: &TimelineEntry, other: &TimelineEntry) -> bool {
    let said = |entry: &TimelineEntry| {
        let attempt = entry.attempt.as_ref()?;
        Some((attempt.call.clone(), attempt.answer.clone()?))
    };
    let is_seen = one.position.is_none() && other.position.is_none();
    is_seen && one.branch == other.branch && said(one).is_some() && said(one) == said(other)
}

/// `14:40:08.123`.
fn time_of_day(at_ms: u64) -> String {
    let whole = utc(at_ms);
    whole.split(' ').nth(1).unwrap_or_default().into()
}
