//! Evaluates the `if`, `require`, `until` and `for_each` of a branch when its turn comes. The state
//! machine evaluates no expressions, so it asks for a `Verdict`: go on, skip the branch, or refuse
//! it. Before a commit, the same function checks deliveries and confirms, while the run can still
//! abort. `execution` calls it, and so do dry runs.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use handfast_core::{
    limits::REASON_BYTES_MAX,
    plan::CallContext,
    rules::{Require, Rules, Time, Verdict},
    transaction::{Index, Known},
    vote::{Cause, Proof, Refusal},
};
use handfast_node_base::problem::codes::{self, Code};
use handfast_saga::{
    WAIT_MS_MAX,
    template::{Placeholder, placeholders},
    time_ms,
};
use handfast_wire::template::Name;

use super::filling::Filling;

/// Decides whether a branch goes on, is skipped or is refused at the time `now_ms`.
pub fn verdict(filling: &Filling, branch: Index, now_ms: u64) -> Verdict {
    let go = |()| Verdict::Go { now_ms, until_ms: None };
    if filling.is_confirm_before_commit(branch) {
        return filling.check_confirm(branch).map_or_else(Verdict::Refuse, go);
    }
    if filling.is_delivery_before_commit(branch) {
        let checked = filling.check_ahead(branch).and_then(|()| check_list(filling, branch));
        return checked.map_or_else(Verdict::Refuse, go);
    }
    let Some(Rules { only_if, require, time, for_each, .. }) = filling.rules(branch) else {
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
        Ok(match for_each {
            Some(_) => Verdict::GoWithItems { now_ms, until_ms, items: items(filling, branch)? },
            None => Verdict::Go { now_ms, until_ms },
        })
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

fn items(filling: &Filling, branch: Index) -> Result<Arc<[Proof]>, Refusal> {
    let items = filling.items(branch).and_then(|items| {
        items.ok_or_else(|| "`for_each` needs an output that has not come".into())
    });
    items.map_err(|why| refusal(&codes::LIST_FAILED, Cause::Request, why))
}

/// Checks the list of a delivery that will be made, while the run can still abort.
fn check_list(filling: &Filling, branch: Index) -> Result<(), Refusal> {
    let Some(Rules { only_if, for_each: Some(_), .. }) = filling.rules(branch) else {
        return Ok(());
    };
    match only_if.as_ref().map_or(Ok(true), |expression| holds(filling, "if", expression))? {
        true => items(filling, branch).map(drop),
        false => Ok(()),
    }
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
    let value = filling.text(time)?;
    let shown = if uses_input(time) { time } else { value.as_str() };
    match filled_time_ms(time, &value).map_err(bad)? {
        at_ms if at_ms.saturating_sub(now_ms) <= WAIT_MS_MAX => Ok(at_ms),
        _ => Err(bad(format!("{shown:?} is more than 366 days away"))),
    }
}

/// Reads the `value` that the `template` of an `until` has given. The error is stored for every
/// reader, and only operators may see the input, so it quotes no value that depends on the input.
pub(super) fn filled_time_ms(template: &str, value: &str) -> Result<u64, String> {
    time_ms(value).map_err(|why| match uses_input(template) {
        true => format!("the value of {template:?} is not a time in RFC 3339 with its zone"),
        false => why,
    })
}

impl Filling {
    /// Whether the `until` of a branch is known from the beginning.
    pub(crate) fn has_time_from_input(&self, branch: Index) -> bool {
        matches!(self.rules(branch).and_then(|it| it.time.as_ref()), Some(Time::Until(time))
            if placeholders(time).flat_map(Placeholder::roots).all(|root| root == Name::INPUT))
    }
}

fn uses_input(template: &str) -> bool {
    placeholders(template).flat_map(Placeholder::roots).any(|root| root == Name::INPUT)
}

fn refusal(code: &Code, cause: Cause, mut message: String) -> Refusal {
    message.truncate(message.floor_char_boundary(REASON_BYTES_MAX));
    Refusal { code: code.name.into(), message, cause }
}
