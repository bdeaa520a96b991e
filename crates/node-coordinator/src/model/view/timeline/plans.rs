//! Describes a plan and its branches in one line of the timeline.

use handfast_core::plan::{Kind, Plan, Planned};
use handfast_wire as wire;

/// The plan as text: `open; step book; prepare seat after book`.
pub(super) fn describe_plan(view: &wire::Transaction, plan: &Plan) -> String {
    let open = plan.terms.open.then(|| String::from("open"));
    let parts = plan.branches.iter().zip(&view.branches);
    let parts =
        parts.map(|(planned, branch)| describe_branch(view, planned, &branch.name, branch.wait));
    open.into_iter().chain(parts).collect::<Vec<_>>().join("; ")
}

pub(super) fn describe_branch(
    view: &wire::Transaction,
    planned: &Planned,
    name: &str,
    is_wait: bool,
) -> String {
    let kind = match planned.kind {
        Kind::Step if is_wait => "wait",
        Kind::Prepare if planned.work.is_session() => "session",
        Kind::Prepare => "prepare",
        Kind::Step => "step",
        Kind::Deliver => "deliver",
    };
    let before = planned.after.iter().filter_map(|at| view.branches.get(usize::from(*at)));
    let before: Vec<&str> = before.map(|branch| branch.name.as_str()).collect();
    let after = if before.is_empty() { "" } else { "after" };
    let words = [kind, name, after, &before.join(", ")];
    words.into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}
