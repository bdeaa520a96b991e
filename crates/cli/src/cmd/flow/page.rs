//! The text output of `handfast flow`, for flows and lists of runs.

use std::{fmt::Write as _, time::Duration};

use handfast_client::wire::{
    Flow, FlowDefinition, FlowExpectation, FlowList, FlowRunSummary, FlowState, OnOverdue, OpenRuns,
};

use crate::{
    cmd::saga::page::findings,
    output::{ago, clean, table, utc},
};

/// The name of a state; in capitals if a person should look.
pub fn state(state: FlowState) -> String {
    match state {
        FlowState::Overdue | FlowState::Looping => state.name().to_uppercase(),
        _ => state.name().into(),
    }
}

pub fn open(OpenRuns { running, overdue, looping }: OpenRuns) -> String {
    format!("{running} running, {overdue} overdue, {looping} looping")
}

pub fn list(FlowList { flows }: &FlowList) -> String {
    if flows.is_empty() {
        return "there are no flows: store one with `handfast flow apply FILE`".into();
    }
    let row = |Flow { name, definition, behind, open, .. }: &Flow| {
        let counts = [open.running, open.overdue, open.looping, *behind].map(|n| n.to_string());
        [name.clone()].into_iter().chain(counts).chain([definition.description.clone()]).collect()
    };
    let head = ["NAME", "RUNNING", "OVERDUE", "LOOPING", "BEHIND", "DESCRIPTION"];
    let mut text = table(&head, &flows.iter().map(row).collect::<Vec<_>>());
    for Flow { name, trouble, .. } in flows {
        if let Some(trouble) = trouble {
            let _ = write!(text, "\nTROUBLE in {}: {}", clean(name), clean(trouble));
        }
    }
    text
}

pub fn runs(runs: &[FlowRunSummary], only: Option<FlowState>, now_ms: u64) -> String {
    if runs.is_empty() {
        return format!("no run is {}", only.map_or("known", FlowState::name));
    }
    let row = |run: &FlowRunSummary| {
        let times = [run.started_at_ms, run.updated_at_ms].map(|at_ms| ago(at_ms, now_ms));
        [
            [run.correlationid.clone(), state(run.state)].as_slice(),
            &times,
            &[run.missing.join(", ")],
        ]
        .concat()
    };
    let head = ["CORRELATION ID", "STATE", "STARTED", "CHANGED", "WAITS FOR"];
    table(&head, &runs.iter().map(row).collect::<Vec<_>>())
}

pub fn applied(flow: &Flow) -> String {
    format!("the flow {} is stored\n{}", clean(&flow.name), findings(&flow.warnings))
}

pub fn flow(flow: &Flow) -> String {
    let FlowDefinition { description, start, completed, compensated, on_overdue, .. } =
        &flow.definition;
    let mut text = clean(&format!("{}  {description}", flow.name)).trim_end().to_owned() + "\n\n";
    for (label, value) in [
        ("TROUBLE", flow.trouble.clone().unwrap_or_default()),
        ("Open runs", open(flow.open)),
        ("Behind by", format!("{} events", flow.behind)),
        ("Applied", utc(flow.updated_at_ms)),
        ("Started by", start.clone()),
        ("Completed by", completed.join(" or ")),
        ("Compensated by", compensated.join(" or ")),
        ("If overdue", on_overdue.as_ref().map(action).unwrap_or_default()),
    ] {
        if !value.is_empty() {
            let _ = writeln!(text, "  {label:16}{}", clean(&value));
        }
    }
    format!("{text}\n{}\n{}", expectations(&flow.definition), findings(&flow.warnings))
}

fn action(OnOverdue { run, resource, message }: &OnOverdue) -> String {
    match (run, resource, message) {
        (Some(saga), ..) => format!("run the saga {saga}"),
        (_, Some(resource), Some(message)) => {
            format!("send {} at {resource}", handfast_saga::words::message_line(message))
        }
        _ => String::new(),
    }
}

/// The expectations in the order in which a run reaches them, and then the unreachable ones.
fn expectations(FlowDefinition { start, expect, .. }: &FlowDefinition) -> String {
    let (mut order, mut next) = (vec![start], 0);
    while let Some(kind) = order.get(next) {
        let expectation = expect.get(*kind).into_iter();
        for kind in expectation.flat_map(|it| it.one_of.iter().chain(&it.all_of)) {
            if !order.contains(&kind) {
                order.push(kind);
            }
        }
        next += 1;
    }
    let mut all: Vec<_> = expect.iter().collect();
    all.sort_by_key(|(kind, _)| order.iter().position(|seen| seen == kind).unwrap_or(usize::MAX));
    let row = |(kind, FlowExpectation { one_of, all_of, within_ms }): (&String, &_)| {
        let within = within_ms.map(|ms| humantime::format_duration(Duration::from_millis(ms)));
        let within = within.map_or("-".into(), |within| within.to_string());
        vec![kind.clone(), within, one_of.join(" or ") + &all_of.join(" and ")]
    };
    table(&["AFTER", "WITHIN", "EXPECTS"], &all.into_iter().map(row).collect::<Vec<_>>())
}
