//! Begins the tries that were recorded, and then interrupted or refused.
//!
//! The owner does this for all shares. It hears of each restart before the record, so a share may
//! die or move at any time. It finds the restarts from before its own start in the log.

use std::{collections::BTreeMap, time::Duration};

use futures_util::{StreamExt as _, stream};
use handfast_core::transaction::Known;
use handfast_log::{ListQuery, Position};
use handfast_node_base::{
    platform::refusal_after_restore,
    problem::{Problem, codes},
};
use handfast_node_coordinator::Rejected;
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::bulk::AT_ONCE;
use crate::sagas::Definitions;

/// The pause between two attempts for a run doubles between these bounds.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// How long after its announcement the record of a restart is expected.
const RECORDED_WITHIN: Duration = Duration::from_secs(120);
/// Most runs on a page of the search.
const PAGE: usize = 500;
/// After each page, the search rests this many times as long as it has worked.
const REST_FACTOR: u32 = 9;

/// The runs whose next try may not have begun.
#[derive(Default)]
pub(crate) struct PendingRestarts {
    runs: Mutex<BTreeMap<String, Pending>>,
    added: Notify,
}

#[derive(Clone, Copy)]
struct Pending {
    since: Instant,
    due: Instant,
    has_warned: bool,
}

impl PendingRestarts {
    pub(super) fn add(&self, gid: String) {
        let since = Instant::now();
        self.runs.lock().insert(gid, Pending { since, due: since + PAUSE_MIN, has_warned: false });
        self.added.notify_one();
    }

    fn is_empty(&self) -> bool {
        self.runs.lock().is_empty()
    }

    fn take_due(&self) -> Vec<(String, Pending)> {
        let now = Instant::now();
        let mut due = Vec::new();
        self.runs.lock().retain(|gid, pending| {
            if pending.due <= now {
                due.push((gid.clone(), *pending));
            }
            pending.due > now
        });
        due
    }

    fn put_back(&self, gid: String, mut pending: Pending) {
        pending.due = Instant::now() + pending.since.elapsed().clamp(PAUSE_MIN, PAUSE_MAX);
        self.runs.lock().entry(gid).or_insert(pending);
    }
}

impl Definitions {
    /// At the owner: completes restarts until the node stops. Without restarts, it reads nothing.
    pub(crate) fn complete_restarts_in_background(&self) {
        let tasks = self.transactions.tasks();
        tasks.spawn(self.clone().complete_pending());
        if self.sagas.list().iter().any(|saga| self.sagas.has_restarts(&saga.name)) {
            let this = self.clone();
            tasks.spawn(async move {
                this.find_interrupted().await;
                // A share may still record a restart that it has announced to the last owner.
                sleep(RECORDED_WITHIN).await;
                this.find_interrupted().await;
            });
        }
    }

    async fn complete_pending(self) {
        loop {
            if self.pending_restarts.is_empty() {
                self.pending_restarts.added.notified().await;
            }
            sleep(PAUSE_MIN).await;
            let attempts = stream::iter(self.pending_restarts.take_due());
            attempts
                .for_each_concurrent(AT_ONCE, |(gid, run)| self.attempt_restart(gid, run))
                .await;
        }
    }

    async fn attempt_restart(&self, gid: String, mut pending: Pending) {
        match Box::pin(self.complete_if_recorded(&gid)).await {
            Ok(false) if pending.since.elapsed() < RECORDED_WITHIN => {}
            Ok(_) => return,
            Err(problem) if problem.wire().code == codes::WRONG_STATE.name => {
                return warn_of_abandoned(&gid, &problem.line());
            }
            Err(_) if pending.has_warned => {}
            Err(problem) => {
                let why = problem.line();
                tracing::warn!(gid, why, "the next try of a restarted run has not begun yet");
                pending.has_warned = true;
            }
        }
        self.pending_restarts.put_back(gid, pending);
    }

    /// Returns whether the run has a restart, whose try has then begun.
    async fn complete_if_recorded(&self, gid: &str) -> Result<bool, Problem> {
        self.transactions.check_active().await?;
        let coordinator = self.transactions.coordinator();
        if coordinator.loss().is_on_hold() {
            return Err(refusal_after_restore::refusal("the next try may have run before"));
        }
        let stored = coordinator.api().stored_run(gid).await?;
        let Some(known) = stored.filter(|it| it.next_try().is_some()) else { return Ok(false) };
        self.complete_restart(gid, &known).await?;
        Ok(true)
    }

    /// Searches the log once, from its end, where a crash leaves its interrupted restarts.
    async fn find_interrupted(&self) {
        let mut before = None;
        loop {
            let began = Instant::now();
            match self.find_on_page(before).await {
                Ok(None) => return,
                Ok(next) => before = next,
                Err(_) => sleep(PAUSE_MIN).await,
            }
            sleep(PAUSE_MAX.min(began.elapsed() * REST_FACTOR)).await;
        }
    }

    /// Returns where the next page begins.
    async fn find_on_page(&self, before: Option<Position>) -> Result<Option<Position>, Rejected> {
        let coordinator = self.transactions.coordinator();
        let label = Some(Known::RESTARTED.into());
        let query = ListQuery { label, before, limit: PAGE, ..ListQuery::default() };
        let page = coordinator.read_log(move |log, _| log.list(&query)).await?;
        for line in page.lines {
            let newest = match coordinator.api().newest_try(&line.name).await {
                // A damaged run must not hide the others.
                Err(Rejected::Damaged) => None,
                newest => newest?,
            };
            let Some(run) = newest.filter(|it| it.lacks_next_try) else { continue };
            if coordinator.loss().is_before(run.known.run) {
                let why = "it may have run in the lost part of the log; look at its participants, \
                           and repeat `handfast tx restart` if it has not";
                warn_of_abandoned(&run.gid, why);
            } else {
                self.pending_restarts.add(run.gid);
            }
        }
        Ok(page.next)
    }
}

fn warn_of_abandoned(gid: &str, why: &str) {
    tracing::warn!(gid, why, "the node does not begin the next try of a restarted run");
}
