//! `handfast tx restart`: the next try of an aborted saga, or of all that match a filter.

use std::fmt::Write as _;

use handfast_client::{
    Error, Handfast,
    wire::{self, BulkRestart, BulkRestarted, Restarted, Selection},
};

use super::many;
use crate::{
    args::Restart,
    cmd::{confirm, ticker::Ticker},
    exit::{Exit, Failure},
    output::{Output, clean, table},
};

pub async fn run(hf: &Handfast, args: Restart, output: &Output) -> Result<Exit, Failure> {
    let hf = hf.with_timeout(many::PATIENCE);
    match &args.whom.gid {
        Some(gid) => restart_one(&hf, gid, &args, output).await,
        None => restart_many(&hf, args, output).await,
    }
}

async fn restart_one(
    hf: &Handfast,
    gid: &str,
    args: &Restart,
    output: &Output,
) -> Result<Exit, Failure> {
    let mut restart = wire::Restart::default();
    restart.reason.push_str(&args.reason);
    restart.version = args.version;
    if !args.whom.yes {
        let preview = hf.dry_restart(gid, &restart).await?;
        if args.whom.dry_run {
            output.data(&preview, text_of_one);
            output.talk("nothing was done");
            return Ok(Exit::Ok);
        }
        if !preview.already && !preview.cautions.is_empty() {
            ask(&text_of_one(&preview), &format!("restart {gid} anyway"), output)?;
        }
    }
    output.data(&hf.restart(gid, &restart).await.map_err(unconfirmed)?, text_of_one);
    Ok(Exit::Ok)
}

async fn restart_many(hf: &Handfast, args: Restart, output: &Output) -> Result<Exit, Failure> {
    let Restart { whom, version, again, reason } = args;
    let (filter, selection) = whom.filter.into_parts();
    let mut bulk = BulkRestart::default();
    bulk.reason.push_str(&reason);
    bulk.filter = filter;
    bulk.version = version;
    bulk.again = again;
    if !whom.yes {
        let mut dry = bulk.clone();
        dry.dry_run = Some(true);
        let preview = pages(hf, dry, &selection, output).await?;
        let question = match preview.done.taken.len() {
            _ if whom.dry_run => return Ok(report(&preview, output)),
            0 if preview.done.already.is_empty() => return Ok(report(&preview, output)),
            // A restart may be recorded although its try has not begun. A repeat begins it.
            0 => "complete the earlier restarts, if any was interrupted".into(),
            count => format!("restart {count} runs"),
        };
        ask(&(counts(&preview) + &remarks(&preview)), &question, output)?;
    }
    Ok(report(&pages(hf, bulk, &selection, output).await?, output))
}

fn ask(preview: &str, question: &str, output: &Output) -> Result<(), Failure> {
    output.talk(preview);
    let unasked = Failure::new(Exit::Usage, "the restart needs a confirmation; nothing was done");
    confirm::ask(question, unasked.cure("--yes confirms"))
}

fn unconfirmed(error: Error) -> Failure {
    Failure::of_change(
        error,
        "the restart has begun",
        "repeat the command: at most one try commits",
    )
}

/// Sends the command page by page, and joins the results.
async fn pages(
    hf: &Handfast,
    mut bulk: BulkRestart,
    selection: &Selection,
    output: &Output,
) -> Result<BulkRestarted, Failure> {
    let is_dry = bulk.dry_run == Some(true);
    let doing = if is_dry { "checking" } else { "restarting" };
    bulk.filter.limit = Some(if is_dry { many::LOOKED_AT } else { many::TOLD });
    let mut all = BulkRestarted::default();
    all.done.dry_run = is_dry;
    let mut ticker = Ticker::new(output);
    loop {
        let page = hf.restart_all(&bulk, selection).await.map_err(|error| {
            let count = all.done.taken.len();
            if !is_dry && count > 0 {
                output.talk(&format!("{count} were restarted before this error"));
            }
            if is_dry { Failure::from(error) } else { unconfirmed(error) }
        })?;
        all.restarted_as.extend(page.restarted_as);
        all.gid_uses.extend(page.gid_uses);
        for (word, gids) in page.left_out {
            all.left_out.entry(word).or_default().extend(gids);
        }
        bulk.filter.after = many::add_page(&mut all.done, page.done);
        let _ = ticker.tick(|| format!("{doing}: {} runs", all.done.taken.len()));
        if bulk.filter.after.is_none() {
            break;
        }
    }
    ticker.finish();
    Ok(all)
}

fn text_of_one(restarted: &Restarted) -> String {
    let Restarted { gid, restarted_as, saga, .. } = restarted;
    let tense = match (restarted.already, restarted.dry_run) {
        (true, _) => "was already",
        (false, true) => "would be",
        (false, false) => "is",
    };
    let mut text = format!("{gid} {tense} restarted as {restarted_as}, a run of {saga}.\n");
    for branch in &restarted.cancelled {
        let _ = writeln!(text, "  Its pending delivery {branch} {tense} cancelled.");
    }
    text.push_str(&gid_uses(saga, &restarted.gid_uses));
    for word in &restarted.cautions {
        let _ = writeln!(text, "  Caution: {} [{word}]", meaning(word));
    }
    if !restarted.dry_run {
        let _ = writeln!(text, "  See its outcome: handfast tx show {restarted_as}");
    }
    text
}

fn report(all: &BulkRestarted, output: &Output) -> Exit {
    output.data(all, |all| {
        let mut text = counts(all);
        for gid in &all.done.taken {
            let next = all.restarted_as.get(gid).map(|next| format!(" as {next}"));
            let warning = all.done.warnings.get(gid).map(|it| format!(": {}", clean(it)));
            let _ = writeln!(
                text,
                "  {gid}{}{}",
                next.unwrap_or_default(),
                warning.unwrap_or_default()
            );
        }
        text + &remarks(all) + &many::reasons(&all.done.refused)
    });
    many::conclude(&all.done, output)
}

fn counts(all: &BulkRestarted) -> String {
    let tense = if all.done.dry_run { "would be " } else { "" };
    let mut text = format!("restart: {} {tense}restarted", all.done.taken.len());
    for (count, what) in [
        (all.done.already.len(), "already restarted"),
        (all.left_out.values().map(Vec::len).sum::<usize>(), "left out"),
        (all.done.refused.len(), "refused"),
    ] {
        if count > 0 {
            let _ = write!(text, ", {count} {what}");
        }
    }
    text + "\n"
}

/// Where the sagas use their gid, and why runs are left out.
fn remarks(all: &BulkRestarted) -> String {
    let uses: String = all.gid_uses.iter().map(|(saga, places)| gid_uses(saga, places)).collect();
    if all.left_out.is_empty() {
        return uses;
    }
    let row = |(word, gids): (&String, &Vec<String>)| {
        let example = gids.first().cloned().unwrap_or_default();
        vec![word.clone(), gids.len().to_string(), example, meaning(word).into()]
    };
    let rows: Vec<_> = all.left_out.iter().map(row).collect();
    format!("{uses}\n{}", table(&["LEFT OUT", "RUNS", "FOR EXAMPLE", "WHY"], &rows))
}

fn gid_uses(saga: &str, places: &[String]) -> String {
    if places.is_empty() {
        return String::new();
    }
    format!("  A new try has a new gid, which {saga} uses in: {}.\n", clean(&places.join(", ")))
}

/// What the node's word for a caution, or for a run that is left out, says about that run.
fn meaning(word: &str) -> &str {
    match word {
        "not_a_saga" => "it is not a run of a stored saga",
        "subscription" => "a subscription or a flow began it; use `handfast group retry`",
        "superseded" => "it has a later try",
        "cancelled" => "its caller or an operator aborted it",
        "refused" => "it was refused for a business reason",
        "signalled" => "it took a signal, which a new try needs again",
        "announced" => "a delivery may have announced its abort",
        "step_without_undo" => "it may have done a step without an undo, which a new try repeats",
        "resolved" => "an operator declared how a compensation ended",
        "restarted_before" => "it is a restart itself; --again includes it",
        other => other,
    }
}
