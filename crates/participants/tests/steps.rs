//! SQL steps and outputs, on each database, as a user with only the rights that the manual lists.

mod marks;
mod mysql;
mod once;
mod postgres;

use std::{sync::Arc, time::Instant};

use handfast_core::{
    id::BranchId,
    plan::Verb,
    vote::{Proof, Reply},
    work::Statement,
};
use handfast_participants::{Participant, Pending, Settings, SqlStep};

use crate::conformance::{AMPLE, Bed, ask, branch, plain, sql};

pub trait StepBed: Bed {
    fn settings(&self) -> Settings;

    /// Runs commands as the administrator, past the adapter.
    fn admin<'a>(&'a self, text: &'a str) -> Pending<'a, ()>;

    /// Answers a query of one number in the same way.
    fn count<'a>(&'a self, text: &'a str) -> Pending<'a, i64>;

    /// The table of steps.
    fn steps(&self) -> String;

    /// The table of keys and values.
    fn values(&self) -> String;

    /// What only the message has that commits a step.
    fn commit_text(&self) -> &'static str;
}

fn open(bed: &dyn StepBed, adjust: impl FnOnce(&mut Settings)) -> Arc<dyn Participant> {
    let mut settings = bed.settings();
    adjust(&mut settings);
    handfast_participants::open(settings).unwrap()
}

/// The user may not make the table of steps, and is told what an administrator must run.
async fn allow_steps(bed: &dyn StepBed) {
    let reply = bed.participant(2).run_step(act(&branch(bed), [plain("SELECT 1")])).await;
    let Reply::Broken(why) = reply else { panic!("{reply:?}") };
    bed.admin(why.split_once("an administrator can run: ").expect(&why).1).await;
}

fn step(verb: Verb, id: &BranchId, statements: impl Into<Vec<Statement>>) -> SqlStep {
    SqlStep::new(ask(id), verb, sql(statements), AMPLE)
}

fn act(id: &BranchId, statements: impl Into<Vec<Statement>>) -> SqlStep {
    step(Verb::Do, id, statements)
}

fn undo(id: &BranchId, statements: impl Into<Vec<Statement>>) -> SqlStep {
    step(Verb::Undo, id, statements)
}

fn done(output: &str) -> Reply {
    Reply::Done(Proof(output.into()))
}

/// The code of a refusal.
fn code(reply: Reply) -> String {
    let Reply::Refused(why) = reply else { panic!("expected a refusal, got {reply:?}") };
    why.code
}

/// Tries a step as the node does, until it is done or refused.
async fn settled(db: &dyn Participant, step: SqlStep) -> Reply {
    let start = Instant::now();
    loop {
        match db.run_step(step.clone()).await {
            reply @ (Reply::Done(_) | Reply::Refused(_) | Reply::Broken(_)) => return reply,
            reply => assert!(start.elapsed() < AMPLE, "{reply:?}"),
        }
        crate::conformance::pause().await;
    }
}

/// Makes a test of every case, with a function that makes a bed where steps are allowed.
macro_rules! cases {
    ($make:path) => {
        $crate::steps::cases! { $make =>
            once::a_repeat_gives_the_first_output_whatever_its_statements
            once::an_undo_runs_once_and_only_after_its_do
            once::a_refusal_leaves_nothing_and_bars_only_if_it_is_final
            once::tries_of_several_nodes_count_once
            once::an_undo_waits_for_a_do_that_is_under_way
            once::a_try_that_hangs_is_ended_by_the_next
            once::a_lock_timeout_is_tried_again
            once::a_commit_without_an_answer_is_unknown
            once::too_many_rows_are_left_out_and_the_step_is_done_once
            once::a_branch_that_prepares_has_an_output
            once::a_claim_leaves_our_own_step_of_an_older_run_alone
            marks::marks_go_a_day_after_their_run_is_found_finished
            marks::a_missing_or_foreign_mark_needs_an_operator
            marks::an_unfit_table_is_not_used
        }
    };
    ($make:path => $($module:ident::$case:ident)*) => {
        $(
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $case() {
                if let Some(bed) = $make(stringify!($case)).await {
                    $crate::steps::$module::$case(&bed).await;
                }
            }
        )*
    };
}
use cases;
