//! `handfast loss`: what a node cannot know after a restore or another loss.

use std::{fmt::Write as _, time::Duration};

use handfast_client::wire::{self, LostBranch};

use super::client;
use crate::{
    args::{Loss, LossCommand},
    exit::{Exit, Failure},
    output::{Output, clean, table, utc},
};

/// Longer than the node waits for its resources.
const PATIENCE: Duration = Duration::from_secs(30);

pub async fn run(args: Loss, output: &Output) -> Result<Exit, Failure> {
    let hf = client(&args.node)?.with_timeout(PATIENCE);
    match args.command {
        LossCommand::Status => {
            let loss = hf.loss().await?;
            output.data(&loss, text);
            let is_prepared = loss.branches.iter().any(|branch| !branch.committed);
            let waits = is_prepared || !loss.on_hold.is_empty() || !loss.held.is_empty();
            Ok(if waits { Exit::No } else { Exit::Ok })
        }
        LossCommand::Resume { reason } => {
            output.data(&hf.resume(&reason).await?, |loss| match loss.held.len() {
                0 => "The node is not on hold any more.".into(),
                held => format!(
                    "The node is not on hold any more. Transactions that still wait for `handfast \
                     tx retry` or `tx resolve`: {held}."
                ),
            });
            Ok(Exit::Ok)
        }
    }
}

fn text(loss: &wire::Loss) -> String {
    let mut text = String::new();
    if let Some(backup) = &loss.backup {
        let _ = writeln!(text, "Restored from backup {}.", clean(backup));
    }
    if let Some(until_ms) = loss.until_ms {
        let from = loss.from_ms.map_or("an unknown time".into(), utc);
        let _ = writeln!(text, "The lost time: from {from} until {}.\n", utc(until_ms));
    }
    for lost in &loss.parts {
        let _ = writeln!(text, "{}: {}", clean(&lost.part), clean(&lost.meaning));
    }
    if !loss.held.is_empty() {
        text += "\nThese were unfinished, and may have gone on. Look at their participants, then \
                 use `handfast tx retry` or `tx resolve`:\n";
        text.extend(loss.held.iter().map(|gid| format!("  {}\n", clean(gid))));
    }
    if !loss.branches.is_empty() {
        text += "\nThe node's log lacks the transactions of these branches:\n";
        let rows: Vec<_> = loss.branches.iter().map(row).collect();
        text += &table(&["RESOURCE", "BRANCH", "GID", "STATE"], &rows);
    }
    text.extend(loss.incomplete.iter().map(|why| format!("\nIncomplete: {}\n", clean(why))));
    if !loss.on_hold.is_empty() {
        let _ = writeln!(
            text,
            "\nON HOLD: {}. When you have dealt with the above: handfast loss resume --reason …",
            clean(&loss.on_hold.join(", "))
        );
    }
    if text.is_empty() { "The node knows of no loss.".into() } else { text }
}

fn row(branch: &LostBranch) -> Vec<String> {
    let state = if branch.committed { "committed" } else { "PREPARED: end it by hand" };
    let gid = branch.gid.clone().unwrap_or_else(|| "?".into());
    vec![branch.resource.clone(), branch.id.clone(), gid, state.into()]
}
