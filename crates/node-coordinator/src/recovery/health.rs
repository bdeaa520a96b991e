//! Tracks the health of each resource: which branches are in doubt there and since when, and which
//! fault keeps it from taking part. Operators need this to notice held locks and wrong settings
//! before transactions fail. The searches for orphans feed it, and repeat the check when the server
//! changes. `api` reads it for the list of resources, and runs a full check with a trial branch on
//! request.

pub(super) mod shares;
pub(super) mod steps;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use handfast_core::id::BranchId;
use handfast_participants::{Finding, InDoubt, Level, try_branch};
use handfast_runtime::now_ms;
use handfast_wire as wire;
use parking_lot::{Mutex, MutexGuard};

use super::{Recovery, lost};
use crate::{
    model::{Rejected, view},
    resources::Resource,
};

/// Most time for one check of a resource. A caller waits for it.
const CHECK_WITHIN: Duration = Duration::from_secs(5);
/// Time between two checks of a resource that cannot take part.
const CHECK_EVERY_MS: u64 = 30_000;

/// Time from the first search to the first pruning of the marks of SQL steps, and between two.
const PRUNE_AFTER_MS: (u64, u64) = (300_000, 3_600_000);

/// Results of the last searches and checks, by resource.
#[derive(Default)]
pub(crate) struct Health(Mutex<BTreeMap<String, ResourceStatus>>);

#[derive(Default)]
struct ResourceStatus {
    searched_at_ms: u64,
    /// Our branches that were prepared, and since when, in ms since 1970.
    prepared: BTreeMap<BranchId, u64>,
    /// The server that was checked.
    checked: Option<String>,
    checked_at_ms: u64,
    /// Whether it was read-only at the last search.
    read_only: bool,
    /// The error that keeps the resource from taking part.
    unfit: Option<String>,
    /// When the marks of SQL steps are pruned next.
    prune_at_ms: Option<u64>,
}

impl Health {
    /// Notes which branches are prepared now. Not every database reports since when; the time of
    /// the first search that found the branch is used then. Returns whether a check is due.
    pub(crate) fn searched(&self, resource: &str, listed: &InDoubt) -> bool {
        let now_ms = now_ms();
        let mut all = self.lock();
        let found = all.entry(resource.into()).or_default();
        let since = |(branch, age_ms): &(BranchId, Option<u64>)| {
            let before = found.prepared.get(branch).copied();
            let since_ms = age_ms.map(|age_ms| now_ms.saturating_sub(age_ms));
            (branch.clone(), since_ms.or(before).unwrap_or(now_ms))
        };
        let prepared = listed.own.iter().map(since).collect();
        (found.prepared, found.searched_at_ms) = (prepared, now_ms);
        let is_old = found.unfit.is_some() && now_ms > found.checked_at_ms + CHECK_EVERY_MS;
        let is_changed = found.checked != listed.server || found.read_only != listed.read_only;
        found.read_only = listed.read_only;
        let is_due = is_old || (is_changed && listed.server.is_some());
        if is_due {
            (found.checked, found.checked_at_ms) = (listed.server.clone(), now_ms);
        }
        is_due
    }

    /// True once for each time at which the marks of SQL steps are due to be pruned.
    pub(super) fn is_pruning_due(&self, resource: &str) -> bool {
        let now_ms = now_ms();
        let (first_ms, every_ms) = PRUNE_AFTER_MS;
        let mut all = self.lock();
        let Some(found) = all.get_mut(resource) else { return false };
        let is_due = *found.prune_at_ms.get_or_insert(now_ms + first_ms) <= now_ms;
        if is_due {
            found.prune_at_ms = Some(now_ms + every_ms);
        }
        is_due
    }

    fn checked(&self, resource: &str, findings: &[Finding]) {
        let bad = findings.iter().find(|finding| finding.level == Level::Error);
        self.lock().entry(resource.into()).or_default().unfit = bad.map(|bad| bad.message.clone());
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, ResourceStatus>> {
        self.0.lock()
    }
}

pub(super) async fn check(recovery: &Recovery, resource: &Resource) -> Vec<Finding> {
    let protocols = recovery.execution.protocols();
    let checked = async {
        let mut findings = resource.participant.check().await;
        findings.extend(recovery.other_clusters.finding(recovery, resource).await);
        findings.extend(recovery.strays.finding(&resource.name));
        findings.extend(recovery.isolation.leases().findings(resource).await);
        findings.extend(shares::findings(recovery, resource).await);
        findings.extend(lost::finding(recovery, resource).await);
        findings.extend(
            protocols.check(&resource.name, recovery.runs.cluster(), &recovery.resources).await,
        );
        findings
    };
    let findings = tokio::time::timeout(CHECK_WITHIN, checked).await.unwrap_or_else(|_| {
        vec![Finding {
            level: Level::Error,
            code: "no_answer",
            message: format!("it did not answer all checks within {CHECK_WITHIN:?}"),
            cure: "check whether the server or the network connection to it hangs".into(),
        }]
    });
    recovery.health.checked(&resource.name, &findings);
    findings
}

/// The node cannot see which tools manage a database's schema, so every database gets this advice.
fn migrations() -> Finding {
    Finding {
        level: Level::Ok,
        code: "migrations",
        message: "migration tools can drop the marker, barrier and fence tables, because they \
                  belong to no model"
            .into(),
        cure: "exclude these tables in Alembic (`handfast.alembic.include_name`), Prisma, Django, \
               Drizzle or TypeORM: see \"Migrations\" in docs/reference/markers.md"
            .into(),
    }
}

/// Runs a trial branch in a database. Only a check on request does this, and no background check.
async fn trial(recovery: Arc<Recovery>, resource: Arc<Resource>) -> Finding {
    recovery.role.ownership().why_inactive().await;
    if resource.down().is_some() {
        // It has just answered the check, so this may be out of date.
        let _ = resource.scan().await;
    }
    if let Some(why) = resource.refuses().await {
        return Finding::trial_failed(&why);
    }
    let Some(run) = recovery.runs.table().begin(&"".into(), None) else {
        return Finding::trial_failed("too many transactions are open");
    };
    // The run is neither open nor decided, so a search rolls back what a crash leaves of it.
    recovery.runs.table().remove(run);
    try_branch(&*resource.participant, recovery.runs.branch_id(run, 0)).await
}

impl Recovery {
    /// How long the oldest branch at a resource has been in doubt, in ms. This is known even while
    /// the resource is down, and between two searches.
    fn oldest_in_doubt_ms(&self, resource: &str) -> Option<u64> {
        let now_ms = now_ms();
        let told_ms = self
            .resources
            .index_of(resource)
            .and_then(|place| self.runs.table().oldest_decided_retry_ms(place));
        let all = self.health.lock();
        let found = all.get(resource);
        let listed = found.into_iter().flat_map(|found| {
            found.prepared.iter().map(|(branch, since_ms)| {
                // A branch of a finished run was last in doubt when the search found it.
                let is_open = self.runs.table().gid(branch.run).is_some();
                let until_ms = if is_open { now_ms } else { found.searched_at_ms };
                until_ms.saturating_sub(*since_ms)
            })
        });
        listed.chain(told_ms).max()
    }

    /// All resources.
    pub(crate) async fn resource_views(&self) -> Vec<wire::Resource> {
        // The count below walks over all open transactions, of which millions may be waiting.
        // It would also include those of other nodes.
        if self.runs.scans().has_many_writers() || self.runs.table().waited() > 0 {
            return self.resources_now();
        }
        let stuck =
            self.runs.read_unless_store_is_down(|reader| reader.count_open("!stuck@")).await.ok();
        self.resources_with(stuck.as_ref())
    }

    /// The views of all resources, without reading the log.
    pub(crate) fn resources_now(&self) -> Vec<wire::Resource> {
        self.resources_with(Some(&self.telemetry.troubles().stuck_by_resource()))
    }

    /// The views of all resources. `stuck` counts the stuck transactions of each.
    pub(super) fn resources_with(
        &self,
        stuck: Option<&BTreeMap<String, u64>>,
    ) -> Vec<wire::Resource> {
        let stuck_at = |name: &str| Some(stuck?.get(name).copied().unwrap_or_default());
        let unfit = |name: &str| self.health.lock().get(name)?.unfit.clone();
        let at_broker = |name: &str| self.resources.publisher(name)?.trouble();
        let resources = self.resources.listed();
        let view = |(name, resource): (&String, &Arc<Resource>)| wire::Resource {
            stuck: stuck_at(name),
            oldest_in_doubt_ms: self.oldest_in_doubt_ms(name),
            unfit: unfit(name).or_else(|| at_broker(name).filter(|_| !resource.is_down())),
            ..resource.view()
        };
        resources.map(view).collect()
    }

    /// Checks one resource now.
    pub(crate) async fn check_resource(
        self: &Arc<Self>,
        resource: &str,
    ) -> Result<Vec<wire::Finding>, Rejected> {
        let found = self.resources.find(resource)?;
        let mut findings = check(self, found).await;
        // A database that is used for SQL steps alone need not prepare.
        let bars_trial = |finding: &Finding| {
            finding.level == Level::Error || finding.code == "prepared_transactions_off"
        };
        if found.can.runs_sql && !findings.iter().any(bars_trial) {
            // A task of its own, so that it is rolled back even if the caller goes away.
            let tried = self.role.in_task(trial(Arc::clone(self), Arc::clone(found))).await;
            findings.push(tried.unwrap_or_else(|| Finding::trial_failed("the node is stopping")));
            self.health.checked(resource, &findings);
            findings.extend(self.isolation.leases().commit_path(found).await);
        }
        findings.extend(found.can.runs_sql.then(migrations));
        Ok(findings.into_iter().map(view::finding).collect())
    }
}
