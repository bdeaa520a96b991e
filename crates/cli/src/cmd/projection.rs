//! `handfast projection`: the progress of read models.

use handfast_client::wire::{ProjectionList, ProjectionProgress, ProjectionState};

use super::{client, confirm};
use crate::{
    args::{Projection, ProjectionCommand},
    exit::{Exit, Failure},
    output::{Output, clean, span, table},
};

/// A projection that runs reports every second.
const SILENT_AFTER_MS: u64 = 10_000;

pub async fn run(
    Projection { node, command }: Projection,
    output: &Output,
) -> Result<Exit, Failure> {
    let hf = client(&node)?;
    match command {
        ProjectionCommand::Ls(wanted) => {
            let mut all = hf.list_projections().await?;
            all.projections.truncate(wanted.limit.most());
            output.data(&all, list);
        }
        ProjectionCommand::Rm { name, destroy } => {
            let plan = async {
                let mut list = hf.list_projections().await?;
                list.projections.retain(|projection| projection.name == name);
                let versions = list.projections.len();
                Ok((list, format!("remove {name} from the list ({versions} versions)")))
            };
            if confirm::proceeds(destroy.confirm, plan, output).await? {
                hf.because(&destroy.reason).remove_projection(&name).await?;
                output.talk(&format!("{name} is removed from the list; its tables stay"));
            }
        }
    }
    Ok(Exit::Ok)
}

fn list(ProjectionList { projections }: &ProjectionList) -> String {
    if projections.is_empty() {
        return "no projection has reported to this node".into();
    }
    let head = ["PROJECTION", "VERSION", "STATE", "POSITION", "LAG", "BEHIND", "REPORTED"];
    let mut text = table(&head, &projections.iter().map(row).collect::<Vec<_>>());
    for ProjectionState { name, progress, .. } in projections {
        if let Some(error) = &progress.error {
            text += &format!("\n{name}, version {}: {}", progress.version, clean(error));
        }
    }
    text
}

fn row(one: &ProjectionState) -> Vec<String> {
    let ProjectionProgress { version, position, live, error } = &one.progress;
    let percent = u128::from(*position) * 100 / u128::from(position + one.lag).max(1);
    let mut state = if *live { "live".into() } else { format!("building {percent}%") };
    if error.is_some() {
        state += ", failing";
    }
    if one.silent_ms > SILENT_AFTER_MS {
        state += ", silent";
    }
    let behind = if one.lag == 0 { "-".into() } else { span(one.lag_ms) };
    let [version, position, lag] = [(*version).into(), *position, one.lag].map(|n| n.to_string());
    vec![one.name.clone(), version, state, position, lag, behind, span(one.silent_ms) + " ago"]
}
