//! Evaluates the conditions and the time of a branch whose turn has come.

use std::{
    num::NonZero,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use handfast_core::{
    id::RunId,
    limits::REASON_BYTES_MAX,
    rules::{Require, Rules, Time, Verdict},
    transaction::{Index, Input},
    vote::{Cause, Refusal},
};
use handfast_saga::{WAIT_MS_MAX, time_ms};
use tokio::sync::Semaphore;

use super::{Inner, calls, filling::Filling, resource::Resource};
use crate::problem::codes::{self, Code};

/// Limits how many checks run at once, so that they leave processors to commits.
pub(super) struct Checks(Arc<Semaphore>);

/// A branch to check.
pub(super) struct Check {
    pub(super) gid: Arc<str>,
    pub(super) run: RunId,
    pub(super) branch: Index,
    pub(super) filling: Filling,
    /// The resource in whose ordered queue it keeps a place meanwhile.
    pub(super) queued_at: Option<Arc<Resource>>,
}

impl Checks {
    pub(super) fn new() -> Self {
        let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self(Arc::new(Semaphore::new(processors.div_ceil(2))))
    }

    /// Gives the machine its verdict. Nothing is evaluated on the calling thread. If the node stops
    /// first, the next one checks again.
    pub(super) fn start(&self, inner: &Arc<Inner>, check: Check) {
        if !check.filling.rules(check.branch).is_some_and(has_texts) {
            return check.answer(inner);
        }
        let (places, for_task) = (Arc::clone(&self.0), Arc::clone(inner));
        let under_way = inner.under_way(&check.gid);
        inner.tasks.spawn(async move {
            let _under_way = under_way;
            let _place = places.acquire().await;
            let inner = Arc::clone(&for_task);
            for_task.tasks.blocking(move || check.answer(&inner)).await;
        });
    }
}

impl Check {
    fn answer(self, inner: &Arc<Inner>) {
        let Self { gid, run, branch, filling, queued_at } = self;
        let verdict = verdict(&filling, branch, inner.now_ms());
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
pub(super) fn verdict(filling: &Filling, branch: Index, now_ms: u64) -> Verdict {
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
