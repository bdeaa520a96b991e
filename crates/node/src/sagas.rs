//! Sagas: stores, shows and runs definitions.

mod compare;
mod copies;
mod counts;
mod delete;
mod failing_steps;
pub mod lint;
mod messages;
pub(crate) mod outbox;
mod pending_starts;
mod replace;
mod restart;
pub mod saga_test;
mod scoped;
mod start;
mod store;
mod suspensions;
mod window;
mod withdraw;

use std::{collections::BTreeSet, sync::Arc};

use handfast_node_base::{
    platform::{
        cluster::ownership::Ownership,
        partition_host::NotAsked,
        scope::{Hide, Scope},
    },
    problem::{Problem, codes},
};
use handfast_node_coordinator::{Rejected, Transactions};
use handfast_runtime::now_ms;
use handfast_saga::{edition::KeySource, limits};
use handfast_wire as wire;

pub(crate) use self::restart::{BeginTry, MarkRestarted, RestartRun};
pub use self::start::Start;
pub use self::store::{BYTES_MAX, NotDone, NotKept, Sagas, StoredVersion};
pub(crate) use self::{
    copies::{ObeysCallRules, SagasChanged},
    counts::CountRuns,
    messages::Caused,
    pending_starts::CountStarts,
    start::{RunSaga, StartOrigin, StartRun},
};

/// The maximum number of findings in a problem.
const FINDINGS_MAX: usize = 8;

/// The sagas of a node, in the types of the API. Cheap to clone.
#[derive(Clone)]
pub struct Definitions {
    sagas: Arc<Sagas>,
    transactions: Transactions,
    counts: Arc<counts::Counts>,
    scope: Scope,
    /// The prefix of the route whose responses the SDK marks that stores a version.
    marked_route: Option<String>,
    key_source: KeySource,
    users: Arc<delete::Users>,
    freshness: Arc<copies::Freshness>,
    /// The sagas whose restarts all nodes are known to look for.
    announced_restarts: Arc<tokio::sync::Mutex<BTreeSet<String>>>,
    pending_restarts: Arc<restart::PendingRestarts>,
    waiting_rows: Arc<parking_lot::Mutex<outbox::WaitingRows>>,
}

impl Definitions {
    /// Stores definitions in `sagas`, and runs them as `transactions`.
    pub fn new(sagas: Arc<Sagas>, transactions: Transactions) -> Self {
        for last in sagas.list().iter().filter_map(|saga| sagas.version(&saga.name, None)) {
            messages::name_destinations(transactions.coordinator(), &last.saga.definition);
        }
        Self {
            sagas,
            transactions,
            counts: Arc::default(),
            users: Arc::default(),
            freshness: Arc::default(),
            announced_restarts: Arc::default(),
            waiting_rows: Arc::default(),
            pending_restarts: Arc::default(),
            scope: Scope::ALL,
            marked_route: None,
            key_source: KeySource::default(),
        }
    }

    /// These sagas, for an SDK that serves their functions below this prefix and marks its
    /// responses. That holds for all runs of a version that it stores.
    pub fn with_marked_route(self, prefix: Option<String>) -> Self {
        Self { marked_route: prefix, ..self }
    }

    /// These sagas, for a program whose functions get their idempotency keys from `key_source`.
    pub fn with_key_source(self, key_source: KeySource) -> Self {
        Self { key_source, ..self }
    }

    /// Checks and stores a version of the saga `name`. If the same definition is stored already,
    /// that only changes its limits, and ends a withdrawal.
    ///
    /// # Errors
    /// It is not stored. After `not_written` or `bug_here`, it may be.
    pub async fn apply(
        &self,
        name: &str,
        definition: wire::SagaDefinition,
    ) -> Result<wire::Saga, Problem> {
        self.ownership().check_confirmed().await?;
        if definition.name != name {
            let detail = format!("the path says {name:?}, the definition {:?}", definition.name);
            return Err(Problem::new(&codes::BAD_SAGA, detail));
        }
        self.check_store(&definition)?;
        let mut steps = definition.defaults.iter().flat_map(|defaults| defaults.steps.values());
        if steps.any(|options| options.limit.is_some()) {
            self.check_shares_obey_rules().await?;
        }
        if definition.queue.is_some() || definition.edition.is_some() {
            self.transactions.coordinator().api().check_may_queue()?;
        }
        let this = self.clone();
        let kept = self.aside(move || this.keep(definition), "whether it is kept is not known");
        let kept = self.ownership().unless_down(kept).await.ok_or(NotAsked::Unknown)?;
        let (kept, is_replacement) = kept??;
        let mut saga = self.sagas.with_limits(&kept);
        messages::name_destinations(self.transactions.coordinator(), &saga.definition);
        self.until_seen().await;
        if is_replacement {
            let warning = Box::pin(self.report_replacement(&saga.definition)).await;
            saga.findings.push(warning);
        }
        Ok(saga)
    }

    /// Checks a definition and stores it. Also returns whether it has replaced another. Blocks.
    fn keep(
        &self,
        definition: wire::SagaDefinition,
    ) -> Result<(Arc<StoredVersion>, bool), Problem> {
        let name = definition.name.clone();
        let store = |saga| {
            let kept = self.sagas.store(saga, self.marked_route.clone());
            kept.map_err(|why| self.not_kept(&name, why))
        };
        // A version that was accepted under other rules or settings can be sent again.
        let there = self.sagas.version(&definition.name, Some(definition.version));
        let sent_limits = limits::take(&mut definition.clone());
        let version = self.version_of(definition.clone(), there.as_ref().map(|it| &it.saga));
        if let Some(same) =
            there.as_ref().filter(|it| limits::is_same_version(&it.saga.definition, &version))
        {
            let has_other_limits =
                self.sagas.with_limits(same).definition.defaults != definition.defaults;
            let errors = handfast_saga::validate(&definition);
            if has_other_limits && !errors.is_empty() {
                return Err(found(&codes::BAD_SAGA, &errors));
            }
            let mut saga = same.saga.clone();
            limits::add(&mut saga.definition, sent_limits);
            return Ok((store(saga)?, false));
        }
        lint::check_size(&definition)?;
        // These are all errors, or all warnings.
        let mut findings = handfast_saga::lint(&definition);
        if findings.iter().any(|finding| finding.level == wire::FindingLevel::Error) {
            return Err(found(&codes::BAD_SAGA, &findings));
        }
        self.transactions.rules().check_definition(&definition).map_err(|mut problem| {
            problem.hide(&self.scope);
            problem
        })?;
        let rules_at = |resource: &str| self.transactions.coordinator().responses_at(resource);
        let errors = handfast_saga::errors_with_resources(&definition, rules_at);
        if !errors.is_empty() {
            return Err(found(&codes::BAD_SAGA, &errors));
        }
        lint::check_runs_can_begin(&definition, self.transactions.rules(), now_ms())
            .map_err(|errors| found(&codes::BAD_SAGA, &errors))?;
        let resources = self.transactions.coordinator().local_resources();
        let limit_ms = |name: &str| resources.iter().find(|it| it.name == name)?.call_timeout_ms;
        findings.extend(handfast_saga::call_limits(&definition, limit_ms));
        if let Some(there) = there.as_ref().filter(|_| !self.allows_replacing()) {
            return Err(compare::version_taken(&version, &there.saga.definition));
        }
        let was_deleted = self.sagas.highest_deleted(&name) >= Some(definition.version);
        let kept = store(wire::Saga::new(definition, findings, now_ms()))?;
        Ok((kept, there.is_some() || was_deleted))
    }

    /// All sagas, sorted by name.
    ///
    /// # Errors
    /// The node must not act.
    pub async fn list(&self) -> Result<Vec<wire::SagaLine>, Problem> {
        self.ownership().check_confirmed().await?;
        Ok(self.sagas.list().into_iter().filter_map(|line| self.shown(line)).collect())
    }

    /// A version of a saga; the last one if `version` is `None`.
    ///
    /// # Errors
    /// There is none, or the node must not act.
    pub async fn show(&self, name: &str, version: Option<u32>) -> Result<wire::Saga, Problem> {
        self.refresh().await?;
        self.ownership().check_confirmed().await?;
        Ok(self.sagas.with_limits(&*self.find(name, version)?))
    }

    /// How many runs are at each branch of a saga, and where the last ones failed.
    ///
    /// # Errors
    /// There is no such saga, or the node cannot look now.
    pub async fn runs(&self, name: &str) -> Result<wire::SagaRuns, Problem> {
        self.ownership().check_confirmed().await?;
        self.find(name, None)?;
        let kept = self.sagas.versions(name);
        let mut versions: Vec<_> = kept.iter().map(|kept| &kept.saga.definition).collect();
        versions.retain(|version| scoped::has(&self.scope, version));
        let coordinator = self.transactions.coordinator();
        let mut counts = self.counts.runs(coordinator, name, &versions, &self.scope).await?;
        counts.failing_steps = self.failing_steps(name).await?;
        Ok(counts)
    }

    /// The input as a run of this version stores it; `None` if no such run can begin.
    pub(crate) fn input_with_defaults(
        &self,
        name: &str,
        version: u32,
        gid: &str,
        input: &serde_json::Value,
    ) -> Option<serde_json::Value> {
        let saga = self.sagas.version(name, Some(version))?;
        saga.begin(Some(gid.into()), Some(input.clone())).ok()?.input
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.sagas.version(name, None).is_some()
    }

    fn ownership(&self) -> &Ownership {
        self.transactions.coordinator().ownership()
    }

    fn find(&self, name: &str, version: Option<u32>) -> Result<Arc<StoredVersion>, Problem> {
        self.scope.check_saga("name", name)?;
        let kept = self.sagas.version(name, version);
        let kept = kept.filter(|kept| scoped::has(&self.scope, &kept.saga.definition));
        kept.ok_or_else(|| no_such_saga(name, version))
    }

    /// As [`Sagas::aside`], as work that the node waits for when it closes.
    async fn aside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
        if_panicked: &str,
    ) -> Result<T, Problem> {
        let work = self.sagas.in_turn(work).await.ok_or_else(|| {
            let detail =
                "checks of other sagas and inputs take too long; this request has not started";
            Problem::new(&codes::BUSY, detail)
        })?;
        let done = self.transactions.tasks().blocking(work).await;
        done.ok_or_else(|| match self.transactions.is_stopping() {
            true => Rejected::Stopping.into(),
            false => Problem::new(&codes::BUG_HERE, if_panicked),
        })
    }
}

fn no_such_saga(name: &str, version: Option<u32>) -> Problem {
    let version = version.map(|version| format!(" in version {version}"));
    let detail = format!("no saga is called {name:?}{}", version.unwrap_or_default());
    Problem::new(&codes::NO_SUCH_SAGA, detail)
}

/// A problem that contains one sentence for each finding.
pub(crate) fn found(code: &codes::Code, findings: &[wire::SagaFinding]) -> Problem {
    let each = findings.iter().take(FINDINGS_MAX).map(|finding| {
        let wire::SagaFinding { code, branch, message, .. } = finding;
        match branch {
            Some(branch) => format!("`{branch}`: {message} ({code})"),
            None => format!("{message} ({code})"),
        }
    });
    let problem = Problem::new(code, each.collect::<Vec<_>>().join("; "));
    match findings.first().and_then(|finding| finding.branch.as_ref()) {
        Some(branch) => problem.branch(branch),
        None => problem,
    }
}
