//! The coordinator of a node: runs transactions, and recovers them.
//!
//! Decisions are in the partition's log, and nowhere else. The coordinator holds only the callers
//! that wait, the calls that run, and the last known state of the resources.

mod api;
mod execution;
mod inner;
mod isolation;
mod lifecycle;
mod model;
mod recovery;
mod resources;
mod role;
mod runs;
mod telemetry;
mod transactions;

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use handfast_core::{
    id::Cluster,
    transaction::{Branch, Live, Saved, Transaction},
    work::Work,
};
use handfast_log::{LogError, LogReader};
use handfast_runtime::Callers;
use handfast_wire as wire;
use prometheus_client::registry::Registry;

use self::{
    execution::{lanes, protocols::Protocols},
    isolation::{
        admission::Admission, cuts, deadlocks::Deadlocks, gates, locking, serial, sessions,
    },
    lifecycle::{adding, hand_over, moves},
    model::{growing, trace_id, view},
    recovery::{ended, health, lost, reconcile, strays},
    runs::{
        callers::{CallerResult, RecordedRequests, ResponseDetail, ReturnedRows},
        loss::Loss,
        table::RunTable,
    },
    telemetry::{metrics::Metrics, spans, troubles},
};
use crate::{
    host::{self, Driver, Partition},
    locks::Locks,
    ownership::Ownership,
    tasks::Tasks,
};
pub(crate) use api::at_holder::{
    ChangeTransaction, HolderResponse, ShowTransaction, ask_holder, encode_response,
};
pub use api::bulk::BulkCommand;
pub use api::scoped::Scoped;
pub(crate) use api::survey::Survey;
pub(crate) use execution::lanes::WakeLanes;
pub(crate) use execution::protocols::PeerMessages;
pub use handfast_core::transaction::Command;
pub(crate) use isolation::cuts::{CutStep, ReadSnapshot};
pub(crate) use isolation::deadlocks::{GiveWay, ReportWaits};
pub(crate) use isolation::serial::{AskLocks, KeepLocks, PollLocks};
pub use isolation::sessions::AddedSession;
pub use lifecycle::adding::ResourceChange;
pub use lifecycle::start::{CoordinatorSettings, MakeResources, NodeSettings, StartError};
pub use model::checks;
pub use model::requests::{Begin, Present, Rejected, WantedLocks};
pub(crate) use model::view::reason_in_brief;
pub(crate) use recovery::health::{shares::ListResources, steps::ListOpenRuns};
pub(crate) use recovery::inquiries::Inquire;
pub(crate) use recovery::reconcile::shares::{Differences, EndedBranches, ServerChanged};
pub(crate) use telemetry::positions::RunPosition;
pub(crate) use telemetry::troubles::WaitingRuns;
pub use transactions::{OperatorCommand, Transactions};

/// A running coordinator, which takes checked requests in the types of the core. [`Transactions`]
/// takes those of the API. Cheap to clone.
#[derive(Clone)]
pub struct Coordinator {
    inner: Arc<Inner>,
}

struct Inner {
    driver: Driver<Transaction>,
    cluster: Cluster,
    callers: Callers<ResponseDetail, CallerResult>,
    recorded: RecordedRequests,
    results: ReturnedRows,
    runs: RunTable,
    moves: moves::Moves,
    scans: crate::scans::Scans,
    admission: Admission,
    deadlocks: Deadlocks,
    cuts: cuts::Cuts,
    watched: gates::UnappliedCommits,
    serial: serial::DatabaseLocks,
    lanes: lanes::Lanes,
    sessions: sessions::SessionWatches,
    resources: growing::Growing<adding::ResourceTable>,
    adding: adding::Adding,
    protocols: Protocols,
    reader: Arc<dyn LogReader>,
    /// A permit for each [`Inner::read`].
    reads: Arc<tokio::sync::Semaphore>,
    servers: reconcile::Servers,
    health: health::Health,
    strangers: lost::OtherClusters,
    strays: strays::Strays,
    ended: ended::Ended,
    troubles: Arc<troubles::Troubles>,
    /// `None` at a share: they are at the owner.
    locks: Option<Locks>,
    owners_locks: locking::OwnersLocks,
    metrics: Metrics,
    spans: spans::Spans,
    loss: Loss,
    tasks: Tasks,
    /// No node closes the tasks, so [`Coordinator::stop`] does.
    owns_tasks: bool,
    /// Whether this node may act.
    ownership: Ownership,
    /// The partition's thread waits for this before the first effect: for the claims, or the stop.
    effects_allowed: OnceLock<()>,
    stopping: AtomicBool,
    ready: AtomicBool,
}

impl Coordinator {
    /// The transaction as it is now, if it ever began.
    async fn known(
        &self,
        gid: &str,
        fingerprint: &str,
    ) -> Result<Option<wire::Transaction>, Rejected> {
        let Some((saved, live)) = self.look(gid).await? else { return Ok(None) };
        if view::fingerprint(&saved, &live).is_some_and(|begun| begun != fingerprint) {
            return Err(Rejected::OtherContent);
        }
        Ok(self.inner.view(gid, &saved, &live))
    }

    async fn known_view(&self, gid: &str) -> Option<wire::Transaction> {
        let (saved, live) = self.look(gid).await.ok()??;
        self.inner.view(gid, &saved, &live)
    }

    fn check_resources<'b>(
        &self,
        branches: impl IntoIterator<Item = &'b Branch>,
    ) -> Result<(), Rejected> {
        let is_unknown = |branch: &&Branch| {
            !self.inner.resources.contains_key(&branch.resource) && !is_wait(branch)
        };
        match branches.into_iter().find(is_unknown) {
            Some(branch) => Err(Rejected::NoSuchResource(branch.resource.clone())),
            None => Ok(()),
        }
    }

    /// The current state of a transaction, with its timeline.
    ///
    /// # Errors
    /// The gid is not known, or the node is too busy to look.
    pub async fn transaction(&self, gid: &str) -> Result<wire::Transaction, Rejected> {
        self.shown(gid, false).await
    }

    async fn shown(&self, gid: &str, with_values: bool) -> Result<wire::Transaction, Rejected> {
        let detailed = |(saved, live): (Saved, Live)| {
            let mut shown = self.inner.shown(gid, &saved, &live)?;
            if let Some(known) = &saved.known {
                shown.view.trace_id = trace_id::trace_id(gid, &self.inner.cluster, known);
                if with_values {
                    view::add_values(&mut shown.view, known, &live);
                }
            }
            Some(shown)
        };
        let look = async || Ok::<_, Rejected>(self.look(gid).await?.and_then(detailed));
        let shown = match look().await? {
            Some(shown) => shown,
            None => match self.inner.admission.queued(gid) {
                Some(queued) => return Ok(view::queued(gid, queued)),
                // It may have moved from the queue to its machine meanwhile.
                None => look().await?.ok_or(Rejected::NoSuchTransaction)?,
            },
        };
        let name = gid.to_owned();
        let entries = self.read(move |reader| reader.stream(&name)).await?;
        let mut shown = shown.with_timeline(&entries);
        self.inner.check_locks(&mut shown).await;
        self.inner.add_outputs(&mut shown).await;
        Ok(shown)
    }

    /// The cluster's name.
    pub fn cluster(&self) -> &Cluster {
        &self.inner.cluster
    }

    /// True once every resource was searched for orphans, or the search was tried. False while the
    /// node is stopping or must not act.
    pub fn is_ready(&self) -> bool {
        let Inner { ready, ownership, tasks, .. } = &*self.inner;
        let is_running = !self.inner.is_stopping() && tasks.failure().is_none();
        let may_act = ownership.why_inactive_now().is_none() && ownership.check_available().is_ok();
        ready.load(Ordering::Acquire) && is_running && may_act && !ownership.is_handing_over()
    }

    /// Whether this node may act.
    pub fn ownership(&self) -> &Ownership {
        &self.inner.ownership
    }

    /// The same as [`Ownership::why_inactive`].
    pub async fn doubt(&self) -> Option<String> {
        self.inner.ownership.why_inactive().await
    }

    /// Prometheus text, with the metrics of other features.
    pub async fn metrics(&self, others: &Registry) -> String {
        let resources = self.resources().await;
        let Inner { metrics, troubles, protocols, .. } = &*self.inner;
        let open = (self.open_and_stuck().0, troubles.mixed(), troubles.waiting.by_kind());
        metrics.text(others, open, protocols.counts(), &resources)
    }

    /// The counters and histograms of transactions and calls, as Prometheus text.
    pub(crate) fn own_metrics(&self) -> String {
        self.inner.metrics.own_text()
    }

    /// How many transactions do not go on, because their records are damaged.
    pub(crate) fn damaged(&self) -> u64 {
        self.inner.damaged()
    }

    /// How many transactions were requested since the start.
    pub(crate) fn begun(&self) -> u64 {
        self.inner.metrics.begun_count()
    }

    /// Refuses new transactions, waits up to `grace` for the callers that wait, syncs and closes
    /// the log. Unfinished transactions continue at the next start.
    pub async fn stop(&self, grace: Duration) {
        let inner = &self.inner;
        inner.stopping.store(true, Ordering::Release);
        inner.ownership.end_waits();
        // The partition's thread may be blocked until effects may leave; this ends that wait. If
        // this node must not act, no call leaves all the same.
        inner.allow_effects();
        inner.admission.stop();
        match inner.ownership.is_handing_over() {
            true => drop(tokio::time::timeout(grace, hand_over::drain(inner)).await),
            false => drop(tokio::time::timeout(grace, inner.callers.emptied()).await),
        }
        inner.reader.close();
        inner.driver.stop().await;
        inner.spans.stop();
        inner.callers.leave_all();
        if inner.owns_tasks {
            inner.tasks.close().await;
            self.release_resources().await;
        }
    }

    /// Closes the participants, which gives up their claims. The tasks must be closed before: one
    /// that still called a resource could disturb the next node.
    pub async fn release_resources(&self) {
        self.inner.ownership.close();
        let all = self.inner.resources.values().map(|resource| resource.participant.close());
        tokio::join!(join_all(all), self.inner.protocols.close());
    }

    async fn look(&self, gid: &str) -> Result<Option<(Saved, Live)>, Rejected> {
        let (inner, gid) = (Arc::clone(&self.inner), Arc::<str>::from(gid));
        let looked = self.inner.driver.ask_about(Arc::clone(&gid), move |partition| {
            inner.holds(&gid).then(|| partition.look(&gid))
        });
        let looked = host::while_available(&self.inner.ownership, looked);
        looked.await?.ok_or(Rejected::Stopping)?.map_err(Rejected::from)
    }

    async fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut Partition<Transaction>) -> T + Send + 'static,
    ) -> Result<T, Rejected> {
        Ok(host::ask(&self.inner.ownership, &self.inner.driver, question).await?)
    }

    pub(crate) async fn read<T: Send + 'static>(
        &self,
        question: impl FnOnce(&dyn LogReader) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, Rejected> {
        let ownership = &self.inner.ownership;
        ownership.check_available().map_err(|_| Rejected::Busy)?;
        ownership.unless_down(self.inner.read(question)).await.ok_or(Rejected::Busy)?
    }
}

fn is_wait(branch: &Branch) -> bool {
    branch.resource.is_empty() && matches!(branch.planned.work, Work::Calls(_))
}
