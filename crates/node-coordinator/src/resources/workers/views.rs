//! Shows operators the workers of a resource, their recent failures, and the calls that wait for
//! each saga. A call without a worker waits without an error, so these views explain why a run does
//! not move. The API calls them for the list of workers, and for the `waits_for` of a branch. A
//! token with a scope sees only its own calls and workers.

use std::collections::{BTreeMap, HashMap};

use handfast_core::{id::RunId, transaction::Index};
use handfast_node_base::config::Scope;

use super::{
    RECENT_FAILURES_MAX, Worker, Workers,
    protocol::{WorkerFailure, WorkerLine, WorkerList, WorkerQueue},
};
use crate::{
    model::call_rules::TURN_UNDER_LIMIT, runs::RunTable, telemetry::pending_starts::StartsByVersion,
};

impl Workers {
    /// A worker's failures are forgotten with the worker.
    pub(crate) fn note_failure(&self, worker: &str, failure: WorkerFailure) {
        if let Some(worker) = self.state.lock().workers.get_mut(worker) {
            worker.failure_count += 1;
            worker.recent_failures.truncate(RECENT_FAILURES_MAX - 1);
            worker.recent_failures.insert(0, failure);
        }
    }

    /// What a branch waits for, if it has a call that no worker has.
    pub(crate) fn waits_for(&self, gid: &str, branch: Index) -> Option<String> {
        let state = self.state.lock();
        let calls = || state.table.calls_of(gid).filter(|(call, _)| call.caller.index == branch);
        let (call, _) = calls().next().filter(|_| calls().all(|(_, worker)| worker.is_none()))?;
        let saga = &call.saga;
        let has_worker = state.workers.values().any(|it| it.takes(saga, gid));
        Some(match call.is_queued() {
            false if !call.is_throttled => "an earlier attempt, which may still be running".into(),
            false if has_worker => TURN_UNDER_LIMIT.into(),
            true if has_worker && call.is_suspect => format!(
                "a free worker of {saga} without another suspect call: this call has lost two \
                 workers, and such calls are held apart"
            ),
            true if has_worker => format!("a free worker of {saga}"),
            _ => format!("a worker that has {saga}; none is running"),
        })
    }

    /// Adds the workers and calls that a token may see. A queue also counts the workers that it
    /// may not see. `asleep` has the number of calls in the backlog of each saga.
    pub(crate) fn list(
        &self,
        resource: &str,
        scope: &Scope,
        asleep: &[(String, usize)],
        starts: &StartsByVersion,
        runs: &RunTable,
        list: &mut WorkerList,
    ) {
        let state = self.state.lock();
        let mut queues = BTreeMap::<&str, WorkerQueue>::new();
        let mut running = HashMap::<&str, usize>::new();
        let mut overdue = HashMap::<&str, usize>::new();
        for (_, call, worker) in state.table.calls().filter(|(gid, ..)| scope.has_name(gid)) {
            let queue = queues.entry(&*call.saga).or_default();
            if let Some(worker) = worker {
                queue.running += 1;
                *running.entry(worker).or_default() += 1;
            } else if call.is_throttled {
                // More workers would not shorten its wait, so it says nothing about them.
                queue.waiting += 1;
            } else {
                // A call that has slept was made anew, so only its run shows the backlog's age.
                let has_backlog = asleep.iter().any(|(saga, _)| **saga == *call.saga);
                let run = RunId { epoch: call.run.0, number: call.run.1 };
                let since = if has_backlog { runs.since(run) } else { None };
                let waited_ms = since.unwrap_or(call.caller.since).elapsed().as_millis() as u64;
                queue.waiting += 1;
                queue.oldest_waiting_ms = queue.oldest_waiting_ms.max(waited_ms);
            }
        }
        for attempt in state.table.overdue().filter(|it| scope.has_name(it.gid)) {
            let queue = queues.entry(attempt.saga).or_default();
            queue.overdue += 1;
            *overdue.entry(attempt.worker).or_default() += 1;
            if attempt.is_given_up {
                queue.running += 1;
                *running.entry(attempt.worker).or_default() += 1;
            }
        }
        for (saga, count) in asleep {
            queues.entry(saga.as_str()).or_default().waiting += count;
        }
        let is_shown = |worker: &Worker| {
            let is_within = |own: &[String]| own.iter().all(|prefix| scope.has_name(prefix));
            scope.prefixes().is_none() || worker.scope.prefixes().is_some_and(is_within)
        };
        for (saga, transactions) in starts {
            let has_worker = state.workers.values().any(|it| is_shown(it) && it.has(saga));
            if has_worker || queues.contains_key(saga.as_str()) {
                queues.entry(saga).or_default().pending_starts = transactions.count as usize;
            }
        }
        list.queues.extend(queues.into_iter().map(|(saga, queue)| WorkerQueue {
            resource: resource.into(),
            saga: saga.into(),
            workers: state.workers.values().filter(|worker| worker.has(saga)).count(),
            ..queue
        }));
        let shown = state.workers.iter().filter(|(_, worker)| is_shown(worker));
        list.workers.extend(shown.map(|(name, worker)| WorkerLine {
            running: running.get(&**name).copied().unwrap_or_default(),
            overdue: overdue.get(&**name).copied().unwrap_or_default(),
            ..worker.line(resource, name)
        }));
    }
}

impl Worker {
    /// Its line without the counts of its calls.
    fn line(&self, resource: &str, name: &str) -> WorkerLine {
        WorkerLine {
            resource: resource.into(),
            name: name.into(),
            sagas: self.sagas.clone(),
            capacity: self.capacity,
            stopping: self.is_stopping,
            failures: self.failure_count,
            recent_failures: self.recent_failures.clone(),
            ..WorkerLine::default()
        }
    }
}
