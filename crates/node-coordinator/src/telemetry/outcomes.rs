//! Remembers how the latest transactions have ended, in memory and within fixed limits. The
//! operators' overview uses this to count a scope's commits and aborts of the last hour, and to
//! find a *workload* (a saga, or a set of resources) whose runs keep failing.
//!
//! The table in `troubles.rs` cannot show such failures: it has only open transactions, and a run
//! that is aborted at once is never open for long.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    hash::{BuildHasher as _, Hash as _, Hasher as _},
    sync::Arc,
};

use foldhash::quality::RandomState;
use handfast_core::{
    transaction::{Decision, Known, Reason},
    vote::Cause,
};
use handfast_node_base::platform::scope::Scope;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

const HOUR_MS: u64 = 3_600_000;
/// Most ended transactions that are remembered.
const ENDED_MAX: usize = 32_768;
/// Most workloads that are remembered, and most failures of each.
const WORKLOADS_MAX: usize = 1_024;
const FAILURES_MAX: usize = 100;
/// So many commits in a row end the failures of a workload. One may be luck.
const COMMITS_TO_RECOVER: u32 = 3;
/// The codes of aborts that do not suggest that the next run will fail.
const NO_FAILURES: [&str; 3] = ["caller_abort", "node_restarted", "taken_over"];

/// The latest outcomes at one coordinator.
pub(crate) struct Outcomes {
    hasher: RandomState,
    runs: Mutex<RecentRuns>,
}

#[derive(Default)]
struct RecentRuns {
    ended: VecDeque<EndedRun>,
    /// `ended` has every transaction that has ended since this time, in ms since 1970.
    since_ms: u64,
    /// By a hash of the workload, so that a known one is found without an allocation.
    streaks: HashMap<u64, Streak, RandomState>,
}

/// What similar transactions have in common, and what a scope needs to know besides the gid.
struct Workload {
    /// Without its version.
    saga: Option<String>,
    resources: BTreeSet<String>,
}

struct EndedRun {
    gid: Arc<str>,
    workload: Arc<Workload>,
    at_ms: u64,
    is_committed: bool,
}

/// The failures of a workload since it last worked.
struct Streak {
    workload: Arc<Workload>,
    commits_in_a_row: u32,
    worked_at_ms: u64,
    failures: VecDeque<FailedRun>,
}

/// A transaction that was aborted by a fault. It has no message, since that may quote its input.
#[derive(Clone, Serialize, Deserialize)]
pub struct FailedRun {
    /// The gid of the aborted transaction.
    pub gid: String,
    /// When it aborted, in ms since 1970.
    pub at_ms: u64,
    /// The saga that it ran, if any.
    pub saga: Option<String>,
    /// The code of the abort's reason.
    pub code: String,
    /// The branch that failed, if the reason names one.
    pub branch: Option<String>,
    /// The resource of that branch.
    pub resource: Option<String>,
    /// Whether failures before it were forgotten.
    pub follows_more: bool,
}

/// The outcomes in a scope, at one coordinator or at all.
#[derive(Default, Serialize, Deserialize)]
pub struct RecentOutcomes {
    /// How many transactions have committed since `since_ms`. These three fields are only filled
    /// for a scope that has lists.
    pub committed: u64,
    /// How many transactions have aborted since `since_ms`.
    pub aborted: u64,
    /// When the counts begin, in ms since 1970.
    pub since_ms: u64,
    /// By [`Workload::name`]: when it last worked, and failures.
    streaks: BTreeMap<String, (u64, Vec<FailedRun>)>,
}

impl Outcomes {
    pub(crate) fn new(now_ms: u64) -> Self {
        let runs = RecentRuns { since_ms: now_ms, ..RecentRuns::default() };
        Self { hasher: RandomState::default(), runs: Mutex::new(runs) }
    }

    /// Notes a transaction, if it is applied everywhere as decided.
    pub(crate) fn note(&self, gid: &Arc<str>, known: &Known, at_ms: u64) {
        let decision = known.decision.as_ref().filter(|_| known.finished && !known.is_mixed());
        let Some(decision) = decision else { return };
        let saga = crate::model::view::saga_name(known);
        let mut hasher = self.hasher.build_hasher();
        saga.hash(&mut hasher);
        known.own_resources().for_each(|resource| resource.hash(&mut hasher));
        let mut runs = self.runs.lock();
        let streak = runs.streak(hasher.finish(), || Workload {
            saga: saga.map(Into::into),
            resources: known.own_resources().map(Into::into).collect(),
        });
        match decision {
            Decision::Commit => streak.add_commit(at_ms),
            Decision::Abort(reason) if is_failure(reason) => {
                let branch =
                    known.branches.iter().find(|it| Some(&it.name) == reason.branch.as_ref());
                streak.add(FailedRun {
                    gid: gid.to_string(),
                    at_ms,
                    saga: saga.map(Into::into),
                    code: reason.refusal.code.clone(),
                    branch: reason.branch.clone(),
                    resource: branch.map(|it| it.resource.clone()).filter(|it| !it.is_empty()),
                    follows_more: false,
                });
            }
            Decision::Abort(_) => {}
        }
        let workload = Arc::clone(&streak.workload);
        let is_committed = *decision == Decision::Commit;
        if runs.ended.len() == ENDED_MAX {
            runs.since_ms = runs.ended.pop_front().map_or(at_ms, |first| first.at_ms);
        }
        runs.ended.push_back(EndedRun { gid: Arc::clone(gid), workload, at_ms, is_committed });
    }

    /// The last hour of a scope.
    pub(crate) fn within(&self, scope: &Scope, now_ms: u64) -> RecentOutcomes {
        let runs = self.runs.lock();
        let from_ms = now_ms.saturating_sub(HOUR_MS);
        let mut recent = RecentOutcomes::default();
        if !scope.is_all() {
            recent.since_ms = runs.since_ms.max(from_ms);
            let ended = runs.ended.iter().rev().take_while(|run| run.at_ms >= from_ms);
            for run in ended.filter(|run| run.workload.is_in(scope, &run.gid)) {
                recent.committed += u64::from(run.is_committed);
                recent.aborted += u64::from(!run.is_committed);
            }
        }
        for Streak { workload, worked_at_ms, failures, .. } in runs.streaks.values() {
            let is_shown =
                |run: &&FailedRun| run.at_ms >= from_ms && workload.is_in(scope, &run.gid);
            let failures = failures.iter().filter(is_shown).cloned().collect();
            recent.add(workload.name(), (*worked_at_ms, failures));
        }
        recent
    }
}

/// Whether an abort shows a fault. A refusal for business reasons is normal work.
fn is_failure(Reason { refusal, .. }: &Reason) -> bool {
    refusal.cause != Cause::Business && !NO_FAILURES.contains(&&*refusal.code)
}

impl RecentRuns {
    fn streak(&mut self, hash: u64, workload: impl FnOnce() -> Workload) -> &mut Streak {
        if self.streaks.len() >= WORKLOADS_MAX && !self.streaks.contains_key(&hash) {
            // Evict half of the workloads at once, so that this is rare. The latest failures stay.
            let mut all = Vec::from_iter(self.streaks.drain());
            all.sort_by_key(|(_, it)| (it.failures.back().map(|run| run.at_ms), it.worked_at_ms));
            self.streaks.extend(all.drain(WORKLOADS_MAX / 2..));
        }
        self.streaks.entry(hash).or_insert_with(|| Streak {
            workload: Arc::new(workload()),
            commits_in_a_row: 0,
            worked_at_ms: 0,
            failures: VecDeque::new(),
        })
    }
}

impl Streak {
    fn add_commit(&mut self, at_ms: u64) {
        self.commits_in_a_row = self.commits_in_a_row.saturating_add(1);
        if self.commits_in_a_row >= COMMITS_TO_RECOVER {
            (self.worked_at_ms, self.failures) = (at_ms, VecDeque::new());
        }
    }

    fn add(&mut self, failure: FailedRun) {
        self.commits_in_a_row = 0;
        if self.failures.len() == FAILURES_MAX {
            self.failures.pop_front();
            self.failures[0].follows_more = true;
        }
        self.failures.push_back(failure);
    }
}

impl Workload {
    fn is_in(&self, scope: &Scope, gid: &str) -> bool {
        let resources = self.resources.iter().map(String::as_str);
        scope.has_transaction(gid, self.saga.as_deref(), resources)
    }

    /// The same for all versions of a saga.
    fn name(&self) -> String {
        self.saga.clone().unwrap_or_else(|| format!("{:?}", self.resources))
    }
}

impl RecentOutcomes {
    fn add(&mut self, workload: String, (worked_at_ms, failures): (u64, Vec<FailedRun>)) {
        let known = self.streaks.entry(workload).or_default();
        known.0 = known.0.max(worked_at_ms);
        known.1.extend(failures);
    }

    /// Adds those of another coordinator.
    pub fn join(&mut self, more: Self) {
        self.committed += more.committed;
        self.aborted += more.aborted;
        self.since_ms = self.since_ms.max(more.since_ms);
        more.streaks.into_iter().for_each(|(workload, streak)| self.add(workload, streak));
    }

    /// The failures after which similar transactions have not worked at any coordinator.
    pub fn failures(&self) -> impl Iterator<Item = &FailedRun> {
        self.streaks.values().flat_map(|(worked_at_ms, failures)| {
            failures.iter().filter(move |run| run.at_ms >= *worked_at_ms)
        })
    }
}
