//! [`Locks`], the handle of a node's distributed locks.
//!
//! This file opens and closes their log, sends requests to their state machines, and carries out
//! the machines' effects: responses, timers and the search for deadlocks. Locks have a log of their
//! own, so that many locks do not slow down transactions. The API's requests are in `requests.rs`.

use std::{path::Path, sync::Arc, time::Duration};

use handfast_core::{
    id::{Cluster, RequestId},
    lock::{Answer, Effect, Input, Lock, REMEMBERED_US, Record, Wanted},
};
use handfast_log::LogError;
use handfast_node_base::platform::{
    cluster::ownership::Ownership,
    context::Context,
    partition_host::{Answered, Machines, NotAsked, Partition},
    refusal_after_restore::Hold,
    scope::Scope,
    tasks::Tasks,
};
use handfast_runtime::{Effects, stop_point};
use handfast_storage::{LogName, Part};
use handfast_wire as wire;
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge},
    registry::Registry,
};

use super::{
    transactions::Holders,
    view,
    waits::{Cycle, Waits},
};

/// Most locks that are held or waited for: they are kept in memory.
const LOCKS_MAX: usize = 1_000_000;

/// No lease lasts longer without a renewal: the longest TTL and the longest delay.
const LEASES_LAST: Duration = Duration::from_secs(25 * 60 * 60);

/// The locks. Cheap to clone.
#[derive(Clone)]
pub struct Locks(Arc<Shared>, Scope);

struct Shared {
    context: Context,
    /// Whether the locks run without a node, and so must close the context themselves.
    is_standalone: bool,
    machines: Machines<Lock, Answer>,
    waits: Mutex<Waits>,
    holders: Holders,
    hold: Hold,
    /// Part of every lease's name, so that nobody can make up the name of another's lease.
    secret: u64,
    granted: Counter,
    lost: Counter,
    waiting: Gauge,
}

impl Locks {
    /// Takes the log of the locks, and loads those that are held. Blocks; must run inside tokio.
    ///
    /// # Errors
    /// The log could not be read; nothing has happened.
    pub fn open(context: &Context, retention: Duration) -> Result<Self, LogError> {
        Self::load(context, retention, false)
    }

    /// Runs locks without a node, in their part of a data directory. Must run inside tokio.
    /// `on_broken` is called if the log fails.
    ///
    /// # Errors
    /// The log could not be opened; nothing has happened.
    pub fn start(
        data_dir: &Path,
        cluster: &Cluster,
        retention: Duration,
        on_broken: impl FnOnce(LogError) + Send + 'static,
    ) -> Result<Self, LogError> {
        let parts = [Part::Log(LogName::Locks)];
        Self::load(&Context::standalone(data_dir, cluster, &parts, on_broken)?, retention, true)
    }

    fn load(context: &Context, retention: Duration, is_standalone: bool) -> Result<Self, LogError> {
        let log = context.storage.take_log(LogName::Locks)?;
        let hold = Hold::of(&*context.storage, LogName::Locks, &*log, LEASES_LAST)?;
        let hold = if is_standalone { hold.without_operator() } else { hold };
        let (machines, recovered) =
            Machines::<Lock, _>::open(log, context, Record::at, |live, now| {
                // Without a timer, the next step looks at all leases.
                (live.now, live.ends, live.timers) = (now, Default::default(), Vec::new());
            })?;
        let partition = &recovered.partition;
        let shared = Shared {
            context: context.clone(),
            is_standalone,
            machines: machines.clone(),
            waits: Mutex::default(),
            holders: Holders::of(partition.machines().map(|(lock, saved, _)| (lock, saved))),
            hold,
            secret: partition.log_ref().id(),
            granted: Counter::default(),
            lost: Counter::default(),
            waiting: Gauge::default(),
        };
        let locks = Self(Arc::new(shared), Scope::ALL);
        // A lock's records are kept at least as long as a repeated request must be recognised.
        // Tokens rise all the same when a lock is forgotten, since the clock never goes back.
        let retention = retention.max(Duration::from_micros(REMEMBERED_US));
        let for_effects = locks.clone();
        let on_effects = move |partition: &mut _, effects| for_effects.dispatch(partition, effects);
        machines.start(recovered, retention, on_effects, Input::request);
        Ok(locks)
    }

    /// Finishes what was asked for, answers those who still wait for a lock, and closes the log.
    /// Leases go on after the next start.
    pub async fn stop(&self) {
        self.machines().stop().await;
        if self.0.is_standalone {
            self.0.context.close().await;
        }
    }

    /// The locks that are in a token's scope.
    pub fn within(&self, scope: &Scope) -> Self {
        Self(Arc::clone(&self.0), scope.clone())
    }

    pub(super) fn scope(&self) -> &Scope {
        &self.1
    }

    pub(super) fn ownership(&self) -> &Ownership {
        &self.0.context.ownership
    }

    pub(super) fn tasks(&self) -> &Tasks {
        &self.0.context.tasks
    }

    pub(super) fn machines(&self) -> &Machines<Lock, Answer> {
        &self.0.machines
    }

    pub(super) fn secret(&self) -> u64 {
        self.0.secret
    }

    /// Whether requests are refused because the locks' log has lost records.
    pub fn hold(&self) -> &Hold {
        &self.0.hold
    }

    pub(super) fn holders(&self) -> &Holders {
        &self.0.holders
    }

    /// Asks for a lock. If the returned future is dropped, the request keeps its place in the queue
    /// for a while, but is not granted the lock.
    pub(super) async fn ask_for(
        &self,
        lock: &Arc<str>,
        wanted: Wanted,
        wait_ms: u64,
    ) -> Answered<Answer> {
        self.machines().check_room(LOCKS_MAX).await?;
        let waiter = wanted.request.clone();
        let input = |request, now| Input::Acquire { request, now, wanted, wait_ms };
        let gone = |request, now| Input::Gone { request, now, waiter };
        self.machines().ask_or_leave(lock, input, gone).await
    }

    /// As [`Locks::ask_for`], but it also waits while the store is down. A lease without a TTL
    /// would never end if nobody heard that it was granted.
    pub(super) async fn ask_until_answered(
        &self,
        lock: &Arc<str>,
        wanted: Wanted,
        wait_ms: u64,
    ) -> Answered<Answer> {
        self.machines().check_room(LOCKS_MAX).await?;
        let input = |request, now| Input::Acquire { request, now, wanted, wait_ms };
        self.machines().send(lock, input)?.await.ok_or(NotAsked::Unknown)?
    }

    /// Releases a lease without waiting for the answer.
    pub(super) fn release_later(&self, lock: &Arc<str>, token: u64) {
        // No caller waits under this request id.
        let request = RequestId(0);
        let now = self.machines().now();
        self.machines().tell(lock, Input::Release { request, now, token });
    }

    /// Who holds a lock, for a request that did not get it.
    pub async fn held(&self, lock: &Arc<str>, place: usize) -> Result<wire::LockHeld, NotAsked> {
        let name = Arc::clone(lock);
        let now = self.machines().now();
        let held = self.machines().visit(move |partition| view::held(partition, &name, place, now));
        Ok(held.await?)
    }

    /// Adds the feature's metrics.
    pub fn register(&self, metrics: &mut Registry) {
        let Shared { granted, lost, waiting, .. } = &*self.0;
        metrics.register("locks_granted", "Answers that granted a lock", granted.clone());
        let help = "Leases that were not renewed in time";
        metrics.register("leases_lost", help, lost.clone());
        metrics.register("lock_requests_waiting", "Requests that wait for a lock", waiting.clone());
    }

    pub(super) fn waiting(&self) -> MutexGuard<'_, Waits> {
        self.0.waits.lock()
    }

    /// Carries out the effects of a turn. Runs on the partition's thread.
    fn dispatch(&self, partition: &mut Partition<Lock>, effects: Effects<Lock>) {
        for (lock, effect) in effects {
            match effect {
                Effect::Reply { request, answer } => {
                    stop_point::reach("before_lock_reply");
                    if matches!(answer, Answer::Granted { .. }) {
                        self.0.granted.inc();
                    }
                    self.machines().answer(request, Ok(answer));
                }
                Effect::Arm { timer, after_ms } => drop(self.machines().arm(after_ms, lock, timer)),
                Effect::TellTime => self.machines().tell(&lock, Input::Time(self.machines().now())),
                Effect::Waits(wanted) => {
                    self.0.waiting.inc();
                    let holders = |lock: &str| Some(&partition.machine(lock)?.0.leases);
                    for Cycle { lock, waiter, text } in self.waiting().add(&lock, &wanted, holders)
                    {
                        tracing::warn!(
                            cycle = text,
                            "a deadlock of locks; the youngest request is refused"
                        );
                        let now = self.machines().now();
                        self.machines().tell(&lock, Input::GiveWay { now, waiter, cycle: text });
                    }
                }
                Effect::Left(wanted) => {
                    self.0.waiting.dec();
                    self.waiting().remove(&lock, &wanted);
                }
                Effect::Lost(wanted) => {
                    self.0.lost.inc();
                    let owner = &*wanted.owner;
                    tracing::info!(lock = &*lock, owner, "a lease was not renewed in time");
                }
            }
        }
    }
}
