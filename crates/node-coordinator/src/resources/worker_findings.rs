//! Builds the result of checking a resource of workers: how many workers it has, and which sagas
//! have waiting calls but no worker. Such calls wait without an error, so an operator might not
//! notice them otherwise. The API calls this with the list from all nodes, since one node of a
//! spread cluster sees only its own calls.

use handfast_wire::{Finding, FindingLevel};

use super::workers::protocol::WorkerList;

/// Most versions of sagas that one check names.
const SAGAS_MAX: usize = 20;

pub(crate) fn findings_of_workers(resource: &str, list: &WorkerList) -> Vec<Finding> {
    let count = list.workers.iter().filter(|it| it.resource == resource && !it.stopping).count();
    let running = Finding {
        level: FindingLevel::Ok,
        code: "workers".into(),
        message: format!("workers that take its calls: {count}"),
        cure: String::new(),
    };
    let queues = list.queues.iter().filter(|it| it.resource == resource && it.waiting > 0);
    let missing = queues.filter(|it| it.workers == 0).take(SAGAS_MAX).map(|queue| Finding {
        level: FindingLevel::Warning,
        code: "no_worker".into(),
        message: format!("no worker has {}; calls that wait: {}", queue.saga, queue.waiting),
        cure: "start a worker with this version of the saga".into(),
    });
    [running].into_iter().chain(missing).collect()
}
