//! How often a branch was tried.
//!
//! The API's `attempts` is about one call: the failed tries of the present one, or all tries of the
//! last. After an abort that is the undo, so the tries of the do come from the timeline. Both
//! count anew after an operator's retry or a restart of the node; recorded failures do not.

use handfast_client::wire::{
    BranchKind, BranchState, BranchView, StepFailure, TimelineEntry, Transaction,
};

use super::was;

/// `3`, or `3, undo 2` unless the undo has worked at once.
pub fn cell(t: &Transaction, b: &BranchView, failures: &[StepFailure]) -> String {
    let number = |tries: u32| if tries == 0 { "-".into() } else { tries.to_string() };
    if b.kind == BranchKind::Prepare || b.for_each.is_some() {
        return number(b.attempts);
    }
    let own = || t.timeline.iter().rev().filter(|line| line.branch.as_ref() == Some(&b.name));
    let recorded = |call| own().find(|line| line.call.as_deref() == Some(call))?.tries;
    let under_way = |call| {
        let last = own().find_map(|line: &TimelineEntry| line.attempt.as_ref());
        u32::from(last.is_some_and(|it| it.took_ms.is_none() && it.call == call))
    };
    let lasting = |verb: &str, has_ended: bool| {
        let failure = failures.iter().find(|it| it.branch == b.name && it.verb == verb);
        failure.map_or(0, |it| it.failed_attempts.saturating_add(has_ended.into()))
    };
    let has_ended =
        was(t, b, "done") || matches!(b.state, BranchState::Refused | BranchState::Finished);
    let lasting_dos = lasting("do", has_ended).max(lasting("deliver", has_ended));
    if b.kind == BranchKind::Deliver || t.reason.is_none() {
        let is_open = matches!(b.state, BranchState::Working | BranchState::InDoubt);
        let tries = b.attempts + u32::from(is_open) * (under_way("do") + under_way("deliver"));
        return number(tries.max(lasting_dos));
    }
    let is_undoing = matches!(b.state, BranchState::InDoubt | BranchState::Stuck);
    let undos = match recorded("undo") {
        _ if is_undoing => b.attempts + under_way("undo"),
        Some(tries) if tries > 1 => tries,
        _ => 0,
    };
    let undos = undos.max(lasting("undo", b.state == BranchState::Undone));
    // The log does not count a try that the abort has cut off.
    let least = u32::from(recorded("undo").is_some()).max(lasting_dos);
    let dos = number((recorded("do").unwrap_or(0) + under_way("do")).max(least));
    if undos == 0 { dos } else { format!("{dos}, undo {undos}") }
}
