//! Leases of names, under which applications begin sessions without a request.
//!
//! A lease is stored before it is given out, and until all of its transactions are recorded or can
//! no longer commit. Meanwhile no search takes their branches for orphans. Only the owner of a
//! spread cluster has leases; it brings what it finds to the holder of each gid.

mod calls;
mod cuts;
mod ending;
mod findings;
mod lease;
mod lost;
mod marks;
mod recording;
mod stored;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use handfast_core::{
    id::RunId,
    lease::{LeaseId, LeasedName, NUMBERS, letter},
    vote::Refusal,
};
use handfast_log::{Documents, LogError};
use handfast_participants::leasing::{LeaseTerms, Templates, Unguarded};
use handfast_wire as wire;
use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};

pub(crate) use self::{
    calls::{AskLease, CheckLeased, CheckedWork},
    cuts::DecisionsHeld,
    lease::may_be_leased,
    recording::{LeasedRun, RecordLeased},
};
use self::{
    lease::{Lease, LeasedResource, StoredLease},
    stored::StoredLeases,
};
use super::{
    model::{Rejected, refusal, view},
    resources::{Resource, Resources},
    role::Role,
    runs::Runs,
};
use crate::problem::{Problem, codes};

/// The deadlines that a lease can have, in ms. The node finds a late branch within a second.
pub(crate) const DEADLINES_MS: RangeInclusive<u64> = 4_000..=3_600_000;
/// Most leases at once. An application has one for each ten seconds of its deadline.
const LEASES_MAX: usize = 4_096;
/// Most time for a resource to make its statements. Without them, its sessions need requests.
const MADE_WITHIN: Duration = Duration::from_millis(750);
/// Most time for any other question to a resource.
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
    /// Each cut shares it, so that no database begins to decide that the cut does not hold.
    adding: Arc<tokio::sync::RwLock<()>>,
}

#[derive(Default)]
struct Table {
    by_id: BTreeMap<LeaseId, Arc<Lease>>,
    by_prefix: BTreeMap<String, Arc<Lease>>,
}

/// A checked request for a lease.
pub(crate) struct WantedLease {
    pub(crate) resources: Vec<Arc<Resource>>,
    pub(crate) deadline_ms: u64,
    /// What the gids must begin with.
    pub(crate) scope_prefix: String,
}

impl Leases {
    /// Loads the stored leases. Those from before a loss are left to the operator, with their
    /// branches: the log may lack decisions about them.
    pub(crate) fn open(
        resources: &Arc<Resources>,
        documents: Option<Arc<dyn Documents>>,
        retention: Duration,
    ) -> Result<Self, LogError> {
        let (runs, stored) = (resources.runs(), documents.map(StoredLeases::new));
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

    /// Makes and stores a lease for those of the resources that can have one.
    pub(crate) async fn take(
        self: &Arc<Self>,
        wanted: WantedLease,
    ) -> Result<wire::SessionLease, Problem> {
        self.check_room(wanted.deadline_ms)?;
        let count = self.last_count.fetch_add(1, Ordering::Relaxed);
        let id = LeaseId { epoch: self.runs.table().epoch, count };
        let (gid_prefix, secret) = lease::new_prefix_and_secret(&wanted.scope_prefix);
        let made = wanted.resources.iter().map(|one| self.templates(one, id, &gid_prefix));
        let (mut resources, mut sessions, mut refusals) = (Vec::new(), BTreeMap::new(), Vec::new());
        for (resource, made) in wanted.resources.iter().zip(join_all(made).await) {
            let name = resource.name.clone();
            match made {
                Ok(Templates {
                    id,
                    sql,
                    decide,
                    quick_begin,
                    unguarded,
                    proof,
                    database,
                    clock_ms,
                }) => {
                    let mut template = wire::SessionTemplate::default();
                    template.letter = letter(u8::try_from(resources.len()).unwrap_or(0)).into();
                    let decides = !decide.is_empty();
                    (template.session, template.decide) = (view::session(id, sql), decide);
                    template.quick_begin = quick_begin;
                    template.unguarded = unguarded.map(unguarded_session);
                    sessions.insert(name.clone(), template);
                    resources.push(LeasedResource { name, proof, database, clock_ms, decides });
                }
                Err(why) => refusals.push(format!("`{name}`: {why}")),
            }
        }
        if resources.is_empty() {
            return Err(no_lease(refusals.join("; ")));
        }
        let lease = Arc::new(Lease::new(StoredLease {
            id,
            gid_prefix: gid_prefix.clone(),
            secret_hash: lease::hash(&secret),
            taken_at_ms: self.role.time_of_day_ms(),
            deadline_ms: wanted.deadline_ms,
            resources,
        }));
        let mut taken = wire::SessionLease::default();
        (taken.gid_prefix, taken.secret, taken.sessions) = (gid_prefix, secret, sessions);
        (taken.first_number, taken.last_number) = NUMBERS.into_inner();
        (taken.usable_ms, taken.deadline_ms) = (lease.usable_ms(), lease.deadline_ms);
        let after_cuts = if lease.has_decider() { Some(self.adding.write().await) } else { None };
        self.insert(lease);
        drop(after_cuts);
        self.store().await.map(|()| taken)
    }

    fn check_room(&self, deadline_ms: u64) -> Result<(), Problem> {
        let why = if self.stored.is_none() {
            "this node has no storage for leases"
        } else if self.role.is_stopping() {
            return Err(Rejected::Stopping.into());
        } else if self.runs.loss().is_on_hold() {
            "the node is on hold"
        } else if self.retention < Duration::from_millis(deadline_ms) * 2 {
            "`retention_ms` is less than twice the deadline"
        } else if self.table.lock().by_id.len() >= LEASES_MAX {
            return Err(no_lease(format!("the node has {LEASES_MAX} leases, which is its limit")));
        } else {
            return Ok(());
        };
        Err(no_lease(why.into()))
    }

    async fn templates(
        &self,
        resource: &Arc<Resource>,
        lease: LeaseId,
        gid_prefix: &str,
    ) -> Result<Templates, String> {
        let leasing = resource.participant.leasing().ok_or("it takes no sessions")?;
        let lock = resource.may_decide.then(|| self.lock_of(&resource.name));
        let made = async {
            resource.refuses().await.map_or(Ok(()), Err)?;
            let terms = LeaseTerms { lease, gid_prefix: gid_prefix.into(), lock };
            leasing.templates(terms).await.map_err(|why| why.message)
        };
        timeout(MADE_WITHIN, made).await.map_err(|_| format!("no answer within {MADE_WITHIN:?}"))?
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
    fn databases(&self) -> Vec<Arc<Resource>> {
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

    /// The lock that the decisions of a resource share, and that a cut takes.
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

fn no_lease(detail: String) -> Problem {
    Problem::new(&codes::NO_SESSION_LEASE, detail)
}

fn unguarded_session(made: Unguarded) -> wire::UnguardedSession {
    let statement = |text_and_params: (String, Vec<String>)| {
        let mut sent = wire::BoundStatement::default();
        (sent.text, sent.params) = text_and_params;
        sent
    };
    let mut bound = wire::BoundSession::default();
    [bound.begin, bound.prepare, bound.decide] =
        made.bound.map(|list| Vec::from_iter(list.into_iter().map(statement)));
    let mut sent = wire::UnguardedSession::default();
    (sent.begin, sent.guard, sent.bound) = (made.begin, made.guard, Some(bound));
    (sent.prepare, sent.decide) = (made.prepare, made.decide);
    sent
}
