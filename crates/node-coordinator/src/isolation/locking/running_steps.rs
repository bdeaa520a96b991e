//! Keeps the named locks of an ended transaction while one of its steps may still run. Otherwise
//! the next holder of a lock would work at the same time as that step. `locking.rs` and the sweep
//! ask here before they release locks.
//!
//! The state machine waits for a step only in order to undo it. So a transaction can end while a
//! step without an undo still runs, or a worker's function that has exceeded its timeout.
//!
//! Nothing is stored for this. A later node or share finds the locks still held, and the log shows
//! the steps that may run. It waits until their workers have had the time to renew their leases,
//! and until their other calls have timed out.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::{
    plan::Kind,
    share::{BLOCKS, Blocks, block},
    transaction::{Decision, Known, Voted},
};
use parking_lot::Mutex;

use crate::resources::{Resources, workers::Workers};

/// Time between two looks at the steps of an ended transaction.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The steps that may be running, by the gids of their transactions.
pub(crate) struct RunningSteps {
    resources: Arc<Resources>,
    /// How many calls of steps are under way. Those of workers are in the workers' own tables.
    calls: Mutex<HashMap<Arc<str>, usize>>,
    /// The ended transactions whose locks wait for a step.
    awaited: Mutex<HashSet<Arc<str>>>,
    /// When each block (hash slot of gids) came to this process.
    came_at: Mutex<Vec<Instant>>,
}

/// Counts a call of a step as under way until it is dropped.
pub(crate) struct StepCall<'a> {
    steps: &'a RunningSteps,
    gid: &'a str,
}

/// Where a transaction has run.
#[derive(Clone, Copy)]
pub(super) enum Origin {
    /// Only in this process, which therefore knows all of its calls.
    Here,
    /// Also at an earlier node or share, whether it has ended there or here.
    Elsewhere,
    /// No longer known. Its end or an earlier sweep has begun any wait for its functions.
    Forgotten,
}

/// A step that an earlier node or share may have called.
enum InheritedStep {
    Function(Arc<Workers>),
    /// A call to a service, with its time limit.
    Call(Duration),
}

impl RunningSteps {
    pub(crate) fn new(resources: &Arc<Resources>) -> Arc<Self> {
        Arc::new(Self {
            resources: Arc::clone(resources),
            calls: Mutex::default(),
            awaited: Mutex::default(),
            came_at: Mutex::new(vec![Instant::now(); BLOCKS]),
        })
    }

    pub(super) fn begin_call<'a>(&'a self, gid: &'a Arc<str>) -> StepCall<'a> {
        *self.calls.lock().entry(Arc::clone(gid)).or_default() += 1;
        StepCall { steps: self, gid }
    }

    pub(crate) fn blocks_came(&self, blocks: Blocks) {
        let mut came_at = self.came_at.lock();
        let now = Instant::now();
        blocks.iter().for_each(|block| came_at[usize::from(block)] = now);
    }

    pub(super) fn are_awaited(&self, gid: &str) -> bool {
        self.awaited.lock().contains(gid)
    }

    /// Whether an ended transaction must keep its locks. If so, `afterwards` runs when its steps
    /// have ended, unless an earlier call waits already.
    pub(super) fn keep_locks<F: Future<Output = ()> + Send>(
        self: &Arc<Self>,
        gid: &str,
        (known, origin): (&Known, Origin),
        afterwards: impl FnOnce(Arc<str>) -> F + Send + 'static,
    ) -> bool {
        if known.has_never_left_queue() {
            return false;
        }
        let inherited = self.inherited(known, origin);
        if !self.are_awaited(gid) && !self.may_run(gid, &inherited) {
            return false;
        }
        let steps = Arc::clone(self);
        let gid = Arc::<str>::from(gid);
        if self.awaited.lock().insert(Arc::clone(&gid)) {
            tracing::info!(gid = &*gid, "its locks are kept while one of its steps may still run");
            self.resources.runs().role().tasks().spawn(async move {
                while steps.may_run(&gid, &inherited) {
                    tokio::time::sleep(LOOK_EVERY).await;
                }
                steps.awaited.lock().remove(&gid);
                afterwards(gid).await;
            });
        }
        true
    }

    fn inherited(&self, known: &Known, origin: Origin) -> Vec<InheritedStep> {
        match origin {
            Origin::Here => Vec::new(),
            Origin::Forgotten => self.in_doubt(known),
            Origin::Elsewhere => {
                // The log does not show a function that has outrun its timeout, if a later attempt
                // has ended its step.
                let resources =
                    known.branches.iter().filter_map(|it| self.resources.get(&it.resource));
                let workers = resources.filter_map(|resource| resource.workers.clone());
                workers.map(InheritedStep::Function).chain(self.in_doubt(known)).collect()
            }
        }
    }

    /// The steps without an undo that an abort has left in doubt.
    fn in_doubt(&self, known: &Known) -> Vec<InheritedStep> {
        let (Some(plan), Some(Decision::Abort(_))) = (&known.plan, &known.decision) else {
            return Vec::new();
        };
        let in_doubt = (0..).zip(&known.branches).filter(|(at, branch)| {
            plan.kind(*at) == Kind::Step && branch.vote == Voted::Unknown && !plan.has_undo(*at)
        });
        let steps = in_doubt.filter_map(|(at, branch)| {
            let resource = self.resources.get(&branch.resource)?;
            let limit = Duration::from_millis(plan.patience(at).call_ms).min(resource.call_within);
            let function = resource.workers.clone().map(InheritedStep::Function);
            Some(function.unwrap_or(InheritedStep::Call(limit)))
        });
        steps.collect()
    }

    fn may_run(&self, gid: &str, inherited: &[InheritedStep]) -> bool {
        let here_for = self.came_at.lock()[usize::from(block(gid))].elapsed();
        let may_run_unseen = |step: &InheritedStep| match step {
            InheritedStep::Function(workers) => workers.may_attach(gid),
            InheritedStep::Call(limit) => here_for < *limit,
        };
        let is_called = self.calls.lock().contains_key(gid);
        // In this order: an attempt that attaches in between is then seen.
        is_called
            || inherited.iter().any(may_run_unseen)
            || self.resources.all_workers().any(|workers| workers.is_running(gid))
    }
}

impl Drop for StepCall<'_> {
    fn drop(&mut self) {
        let mut calls = self.steps.calls.lock();
        match calls.get_mut(self.gid) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = calls.remove(self.gid),
        }
    }
}
