//! What a transaction will do after the steps that leave now, as far as that is known.

use handfast_core::transaction::Index;
use handfast_wire::{
    BranchKind, BranchState, BranchView, DryStep, DryWhen, Outcome, State, Transaction, When,
};

/// The steps that follow those of the branches in `now`. `t` must contain the calls of its
/// branches.
pub(crate) fn later(t: &Transaction, now: &[Index]) -> Vec<DryStep> {
    let is_now = |at: usize| now.iter().any(|branch| usize::from(*branch) == at);
    let all = || t.branches.iter().enumerate();
    let others = || all().filter(|(at, _)| !is_now(*at)).map(|(_, branch)| branch);
    match t.state {
        State::Aborting | State::Aborted => {
            others().rev().filter_map(undone).chain(others().filter_map(after_abort)).collect()
        }
        State::Committing => others().filter_map(after_commit).collect(),
        State::Preparing | State::Running | State::Held => {
            let only_if = |outcome| move |step| DryStep { only_if: Some(outcome), ..step };
            let branches = t.branches.iter();
            let delivered = branches.clone().filter_map(after_commit);
            let delivered = delivered.map(only_if(Outcome::Committed));
            let undone = branches.clone().rev().filter_map(undone);
            let undone =
                undone.chain(branches.filter_map(after_abort)).map(only_if(Outcome::Aborted));
            [decision(t, others())].into_iter().chain(delivered).chain(undone).collect()
        }
        State::Deciding | State::Committed | State::Mixed => Vec::new(),
    }
}

/// The decision, with the branches that come before it, and what it waits for.
fn decision<'b>(t: &Transaction, others: impl Iterator<Item = &'b BranchView>) -> DryStep {
    let is_before = |b: &&BranchView| b.kind != BranchKind::Deliver;
    let waiting = others.filter(is_before).filter(|b| b.state == BranchState::Waiting);
    let waiting: Vec<_> = waiting.map(|b| b.name.as_str()).collect();
    let first = match waiting.is_empty() {
        true => String::new(),
        false => format!("{}, then ", waiting.join(", ")),
    };
    let votes = t.branches.iter().any(|b| b.kind == BranchKind::Prepare);
    let when = match (t.state == State::Held, votes) {
        (true, _) => " when somebody says which",
        (false, true) => " when all have voted",
        (false, false) => "",
    };
    let detail = format!("{first}the decision{when}");
    DryStep { action: "decide".into(), when: DryWhen::Later, detail, ..DryStep::default() }
}

fn after_commit(b: &BranchView) -> Option<DryStep> {
    delivered(b).filter(|_| b.when != Some(When::Aborted))
}

fn after_abort(b: &BranchView) -> Option<DryStep> {
    delivered(b).filter(|_| b.when == Some(When::Aborted))
}

fn delivered(b: &BranchView) -> Option<DryStep> {
    let is_to_come = b.kind == BranchKind::Deliver && b.state == BranchState::Waiting;
    is_to_come.then(|| step("deliver", b))
}

/// The undo of a step that is done, or may be done. If it has no undo, says that it stays.
fn undone(b: &BranchView) -> Option<DryStep> {
    use BranchState::{Done, InDoubt, Stuck, Working};
    let is_accepted = b.waiting.is_some();
    let is_done = is_accepted || matches!(b.state, Done | InDoubt | Stuck | Working);
    let undo = (b.kind == BranchKind::Step && !b.wait && is_done).then(|| step("undo", b))?;
    let detail = match (&undo.call, b.state) {
        (Some(_), _) => return Some(undo),
        (None, Done) => "stays as it is: it has no undo",
        (None, _) => "may be done, and stays so: it has no undo",
    };
    Some(DryStep { action: "keep".into(), detail: detail.into(), ..undo })
}

/// A later step of a branch, with its call if there is one.
fn step(action: &str, b: &BranchView) -> DryStep {
    let call = b.calls.iter().find(|call| call.verb == action);
    DryStep {
        action: action.into(),
        when: DryWhen::Later,
        branch: Some(b.name.clone()),
        resource: Some(b.resource.clone()),
        call: call.map(|call| call.call.clone()),
        ..DryStep::default()
    }
}
