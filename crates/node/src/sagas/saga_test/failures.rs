//! Tries every failure of a definition.

use std::collections::{BTreeSet, VecDeque};

use handfast_wire::Branch;
use serde::Serialize;
use serde_json::json;

use super::{
    Report, SagaTest, Scenario, StepResult,
    run::Run,
    scenario::{Script, Target, name_of},
};

/// The most paths that are tried. Each fallback, and each wait with several ends, multiplies them.
const PATHS_MAX: usize = 10_000;

/// What has come of all failures.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FailureReport {
    /// How many paths were tried.
    pub tried: usize,
    /// False if there are more paths than the limit.
    pub is_complete: bool,
    /// The paths that end stuck, or leave an effect without its undo.
    pub flawed: Vec<FailurePath>,
    /// The paths that need an operator in a way that the definition accepts.
    pub accepted: Vec<FailurePath>,
    /// The branches that no path has reached, so that their failures are not tried.
    pub not_reached: Vec<String>,
    /// What was made up.
    pub notes: Vec<String>,
}

/// One way through a definition.
#[derive(Clone, Debug, Serialize)]
pub struct FailurePath {
    /// The flags of `saga test` that play it.
    pub flags: Vec<String>,
    /// How it ends. Its entries are left out.
    #[serde(flatten)]
    pub report: Report,
}

/// A script that is still to be played.
struct UnplayedPath {
    script: Script,
    /// How many of its first steps and waits have had their failures tried.
    passed: usize,
}

impl SagaTest {
    /// Tries a refusal, a timeout and a lost response at each step that the scenario reaches, and
    /// each end of each wait. Of a list, it takes the first and the last item.
    ///
    /// # Errors
    /// As for [`Self::run`].
    pub fn every_failure(&self, scenario: &Scenario) -> Result<FailureReport, String> {
        let (begin, notes) = self.begin(scenario)?;
        let given = Script { ends_waits: true, ..Script::of(scenario, &self.definition)? };
        let branches = &self.definition.branches;
        let (mut found, mut reached) = (FailureReport { notes, ..<_>::default() }, BTreeSet::new());
        let mut paths = VecDeque::from([UnplayedPath { script: given.clone(), passed: 0 }]);
        while found.tried < PATHS_MAX
            && let Some(UnplayedPath { script, passed }) = paths.pop_front()
        {
            let (report, begun) = Run::new(self, &script).play(begin.clone());
            found.tried += 1;
            reached.extend(begun.iter().map(|(branch, _)| usize::from(*branch)));
            for (at, target) in begun.iter().enumerate().skip(passed) {
                let branch = &branches[usize::from(target.0)];
                let is_fixed =
                    given.result(*target).is_some_and(|it| !matches!(it, StepResult::Output(_)));
                let others = (!is_fixed && is_edge(&begun, *target)).then(|| others(branch));
                for (result, goes_on) in others.into_iter().flatten() {
                    let mut script = script.clone();
                    script.results.insert(*target, result);
                    paths.push_back(UnplayedPath {
                        script,
                        passed: if goes_on { at + 1 } else { usize::MAX },
                    });
                }
            }
            paths.truncate(PATHS_MAX);
            let list = if report.has_flaw() { &mut found.flawed } else { &mut found.accepted };
            if report.has_flaw() || !report.stuck.is_empty() {
                let report = Report { entries: Vec::new(), notes: Vec::new(), ..report };
                list.push(FailurePath { flags: flags(branches, &script, &begun), report });
            }
        }
        found.is_complete = paths.is_empty();
        let may_fail = |branch: &Branch| {
            !branch.wait && branch.kind != Some(handfast_wire::BranchKind::Deliver)
        };
        let others =
            branches.iter().enumerate().filter(|(at, it)| may_fail(it) && !reached.contains(at));
        found.not_reached = others.map(|(_, branch)| branch.name.clone()).collect();
        Ok(found)
    }
}

/// Whether this is a whole branch, or its first or last item.
fn is_edge(begun: &[Target], (branch, item): Target) -> bool {
    let last = || begun.iter().rfind(|(other, _)| *other == branch).and_then(|(_, item)| *item);
    item.is_none_or(|item| item == 0 || Some(item) == last())
}

/// The results of a branch other than success, each with whether the run may go on after it.
fn others(branch: &Branch) -> Vec<(StepResult, bool)> {
    if branch.wait {
        let signals = branch.signal_names().iter().skip(1).cloned().map(StepResult::Signal);
        return signals.chain([StepResult::Timeout]).map(|result| (result, true)).collect();
    }
    let refusal = (StepResult::Refusal(json!({})), branch.continues_on_refusal());
    vec![refusal, (StepResult::Timeout, false), (StepResult::LostResponse, false)]
}

fn flags(branches: &[Branch], script: &Script, begun: &[Target]) -> Vec<String> {
    let flag = |target: &Target| {
        let name = name_of(branches, *target);
        Some(match script.results.get(target) {
            Some(StepResult::Refusal(_)) => format!("--refuse {name}"),
            Some(StepResult::Timeout) => format!("--timeout {name}"),
            Some(StepResult::LostResponse) => format!("--lose {name}"),
            Some(StepResult::Signal(signal)) => format!("--signal {signal}"),
            Some(StepResult::Output(_)) => return None,
            None => format!("--signal {}", branches[usize::from(target.0)].signal_names().first()?),
        })
    };
    begun.iter().filter_map(flag).collect()
}
