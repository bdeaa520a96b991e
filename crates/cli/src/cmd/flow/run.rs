//! The text output of `handfast flow show` for a run: what is wrong, and then its tree of causes.

use std::fmt::Write as _;

use handfast_client::wire::{FlowAction, FlowEvent, FlowExpected, FlowMode, FlowRun, FlowState};

use super::page;
use crate::output::{ago, clean, relative, span, table, utc};

/// Deeper levels are not indented further, so that a long chain stays on the screen.
const DEPTH_MAX: usize = 12;

pub fn text(run: &FlowRun, now_ms: u64) -> String {
    let name = clean(&format!("{} {}", run.flow, run.correlationid));
    let mut text = format!("{name}: {}", page::state(run.state));
    if run.was_overdue && run.state != FlowState::Overdue {
        text.push_str(", but it was overdue");
    }
    text.push('\n');
    for (label, fact) in facts(run, now_ms) {
        let _ = writeln!(text, "  {label:9}{}", clean(&fact));
    }
    let head = ["#", "STORED", "EVENT", "SOURCE", "CONCURRENT WITH", "STREAM", "POSITION"];
    let rows = tree(run).into_iter().map(|(lines, item)| row(run, &lines, item));
    format!("{text}\n{}", table(&head, &rows.collect::<Vec<_>>()))
}

/// What a reader must not have to search the tree for.
fn facts(run: &FlowRun, now_ms: u64) -> Vec<(&'static str, String)> {
    let mut facts = Vec::new();
    for (expected @ FlowExpected { after, due_at_ms, overdue, .. }, more) in expectations(run) {
        let kind = run.events.get(*after).map_or("an event", |event| &event.kind);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let what = format!("{} after {kind} ({}{more})", missing(expected), after + 1);
        let due = utc(*due_at_ms);
        facts.push(match overdue {
            true => {
                ("MISSING", format!("{what}, overdue since {due}, {}", ago(*due_at_ms, now_ms)))
            }
            false => ("Expects", format!("{what}, due {}", relative(*due_at_ms, now_ms))),
        });
    }
    if let Some(cycle) = &run.cycle {
        let round: Vec<_> = cycle.iter().chain(cycle.first()).map(String::as_str).collect();
        facts.push(("LOOP", round.join(" → ")));
    }
    if let Some(FlowAction { gid, state, error }) = &run.action {
        // `done` says only that the transaction has begun: it may still run, or have aborted.
        facts.push(match (error, state.as_str()) {
            (Some(error), _) => ("ACTION", format!("cannot begin: {error}")),
            (None, "done") => ("Action", format!("has begun: handfast tx show {gid}")),
            (None, _) => ("Action", format!("{state}, as transaction {gid}")),
        });
    }
    let started = run.started_at_ms;
    facts.push(("Started", format!("{}, {}", utc(started), ago(started, now_ms))));
    if run.left_out > 0 {
        facts.push(("Left out", format!("{} events, because the run has too many", run.left_out)));
    }
    facts
}

/// The open expectations. Each round of a loop has the same ones, so there the first stands for
/// all, with the number of the others.
fn expectations(run: &FlowRun) -> Vec<(&FlowExpected, usize)> {
    let kind = |it: &FlowExpected| run.events.get(it.after).map(|event| &event.kind);
    let mut all: Vec<(&FlowExpected, usize)> = Vec::new();
    for next in &run.expected {
        let is_same = |first: &FlowExpected| {
            (kind(first), &first.missing, first.overdue)
                == (kind(next), &next.missing, next.overdue)
        };
        match all.iter_mut().find(|(first, _)| run.cycle.is_some() && is_same(first)) {
            Some((_, more)) => *more += 1,
            None => all.push((next, 0)),
        }
    }
    all
}

fn missing(expected: &FlowExpected) -> String {
    expected.missing.join(match expected.mode {
        FlowMode::OneOf => " or ",
        FlowMode::AllOf => " and ",
    })
}

/// A row of the tree.
#[derive(Clone, Copy)]
enum Item<'r> {
    Event(usize),
    Expected(&'r FlowExpected),
}

/// The rows, each under its cause, and with the lines that lead to it.
fn tree(run: &FlowRun) -> Vec<(String, Item<'_>)> {
    let mut effects = vec![Vec::new(); run.events.len()];
    let mut roots = Vec::new();
    for (index, event) in run.events.iter().enumerate() {
        // Events are sorted by clock, so a cause is earlier, and the tree has no cycle.
        match event.cause.filter(|cause| *cause < index) {
            Some(cause) => effects[cause].push(Item::Event(index)),
            None => roots.push(Item::Event(index)),
        }
    }
    for (expected, _) in expectations(run) {
        effects.get_mut(expected.after).unwrap_or(&mut roots).push(Item::Expected(expected));
    }
    // For each level above an item: whether more rows of that level follow.
    let mut stack: Vec<_> = roots.into_iter().rev().map(|root| (Vec::new(), root)).collect();
    let mut rows = Vec::new();
    while let Some((levels, item)) = stack.pop() {
        if let Item::Event(index) = item {
            for (from_end, effect) in effects[index].iter().rev().enumerate() {
                stack.push(([&levels[..], &[from_end > 0]].concat(), *effect));
            }
        }
        rows.push((lines(run, &levels, item), item));
    }
    rows
}

fn lines(run: &FlowRun, levels: &[bool], item: Item) -> String {
    let Some((more, above)) = levels.split_last() else { return String::new() };
    let level = |more: &bool| if *more { "│  " } else { "   " };
    let lines: String = above.iter().take(DEPTH_MAX).map(level).collect();
    if above.len() < DEPTH_MAX {
        return lines + if *more { "├─ " } else { "└─ " };
    }
    let cause = match item {
        Item::Event(index) => run.events[index].cause.unwrap_or_default(),
        Item::Expected(expected) => expected.after,
    };
    format!("{lines}{} → ", cause + 1)
}

fn row(run: &FlowRun, lines: &str, item: Item) -> Vec<String> {
    let index = match item {
        Item::Event(index) => index,
        Item::Expected(expected) => {
            let label = if expected.overdue { "MISSING" } else { "expects" };
            let mut row = vec![String::new(); 7];
            row[2] = format!("{lines}{label} {}", missing(expected));
            return row;
        }
    };
    let FlowEvent { kind, source, stream, position, at_ms, causationid, cause, concurrent, .. } =
        &run.events[index];
    let outside = causationid.as_ref().filter(|_| cause.is_none());
    let outside = outside.map(|id| format!(" (its cause {id} is not in the run)"));
    vec![
        (index + 1).to_string(),
        format!("+{}", span(at_ms.saturating_sub(run.started_at_ms))),
        format!("{lines}{kind}{}", outside.unwrap_or_default()),
        source.clone().unwrap_or_default(),
        numbers(concurrent),
        stream.clone(),
        position.to_string(),
    ]
}

/// The numbers of events, with ranges: `2, 4-7`.
fn numbers(indexes: &[usize]) -> String {
    let range = |range: &[usize]| match range {
        [first, _, .., last] => format!("{}-{}", first + 1, last + 1),
        few => few.iter().map(|index| (index + 1).to_string()).collect::<Vec<_>>().join(", "),
    };
    let ranges: Vec<_> = indexes.chunk_by(|a, b| a + 1 == *b).map(range).collect();
    let more = if indexes.len() >= handfast_flow::CONCURRENT_MAX { ", …" } else { "" };
    ranges.join(", ") + more
}
