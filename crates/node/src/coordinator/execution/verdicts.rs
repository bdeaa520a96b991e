//! Evaluates the conditions and the time of a branch whose turn has come.

use std::{
    num::NonZero,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use handfast_core::{
    id::RunId,
    limits::REASON_BYTES_MAX,
    plan::CallContext,
    rules::{Require, Rules, Time, Verdict},
    transaction::{Index, Input, Known, Record},
    vote::{Cause, Refusal},
};
use handfast_saga::{WAIT_MS_MAX, time_ms};
use tokio::sync::Semaphore;

use super::calls;
use crate::{
    coordinator::{Inner, model::filling::Filling, resources::resource::Resource},
    problem::codes::{self, Code},
};

/// The pause before the log is read again after a failure.
const READ_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Limits how many checks run at once, so that they leave processors to commits.
pub(crate) struct Checks(Arc<Semaphore>);

/// A branch to check.
pub(crate) struct Check {
    pub(crate) gid: Arc<str>,
    pub(crate) run: RunId,
    pub(crate) branch: Index,
    pub(crate) filling: Filling,
    /// The resource in whose ordered queue it keeps a place meanwhile.
    pub(crate) queued_at: Option<Arc<Resource>>,
}

impl Checks {
    pub(crate) fn new() -> Self {
        let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self(Arc::new(Semaphore::new(processors.div_ceil(2))))
    }

    /// Gives the machine its verdict. Nothing is evaluated on the calling thread. If the node stops
    /// first, the next one checks again.
    pub(crate) fn start(&self, inner: &Arc<Inner>, check: Check) {
        if !check.filling.rules(check.branch).is_some_and(has_texts) {
            let verdict = verdict(&check.filling, check.branch, inner.now_ms());
            return check.answer(inner, verdict);
        }
        let (places, for_task) = (Arc::clone(&self.0), Arc::clone(inner));
        let under_way = inner.under_way(&check.gid);
        inner.tasks.spawn(async move {
            let _under_way = under_way;
            let place = places.acquire().await;
            let now_ms = for_task.now_ms();
            let evaluate = move || (verdict(&check.filling, check.branch, now_ms), check);
            let Some((verdict, check)) = for_task.tasks.blocking(evaluate).await else { return };
            drop(place);
            let verdict = check.with_kept_signal(&for_task, verdict).await;
            check.answer(&for_task, verdict);
        });
    }
}

impl Check {
    /// An `until` that has passed does not matter if the wait's signal came before it. The time of
    /// a signal is that of its entry in the log.
    async fn with_kept_signal(&self, inner: &Inner, verdict: Verdict) -> Verdict {
        let has_signal = self.filling.rules(self.branch).is_some_and(|it| it.signal.is_some());
        let (now_ms, until_ms) = match verdict {
            Verdict::Go { now_ms, until_ms: Some(at_ms) } if has_signal && at_ms <= now_ms => {
                (now_ms, at_ms)
            }
            other => return other,
        };
        let entries = loop {
            let gid = Arc::clone(&self.gid);
            match inner.read(move |reader| reader.stream(&gid)).await {
                Ok(entries) => break entries,
                Err(_) => tokio::time::sleep(READ_AGAIN_AFTER).await,
            }
        };
        let is_in_time = entries.iter().filter(|entry| entry.at_ms < until_ms).any(|entry| {
            let record = serde_json::from_str(&entry.body);
            matches!(record, Ok(Record::Signalled { branch, .. }) if branch == self.branch)
        });
        Verdict::Go { now_ms, until_ms: (!is_in_time).then_some(until_ms) }
    }

    fn answer(self, inner: &Arc<Inner>, verdict: Verdict) {
        let Self { gid, run, branch, queued_at, .. } = self;
        if let (Verdict::Skip, Some(resource)) = (&verdict, &queued_at) {
            for next in resource.ordered.settle(&gid, |_, other, _| other != branch) {
                calls::leave(inner, resource, next);
            }
        }
        inner.send(&gid, Input::Checked { run, branch, verdict });
    }
}

fn has_texts(rules: &Rules) -> bool {
    rules.only_if.is_some() || rules.require.is_some() || matches!(rules.time, Some(Time::Until(_)))
}

/// What the rules of a branch say at this time.
pub(crate) fn verdict(filling: &Filling, branch: Index, now_ms: u64) -> Verdict {
    if filling.is_delivery_before_commit(branch) {
        let go = |()| Verdict::Go { now_ms, until_ms: None };
        return filling.check_ahead(branch).map_or_else(Verdict::Refuse, go);
    }
    let Some(Rules { only_if, require, time, .. }) = filling.rules(branch) else {
        return Verdict::Go { now_ms, until_ms: None };
    };
    let checked = || {
        if let Some(expression) = only_if
            && !holds(filling, "if", expression)?
        {
            return Ok(Verdict::Skip);
        }
        if let Some(Require { that, reason }) = require
            && !holds(filling, "require", that)?
        {
            let message = reason.clone().unwrap_or_else(|| format!("`{that}` is false"));
            return Err(refusal(&codes::REQUIRE_FAILED, Cause::Business, message));
        }
        let until_ms = match time {
            Some(Time::Until(time)) => Some(until_ms(filling, time, now_ms)?),
            Some(Time::AfterMs(_)) | None => None,
        };
        Ok(Verdict::Go { now_ms, until_ms })
    };
    checked().unwrap_or_else(Verdict::Refuse)
}

/// Whether the `until` of a wait has passed before its turn. False if it needs an output that does
/// not exist yet.
pub(crate) fn is_over_before_turn(known: &Known, branch: Index, now_ms: u64) -> bool {
    let Some(plan) = known.plan.clone() else { return false };
    let Some(Time::Until(time)) = known.rules(branch).and_then(|it| it.time.as_ref()) else {
        return false;
    };
    let uses = plan.branches.get(usize::from(branch)).into_iter().flat_map(|it| &it.uses);
    let outputs = uses.filter_map(|used| Some((*used, known.output(*used)?.clone()))).collect();
    let context = CallContext { plan, outputs, attempt: 1, is_early: false, is_repeated: false };
    // No time depends on the gid.
    let filling = Filling::of("", Some(known), context);
    until_ms(&filling, time, now_ms).is_ok_and(|at_ms| at_ms <= now_ms)
}

fn holds(filling: &Filling, field: &str, expression: &str) -> Result<bool, Refusal> {
    // Values of users reach a library here. Its panic would come again after every restart.
    let value = catch_unwind(AssertUnwindSafe(|| filling.evaluate(expression)));
    value.unwrap_or_else(|_| Err("the evaluator has failed".into())).map_err(|why| {
        let message = format!("`{field}` cannot be evaluated: {why}; it is `{expression}`");
        refusal(&codes::CONDITION_FAILED, Cause::Request, message)
    })
}

fn until_ms(filling: &Filling, time: &str, now_ms: u64) -> Result<u64, Refusal> {
    let bad = |why: String| refusal(&codes::BAD_TIME, Cause::Request, format!("`until`: {why}"));
    let time = filling.text(time)?;
    match time_ms(&time).map_err(bad)? {
        at_ms if at_ms.saturating_sub(now_ms) <= WAIT_MS_MAX => Ok(at_ms),
        _ => Err(bad(format!("{time:?} is more than 366 days away"))),
    }
}

fn refusal(code: &Code, cause: Cause, mut message: String) -> Refusal {
    message.truncate(message.floor_char_boundary(REASON_BYTES_MAX));
    Refusal { code: code.name.into(), message, cause }
}
