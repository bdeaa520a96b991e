//! `handfast loss`: what a node cannot know after a restore or another loss.

use std::{collections::BTreeSet, fmt::Write as _, time::Duration};

use handfast_client::{
    Handfast,
    wire::{self, LostBranch},
};

use super::{client, confirm};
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
            let waits = waits || !loss.rows.is_empty();
            Ok(if waits { Exit::No } else { Exit::Ok })
        }
        LossCommand::End { branch, outcome, reason, anyway, confirm } => {
            let wanted = wire::EndBranches { branch, outcome: outcome.into(), reason, anyway };
            if !confirm::proceeds(confirm, plan_end(&hf, &wanted), output).await? {
                return Ok(Exit::Ok);
            }
            let result = hf.end_branches(&wanted).await?;
            let commits = wanted.outcome == wire::Outcome::Committed;
            let verb = if commits { "committed" } else { "rolled back" };
            output.data(&result, |result| {
                let ended = result.ended.iter().map(|one| format!("{verb}: {}\n", clean(one)));
                let left = result.left.iter().map(|one| format!("LEFT: {}\n", clean(one)));
                ended.chain(left).collect()
            });
            Ok(if result.left.is_empty() { Exit::Ok } else { Exit::No })
        }
        LossCommand::Resume { reason, moved } => {
            let loss =
                if moved { hf.resume_moved(&reason).await } else { hf.resume(&reason).await };
            output.data(&loss?, |loss| match loss.held.len() + loss.rows.len() {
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

async fn plan_end(
    hf: &Handfast,
    wanted: &wire::EndBranches,
) -> Result<(Vec<LostBranch>, String), Failure> {
    let mut branches = hf.loss().await?.branches;
    branches.retain(|branch| !branch.committed && run_of(&branch.id) == run_of(&wanted.branch));
    let verb = if wanted.outcome == wire::Outcome::Committed { "commit" } else { "roll back" };
    let action = format!("{verb} the prepared branches of this run ({} found)", branches.len());
    Ok((branches, action))
}

/// The part of a branch's id that all branches of its run share.
fn run_of(id: &str) -> Option<&str> {
    id.rsplit_once('_').map(|(run, _)| run)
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
    text += &rows(&loss.rows);
    if !loss.held.is_empty() {
        text += "\nThese were unfinished, and may have gone on. Look at their participants, then \
                 use `handfast tx retry` or `tx resolve`:\n";
        for gid in &loss.held {
            let has_committed = |it: &LostBranch| it.committed && it.gid.as_ref() == Some(gid);
            let evidence = match loss.branches.iter().any(has_committed) {
                true => "  (a branch has COMMITTED, so `tx retry` commits the rest)",
                false => "",
            };
            let _ = writeln!(text, "  {}{evidence}", clean(gid));
        }
    }
    text += &branches(&loss.branches, &loss.held);
    text.extend(loss.incomplete.iter().map(|why| format!("\nIncomplete: {}\n", clean(why))));
    if loss.on_hold == ["directory"] {
        text += "\nON HOLD. If it was moved: handfast loss resume --moved --reason …\n";
    } else if !loss.on_hold.is_empty() {
        let _ = writeln!(
            text,
            "\nON HOLD: {}. When you have dealt with the above: handfast loss resume --reason …",
            clean(&loss.on_hold.join(", "))
        );
    }
    if text.is_empty() { "The node knows of no loss.".into() } else { text }
}

fn rows(rows: &[wire::LostRow]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let row = |row: &wire::LostRow| {
        let gid = row.gid.clone().unwrap_or_else(|| "?".into());
        vec![row.resource.clone(), gid, row.kept_as.clone()]
    };
    let table = table(&["OUTBOX", "FOR", "KEPT AS"], &Vec::from_iter(rows.iter().map(row)));
    format!(
        "\nThese rows were taken in the lost time, and may have run. `handfast tx show` has each \
         request. Drop it with `outbox rm`, or carry it out with `tx retry`:\n{table}"
    )
}

/// The committed branches, then the prepared ones: the operator sees the end of a long text.
fn branches(all: &[LostBranch], held: &[String]) -> String {
    let (committed, prepared): (Vec<_>, Vec<_>) = all.iter().partition(|branch| branch.committed);
    let row = |branch: &LostBranch| {
        let gid = branch.gid.clone().unwrap_or_else(|| "?".into());
        vec![branch.resource.clone(), branch.id.clone(), gid]
    };
    let mut text = String::new();
    if !committed.is_empty() {
        text += "\nThese have committed, and the node's log lacks their commit:\n";
        let rows: Vec<_> = committed.into_iter().map(row).collect();
        text += &table(&["RESOURCE", "BRANCH", "GID"], &rows);
    }
    if prepared.is_empty() {
        return text;
    }
    text += "\nThese are PREPARED, and keep their locks until you end them:\n";
    let with_evidence = |branch: &&LostBranch| {
        let sibling = branch.committed_sibling.clone().unwrap_or_else(|| "none was found".into());
        [row(branch), vec![sibling]].concat()
    };
    let rows: Vec<_> = prepared.iter().map(with_evidence).collect();
    text += &table(&["RESOURCE", "BRANCH", "GID", "COMMITTED IN THE SAME RUN"], &rows);
    text += "\nOne command ends all branches of a run:\n";
    let mut runs = BTreeSet::new();
    for LostBranch { id, gid, committed_sibling, .. } in prepared {
        if !runs.insert(run_of(id)) {
            continue;
        }
        let held = gid.as_ref().filter(|gid| held.contains(gid));
        if let Some(gid) = held.filter(|_| committed_sibling.is_some()) {
            let _ = writeln!(text, "  handfast tx retry {}", clean(gid));
        } else {
            let outcome = if committed_sibling.is_some() { "committed" } else { "…" };
            let id = clean(id);
            let _ = writeln!(text, "  handfast loss end {id} --outcome {outcome} --reason …");
        }
    }
    text
}
