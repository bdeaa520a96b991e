//! `handfast tx`: transactions, for operators.

mod begin;
mod dry_run;
mod many;
mod show;
mod waits;
mod word;

use handfast_client::{
    Handfast, NotDone, Outcome, Unknown,
    wire::{self, Branch, ListFilter, StuckAt, TransactionLine, TransactionPage},
};

use self::word::Word;
use super::{client, confirm, file, saga};
use crate::{
    args::{Confirm, Told, Tx, TxCommand},
    exit::{Exit, Failure},
    output::{Output, now_ms, relative, table},
};

const PAGE: u32 = 500;

pub async fn run(args: Tx, output: &Output) -> Result<Exit, Failure> {
    let hf = client(&args.node)?;
    let (word, whom, reason) = match args.command {
        TxCommand::Ls { filter, limit } => {
            return list(&hf, filter.into(), limit.most().try_into().ok(), output).await;
        }
        TxCommand::Show { gid, graph } => {
            let transaction = hf.get(&gid).await?;
            if let Some(file) = graph {
                saga::save(&file, &handfast_saga::graph_of(&transaction), output)?;
            }
            show(&transaction, output);
            return Ok(Exit::Ok);
        }
        TxCommand::Begin { file, gid, wait, isolation } => {
            return begin::run(&hf, begin::request(&file, gid, isolation)?, wait, output).await;
        }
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
        TxCommand::Edit(wanted) => {
            let branch = word::edited(&hf, &wanted).await?;
            (Word::Edit(branch.into()), wanted.whom, wanted.reason)
        }
        TxCommand::Rerun { whom, branch, reason } => (Word::Rerun { branch }, whom, reason),
        TxCommand::Resolve { whom, branch, in_each, seen, anyway, reason } => {
            let (branch, outcome) = (branch.or(in_each), seen.outcome());
            if let (Some(gid), Some(branch)) = (&whom.gid, &branch) {
                // The node makes the dry run.
                let confirm = Confirm { dry_run: false, yes: whom.yes || whom.dry_run };
                let end = if outcome == wire::Outcome::Committed { "done" } else { "undone" };
                let plan =
                    async { Ok(((), format!("declare the branch {branch} of {gid} {end}"))) };
                confirm::proceeds(confirm, plan, output).await?;
            }
            (Word::Resolve { branch, outcome, anyway }, whom, reason)
        }
    };
    match &whom.gid {
        Some(gid) => word::tell(&hf, gid, word, reason, whom.dry_run, output).await,
        None => many::tell(&hf, word, whom, reason, output).await,
    }
}

async fn list(
    hf: &Handfast,
    filter: ListFilter,
    wanted: Option<u32>,
    output: &Output,
) -> Result<Exit, Failure> {
    let page = pages(hf, filter, wanted).await?;
    output.data(&page, |page| lines(&page.transactions));
    if page.next.is_some() {
        output.talk("there are more: use --all or a larger --limit");
    }
    for what in &page.unchecked {
        output.talk(&format!("not listed: {}", crate::output::clean(what)));
    }
    Ok(if page.unchecked.is_empty() { Exit::Ok } else { Exit::Unknown })
}

fn show(transaction: &wire::Transaction, output: &Output) {
    output.data(transaction, |t| show::page(t, now_ms()));
}

async fn add(hf: &Handfast, gid: &str, branch: Branch, output: &Output) -> Result<Exit, Failure> {
    let outcome = match hf.opened(gid).add(branch).await {
        Ok(_) => {
            show(&hf.get(gid).await?, output);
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

/// Requests pages until there are as many lines as wanted, or no more.
async fn pages(
    hf: &Handfast,
    mut filter: ListFilter,
    wanted: Option<u32>,
) -> Result<TransactionPage, Failure> {
    let mut all = TransactionPage { transactions: Vec::new(), next: None, unchecked: Vec::new() };
    loop {
        let have = u32::try_from(all.transactions.len()).unwrap_or(u32::MAX);
        let missing = wanted.map_or(PAGE, |wanted| wanted.saturating_sub(have));
        if missing == 0 {
            return Ok(all);
        }
        filter.limit = Some(missing.min(PAGE));
        let page = hf.list(&filter).await?;
        all.transactions.extend(page.transactions);
        all.unchecked.extend(page.unchecked);
        all.unchecked.dedup();
        all.next = page.next;
        match &all.next {
            Some(next) => filter.after = Some(next.clone()),
            None => return Ok(all),
        }
    }
}

fn lines(transactions: &[TransactionLine]) -> String {
    let now = now_ms();
    // The last columns are shown only if something waits, or is stuck.
    let any_waits = transactions.iter().any(|line| !line.waiting.is_empty());
    let any_stuck = transactions.iter().any(|line| !line.stuck_at.is_empty());
    let row = |line: &TransactionLine| {
        let state = show::state_word(line.state);
        let row = vec![
            line.gid.clone(),
            if line.stuck { format!("{state}, STUCK") } else { state.into() },
            relative(line.changed_at_ms, now),
            line.resources.join(", "),
            line.saga.clone().unwrap_or_default(),
        ];
        let waits = any_waits.then(|| waits_for(&line.waiting, now));
        row.into_iter().chain(waits).chain(stuck(&line.stuck_at)).collect()
    };
    let rows: Vec<_> = transactions.iter().map(row).collect();
    let mut head = vec!["GID", "STATE", "CHANGED", "RESOURCES", "SAGA"];
    head.extend(any_waits.then_some("WAITS FOR"));
    head.extend(["STUCK AT", "LAST ANSWER"].into_iter().filter(|_| any_stuck));
    table(&head, &rows)
}

/// What the first waiting branch waits for, with the number of others.
fn waits_for(waiting: &[wire::Waiting], now_ms: u64) -> String {
    let Some((first, others)) = waiting.split_first() else { return String::new() };
    let branch = first.branch.as_deref().unwrap_or_default();
    let text = format!("{branch}: {}", show::awaited(first, now_ms));
    if others.is_empty() { text } else { format!("{text}; and {} more", others.len()) }
}

/// The first stuck branch, with the number of others, and its last answer.
fn stuck(stuck_at: &[StuckAt]) -> [String; 2] {
    let Some((first, others)) = stuck_at.split_first() else { return Default::default() };
    let StuckAt { branch, resource, last_answer } = first;
    let mut name = branch.clone().unwrap_or_else(|| format!("(asking {resource})"));
    if !others.is_empty() {
        name += &format!(", and {} more", others.len());
    }
    [name, show::shortened(last_answer.clone())]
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
            show::page(taken, now_ms()).trim_end(),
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
    tell(hf, outcome, output, Exit::Ok, Exit::No).await
}

/// Shows a transaction, and turns its outcome into an exit code.
pub(super) async fn tell(
    hf: &Handfast,
    outcome: Outcome,
    output: &Output,
    committed: Exit,
    aborted: Exit,
) -> Exit {
    if let Some(answered) = outcome.transaction() {
        // The answer has the outcome. Ask for the present state of the branches, too.
        let whole = hf.get(&answered.gid).await;
        // Only the answer has the rows.
        let results = answered.results.clone();
        let whole = whole.map(|whole| wire::Transaction { results, ..whole });
        show(whole.as_ref().unwrap_or(answered), output);
    }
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
