//! Aborts the transactions that applications have abandoned under a session lease, and then ends
//! the lease. The node is not told when such a transaction begins, so a background task searches
//! the databases for late branches, which would otherwise keep their locks. Aborts by request and
//! victims of deadlocks take the same path.
//!
//! A run is aborted only when its first database can no longer decide to commit, and has not done
//! so. A lease ends in this order: it takes no more requests; the clocks of its databases are past
//! all deadlines; every remaining branch has a record; its marks (commit records) are read once
//! more.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use handfast_core::{
    id::{BranchId, RunId},
    lease::LeasedName,
    transaction::{Decision, Reason},
    vote::{Proof, Refusal},
};
use handfast_participants::leasing::{Names, OpenBranch, OpenBranches, Prevented};

use super::{
    LeasedRun, Leases,
    lease::{Lease, LeasedResource},
    recording::Recorded,
    too_late,
};

/// Time between two searches for late branches.
const SEARCH_EVERY: Duration = Duration::from_millis(500);
/// Most names that are ended at once.
const AT_ONCE: usize = 32;
/// How often the node checks a first branch whose connection it has just ended. Each attempt waits
/// for that end.
const PREVENT_TRIES: usize = 3;

/// The branches of leased runs that are open or prepared at one resource.
struct UnfinishedBranches {
    open: OpenBranches,
    prepared: Vec<BranchId>,
}

/// The background task that searches for late branches while there are leases.
pub(super) async fn keep_ending(leases: Arc<Leases>) {
    let mut in_use = leases.resources_in_use();
    let mut prepared_before = BTreeSet::new();
    while in_use.wait_for(|all| !all.is_empty()).await.is_ok() && !leases.role.is_stopping() {
        leases.search(&mut prepared_before).await;
        tokio::time::sleep(SEARCH_EVERY).await;
    }
}

impl Leases {
    /// Aborts the late runs of the leases that are old enough to have any, and removes the leases
    /// that are over.
    async fn search(self: &Arc<Self>, prepared_before: &mut BTreeSet<BranchId>) {
        let now_ms = self.role.time_of_day_ms();
        let mut due = self.all();
        due.retain(|lease| lease.age_ms(now_ms) >= lease.deadline_ms);
        due.iter().filter(|it| it.age_ms(now_ms) >= it.lasts_ms()).for_each(|lease| lease.close());
        let found = self.unfinished(&due, Lease::unheard).await;
        let mut late = self.late_runs(&due, &found, prepared_before);
        // These runs keep the reason of their first abort, which is in `aborting`.
        late.extend(self.unanswered_runs(now_ms));
        let prepared = found.values().flat_map(|found| &found.prepared);
        *prepared_before = prepared.cloned().collect();
        let mut unended = BTreeSet::new();
        for some in Vec::from_iter(late).chunks(AT_ONCE) {
            let mut ends = Vec::new();
            for run in some {
                ends.push(self.end_run(*run, too_late()));
            }
            let failed = some.iter().zip(join_all(ends).await).filter(|(_, end)| end.is_err());
            unended.extend(failed.filter_map(|(run, _)| Some(LeasedName::of(*run)?.lease)));
        }
        let mut ended = Vec::new();
        for lease in due.into_iter().filter(|lease| lease.is_closed()) {
            let is_left = unended.contains(&lease.id);
            let cleared =
                lease.resources.iter().filter(|it| !is_left && is_past(&lease, it, &found));
            *lease.cleared.lock() = cleared.map(|it| it.name.clone()).collect();
            if !is_left && self.is_over(&lease, &found).await {
                ended.push(lease);
            }
        }
        if !ended.is_empty() {
            self.remove(&ended);
            // If this fails, the next start ends them again.
            let _ = self.store().await;
        }
    }

    /// The runs of these leases that have a branch which must end now.
    fn late_runs(
        &self,
        due: &[Arc<Lease>],
        found: &BTreeMap<String, UnfinishedBranches>,
        prepared_before: &BTreeSet<BranchId>,
    ) -> BTreeSet<RunId> {
        let due: BTreeSet<_> = due.iter().map(|lease| lease.id).collect();
        let of = |id: &BranchId| self.of_run(id.run).filter(|(lease, _)| due.contains(&lease.id));
        let mut late = BTreeSet::new();
        for (resource, UnfinishedBranches { open, prepared }) in found {
            for OpenBranch { id, deadline_ms, .. } in &open.all {
                let Some((lease, name)) = of(id) else { continue };
                let began_ms = lease.resource(lease.resource_index(resource)).map(|it| it.clock_ms);
                let is_late = began_ms.is_some_and(|it| it + deadline_ms <= open.clock_ms);
                late.extend((is_late && lease.is_unheard(name.number)).then_some(id.run));
            }
            for id in prepared {
                let Some((lease, name)) = of(id) else { continue };
                // A request that the node has heard may not have reached its machine.
                let is_left = lease.is_unheard(name.number) && prepared_before.contains(id);
                late.extend((is_left || lease.is_closed()).then_some(id.run));
            }
        }
        late
    }

    /// The runs whose first databases can be asked again for a decision. Their applications have
    /// given them up, so their rows need not stay locked until the deadline.
    fn unanswered_runs(&self, now_ms: u64) -> Vec<RunId> {
        let mut runs = Vec::new();
        for lease in self.all() {
            let is_retained = Duration::from_millis(lease.age_ms(now_ms)) < self.retention;
            let mut unanswered = lease.unanswered.lock();
            unanswered.retain(|number, _| is_retained && lease.is_unheard(*number));
            for (&number, &first) in &*unanswered {
                let resource = lease.resource(first).and_then(|it| self.resources.get(&it.name));
                if !resource.is_some_and(|it| it.is_down()) {
                    runs.push(lease.name(number, first).run());
                }
            }
        }
        runs
    }

    /// Whether a closed lease without late branches has nothing left to record.
    async fn is_over(
        &self,
        lease: &Arc<Lease>,
        found: &BTreeMap<String, UnfinishedBranches>,
    ) -> bool {
        if !lease.unanswered.lock().is_empty() {
            return false;
        }
        if self.missing_decider(lease).is_some() && self.may_have_prepared(lease).await {
            return false;
        }
        for resource in lease.resources.iter().filter(|it| self.resources.contains_key(&it.name)) {
            let leases = std::slice::from_ref(lease);
            if !is_past(lease, resource, found)
                || self.read_marks_at(&resource.name, leases, None).await.is_err()
            {
                return false;
            }
        }
        true
    }

    /// Whether a branch of a lease may be prepared, also at a resource that has another name now,
    /// or that is left out of the settings for a while.
    async fn may_have_prepared(&self, lease: &Lease) -> bool {
        if Duration::from_millis(lease.age_ms(self.role.time_of_day_ms())) < self.retention {
            return true;
        }
        let is_its = |id: &BranchId| LeasedName::of(id.run).is_some_and(|it| it.lease == lease.id);
        for resource in self.databases() {
            let prepared = self.ask(&resource.name, |it| Some(it.participant.all_prepared())).await;
            if prepared.ok().is_none_or(|all| all.iter().any(is_its)) {
                return true;
            }
        }
        false
    }

    /// Lists the unfinished branches by resource. A resource that does not answer is left out.
    async fn unfinished(
        &self,
        leases: &[Arc<Lease>],
        names: impl Fn(&Lease) -> Vec<Names>,
    ) -> BTreeMap<String, UnfinishedBranches> {
        let mut wanted = BTreeMap::<&str, Vec<Names>>::new();
        for lease in leases {
            for resource in &lease.resources {
                wanted.entry(&resource.name).or_default().extend(names(lease));
            }
        }
        let mut asked = Vec::new();
        for (resource, names) in wanted {
            asked.push(self.unfinished_at(resource, names));
        }
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Lists the open branches before the prepared ones, so that a branch that prepares meanwhile
    /// is in one of the lists.
    async fn unfinished_at(
        &self,
        name: &str,
        names: Vec<Names>,
    ) -> Option<(String, UnfinishedBranches)> {
        let open = self.ask(name, |it| Some(it.participant.leasing()?.open_branches(names)));
        let open = open.await.ok()?;
        let mut prepared = self.ask(name, |it| Some(it.participant.all_prepared())).await.ok()?;
        prepared.retain(|id| id.cluster == *self.runs.cluster() && id.run.is_leased());
        Some((name.into(), UnfinishedBranches { open, prepared }))
    }

    /// Aborts the victim of a deadlock, if it is leased. While that lasts, it is picked again.
    pub(crate) fn give_way(self: &Arc<Self>, run: RunId, why: Refusal) {
        if self.has(run) && self.giving_way.lock().insert(run) {
            let leases = Arc::clone(self);
            self.role.tasks().spawn(async move {
                // If this fails, it is picked again.
                let _ = leases.end_run(run, why).await;
                leases.giving_way.lock().remove(&run);
            });
        }
    }

    /// Aborts a leased run, unless it has committed. The error says why it is not recorded yet.
    async fn end_run(&self, run: RunId, why: Refusal) -> Result<(), String> {
        let Some((lease, name)) = self.of_run(run) else { return Ok(()) };
        self.end_name(&lease, (name.number, name.first), why).await
    }

    /// As `end_run`, by the number of a name. It also works if it is not known which resource has
    /// joined first.
    pub(super) async fn end_name(
        &self,
        lease: &Arc<Lease>,
        (number, first): (u16, Option<u8>),
        why: Refusal,
    ) -> Result<(), String> {
        let why = lease.aborting.lock().entry(number).or_insert(why).clone();
        let before = self.branches_of(lease, number).await;
        let seen = before.keys().find_map(|id| LeasedName::of(id.run)?.first);
        let name = lease.name(number, first.or(seen));
        let leases = std::slice::from_ref(lease);
        let firsts = (0..).take(lease.resources.len()).map(|place| lease.name(number, Some(place)));
        let firsts = firsts.filter(|one| name.first.is_none_or(|_| *one == name));
        let firsts: Vec<_> = firsts.filter(|one| lease.may_decide(*one)).collect();
        let mut prevented = Ok(());
        for one in &firsts {
            prevented = self.prevent_decision(lease, *one, &before).await.and(prevented);
        }
        // A second branch is in this list, or its mark is read afterwards: it may have committed
        // under a decision that the first database has lost.
        let branches =
            if firsts.is_empty() { before } else { self.branches_of(lease, number).await };
        for (place, resource) in (0..).zip(&lease.resources).filter(|_| !firsts.is_empty()) {
            // A mark proves the commit on any server. Its record then keeps the abort out.
            let read = self.read_marks_at(&resource.name, leases, Some(number)).await;
            if firsts.iter().any(|one| one.first == Some(place)) {
                read?;
            }
        }
        if prevented.is_err() && !self.is_recorded(lease, number).await? {
            return prevented;
        }
        let resource_of = |index| match index {
            0 => lease.resource(name.first),
            _ => {
                let resource = branches.get(&self.runs.branch_id(name.run(), index))?;
                lease.resource(lease.resource_index(resource))
            }
        };
        let run = LeasedRun {
            gid: lease.gid(number),
            run: name.run(),
            sessions: unnamed_sessions((0..).map_while(resource_of)),
            decision: Decision::Abort(Reason { branch: None, refusal: why }),
            is_applied: false,
        };
        let (_, recorded) = self.record(vec![run]).await.pop().ok_or("it is not recorded yet")?;
        lease.heard(number);
        lease.aborting.lock().remove(&number);
        if recorded == Recorded::Aborted {
            // The abort's record may lack some of these branches.
            branches.into_iter().for_each(|(id, resource)| self.roll_back(&resource, id));
        }
        Ok(())
    }

    /// The branches of one name that have not ended, each with its resource.
    async fn branches_of(&self, lease: &Arc<Lease>, number: u16) -> BTreeMap<BranchId, String> {
        let found = self.unfinished(std::slice::from_ref(lease), |it| it.only(number)).await;
        let is_its = |id: &BranchId| {
            LeasedName::of(id.run).is_some_and(|it| (it.lease, it.number) == (lease.id, number))
        };
        let prepared = found.iter().flat_map(|(at, it)| it.prepared.iter().map(move |id| (id, at)));
        let open = found.iter().flat_map(|(at, it)| it.open.all.iter().map(move |it| (&it.id, at)));
        // The open ones come last, and win: MariaDB lists prepared ones for its whole server.
        let all = prepared.chain(open).filter(|(id, _)| is_its(id));
        all.map(|(id, resource)| (id.clone(), resource.clone())).collect()
    }

    async fn is_recorded(&self, lease: &Lease, number: u16) -> Result<bool, String> {
        let entries = self.runs.entries(&lease.gid(number)).await;
        Ok(!entries.map_err(|why| why.to_string())?.is_empty())
    }

    /// Makes sure that the first database of this name does not decide from now on.
    async fn prevent_decision(
        &self,
        lease: &Lease,
        name: LeasedName,
        branches: &BTreeMap<BranchId, String>,
    ) -> Result<(), String> {
        let Some(first) = lease.resource(name.first).filter(|it| it.decides) else { return Ok(()) };
        let id = self.runs.branch_id(name.run(), 0);
        let second = branches.iter().find(|(other, _)| other.index > 0);
        if let Some((branch, resource)) = second {
            // Nothing is decided before the second has prepared, so until then its rows can be
            // freed. That ends a deadlock also if the first cannot be ended. The abort repeats it.
            let open = branch.clone();
            let _ = self.ask(resource, |it| Some(it.participant.leasing()?.end_open(open))).await;
        }
        let mut why = "its first session has not ended".to_owned();
        for _ in 0..PREVENT_TRIES {
            let id = id.clone();
            let marks = first.marks_place();
            let asked = self
                .ask(&first.name, |it| Some(it.participant.leasing()?.prevent_decision(id, marks)));
            why = match asked.await {
                Ok(Prevented::Yes) => return Ok(()),
                Ok(Prevented::NotYet) => continue,
                Ok(Prevented::Unprovable(why)) => {
                    // This may last for ever, and a lease that never ends would keep cuts out.
                    lease.unanswered.lock().remove(&name.number);
                    format!("resource `{}`: {why}", first.name)
                }
                Err(why) => why,
            };
            break;
        }
        if let Some((branch, resource)) = second {
            let stuck = (branch.clone(), why.clone());
            if lease.stuck.lock().replace(stuck).is_none() {
                tracing::warn!(%branch, resource, why, "its decision, at {id}, is not known");
            }
        }
        Err(why)
    }

    /// Rolls back a branch of an aborted run. If that fails, the searches find it.
    pub(crate) fn roll_back(&self, resource: &str, id: BranchId) {
        let Some(resource) = self.resources.get(resource).cloned() else { return };
        self.role.tasks().spawn(async move {
            if resource.refuses().await.is_none() {
                resource.abort(id, Proof::default(), true).await;
            }
        });
    }
}

/// Whether a resource's own clock was past all deadlines when it listed its branches.
fn is_past(
    lease: &Lease,
    resource: &LeasedResource,
    found: &BTreeMap<String, UnfinishedBranches>,
) -> bool {
    let clock_ms = found.get(&resource.name).map_or(0, |found| found.open.clock_ms);
    clock_ms >= resource.clock_ms + lease.lasts_ms()
}

/// Names sessions after their resources, because only their application knew their own names.
pub(super) fn unnamed_sessions<'a>(
    resources: impl Iterator<Item = &'a LeasedResource>,
) -> Vec<(String, String, Proof)> {
    let mut sessions: Vec<(String, String, Proof)> = Vec::new();
    for LeasedResource { name, proof, .. } in resources {
        let is_taken = sessions.iter().any(|(other, ..)| other == name);
        let own = if is_taken { format!("session-{}", sessions.len()) } else { name.clone() };
        sessions.push((own, name.clone(), proof.clone()));
    }
    sessions
}
