//! Checks a transaction with the isolation `snapshot`, which reads several resources at one
//! consistent moment. Such a transaction is answered at once and is never recorded, so it must not
//! write, wait or lock. `Rules::begin` calls this check for every request.

use handfast_node_base::problem::{Problem, codes};
use handfast_wire::{self as wire, BeginTransaction, KeyOp, TransactionIsolation, Wait};

use super::plan;

const ONLY_READS: &str = "A snapshot only reads. To write, use the isolation `serializable`.";
const NOT_RECORDED: &str = "Leave it out: a snapshot is answered at once, and is not recorded.";

/// Passes every request with another isolation.
pub(super) fn check(request: &BeginTransaction) -> Result<(), Problem> {
    if request.isolation != Some(TransactionIsolation::Snapshot) {
        return Ok(());
    }
    let own_connections = "Take a cut with POST /v1/cuts, and read it in your own connections.";
    reject_unsupported([
        (request.open, "`open`", own_connections),
        (request.hold, "`hold`", NOT_RECORDED),
        (!request.decide.is_log(), "`decide`", NOT_RECORDED),
        (request.wait == Some(Wait::None), "`wait: none`", NOT_RECORDED),
        (request.ask.is_some(), "`ask`", NOT_RECORDED),
        (!request.locks.is_empty(), "`locks`", "Leave them out: a snapshot needs no lock."),
        (request.deadline_ms.is_some(), "`deadline_ms`", "Use `timeout_ms`."),
        (request.input.is_some(), "`input`", "Pass the values as parameters."),
    ])?;
    for branch in &request.branches {
        check_branch(branch).map_err(|problem| problem.branch(&branch.name))?;
    }
    let cure = "Give each branch only what it reads, with its values as parameters.";
    reject_unsupported([(plan::is_needed(request), "`after`, conditions, waits or outputs", cure)])
}

fn check_branch(branch: &wire::Branch) -> Result<(), Problem> {
    let writes =
        |op: &KeyOp| matches!(op, KeyOp::Put { .. } | KeyOp::Add { .. } | KeyOp::Delete { .. });
    let is_called = branch.kind.is_some() || branch.attempt.is_some();
    reject_unsupported([
        (is_called, "steps, deliveries or reservations", ONLY_READS),
        (branch.keys.iter().flatten().any(writes), "`put`, `add` or `delete`", ONLY_READS),
        (branch.events.is_some(), "`events`", ONLY_READS),
        (branch.fence.is_some(), "`fence`", ONLY_READS),
        (
            branch.expect.is_some() || !branch.checks.is_empty(),
            "conditions of an append",
            "Use `read`, with `rows`.",
        ),
    ])
}

/// Rejects the first unsupported option. Each entry is (is set, name, cure).
fn reject_unsupported<const N: usize>(all: [(bool, &str, &str); N]) -> Result<(), Problem> {
    let Some((_, what, cure)) = all.into_iter().find(|(is_set, ..)| *is_set) else {
        return Ok(());
    };
    let detail = format!("the isolation `snapshot` does not go with {what}");
    Err(Problem::new(&codes::BAD_ISOLATION, detail).cure(cure))
}
