//! Session leases: ranges of preallocated transaction ids ("names"), with which applications begin
//! transactions in their own database connections (sessions) without a request to the node.
//!
//! The node hears of such a transaction only at its end: from a request, or from the mark (commit
//! record) that it leaves in a database which may decide by itself. So a lease is stored before it
//! is given out, and stays stored until all of its transactions are recorded or can no longer
//! commit. Meanwhile, recovery does not take their prepared branches for orphans. `api` gives out
//! leases and commits under them, and two background tasks find the transactions that no request
//! reports.
//!
//! In a spread cluster only the owner (leader) has leases, and it sends each decision to the node
//! that holds the gid.

mod calls;
mod cuts;
mod ending;
mod findings;
mod lease;
mod lost;
mod marks;
mod recording;
mod stored;
mod taking;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    sync::{Arc, atomic::AtomicU32},
    time::Duration,
};

use handfast_core::{
    id::RunId,
    lease::{LeaseId, LeasedName},
    vote::Refusal,
};
use handfast_log::{Documents, LogError};
use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};

pub(crate) use self::{
    calls::{AskLease, CheckLeased, CheckedWork},
    cuts::DecisionsHeld,
    lease::may_be_leased,
    recording::{LeasedRun, RecordLeased},
    taking::WantedLease,
};
use self::{lease::Lease, stored::StoredLeases};
use super::{
    model::refusal,
    resources::{Resource, Resources},
    role::Role,
    runs::Runs,
};

/// The deadlines that a lease can have, in ms. The node finds a late branch within a second.
pub(crate) const DEADLINES_MS: RangeInclusive<u64> = 4_000..=3_600_000;
/// The deadline of a lease whose request names none, as for an open transaction.
pub(crate) const DEFAULT_DEADLINE_MS: u64 = 60_000;
/// Most time for a question to a resource.
const ASKED_WITHIN: Duration = Duration::from_secs(5);

const DECIDER_MISSING: &str = "a resource that may have decided transactions is not configured, so \
                               they may be missing, or keep their locks; start once with its name";

/// The leases that have not ended.
pub(crate) struct Leases {
    role: Arc<Role>,
    runs: Arc<Runs>,
    resources: Arc<Resources>,
    retention: Duration,
    /// `None` if this coordinator gives out no leases.
    stored: Option<StoredLeases>,
    last_count: AtomicU32,
    table: Mutex<Table>,
    /// The names of the resources of all leases.
    in_use: watch::Sender<BTreeSet<String>>,
    /// The victims of deadlocks that are being aborted.
    giving_way: Mutex<BTreeSet<RunId>>,
    /// Each cut (consistent snapshot) holds this for reading, and a new lease with a deciding
    /// database takes it for writing. So no database begins to decide that the cut has not blocked.
    adding: Arc<tokio::sync::RwLock<()>>,
}

#[derive(Default)]
struct Table {
    by_id: BTreeMap<LeaseId, Arc<Lease>>,
    by_prefix: BTreeMap<String, Arc<Lease>>,
}

impl Leases {
    /// Loads the stored leases. Leases from before a loss of the log's end are left to the
    /// operator, with their branches: the log may lack decisions about them.
    pub(crate) fn open(
        resources: &Arc<Resources>,
        documents: Option<Arc<dyn Documents>>,
        retention: Duration,
    ) -> Result<Self, LogError> {
        let runs = resources.runs();
        let stored = documents.map(StoredLeases::new);
        let found = stored.as_ref().map(StoredLeases::read).transpose()?.unwrap_or_default();
        let (last_count, table, in_use, giving_way, adding) = Default::default();
        let leases = Self {
            role: Arc::clone(runs.role()),
            runs: Arc::clone(runs),
            resources: Arc::clone(resources),
            retention,
            stored,
            last_count,
            table,
            in_use,
            giving_way,
            adding,
        };
        for lease in found.into_iter().map(Lease::new) {
            if !runs.loss().is_before(RunId { epoch: lease.id.epoch, number: 0 }) {
                leases.insert(Arc::new(lease));
            }
        }
        Ok(leases)
    }

    /// Starts to follow the leases' transactions. The resources must have been claimed.
    pub(crate) fn start(self: &Arc<Self>) {
        for lease in self.all() {
            if let Some(resource) = self.missing_decider(&lease) {
                tracing::warn!(resource, gids = lease.gid_prefix, "{DECIDER_MISSING}");
            }
        }
        if self.stored.is_some() {
            self.role.tasks().spawn(marks::keep_reading(Arc::clone(self)));
            self.role.tasks().spawn(ending::keep_ending(Arc::clone(self)));
        }
    }

    /// Whether the lease of this run has not ended.
    pub(crate) fn has(&self, run: RunId) -> bool {
        self.of_run(run).is_some()
    }

    /// The names of the resources of all leases, as they change.
    pub(crate) fn resources_in_use(&self) -> watch::Receiver<BTreeSet<String>> {
        self.in_use.subscribe()
    }

    /// By when a leased run has begun, in ms since 1970. Later runs of a lease have higher ids.
    pub(crate) fn began_at_ms(&self, run: RunId) -> Option<u64> {
        self.of_run(run).map(|(lease, _)| lease.taken_at_ms + lease.usable_ms())
    }

    fn of_run(&self, run: RunId) -> Option<(Arc<Lease>, LeasedName)> {
        let name = LeasedName::of(run)?;
        Some((Arc::clone(self.table.lock().by_id.get(&name.lease)?), name))
    }

    fn of_gid(&self, gid: &str) -> Option<(Arc<Lease>, u16)> {
        let (prefix, number) = lease::split(gid)?;
        Some((Arc::clone(self.table.lock().by_prefix.get(prefix)?), number))
    }

    /// The name of a resource that may have decided under a lease, and is not configured.
    fn missing_decider<'a>(&self, lease: &'a Lease) -> Option<&'a str> {
        let deciders = lease.resources.iter().filter(|one| one.decides);
        deciders.map(|one| &*one.name).find(|name| !self.resources.contains_key(*name))
    }

    /// The resources that can have leases.
    pub(crate) fn databases(&self) -> Vec<Arc<Resource>> {
        self.resources.values().filter(|it| it.participant.leasing().is_some()).cloned().collect()
    }

    fn all(&self) -> Vec<Arc<Lease>> {
        self.table.lock().by_id.values().cloned().collect()
    }

    fn insert(&self, lease: Arc<Lease>) {
        let mut table = self.table.lock();
        self.in_use.send_if_modified(|in_use| {
            let before = in_use.len();
            in_use.extend(lease.resources.iter().map(|one| one.name.clone()));
            in_use.len() > before
        });
        table.by_prefix.insert(lease.gid_prefix.clone(), Arc::clone(&lease));
        table.by_id.insert(lease.id, lease);
    }

    fn remove(&self, ended: &[Arc<Lease>]) {
        let mut table = self.table.lock();
        for lease in ended {
            table.by_id.remove(&lease.id);
            table.by_prefix.remove(&lease.gid_prefix);
        }
        let resources = table.by_id.values().flat_map(|lease| &lease.resources);
        self.in_use.send_replace(resources.map(|one| one.name.clone()).collect());
    }

    /// Asks a resource of a lease, unless it is down. The error says why there is no answer.
    async fn ask<T, E: ToString>(
        &self,
        resource: &str,
        question: impl for<'a> FnOnce(&'a Resource) -> Option<Question<'a, T, E>>,
    ) -> Result<T, String> {
        let gone = || format!("resource `{resource}` is not configured as a database any more");
        let found = self.resources.get(resource).ok_or_else(gone)?;
        found.refuses().await.map_or(Ok(()), Err)?;
        let why = match timeout(ASKED_WITHIN, question(found).ok_or_else(gone)?).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(why)) => why.to_string(),
            Err(_) => format!("no answer within {ASKED_WITHIN:?}"),
        };
        found.start_probe();
        Err(format!("resource `{resource}`: {why}"))
    }

    /// The key of the database lock that a resource's decisions share, and that a cut takes to
    /// block them.
    fn lock_of(&self, resource: &str) -> i64 {
        let hash = lease::digest(&format!("{}/{resource}", self.runs.cluster()));
        i64::from_be_bytes(std::array::from_fn(|at| hash[at])) & i64::MAX
    }
}

type Question<'a, T, E> = handfast_participants::Pending<'a, Result<T, E>>;

/// Why a leased run is aborted at its deadline.
pub(crate) fn too_late() -> Refusal {
    refusal("deadline", "its deadline has passed")
}
