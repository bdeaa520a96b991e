//! The workers and the calls that wait for them: in the overview, as concerns, and as metrics.

use std::{cmp::Reverse, collections::BTreeMap};

use handfast_node_base::problem::Problem;
use handfast_node_coordinator::{
    Coordinator,
    workers::{WorkerList, WorkerQueue},
};
use handfast_wire::{Concern, ConcernKind};
use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};

use super::metrics::{SERIES_MAX, is_label};

/// So long a saga may be without a worker, as during a restart, unless its lease is shorter.
const NO_WORKER_MS_MAX: u64 = 10_000;
/// So long a call may wait although its saga has workers.
const WAITING_MS_MAX: u64 = 60_000;
/// Most versions of sagas in an overview.
const QUEUES_MAX: usize = 100;

/// The versions that an overview shows.
pub(super) fn shown_queues(list: &WorkerList) -> Vec<WorkerQueue> {
    longest_waits_first(list).take(QUEUES_MAX).cloned().collect()
}

fn longest_waits_first(list: &WorkerList) -> impl Iterator<Item = &WorkerQueue> {
    let mut queues = Vec::from_iter(&list.queues);
    queues.sort_by_key(|queue| Reverse(queue.oldest_waiting_ms));
    queues.into_iter()
}

/// The list as far as it is known. Adds the lines about `uncounted` transactions to `unchecked`,
/// or else what the list lacks: a share that is away needs only one line.
pub(super) fn known(
    listed: Result<WorkerList, Problem>,
    uncounted: Vec<String>,
    unchecked: &mut Vec<String>,
) -> WorkerList {
    let mut list = listed.unwrap_or_else(|problem| WorkerList {
        unchecked: Some(format!("workers: {}", problem.line())),
        ..Default::default()
    });
    unchecked.extend(list.unchecked.take().filter(|_| uncounted.is_empty()));
    unchecked.extend(uncounted);
    list
}

/// The kinds of concerns cannot grow. So a version without a worker is `down`, and one whose
/// workers do not keep up, or have overdue functions, is `overloaded`.
pub(super) fn concerns(list: &WorkerList, coordinator: &Coordinator, now_ms: u64) -> Vec<Concern> {
    let concern = |queue: &WorkerQueue| {
        let workers = coordinator.participants().get(&queue.resource)?.workers.as_ref()?;
        let (kind, error) = fault(queue, workers.lease().as_millis() as u64)?;
        Some(Concern {
            resource: Some(queue.resource.clone()),
            saga: Some(queue.saga.clone()),
            oldest_at_ms: Some(now_ms.saturating_sub(queue.oldest_waiting_ms)),
            ..Concern::new(kind, &error, (queue.waiting + queue.overdue) as u64)
        })
    };
    list.queues.iter().filter_map(concern).collect()
}

fn fault(queue: &WorkerQueue, lease_ms: u64) -> Option<(ConcernKind, String)> {
    let WorkerQueue { saga, workers, oldest_waiting_ms, .. } = queue;
    if *workers == 0 && *oldest_waiting_ms > lease_ms.min(NO_WORKER_MS_MAX) {
        let error = format!("no worker has {saga}: start one with this version of the saga");
        return Some((ConcernKind::Down, error));
    }
    if queue.overdue > 0 {
        let error = format!(
            "functions of {saga} are overdue, and hold their workers' places after their timeout: \
             restart those workers if the functions do not end"
        );
        return Some((ConcernKind::Overloaded, error));
    }
    (*oldest_waiting_ms > WAITING_MS_MAX).then(|| {
        let error = format!(
            "calls of {saga} wait for more than a minute: start more workers, or if they are \
             idle, check that their tokens allow these runs"
        );
        (ConcernKind::Overloaded, error)
    })
}

type Labels<'a> = Vec<(&'static str, &'a str)>;
/// The name and the help text of a metric, and its value.
pub(super) type Metric<T> = (&'static str, &'static str, fn(&T) -> u64);

pub(super) fn register(list: &WorkerList, registry: &mut Registry) {
    let mut of_resources = BTreeMap::<Labels<'_>, (u64, u64)>::new();
    for worker in list.workers.iter().filter(|worker| !worker.stopping) {
        let sums = of_resources.entry(vec![("resource", &worker.resource)]).or_default();
        *sums = (sums.0 + 1, sums.1 + worker.capacity as u64);
    }
    let metrics: [Metric<(u64, u64)>; 2] = [
        ("workers", "Workers that take calls", |sums| sums.0),
        ("worker_capacity", "Functions that the workers can run at once", |sums| sums.1),
    ];
    add_gauges(&metrics, &of_resources, registry);
    let metrics: [Metric<WorkerQueue>; 4] = [
        ("saga_workers", "Workers that have a version of a saga", |it| it.workers as u64),
        ("worker_calls_running", "Calls that workers have now", |it| it.running as u64),
        ("worker_calls_waiting", "Calls that wait for a worker", |it| it.waiting as u64),
        ("worker_oldest_waiting_milliseconds", "Age of the oldest call that waits", |it| {
            it.oldest_waiting_ms
        }),
    ];
    add_gauges(&metrics, &series_of_queues(list), registry);
}

/// The queues beyond the limit are one for each resource.
fn series_of_queues(list: &WorkerList) -> BTreeMap<Labels<'_>, WorkerQueue> {
    let mut series = BTreeMap::<_, WorkerQueue>::new();
    for queue in longest_waits_first(list) {
        let has_own = series.len() < SERIES_MAX && is_label(&queue.saga);
        let saga = if has_own { &queue.saga } else { "(others)" };
        let all = series.entry(vec![("resource", &*queue.resource), ("saga", saga)]).or_default();
        all.workers = all.workers.max(queue.workers);
        all.running += queue.running;
        all.waiting += queue.waiting;
        all.oldest_waiting_ms = all.oldest_waiting_ms.max(queue.oldest_waiting_ms);
    }
    series
}

pub(super) fn add_gauges<T>(
    metrics: &[Metric<T>],
    series: &BTreeMap<Labels<'_>, T>,
    registry: &mut Registry,
) {
    for (name, help, value) in metrics {
        let family = Family::<Vec<(&str, String)>, Gauge>::default();
        for (labels, of) in series {
            let labels = Vec::from_iter(labels.iter().map(|(label, it)| (*label, (*it).into())));
            family.get_or_create(&labels).set(value(of).try_into().unwrap_or(i64::MAX));
        }
        registry.register(*name, *help, family);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(saga: &str, workers: usize, oldest_waiting_ms: u64) -> WorkerQueue {
        WorkerQueue {
            resource: "workers".into(),
            saga: saga.into(),
            workers,
            waiting: 1,
            oldest_waiting_ms,
            ..Default::default()
        }
    }

    #[test]
    fn a_short_wait_is_no_concern() {
        for (workers, waited_ms, lease_ms, wanted) in [
            (0, 9_000, 10_000, None),
            (0, 11_000, 600_000, Some(ConcernKind::Down)),
            (0, 600, 500, Some(ConcernKind::Down)),
            (1, 59_000, 500, None),
            (1, 61_000, 10_000, Some(ConcernKind::Overloaded)),
        ] {
            let found = fault(&queue("order@1", workers, waited_ms), lease_ms);
            assert_eq!(found.map(|(kind, _)| kind), wanted, "{workers} {waited_ms}");
        }
    }

    #[test]
    fn odd_names_and_versions_beyond_the_limit_are_summed() {
        let versions = (0..SERIES_MAX + 2).map(|it| queue(&format!("s@{it}"), 1, it as u64));
        let queues = versions.chain([queue("a\"b@1", 1, 0)]).collect();
        let list = WorkerList { queues, ..Default::default() };
        let series = series_of_queues(&list);
        let others = &series[&vec![("resource", "workers"), ("saga", "(others)")]];
        assert_eq!((series.len(), others.waiting, others.oldest_waiting_ms), (101, 3, 1));
    }
}
