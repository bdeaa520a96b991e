//! Counts the runs of sagas, once for all who ask.

use std::{
    cmp::Reverse,
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_node_base::{
    platform::{
        cluster::{
            node_calls::{Call, Members},
            scatter_gather::{Part, part},
        },
        scope::{Hide, Scope},
    },
    problem::Problem,
};
use handfast_node_coordinator::{Coordinator, Rejected, RunPosition, WaitingRuns};
use handfast_wire as wire;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    failing_steps::RunFailures,
    pending_starts::AllStarts,
    window::{How, Window},
};

/// How long a count is used.
const FRESH: Duration = Duration::from_secs(1);
/// Most gids that are named for one number.
const GIDS_MAX: usize = 5;

/// The last counts.
#[derive(Default)]
pub(super) struct Counts {
    open: Shared<Open>,
    windows: BySaga<Window>,
    pub(super) failures: BySaga<Vec<RunFailures>>,
}

/// Only sagas that exist get here.
type BySaga<T> = Mutex<HashMap<String, Arc<Shared<T>>>>;

/// The open runs of all sagas.
#[derive(Default)]
struct Open {
    at_ms: u64,
    versions: Versions,
    starts: AllStarts,
    unchecked: Vec<String>,
}

/// By `order@3`. Branches have no names, and those at the end may be missing.
type Versions = HashMap<Arc<str>, wire::VersionRuns>;

/// Counts the open runs of one coordinator whose gids are in a scope.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct CountRuns {
    scope: Scope,
}

impl Call for CountRuns {
    const NAME: &'static str = "count-runs";
    const MAY_REPEAT: bool = true;
    type Response = Part;
}

impl CountRuns {
    /// Answers it at a share.
    pub(crate) async fn at(self, here: &Coordinator, members: &Members) -> Result<Part, Problem> {
        part(members, async { Ok(self.count(here).await?) }).await
    }

    /// The counts of those that only wait know no gids, so a scope with prefixes has none of them.
    async fn count(
        &self,
        coordinator: &Coordinator,
    ) -> Result<Vec<(String, wire::VersionRuns)>, Rejected> {
        let mut positions = coordinator.api().positions().await?;
        positions.retain(|(gid, _)| self.scope.has_name(gid));
        let waiting = self
            .scope
            .prefixes()
            .is_none()
            .then(|| coordinator.telemetry().troubles().waiting.groups());
        let versions = Open::of(positions, waiting.unwrap_or_default());
        Ok(versions.into_iter().map(|(saga, runs)| (saga.to_string(), runs)).collect())
    }
}

/// A value that one caller renews while the others wait for it.
#[derive(Default)]
pub(super) struct Shared<T>(tokio::sync::Mutex<(Option<Instant>, Arc<T>)>);

impl<T> Shared<T> {
    pub(super) async fn get<F>(&self, renew: impl FnOnce(Arc<T>) -> F) -> Result<Arc<T>, Rejected>
    where
        F: Future<Output = Result<T, Rejected>>,
    {
        let (made, value) = &mut *self.0.lock().await;
        if made.is_none_or(|made| made.elapsed() >= FRESH) {
            *value = Arc::new(renew(Arc::clone(value)).await?);
            *made = Some(Instant::now());
        }
        Ok(Arc::clone(value))
    }
}

impl Counts {
    /// The runs of the saga `name`, which has these versions.
    pub(super) async fn runs(
        &self,
        coordinator: &Coordinator,
        name: &str,
        versions: &[&wire::SagaDefinition],
        scope: &Scope,
    ) -> Result<wire::SagaRuns, Rejected> {
        let open = async {
            if scope.prefixes().is_some() {
                return Open::within(coordinator, name, versions, scope).await.map(Arc::new);
            }
            self.open.get(|_| Open::count(coordinator, Scope::ALL)).await
        };
        let shared = Arc::clone(self.windows.lock().entry(name.into()).or_default());
        let window = shared.get(|before| {
            let name = name.to_owned();
            coordinator.read_log(move |reader, is_spread| {
                let mut window = Window::clone(&before);
                window.look(reader, &name, is_spread).map(|()| window)
            })
        });
        let (open, mut window) = tokio::try_join!(open, window)?;
        if !scope.is_all() {
            let runs = &mut Arc::make_mut(&mut window).runs;
            let is_shown = |version| versions.iter().any(|one| one.version == version);
            runs.retain(|run| scope.has_name(&run.gid) && is_shown(run.version));
            for run in runs {
                if let How::Aborted(cause) = &mut run.how {
                    cause.message.hide(scope);
                }
            }
        }
        let mut counts = wire::SagaRuns::default();
        counts.name = name.into();
        counts.counted_at_ms = open.at_ms;
        counts.window = window.view();
        counts.versions = versions.iter().map(|one| version(one, &open, &window)).collect();
        counts.pending_starts = versions.iter().filter_map(|one| open.starts.of(one)).collect();
        counts.unchecked.clone_from(&open.unchecked);
        Ok(counts)
    }
}

impl Open {
    /// Adds up the counts of all coordinators.
    async fn count(coordinator: &Coordinator, scope: Scope) -> Result<Self, Rejected> {
        // A start stays pending until its run is stored, so in this order one count has it.
        let (starts, unchecked) = AllStarts::count(coordinator, &scope).await?;
        let mut open = Self { starts, unchecked, ..Self::default() };
        let count = CountRuns { scope };
        let all = coordinator.role().gather(count.clone(), count.count(coordinator)).await?;
        open.unchecked.extend(all.unchecked("open runs"));
        for (saga, runs) in all.found().flatten() {
            add_runs(open.versions.entry(saga.into()).or_default(), runs);
        }
        Ok(Self { at_ms: coordinator.role().time_of_day_ms(), ..open })
    }

    /// The runs of one saga whose gids are in a scope. The shared counts of those that only wait
    /// know no gids, so these are listed.
    async fn within(
        coordinator: &Coordinator,
        name: &str,
        versions: &[&wire::SagaDefinition],
        scope: &Scope,
    ) -> Result<Self, Rejected> {
        let mut open = Self::count(coordinator, scope.clone()).await?;
        let filter =
            wire::ListFilter { saga: Some(name.into()), waiting: Some(true), ..Default::default() };
        let page = coordinator.api().lines_within(filter, scope).await?;
        open.unchecked.extend(page.unchecked);
        for definition in versions {
            let saga = format!("{name}@{}", definition.version);
            let runs = open.versions.entry(saga.as_str().into()).or_default();
            runs.branches.resize_with(definition.branches.len(), Default::default);
            for line in page.transactions.iter().filter(|line| line.saga.as_ref() == Some(&saga)) {
                runs.open += 1;
                runs.waiting += 1;
                for (runs, branch) in runs.branches.iter_mut().zip(&definition.branches) {
                    if line.waiting.iter().any(|it| it.branch.as_ref() == Some(&branch.name)) {
                        runs.waiting.count += 1;
                        add_example(&mut runs.waiting, &line.gid);
                    }
                }
            }
        }
        Ok(open)
    }

    fn of(positions: Vec<(Arc<str>, RunPosition)>, waiting: Vec<WaitingRuns>) -> Versions {
        let mut versions: HashMap<_, wire::VersionRuns> = HashMap::new();
        for (gid, RunPosition { saga, undoes, at_work, stuck, waiting }) in positions {
            let runs = versions.entry(saga).or_default();
            runs.open += 1;
            runs.stuck += u64::from(stuck != 0);
            for (at, branch) in branches(runs, at_work | stuck | waiting) {
                let runs = match ((stuck >> at) & 1, (waiting >> at) & 1) {
                    (1, _) => &mut branch.stuck,
                    (_, 1) => &mut branch.waiting,
                    _ if undoes => &mut branch.undoing,
                    _ => &mut branch.doing,
                };
                runs.count += 1;
                add_example(runs, &gid);
            }
        }
        for WaitingRuns { place, count, gids } in waiting {
            let Some(saga) = place.saga else { continue };
            let runs = versions.entry(saga.into()).or_default();
            runs.open += count;
            runs.waiting += count;
            for (_, branch) in branches(runs, place.branches) {
                branch.waiting.count += count;
                gids.iter().for_each(|gid| add_example(&mut branch.waiting, gid));
            }
        }
        versions
    }
}

/// Adds the open runs of one share.
fn add_runs(sum: &mut wire::VersionRuns, more: wire::VersionRuns) {
    sum.open += more.open;
    sum.stuck += more.stuck;
    sum.waiting += more.waiting;
    sum.branches.resize_with(more.branches.len().max(sum.branches.len()), Default::default);
    for (sum, more) in sum.branches.iter_mut().zip(more.branches) {
        for (sum, more) in [
            (&mut sum.doing, more.doing),
            (&mut sum.undoing, more.undoing),
            (&mut sum.stuck, more.stuck),
            (&mut sum.waiting, more.waiting),
        ] {
            sum.count += more.count;
            more.gids.iter().for_each(|gid| add_example(sum, gid));
        }
    }
}

/// The counts of the branches that have a bit in `set`, each with its index.
fn branches(
    runs: &mut wire::VersionRuns,
    set: u64,
) -> impl Iterator<Item = (usize, &mut wire::BranchRuns)> {
    let needed = (u64::BITS - set.leading_zeros()) as usize;
    runs.branches.resize_with(needed.max(runs.branches.len()), Default::default);
    runs.branches.iter_mut().enumerate().filter(move |(at, _)| (set >> at) & 1 == 1)
}

/// Names the lowest gids, so that they stay the same from one count to the next.
pub(super) fn add_example(runs: &mut wire::SomeRuns, gid: &str) {
    let at = runs.gids.partition_point(|there| there.as_str() < gid);
    if at < GIDS_MAX {
        runs.gids.insert(at, gid.into());
        runs.gids.truncate(GIDS_MAX);
    }
}

fn version(definition: &wire::SagaDefinition, open: &Open, window: &Window) -> wire::VersionRuns {
    let wire::SagaDefinition { name, version, branches, .. } = definition;
    let mut runs = open.versions.get(&*format!("{name}@{version}")).cloned().unwrap_or_default();
    runs.version = *version;
    runs.branches.resize_with(branches.len(), Default::default);
    for (runs, branch) in runs.branches.iter_mut().zip(branches) {
        runs.name.clone_from(&branch.name);
    }
    for run in window.runs.iter().filter(|run| run.version == *version) {
        match &run.how {
            How::Committed => runs.committed += 1,
            How::Mixed => runs.mixed += 1,
            How::Aborted(cause) => {
                runs.aborted += 1;
                add_failure(&mut runs.failures, cause, &run.gid);
            }
        }
    }
    runs.failures.sort_by_key(|failure| Reverse(failure.runs.count));
    runs
}

fn add_failure(failures: &mut Vec<wire::RunFailure>, cause: &wire::RunFailure, gid: &str) {
    let is_same = |one: &wire::RunFailure| one.branch == cause.branch && one.code == cause.code;
    let at = failures.iter().position(is_same).unwrap_or_else(|| {
        failures.push(cause.clone());
        failures.len() - 1
    });
    let runs = &mut failures[at].runs;
    runs.count += 1;
    if runs.gids.len() < GIDS_MAX {
        runs.gids.push(gid.into());
    }
}
