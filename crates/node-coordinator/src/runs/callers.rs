//! The data that callers get when they wait for a transaction: the machine's answer, a view of the
//! transaction, and the rows that its statements have returned. The rows are not in the log, so
//! they are collected in memory for as long as a caller waits. This file also tracks whether a
//! waiting request has been recorded, which decides the response after a timeout. `api` reads these
//! tables, and `execution` fills them.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use handfast_core::{
    id::{RequestId, RunId},
    transaction::{Answer, Index, Transaction},
    work::Rows,
};
use handfast_log::Entry;
use handfast_node_base::platform::partition_host::Partition;
use handfast_runtime::Effects;
use handfast_wire as wire;
use parking_lot::{Mutex, MutexGuard};

use crate::model::{Attempt, Rejected, first_run_id, view};

/// What a caller needs besides the machine's answer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResponseDetail {
    AnswerOnly,
    /// The state of the branches, if the transaction has a plan. The answer implies all else.
    WithBranches,
    /// The current state of the transaction, with its timeline.
    WithTimeline,
}

/// The answer to a caller, or why the machine was not asked.
pub(crate) type CallerResult = Result<TransactionAnswer, Rejected>;

/// The machine's answer, and the state of the transaction at that time, if the caller needs it.
pub(crate) struct TransactionAnswer {
    pub(crate) answer: Answer,
    pub(crate) known: Option<Box<ViewWithAttempts>>,
}

/// A transaction as users see it, still without its timeline.
pub(crate) struct ViewWithAttempts {
    pub(crate) view: wire::Transaction,
    pub(crate) attempts: Vec<Attempt>,
}

impl ViewWithAttempts {
    /// Adds the timeline; `entries` are the records of the transaction.
    pub(crate) fn with_timeline(self, entries: &[Entry]) -> wire::Transaction {
        let Self { mut view, attempts } = self;
        view::add_timeline(&mut view, entries);
        view::add_attempts(&mut view, &attempts);
        view
    }
}

/// For each caller that waits for an outcome, whether its transaction is in the log. If its wait
/// ends without an answer, only this tells whether the transaction exists.
#[derive(Default)]
pub(crate) struct RecordedRequests(Mutex<HashMap<RequestId, bool>>);

/// One request in [`RecordedRequests`]. It is removed when this is dropped.
pub(crate) struct TrackedRequest<'a> {
    request: RequestId,
    all: &'a RecordedRequests,
}

impl RecordedRequests {
    pub(crate) fn track(&self, request: RequestId) -> TrackedRequest<'_> {
        self.0.lock().insert(request, false);
        TrackedRequest { request, all: self }
    }

    /// Notes that the transaction of this request is in the log.
    pub(crate) fn note(&self, request: RequestId) {
        self.0.lock().entry(request).and_modify(|is_recorded| *is_recorded = true);
    }

    /// Notes the callers that wait for recorded transactions, after a turn was committed.
    pub(crate) fn follow(
        &self,
        partition: &Partition<Transaction>,
        effects: &Effects<Transaction>,
    ) {
        for (gid, _) in effects.iter() {
            let recorded = partition.machine(gid).filter(|(saved, _)| saved.known.is_some());
            let waiters = recorded.iter().flat_map(|(_, live)| &live.waiters);
            waiters.for_each(|(request, _)| self.note(*request));
        }
    }
}

impl TrackedRequest<'_> {
    pub(crate) fn is_recorded(&self) -> bool {
        self.all.0.lock().get(&self.request) == Some(&true)
    }
}

impl Drop for TrackedRequest<'_> {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.request);
    }
}

type RowsByRun = HashMap<RunId, BTreeMap<Index, Vec<Rows>>>;

/// Rows that branches have returned, for callers that still wait. The key is the first run of the
/// transaction; rows of a later run replace those of an earlier one.
#[derive(Clone, Default)]
pub(crate) struct ReturnedRows(Arc<Mutex<RowsByRun>>);

/// The rows of one transaction. They are removed when this is dropped.
pub(crate) struct CollectedRows {
    run: RunId,
    results: ReturnedRows,
}

impl ReturnedRows {
    /// Collects the rows that the branches of this run, and of its later runs, return.
    pub(crate) fn collect(&self, run: RunId) -> CollectedRows {
        self.lock().insert(run, BTreeMap::new());
        CollectedRows { run, results: self.clone() }
    }

    pub(crate) fn keep(&self, run: RunId, branch: Index, rows: Vec<Rows>) {
        if !rows.is_empty()
            && let Some(results) = self.lock().get_mut(&first_run_id(run))
        {
            results.insert(branch, rows);
        }
    }

    fn lock(&self) -> MutexGuard<'_, RowsByRun> {
        self.0.lock()
    }
}

impl CollectedRows {
    /// The rows, by the branches' `names`.
    pub(crate) fn take(self, names: &[String]) -> BTreeMap<String, Vec<wire::ResultSet>> {
        let rows = self.results.lock().remove(&self.run).unwrap_or_default();
        let named = rows.into_iter().filter_map(|(index, rows)| {
            let sets = rows.into_iter().map(view::result_set).collect();
            Some((names.get(usize::from(index))?.clone(), sets))
        });
        named.collect()
    }
}

impl Drop for CollectedRows {
    fn drop(&mut self) {
        self.results.lock().remove(&self.run);
    }
}
