//! Creates a session lease: a range of transaction ids, and for each database the SQL templates
//! with which an application begins, prepares and commits without asking the node. The lease is
//! stored before the response leaves, because after a crash recovery would otherwise roll back
//! branches that a database has decided to commit. `api` calls this for each request for a lease.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::future::join_all;
use handfast_core::{
    lease::{LeaseId, NUMBERS, letter},
    vote::{Cause, Refusal},
};
use handfast_node_base::problem::{Problem, codes};
use handfast_participants::leasing::{LeaseTerms, Templates, Unguarded};
use handfast_wire as wire;
use tokio::time::{Instant, timeout};

use super::{
    ASKED_WITHIN, Leases, Resource,
    lease::{self, Lease, LeasedResource, StoredLease},
};
use crate::model::{Rejected, view};

/// Most leases at once. An application has one for each ten seconds of its deadline.
const LEASES_MAX: usize = 4_096;
/// The time in which resources are expected to make their statements.
const MADE_WITHIN: Duration = Duration::from_millis(750);

/// A checked request for a lease.
pub(crate) struct WantedLease {
    pub(crate) resources: Vec<Arc<Resource>>,
    /// The resource that decides a transaction with no other session, whatever its settings.
    pub(crate) local: Option<String>,
    /// A client that names its resources gives up after a second, so it cannot wait.
    pub(crate) waits_for_slow_resources: bool,
    pub(crate) deadline_ms: u64,
    /// The prefix that the token's scope requires of the gids.
    pub(crate) scope_prefix: String,
}

impl Leases {
    /// Makes and stores a lease for those of the resources that can have one.
    pub(crate) async fn take(
        self: &Arc<Self>,
        wanted: WantedLease,
    ) -> Result<wire::SessionLease, Problem> {
        if self.role.is_stopping() {
            return Err(Rejected::Stopping.into());
        }
        self.check_room(wanted.deadline_ms).map_err(no_lease)?;
        let count = self.last_count.fetch_add(1, Ordering::Relaxed);
        let id = LeaseId { epoch: self.runs.table().epoch, count };
        let mut taken = wire::SessionLease::default();
        (taken.gid_prefix, taken.secret) = lease::new_prefix_and_secret(&wanted.scope_prefix);
        let made = self.all_templates(&wanted, id, &taken.gid_prefix).await;
        let mut resources = Vec::new();
        let mut refusals = Vec::new();
        for (resource, made) in wanted.resources.iter().zip(made) {
            match made {
                Ok(made) => resources.push(add_template(&mut taken, resource, made)),
                Err(why) => {
                    taken.unavailable.extend(why.cause.retryable().then(|| resource.name.clone()));
                    refusals.push(format!("`{}`: {}", resource.name, why.message));
                }
            }
        }
        if resources.is_empty() {
            return Err(no_lease(refusals.join("; ")));
        }
        remove_needless_commits(&mut taken);
        let lease = Arc::new(Lease::new(StoredLease {
            id,
            gid_prefix: taken.gid_prefix.clone(),
            secret_hash: lease::hash(&taken.secret),
            taken_at_ms: self.role.time_of_day_ms(),
            deadline_ms: wanted.deadline_ms,
            resources,
        }));
        (taken.first_number, taken.last_number) = NUMBERS.into_inner();
        taken.usable_ms = lease.usable_ms();
        taken.deadline_ms = lease.deadline_ms;
        let after_cuts = if lease.has_decider() { Some(self.adding.write().await) } else { None };
        self.insert(lease);
        drop(after_cuts);
        self.store().await.map(|()| taken)
    }

    /// The error says why the node cannot keep another lease.
    pub(super) fn check_room(&self, deadline_ms: u64) -> Result<(), String> {
        if self.stored.is_none() {
            Err("this node has no storage for leases".into())
        } else if self.runs.loss().is_on_hold() {
            Err("the node is on hold".into())
        } else if self.retention < Duration::from_millis(deadline_ms) * 2 {
            Err("`retention_ms` is less than twice the deadline".into())
        } else if self.table.lock().by_id.len() >= LEASES_MAX {
            Err(format!("the node has {LEASES_MAX} leases, which is its limit"))
        } else {
            Ok(())
        }
    }

    /// Returns one result for each wanted resource, in their order.
    async fn all_templates(
        &self,
        wanted: &WantedLease,
        lease: LeaseId,
        gid_prefix: &str,
    ) -> Vec<Result<Templates, Refusal>> {
        let within = if wanted.waits_for_slow_resources { ASKED_WITHIN } else { MADE_WITHIN };
        let make = |place: usize| {
            let resource = &wanted.resources[place];
            let decides = resource.may_decide || wanted.local.as_ref() == Some(&resource.name);
            let lock = decides.then(|| self.lock_of(&resource.name));
            templates(resource, LeaseTerms { lease, gid_prefix: gid_prefix.into(), lock }, within)
        };
        let began = Instant::now();
        let mut made = join_all(Vec::from_iter((0..wanted.resources.len()).map(make))).await;
        if wanted.waits_for_slow_resources && began.elapsed() > MADE_WITHIN {
            // Deadlines count from each database's response, so the wait would shorten them.
            let answered = Vec::from_iter((0..made.len()).filter(|place| made[*place].is_ok()));
            let again = Vec::from_iter(answered.iter().copied().map(make));
            let fresh = join_all(again).await;
            for (place, fresh) in answered.into_iter().zip(fresh) {
                made[place] = fresh;
            }
        }
        made
    }
}

async fn templates(
    resource: &Arc<Resource>,
    terms: LeaseTerms,
    within: Duration,
) -> Result<Templates, Refusal> {
    let Some(leasing) = resource.participant.leasing() else {
        return Err(left_out(Cause::Request, "it takes no sessions".into()));
    };
    let made = async {
        match resource.refuses().await {
            Some(why) => Err(left_out(Cause::Passing, why)),
            None => leasing.templates(terms).await,
        }
    };
    let late = |_| Err(left_out(Cause::Passing, format!("no answer within {within:?}")));
    let made = timeout(within, made).await.unwrap_or_else(late);
    if made.as_ref().is_err_and(|why| why.cause.retryable()) {
        // Once it is known to be down, later leases do not wait for it.
        resource.start_probe();
    }
    made
}

/// Adds the statements of a resource to the response, and returns the part that is stored.
fn add_template(
    taken: &mut wire::SessionLease,
    resource: &Resource,
    made: Templates,
) -> LeasedResource {
    let Templates { id, sql, decide, quick_begin, unguarded, proof, database, clock_ms } = made;
    let decides = !decide.is_empty();
    let mut template = wire::SessionTemplate::default();
    template.letter = letter(u8::try_from(taken.sessions.len()).unwrap_or(0)).into();
    template.session = view::session(id, sql);
    if resource.may_decide {
        template.decide = decide;
    } else {
        template.decide_alone = decide;
    }
    template.quick_begin = quick_begin;
    template.unguarded = unguarded.map(unguarded_session);
    taken.sessions.insert(resource.name.clone(), template);
    LeasedResource { name: resource.name.clone(), proof, database, clock_ms, decides }
}

/// If the node decides, an application commits only the sessions whose connections it would
/// otherwise have to close. Behind a pooler, another commit could queue behind its own waiters.
fn remove_needless_commits(taken: &mut wire::SessionLease) {
    if taken.sessions.values().all(|template| template.decide.is_empty()) {
        for template in taken.sessions.values_mut().filter(|it| !it.session.close) {
            template.session.commit.clear();
        }
    }
}

fn left_out(cause: Cause, message: String) -> Refusal {
    Refusal { code: codes::NO_SESSION_LEASE.name.into(), message, cause }
}

pub(super) fn no_lease(detail: String) -> Problem {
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
