//! `handfast tx ls`.

use std::collections::HashSet;

use handfast_client::{
    Handfast,
    wire::{self, CurrentStep, StuckAt, TransactionLine, TransactionPage},
};

use super::show::{self, details};
use crate::{
    args::Filter,
    cmd::saga::pending_starts::PendingStarts,
    exit::{Exit, Failure},
    output::{Output, clean, now_ms, relative, table},
};

const PAGE: u32 = 500;
const HEAD: [&str; 11] = [
    "GID",
    "STATE",
    "CHANGED",
    "RESOURCES",
    "SAGA",
    "WAITS FOR",
    "STUCK AT",
    "LAST ANSWER",
    "LABELS",
    "STEP",
    "FAILING",
];
/// The columns after these are shown only if a row has something in them.
const FIXED_COLUMNS: usize = 5;

pub async fn run(
    hf: &Handfast,
    filter: Filter,
    wanted: Option<u32>,
    output: &Output,
) -> Result<Exit, Failure> {
    let saga = filter.saga.clone().filter(|_| filter.state.as_deref() == Some("open"));
    let page = pages(hf, filter, wanted).await?;
    output.data(&page, |page| lines(&page.transactions));
    // An empty list would pass for a version that has drained.
    if let Some(saga) = saga.filter(|_| page.transactions.is_empty()) {
        let (name, version) = match saga.split_once('@') {
            Some((name, version)) => (name, version.parse().ok()),
            None => (saga.as_str(), None),
        };
        let starts = PendingStarts::count(hf, name, version).await;
        starts.warn(name, "that version is still in use", output);
    }
    if page.next.is_some() {
        output.talk("there are more: use --all or a larger --limit");
    }
    for what in &page.unchecked {
        output.talk(&format!("not listed: {}", clean(what)));
    }
    Ok(if page.unchecked.is_empty() { Exit::Ok } else { Exit::Unknown })
}

/// Requests pages until there are as many lines as wanted, or no more.
async fn pages(
    hf: &Handfast,
    filter: Filter,
    wanted: Option<u32>,
) -> Result<TransactionPage, Failure> {
    let mut filter = filter.into_list_filter();
    let mut all = TransactionPage::default();
    let mut listed = HashSet::new();
    let mut recheck = None;
    loop {
        let have = u32::try_from(all.transactions.len()).unwrap_or(u32::MAX);
        let missing = wanted.map_or(PAGE, |wanted| wanted.saturating_sub(have));
        if missing == 0 {
            return Ok(all);
        }
        filter.limit = Some(missing.min(PAGE));
        let page = hf.list(&filter).await?;
        let lines = page.transactions.into_iter();
        all.transactions.extend(lines.filter(|line| listed.insert(line.gid.clone())));
        recheck = recheck.or(page.recheck);
        all.unchecked.extend(page.unchecked);
        all.unchecked.dedup();
        all.next = page.next;
        // Transactions that have changed meanwhile have moved to the pages that were read before.
        filter.after = all.next.clone().or_else(|| recheck.take());
        if filter.after.is_none() {
            return Ok(all);
        }
    }
}

fn lines(transactions: &[TransactionLine]) -> String {
    let now = now_ms();
    let mut rows: Vec<_> = transactions.iter().map(|line| row(line, now)).collect();
    let mut head = HEAD.to_vec();
    for column in (FIXED_COLUMNS..HEAD.len()).rev() {
        if rows.iter().all(|row| row[column].is_empty()) {
            head.remove(column);
            for row in &mut rows {
                row.remove(column);
            }
        }
    }
    table(&head, &rows)
}

fn row(line: &TransactionLine, now_ms: u64) -> Vec<String> {
    let mark = match (line.stuck, line.restarted) {
        (true, _) => ", STUCK",
        (false, true) => ", restarted",
        (false, false) if line.queued.is_some() => ", queued",
        (false, false) => "",
    };
    let [stuck_at, last_answer] = stuck(&line.stuck_at);
    let [step, failing] = current_step(&line.steps);
    vec![
        line.gid.clone(),
        format!("{}{mark}", show::state_word(line.state)),
        relative(line.changed_at_ms, now_ms),
        line.resources.join(", "),
        line.saga.clone().unwrap_or_default(),
        line.queued.as_ref().map_or_else(
            || waits_for(&line.waiting, now_ms),
            |it| crate::cmd::queues::awaited(it, now_ms),
        ),
        stuck_at,
        last_answer,
        details::labels_text(&line.labels),
        step,
        failing,
    ]
}

/// The first current step, and its failure. The node lists failing steps first.
fn current_step(steps: &[CurrentStep]) -> [String; 2] {
    let Some((first, others)) = steps.split_first() else { return Default::default() };
    let failure = first.failure.as_ref();
    let function = failure.and_then(|failure| failure.function.as_deref());
    let mut name = details::step_name(&first.branch, &first.verb, function);
    if !others.is_empty() {
        name.push_str(", and more");
    }
    let failing = failure.map(|failure| {
        let message = show::shortened(failure.message.clone());
        format!("failed {}: {message}", details::times(failure.failed_attempts))
    });
    [name, failing.unwrap_or_default()]
}

/// What the first waiting branch waits for, with the number of others.
pub fn waits_for(waiting: &[wire::Waiting], now_ms: u64) -> String {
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
