//! Exhaustive checks of transactions with steps and deliveries.

use handfast_core::plan::Kind::{Deliver, Prepare, Step};
use handfast_sim::{
    coverage::Goal,
    world::{Budget, Searches, Setup, TransactionSpec},
};

use crate::{
    check::walk,
    worlds::{NONE, beside, message, steps, with, with_callers},
};

const EVERY_FAULT: Budget = Budget { crashes: 1, drops: 1, duplicates: 1, delays: 1, ..NONE };

#[test]
fn two_steps_and_every_fault() {
    let setup = with(with_callers(steps(&[Step, Step]), 2, 1), EVERY_FAULT);
    walk("steps: two in order, every fault", setup).reached(&[
        Goal::StepsDone,
        Goal::Undone,
        Goal::Barred,
        Goal::Resumed,
        Goal::ToldCommitted,
        Goal::ToldAborted,
        Goal::Torn,
    ]);
}

/// Several steps come after one; one comes after several, and after a branch that prepares.
#[test]
fn steps_in_graphs() {
    let budget = Budget { crashes: 2, ..NONE };
    let graphs: [(&str, _, [&[u8]; 3]); 3] = [
        ("steps: two after one, two crashes", [Step, Step, Step], [&[], &[0], &[0]]),
        ("steps: one after two, two crashes", [Step, Step, Step], [&[], &[], &[0, 1]]),
        (
            "mixed: a step after a step and a vote, two crashes",
            [Step, Prepare, Step],
            [&[], &[], &[0, 1]],
        ),
    ];
    for (name, kinds, afters) in graphs {
        let mut setup = with(with_callers(steps(&kinds), 1, 1), budget);
        for (branch, after) in setup.transactions[0].branches.iter_mut().zip(afters) {
            branch.after = after.to_vec();
        }
        walk(name, setup).reached(&[Goal::StepsDone, Goal::Undone]);
    }
}

#[test]
fn two_steps_side_by_side() {
    let budget = Budget { crashes: 1, delays: 1, duplicates: 1, ..NONE };
    let setup = with(with_callers(beside(&[Step, Step]), 1, 1), budget);
    walk("steps: two side by side", setup.folded()).reached(&[
        Goal::StepsDone,
        Goal::Undone,
        Goal::Barred,
    ]);
    let budget = Budget { crashes: 1, ..NONE };
    let setup = with(with_callers(beside(&[Step; 3]), 1, 1), budget);
    walk("steps: three side by side, a crash", setup.folded()).reached(&[
        Goal::StepsDone,
        Goal::Undone,
        Goal::Barred,
    ]);
}

#[test]
fn three_steps_and_two_crashes() {
    let budget = Budget { crashes: 2, delays: 1, ..NONE };
    let setup = with(with_callers(steps(&[Step, Step, Step]), 1, 1), budget);
    walk("steps: three in order, two crashes", setup).reached(&[Goal::StepsDone, Goal::Undone]);
}

#[test]
fn a_step_a_database_and_a_message() {
    let setup = with(with_callers(steps(&[Step, Prepare, Deliver]), 1, 1), EVERY_FAULT);
    walk("mixed: a step, a branch that prepares, a message, every fault", setup).reached(&[
        Goal::StepsDone,
        Goal::Undone,
        Goal::Delivered,
        Goal::InDoubtToCommit,
        Goal::ToldAborted,
    ]);
}

#[test]
fn a_message_waits_for_two_databases() {
    let budget = Budget { crashes: 1, meddles: 1, ..NONE };
    let setup = with(beside(&[Prepare, Prepare, Deliver]), budget);
    walk("deliveries: one after two databases, a crash, a branch ended by hand", setup)
        .reached(&[Goal::Delivered, Goal::InDoubtToCommit]);
}

#[test]
fn a_step_after_a_branch_that_prepares() {
    let budget = Budget { crashes: 1, drops: 1, delays: 1, ..NONE };
    let setup = with(with_callers(steps(&[Step, Prepare, Step]), 1, 1), budget);
    walk("mixed: a step after a branch that prepares", setup).reached(&[
        Goal::StepsDone,
        Goal::Undone,
        Goal::InDoubtToCommit,
    ]);
}

/// Some participants cannot list their prepared branches, so no search finds them. The
/// transaction's plan must suffice.
#[test]
fn branches_that_nobody_can_list() {
    let setup = with(with_callers(steps(&[Prepare, Prepare, Step]), 1, 1), EVERY_FAULT);
    let setup = Setup { searches: Searches::Never, ..setup };
    walk("prepared unlisted: two and a step, no search, every fault", setup).reached(&[
        Goal::StepsDone,
        Goal::InDoubtToCommit,
        Goal::ToldAborted,
    ]);
}

#[test]
fn two_messages_in_order() {
    let setup = with(with_callers(steps(&[Deliver, Deliver]), 2, 0), EVERY_FAULT);
    walk("deliveries: two in order, every fault", setup).reached(&[Goal::Delivered, Goal::Resumed]);
}

#[test]
fn a_message_that_follows_a_local_transaction() {
    let budget = Budget { crashes: 2, duplicates: 1, delays: 1, ..NONE };
    walk("a two-phase message: two crashes", with(message(), budget)).reached(&[
        Goal::AskedBack,
        Goal::Delivered,
        Goal::ToldCommitted,
        Goal::Resumed,
    ]);
}

#[test]
fn steps_with_a_deadline() {
    let setup = with(steps(&[Step, Step]), Budget { crashes: 1, delays: 1, ..NONE });
    let spec = TransactionSpec { deadline: true, ..setup.transactions[0].clone() };
    walk("steps: two and a deadline, a crash", Setup { transactions: vec![spec], ..setup })
        .reached(&[Goal::StepsDone, Goal::Undone, Goal::ToldAborted]);
}

#[test]
fn steps_that_are_held() {
    let setup = with(with_callers(steps(&[Step, Prepare]), 1, 1), Budget { crashes: 1, ..NONE });
    let spec = TransactionSpec { hold: true, ..setup.transactions[0].clone() };
    walk(
        "mixed: a step and a branch that prepares, held",
        Setup { transactions: vec![spec], ..setup },
    )
    .reached(&[Goal::Held, Goal::StepsDone, Goal::Undone]);
}

#[test]
fn an_undo_that_only_an_operator_can_mend() {
    let budget = Budget { crashes: 1, breaks: 2, ..NONE };
    let setup = with(with_callers(steps(&[Step, Deliver]), 1, 1), budget);
    // `StuckFinished` is not reached, because the record of the end replaces that of the stuck
    // branch. That it always can end is checked for every state.
    walk("steps: what only an operator can mend", setup).reached(&[
        Goal::StepStuck,
        Goal::Delivered,
        Goal::Undone,
    ]);
}
