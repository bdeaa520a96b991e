//! The calls of a plan that are messages, and whether they will be sent.

use handfast_core::{
    plan::{Call, Kind, Plan, Planned},
    rules::Rules,
    transaction::Index,
    vote::Proof,
    work::Work,
};

use crate::template::{self, PUBLISH};

/// The input, and the outputs that exist, by the names of their branches.
pub(crate) type Values<'a> = (&'a str, &'a [(String, Proof)]);

/// The calls of a branch that are messages to a broker or the event store.
pub(crate) fn messages_of(work: &Work) -> impl Iterator<Item = &Call> {
    let calls = match work {
        Work::Calls(calls) => [Some(&calls.act), calls.undo.as_ref()],
        Work::Sql(_) | Work::Keys(_) | Work::Events(_) => [None, None],
    };
    calls.into_iter().flatten().filter(|call| call.method == PUBLISH)
}

pub(crate) fn publishes(work: &Work) -> bool {
    messages_of(work).next().is_some()
}

/// Whether it is a delivery without `order_key`. A command has its gid as the key.
pub(crate) fn is_keyless(planned: &Planned) -> bool {
    let has_none = matches!(&planned.work, Work::Calls(calls) if calls.order_key.is_none());
    has_none && planned.kind == Kind::Deliver
}

/// The branches that must be checked with this one's output, because their turn comes too late to
/// abort: deliveries that publish it, and the calls in which it may change its meaning.
pub(crate) fn users(plan: &Plan, branch: Index) -> impl Iterator<Item = Index> {
    let users = (0..).zip(&plan.branches).filter(move |(_, it)| it.uses.contains(&branch));
    users.filter_map(move |(at, planned)| {
        let (is_delivery, rules) = (planned.kind == Kind::Deliver, plan.rules(at));
        let follows = |point| plan.followers(point).any(|it| it == at);
        let is_late = is_delivery || plan.no_return().is_some_and(follows);
        let only_if = rules.and_then(|rules| rules.only_if.as_deref());
        let calls = if let Work::Calls(calls) = &planned.work { Some(calls) } else { None };
        let is_at_risk = is_late
            && at != branch
            && rules.is_none_or(|rules| !rules.on_abort)
            && (only_if.is_some_and(template::has_operator_for_amounts)
                || calls.is_some_and(|calls| template::may_change_meaning(&calls.act)));
        (is_at_risk || is_delivery && publishes(&planned.work)).then_some(at)
    })
}

pub(crate) fn is_output_checked(plan: &Plan, branch: Index) -> bool {
    users(plan, branch).next().is_some()
}

/// The value of a branch's `if`, as far as it is known.
pub(crate) fn is_wanted(rules: Option<&Rules>, (input, outputs): Values<'_>) -> Option<bool> {
    let Some(only_if) = rules.and_then(|rules| rules.only_if.as_ref()) else { return Some(true) };
    let evaluate = std::panic::AssertUnwindSafe(|| template::evaluate(only_if, input, outputs));
    std::panic::catch_unwind(evaluate).ok()?.ok()
}
