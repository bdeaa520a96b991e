//! The API of locks, which the server's routes call.
//!
//! Applications acquire, renew and release leases; operators show and list locks, and take them
//! away. Each method checks the token's scope and that this node may act, and validates the
//! request, before it asks the lock's state machine.

use handfast_core::lock::{Answer, End, Input};
use handfast_node_base::{
    platform::{
        context::Permit, operator_commands::needed_reason, partition_host::NotAsked,
        refusal_after_restore, scope::Hide as _,
    },
    problem::{Problem, codes},
};
use handfast_wire as wire;

use super::{
    checks::{self, LeaseId},
    scope,
    service::Locks,
    transactions::Refused,
    view,
};

/// Most leases that one request renews.
const RENEWED_MAX: usize = 1_000;

impl Locks {
    /// Acquires a lock, and waits for it if others hold it. If the returned future is dropped, the
    /// request keeps its place in the queue for a while, but is not granted the lock.
    ///
    /// # Errors
    /// The caller does not hold the lock. After `not_written`, the same `request` finds out whether
    /// it was granted.
    pub async fn acquire(
        &self,
        name: &str,
        wanted: wire::AcquireLock,
        permit: &dyn Permit,
    ) -> Result<wire::Lease, Problem> {
        self.scope().check_name("name", name)?;
        self.ownership().check().await?;
        let name = checks::name(name)?;
        let (wanted, wait_ms) = checks::acquire(wanted)?;
        self.check_hold()?;
        if wait_ms > 0 {
            // A long wait must not keep other requests from being served.
            permit.wait()?;
        }
        let answer = self.ask_for(&name, wanted, wait_ms).await?;
        // Another node of the cluster may have begun to work in the meantime.
        if let Err(not_alone) = self.ownership().check_not_fenced().await {
            if let Answer::Granted { token, .. } = answer {
                self.release_later(&name, token);
            }
            return Err(not_alone);
        }
        match answer {
            Answer::Granted { token, left_ms, waited_ms } => Ok(wire::Lease {
                lock: name.as_ref().into(),
                lease: LeaseId { token, lock: name }.text(self.secret()),
                token,
                ttl_ms: left_ms.unwrap_or_default(),
                waited_ms,
            }),
            Answer::Held { place } => {
                Err(self.refused(Refused::Held(self.held(&name, place).await?)))
            }
            Answer::Deadlock { cycle } => Err(self.refused(Refused::Deadlock(cycle))),
            Answer::OtherRequest => {
                let detail = "the same `request` was sent before with another `owner` or `mode`";
                Err(Problem::new(&codes::REQUEST_REUSED, detail))
            }
            other => Err(not_held(&name, other)),
        }
    }

    /// A refusal without the names that are outside the scope.
    fn refused(&self, why: Refused) -> Problem {
        let mut problem = Problem::from(why);
        problem.hide(self.scope());
        problem
    }

    /// Refuses to grant locks after a restore or data loss, since the lost records may have granted
    /// them to others.
    pub fn check_hold(&self) -> Result<(), Problem> {
        match self.hold().is_on() {
            true => Err(on_hold()),
            false => Ok(()),
        }
    }

    /// Checks the lock that a lease names, whether the lease is real or not.
    fn check_lease(&self, field: &str, lease: &str) -> Result<(), Problem> {
        let claimed = self.scope().prefixes().and_then(|_| LeaseId::claimed(lease));
        claimed.map_or(Ok(()), |id| self.scope().check_name(field, &id.lock))
    }

    /// Renews a lease.
    ///
    /// # Errors
    /// It has ended, or is not known to be renewed.
    pub async fn renew(
        &self,
        lease: &str,
        wire::RenewLease { ttl_ms }: wire::RenewLease,
    ) -> Result<wire::Lease, Problem> {
        self.check_lease("lease", lease)?;
        self.ownership().check().await?;
        let LeaseId { token, lock } = LeaseId::parse(lease, self.secret())?;
        let ttl_ms = checks::ttl(ttl_ms)?;
        let input = |request, now| Input::Renew { request, now, token, ttl_ms };
        match self.machines().ask(&lock, input).await? {
            Answer::Renewed { left_ms: ttl_ms } => {
                let lease = lease.into();
                let lock = lock.as_ref().into();
                Ok(wire::Lease { lease, lock, token, ttl_ms, waited_ms: 0 })
            }
            other => Err(not_held(&lock, other)),
        }
    }

    /// Renews several leases in one turn, and says what became of each.
    ///
    /// # Errors
    /// The request is wrong, or it is not known of some lease whether it was renewed.
    pub async fn renew_many(
        &self,
        wire::RenewLeases { leases, ttl_ms }: wire::RenewLeases,
    ) -> Result<wire::RenewedLeases, Problem> {
        self.ownership().check().await?;
        if leases.len() > RENEWED_MAX {
            let count = leases.len();
            let detail = format!("`leases` has {count} entries; the limit is {RENEWED_MAX}");
            return Err(Problem::new(&codes::WRONG_SHAPE, detail).cure("Send several requests."));
        }
        leases.iter().try_for_each(|lease| self.check_lease("leases", lease))?;
        let ttl_ms = checks::ttl(ttl_ms)?;
        let mut done = wire::RenewedLeases::default();
        let mut sent = Vec::new();
        for lease in leases {
            match LeaseId::parse(&lease, self.secret()) {
                Ok(LeaseId { token, lock }) => {
                    let input = |request, now| Input::Renew { request, now, token, ttl_ms };
                    sent.push((lease, self.machines().send(&lock, input)));
                }
                // The lease is from a lost log, or from another node. The other leases must be
                // renewed anyway.
                Err(_) => drop(done.lost.insert(lease, "unknown".into())),
            }
        }
        for (lease, waiting) in sent {
            let why =
                match self.machines().answered(waiting?).await.unwrap_or(Err(NotAsked::Unknown)) {
                    Ok(Answer::Renewed { left_ms }) => {
                        done.renewed.insert(lease, left_ms);
                        continue;
                    }
                    Ok(Answer::Ended { end: End::Released }) => "released",
                    Ok(Answer::Ended { end: End::Lost }) => "lost",
                    Ok(Answer::Ended { end: End::TakenAway }) => "taken_away",
                    Ok(Answer::Ended { end: End::Forgotten }) => "forgotten",
                    Ok(_) => "unknown",
                    Err(NotAsked::Damaged) => "damaged",
                    Err(not_asked) => return Err(not_asked.into()),
                };
            done.lost.insert(lease, why.into());
        }
        Ok(done)
    }

    /// Releases a lease. To release it again does no harm.
    ///
    /// # Errors
    /// It was lost before, or is not known to be released.
    pub async fn release(&self, lease: &str) -> Result<(), Problem> {
        self.check_lease("lease", lease)?;
        self.ownership().check().await?;
        let LeaseId { token, lock } = LeaseId::parse(lease, self.secret())?;
        let input = |request, now| Input::Release { request, now, token };
        match self.machines().ask(&lock, input).await? {
            Answer::Ended { end: End::Released } => Ok(()),
            other => Err(not_held(&lock, other)),
        }
    }

    /// Takes a lock away from its holders, and shows it afterwards. `by` is the operator.
    ///
    /// # Errors
    /// The request is wrong, or the holder that it names does not have the lock.
    pub async fn take_away(
        &self,
        name: &str,
        wire::TakeLock { reason, token: only }: wire::TakeLock,
        by: &str,
    ) -> Result<wire::Lock, Problem> {
        self.scope().check_name("name", name)?;
        self.ownership().check().await?;
        let lock = checks::name(name)?;
        let reason = needed_reason(reason)?;
        let why = reason.as_str().into();
        let who = by.into();
        let input = |request, now| Input::TakeAway { request, now, only, reason: why, by: who };
        match self.machines().ask(&lock, input).await? {
            Answer::TakenAway { tokens } => {
                tracing::warn!(lock = name, ?tokens, reason, by, "an operator took a lock away");
                self.holders().forget(name, &tokens);
                // The lock is taken away, so the error must not invite a retry, which could take it
                // from the next holder.
                self.state(name).await.map_err(|why| {
                    let detail = format!("the lock was taken away, but then: {}", why.line());
                    Problem::new(&codes::NOT_WRITTEN, detail).cure("Check who holds the lock now.")
                })
            }
            other => Err(not_held(name, other).cure("Check who holds the lock now.")),
        }
    }

    /// The current state of one lock.
    ///
    /// # Errors
    /// The name is wrong, or the state could not be read.
    pub async fn show(&self, name: &str) -> Result<wire::Lock, Problem> {
        self.scope().check_name("name", name)?;
        self.ownership().check().await?;
        self.state(name).await
    }

    async fn state(&self, name: &str) -> Result<wire::Lock, Problem> {
        let lock = checks::name(name)?;
        let now = self.machines().now();
        let found = self.machines().visit(move |partition| partition.look(&lock)).await?;
        let (saved, live) = found.map_err(|_| NotAsked::Damaged)?.unwrap_or_default();
        Ok(scope::lock(view::shown(name, &saved, &live, now), self.scope()))
    }

    /// A page of the locks that are held, by name.
    ///
    /// # Errors
    /// The filter is wrong, or the node cannot answer now.
    pub async fn list(&self, filter: wire::LockFilter) -> Result<wire::LockPage, Problem> {
        self.ownership().check().await?;
        checks::limit(filter.limit)?;
        let now = self.machines().now();
        let read = |prefix, limit| {
            let part = wire::LockFilter { prefix, limit: Some(limit), ..filter.clone() };
            async move {
                let page = self.machines().visit(move |all| view::page(all, &part, now)).await?;
                Ok((page.locks, page.next))
            }
        };
        let asked = (filter.prefix.as_str(), filter.limit.unwrap_or(view::PAGE));
        let (locks, next) = self.scope().page(asked, |it: &wire::Lock| &it.name, read).await?;
        let locks = locks.into_iter().map(|lock| scope::lock(lock, self.scope())).collect();
        Ok(wire::LockPage { locks, next })
    }

    /// Who waits for whom.
    ///
    /// # Errors
    /// The node cannot answer now.
    pub async fn waits(&self) -> Result<wire::LockWaits, Problem> {
        self.ownership().check().await?;
        let locks = self.clone();
        let now = self.machines().now();
        let waits = self.machines().visit(move |partition| {
            let mut names = locks.waiting().locks();
            names.retain(|name| locks.scope().has_name(name));
            view::waits(partition, names, now)
        });
        Ok(scope::waits(waits.await?, self.scope()))
    }
}

/// The problem that a lease is not held.
fn not_held(lock: &str, answer: Answer) -> Problem {
    match answer {
        Answer::NoSuchLease => {
            let detail = format!("lock {lock:?} never had this lease");
            Problem::new(&codes::NO_SUCH_LEASE, detail)
        }
        Answer::Busy => Problem::new(&codes::BUSY, "too many requests wait for this lock"),
        Answer::Ended { .. } => {
            let detail = format!("the lease of lock {lock:?} {}", ended(&answer));
            Problem::new(&codes::LEASE_LOST, detail)
        }
        _ => Problem::new(
            &codes::BUG_HERE,
            "the lock's state machine returned an unexpected response",
        ),
    }
}

/// Why a lease is not held.
fn ended(answer: &Answer) -> &'static str {
    match answer {
        Answer::Ended { end: End::Released } => "was released",
        Answer::Ended { end: End::Lost } => "was not renewed in time",
        Answer::Ended { end: End::TakenAway } => "was taken away by an operator",
        Answer::Ended { end: End::Forgotten } => "has ended; the reason is no longer known",
        _ => "never existed",
    }
}

/// The refusal of a lock after a loss.
pub fn on_hold() -> Problem {
    refusal_after_restore::refusal("another holder may have the lock")
}
