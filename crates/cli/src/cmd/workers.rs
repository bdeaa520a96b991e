//! `handfast workers`: the workers, and the calls that wait for them.

use std::time::Duration;

use handfast_node::coordinator::workers::{WorkerLine, WorkerList, WorkerQueue};

use super::{client, tx::step_name};
use crate::{
    args::Node,
    exit::{Exit, Failure},
    output::{Output, ago, clean, now_ms, span, table},
};

/// A spread cluster waits some seconds for a share that is away.
const PATIENCE: Duration = Duration::from_secs(10);

pub async fn run(node: Node, output: &Output) -> Result<Exit, Failure> {
    let list: WorkerList = client(&node)?.with_timeout(PATIENCE).read_json("/v1/workers").await?;
    output.data(&list, page);
    Ok(Exit::Ok)
}

fn page(list: &WorkerList) -> String {
    let row = |worker: &WorkerLine| {
        vec![
            worker.name.clone(),
            worker.resource.clone(),
            if worker.stopping { "stopping" } else { "taking calls" }.into(),
            running_cell(worker.running, worker.overdue),
            worker.capacity.to_string(),
            worker.sagas.join(", "),
            worker.failures.to_string(),
        ]
    };
    let head = ["WORKER", "RESOURCE", "STATE", "RUNNING", "CAPACITY", "SAGAS", "FAILURES"];
    let workers = match list.workers.is_empty() {
        true => "no worker is running\n".into(),
        false => table(&head, &list.workers.iter().map(row).collect::<Vec<_>>()),
    };
    let unchecked = list.unchecked.as_ref().map(|it| format!("not checked: {}\n", clean(it)));
    let parts = [queue_table(&list.queues), Some(workers), failure_table(&list.workers), unchecked];
    parts.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

/// The last failures of each worker, if there are any.
fn failure_table(workers: &[WorkerLine]) -> Option<String> {
    let now = now_ms();
    let mut rows = Vec::new();
    for worker in workers {
        rows.extend(worker.recent_failures.iter().map(|failure| {
            vec![
                worker.name.clone(),
                ago(failure.at_ms, now),
                failure.gid.clone(),
                step_name(&failure.step, &failure.verb, failure.function.as_deref()),
                failure.message.clone(),
            ]
        }));
    }
    (!rows.is_empty()).then(|| table(&["WORKER", "FAILED", "GID", "STEP", "MESSAGE"], &rows))
}

/// The workers and calls of each version of a saga, if there are any.
pub fn queue_table(queues: &[WorkerQueue]) -> Option<String> {
    let has_starts = queues.iter().any(|queue| queue.pending_starts > 0);
    let row = |queue: &WorkerQueue| {
        let mut row = vec![
            queue.saga.clone(),
            queue.resource.clone(),
            if queue.workers == 0 { "NONE".into() } else { queue.workers.to_string() },
            running_cell(queue.running, queue.overdue),
            queue.waiting.to_string(),
            if queue.waiting == 0 { "-".into() } else { span(queue.oldest_waiting_ms) },
        ];
        row.extend(has_starts.then(|| queue.pending_starts.to_string()));
        row
    };
    let mut head = vec!["SAGA", "RESOURCE", "WORKERS", "RUNNING", "WAITING", "LONGEST WAIT"];
    head.extend(has_starts.then_some("PENDING STARTS"));
    (!queues.is_empty()).then(|| table(&head, &queues.iter().map(row).collect::<Vec<_>>()))
}

fn running_cell(running: usize, overdue: usize) -> String {
    if overdue == 0 { running.to_string() } else { format!("{running} ({overdue} overdue)") }
}
