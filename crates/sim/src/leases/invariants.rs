//! What must hold in every state of a transaction that its application commits.

use handfast_core::transaction::Known;

use super::{Database, Lease, State, Trouble, Way, Work};
use crate::explore::Violation;

const WHOLE: &str = "all or nothing";
const TOLD: &str = "the application is told the truth";
const RECORDED: &str = "a commit is recorded before its lease ends";
const SHOWN: &str = "a loss is shown";
const CUT: &str = "a cut never shows half";

/// The names of all invariants. The last one says that all ends without the application.
pub const NAMES: [&str; 6] = [WHOLE, TOLD, RECORDED, SHOWN, CUT, Violation::SETTLES];

pub(super) fn check(way: Way, state: &State) -> Result<(), Violation> {
    let (databases, node) = (&state.databases[..way.databases()], &state.node);
    let is_restored = state.has_had(Trouble::Restore);
    let has_commit = databases.iter().any(|one| one.has_mark());
    let is_kept = |one: &Database| one.has_mark() || one.work == Work::Prepared;
    // No later abort may take back what the application has returned as done.
    let is_safe = |one: &Database| one.has_mark() || one.is_restored || node.commits_durably();
    let is_told_wrong = match state.told {
        Some(true) => !databases.iter().all(is_safe),
        Some(false) => has_commit && !is_restored,
        None => false,
    };
    let is_decided = has_commit || node.commits() == Some(true);
    let broken = if is_decided && !is_restored && !databases.iter().all(is_kept) {
        WHOLE
    } else if is_told_wrong {
        TOLD
    } else if matches!(state.cut.shows, [Some(first), Some(second)] if first != second) {
        CUT
    } else if state.lease != Lease::Ended {
        return Ok(());
    } else if is_restored && !is_shown(databases, state) {
        SHOWN
    } else if has_commit && !is_restored && !node.commits_durably() {
        RECORDED
    } else {
        return Ok(());
    };
    Err(Violation::new(broken, format!("{databases:?}, and the node has {:?}", node.commits())))
}

/// The comparison of marks with the log finds the lost branches of a recorded commit.
fn is_shown(databases: &[Database], state: &State) -> bool {
    let node = &state.node;
    if !databases.iter().any(|one| one.has_mark()) {
        return !state.memory.is_reported || node.commits().is_some();
    }
    let is_mixed = node.saved.known.as_ref().is_some_and(Known::is_mixed);
    let is_known = node.commits() == Some(true) || is_mixed || state.calls != [None; 2];
    is_known && node.branches() == databases.len()
}
