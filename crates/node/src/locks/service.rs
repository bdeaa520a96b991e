//! The locks of a node: their partition, their callers, and who waits for whom.
//!
//! Locks have a log of their own, in the directory `locks`, so that many locks do not slow down
//! transactions.

use std::{
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use handfast_wire as wire;
use handfast_core::{
    id::{Cluster, RequestId},
    lock::{Answer, Effect, Input, Lock, REMEMBERED_US, Record, Wanted},
};
use handfast_log::LogError;
use handfast_runtime::Effects;
use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge},
    registry::Registry,
};

use super::{
    checks::LeaseId,
    transactions::Holders,
    view,
    waits::{Cycle, Waits},
};
use crate::{
    Partition,
    machines::{Answered, Machines, NotAsked},
    stop_point,
};

/// The directory of the log within the node's data directory.
const DIR: &str = "locks";
/// Most locks that are held or waited for: they are kept in memory.
const LOCKS_MAX: usize = 1_000_000;

/// The locks. Cheap to clone.
#[derive(Clone)]
pub struct Locks(Arc<Shared>);

pub(super) struct Shared {
    machines: Machines<Lock, Answer>,
    waits: Mutex<Waits>,
    holders: Holders,
    /// Part of every lease's name, so that nobody can make up the name of another's lease.
    secret: u64,
    granted: Counter,
    lost: Counter,
    waiting: Gauge,
}

impl Locks {
    /// Opens the log in the node's data directory, and loads the locks that are held. Must run
    /// inside tokio.
    ///
    /// # Errors
    /// The log could not be opened; nothing has happened.
    pub fn start(
        data_dir: &Path,
        cluster: &Cluster,
        retention: Duration,
        on_broken: impl FnOnce(LogError) + Send + 'static,
    ) -> Result<Self, LogError> {
        let (machines, recovered) = Machines::open(&data_dir.join(DIR), cluster, Record::at)?;
        let partition = &recovered.0;
        let locks = Self(Arc::new(Shared {
            machines: machines.clone(),
            waits: Mutex::default(),
            holders: Holders::of(partition.machines().map(|(lock, saved, _)| (lock, saved))),
            secret: partition.log_ref().id(),
            granted: Counter::default(),
            lost: Counter::default(),
            waiting: Gauge::default(),
        }));
        // As long as a request must be recognised. Tokens rise all the same when a lock is
        // forgotten, since the clock never goes back.
        let retention = retention.max(Duration::from_micros(REMEMBERED_US));
        let for_effects = locks.clone();
        let on_effects = move |partition: &mut _, effects| for_effects.dispatch(partition, effects);
        machines.start(recovered, retention, on_effects, Input::request, on_broken);
        Ok(locks)
    }

    /// Finishes what was asked for, answers those who still wait for a lock, and closes the log.
    /// Leases go on after the next start.
    pub async fn stop(&self) {
        self.machines().stop().await;
    }

    fn machines(&self) -> &Machines<Lock, Answer> {
        &self.0.machines
    }

    pub(super) fn secret(&self) -> u64 {
        self.0.secret
    }

    pub(super) fn holders(&self) -> &Holders {
        &self.0.holders
    }

    /// Asks for a lock. If the returned future is dropped, the request keeps its place in the queue
    /// for a while, but is not granted the lock.
    pub(crate) async fn acquire(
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

    pub(super) async fn renew(
        &self,
        LeaseId { token, lock }: &LeaseId,
        ttl_ms: Option<u64>,
    ) -> Answered<Answer> {
        let token = *token;
        let input = |request, now| Input::Renew { request, now, token, ttl_ms };
        self.machines().ask(lock, input).await
    }

    /// Renews several leases in one turn; one result for each, in the same order.
    pub(super) async fn renew_all(
        &self,
        leases: &[LeaseId],
        ttl_ms: Option<u64>,
    ) -> Vec<Answered<Answer>> {
        let sent = leases.iter().map(|LeaseId { token, lock }| {
            let token = *token;
            self.machines().send(lock, |request, now| Input::Renew { request, now, token, ttl_ms })
        });
        let mut answers = Vec::with_capacity(leases.len());
        for waiting in sent.collect::<Vec<_>>() {
            answers.push(match waiting {
                Ok(waiting) => waiting.await.unwrap_or(Err(NotAsked::Unknown)),
                Err(not_taken) => Err(not_taken.into()),
            });
        }
        answers
    }

    pub(super) async fn release(&self, LeaseId { token, lock }: &LeaseId) -> Answered<Answer> {
        let token = *token;
        self.machines().ask(lock, |request, now| Input::Release { request, now, token }).await
    }

    /// Releases a lease without waiting for the answer.
    pub(super) fn release_later(&self, lock: &Arc<str>, token: u64) {
        // No caller has this request.
        let (request, now) = (RequestId(0), self.machines().now());
        self.machines().tell(lock, Input::Release { request, now, token });
    }

    pub(super) async fn take_away(
        &self,
        lock: &Arc<str>,
        only: Option<u64>,
        reason: &str,
        by: &str,
    ) -> Answered<Answer> {
        let (why, who) = (reason.into(), by.into());
        let input = |request, now| Input::TakeAway { request, now, only, reason: why, by: who };
        let answer = self.machines().ask(lock, input).await?;
        if let Answer::TakenAway { tokens } = &answer {
            tracing::warn!(lock = &**lock, ?tokens, reason, by, "an operator took a lock away");
            self.holders().forget(lock, tokens);
        }
        Ok(answer)
    }

    /// The current state of one lock.
    pub(super) async fn show(&self, lock: &Arc<str>) -> Result<wire::Lock, NotAsked> {
        let (name, now) = (Arc::clone(lock), self.machines().now());
        let found = self.machines().visit(move |partition| partition.look(&name)).await?;
        let (saved, live) = found.map_err(|_| NotAsked::Damaged)?.unwrap_or_default();
        Ok(view::shown(lock, &saved, &live, now))
    }

    /// Who holds a lock, for a request that did not get it.
    pub(super) async fn held(
        &self,
        lock: &Arc<str>,
        place: usize,
    ) -> Result<wire::LockHeld, NotAsked> {
        let (name, now) = (Arc::clone(lock), self.machines().now());
        let held = self.machines().visit(move |partition| view::held(partition, &name, place, now));
        Ok(held.await?)
    }

    /// A page of locks that are held.
    pub(super) async fn list(&self, filter: wire::LockFilter) -> Result<wire::LockPage, NotAsked> {
        let now = self.machines().now();
        Ok(self.machines().visit(move |partition| view::page(partition, &filter, now)).await?)
    }

    /// Who waits for whom.
    pub(super) async fn waits(&self) -> Result<wire::LockWaits, NotAsked> {
        let (locks, now) = (self.clone(), self.machines().now());
        let waits = self
            .machines()
            .visit(move |partition| view::waits(partition, locks.waiting().locks(), now));
        Ok(waits.await?)
    }

    /// Adds the feature's metrics.
    pub(crate) fn register(&self, metrics: &mut Registry) {
        let Shared { granted, lost, waiting, .. } = &*self.0;
        metrics.register("locks_granted", "Answers that granted a lock", granted.clone());
        let help = "Leases that were not renewed in time";
        metrics.register("leases_lost", help, lost.clone());
        metrics.register("lock_requests_waiting", "Requests that wait for a lock", waiting.clone());
    }

    fn waiting(&self) -> MutexGuard<'_, Waits> {
        self.0.waits.lock().unwrap_or_else(PoisonError::into_inner)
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
                        tracing::warn!(cycle = text, "a deadlock of locks; its youngest gives way");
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
