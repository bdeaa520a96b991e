//! Builds the retry policies of a branch from its `retry` and `undo_retry`, and checks their
//! ranges. A policy (`Patience`) has the number of attempts, the backoff and the timeouts. The
//! defaults differ: a step may give up and abort its run, but an undo or a delivery must be
//! repeated until it succeeds. `plan.rs` calls this module for each branch.

use handfast_core::{plan::Patience, retry};
use handfast_node_base::problem::{Problem, codes};
use handfast_saga::{check_duration, duration_text};
use handfast_wire::{self as wire, BranchKind, Retry};

use super::plan::kind;
use crate::model::functions::runs_function;

const ATTEMPTS_MAX: u32 = 1000;
/// The highest time limit for one call of a service.
const CALL_MS_MAX: u64 = 60_000;
/// The highest wait, and the highest time limit for all attempts: a day.
const WAIT_MS_MAX: u64 = 24 * 3_600_000;

/// The time limit of a function in a worker, if its branch sets none.
const FUNCTION_MS: u64 = 600_000;
/// A function is tried again for so long, besides the time of one attempt.
const FUNCTION_RETRIES_MS: u64 = 900_000;

/// The `within` that the SDKs give a step on a route, unless its user writes another.
const ROUTE_WITHIN_MS: u64 = 900_000;

/// Retries of the decision at a database or shard: the same as without a plan.
const DATABASE: Patience = Patience {
    attempts: None,
    within_ms: None,
    first_ms: retry::FIRST_MS,
    cap_ms: retry::CAP_MS,
    ..Patience::UNTIL_DONE
};

/// The retries of the branch itself, and those of its undo, confirm, cancel or delivery.
/// `must_succeed`: it is the point of no return, or comes after it.
pub(super) fn patience(
    branch: &wire::Branch,
    must_succeed: bool,
) -> Result<(Patience, Patience), Problem> {
    // A call must not end before the time that its statements were given.
    let given_ms = branch.statement_timeout_ms.max(branch.lock_timeout_ms).unwrap_or(0);
    let policy = |field, asked: Option<&Retry>, usual: Patience| match runs_function(branch) {
        true => with_overrides(field, asked, function_defaults(usual, asked), WAIT_MS_MAX),
        false => {
            let call_ms = usual.call_ms.max(given_ms);
            let within_ms = usual.within_ms.map(|ms| ms.max(given_ms));
            with_overrides(field, asked, Patience { call_ms, within_ms, ..usual }, CALL_MS_MAX)
        }
    };
    let wire::Branch { retry, undo_retry, .. } = branch;
    // That of a wait is for the delivery in an unused signal's own transaction.
    let undo_retry = undo_retry.filter(|_| !branch.wait);
    let is_called = branch.sql.is_none() && branch.keys.is_none();
    match kind(branch) {
        BranchKind::Prepare if !is_called => Ok((Patience::STEP, DATABASE)),
        BranchKind::Prepare | BranchKind::Step if !must_succeed => Ok((
            with_yielding_defaults(
                policy("retry", retry.as_ref(), Patience::STEP)?,
                retry.as_ref(),
            ),
            policy("undo_retry", undo_retry.as_ref(), Patience::UNTIL_DONE)?,
        )),
        BranchKind::Prepare | BranchKind::Step | BranchKind::Deliver => {
            Ok((Patience::STEP, policy("retry", retry.as_ref(), Patience::UNTIL_DONE)?))
        }
    }
}

/// A step has two limits, and the default of one must not cut short what is written for the other.
fn with_yielding_defaults(mut patience: Patience, asked: Option<&Retry>) -> Patience {
    let Some(asked) = asked else { return patience };
    patience.is_within_chosen = asked.within_ms.is_some();
    if asked.within_ms.is_none() {
        let usual = Patience::STEP.attempts.filter(|_| asked.first_ms.is_some());
        let waits = asked.attempts.or(usual).map_or(0, |attempts| attempts - 1);
        let calls = asked.attempts.unwrap_or(1);
        make_room(&mut patience, waits, calls);
    } else if asked.attempts.is_none() && asked.within_ms > Patience::STEP.within_ms {
        patience.attempts = None;
    }
    patience
}

/// Lengthens the time limit so that these fit. The machine keeps its last tenth for the last try.
fn make_room(patience: &mut Patience, waits: u32, calls: u32) {
    let waits_ms: u64 = (1..=waits).map(|tries| patience.wait_ms(tries)).sum();
    let needed_ms = (waits_ms + u64::from(calls) * patience.call_ms).div_ceil(9) * 10;
    patience.within_ms = patience.within_ms.map(|ms| ms.max(needed_ms));
}

/// The SDKs write their default `within` into the definition of a step on a route, and a stored
/// definition cannot change. It yields as the node's default does.
pub(crate) fn yield_default_of_route(patience: &mut Patience) {
    if let (Some(ROUTE_WITHIN_MS), Some(attempts)) = (patience.within_ms, patience.attempts) {
        patience.is_within_chosen = false;
        make_room(patience, attempts - 1, attempts);
    }
}

/// Whether a recorded policy has all values of `asked`. Its defaults may be another release's.
pub(super) fn has_values(recorded: &Patience, asked: &Retry) -> bool {
    let has = |asked: Option<u64>, ms: u64| asked.is_none_or(|asked| asked == ms);
    let has_within = asked.within_ms.is_none()
        || asked.within_ms == recorded.within_ms
        || asked.within_ms == Some(ROUTE_WITHIN_MS) && recorded.within_ms > asked.within_ms;
    has_within
        && (asked.attempts.is_none() || asked.attempts == recorded.attempts)
        && has(asked.first_ms, recorded.first_ms)
        && has(asked.cap_ms, recorded.cap_ms)
        && has(asked.call_ms, recorded.call_ms)
}

/// The defaults of a function in a worker. A policy with a time limit has no limit of attempts,
/// which would end it much earlier.
fn function_defaults(usual: Patience, asked: Option<&Retry>) -> Patience {
    let call_ms = asked.and_then(|retry| retry.call_ms).unwrap_or(FUNCTION_MS);
    let within_ms = usual.within_ms.map(|_| FUNCTION_RETRIES_MS.saturating_add(call_ms));
    let is_timed = within_ms.is_some() || asked.is_some_and(|retry| retry.within_ms.is_some());
    Patience { attempts: usual.attempts.filter(|_| !is_timed), within_ms, call_ms, ..usual }
}

fn out_of_range(detail: String) -> Problem {
    Problem::new(&codes::RETRY_OUT_OF_RANGE, detail)
}

fn in_range(field: &str, ms: Option<u64>, max_ms: u64) -> Result<Option<u64>, Problem> {
    check_duration(field, ms, max_ms).map_err(out_of_range)?;
    Ok(ms)
}

/// Checks a wait, or a time limit for all attempts.
pub(super) fn checked_ms(field: &str, ms: Option<u64>) -> Result<Option<u64>, Problem> {
    in_range(field, ms, WAIT_MS_MAX)
}

/// Checks the values that a request gives, and takes the others from `patience`.
fn with_overrides(
    field: &str,
    asked: Option<&Retry>,
    mut patience: Patience,
    call_ms_max: u64,
) -> Result<Patience, Problem> {
    let Some(Retry { attempts, within_ms, first_ms, cap_ms, call_ms }) = asked.copied() else {
        return Ok(patience);
    };
    let check = |name: &str, ms, max_ms| in_range(&format!("{field}.{name}"), ms, max_ms);
    if let Some(count) = attempts.filter(|count| !(1..=ATTEMPTS_MAX).contains(count)) {
        let detail = format!("`{field}.attempts` is {count}; the range is 1 to {ATTEMPTS_MAX}");
        return Err(out_of_range(detail));
    }
    patience.attempts = attempts.or(patience.attempts);
    patience.within_ms = check("within", within_ms, WAIT_MS_MAX)?.or(patience.within_ms);
    let first_ms = check("first", first_ms, WAIT_MS_MAX)?;
    let cap_ms = check("cap", cap_ms, WAIT_MS_MAX)?;
    // If only one is given, the default of the other one is adjusted to it.
    (patience.first_ms, patience.cap_ms) = match (first_ms, cap_ms) {
        (Some(first_ms), Some(cap_ms)) => (first_ms, cap_ms),
        (Some(first_ms), None) => (first_ms, patience.cap_ms.max(first_ms)),
        (None, Some(cap_ms)) => (patience.first_ms.min(cap_ms), cap_ms),
        (None, None) => (patience.first_ms, patience.cap_ms),
    };
    patience.call_ms = check("call", call_ms, call_ms_max)?.unwrap_or(patience.call_ms);
    if patience.cap_ms < patience.first_ms {
        let [cap, first] = [patience.cap_ms, patience.first_ms].map(duration_text);
        let detail = format!("`{field}.cap` is {cap}, less than `{field}.first`, which is {first}");
        let cure = "Raise `cap`, the longest wait, or lower `first`, the first wait.";
        return Err(out_of_range(detail).cure(cure));
    }
    Ok(patience)
}
