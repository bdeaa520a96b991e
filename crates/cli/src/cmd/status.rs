//! `handfast status`: whether everything is well, on one screen.

use std::{fmt::Write as _, time::Duration};

use handfast_client::wire::{
    Concern, ConcernKind, Health, ListFilter, Overview, ResourceLoad, StateCounts, Verdict,
};

use super::{client, workers::queue_table};
use crate::{
    args::Node,
    exit::{Exit, Failure},
    output::{Output, clean, span, table},
};

/// A node that has just started with many open transactions answers late.
const PATIENCE: Duration = Duration::from_secs(10);
/// After this many concerns, the text shows only the largest of each kind.
const SHOWN_MAX: usize = 8;

pub async fn run(node: Node, output: &Output) -> Result<Exit, Failure> {
    let hf = client(&node)?.with_timeout(PATIENCE);
    let (shown, caller) = tokio::join!(hf.overview(0), hf.identity());
    // Rates exist only for the whole node, so a scoped token gets zeros.
    let (shown, has_rates) = (shown?, !caller.is_ok_and(|caller| caller.scope.is_some()));
    output.data(&shown, |shown| {
        page(shown, has_rates)
            + "\n"
            + &super::queues::lines(&shown.queues, shown.at_ms)
            + &super::outbox::lines(&shown.outboxes)
            + &queue_table(&shown.workers).unwrap_or_default()
    });
    Ok(if shown.verdict == Verdict::Well { Exit::Ok } else { Exit::No })
}

fn page(overview: &Overview, has_rates: bool) -> String {
    let mut page = String::from(match overview.verdict {
        Verdict::Well => "All is well.\n",
        Verdict::Watch => "NOT ALL IS WELL. Handfast goes on trying.\n",
        Verdict::Act => "SOMETHING NEEDS A PERSON.\n",
    });
    page.push_str(&super::suspensions::lines(&overview.suspensions, overview.at_ms));
    let all = &overview.concerns;
    let is_shown = |at: &usize| *at < SHOWN_MAX || all[at - 1].kind != all[*at].kind;
    let shown: Vec<_> = (0..all.len()).filter(is_shown).map(|at| &all[at]).collect();
    for concern in &shown {
        let _ = write!(page, "\n{}", clean(&title(concern)));
        if let Some(at_ms) = concern.oldest_at_ms {
            let _ = write!(page, ", for up to {}", span(overview.at_ms.saturating_sub(at_ms)));
        }
        if let Some(example) = concern.examples.first() {
            // With spaces for its control characters, it would be the id of another run.
            let is_odd = concern.flow.is_some() && clean(example) != *example;
            let example = if is_odd { format!("{example:?}") } else { example.clone() };
            let _ = write!(page, ", such as {}", clean(&example));
        }
        let see = match concern.kind {
            ConcernKind::Down | ConcernKind::Overloaded if concern.saga.is_some() => {
                "handfast workers".into()
            }
            ConcernKind::Damaged => "docs/how-to/runbook.md#records-are-damaged".into(),
            ConcernKind::Overloaded => {
                "docs/how-to/runbook.md#transactions-are-refused-as-busy".into()
            }
            ConcernKind::FailingRequests => "docs/how-to/runbook.md#requests-fail".into(),
            _ => format!("handfast {}", command(concern)),
        };
        let _ = writeln!(page, "\n    {}\n    see: {}", clean(&concern.error), clean(&see));
    }
    let more = (all.len() - shown.len()) as u64 + overview.concerns_omitted;
    if more > 0 {
        let _ = writeln!(page, "\nand {more} more: see `handfast status --json`");
    }
    for unchecked in &overview.unchecked {
        let _ = writeln!(page, "\nnot checked: {}", clean(unchecked));
    }
    let head = ["RESOURCE", "HEALTH", "CALLS/S", "P50", "P99", "PREPARED", "OLDEST IN DOUBT"];
    let rows: Vec<_> = overview.resources.iter().map(|load| row(load, has_rates)).collect();
    let (counts, subscriptions) = (counts(overview, has_rates), subscriptions(overview));
    format!("{page}\n{counts}\n{}{subscriptions}", table(&head, &rows))
}

fn subscriptions(overview: &Overview) -> String {
    let rows = overview.subscriptions.iter().map(|one| {
        vec![clean(&one.name), one.lag.map_or_else(|| "unknown".into(), |lag| lag.to_string())]
    });
    match &rows.collect::<Vec<_>>()[..] {
        [] => String::new(),
        rows => format!("\n{}", table(&["SUBSCRIPTION", "LAG"], rows)),
    }
}

fn title(concern: &Concern) -> String {
    let Concern { saga, flow, resource, group, projection, .. } = concern;
    let at = [saga, flow, resource, group, projection].into_iter().find_map(Option::as_ref);
    let at = at.map_or("a wait", String::as_str);
    let count = format!("{}{}", concern.count, if concern.at_least { " or more" } else { "" });
    match concern.kind {
        ConcernKind::Mixed => format!("MIXED at {at}: {count}"),
        ConcernKind::Stuck => format!("STUCK at {at}: {count}"),
        ConcernKind::Retrying => format!("RETRYING at {at}: {count}"),
        ConcernKind::Down if saga.is_some() => {
            format!("NO WORKER has {at}; calls waiting: {count}")
        }
        ConcernKind::Down => format!("DOWN: {at}"),
        ConcernKind::Unfit if concern.is_outbox => format!("OUTBOX BLOCKED: {at}"),
        ConcernKind::Unfit => format!("CANNOT TAKE PART: {at}"),
        ConcernKind::Loss => format!("DATA WAS LOST; transactions held: {count}"),
        ConcernKind::UnknownKeys => format!("UNKNOWN idempotency keys: {count}"),
        ConcernKind::ParkedKeys => format!("PARKED keys in group {at}: {count}"),
        ConcernKind::GroupBlocked => format!("BLOCKED: group {at}"),
        ConcernKind::Loop => format!("LOOPS stopped in group {at}: {count}"),
        // The flow reads on, and its other runs are not held up.
        ConcernKind::FlowBlocked if concern.action_fails => {
            format!("ACTION FAILS for a run of flow {at}")
        }
        ConcernKind::FlowBlocked => format!("BLOCKED: flow {at}"),
        ConcernKind::OverdueRuns => format!("OVERDUE runs of flow {at}: {count}"),
        ConcernKind::LoopingRuns => format!("LOOPING runs of flow {at}: {count}"),
        ConcernKind::Damaged => format!("DAMAGED transactions: {count}"),
        ConcernKind::InDoubt => format!("IN DOUBT at {at}"),
        ConcernKind::FailingRuns => match (saga, resource) {
            (Some(saga), _) => format!("FAILING runs of saga {saga}: {count}"),
            (None, Some(resource)) => format!("FAILING transactions at {resource}: {count}"),
            (None, None) => format!("FAILING transactions: {count}"),
        },
        ConcernKind::Overloaded if saga.is_some() => {
            format!("BEHIND: the workers of {at}; calls waiting or overdue: {count}")
        }
        ConcernKind::Overloaded => format!("OVERLOADED; transactions refused: {count}"),
        ConcernKind::FailingRequests => format!("FAILING requests: {count}"),
        ConcernKind::GroupBehind => format!("BEHIND: group {at}, with a lag of {count}"),
        ConcernKind::ProjectionFailing => format!("FAILING: projection {at}"),
        ConcernKind::ProjectionSilent => format!("SILENT: projection {at}"),
        ConcernKind::ProjectionBehind => format!("BEHIND: projection {at}, with a lag of {count}"),
    }
}

/// The command that shows more.
fn command(concern: &Concern) -> String {
    let word = |word: &Option<String>| quoted(word.as_deref().unwrap_or_default());
    match (&concern.filter, concern.kind) {
        (Some(ListFilter { state, resource, error, .. }), _) => {
            let at = resource.as_ref().map(|at| format!(" --resource {}", quoted(at)));
            // The role `read` does not get a database's error.
            let error = error.as_ref().map(|error| format!(" --error {}", quoted(error)));
            let more: String = at.into_iter().chain(error).collect();
            format!("tx ls --state {}{more}", word(state))
        }
        (_, ConcernKind::Loss) => "loss status".into(),
        (_, ConcernKind::UnknownKeys) => "key ls --state unknown".into(),
        (_, ConcernKind::OverdueRuns) => format!("flow ls {} --state overdue", word(&concern.flow)),
        (_, ConcernKind::LoopingRuns) => format!("flow ls {} --state looping", word(&concern.flow)),
        (_, ConcernKind::InDoubt) => {
            format!("tx ls --state open --resource {}", word(&concern.resource))
        }
        (_, ConcernKind::FailingRuns) => {
            format!("tx show {}", word(&concern.examples.first().cloned()))
        }
        _ if concern.projection.is_some() => "projection ls".into(),
        _ if concern.flow.is_some() => format!("flow show {}", word(&concern.flow)),
        _ if concern.group.is_some() => format!("group show {}", word(&concern.group)),
        _ => format!("resource check {}", word(&concern.resource)),
    }
}

/// Text as one word of a shell.
pub(super) fn quoted(text: &str) -> String {
    match text.chars().all(|c| c.is_ascii_alphanumeric() || "._-:".contains(c)) {
        true => text.into(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

fn counts(overview: &Overview, has_rates: bool) -> String {
    let StateCounts { preparing, running, held, deciding, committing, aborting, mixed, .. } =
        overview.counts;
    let StateCounts { committed, aborted, waiting, .. } = overview.counts;
    let since_ms = overview.counted_since_ms.unwrap_or(overview.started_at_ms);
    let time = span(overview.at_ms.saturating_sub(since_ms).min(3_600_000));
    let waiting = match waiting {
        0 => String::new(),
        _ => format!("waiting               {waiting} for a signal, a time, a reply or a lock\n"),
    };
    let applied = (has_rates || overview.counted_since_ms.is_some()).then(|| {
        format!(
            "applied               {committed} committed, {aborted} aborted in the last {time}\n"
        )
    });
    let applied = applied.unwrap_or_default();
    format!(
        "not decided           {preparing} voting, {running} running steps, {deciding} deciding\n\
         voted yes, held       {held}\n\
         decided, not applied  {committing} committing, {aborting} aborting, {mixed} mixed\n\
         {waiting}{applied}"
    )
}

fn row(load: &ResourceLoad, has_rates: bool) -> Vec<String> {
    let ResourceLoad { resource, calls_per_second, latency } = load;
    let health = match resource.health {
        Health::Up => "up",
        Health::Down => "DOWN",
        Health::Unknown => "unknown",
    };
    let cells = [
        Some(clean(&resource.name)),
        Some(health.into()),
        has_rates.then(|| format!("{calls_per_second:.1}")),
        latency.map(|latency| format!("{:.1} ms", latency.p50_ms)),
        latency.map(|latency| format!("{:.1} ms", latency.p99_ms)),
        resource.prepared.map(|prepared| prepared.to_string()),
        resource.oldest_in_doubt_ms.map(span),
    ];
    cells.into_iter().map(|cell| cell.unwrap_or_else(|| "-".into())).collect()
}
