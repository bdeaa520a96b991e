//! Builds the span of an ended transaction, and the spans of its branches. `spans.rs` captures the
//! transaction when it ends, and the export task builds the spans later, so that no transaction
//! waits for that.
//!
//! The times come from the attempts that this process has seen. It may not have seen all, because
//! the run has left memory while it waited, or began at an earlier node. Then the times come from
//! the transaction's records in the log.

use std::sync::Arc;

use handfast_core::{
    plan,
    transaction::{Index, Known, Record},
};
use handfast_log::Entry;
use handfast_wire::{self as wire, BranchKind, BranchState, Outcome};
use serde::Serialize;

use super::{RunTrace, TracedBranch, now_ns};
use crate::telemetry::otlp::{Kind, Span};

/// The facts about an ended transaction from which its spans are built.
pub(super) struct EndedTransaction {
    traced: Arc<RunTrace>,
    ended_ns: u64,
    outcome: Outcome,
    saga: Option<String>,
    /// The code of its abort, and the branch that caused it.
    reason: Option<(String, Option<String>)>,
    /// Empty if the node stops before the end.
    branches: Vec<EndedBranch>,
    has_plan: bool,
    has_rules: bool,
}

struct EndedBranch {
    kind: BranchKind,
    is_wait: bool,
    state: BranchState,
    after: Vec<Index>,
}

/// The times of a transaction's records, in ns since 1970.
#[derive(Default)]
struct RecordedTimes {
    first: Option<u64>,
    decided: Option<u64>,
    branches: Vec<RecordedBranch>,
    /// Whether the transaction had ended once before. With a plan it has the same trace, whose
    /// spans are sent already.
    is_reopened: bool,
}

#[derive(Clone, Copy, Default)]
struct RecordedBranch {
    added: Option<u64>,
    /// When it let the branches after it begin.
    done: Option<u64>,
    last: Option<u64>,
}

impl EndedTransaction {
    pub(super) fn new(traced: Arc<RunTrace>, known: &Known, view: wire::Transaction) -> Self {
        let planned = |at: usize| known.plan.as_deref()?.branches.get(at);
        let branch = |(at, view): (usize, &wire::BranchView)| EndedBranch {
            kind: view.kind,
            is_wait: view.wait,
            state: view.state,
            after: planned(at).map(|it: &plan::Planned| it.after.clone()).unwrap_or_default(),
        };
        Self {
            outcome: view.outcome,
            branches: view.branches.iter().enumerate().map(branch).collect(),
            saga: view.saga,
            reason: view.reason.map(|reason| (reason.code, reason.branch)),
            has_plan: known.plan.is_some(),
            has_rules: known.has_rules(),
            ..Self::unknown(traced)
        }
    }

    /// A transaction that this node does not finish.
    pub(super) fn unknown(traced: Arc<RunTrace>) -> Self {
        let (saga, reason, branches, has_plan, has_rules) = Default::default();
        let outcome = Outcome::Unknown;
        Self { traced, ended_ns: now_ns(), outcome, saga, reason, branches, has_plan, has_rules }
    }

    /// How many spans it has.
    pub(super) fn count(&self) -> usize {
        1 + self.traced.seen.lock().branches.len()
    }

    /// Its gid, if [`EndedTransaction::spans`] needs its records.
    pub(super) fn stream(&self) -> Option<&str> {
        (self.has_rules || self.traced.began_ns.is_none()).then_some(&self.traced.gid)
    }

    pub(super) fn spans(&self, entries: &[Entry]) -> Vec<Span> {
        let seen = self.traced.seen.lock().branches.clone();
        let recorded = RecordedTimes::read(entries, seen.len(), self.ended_ns);
        if recorded.is_reopened && self.has_plan {
            return Vec::new();
        }
        let attempts = seen.iter().filter_map(|branch| Some(branch.times_ns?.0));
        let earliest = attempts.chain(recorded.first).min();
        let began = self.traced.began_ns.or(earliest).unwrap_or(self.ended_ns);
        let branches = (0..).zip(&seen).map(|(at, seen)| {
            let (begin, end) = self.times(usize::from(at), seen, &recorded);
            let mut span = self.branch(at, seen);
            span.times(begin.max(began), end);
            span
        });
        let mut whole = self.transaction();
        whole.times(began, self.ended_ns);
        branches.chain([whole]).collect()
    }

    fn transaction(&self) -> Span {
        let saga = self.saga.as_deref().map(|it| it.split_once('@').unwrap_or((it, "")));
        let name = saga.map_or("transaction".into(), |(name, _)| format!("saga {name}"));
        let ids = self.traced.ids;
        let mut span = self.traced.span((ids.span, ids.parent), &name, Kind::Server);
        span.text("handfast.outcome", &api_name(self.outcome));
        if let Some((name, version)) = saga {
            span.text("handfast.saga", name);
            version.parse().into_iter().for_each(|it| span.number("handfast.saga.version", it));
        }
        if let (Outcome::Aborted, Some((code, _))) = (self.outcome, &self.reason) {
            span.fail(code);
        }
        span
    }

    fn branch(&self, at: Index, seen: &TracedBranch) -> Span {
        let ended = self.branches.get(usize::from(at));
        let noun = if ended.is_some_and(|it| it.is_wait) { "wait" } else { "branch" };
        let ids = (self.traced.branch_id(at), Some(self.traced.ids.span));
        let mut span = self.traced.span(ids, &format!("{noun} {}", seen.name), Kind::Internal);
        span.text("handfast.branch", &seen.name);
        if !seen.resource.is_empty() {
            span.text("handfast.resource", &seen.resource);
        }
        let Some(ended) = ended else { return span };
        span.text("handfast.branch.kind", &api_name(ended.kind));
        span.text("handfast.branch.state", &api_name(ended.state));
        if let (Outcome::Aborted, Some((code, Some(cause)))) = (self.outcome, &self.reason)
            && *cause == seen.name
        {
            span.fail(code);
        }
        span
    }

    /// A branch's begin and end: from when it could begin to its last event. A branch that never
    /// began is a point at the end.
    fn times(&self, at: usize, seen: &TracedBranch, recorded: &RecordedTimes) -> (u64, u64) {
        let (Some(first), Some(ended)) = (recorded.first, self.branches.get(at)) else {
            return seen.times_ns.unwrap_or((self.ended_ns, self.ended_ns));
        };
        let own = recorded.branches.get(at).copied().unwrap_or_default();
        if ended.state == BranchState::Skipped && seen.times_ns.is_none() {
            let at = own.last.unwrap_or(self.ended_ns);
            return (at, at);
        }
        let before = ended.after.iter().map(|at| recorded.branches.get(usize::from(*at))?.done);
        let decided = recorded.decided.filter(|_| ended.kind == BranchKind::Deliver);
        let turn = before.chain([own.added, decided]).flatten().max().unwrap_or(first);
        // A wait that an abort ends has no record of its own for that.
        let cut_short = recorded.decided.filter(|_| ended.is_wait && own.done.is_none());
        let (begin, end) = seen.times_ns.unzip();
        let end = end.max(own.last).max(cut_short).unwrap_or(self.ended_ns);
        (begin.map_or(turn, |begin| begin.min(turn)), end)
    }
}

impl RecordedTimes {
    fn read(entries: &[Entry], branches: usize, ended_ns: u64) -> Self {
        let mut all = Self { branches: vec![Default::default(); branches], ..Self::default() };
        let mut count = 0;
        let mut is_finished = false;
        for entry in entries {
            let Ok(record) = serde_json::from_str::<Record>(&entry.body) else { continue };
            let time = entry.at_ms.saturating_mul(1_000_000).min(ended_ns);
            all.first.get_or_insert(time);
            let (branch, is_done) = match record {
                Record::Done { branch, .. }
                | Record::Applied { branch, .. }
                | Record::Skipped { branch, .. } => (branch, true),
                Record::Waiting { branch, .. }
                | Record::TimedOut { branch }
                | Record::Replied { branch, .. }
                | Record::Resolved { branch, .. } => (branch, false),
                other => {
                    match other {
                        Record::Begun { case, .. } => count = case.branches.len(),
                        Record::Added(_) | Record::AddedWith { .. } => {
                            if let Some(branch) = all.branches.get_mut(count) {
                                branch.added = Some(time);
                            }
                            count += 1;
                        }
                        Record::Decided { .. } => all.decided = Some(time),
                        Record::Finished => is_finished = true,
                        Record::Found { .. } | Record::Heuristic { .. } => {
                            all.is_reopened |= is_finished && time < ended_ns;
                        }
                        _ => {}
                    }
                    continue;
                }
            };
            if let Some(branch) = all.branches.get_mut(usize::from(branch)) {
                branch.last = Some(time);
                branch.done = branch.done.or(is_done.then_some(time));
            }
        }
        all
    }
}

/// The API's name for a value.
fn api_name(value: impl Serialize) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(word)) => word,
        _ => String::new(),
    }
}
