//! `handfast flow`: definitions of choreographies, and their runs.

mod page;
mod run;

use std::path::{Path, PathBuf};

use handfast_client::{
    Error, Flows,
    wire::{
        FindingLevel, FlowList, FlowRunFilter, FlowRunList, FlowState, GroupStart, SagaFinding,
    },
};
use serde::Serialize;

use super::{client, confirm, file, saga};
use crate::{
    args::{Confirm, Flow, FlowCommand, HeldActions, TimeRange},
    exit::{Exit, Failure},
    output::{Output, now_ms},
};

/// Most runs on a page.
const PAGE: usize = 1_000;

pub async fn run(Flow { node, command }: Flow, output: &Output) -> Result<Exit, Failure> {
    let flows = || client(&node).map(|hf| hf.flows());
    match command {
        FlowCommand::Lint { files, strict } => return lint(&files, strict, output),
        FlowCommand::Apply { file, start, reason } => {
            apply(&client(&node)?.because(&reason).flows(), &file, start, output).await?;
        }
        FlowCommand::Ls { name: None, .. } => {
            output.data(&FlowList { flows: flows()?.list().await? }, page::list);
        }
        FlowCommand::Ls { name: Some(name), state, changed, limit } => {
            let runs = runs(&flows()?, &name, state, changed, limit.most()).await?;
            output.data(&runs, |runs| match runs.runs.is_empty() && changed.is_bounded() {
                true => "no such run was last changed in that time".into(),
                false => page::runs(&runs.runs, state, now_ms()),
            });
            if runs.next.is_some() {
                output.talk("there may be more runs: raise --limit, or use --all");
            }
        }
        FlowCommand::Show { name, correlationid: None, mermaid } => {
            let flow = flows()?.get(&name).await?;
            match mermaid {
                true => output.data(&handfast_flow::mermaid(&flow.definition), String::clone),
                false => output.data(&flow, page::flow),
            }
        }
        FlowCommand::Show { name, correlationid: Some(id), mermaid } => {
            let run = flows()?.get_run(&name, &id).await.map_err(unshown)?;
            match mermaid {
                true => output.data(&handfast_flow::mermaid_of_run(&run), String::clone),
                false => output.data(&run, |run| run::text(run, now_ms())),
            }
        }
        FlowCommand::Retry(held) => {
            let flows = client(&node)?.because(&held.reason).flows();
            let told = flows.retry_actions(&held.name, held.correlationid.as_deref()).await;
            told.map_err(unconfirmed)?;
            output.talk(if held.all { "the held actions begin" } else { "the action begins" });
        }
        FlowCommand::Skip { held, confirm } => {
            let flows = client(&node)?.because(&held.reason).flows();
            if !may_skip(&flows, &held, confirm, output).await? {
                return Ok(Exit::Ok);
            }
            let told = flows.skip_actions(&held.name, held.correlationid.as_deref()).await;
            told.map_err(unconfirmed)?;
            output.talk(if held.all { "the held actions are dropped" } else { "it is dropped" });
        }
        FlowCommand::Rm { name, destroy } => {
            let flows = client(&node)?.because(&destroy.reason).flows();
            remove(&flows, &name, destroy.confirm, output).await?;
        }
    }
    Ok(Exit::Ok)
}

async fn may_skip(
    flows: &Flows,
    HeldActions { name, correlationid, .. }: &HeldActions,
    confirm: Confirm,
    output: &Output,
) -> Result<bool, Failure> {
    let Some(id) = correlationid else {
        let action = format!("drop all held actions of the flow {name}");
        let plan = async { Ok((flows.get(name).await?, action)) };
        return confirm::proceeds(confirm, plan, output).await;
    };
    let action = format!("drop the action of the run {id}, if it is held");
    let plan = async { Ok((flows.get_run(name, id).await.map_err(unshown)?, action)) };
    confirm::proceeds(confirm, plan, output).await
}

fn unconfirmed(error: Error) -> Failure {
    Failure::of_change(error, "the command was carried out", "handfast flow show")
}

fn unshown(error: Error) -> Failure {
    if error.problem().is_none_or(|problem| problem.code != "no_such_run") {
        return error.into();
    }
    Failure::from(error).cure(
        "its start event may be missing or not read yet: a run is shown only from that event on, \
         and until `retention_ms` after its end. `handfast flow ls NAME` lists the runs",
    )
}

/// The findings of lint about a file.
#[derive(Serialize)]
struct Linted {
    file: String,
    findings: Vec<SagaFinding>,
}

fn lint(files: &[PathBuf], strict: bool, output: &Output) -> Result<Exit, Failure> {
    let of = |file: &PathBuf| {
        let findings = match file::described(file)? {
            Ok(definition) => handfast_flow::lint(&definition),
            Err(error) => vec![saga::unreadable(&error)],
        };
        Ok(Linted { file: file.display().to_string(), findings })
    };
    let all = files.iter().map(of).collect::<Result<Vec<_>, Failure>>()?;
    output.data(&all, |all| {
        all.iter().map(|one| saga::page::verdict(&one.file, &one.findings)).collect()
    });
    let worst = all.iter().flat_map(|one| &one.findings).map(|finding| finding.level).max();
    let bad = if strict { FindingLevel::Warning } else { FindingLevel::Error };
    Ok(if worst >= Some(bad) { Exit::No } else { Exit::Ok })
}

async fn apply(
    flows: &Flows,
    file: &Path,
    start: Option<GroupStart>,
    output: &Output,
) -> Result<(), Failure> {
    let definition = file::parsed(file)?;
    // The node checks it too, but an error of the API is one line.
    let mut errors = handfast_flow::lint(&definition);
    errors.retain(|finding| finding.level == FindingLevel::Error);
    if !errors.is_empty() {
        let what = format!("the flow has errors\n{}", saga::page::findings(&errors).trim_end());
        let cure = "docs/reference/lint.md explains what is in [brackets]";
        return Err(Failure::new(Exit::Usage, what).cure(cure));
    }
    let applied = match start {
        None => flows.apply(&definition).await,
        Some(start) => {
            match flows.get(&definition.flow).await {
                Ok(_) => output.talk("--start has no effect: the flow exists, and keeps its place"),
                Err(Error::NotFound(_)) => {}
                Err(error) => return Err(error.into()),
            }
            flows.apply_from(&definition, start).await
        }
    };
    let failed = |error| Failure::of_change(error, "the flow was stored", "the same command");
    output.data(&applied.map_err(failed)?, page::applied);
    Ok(())
}

/// The first runs of a flow.
async fn runs(
    flows: &Flows,
    name: &str,
    state: Option<FlowState>,
    changed: TimeRange,
    limit: usize,
) -> Result<FlowRunList, Failure> {
    let mut all = FlowRunList::default();
    let mut smaller = None;
    loop {
        let missing = limit - all.runs.len();
        let size = smaller.unwrap_or(changed.page_size(missing, PAGE));
        let filter = FlowRunFilter { state, limit: Some(size), after: all.next.clone() };
        let page = flows.runs(name, &filter).await?;
        smaller = changed.smaller_page(page.runs.iter().map(|run| run.updated_at_ms), missing);
        if smaller.is_some() {
            continue;
        }
        all.runs.extend(page.runs.into_iter().filter(|run| changed.contains(run.updated_at_ms)));
        all.next = page.next;
        if all.next.is_none() || all.runs.len() >= limit {
            return Ok(all);
        }
    }
}

async fn remove(
    flows: &Flows,
    name: &str,
    Confirm { dry_run, yes }: Confirm,
    output: &Output,
) -> Result<(), Failure> {
    if !yes {
        let flow = flows.get(name).await?;
        let what = format!("the flow {name} with its runs ({})", page::open(flow.open));
        if dry_run {
            output.data(&flow, |_| format!("dry run: would delete {what}"));
            return Ok(());
        }
        let unasked = Failure::new(Exit::Usage, format!("this deletes {what}; nothing was done"));
        confirm::ask(&format!("delete {what}"), unasked.cure("--yes confirms"))?;
    }
    let failed = |error| Failure::of_change(error, "the flow was deleted", "handfast flow ls");
    flows.delete(name).await.map_err(failed)?;
    output.talk(&format!("the flow {name} is deleted"));
    Ok(())
}
