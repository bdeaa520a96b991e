//! Queues the runs that must wait for their locks, and counts them for operators.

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

impl Api {
    /// Lets a run that must not be refused exist at once, and wait for its locks in a queue.
    pub async fn queue_for_locks(&self, begin: &mut Begin) -> Result<(), Problem> {
        if self.isolation.may_queue_runs() && !self.runs.is_repeated(begin).await? {
            if self.runs.table().has_room_to_wait() {
                self.isolation.queue_for_locks(begin).await;
                return Ok(());
            }
            // Without room it may still find its locks free, but it must not overtake.
            if self.isolation.has_line_for(begin) {
                return Err(Problem::new(&codes::BUSY, WAITING_MAX_REACHED));
            }
        }
        begin.locks.wait = begin.locks.wait.min(UNQUEUED_LOCK_WAIT);
        Ok(())
    }

    /// The queues of all nodes that respond, the longest first.
    pub async fn saga_queues(&self) -> Vec<wire::SagaQueue> {
        if !self.isolation.may_queue_runs() {
            return Vec::new();
        }
        let here = async { Ok::<_, Infallible>(self.isolation.saga_queues()) };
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
        join_all(queues.iter_mut().map(|it| self.isolation.add_lock_holder(&mut it.oldest))).await;
        queues
    }
}
