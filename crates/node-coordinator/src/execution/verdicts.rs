//! Evaluates the rules of a branch whose turn has come, such as its conditions, its list of items
//! and its time, and sends the verdict to the machine. The rules are expressions over users' data
//! and may be slow, so they are evaluated on a limited number of other threads, and not on the
//! partition's thread. `dispatch` calls this for each `Effect::Check`.

use std::{num::NonZero, sync::Arc, time::Duration};

use handfast_core::{
    id::RunId,
    rules::{Rules, Time, Verdict},
    transaction::{Index, Input, Live, Record},
};
use handfast_log::Entry;
use tokio::sync::Semaphore;

use super::Execution;
use crate::{
    model::{Filling, next_try, replay, verdict},
    resources::Resource,
};

/// The pause before the log is read again after a failure.
const READ_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Limits how many checks run at once, so that they leave processors to commits.
pub(crate) struct Checks(Arc<Semaphore>);

/// A branch whose rules are to be evaluated, with the values that they may use.
pub(crate) struct Check {
    pub(crate) gid: Arc<str>,
    pub(crate) run: RunId,
    pub(crate) branch: Index,
    pub(crate) filling: Filling,
    /// The resource in whose ordered queue it keeps a place meanwhile.
    pub(super) queued_at: Option<Arc<Resource>>,
}

impl Checks {
    pub(crate) fn new() -> Self {
        let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self(Arc::new(Semaphore::new(processors.div_ceil(2))))
    }

    /// Gives the machine its verdict. Nothing is evaluated on the calling thread. If the node stops
    /// first, the next one checks again.
    pub(crate) fn start(&self, execution: &Arc<Execution>, check: Check) {
        if !check.filling.rules(check.branch).is_some_and(has_expressions) {
            let verdict = verdict(&check.filling, check.branch, execution.runs.now_ms());
            return check.answer(execution, verdict);
        }
        let places = Arc::clone(&self.0);
        let for_task = Arc::clone(execution);
        let pin = execution.pin_block(&check.gid);
        execution.role.tasks().spawn_unboxed(async move {
            let _pin = pin;
            if check.is_left_to_later_try(&for_task).await {
                return check.answer(&for_task, Verdict::Skip);
            }
            let place = places.acquire().await;
            let now_ms = for_task.runs.now_ms();
            let evaluate = move || (verdict(&check.filling, check.branch, now_ms), check);
            let Some((verdict, check)) = for_task.role.tasks().blocking(evaluate).await else {
                return;
            };
            drop(place);
            let verdict = check.with_kept_signal(&for_task, verdict).await;
            check.answer(&for_task, verdict);
        });
    }
}

impl Check {
    /// Whether it is a delivery after an abort that another try of the run may make up for.
    async fn is_left_to_later_try(&self, execution: &Execution) -> bool {
        let Some(starter) = self.filling.rules(self.branch).and_then(next_try::marked_starter)
        else {
            return false;
        };
        let entries = self.entries(execution).await;
        let run = replay(&entries).and_then(|it| execution.shown(&self.gid, &it, &Live::default()));
        run.is_some_and(|run| next_try::may_run_again(&run.with_timeline(&entries), starter))
    }

    /// The records of the run. It waits while the log cannot be read.
    async fn entries(&self, execution: &Execution) -> Vec<Entry> {
        loop {
            let gid = Arc::clone(&self.gid);
            match execution.runs.read(move |reader| reader.stream(&gid)).await {
                Ok(entries) => return entries,
                Err(_) => tokio::time::sleep(READ_AGAIN_AFTER).await,
            }
        }
    }

    /// An `until` that has passed does not matter if the wait's signal came before it. A time from
    /// the input was checked when the signal was sent. For any other, the signal's time is that of
    /// its entry in the log.
    async fn with_kept_signal(&self, execution: &Execution, verdict: Verdict) -> Verdict {
        let has_signal = self.filling.rules(self.branch).is_some_and(|it| it.signal.is_some());
        let (now_ms, until_ms) = match verdict {
            Verdict::Go { now_ms, until_ms: Some(at_ms) } if has_signal && at_ms <= now_ms => {
                (now_ms, at_ms)
            }
            other => return other,
        };
        let entries = self.entries(execution).await;
        let was_checked = self.filling.has_time_from_input(self.branch);
        let is_in_time =
            entries.iter().filter(|it| was_checked || it.at_ms < until_ms).any(|entry| {
                let record = serde_json::from_str(&entry.body);
                matches!(record, Ok(Record::Signalled { branch, .. }) if branch == self.branch)
            });
        Verdict::Go { now_ms, until_ms: (!is_in_time).then_some(until_ms) }
    }

    fn answer(self, execution: &Arc<Execution>, verdict: Verdict) {
        let Self { gid, run, branch, queued_at, .. } = self;
        if let (Verdict::Skip, Some(resource)) = (&verdict, &queued_at) {
            execution.settle_order(resource, &gid, |_, other, _| other != branch);
        }
        execution.runs.send(&gid, Input::Checked { run, branch, verdict });
    }
}

/// Whether the rules have expressions or templates to evaluate.
fn has_expressions(rules: &Rules) -> bool {
    let has_condition = rules.only_if.is_some() || rules.require.is_some();
    has_condition || rules.for_each.is_some() || matches!(rules.time, Some(Time::Until(_)))
}
