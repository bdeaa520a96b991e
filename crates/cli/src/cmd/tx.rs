//! `handfast tx`: transactions, for operators.

mod begin;
mod dry_run;
mod erase;
mod list;
mod many;
mod outbox_row;
mod restart;
mod show;
mod waits;
mod word;

use handfast_client::{
    Handfast, NotDone, Outcome, Unknown,
    wire::{self, Branch, Transaction},
};

use self::{list::waits_for, word::Word};
pub(super) use self::{
    outbox_row::drop_row,
    show::details::{labels_text, step_name},
};
use super::{client, confirm, file, saga};
use crate::{
    args::{Confirm, Told, Tx, TxCommand},
    exit::{Exit, Failure},
    output::{Output, now_ms},
};

pub async fn run(args: Tx, output: &Output) -> Result<Exit, Failure> {
    let hf = client(&args.node)?;
    let (word, whom, reason) = match args.command {
        TxCommand::Ls { filter, limit } => {
            return list::run(&hf, filter, limit.most().try_into().ok(), output).await;
        }
        TxCommand::Show { gid, graph } => {
            let transaction = hf.get(&gid).await?;
            if let Some(file) = graph {
                saga::save(&file, &handfast_saga::graph_of(&transaction), output)?;
            }
            show_detailed(&transaction, output);
            return Ok(Exit::Ok);
        }
        TxCommand::Begin { file, gid, wait, isolation, labels } => {
            let mut request = begin::request(&file, gid, isolation)?;
            request.labels.extend(labels.pairs);
            return begin::run(&hf, request, wait, output).await;
        }
        TxCommand::Restart(wanted) => return restart::run(&hf, wanted, output).await,
        TxCommand::Erase { whom, reason } => return erase::run(&hf, whom, reason, output).await,
        TxCommand::Add { gid, file } => return add(&hf, &gid, file::parsed(&file)?, output).await,
        TxCommand::Signal { gid, name, data, reason } => {
            let hf = hf.because(&reason);
            return waits::signal(&hf, (&gid, &name), data.as_deref(), output).await;
        }
        TxCommand::Reply(reply) => return waits::reply(&hf, reply, output).await,
        TxCommand::Cancel { gid, branch, reason } => {
            return waits::cancel(&hf.because(&reason), (&gid, &branch), output).await;
        }
        TxCommand::Reschedule(wanted) => return waits::reschedule(&hf, wanted, output).await,
        TxCommand::Commit(Told { whom, reason }) => (Word::Commit, whom, reason),
        TxCommand::Abort(Told { whom, reason }) => (Word::Abort, whom, reason),
        TxCommand::Retry { told: Told { whom, reason }, branch, fresh_key } => {
            (Word::Retry { branch, fresh_key }, whom, reason)
        }
        TxCommand::Extend { told: Told { whom, reason }, by, outlast_barriers } => {
            let mut extend = wire::Extend::new(&format!("{}ms", wire::whole_ms(by)), &reason);
            extend.outlast_barriers = outlast_barriers;
            (Word::Extend(extend), whom, reason)
        }
        TxCommand::Edit(wanted) => {
            let branch = word::edited(&hf, &wanted).await?;
            (Word::Edit(branch.into()), wanted.whom, wanted.reason)
        }
        TxCommand::Rerun { whom, branch, reason } => (Word::Rerun { branch }, whom, reason),
        TxCommand::Resolve { whom, branch, in_each, seen, output: given, anyway, reason } => {
            let step_output = waits::json("--output", given.as_deref())?;
            let (branch, outcome) = (branch.or(in_each), seen.outcome());
            if let (Some(gid), Some(branch)) = (&whom.gid, &branch) {
                // The node makes the dry run.
                let confirm = Confirm { dry_run: false, yes: whom.yes || whom.dry_run };
                let end = if outcome == wire::Outcome::Committed { "done" } else { "undone" };
                let plan =
                    async { Ok(((), format!("declare the branch {branch} of {gid} {end}"))) };
                confirm::proceeds(confirm, plan, output).await?;
            }
            (Word::Resolve { branch, outcome, step_output, anyway }, whom, reason)
        }
    };
    match &whom.gid {
        Some(gid) => word::tell(&hf, gid, word, reason, whom.dry_run, output).await,
        None => many::tell(&hf, word, whom, reason, output).await,
    }
}

/// Shows the response to a command, which has no details.
fn show(transaction: &wire::Transaction, output: &Output) {
    output.data(transaction, |t| show::page(t, false, now_ms()));
}

fn show_detailed(transaction: &Transaction, output: &Output) {
    output.data(transaction, |t| show::page(t, true, now_ms()));
}

async fn add(hf: &Handfast, gid: &str, branch: Branch, output: &Output) -> Result<Exit, Failure> {
    let outcome = match hf.opened(gid).add(branch).await {
        Ok(_) => {
            show_detailed(&hf.get(gid).await?, output);
            return Ok(Exit::Ok);
        }
        Err(NotDone::Aborted(abort)) => Outcome::Aborted(*abort),
        Err(NotDone::Committed(transaction)) => Outcome::Committed(*transaction),
        Err(NotDone::Unknown(unknown)) => Outcome::Unknown(*unknown),
        Err(NotDone::Error(error)) => return Err(error.into()),
        Err(other) => return Err(Failure::new(Exit::Bug, other.to_string())),
    };
    Ok(tell(hf, outcome, output, Exit::No, Exit::No).await)
}

/// As [`tell_taken`], and says so if the outcome is still open, because the exit code is 0.
pub(super) async fn tell_started(hf: &Handfast, outcome: Outcome, output: &Output) -> Exit {
    let Outcome::Unknown(Unknown { transaction: Some(taken), .. }) = &outcome else {
        return tell_taken(hf, outcome, output).await;
    };
    output.data(taken, |taken| {
        format!(
            "{}\n\nIt has started. This command has not waited for the outcome: see `handfast tx \
             show {}`, or use --wait.",
            show::page(taken, false, now_ms()).trim_end(),
            taken.gid
        )
    });
    Exit::Ok
}

/// Shows a transaction whose outcome the user does not wait for. It is a success that the node has
/// accepted it.
async fn tell_taken(hf: &Handfast, outcome: Outcome, output: &Output) -> Exit {
    if let Outcome::Unknown(Unknown { transaction: Some(taken), .. }) = &outcome {
        show(taken, output);
        return Exit::Ok;
    }
    tell_of_start(hf, outcome, output).await
}

/// As [`tell`], for a start. A start that is repeated after a restart shows the newest try.
pub(super) async fn tell_of_start(hf: &Handfast, outcome: Outcome, output: &Output) -> Exit {
    if let Some(answered) = outcome.transaction() {
        let mut present = hf.get(&answered.gid).await.ok();
        while let Some(next) = present.as_ref().and_then(|it| it.restarted_as.clone()) {
            present = hf.get(&next).await.ok();
        }
        show_present(answered, present, output);
    }
    exit_of(outcome, output, Exit::Ok, Exit::No)
}

/// Shows a transaction, and turns its outcome into an exit code.
async fn tell(
    hf: &Handfast,
    outcome: Outcome,
    output: &Output,
    committed: Exit,
    aborted: Exit,
) -> Exit {
    if let Some(answered) = outcome.transaction() {
        show_present(answered, hf.get(&answered.gid).await.ok(), output);
    }
    exit_of(outcome, output, committed, aborted)
}

/// Shows the present state of the branches, if it could be read. Only the answer has the rows.
fn show_present(answered: &wire::Transaction, present: Option<Transaction>, output: &Output) {
    let Some(mut present) = present else { return show(answered, output) };
    present.results.clone_from(&answered.results);
    show_detailed(&present, output);
}

fn exit_of(outcome: Outcome, output: &Output, committed: Exit, aborted: Exit) -> Exit {
    match outcome {
        Outcome::Committed(_) => committed,
        Outcome::Aborted(_) => aborted,
        Outcome::Unknown(unknown) => {
            output.talk(&match unknown.transaction.as_ref().filter(|t| !t.waiting.is_empty()) {
                Some(t) => {
                    format!("not decided yet; it waits at {}", waits_for(&t.waiting, now_ms()))
                }
                None => format!("the outcome is not known: {}", unknown.why),
            });
            output.talk(&format!("  ask again: handfast tx show {}", unknown.gid));
            Exit::Unknown
        }
    }
}
