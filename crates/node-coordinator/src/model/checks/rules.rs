//! Converts the *rules* of a branch between a request and the plan: its waits, conditions, list,
//! time for a reply, and point of no return. The way back is needed because an added or edited
//! branch is checked together with the stored ones. `handfast_saga` validates these fields, so that
//! a request and a saga file get the same errors.

use handfast_core::{
    plan::Terms,
    rules::{ForEach, Require, Rules, Time},
    transaction::Index,
};
use handfast_node_base::problem::{Problem, codes};
use handfast_saga::{Fault, check_until, foresee, is_plain, signals::undo_of};
use handfast_wire::{self as wire, BeginTransaction, OnRefusal, OnTimeout, When};

use crate::model::requests::Begin;

/// Converts an error of the saga checker into an error of the API.
pub(super) fn problem(Fault { code, branch, detail, cure }: Fault) -> Problem {
    let problem = Problem::new(codes::find(code).unwrap_or(&codes::WRONG_WORK), detail);
    let problem = if cure.is_empty() { problem } else { problem.cure(cure) };
    if branch.is_empty() { problem } else { problem.branch(&branch) }
}

/// What a branch has besides its work: its wait, conditions and times. `None` if it has nothing.
pub fn rules_of(branch: &wire::Branch) -> Option<Rules> {
    if is_plain(branch) {
        return None;
    }
    let after = branch.delay_ms.or(branch.within_ms).map(Time::AfterMs);
    let require = |wire::Require { that, reason }| Require { that, reason };
    let at_once = branch.at_once.map_or(1, |items| items.try_into().unwrap_or(u16::MAX));
    let rules = Rules {
        only_if: branch.only_if.clone(),
        require: branch.require.clone().map(require),
        wait: branch.wait,
        signal: branch.signal_names().first().cloned(),
        signals: branch.signals.clone().unwrap_or_default(),
        accepts: branch.accept.clone(),
        drops_unused: branch.unused.is_some(),
        signal_id: branch.id.clone(),
        signal_undo: undo_of(branch).map(|it| serde_json::to_string(&it).expect("text keys only")),
        continues_on_refusal: branch.continues_on_refusal(),
        on_abort: branch.is_on_abort(),
        for_each: branch.for_each.clone().map(|list| ForEach::new(list, at_once)),
        time: after.or_else(|| branch.until.clone().map(Time::Until)),
        continues: branch.on_timeout == Some(OnTimeout::Continue),
        reply_within_ms: handfast_saga::reply_within_ms(branch),
        no_return: branch.no_return,
    };
    (rules != Rules::default()).then_some(rules)
}

/// Gives a branch the fields from which [`rules_of`] makes these rules.
pub(super) fn described(mut branch: wire::Branch, rules: Option<&Rules>) -> wire::Branch {
    let Some(rules) = rules.cloned() else { return branch };
    match rules.time {
        Some(Time::AfterMs(ms)) if rules.signal.is_some() => branch.within_ms = Some(ms),
        Some(Time::AfterMs(ms)) => branch.delay_ms = Some(ms),
        Some(Time::Until(time)) => branch.until = Some(time),
        None => {}
    }
    wire::Branch {
        only_if: rules.only_if,
        require: rules.require.map(|Require { that, reason }| wire::Require { that, reason }),
        wait: rules.wait,
        signal: rules.signal.filter(|_| rules.signals.is_empty()),
        signals: Some(rules.signals).filter(|names| !names.is_empty()),
        accept: rules.accepts,
        unused: rules.drops_unused.then_some(wire::Unused::Drop),
        id: rules.signal_id,
        on_refusal: rules.continues_on_refusal.then_some(OnRefusal::Continue),
        when: rules.on_abort.then_some(When::Aborted),
        at_once: rules.for_each.as_ref().map(|it| it.at_once.into()),
        for_each: rules.for_each.map(|it| it.list),
        on_timeout: rules.continues.then_some(OnTimeout::Continue),
        reply_within_ms: rules.reply_within_ms,
        no_return: rules.no_return,
        ..branch
    }
}

/// The rules of all branches of a request.
pub(super) fn of_all(request: &BeginTransaction) -> Result<Vec<(Index, Rules)>, Problem> {
    let all = (0..).zip(&request.branches);
    let rules: Vec<_> = all.filter_map(|(at, branch)| Some((at, rules_of(branch)?))).collect();
    if request.open || request.hold {
        request.branches.iter().try_for_each(check_may_abort)?;
    }
    Ok(rules)
}

/// Refuses a point of no return in a transaction that its caller decides.
pub(super) fn check_may_abort(branch: &wire::Branch) -> Result<(), Problem> {
    if !branch.no_return {
        return Ok(());
    }
    let detail = "`no_return` cannot be in an open or held transaction, which its caller may abort";
    let cure = "Send all branches in one request without `open` and `hold`, or make it a delivery.";
    Err(Problem::new(&codes::BAD_NO_RETURN, detail).cure(cure).branch(&branch.name))
}

/// The input that a branch's templates must fit; `None` if its `if` certainly skips it.
pub(super) fn input_for<'a>(
    branch: &wire::Branch,
    input: &'a str,
) -> Result<Option<&'a str>, Problem> {
    Ok(foresee(branch, input).map_err(problem)?.then_some(input))
}

/// Checks a time that is literal or comes from the input.
pub(super) fn check_time(branch: &wire::Branch, input: &str, now_ms: u64) -> Result<(), Problem> {
    if branch.until.is_none() || input_for(branch, input)?.is_none() {
        return Ok(());
    }
    check_until(branch, serde_json::from_str(input).ok().as_ref(), now_ms).map_err(problem)
}

/// Checks the times of a transaction that is new. A repeated request may come after them.
///
/// # Errors
/// A time is in the past or too far away, or has no zone.
pub fn check_times(begin: &Begin, now_ms: u64) -> Result<(), Problem> {
    let Some(Terms { rules, input, .. }) = &begin.terms else { return Ok(()) };
    let mut timed = rules.iter().filter(|(_, rules)| matches!(rules.time, Some(Time::Until(_))));
    timed.try_for_each(|(at, rules)| {
        let name = begin.branches[usize::from(*at)].name.clone();
        let branch = wire::Branch { name, ..wire::Branch::default() };
        check_time(&described(branch, Some(rules)), input, now_ms)
    })
}
