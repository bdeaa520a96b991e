//! Keeps a cut (a consistent snapshot of several databases) open for a while, so that an
//! application can read it in its own connections. The application gets, for each resource, the
//! statements with which a connection joins the snapshot.
//!
//! Each kept cut occupies a reader at each of its resources. So their number is limited, and a cut
//! expires unless it is released earlier. `api/cuts.rs` has the requests that take and release it.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use handfast_core::vote::Cause;
use handfast_node_base::{
    platform::scope::Scope,
    problem::{Problem, codes},
};
use handfast_participants::Shared;
use handfast_runtime::now_ms;
use handfast_wire as wire;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::AbortHandle,
    time::{Duration, Instant, sleep, timeout_at},
};

use super::{AdmittedReader, CutError, CutResource, call_until, no_snapshot};
use crate::isolation::Isolation;

/// Most kept cuts with one resource. Each has a reader, and some must remain for transactions.
const KEPT_MAX: usize = 2;

/// The kept cuts. Each one's readers belong to a task, so that they end with the node.
#[derive(Default)]
pub(super) struct KeptCuts {
    /// By id, each with its resources.
    tasks: Mutex<HashMap<String, (AbortHandle, Vec<String>)>>,
    /// By resource: a permit for each cut that may still be kept there.
    room: Mutex<BTreeMap<String, Arc<Semaphore>>>,
}

impl KeptCuts {
    pub(super) fn gauge(&self) -> Gauge {
        let gauge = Gauge::default();
        gauge.set(i64::try_from(self.tasks.lock().len()).unwrap_or(i64::MAX));
        gauge
    }

    async fn reserve_room(
        &self,
        name: &str,
        deadline: Instant,
    ) -> Result<OwnedSemaphorePermit, Problem> {
        let new = || Arc::new(Semaphore::new(KEPT_MAX));
        let room = Arc::clone(self.room.lock().entry(name.into()).or_insert_with(new));
        timeout_at(deadline, room.acquire_owned()).await.ok().and_then(Result::ok).ok_or_else(
            || {
                let detail =
                    format!("{KEPT_MAX} cuts are kept at resource `{name}`, which is the limit");
                let cure = "Release a cut as soon as its connections have joined it.";
                Problem::new(&codes::BUSY, detail).cure(cure)
            },
        )
    }
}

impl Isolation {
    /// Takes a cut, and starts the task that keeps its readers for `keep_ms`.
    pub(crate) async fn keep_cut(
        self: &Arc<Self>,
        id: String,
        parts: Arc<[CutResource]>,
        deadline: Instant,
        keep_ms: u64,
    ) -> Result<wire::Cut, Problem> {
        let kept = &self.cuts.kept;
        let mut places = Vec::new();
        for part in &*parts {
            places.push(kept.reserve_room(&part.resource.name, deadline).await?);
        }
        let refused = |failed| refusal(&parts, failed);
        let mut readers = self.cut(&parts, deadline).await.map_err(refused)?;
        let mut resources = BTreeMap::new();
        for (at, AdmittedReader { reader, .. }) in readers.iter_mut().enumerate() {
            let shared = call_until(deadline, reader.share()).await;
            let Shared { snapshot, begin, position } =
                shared.map_err(|why| refused(CutError::At(at, why)))?;
            let name = parts[at].resource.name.clone();
            resources.insert(name, wire::CutResource { snapshot, begin, position });
        }
        let cut = wire::Cut { id: id.clone(), expires_at_ms: now_ms() + keep_ms, resources };
        let isolation = Arc::clone(self);
        // The lock is held over spawn and insert, so that the task cannot remove its entry before
        // it is there.
        let mut tasks = kept.tasks.lock();
        let task = self.role.tasks().spawn_unboxed(async move {
            let _kept = (readers, places);
            sleep(Duration::from_millis(keep_ms)).await;
            isolation.cuts.kept.tasks.lock().remove(&id);
        });
        tasks.insert(cut.id.clone(), (task, cut.resources.keys().cloned().collect()));
        Ok(cut)
    }

    /// A resource of a kept cut. Refuses one that cannot share a snapshot, before any writer is
    /// held.
    pub(crate) fn shared_part(&self, name: &str) -> Result<CutResource, Problem> {
        let part = self.part(name)?;
        if part.resource.can.shares_snapshots {
            return Ok(part);
        }
        let kind = part.resource.participant.kind();
        let detail = format!("resource `{name}` ({kind}) cannot share a snapshot");
        let cure = "Only PostgreSQL and the event store can. Read the others in a transaction with \
                the isolation `snapshot`.";
        Err(Problem::new(&codes::BAD_ISOLATION, detail).cure(cure))
    }

    /// Releases a cut whose resources are all in the scope.
    pub(crate) fn release_cut(&self, id: &str, scope: &Scope) {
        let mut tasks = self.cuts.kept.tasks.lock();
        let is_own = |at: &[String]| scope.has_resources(at.iter().map(String::as_str));
        if tasks.get(id).is_some_and(|(_, resources)| is_own(resources))
            && let Some((task, _)) = tasks.remove(id)
        {
            task.abort();
        }
    }
}

fn refusal(parts: &[CutResource], failed: CutError) -> Problem {
    let (at, refusal) = match failed {
        CutError::At(at, refusal) => (at, refusal),
        CutError::Refused(problem) => return problem,
    };
    let detail = format!("resource `{}`: {}", parts[at].resource.name, refusal.message);
    match refusal.cause {
        Cause::Passing => no_snapshot(detail),
        Cause::Request | Cause::Business => Problem::new(&codes::BAD_ISOLATION, detail),
    }
}
