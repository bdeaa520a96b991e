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

/// The deliveries that publish something of a branch's output.
pub(crate) fn users(plan: &Plan, branch: Index) -> impl Iterator<Item = Index> {
    (0..).zip(&plan.branches).filter_map(move |(at, planned)| {
        let uses = planned.kind == Kind::Deliver && planned.uses.contains(&branch);
        (uses && publishes(&planned.work)).then_some(at)
    })
}

pub(crate) fn is_published(plan: &Plan, branch: Index) -> bool {
    users(plan, branch).next().is_some()
}

/// The value of a branch's `if`, as far as it is known.
pub(crate) fn is_wanted(rules: Option<&Rules>, (input, outputs): Values<'_>) -> Option<bool> {
    let Some(only_if) = rules.and_then(|rules| rules.only_if.as_ref()) else { return Some(true) };
    let evaluate = std::panic::AssertUnwindSafe(|| template::evaluate(only_if, input, outputs));
    std::panic::catch_unwind(evaluate).ok()?.ok()
}
