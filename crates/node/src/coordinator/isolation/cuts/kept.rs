//! Cuts that are kept for a while, so that applications can read them in their own connections.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use handfast_core::{limits::BRANCHES_MAX, vote::Cause};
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

use super::{AdmittedReader, CutError, CutResource, by, no_snapshot};
use crate::{
    coordinator::{Coordinator, api::scoped::Scoped, transactions::Transactions},
    problem::{Problem, codes},
    scope::{Hide, Scope},
};

/// How long a cut is kept if the request does not say it, and at most.
const KEEP_MS: u64 = 60_000;
const KEEP_MS_MAX: u64 = 3_600_000;
/// Most kept cuts with one resource. Each has a reader, and some must remain for transactions.
const KEPT_MAX: usize = 2;

/// The kept cuts. Each one's readers belong to a task, so that they end with the node.
#[derive(Default)]
pub(super) struct KeptCuts {
    /// By id, each with its resources.
    tasks: Mutex<HashMap<String, (AbortHandle, Vec<String>)>>,
    /// By resource.
    room: Mutex<BTreeMap<String, Arc<Semaphore>>>,
}

impl KeptCuts {
    pub(super) fn gauge(&self) -> Gauge {
        let gauge = Gauge::default();
        gauge.set(i64::try_from(self.tasks.lock().len()).unwrap_or(i64::MAX));
        gauge
    }

    async fn place(&self, name: &str, deadline: Instant) -> Result<OwnedSemaphorePermit, Problem> {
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

impl Transactions {
    /// Takes a consistent cut, and keeps it until it is released or expires.
    ///
    /// # Errors
    /// The request is wrong, a resource cannot share a snapshot, or no cut is possible now. Nothing
    /// is kept.
    pub async fn take_cut(&self, wanted: wire::TakeCut) -> Result<wire::Cut, Problem> {
        self.take_cut_as(Scope::ALL.new_gid(), wanted).await
    }

    async fn take_cut_as(&self, id: String, wanted: wire::TakeCut) -> Result<wire::Cut, Problem> {
        self.check_active().await?;
        let rules = self.rules();
        let timeout_ms = rules.timeout("timeout_ms", wanted.timeout_ms)?;
        let timeout = Duration::from_millis(timeout_ms.unwrap_or(rules.timeout_ms));
        let keep_ms = wanted.keep_ms.unwrap_or(KEEP_MS);
        if !(1..=KEEP_MS_MAX).contains(&keep_ms) {
            let detail = format!("`keep_ms` is {keep_ms}; the range is 1 to {KEEP_MS_MAX}");
            let cure = "A cut need only be kept until its connections have joined it.";
            return Err(Problem::new(&codes::TIMEOUT_OUT_OF_RANGE, detail).cure(cure));
        }
        let count = wanted.resources.len();
        if !(1..=BRANCHES_MAX).contains(&count) {
            let detail =
                format!("`resources` has {count} entries; the range is 1 to {BRANCHES_MAX}");
            return Err(Problem::new(&codes::WRONG_SHAPE, detail).cure("Name the resources."));
        }
        let part = |name: &String| match rules.resources.contains_key(name) {
            true => self.coordinator().part(name).and_then(sharing),
            false => Err(rules.unknown_resource(name)),
        };
        let names: BTreeSet<_> = wanted.resources.iter().collect();
        let parts = names.into_iter().map(part).collect::<Result<_, _>>()?;
        self.coordinator().keep_cut(id, parts, Instant::now() + timeout, keep_ms).await
    }

    /// Releases a cut, if it is still kept.
    ///
    /// # Errors
    /// The node must not act.
    pub async fn release_cut(&self, id: &str) -> Result<(), Problem> {
        self.within(&Scope::ALL).release_cut(id).await
    }
}

impl Scoped<'_> {
    /// As [`Transactions::take_cut`]. The cut's id begins with the first prefix.
    ///
    /// # Errors
    /// Nothing is kept.
    pub async fn take_cut(self, wanted: wire::TakeCut) -> Result<wire::Cut, Problem> {
        wanted.resources.iter().try_for_each(|it| self.scope.check_resource("resources", it))?;
        let mut cut = self.all.take_cut_as(self.scope.new_gid(), wanted).await;
        cut.as_mut().err().into_iter().for_each(|problem| problem.hide(self.scope));
        cut
    }

    /// As [`Transactions::release_cut`]. A cut of other resources is like one that is not kept.
    ///
    /// # Errors
    /// The id is outside the scope, or the node must not act.
    pub async fn release_cut(self, id: &str) -> Result<(), Problem> {
        self.scope.check_name("id", id)?;
        let inner = &self.all.coordinator().inner;
        inner.ownership.check_for_open_work().await?;
        let mut tasks = inner.cuts.kept.tasks.lock();
        let is_own = |at: &[String]| self.scope.has_resources(at.iter().map(String::as_str));
        if tasks.get(id).is_some_and(|(_, resources)| is_own(resources))
            && let Some((task, _)) = tasks.remove(id)
        {
            task.abort();
        }
        Ok(())
    }
}

impl Coordinator {
    async fn keep_cut(
        &self,
        id: String,
        parts: Arc<[CutResource]>,
        deadline: Instant,
        keep_ms: u64,
    ) -> Result<wire::Cut, Problem> {
        let (kept, mut places) = (&self.inner.cuts.kept, Vec::new());
        for part in &*parts {
            places.push(kept.place(&part.resource.name, deadline).await?);
        }
        let refused = |failed| refusal(&parts, failed);
        let mut readers = self.cut(&parts, deadline).await.map_err(refused)?;
        let mut resources = BTreeMap::new();
        for (at, AdmittedReader { reader, .. }) in readers.iter_mut().enumerate() {
            let shared = by(deadline, reader.share()).await;
            let Shared { snapshot, begin, position } =
                shared.map_err(|why| refused(CutError::At(at, why)))?;
            let name = parts[at].resource.name.clone();
            resources.insert(name, wire::CutResource { snapshot, begin, position });
        }
        let cut = wire::Cut { id: id.clone(), expires_at_ms: now_ms() + keep_ms, resources };
        let inner = Arc::clone(&self.inner);
        // The lock is held over spawn and insert, so that the task cannot remove its entry before
        // it is there.
        let mut tasks = kept.tasks.lock();
        let task = self.inner.tasks.spawn(async move {
            let _kept = (readers, places);
            sleep(Duration::from_millis(keep_ms)).await;
            inner.cuts.kept.tasks.lock().remove(&id);
        });
        tasks.insert(cut.id.clone(), (task, cut.resources.keys().cloned().collect()));
        Ok(cut)
    }
}

/// Refuses a resource that cannot share a snapshot, before any writer is held for it.
fn sharing(part: CutResource) -> Result<CutResource, Problem> {
    if part.resource.can.shares_snapshots {
        return Ok(part);
    }
    let (name, kind) = (&part.resource.name, part.resource.participant.kind());
    let detail = format!("resource `{name}` ({kind}) cannot share a snapshot");
    let cure = "Only PostgreSQL and the event store can. Read the others in a transaction with the \
                isolation `snapshot`.";
    Err(Problem::new(&codes::BAD_ISOLATION, detail).cure(cure))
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
