//! Which steps of a saga fail, and how often, among its last runs that had a failure.

use std::{cmp::Reverse, sync::Arc};

use handfast_core::transaction::{Known, Saved};
use handfast_log::{Line, ListQuery, LogError, LogReader, Position};
use handfast_node_base::{platform::scope::Hide as _, problem::Problem};
use handfast_node_coordinator::{Coordinator, known_from};
use handfast_wire as wire;

use super::{Definitions, window::version_in};

/// Most runs that are counted.
const RUNS_MAX: usize = 200;
/// Most pages of one look.
const PAGES_MAX: usize = 5;

/// The failures of one run, up to a position of the log.
#[derive(Clone)]
pub(super) struct RunFailures {
    gid: String,
    version: u32,
    position: Position,
    failures: Vec<wire::StepFailure>,
}

impl Definitions {
    /// The failing steps of a saga, the most frequent first.
    pub(super) async fn failing_steps(
        &self,
        name: &str,
    ) -> Result<Vec<wire::FailingStep>, Problem> {
        let shared = Arc::clone(self.counts.failures.lock().entry(name.into()).or_default());
        let runs = shared.get(|before| {
            let name = name.to_owned();
            self.transactions.coordinator().read_log(move |log, _| read(log, &name, &before))
        });
        let mut steps = Vec::new();
        for run in runs.await?.iter() {
            if self.scope.has_name(&run.gid) && self.find(name, Some(run.version)).is_ok() {
                run.failures.iter().for_each(|failure| count(&mut steps, run, failure));
            }
        }
        steps.iter_mut().for_each(|step| step.last_failure.message.hide(&self.scope));
        steps.sort_by_key(|step| Reverse((step.runs, step.failed_attempts)));
        Ok(steps)
    }
}

fn count(steps: &mut Vec<wire::FailingStep>, run: &RunFailures, failure: &wire::StepFailure) {
    let is_same = |step: &wire::FailingStep| {
        let last = &step.last_failure;
        step.version == run.version && last.branch == failure.branch && last.verb == failure.verb
    };
    let at = steps.iter().position(is_same).unwrap_or_else(|| {
        steps.push(wire::FailingStep::default());
        steps.len() - 1
    });
    let step = &mut steps[at];
    if step.runs == 0 || failure.at_ms > step.last_failure.at_ms {
        step.version = run.version;
        step.gid = run.gid.clone();
        step.last_failure = failure.clone();
    }
    step.runs += 1;
    step.failed_attempts += u64::from(failure.failed_attempts);
}

/// Replays only the runs that have changed since `before` was read. Blocks.
fn read(
    log: &dyn LogReader,
    saga: &str,
    before: &[RunFailures],
) -> Result<Vec<RunFailures>, LogError> {
    let mut query = ListQuery {
        label: Some(Known::FAILED.into()),
        starts: Some(format!("!saga={saga}@")),
        ..ListQuery::default()
    };
    let mut runs = Vec::new();
    for _ in 0..PAGES_MAX {
        query.limit = RUNS_MAX - runs.len();
        let page = log.list(&query)?;
        for Line { name: gid, label, last_position: position, .. } in page.lines {
            let Some(version) = version_in(&label, saga) else { continue };
            let failures = match before.iter().find(|run| run.position == position) {
                Some(unchanged) => unchanged.failures.clone(),
                None => failures_of(log, &gid)?,
            };
            runs.push(RunFailures { gid, version, position, failures });
        }
        query.before = page.next;
        if page.next.is_none() || runs.len() >= RUNS_MAX {
            break;
        }
    }
    Ok(runs)
}

/// A damaged run has none, so that it does not hide the others.
fn failures_of(log: &dyn LogReader, gid: &str) -> Result<Vec<wire::StepFailure>, LogError> {
    let entries = match log.stream(gid) {
        Err(LogError::DamagedStream { .. }) => Vec::new(),
        read => read?,
    };
    Ok(Coordinator::recorded_failures(&Saved { known: known_from(&entries) }))
}
