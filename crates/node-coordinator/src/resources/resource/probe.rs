//! Finds out whether a resource is down, and when it is back. A *scan* claims the resource and
//! lists the branches that are prepared there, and a *probe* repeats scans until one succeeds.
//! Everything that waits for the resource is then retried at once, and not only after its backoff.
//! A call that may not have reached its resource starts a probe, and recovery scans for orphans.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use handfast_core::transaction::Input;
use handfast_participants::{InDoubt, Unreachable};
use handfast_runtime::{TURN_MAX, now_ms};

use super::{Resource, with_probe_timeout};

/// Time between two probes of a resource that is down.
const PROBE_EVERY: Duration = Duration::from_millis(250);
/// A scan does not renew a claim that is younger than this.
const CLAIM_FRESH: Duration = Duration::from_secs(1);

impl Resource {
    /// Starts a probe because the server may be unreachable, unless one runs already.
    pub(crate) fn start_probe(self: &Arc<Self>) {
        if self.probing.swap(true, Ordering::AcqRel) {
            return;
        }
        let resource = Arc::clone(self);
        self.role.tasks().spawn(async move {
            let mut was_down = false;
            if resource.was_scanned_lately() {
                // A server that answers with errors is not probed again for each of them.
                tokio::time::sleep(PROBE_EVERY).await;
            }
            while resource.scan().await.is_err() {
                was_down = true;
                tokio::time::sleep(PROBE_EVERY).await;
            }
            resource.probing.store(false, Ordering::Release);
            if was_down {
                tracing::info!(resource = resource.name, "the resource answers again");
                resource.retry_waiting().await;
                resource.came_back.notify_one();
            }
        });
    }

    /// Waits until it answers again after it was down. For one listener.
    pub(crate) async fn until_back(&self) {
        self.came_back.notified().await;
    }

    fn was_scanned_lately(&self) -> bool {
        let probed = self.probed();
        let just_now = now_ms().saturating_sub(PROBE_EVERY.as_millis() as u64);
        !probed.is_down && probed.scanned_at_ms.is_some_and(|at_ms| at_ms > just_now)
    }

    /// Lists what is prepared there, and notes whether the resource answers. Claims it first: if a
    /// database was restarted, the claim ended with its session.
    pub(crate) async fn scan(&self) -> Result<InDoubt, Unreachable> {
        let is_fresh = self.probed().is_claimed(CLAIM_FRESH);
        let claimed = if is_fresh { Ok(()) } else { self.claim().await };
        let found = match claimed {
            Ok(()) => self.list_prepared().await,
            Err(fault) => Err(fault),
        };
        let mut probed = self.probed();
        match &found {
            Ok(found) => {
                probed.is_down = false;
                probed.scanned_at_ms = Some(now_ms());
                probed.prepared = found.own.len() as u64;
                probed.foreign = found.foreign;
                probed.peer = found.peer.clone();
                probed.server = found.server.clone();
                if found.read_only && !probed.read_only {
                    tracing::warn!(resource = self.name, "the resource is read-only");
                }
                probed.read_only = found.read_only;
            }
            Err(fault) => probed.note_down(&self.name, fault),
        }
        found
    }

    /// Lists what is prepared. If another server answers than before, that one is claimed at once.
    async fn list_prepared(&self) -> Result<InDoubt, Unreachable> {
        let found = with_probe_timeout(self.participant.in_doubt()).await?;
        let before = self.probed().server.clone();
        if before.is_some() && before != found.server {
            self.claim().await?;
        }
        Ok(found)
    }

    /// Retries at once everything that waits for this resource.
    async fn retry_waiting(&self) {
        // Answers from the time when it was down may still be queued. The partition must take them
        // first, because only then their branches wait. There may be as many as open runs.
        for _ in 0..=self.runs.table().awake() / TURN_MAX {
            let _ = self.runs.ask(|_| ()).await;
        }
        let Some(index) = self.index else { return };
        for some in self.runs.table().waiting_for(index).chunks(TURN_MAX) {
            for (gid, timer) in some {
                self.runs.send(gid, Input::Fired(*timer));
            }
            // Waits until the partition has taken these, so that not all are queued at once: there
            // may be a hundred thousand.
            let _ = self.runs.ask(|_| ()).await;
        }
    }
}
