//! Compares SQL steps and deliveries with the table of steps in their database.
//!
//! It goes by a run's records, because only they tell a step that has committed from one that an
//! operator has declared done, which has no mark. A run becomes mixed only when it is decided and
//! its branch has ended. Until then it is *followed*: each search compares it again.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use handfast_core::{
    id::{BranchId, RunId},
    plan::Kind,
    transaction::{Decision, Fate, Index, ItemEnd, ItemIndex, Known, Record, Saved},
};
use handfast_log::{Entry, LogError, LogReader};
use handfast_participants::{EndedStep, Mark};
use handfast_runtime::now_ms;
use handfast_wire as wire;
use parking_lot::Mutex;

use super::{Difference, WITHIN, shares};
use crate::{
    model::{Rejected, replay},
    recovery::Recovery,
    resources::Resource,
};

/// Most runs that are followed at one resource.
const FOLLOWED_MAX: usize = 1_000;
/// Most items that a finding names.
const ITEMS_MAX: usize = 20;

/// A do, delivery or undo whose commit the log has recorded.
pub(super) struct RecordedStep {
    gid: String,
    run: RunId,
    branch: Index,
    name: String,
    item: Option<ItemIndex>,
    is_undone: bool,
    /// Whether its loss can make the run mixed now.
    has_ended: bool,
    at_ms: u64,
    /// When its run first finished. Its mark is removed a day after that.
    finished_ms: Option<u64>,
    changed_ms: u64,
}

#[derive(Default)]
pub(super) struct ComparedSteps {
    pub found: Vec<wire::Differing>,
    /// How many steps the database could not tell about.
    pub untold: u64,
    /// The runs that have lost a step, and cannot become mixed yet.
    pub open: BTreeSet<String>,
    differences: Vec<Difference>,
}

/// The gids of the followed runs, by resource.
#[derive(Default)]
pub(super) struct FollowedRuns(Mutex<BTreeMap<String, BTreeSet<String>>>);

impl FollowedRuns {
    pub fn has_any(&self, resource: &str) -> bool {
        self.0.lock().get(resource).is_some_and(|gids| !gids.is_empty())
    }

    fn add(&self, resource: &str, gids: &BTreeSet<String>) {
        let mut all = self.0.lock();
        let followed = all.entry(resource.into()).or_default();
        let room = FOLLOWED_MAX.saturating_sub(followed.len());
        followed.extend(gids.iter().take(room).cloned());
    }

    fn take(&self, resource: &str) -> BTreeSet<String> {
        self.0.lock().remove(resource).unwrap_or_default()
    }
}

/// The steps of a run at one resource whose marks show whether they are lost. The dos of an aborted
/// run are left out: an undo that finds no mark becomes stuck by itself.
pub(super) fn recorded(
    gid: &str,
    saved: &Saved,
    entries: &[Entry],
    resource: &str,
) -> Vec<RecordedStep> {
    let Some(known) = saved.known.as_ref().filter(|it| !it.is_erased()) else { return Vec::new() };
    if !(0..).take(known.branches.len()).any(|at| is_compared(known, at, resource)) {
        return Vec::new();
    }
    let is_aborted = matches!(known.decision, Some(Decision::Abort(_)));
    let changed_ms = entries.last().map_or(0, |entry| entry.at_ms);
    let mut finished_ms = None;
    let mut steps = Vec::new();
    for entry in entries {
        let (branch, item, is_applied) = match serde_json::from_str::<Record>(&entry.body) {
            Ok(Record::Done { branch, declared: None, .. }) => (branch, None, false),
            Ok(Record::Applied { branch, .. }) => (branch, None, true),
            Ok(Record::ItemEnded { branch, item, end, declared: None, .. })
                if matches!(end, ItemEnd::Done | ItemEnd::Applied) =>
            {
                (branch, Some(item), end == ItemEnd::Applied)
            }
            Ok(Record::Finished) => {
                finished_ms = finished_ms.or(Some(entry.at_ms));
                continue;
            }
            _ => continue,
        };
        let is_step = known.kind(branch) == Kind::Step;
        let counts = if is_step { is_applied == is_aborted } else { is_applied };
        // A branch with a list has no mark of its own.
        let has_mark = item.is_some() == known.items(branch).is_some();
        if counts && has_mark && is_compared(known, branch, resource) {
            steps.push(RecordedStep {
                gid: gid.into(),
                run: known.run,
                branch,
                name: known.branches[usize::from(branch)].name.clone(),
                item,
                is_undone: is_step && is_applied,
                has_ended: known.sql_call_ended(branch).is_some(),
                at_ms: entry.at_ms,
                finished_ms: None,
                changed_ms,
            });
        }
    }
    for step in &mut steps {
        step.finished_ms = finished_ms;
    }
    steps
}

/// A branch that an operator has been shown, or has resolved, is left out.
fn is_compared(known: &Known, at: Index, resource: &str) -> bool {
    known.is_sql_call(at)
        && known.branches.get(usize::from(at)).is_some_and(|branch| {
            let is_resolved = matches!(branch.fate, Fate::Resolved { .. });
            branch.resource == resource && !branch.is_against && !is_resolved
        })
}

/// Makes the runs mixed that have lost a step, or follows them, unless it is a dry run.
pub(super) async fn compare(
    recovery: &Recovery,
    resource: &Resource,
    steps: &[RecordedStep],
    is_dry: bool,
) -> Result<ComparedSteps, Rejected> {
    if steps.is_empty() {
        return Ok(ComparedSteps::default());
    }
    let marks = resource.participant.step_marks(questions(recovery, steps));
    let marks = match tokio::time::timeout(WITHIN, marks).await {
        Ok(marks) => marks.map_err(|fault| Rejected::NoAnswer(fault.0))?,
        Err(_) => return Err(Rejected::NoAnswer(format!("no answer within {WITHIN:?}"))),
    };
    let mut compared = judge(steps, &marks);
    if !is_dry {
        recovery.servers.followed.add(&resource.name, &compared.open);
        if !compared.differences.is_empty() {
            shares::tell(recovery, std::mem::take(&mut compared.differences)).await?;
        }
    }
    Ok(compared)
}

fn questions(recovery: &Recovery, steps: &[RecordedStep]) -> Vec<EndedStep> {
    let now_ms = now_ms();
    let since = |at_ms: u64| Duration::from_millis(now_ms.saturating_sub(at_ms));
    let question = |step: &RecordedStep| {
        // The end of a run from before a loss may be in the lost part of the log.
        let finished_ms = match recovery.runs.loss().is_before(step.run) {
            true => step.at_ms,
            false => step.finished_ms.unwrap_or(now_ms),
        };
        let cluster = recovery.runs.cluster().clone();
        EndedStep {
            branch: BranchId { cluster, run: step.run, index: step.branch },
            item: step.item,
            is_undone: step.is_undone,
            age: since(step.at_ms),
            finished_for: since(finished_ms),
        }
    };
    steps.iter().map(question).collect()
}

fn judge(steps: &[RecordedStep], marks: &[Mark]) -> ComparedSteps {
    let mut compared = ComparedSteps::default();
    let mut lost = BTreeMap::<(RunId, Index), (&RecordedStep, Vec<ItemIndex>)>::new();
    for (step, mark) in steps.iter().zip(marks) {
        if *mark == Mark::Unknown {
            compared.untold += 1;
        } else if (*mark == Mark::Present) == step.is_undone {
            let (_, items) = lost.entry((step.run, step.branch)).or_insert((step, Vec::new()));
            items.extend(step.item);
        }
    }
    for (step, mut items) in lost.into_values() {
        let gid = step.gid.clone();
        // The work of a step whose undo is lost is there.
        let committed = step.is_undone;
        compared.found.push(wire::Differing {
            gid: gid.clone(),
            branch: step.name.clone(),
            committed,
            changed_at_ms: step.changed_ms,
        });
        if step.has_ended {
            items.truncate(ITEMS_MAX);
            let RecordedStep { run, branch, .. } = *step;
            compared.differences.push(Difference { gid, run, branch, committed, items });
        } else {
            compared.open.insert(gid);
        }
    }
    compared
}

pub(super) fn tell_of_open_runs(resource: &Resource, open: &BTreeSet<String>) {
    for gid in open {
        tracing::error!(
            resource = resource.name,
            gid,
            "the database has lost a step of a run that is still open: it becomes mixed when it \
             commits, so consider `handfast tx abort`"
        );
    }
}

/// Compares the followed runs again. Those that still cannot become mixed stay followed.
pub(crate) async fn compare_followed(recovery: Arc<Recovery>, resource: Arc<Resource>) {
    let gids = recovery.servers.followed.take(&resource.name);
    let name = resource.name.clone();
    let wanted = gids.clone();
    let read = recovery.runs.read(move |reader| read_steps(reader, &wanted, &name)).await;
    let is_compared = match read {
        Ok(steps) => compare(&recovery, &resource, &steps, false).await.is_ok(),
        Err(_) => false,
    };
    if !is_compared {
        recovery.servers.followed.add(&resource.name, &gids);
    }
}

fn read_steps(
    reader: &dyn LogReader,
    gids: &BTreeSet<String>,
    resource: &str,
) -> Result<Vec<RecordedStep>, LogError> {
    let mut steps = Vec::new();
    for gid in gids {
        let entries = match reader.stream(gid) {
            Err(LogError::DamagedStream { .. }) => continue,
            entries => entries?,
        };
        if let Some(saved) = replay(&entries) {
            steps.extend(recorded(gid, &saved, &entries, resource));
        }
    }
    Ok(steps)
}
