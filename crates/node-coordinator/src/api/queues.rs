//! Queues the runs that may not begin yet, and counts them for operators.

use std::{cmp::Reverse, collections::BTreeMap, convert::Infallible, time::Duration};

use futures_util::future::join_all;
use handfast_node_base::problem::{Problem, codes};
use handfast_wire as wire;

use super::{Api, begin::WAITING_MAX_REACHED, survey::Survey};
use crate::model::Begin;

/// How long a start that cannot be queued waits for its locks. It is tried again, and waiting would
/// hold up the starts behind it.
const UNQUEUED_LOCK_WAIT: Duration = Duration::from_secs(1);
/// Most sagas whose queues are listed.
const QUEUES_MAX: usize = 100;
const OLDER_NODES: &str =
    "a node of the cluster has version 0.5.0, which knows no `edition`, `queue`, outbox or `delay`";
const UPGRADE_FIRST: &str = "Upgrade all nodes first.";

impl Api {
    /// Whether a run is to exist at once and wait in a queue: it is new, and has a delay, or its
    /// saga has a `concurrency`, or it has locks and `must_begin`.
    pub async fn must_queue(
        &self,
        begin: &mut Begin,
        delay_ms: u64,
        must_begin: bool,
    ) -> Result<bool, Problem> {
        let keyed = begin.terms.as_ref().filter(|terms| terms.queue_key.is_some());
        let keyed_saga = keyed.and_then(|terms| terms.saga.as_deref()?.split('@').next());
        let is_limited = keyed_saga.is_some_and(|saga| self.isolation.has_concurrency(saga));
        let needs_queue = delay_ms > 0 || is_limited;
        let wants_queue = must_begin && !begin.locks.names.is_empty();
        if !needs_queue && !wants_queue || self.runs.is_repeated(begin).await? {
            return Ok(false);
        }
        let may_queue = self.isolation.may_queue_runs();
        if may_queue && self.runs.table().has_room_to_wait() {
            return Ok(true);
        }
        // Without room a run may still find its locks free, but it must not overtake.
        if needs_queue || may_queue && self.isolation.has_line_for(begin) {
            return Err(match may_queue {
                true => Problem::new(&codes::BUSY, WAITING_MAX_REACHED),
                false => Problem::new(&codes::NOT_READY, OLDER_NODES).cure(UPGRADE_FIRST),
            });
        }
        begin.locks.wait = begin.locks.wait.min(UNQUEUED_LOCK_WAIT);
        Ok(false)
    }

    /// Gives a run that [must be queued](Self::must_queue) its place.
    pub async fn queue_run(&self, begin: &mut Begin, delay_ms: u64) {
        self.isolation.queue_run(begin, delay_ms).await;
    }

    /// Whether the runs of a saga with a `queue` wait for slots.
    pub fn has_concurrency(&self, saga: &str) -> bool {
        self.isolation.has_concurrency(saga)
    }

    /// Refuses a saga with a `queue` or an `edition`, which a node of the cluster could not read.
    pub fn check_may_queue(&self) -> Result<(), Problem> {
        match self.isolation.may_queue_runs() {
            true => Ok(()),
            false => Err(Problem::new(&codes::WRONG_STATE, OLDER_NODES).cure(UPGRADE_FIRST)),
        }
    }

    /// The queues of all nodes that respond, the longest first.
    pub async fn saga_queues(&self) -> Vec<wire::SagaQueue> {
        if !self.isolation.may_queue_runs() {
            return Vec::new();
        }
        let here = async { Ok::<_, Infallible>(self.isolation.saga_queues().await) };
        let Ok(all) = self.role.gather(Survey::SagaQueues {}, here).await;
        let mut by_saga = BTreeMap::<String, wire::SagaQueue>::new();
        for mut queue in all.found().flatten() {
            if let Some(mut other) = by_saga.remove(&queue.saga) {
                if other.oldest.since_ms < queue.oldest.since_ms {
                    std::mem::swap(&mut queue, &mut other);
                }
                queue.count += other.count;
            }
            by_saga.insert(queue.saga.clone(), queue);
        }
        let mut queues = Vec::from_iter(by_saga.into_values());
        queues.sort_by_key(|queue| Reverse(queue.count));
        queues.truncate(QUEUES_MAX);
        let oldest = queues.iter_mut();
        join_all(
            oldest.map(|it| self.isolation.add_run_ahead(&it.saga, &it.oldest_gid, &mut it.oldest)),
        )
        .await;
        queues
    }
}
