//! Predicts the later steps of a transaction for a dry run of an operator's command. The dry run
//! itself shows only the calls that would be made at once. This module adds the decision, the
//! deliveries and the undos that would follow, so that the operator sees all consequences.
//! `api/dry_run.rs` calls it with the transaction's view.

use handfast_core::transaction::Index;
use handfast_wire::{
    BranchKind, BranchState, BranchView, DryStep, DryWhen, Outcome, State, Transaction, When,
};

/// The steps that follow those of the branches in `now`. `transaction` must contain the calls of
/// its branches.
pub(crate) fn later(transaction: &Transaction, now: &[Index]) -> Vec<DryStep> {
    let is_now = |at: usize| now.iter().any(|branch| usize::from(*branch) == at);
    let all = || transaction.branches.iter().enumerate();
    let others = || all().filter(|(at, _)| !is_now(*at)).map(|(_, branch)| branch);
    match transaction.state {
        State::Aborting | State::Aborted => {
            others().rev().filter_map(undone).chain(others().filter_map(after_abort)).collect()
        }
        State::Committing => others().filter_map(after_commit).collect(),
        State::Preparing | State::Running | State::Held => {
            let only_if = |outcome| move |step| DryStep { only_if: Some(outcome), ..step };
            let branches = transaction.branches.iter();
            let delivered = branches.clone().filter_map(after_commit);
            let delivered = delivered.map(only_if(Outcome::Committed));
            let undone = branches.clone().rev().filter_map(undone);
            let undone =
                undone.chain(branches.filter_map(after_abort)).map(only_if(Outcome::Aborted));
            [decision(transaction, others())].into_iter().chain(delivered).chain(undone).collect()
        }
        State::Deciding | State::Committed | State::Mixed => Vec::new(),
    }
}

/// The decision, with the branches that come before it, and what it waits for.
fn decision<'b>(
    transaction: &Transaction,
    others: impl Iterator<Item = &'b BranchView>,
) -> DryStep {
    let is_before = |branch: &&BranchView| branch.kind != BranchKind::Deliver;
    let waiting = others.filter(is_before).filter(|branch| branch.state == BranchState::Waiting);
    let waiting: Vec<_> = waiting.map(|branch| branch.name.as_str()).collect();
    let first = match waiting.is_empty() {
        true => String::new(),
        false => format!("{}, then ", waiting.join(", ")),
    };
    let votes = transaction.branches.iter().any(|branch| branch.kind == BranchKind::Prepare);
    let when = match (transaction.state == State::Held, votes) {
        (true, _) => " when somebody says which",
        (false, true) => " when all have voted",
        (false, false) => "",
    };
    let detail = format!("{first}the decision{when}");
    DryStep { action: "decide".into(), when: DryWhen::Later, detail, ..DryStep::default() }
}

fn after_commit(branch: &BranchView) -> Option<DryStep> {
    delivered(branch).filter(|_| branch.when != Some(When::Aborted))
}

fn after_abort(branch: &BranchView) -> Option<DryStep> {
    delivered(branch).filter(|_| branch.when == Some(When::Aborted))
}

fn delivered(branch: &BranchView) -> Option<DryStep> {
    let is_to_come = branch.kind == BranchKind::Deliver && branch.state == BranchState::Waiting;
    is_to_come.then(|| step("deliver", branch))
}

/// The undo of a step that is done, or may be done. If it has no undo, says that it stays.
fn undone(branch: &BranchView) -> Option<DryStep> {
    use BranchState::{Done, InDoubt, Stuck, Working};
    let is_accepted = branch.waiting.is_some();
    let is_done = is_accepted || matches!(branch.state, Done | InDoubt | Stuck | Working);
    let undo = (branch.kind == BranchKind::Step && !branch.wait && is_done)
        .then(|| step("undo", branch))?;
    let detail = match (&undo.call, branch.state) {
        (Some(_), _) => return Some(undo),
        (None, Done) => "stays as it is: it has no undo",
        (None, _) => "may be done, and stays so: it has no undo",
    };
    Some(DryStep { action: "keep".into(), detail: detail.into(), ..undo })
}

/// A later step of a branch, with its call if there is one.
fn step(action: &str, branch: &BranchView) -> DryStep {
    let call = branch.calls.iter().find(|call| call.verb == action);
    DryStep {
        action: action.into(),
        when: DryWhen::Later,
        branch: Some(branch.name.clone()),
        resource: Some(branch.resource.clone()),
        call: call.map(|call| call.call.clone()),
        ..DryStep::default()
    }
}
