//! Builds the timeline of a transaction, from which an operator learns what has happened and when.
//! Each record of the log becomes a line in plain words. The log does not have every attempt, so
//! the calls that this process remembers are merged in by their times. The API adds the timeline
//! when it shows one transaction, and dry runs use the same wording for the records that they would
//! write.

mod items;
mod plans;
#[cfg(test)]
mod tests;
mod waits;

use handfast_core::transaction::{
    Branch, Case, CaseBranch, Decision, Index, NotDone, PauseChange, Reason, Record, Tried, Voted,
};
use handfast_log::Entry;
use handfast_node_base::platform::retry_gids::without_try;
use handfast_node_base::platform::stored_texts::{
    IN_PROGRESS,
    timeline_kind::{DECIDED_TO_ABORT, PAUSED},
};
use handfast_wire::{self as wire, BranchKind, BranchState};

use self::plans::{describe_branch, describe_plan};
use super::message;
use crate::model::{
    attempts::{Attempt, CallKind},
    decider::with_decider,
    functions::quote_without_stack,
};

/// Most characters of an output that a timeline shows.
const OUTPUT_CHARS_MAX: usize = 256;

/// Adds the records. `view` must already contain the branches, with their calls.
pub(crate) fn add_timeline(view: &mut wire::Transaction, entries: &[Entry]) {
    let mut item_lines = items::ItemLines::default();
    for entry in entries {
        let Ok(record) = serde_json::from_str::<Record>(&entry.body) else { continue };
        let mut facts = wire::TimelineEntry::default();
        match &record {
            Record::ItemEnded { branch, item, end, declared: None, .. } => {
                let is_first = item_lines.add((*branch, *end), *item, view.timeline.len());
                view.timeline.extend(is_first.then(|| line_of_record(view, record).at(entry)));
                continue;
            }
            Record::Decided { decision, case } => {
                let reason = reason_of_abort(decision);
                let results = case.iter().flat_map(|case| results(view, case, reason));
                facts.results = results.map(|(name, fate)| (name.into(), fate.into())).collect();
                let lines = case.as_ref().map(|case| unrecorded_call_lines(view, case, reason));
                view.timeline.extend(lines.into_iter().flatten().map(|line| line.at(entry)));
                let undone = wire::TimelineEntry { committed: Some(false), ..Default::default() };
                view.timeline.extend(reason.and_then(declared).map(|it| it.with(undone, entry)));
                view.decided_at_ms = Some(entry.at_ms);
            }
            // The line of its list says that its turn has come.
            Record::Reached { branch } if has_only_list(view, *branch) => continue,
            // Only some failures are recorded, so their lines would mislead.
            Record::Failed { .. } => continue,
            Record::Done { declared: Some(_), .. } => facts.committed = Some(true),
            Record::Resolved { committed, .. } => facts.committed = Some(*committed),
            Record::Responded { response, .. } => facts.begins_polling = response.begins_polling,
            _ => {}
        }
        view.timeline.push(line_of_record(view, record).with(facts, entry));
    }
    // The tries and the time of a branch with items are those of no single call.
    for branch in view.branches.iter().filter(|branch| branch.for_each.is_some()) {
        let lines = view.timeline.iter_mut();
        let lines = lines.filter(|line| line.branch.as_ref() == Some(&branch.name));
        lines.for_each(|line| (line.call, line.tries, line.took_ms) = (None, None, None));
    }
    item_lines.write(&mut view.timeline);
    for branch in view.branches.iter_mut().filter(|branch| is_settled(branch.state)) {
        let of_branch = |line: &&wire::TimelineEntry| line.branch.as_ref() == Some(&branch.name);
        let tries = view.timeline.iter().rev().filter(of_branch).find_map(|line| line.tries);
        branch.attempts = tries.unwrap_or_default();
    }
}

fn has_only_list(view: &wire::Transaction, at: Index) -> bool {
    view.branches.get(usize::from(at)).is_some_and(|branch| {
        let has_condition = branch.only_if.is_some() || branch.require.is_some();
        branch.for_each.is_some() && !has_condition && branch.kind != BranchKind::Deliver
    })
}

/// Whether the branch makes no more calls, or only calls for another purpose.
fn is_settled(state: BranchState) -> bool {
    !matches!(
        state,
        BranchState::Waiting | BranchState::Working | BranchState::InDoubt | BranchState::Stuck
    )
}

/// Why it was aborted, if it was.
fn reason_of_abort(decision: &Decision) -> Option<&Reason> {
    match decision {
        Decision::Commit => None,
        Decision::Abort(reason) => Some(reason),
    }
}

/// The line for an abort that followed because an operator declared a step undone.
fn declared(reason: &Reason) -> Option<Line> {
    let is_declared = reason.refusal.code == "declared_undone";
    let line = || Line::of("declared undone", reason.branch.clone(), message(reason));
    is_declared.then(line)
}

/// A line of the timeline.
struct Line {
    what: &'static str,
    branch: Option<String>,
    detail: String,
    /// The call that ended, with its number of tries and its duration.
    call: Option<(CallKind, Tried)>,
}

impl Line {
    fn of(what: &'static str, branch: Option<String>, detail: impl Into<String>) -> Self {
        Self { what, branch, detail: detail.into(), call: None }
    }

    /// A line with the state of all branches.
    fn all(what: &'static str, view: &wire::Transaction, case: &Case) -> Self {
        Self::of(what, None, fates(view, case, None))
    }

    fn after(self, call: CallKind, tried: Option<Tried>) -> Self {
        Self { call: tried.map(|tried| (call, tried)), ..self }
    }

    fn at(self, entry: &Entry) -> wire::TimelineEntry {
        self.with(wire::TimelineEntry::default(), entry)
    }

    /// `facts` has the fields that only some kinds of records fill.
    fn with(self, facts: wire::TimelineEntry, entry: &Entry) -> wire::TimelineEntry {
        wire::TimelineEntry {
            at_ms: entry.at_ms,
            position: Some(entry.position),
            what: self.what.into(),
            branch: self.branch,
            call: self.call.map(|(call, _)| call.name().into()),
            tries: self.call.map(|(_, tried)| tried.times),
            took_ms: self.call.map(|(_, tried)| tried.last_ms.into()),
            detail: self.detail,
            ..facts
        }
    }
}

/// What the timeline would show of a record.
pub(crate) fn dry_record(view: &wire::Transaction, record: Record) -> wire::DryRecord {
    let Line { what, branch, detail, .. } = line_of_record(view, record);
    wire::DryRecord { what: what.into(), branch, detail: detail.trim().into() }
}

/// Added if a branch was declared finished while it could still end by itself.
const STILL_INSTRUCTED: &str = "; its outcome was unknown, and it is instructed to end that way";

const AGAINST: &str = "found finished against the decision";

const LATE_RESULT: &str = "an attempt has ended after its undo began";

fn found(committed: bool) -> &'static str {
    if committed { "found committed" } else { "found missing" }
}

/// The detail if the caller's service confirmed the commit.
const ASKED_BACK: &str = "its caller sent no commit or abort; its local transaction has committed";

fn line_of_record(view: &wire::Transaction, record: Record) -> Line {
    let name = |at: Index| view.branches.get(usize::from(at)).map(|branch| branch.name.clone());
    let is_wait = |at: Index| view.branches.get(usize::from(at)).is_some_and(|it| it.wait);
    match record {
        Record::Delegated(case) => Line::all("delegated", view, &case),
        Record::Decided { decision, case } => decided(view, &decision, case.as_ref()),
        Record::Heuristic { branch, detail } => Line::of(AGAINST, name(branch), detail),
        Record::Stuck { branch, detail, pause: None } => Line::of("stuck", name(branch), detail),
        Record::Stuck { branch, pause: Some(PauseChange::Ends), .. }
        | Record::Resumed { branch } => Line::of("resumed", name(branch), ""),
        Record::Stuck { branch, detail, .. } | Record::Paused { branch, detail, .. } => {
            Line::of(PAUSED, name(branch), detail)
        }
        Record::LateResult { branch, .. } => Line::of("late_result", name(branch), LATE_RESULT),
        Record::Resolved { branch, committed, open, reason } => {
            let (what, detail) = resolved(view, branch, committed, reason);
            Line::of(what, name(branch), detail + if open { STILL_INSTRUCTED } else { "" })
        }
        Record::Found { branch, committed, detail } => {
            Line::of(found(committed), name(branch), detail)
        }
        Record::Rerun { branch, reason } => Line::of("run again", name(branch), reason),
        Record::Begun { protocol, plan, .. } => {
            let detail =
                protocol.map(|it| it.to_string()).or(plan.map(|it| describe_plan(view, &it)));
            Line::of("begun", None, detail.unwrap_or_default())
        }
        Record::Added(branch) | Record::AddedWith { branch, .. } => added(view, branch),
        Record::Queued => Line::of("queued", None, "it waits for its turn"),
        Record::LeftQueue { .. } => Line::of("left the queue", None, "its turn has come"),
        Record::Sealed => Line::of("sealed", None, "no more branches can be added"),
        Record::Done { branch, declared: Some(reason), .. } => {
            Line::of("declared done", name(branch), reason)
        }
        Record::Done { branch, output, tried, .. } => {
            let (what, call) = done(view, branch);
            Line::of(what, name(branch), bounded(output.0)).after(call, tried)
        }
        Record::Applied { branch, .. } if is_wait(branch) => {
            let find = format!("see `handfast tx ls --label for={}`", without_try(&view.gid));
            Line::of("signal unused", name(branch), find)
        }
        Record::Applied { branch, tried } => {
            let (what, call) = applied(view, branch);
            Line::of(what, name(branch), "").after(call, tried)
        }
        Record::AskedBack => Line::of("asked back", None, ASKED_BACK),
        Record::AskStuck { detail } => Line::of("asking back is stuck", None, detail),
        Record::Edited { branch, reason, .. } => Line::of("edited", name(branch), reason),
        Record::PreCommitted { case, .. } => Line::all("precommitted", view, &case),
        Record::Claimed { ballot } => Line::of("claimed", None, ballot.to_string()),
        Record::Promised { ballot } => Line::of("promised", None, ballot.to_string()),
        Record::Accepted { proposal } => Line::of("accepted", None, proposal.to_string()),
        Record::Failed { failure } => Line::of("failed", name(failure.branch), ""),
        Record::Restarted { next, reason } => restarted(&next.gid, &reason),
        Record::Extended { by_ms, reason } => {
            let detail = format!("by {}: {reason}", handfast_saga::span(by_ms));
            Line::of("deadline moved", None, detail.trim_end_matches([':', ' ']))
        }
        Record::Cancelled { reason } if view.reason.is_none() => {
            Line::of("cancellation too late", None, reason)
        }
        Record::Cancelled { reason } => Line::of("cancelled after its abort", None, reason),
        Record::Erased { reason, .. } => Line::of("erased", None, reason),
        Record::Finished => Line::of("finished", None, ""),
        Record::Listed { .. } | Record::ItemEnded { .. } => items::line_of_record(view, record),
        Record::Reached { branch }
        | Record::Skipped { branch, .. }
        | Record::Waiting { branch, .. }
        | Record::TimedOut { branch }
        | Record::Signalled { branch, .. }
        | Record::Replied { branch, .. }
        | Record::Returned { branch, .. }
        | Record::Responded { branch, .. }
        | Record::Refused { branch, .. }
        | Record::Rescheduled { branch, .. } => {
            line_by_rules(view, branch, |it| waits::describe(it, record))
        }
    }
}

fn restarted(next_gid: &str, reason: &str) -> Line {
    Line::of("restarted", None, format!("as {next_gid}: {reason}").trim_end_matches([':', ' ']))
}

/// What it means that the first call of a branch has succeeded, and that call.
fn done(view: &wire::Transaction, branch: Index) -> (&'static str, CallKind) {
    let reserves = view.branches.get(usize::from(branch)).is_some_and(is_reservation);
    if reserves { ("voted yes", CallKind::Try) } else { ("done", CallKind::Do) }
}

/// The line of a branch, whose rules say what a record means.
fn line_by_rules(
    view: &wire::Transaction,
    at: Index,
    describe: impl FnOnce(&wire::BranchView) -> waits::KindAndDetail,
) -> Line {
    let branch = view.branches.get(usize::from(at));
    let (what, detail) = branch.map(describe).unwrap_or_default();
    Line::of(what, branch.map(|branch| branch.name.clone()), detail)
}

fn added(view: &wire::Transaction, Branch { name, resource, planned }: Branch) -> Line {
    let place = describe_branch(view, &planned, "", resource.is_empty());
    let at = if resource.is_empty() { resource } else { format!(" at {resource}") };
    Line::of("added", Some(name), place + &at)
}

fn decided(view: &wire::Transaction, decision: &Decision, case: Option<&Case>) -> Line {
    let all = case.map(|case| fates(view, case, reason_of_abort(decision))).unwrap_or_default();
    match decision {
        Decision::Commit => Line::of("decided to commit", None, with_decider(case, all)),
        Decision::Abort(reason) => {
            let detail =
                format!("{}; {all}", quote_without_stack(&view.branches, &message(reason)));
            Line::of(DECIDED_TO_ABORT, None, detail.trim_end_matches("; "))
        }
    }
}

/// Lines for calls before the decision that have no record of their own: votes of branches that
/// prepare, and steps that are not done.
fn unrecorded_call_lines(
    view: &wire::Transaction,
    case: &Case,
    reason: Option<&Reason>,
) -> Vec<Line> {
    let line = |(branch, at_decision): (&wire::BranchView, &CaseBranch)| {
        let tried = at_decision.tried?;
        let line = Line::of(fate(branch, at_decision, reason)?, Some(branch.name.clone()), "");
        Some(match not_done(branch, at_decision, reason) {
            // No call was made.
            Some(NotDone::NotCalled) => line,
            // The calls did not show whether it is done; an operator declared it.
            Some(NotDone::Declared) => {
                Line { what: "not known to be done", ..line }.after(first_call(branch), Some(tried))
            }
            _ => line.after(first_call(branch), Some(tried)),
        })
    };
    view.branches.iter().zip(&case.branches).filter_map(line).collect()
}

fn first_call(branch: &wire::BranchView) -> CallKind {
    match branch.kind {
        BranchKind::Step => CallKind::Do,
        _ if is_reservation(branch) => CallKind::Try,
        BranchKind::Prepare | BranchKind::Deliver => CallKind::Prepare,
    }
}

/// The state of all branches at the decision, as text.
fn fates(view: &wire::Transaction, case: &Case, reason: Option<&Reason>) -> String {
    let each = results(view, case, reason).map(|(name, fate)| format!("{name} {fate}"));
    each.collect::<Vec<_>>().join(", ")
}

fn results<'a>(
    view: &'a wire::Transaction,
    case: &'a Case,
    reason: Option<&'a Reason>,
) -> impl Iterator<Item = (&'a str, &'static str)> {
    let branches = view.branches.iter().zip(&case.branches);
    branches.filter_map(move |(branch, at_decision)| {
        Some((&*branch.name, fate(branch, at_decision, reason)?))
    })
}

/// The state of a branch at the decision. A delivery has none, and a step has other words, because
/// it does not vote.
fn fate(
    branch: &wire::BranchView,
    at_decision: &CaseBranch,
    reason: Option<&Reason>,
) -> Option<&'static str> {
    let is_step = branch.kind == BranchKind::Step;
    Some(match (at_decision.vote, not_done(branch, at_decision, reason)) {
        _ if branch.kind == BranchKind::Deliver => return None,
        _ if branch.skipped.is_some() => "skipped",
        _ if branch.refusal.is_some() => "refused",
        (Voted::Unknown, _) if branch.items.is_some() => "begun for some items",
        (_, Some(NotDone::NotBegun)) if branch.wait => "not begun",
        (Voted::No | Voted::Unknown, _) if branch.wait => "not done",
        (_, Some(NotDone::Refused)) if !is_step => "voted no",
        (_, Some(NotDone::Refused | NotDone::Declared)) => "not done",
        (_, Some(NotDone::NotCalled)) => "not called",
        (_, Some(NotDone::NotReached)) => "not reached",
        (_, Some(NotDone::NotBegun)) => "not begun",
        (Voted::Yes, _) if is_step => "done",
        (Voted::Yes, _) => "voted yes",
        (Voted::ReadOnly, _) => "read only",
        (Voted::No, _) => "voted no",
        (Voted::Unknown, _) if is_step => "not known to be done",
        (Voted::Unknown, _) => "vote not known",
    })
}

/// Why a branch of an aborted transaction is not done, if it is not.
fn not_done(
    branch: &wire::BranchView,
    at_decision: &CaseBranch,
    reason: Option<&Reason>,
) -> Option<NotDone> {
    let reason = reason.filter(|_| at_decision.vote == Voted::No)?;
    let is_called = !branch.calls.is_empty();
    let is_tried = at_decision.tried.is_some();
    Some(NotDone::of(&branch.name, Some(reason), is_called, is_tried))
}

fn is_reservation(branch: &wire::BranchView) -> bool {
    branch.calls.iter().any(|call| call.verb == CallKind::Try.name())
}

/// How a branch has applied the decision.
fn applied(view: &wire::Transaction, at: Index) -> (&'static str, CallKind) {
    let branch = view.branches.get(usize::from(at));
    let kind = branch.map(|branch| branch.kind);
    let is_reserved = branch.is_some_and(is_reservation);
    let aborts = view.reason.is_some();
    match (kind, aborts, is_reserved) {
        (Some(BranchKind::Deliver), ..) => ("delivered", CallKind::Deliver),
        (Some(BranchKind::Step) | None, ..) => ("undone", CallKind::Undo),
        (Some(BranchKind::Prepare), false, true) => ("confirmed", CallKind::Confirm),
        (Some(BranchKind::Prepare), false, false) => ("committed", CallKind::Commit),
        (Some(BranchKind::Prepare), true, true) => ("cancelled", CallKind::Cancel),
        (Some(BranchKind::Prepare), true, false) => ("rolled back", CallKind::Abort),
    }
}

/// Adds the calls that only this process remembers.
pub(crate) fn add_attempts(view: &mut wire::Transaction, attempts: &[Attempt]) {
    let records = std::mem::take(&mut view.timeline);
    let asked = attempts.iter().map(|attempt| attempt_line(view, attempt)).collect();
    view.timeline = merged(records, asked);
}

/// Merges records and calls by their times.
fn merged(
    records: Vec<wire::TimelineEntry>,
    asked: Vec<wire::TimelineEntry>,
) -> Vec<wire::TimelineEntry> {
    let mut all: Vec<_> = with_steps_back(records).chain(with_steps_back(asked)).collect();
    all.sort_by_key(|(steps_back, line)| (*steps_back, line.at_ms));
    all.into_iter().map(|(_, line)| line).collect()
}

/// Each list is in the order of events. If its times go back, the clock was set back, and the lines
/// that follow are later all the same. So the lines are sorted first by how often the clock was set
/// back before them.
fn with_steps_back(
    lines: Vec<wire::TimelineEntry>,
) -> impl Iterator<Item = (usize, wire::TimelineEntry)> {
    let mut steps_back = 0;
    let mut before_ms = 0;
    lines.into_iter().map(move |line| {
        steps_back += usize::from(line.at_ms < before_ms);
        before_ms = line.at_ms;
        (steps_back, line)
    })
}

fn attempt_line(view: &wire::Transaction, attempt: &Attempt) -> wire::TimelineEntry {
    // Asking back belongs to no branch.
    let branch = view.branches.get(usize::from(attempt.branch));
    let branch = branch.filter(|_| attempt.call != CallKind::Ask);
    let mut detail = attempt.call.name().to_owned();
    detail += &match attempt.took_ms() {
        Some(ms) => format!(", took {ms} ms"),
        None => ", not answered yet".into(),
    };
    let own = branch.map(std::slice::from_ref).unwrap_or_default();
    let answer = attempt.answer.as_deref().map(|answer| quote_without_stack(own, answer));
    if let Some(fault) = answer {
        detail += &format!(": {fault}");
    }
    let mut fields = wire::CallAttempt::default();
    (fields.call, fields.took_ms) = (attempt.call.name().into(), attempt.took_ms());
    fields.answer = answer.map(String::from);
    fields.in_progress = attempt.answer.as_deref() == Some(IN_PROGRESS);
    wire::TimelineEntry {
        at_ms: attempt.at_ms,
        what: "asked".into(),
        branch: branch.map(|branch| branch.name.clone()),
        attempt: Some(fields),
        detail,
        ..wire::TimelineEntry::default()
    }
}

/// The line for an operator's declaration. A branch that prepares was found committed or aborted;
/// any other is done or undone.
fn resolved(
    view: &wire::Transaction,
    at: Index,
    committed: bool,
    reason: String,
) -> (&'static str, String) {
    let kind = view.branches.get(usize::from(at)).map(|branch| branch.kind);
    match (kind, committed) {
        (Some(BranchKind::Step | BranchKind::Deliver), true) => ("declared done", reason),
        (Some(BranchKind::Step | BranchKind::Deliver), false) => ("declared undone", reason),
        (Some(BranchKind::Prepare) | None, true) => ("resolved", format!("as committed: {reason}")),
        (Some(BranchKind::Prepare) | None, false) => ("resolved", format!("as aborted: {reason}")),
    }
}

fn bounded(output: String) -> String {
    match output.char_indices().nth(OUTPUT_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &output[..end]),
        None => output,
    }
}
