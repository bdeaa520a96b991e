//! `handfast resource`: the databases, services and shards that take part.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    time::{Duration, UNIX_EPOCH},
};

use handfast_client::{
    Handfast,
    wire::{
        self, Differing, Finding, FindingLevel, Health, Reconcile, Reconciled, SuspensionRequest,
    },
};

use super::{client, suspensions, ticker::Ticker};
use crate::{
    args::{Resource, ResourceCommand},
    exit::{Exit, Failure},
    output::{Output, clean, now_ms, relative, span, table},
};

/// The timeout for the check of one resource. It is longer than the node's own limit.
const CHECKED_WITHIN: Duration = Duration::from_secs(20);
/// The timeout for one page of a comparison.
const PATIENCE: Duration = Duration::from_secs(60);

pub async fn run(args: Resource, output: &Output) -> Result<Exit, Failure> {
    let hf = client(&args.node)?;
    match args.command {
        ResourceCommand::Ls(wanted) => {
            let mut resources = hf.resources().await?;
            resources.truncate(wanted.limit.most());
            output.data(&resources, |resources| lines(resources));
            Ok(Exit::Ok)
        }
        ResourceCommand::Check { mut names, reason } => {
            if names.is_empty() {
                names = hf.resources().await?.into_iter().map(|r| r.name).collect();
            }
            // Check all of them at the same time, and wait for each as long as the node does, so
            // that one that hangs does not hide the others.
            let hf = hf.because(&reason).with_timeout(CHECKED_WITHIN);
            let asked = names.into_iter().map(|name| {
                let hf = hf.clone();
                tokio::spawn(async move { (hf.check(&name).await, name) })
            });
            let mut found = BTreeMap::new();
            for check in asked.collect::<Vec<_>>() {
                let (findings, name) =
                    check.await.map_err(|e| Failure::new(Exit::Bug, e.to_string()))?;
                found.insert(name, findings?);
            }
            output.data(&found, checks);
            let bad = |finding: &Finding| finding.level == FindingLevel::Error;
            Ok(if found.values().flatten().any(bad) { Exit::No } else { Exit::Ok })
        }
        ResourceCommand::Suspend { name, reason } => {
            suspensions::suspend(&hf, SuspensionRequest::of_resource(&name), &reason, output).await
        }
        ResourceCommand::Resume { name, reason } => {
            suspensions::resume(&hf, SuspensionRequest::of_resource(&name), &reason, output).await
        }
        ResourceCommand::Reconcile { name, since, dry_run, reason } => {
            let hf = hf.because(&reason).with_timeout(PATIENCE);
            let since = since.map(|at| at.duration_since(UNIX_EPOCH).unwrap_or_default());
            let since_ms = since.and_then(|since| since.as_millis().try_into().ok());
            let page = Reconcile { since_ms, after: None, dry_run };
            let all = reconcile(&hf, &name, page, output).await?;
            let compared = Compared { all, undecided: undecided(&hf, &name).await? };
            output.data(&compared, |compared| compared.text(&name));
            let is_well = compared.all.found.is_empty() && compared.undecided.is_empty();
            Ok(if is_well { Exit::Ok } else { Exit::No })
        }
    }
}

#[derive(serde::Serialize)]
struct Compared {
    #[serde(flatten)]
    all: Reconciled,
    /// The prepared branches whose decision may be lost, so that they cannot be compared.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    undecided: Vec<String>,
}

impl Compared {
    fn text(&self, name: &str) -> String {
        let text = differing(name, &self.all);
        match self.undecided.len() {
            0 => text,
            count => format!(
                "{}\nNOT compared: {count} branches are prepared, and their decision may be lost. \
                 See `handfast loss status`.",
                text.trim_end()
            ),
        }
    }
}

async fn undecided(hf: &Handfast, name: &str) -> Result<Vec<String>, Failure> {
    let branches = match hf.loss().await {
        // A node of an earlier release.
        Err(error) if error.problem().is_some_and(|problem| problem.status == 404) => Vec::new(),
        loss => loss?.branches,
    };
    let here = branches.into_iter().filter(|branch| !branch.committed && branch.resource == name);
    Ok(here.map(|branch| branch.id).collect())
}

/// Compares page by page, and joins the results.
async fn reconcile(
    hf: &Handfast,
    name: &str,
    mut page: Reconcile,
    output: &Output,
) -> Result<Reconciled, Failure> {
    let mut all = Reconciled { dry_run: page.dry_run, ..Reconciled::default() };
    let mut ticker = Ticker::new(output);
    loop {
        let Reconciled { asked, untold, found, next, .. } = hf.reconcile(name, &page).await?;
        (all.asked, all.untold) = (all.asked + asked, all.untold + untold);
        all.found.extend(found);
        let _ = ticker.tick(|| format!("{} compared, {} differ", all.asked, all.found.len()));
        page.after = next;
        if page.after.is_none() {
            ticker.finish();
            return Ok(all);
        }
    }
}

fn differing(name: &str, all: &Reconciled) -> String {
    let Reconciled { dry_run, asked, untold, found, .. } = all;
    let mut text = format!("{name}: {asked} branches compared, {} differ", found.len());
    if *untold > 0 {
        let _ = write!(
            text,
            "; {untold} branches have no mark, so they cannot be checked. Those that committed a \
             write may be lost: marks prove nothing after 22 hours, or in a new marker table"
        );
    }
    text.push('\n');
    if found.is_empty() {
        return text;
    }
    let now = now_ms();
    let row = |one: &Differing| {
        let what = if one.committed { "there, though aborted" } else { "LOST, though committed" };
        let changed = relative(one.changed_at_ms, now);
        vec![one.gid.clone(), one.branch.clone(), what.into(), changed]
    };
    let rows: Vec<_> = found.iter().map(row).collect();
    text += &table(&["GID", "BRANCH", "IN THE DATA", "CHANGED"], &rows);
    text + match dry_run {
        true => "Nothing was recorded.",
        false => {
            "They are mixed now. `handfast tx rerun --state mixed --resource NAME --reason …` runs \
             again what is lost. Repair a SQL step by hand; its run is mixed only once it is \
             decided."
        }
    }
}

fn lines(resources: &[wire::Resource]) -> String {
    let head = [
        "NAME",
        "KIND",
        "HEALTH",
        "PREPARED",
        "FOREIGN",
        "OLDEST IN DOUBT",
        "STUCK",
        "CALLS",
        "LAST FAULT",
    ];
    let count = |count: Option<u64>| count.map_or("?".into(), |count| count.to_string());
    let row = |r: &wire::Resource| {
        let health = match r.health {
            Health::Unknown => "not asked yet",
            Health::Up if r.unfit.is_some() => "up, CANNOT take part",
            Health::Up => "up",
            Health::Down => "DOWN",
        };
        let oldest = r.oldest_in_doubt_ms.map_or("-".into(), span);
        vec![
            r.name.clone(),
            r.kind.clone(),
            health.into(),
            count(r.prepared),
            count(r.foreign),
            oldest,
            count(r.stuck),
            r.calls.to_string(),
            r.unfit.clone().or(r.last_fault.clone()).unwrap_or_default(),
        ]
    };
    table(&head, &resources.iter().map(row).collect::<Vec<_>>())
}

fn checks(found: &BTreeMap<String, Vec<Finding>>) -> String {
    let mut text = String::new();
    for (name, findings) in found {
        let worst = findings.iter().map(|f| f.level).max().unwrap_or(FindingLevel::Ok);
        let verdict = match worst {
            FindingLevel::Ok => "can take part",
            FindingLevel::Warning => "can take part, with caveats",
            FindingLevel::Error => "CANNOT take part",
        };
        let _ = writeln!(text, "{name}: {verdict}");
        for finding in findings {
            let level = match finding.level {
                FindingLevel::Ok => "ok",
                FindingLevel::Warning => "warning",
                FindingLevel::Error => "error",
            };
            let _ = writeln!(text, "  {level:8} {} [{}]", clean(&finding.message), finding.code);
            if !finding.cure.is_empty() {
                let _ = writeln!(text, "           fix: {}", clean(&finding.cure));
            }
        }
    }
    text
}
