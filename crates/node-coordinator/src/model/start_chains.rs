//! Tells a chain of runs that waits between its starts, such as a daily renewal, from an endless
//! loop. The length of a chain is limited, and counted from its last wait.
//!
//! A definition cannot show whether a run has waited: its wait may be skipped, have a time that has
//! passed, or be cut short by an abort. The state of the run forgets a wait at its end, so the
//! records are read.

use handfast_core::{
    plan::{Kind, Plan},
    transaction::{Decision, Index, Record},
};
use handfast_log::Entry;
use handfast_node_base::problem::codes;

use super::known_from;

/// Whether a declared wait or delay has held the delivery `start` back. `entries` are the records
/// of its transaction.
pub(crate) fn has_waited_before(entries: &[Entry], start: Index) -> bool {
    let Some(plan) = known_from(entries).and_then(|known| known.plan) else { return false };
    let mut waiting = Vec::new();
    for record in entries.iter().filter_map(|entry| serde_json::from_str(&entry.body).ok()) {
        let has_ended_a_wait = match record {
            Record::Waiting { branch, since_ms, until_ms, .. } => {
                let takes_time = until_ms.is_none_or(|until_ms| until_ms > since_ms);
                if takes_time && holds_back(&plan, branch, start) {
                    waiting.push(branch);
                }
                false
            }
            // Also if it came early: a chain that needs a signal for each run is no endless loop.
            Record::Signalled { .. } => true,
            Record::Done { branch, .. }
            | Record::Reached { branch }
            | Record::TimedOut { branch } => waiting.contains(&branch),
            Record::Decided { decision: Decision::Abort(reason), .. } => {
                reason.refusal.code == codes::DEADLINE.name && !waiting.is_empty()
            }
            _ => false,
        };
        if has_ended_a_wait {
            return true;
        }
    }
    false
}

/// Whether `branch` is a wait, or a delivery whose delay also delays `start`.
fn holds_back(plan: &Plan, branch: Index, start: Index) -> bool {
    let follows =
        plan.branches.get(usize::from(start)).is_some_and(|it| it.after.contains(&branch));
    plan.is_wait(branch) || plan.kind(branch) == Kind::Deliver && (branch == start || follows)
}
