//! The task that gives slots to queued runs, and begins those that need no locks. It works on all
//! changed lines at once, so that many runs share one turn of the partition, and in a spread
//! cluster one question to each share. [`handfast_core::key_line`] has the rules.

use std::sync::Arc;

use handfast_core::{
    key_line::PlacedRun,
    transaction::{Input, Transaction},
};
use handfast_node_base::{
    platform::{
        backoff::Backoff,
        cluster::{
            node_calls::{Call, Members},
            scatter_gather::{Part, part},
        },
        partition_host::Partition,
    },
    problem::Problem,
};
use handfast_runtime::{Addressed, stop_point};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout_at};

use super::{ASK_EVERY, key_lines::LineClaims};
use crate::{isolation::Isolation, model::Rejected};

/// The most runs that begin in one turn.
const BATCH_MAX: usize = 256;

/// Asks a share how many of its runs are ahead of each claim.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct CountRunsAhead {
    pub(super) lines: Arc<[LineClaims]>,
}

impl Call for CountRunsAhead {
    const NAME: &'static str = "count-runs-ahead";
    const MAY_REPEAT: bool = true;
    type Response = Part;
}

impl CountRunsAhead {
    /// It is a job of the partition, which runs only while this share still owns its log.
    pub(crate) async fn at(
        self,
        isolation: &Arc<Isolation>,
        members: &Members,
    ) -> Result<Part, Problem> {
        let own = Arc::clone(isolation);
        let count = move |partition: &mut Partition<Transaction>| {
            if own.runs.table().has_unread_queued_runs() {
                return Err(Rejected::Busy);
            }
            // A crash would bring back a run whose end is not written yet.
            if self.lines.iter().any(|line| !line.claims.is_empty()) {
                partition.flush(own.runs.now_ms())?;
            }
            let count_all = |queued: &mut super::QueuedRuns| {
                Vec::from_iter(self.lines.iter().map(|line| queued.by_key.count(line)))
            };
            Ok(own.run_queues.change(count_all))
        };
        part(members, async { Ok(isolation.runs.ask(count).await??) }).await
    }
}

impl Isolation {
    /// Runs until the node's tasks end.
    pub(super) async fn give_slots(self: Arc<Self>) {
        let queues = &self.run_queues;
        let mut backoff = Backoff::new();
        let mut look_at = Instant::now() + ASK_EVERY;
        loop {
            if Instant::now() >= look_at {
                self.look_at_all_lines();
                look_at = Instant::now() + queues.pause();
            }
            if !queues.queued.lock().has_work() {
                _ = timeout_at(look_at, queues.has_work.notified()).await;
                continue;
            }
            match self.give_batch_of_slots().await {
                Ok(()) => backoff = Backoff::new(),
                Err(_) if backoff.next() < ASK_EVERY / 4 => backoff.wait().await,
                Err(_) => sleep(ASK_EVERY / 4).await,
            }
        }
    }

    /// Finds what nothing announces: an operator's release of a held run, and room that a share has
    /// made just before its death.
    fn look_at_all_lines(&self) {
        let queued = &mut *self.run_queues.queued.lock();
        let released = queued.held.extract_if(.., |run| !self.runs.loss().holds_gid(&run.gid));
        queued.admitted.extend(released);
        if queued.by_key.is_share() {
            queued.by_key.mark_all_waiting();
        }
    }

    async fn give_batch_of_slots(self: &Arc<Self>) -> Result<(), Rejected> {
        if self.runs.table().has_unread_queued_runs() {
            return Err(Rejected::Busy);
        }
        let is_counted = self.settle_claims().await;
        self.tell_admitted().await?;
        if is_counted { Ok(()) } else { Err(Rejected::Busy) }
    }

    /// Returns whether all runs ahead could be counted.
    async fn settle_claims(&self) -> bool {
        let queued = &self.run_queues.queued;
        if !queued.lock().by_key.is_share() {
            let queued = &mut *queued.lock();
            for line in queued.by_key.claim(BATCH_MAX) {
                let ahead = queued.by_key.count(&line);
                queued.admitted.extend(queued.by_key.settle(&line, Some(&ahead)));
            }
            return true;
        }
        let lines: Arc<[LineClaims]> = queued.lock().by_key.claim(BATCH_MAX).into();
        if lines.is_empty() {
            return true;
        }
        let sums = self.count_at_all_shares(&lines).await;
        let queued = &mut *queued.lock();
        for (at, line) in lines.iter().enumerate() {
            let ahead = sums.as_ref().map(|sums| &sums[at][..]);
            queued.admitted.extend(queued.by_key.settle(line, ahead));
        }
        sums.is_some()
    }

    /// Tells the machines of the first admitted runs that they have their slots. In a job, so that
    /// no run moves away between the choice and the input.
    async fn tell_admitted(self: &Arc<Self>) -> Result<(), Rejected> {
        if self.run_queues.queued.lock().admitted.is_empty() {
            return Ok(());
        }
        stop_point::reach("queued_run_has_slot");
        let isolation = Arc::clone(self);
        let job = move |partition: &mut Partition<Transaction>| {
            let runs = isolation.take_admitted();
            let now_ms = isolation.runs.now_ms();
            let input = |run: &PlacedRun| Addressed {
                stream: Arc::clone(&run.gid),
                input: Input::HasSlot { now_ms },
                fresh: false,
            };
            let staged = partition.stage(runs.iter().flatten().map(input))?;
            Ok((runs.map(drop), staged))
        };
        self.runs.driver().change(job).await?
    }

    /// Fails if the first admitted run must wait for a stop, a move or the outbox tables.
    fn take_admitted(&self) -> Result<Vec<PlacedRun>, Rejected> {
        let queued = &mut *self.run_queues.queued.lock();
        let may_begin = |run: &PlacedRun| {
            !self.role.is_stopping() && self.role.takes_new(&run.gid) && !self.awaits_outboxes(run)
        };
        let mut runs = Vec::new();
        while runs.len() < BATCH_MAX
            && queued.admitted.first().is_some_and(may_begin)
            && let Some(run) = queued.admitted.pop_first()
        {
            match self.runs.loss().holds_gid(&run.gid) {
                true => drop(queued.held.insert(run)),
                false => runs.push(run),
            }
        }
        if runs.is_empty() && !queued.admitted.is_empty() { Err(Rejected::Busy) } else { Ok(runs) }
    }
}
