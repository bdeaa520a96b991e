//! Bulk commands: one command for all transactions that match a filter.

use std::{collections::BTreeMap, time::Duration};

use handfast_client::{
    Error, Handfast,
    wire::{Branch, Bulk, BulkDone, BulkEdit, BulkExtend, BulkResolve},
};

use super::word::Word;
use crate::{
    args::Whom,
    cmd::{confirm, ticker::Ticker},
    exit::{Exit, Failure},
    output::{Output, clean, table},
};

/// The number of transactions in one request: for a command, and for a dry run.
pub const TOLD: u32 = 100;
pub const LOOKED_AT: u32 = 500;
/// The timeout of a request. It is answered when all of its transactions have answered.
pub const PATIENCE: Duration = Duration::from_secs(30);

impl Word {
    fn name(&self) -> &'static str {
        match self {
            Self::Commit => "commit",
            Self::Abort => "abort",
            Self::Retry { .. } => "retry",
            Self::Rerun { .. } => "rerun",
            Self::Edit(_) => "edit",
            Self::Resolve { .. } => "resolve",
            Self::Extend(_) => "extend",
        }
    }

    /// Sends the command to one page of transactions.
    async fn send_to_page(&self, hf: &Handfast, bulk: &Bulk) -> Result<BulkDone, Error> {
        let Bulk { filter, reason, dry_run } = bulk.clone();
        match self {
            Self::Commit => hf.commit_all(bulk).await,
            Self::Abort => hf.abort_all(bulk).await,
            Self::Retry { .. } => hf.retry_all(bulk).await,
            Self::Rerun { .. } => hf.rerun_all(bulk).await,
            Self::Extend(extend) => {
                let (by, outlast_barriers) = (extend.by.clone(), extend.outlast_barriers);
                hf.extend_all(&BulkExtend { filter, by, reason, outlast_barriers, dry_run }).await
            }
            Self::Edit(branch) => {
                let branch = Branch::clone(branch);
                hf.edit_all(&BulkEdit { filter, branch, reason, dry_run }).await
            }
            &Self::Resolve { ref branch, outcome, .. } => {
                let branch = branch.clone();
                hf.resolve_all(&BulkResolve { filter, branch, outcome, reason, dry_run }).await
            }
        }
    }
}

/// Counts the transactions that would accept the command, asks for confirmation, and sends it.
pub async fn tell(
    hf: &Handfast,
    word: Word,
    whom: Whom,
    reason: String,
    output: &Output,
) -> Result<Exit, Failure> {
    let hf = hf.with_timeout(PATIENCE);
    let Whom { filter, dry_run: only_look, yes, .. } = whom;
    let filter = filter.into_list_filter();
    let bulk = Bulk { filter, reason, dry_run: Some(true) };
    if only_look || !yes {
        let looked = pages(&hf, &word, bulk.clone(), output).await?;
        if only_look || looked.taken.is_empty() {
            return Ok(report(&looked, &word, output));
        }
        confirm(&word, &looked)?;
    }
    let done = pages(&hf, &word, Bulk { dry_run: None, ..bulk }, output).await?;
    Ok(report(&done, &word, output))
}

/// Sends the command page by page, and joins the results. If a page fails, the error comes with the
/// number of transactions that had accepted the command before.
async fn pages(
    hf: &Handfast,
    word: &Word,
    mut bulk: Bulk,
    output: &Output,
) -> Result<BulkDone, Failure> {
    let is_dry = bulk.dry_run == Some(true);
    let doing = if is_dry { "checking" } else { "sending" };
    bulk.filter.limit = Some(if is_dry { LOOKED_AT } else { TOLD });
    let mut all = BulkDone { dry_run: is_dry, ..BulkDone::default() };
    let mut ticker = Ticker::new(output);
    loop {
        let page = word.send_to_page(hf, &bulk).await.map_err(|error| {
            let told = all.taken.len();
            if !is_dry && told > 0 {
                let repeat = match word {
                    Word::Extend(_) => "repeating it moves their deadlines again",
                    _ => "repeating it is safe",
                };
                output.talk(&format!("{told} had accepted it before this; {repeat}"));
            }
            Failure::from(error)
        })?;
        bulk.filter.after = add_page(&mut all, page);
        let _ = ticker.tick(|| {
            format!("{doing}: {} accept it, {} refuse it", all.taken.len(), all.refused.len())
        });
        if bulk.filter.after.is_none() {
            break;
        }
    }
    ticker.finish();
    Ok(all)
}

/// Returns the cursor of the next page.
pub fn add_page(all: &mut BulkDone, page: BulkDone) -> Option<String> {
    all.taken.extend(page.taken);
    all.warnings.extend(page.warnings);
    all.already.extend(page.already);
    all.refused.extend(page.refused);
    all.unknown.extend(page.unknown);
    all.unchecked.extend(page.unchecked);
    all.unchecked.dedup();
    page.next
}

/// Asks for confirmation, and fails unless the answer is yes.
fn confirm(word: &Word, looked: &BulkDone) -> Result<(), Failure> {
    let (verb, taken) = (word.name(), looked.taken.len());
    let mixed = mixed(looked);
    let what = format!("{verb} would be sent to {taken} transactions{mixed}; nothing was done");
    let unasked = Failure::new(Exit::Usage, what).cure("--dry-run lists them, --yes confirms");
    let refuse = match looked.refused.len() {
        0 => String::new(),
        many => format!(" ({many} would refuse it)"),
    };
    confirm::ask(&format!("{verb} {taken} transactions{mixed}{refuse}"), unasked)
}

fn report(done: &BulkDone, word: &Word, output: &Output) -> Exit {
    output.data(done, |done| {
        let (taken, verb) = (done.taken.len(), word.name());
        let refuse = refused(done, word);
        if !done.dry_run {
            return format!("{verb}: {taken} accepted it{refuse}\n{}", reasons(&done.refused));
        }
        let line = |gid: &String| match done.warnings.get(gid) {
            Some(warning) => format!("  {gid}: {}\n", clean(warning)),
            None => format!("  {gid}\n"),
        };
        let names: String = done.taken.iter().map(line).collect();
        let (mixed, why) = (mixed(done), reasons(&done.refused));
        format!("{verb}: {taken} would accept it{mixed}{refuse}\n{names}{why}")
    });
    conclude(done, output)
}

/// Says what is not known, and returns the exit code.
pub fn conclude(done: &BulkDone, output: &Output) -> Exit {
    for gid in &done.unknown {
        output.talk(&format!("{gid}: its node did not answer; repeating the command is safe"));
    }
    for what in &done.unchecked {
        output.talk(&format!("not checked: {}; repeat the command later", clean(what)));
    }
    match done.unknown.is_empty() && done.unchecked.is_empty() {
        false => Exit::Unknown,
        true if done.refused.is_empty() => Exit::Ok,
        true => Exit::No,
    }
}

/// How many of the transactions would end mixed.
fn mixed(looked: &BulkDone) -> String {
    match looked.warnings.len() {
        0 => String::new(),
        many => format!(", of which {many} would end mixed"),
    }
}

fn refused(done: &BulkDone, word: &Word) -> String {
    let already = if matches!(word, Word::Commit) { "committed" } else { "aborted" };
    let already = format!("already {already}");
    let counts = [(done.refused.len(), "not"), (done.already.len(), already.as_str())];
    let counts = counts.iter().filter(|(many, _)| *many > 0);
    counts.map(|(many, what)| format!(", {many} {what}")).collect()
}

pub fn reasons(refused: &BTreeMap<String, String>) -> String {
    if refused.is_empty() {
        return String::new();
    }
    let row = |(gid, why): (&String, &String)| vec![gid.clone(), why.clone()];
    format!("\n{}", table(&["REFUSED", "WHY"], &refused.iter().map(row).collect::<Vec<_>>()))
}
