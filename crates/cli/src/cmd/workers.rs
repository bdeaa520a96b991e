//! `handfast workers`: the workers, and the calls that wait for them.

use std::time::Duration;

use handfast_node::coordinator::workers::{WorkerLine, WorkerList, WorkerQueue};

use super::client;
use crate::{
    args::Node,
    exit::{Exit, Failure},
    output::{Output, clean, span, table},
};

/// A spread cluster waits some seconds for a share that is away.
const PATIENCE: Duration = Duration::from_secs(10);

pub async fn run(node: Node, output: &Output) -> Result<Exit, Failure> {
    let list: WorkerList = client(&node)?.with_timeout(PATIENCE).read_json("/v1/workers").await?;
    output.data(&list, page);
    Ok(Exit::Ok)
}

fn page(list: &WorkerList) -> String {
    let row =
        |WorkerLine { resource, name, sagas, capacity, running, overdue, stopping, .. }: &_| {
            let state = if *stopping { "stopping" } else { "taking calls" };
            let running = running_cell(*running, *overdue);
            let capacity = capacity.to_string();
            vec![name.clone(), resource.clone(), state.into(), running, capacity, sagas.join(", ")]
        };
    let head = ["WORKER", "RESOURCE", "STATE", "RUNNING", "CAPACITY", "SAGAS"];
    let workers = match list.workers.is_empty() {
        true => "no worker is running\n".into(),
        false => table(&head, &list.workers.iter().map(row).collect::<Vec<_>>()),
    };
    let unchecked = list.unchecked.as_ref().map(|it| format!("not checked: {}\n", clean(it)));
    let parts = [queue_table(&list.queues), Some(workers), unchecked];
    parts.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

/// The workers and calls of each version of a saga, if there are any.
pub fn queue_table(queues: &[WorkerQueue]) -> Option<String> {
    let row = |queue: &WorkerQueue| {
        vec![
            queue.saga.clone(),
            queue.resource.clone(),
            if queue.workers == 0 { "NONE".into() } else { queue.workers.to_string() },
            running_cell(queue.running, queue.overdue),
            queue.waiting.to_string(),
            if queue.waiting == 0 { "-".into() } else { span(queue.oldest_waiting_ms) },
        ]
    };
    let head = ["SAGA", "RESOURCE", "WORKERS", "RUNNING", "WAITING", "LONGEST WAIT"];
    (!queues.is_empty()).then(|| table(&head, &queues.iter().map(row).collect::<Vec<_>>()))
}

fn running_cell(running: usize, overdue: usize) -> String {
    if overdue == 0 { running.to_string() } else { format!("{running} ({overdue} overdue)") }
}
