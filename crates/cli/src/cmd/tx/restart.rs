//! `handfast tx restart`: the next try of an aborted saga, or of all that match a filter.

use std::{collections::BTreeSet, fmt::Write as _};

use futures_util::{StreamExt as _, stream};
use handfast_client::{
    Error, Handfast,
    wire::{self, BulkRestart, BulkRestarted, Restarted},
};

use super::many;
use crate::{
    args::Restart,
    cmd::{confirm, ticker::Ticker},
    exit::{Exit, Failure},
    output::{Output, clean, table},
};

/// The maximum number of confirmed runs that are restarted at the same time.
const AT_ONCE: usize = 16;
const GID_IN_CODE: &str =
    "  Functions in code get the new gid; Handfast cannot see how they use it.\n";
const SEVERAL_SAGAS: &str = "  Caution: these are runs of several sagas. If one has started \
    another without naming its parent, as from another thread or an SDK before 0.6.0, restarting \
    both does that work twice. Then select only the starting saga with --saga.\n";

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
    restart.anyway = args.anyway;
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
    let Restart { whom, version, again, reason, .. } = args;
    let filter = whom.filter.into_list_filter();
    let mut bulk =
        BulkRestart { filter, reason: reason.to_string(), version, again, dry_run: None };
    if whom.yes {
        return Ok(report(&pages(hf, bulk, output).await?, output));
    }
    bulk.dry_run = Some(true);
    let preview = pages(hf, bulk, output).await?;
    if whom.dry_run || preview.done.taken.is_empty() {
        return Ok(report(&preview, output));
    }
    let question = format!("restart {} runs", preview.done.taken.len());
    ask(&(counts(&preview) + &remarks(&preview)), &question, output)?;
    let mut restart = wire::Restart::default();
    restart.reason.push_str(&reason);
    restart.version = version;
    Ok(report(&restart_previewed(hf, preview, &restart, output).await?, output))
}

/// Restarts the runs of a preview by their gids, because the filter may match more by now.
async fn restart_previewed(
    hf: &Handfast,
    mut all: BulkRestarted,
    restart: &wire::Restart,
    output: &Output,
) -> Result<BulkRestarted, Failure> {
    all.done.dry_run = false;
    let mut careful = restart.clone();
    careful.only_without_cautions = true;
    let careful = &careful;
    let results = std::mem::take(&mut all.done.taken).into_iter().map(|gid| async move {
        // By its gid, the node also restarts a run that a filter would now leave out.
        let result = match hf.dry_restart(&gid, restart).await {
            Ok(dry) if dry.cautions.is_empty() => hf.restart(&gid, careful).await,
            other => other,
        };
        (gid, result)
    });
    let mut results = stream::iter(results).buffered(AT_ONCE);
    let mut ticker = Ticker::new(output);
    while let Some((gid, result)) = results.next().await {
        all.restarted_as.remove(&gid);
        let warning = all.done.warnings.remove(&gid);
        match result.map_err(unconfirmed) {
            Ok(restarted) => add_result(&mut all, restarted, warning),
            Err(failure) => match failure.code.as_deref() {
                Some("unknown") => all.done.unknown.push(gid),
                Some(_) => drop(all.done.refused.insert(gid, failure.message)),
                None => {
                    let count = all.done.taken.len();
                    output.talk(&format!("at least {count} were restarted before this error"));
                    return Err(failure);
                }
            },
        }
        let _ = ticker.tick(|| format!("restarting: {} runs", all.done.taken.len()));
    }
    ticker.finish();
    Ok(all)
}

/// `warning` is the preview's. The result of a dry run stands for a run that has a new caution.
fn add_result(all: &mut BulkRestarted, restarted: Restarted, warning: Option<String>) {
    let Restarted { gid, restarted_as, cautions, dry_run, already, .. } = restarted;
    if let Some(word) = cautions.first().filter(|_| dry_run) {
        all.left_out.entry(word.clone()).or_default().push(gid);
        return;
    }
    all.restarted_as.insert(gid.clone(), restarted_as);
    if already {
        all.done.already.push(gid);
        return;
    }
    let warning = cautions.first().map(|word| meaning(word).to_owned()).or(warning);
    all.done.warnings.extend(warning.map(|text| (gid.clone(), text)));
    all.done.taken.push(gid);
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
    output: &Output,
) -> Result<BulkRestarted, Failure> {
    let is_dry = bulk.dry_run == Some(true);
    let doing = if is_dry { "checking" } else { "restarting" };
    bulk.filter.limit = Some(if is_dry { many::LOOKED_AT } else { many::TOLD });
    let mut all = BulkRestarted::default();
    all.done.dry_run = is_dry;
    let mut ticker = Ticker::new(output);
    loop {
        let page = hf.restart_all(&bulk).await.map_err(|error| {
            let count = all.done.taken.len();
            if !is_dry && count > 0 {
                output.talk(&format!("{count} were restarted before this error"));
            }
            if is_dry { Failure::from(error) } else { unconfirmed(error) }
        })?;
        all.restarted_as.extend(page.restarted_as);
        for (saga, places) in page.gid_uses {
            let known = all.gid_uses.entry(saga).or_default();
            if known.is_empty() {
                *known = places;
            }
        }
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
    if restarted.dry_run && !restarted.already {
        text.push_str(GID_IN_CODE);
    }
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
    let mut uses: String =
        all.gid_uses.iter().map(|(saga, places)| gid_uses(saga, places)).collect();
    if all.done.dry_run && !all.done.taken.is_empty() {
        uses.push_str(GID_IN_CODE);
    }
    let sagas = BTreeSet::from_iter(all.gid_uses.keys().filter_map(|it| it.split('@').next()));
    if sagas.len() > 1 {
        uses.push_str(SEVERAL_SAGAS);
    }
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
        "cancelled" => "its caller or an operator cancelled it",
        "refused" => "it was refused for a business reason",
        "signalled" => "it took a signal, which a new try needs again",
        "no_failed_step" => "no step is known to have failed; it may have waited in vain",
        "child_twice" => "another try of its parent or child already does the same work",
        "has_parent" => "a step of another run started it; to restart both may do its work twice",
        "before_restore" => "it is from before a restore, and a lost try of it may have committed",
        "announced" => "a delivery may have announced its abort",
        "step_without_undo" => "it may have done a step without an undo, which a new try repeats",
        "resolved" => "an operator declared how a compensation ended",
        "restarted_before" => "it is a restart itself; --again includes it",
        other => other,
    }
}
