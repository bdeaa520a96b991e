//! `handfast audit`: the commands that operators have given.

use std::time::{SystemTime, UNIX_EPOCH};

use handfast_client::wire::{AuditEntry, AuditFilter, AuditPage};

use super::client;
use crate::{
    args::Audit,
    exit::{Exit, Failure},
    output::{Output, clean, table, utc},
};

/// The most entries that the node gives at once.
const PAGE_MAX: usize = 1_000;

pub async fn run(args: Audit, output: &Output) -> Result<Exit, Failure> {
    let Audit { node, by, command, target, result, since, until, limit } = args;
    let (hf, most) = (client(&node)?, limit.most());
    let result = result.and_then(|name| serde_json::from_value(name.into()).ok());
    let [since_ms, until_ms] = [since, until].map(|time| time.map(ms));
    let mut filter =
        AuditFilter { by, command, target, result, since_ms, until_ms, ..AuditFilter::default() };
    let mut all = AuditPage::default();
    loop {
        filter.limit = Some((most - all.entries.len()).clamp(1, PAGE_MAX) as u32);
        let page = hf.audit(&filter).await?;
        all.entries.extend(page.entries);
        (filter.after, all.next) = (page.next.clone(), page.next);
        if all.next.is_none() || all.entries.len() >= most {
            break;
        }
    }
    output.data(&all, list);
    if all.next.is_some() {
        output.talk("there may be more: use --limit or --all");
    }
    Ok(Exit::Ok)
}

fn ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64)
}

fn list(page: &AuditPage) -> String {
    match page.entries.is_empty() {
        true => "no command is listed".into(),
        false => {
            let rows = Vec::from_iter(page.entries.iter().map(row));
            table(&["WHEN", "BY", "RESULT", "COMMAND", "REASON"], &rows)
        }
    }
}

fn row(entry: &AuditEntry) -> Vec<String> {
    let mut result = entry.result.name().to_owned();
    result.extend(entry.code.iter().map(|code| format!(": {code}")));
    if !entry.taken.is_empty() {
        result += &format!(" for {}", entry.taken.len());
    }
    let mut command = match entry.command.find('{').zip(entry.command.rfind('}')) {
        Some((start, end)) => {
            [&entry.command[..start], &entry.target, &entry.command[end + 1..]].concat()
        }
        None => entry.command.clone(),
    };
    command.extend(entry.arguments.iter().map(|(name, value)| format!(" {name}={value}")));
    vec![utc(entry.at_ms), clean(&entry.by), result, clean(&command), clean(&entry.reason)]
}
