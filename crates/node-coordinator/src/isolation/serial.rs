//! Makes transactions serializable across databases, by strict two-phase locking with one lock for
//! each database. Without it, two databases could each order the same two transactions differently.
//! The part `execution` asks here before a branch prepares, and `api` before it adds a session.
//!
//! A run asks for all its locks when its first branch is to prepare, and no branch starts before it
//! has them. It takes its ticket in [the admission queue](admission) only then: with a ticket, it
//! could keep the holder of a lock waiting while it waits for that lock. A session asks for its
//! lock before it is recorded. `table` says when locks are released.
//!
//! A branch takes the lock in shared mode if its statements are *keyed*: their row locks cover all
//! that they read. But row locks cover only statements that succeed. So the refusal of a shared
//! holder counts only if it is repeated when all earlier commits are visible.

mod metrics;
pub(super) mod table;

use std::{sync::Arc, time::Instant};

use futures_util::future::join_all;
use handfast_core::{
    id::RunId,
    plan::CallContext,
    resource_locks::Mode,
    transaction::Voting,
    vote::Refusal,
    work::{Sql, Work},
};
use handfast_node_base::problem::codes;
use tokio::{sync::OnceCell, time::timeout};

use self::table::{LockName, LockWaitError};
use super::{
    Isolation,
    admission::{QueueTurn, RunNeeds, longest_wait},
};
use crate::{
    model::{Begin, Present, Rejected, refusal},
    resources::Resource,
};

/// What a branch waits for before it prepares.
pub(crate) enum PrepareWait {
    Turn(QueueTurn),
    /// The locks of its run, and then the run's turn.
    Locks(Arc<LockRequest>),
}

/// The request of a run for its locks. Its branches share it, also those of later runs.
pub(crate) struct LockRequest {
    gid: Arc<str>,
    /// The statements of each branch at a database.
    branches: Vec<(LockName, Arc<Resource>, Sql)>,
    /// What the run will ask the admission queue for; `None` if it takes no ticket.
    ticket: Option<RunNeeds>,
    deadline: Instant,
    /// The result of the wait: the locks that the run got, one for each branch.
    answer: OnceCell<Result<Vec<(LockName, Mode)>, LockWaitError>>,
}

/// A lock that a run holds in shared mode.
pub(crate) struct SharedLock {
    name: LockName,
    /// Until when the run may wait for other holders.
    deadline: Instant,
}

impl PrepareWait {
    /// The run's request for locks, if it makes one.
    pub(crate) fn asking(&self) -> Option<Arc<LockRequest>> {
        match self {
            Self::Turn(_) => None,
            Self::Locks(asking) => Some(Arc::clone(asking)),
        }
    }
}

impl Isolation {
    /// Whether a new transaction has a branch that waits for a lock before it prepares.
    pub(crate) fn needs_locks(&self, begin: &Begin) -> bool {
        let mut sql = begin.branches.iter().filter(|one| matches!(one.planned.work, Work::Sql(_)));
        begin.is_serializable() && sql.any(|one| self.serial.name(&one.resource).is_some())
    }

    /// What a branch must wait for before it prepares; `None` if nothing.
    pub(crate) fn start<'a>(
        &self,
        (gid, run): (&Arc<str>, RunId),
        (context, timeout_ms): (Option<&CallContext>, u64),
        voting: impl Fn() -> Option<&'a Voting>,
    ) -> Option<PrepareWait> {
        let is_serializable = match context {
            Some(context) => context.plan.terms.serializable,
            None => self.runs.table().is_serializable(run),
        };
        // Without `voting` the run is aborted already.
        let asking = is_serializable.then(&voting).flatten().and_then(|voting| {
            self.serial.asking(gid, run, || self.asking(gid, voting, timeout_ms))
        });
        match asking {
            Some(asking) if asking.ticket.is_some() => Some(PrepareWait::Locks(asking)),
            // The run has a session. So it gets no ticket, but may be refused for having too many
            // branches.
            Some(asking) => Some(
                self.turn(gid, run, voting).map_or(PrepareWait::Locks(asking), PrepareWait::Turn),
            ),
            None => self.turn(gid, run, voting).map(PrepareWait::Turn),
        }
    }

    /// Builds a run's request for locks; `None` if it needs no lock besides those of its sessions.
    fn asking(&self, gid: &Arc<str>, voting: &Voting, timeout_ms: u64) -> Option<LockRequest> {
        let branches = voting.works().filter_map(|(resource, work)| match work {
            Work::Sql(sql) if !work.is_session() => {
                let name = Arc::clone(self.serial.name(resource)?);
                Some((name, Arc::clone(self.resources.get(resource)?), sql.clone()))
            }
            _ => None,
        });
        let branches = Some(branches.collect::<Vec<_>>()).filter(|all| !all.is_empty())?;
        let has_session = voting.works().any(|(_, work)| work.is_session());
        Some(LockRequest {
            gid: Arc::clone(gid),
            branches,
            ticket: (!has_session).then(|| self.needs_of_run(voting)),
            deadline: Instant::now() + longest_wait(timeout_ms),
            answer: OnceCell::new(),
        })
    }

    /// Waits until a branch may prepare. Returns false if its run was aborted before.
    pub(crate) async fn may_prepare(
        self: &Arc<Self>,
        run: RunId,
        start: PrepareWait,
    ) -> Result<bool, Refusal> {
        let asking = match start {
            PrepareWait::Turn(turn) => return self.admission.wait(turn).await,
            PrepareWait::Locks(asking) => asking,
        };
        // Boxed, because every branch holds this future, and few come here.
        match Box::pin(asking.answer.get_or_init(|| self.lock(&asking))).await {
            Ok(_) => {}
            Err(LockWaitError::Decided) => return Ok(false),
            Err(LockWaitError::Refused(why)) => return Err(why.clone()),
        }
        let LockRequest { gid, ticket, deadline, .. } = &*asking;
        let enter = || self.admission.enter_run((gid, run), ticket.as_ref()?, *deadline);
        // After the decision, nothing would give the ticket back in time.
        match self.serial.unless_decided(gid, enter) {
            Some(Some(turn)) => self.admission.wait(turn).await,
            Some(None) => Ok(true),
            None => Ok(false),
        }
    }

    /// The lock that a run has got for a resource, unless it is exclusive.
    pub(crate) fn shared_lock(&self, asking: &LockRequest, resource: &str) -> Option<SharedLock> {
        let name = self.serial.name(resource)?;
        let held = asking.answer.get()?.as_ref().ok()?;
        let mode = held.iter().filter(|(held, _)| held == name).map(|(_, mode)| *mode).max()?;
        (mode == Mode::Shared).then(|| SharedLock { name: name.clone(), deadline: asking.deadline })
    }

    /// Waits until the database of a lock shows the commits that its holders have decided by now.
    /// These wait for no lock, so this closes no cycle.
    pub(crate) async fn wait_for_commits(&self, lock: &SharedLock) -> Result<(), Refusal> {
        self.serial.wait_for_commits(&lock.name, lock.deadline).await
    }

    /// Takes the locks of a run.
    async fn lock(
        self: &Arc<Self>,
        asking: &LockRequest,
    ) -> Result<Vec<(LockName, Mode)>, LockWaitError> {
        // Statements count as not keyed if their database does not tell in this time.
        let within = asking.deadline.saturating_duration_since(Instant::now()) / 2;
        let mut wanted = Vec::new();
        for (name, resource, sql) in &asking.branches {
            wanted.push(async move {
                // The resource is down. The run's wait would be in vain, and would delay the runs
                // behind it at its other databases.
                if let Some(fault) = resource.refuses().await {
                    let why = format!("`{}`: {fault}", resource.name);
                    return Err(LockWaitError::Refused(refusal(codes::RESOURCE_DOWN.name, &why)));
                }
                let is_keyed = timeout(within, resource.participant.is_keyed(sql)).await;
                let mode = if is_keyed == Ok(true) { Mode::Shared } else { Mode::Exclusive };
                Ok((Arc::clone(name), mode))
            });
        }
        let wanted: Vec<_> = join_all(wanted).await.into_iter().collect::<Result<_, _>>()?;
        self.hold(&asking.gid, &wanted, asking.deadline).await.map(|()| wanted)
    }

    /// Waits until a transaction holds these locks.
    async fn hold(
        &self,
        gid: &Arc<str>,
        wanted: &[(LockName, Mode)],
        deadline: Instant,
    ) -> Result<(), LockWaitError> {
        match self.serial.owner() {
            Some(members) => self.serial.hold_at_owner(members, (gid, wanted), deadline).await,
            None => self.serial.hold(gid, wanted, deadline).await,
        }
    }

    /// Takes the lock for a session that is about to be added, if its transaction needs one.
    /// Returns the refusal if the lock was not granted.
    pub(crate) async fn lock_for_session(
        self: &Arc<Self>,
        Present { gid, plan, .. }: &Present,
        resource: &str,
    ) -> Result<Option<Refusal>, Rejected> {
        let is_needed = plan.terms.serializable && plan.terms.open;
        let name = self.serial.name(resource).filter(|_| is_needed);
        let Some(name) = name else { return Ok(None) };
        let isolation = Arc::clone(self);
        let gid = Arc::<str>::from(gid.as_str());
        let joining = Arc::clone(&gid);
        // On the partition's thread, so that no decision comes between the look and the entry.
        let joined = self.runs.ask_unless_store_is_down(move |partition| {
            let known = partition.look(&joining)?.and_then(|(saved, _)| saved.known);
            let open = known.filter(|known| known.decision.is_none() && !known.sealed);
            open.iter().for_each(|known| isolation.serial.join(&joining, known.run));
            Ok::<_, Rejected>(open.is_some())
        });
        if !joined.await?? {
            // The machine takes no new branch.
            return Ok(None);
        }
        let deadline = Instant::now() + longest_wait(plan.terms.timeout_ms);
        let wanted = [(Arc::clone(name), Mode::Exclusive)];
        let held = self.hold(&gid, &wanted, deadline);
        match self.role.ownership().unless_stopping(held).await.ok_or(Rejected::Stopping)? {
            Ok(()) | Err(LockWaitError::Decided) => Ok(None),
            Err(LockWaitError::Refused(why)) => Ok(Some(why)),
        }
    }
}
