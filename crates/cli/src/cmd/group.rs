//! `handfast group`: consumer groups.

mod page;

use handfast_client::{
    Handfast,
    wire::{ConsumerGroup, FailingFilter, GroupFilter, GroupPage, RetriedKeys, SkipEvent},
};

use super::client;
use crate::{
    args::{Group, GroupCommand},
    exit::{Exit, Failure},
    output::Output,
};

/// Most entries on a page.
const PAGE: usize = 1_000;

pub async fn run(Group { node, command }: Group, output: &Output) -> Result<Exit, Failure> {
    let hf = client(&node)?;
    let failed = |error| Failure::of_change(error, "the group was changed", "handfast group show");
    match command {
        GroupCommand::Ls { prefix, limit } => {
            output.data(&list(&hf, prefix, limit).await?, page::list);
        }
        GroupCommand::Show { group, limit } => {
            output.data(&show(&hf, &group, limit).await?, page::group);
        }
        GroupCommand::Retry { group, key } => {
            let keys = hf.group(&group).retry(key.as_deref()).await.map_err(failed)?;
            output.data(&RetriedKeys { keys }, page::retried);
        }
        GroupCommand::Skip { group, key, reason, only } => {
            let skip = SkipEvent { key, position: only, reason };
            hf.group(&group).skip(&skip).await.map_err(failed)?;
            // An error would make people skip the next event, too.
            match show(&hf, &group, PAGE).await {
                Ok(shown) => output.data(&shown, page::group),
                Err(why) => output.talk(&format!("the event is skipped; then: {}", why.message)),
            }
        }
        GroupCommand::Rm { group } => {
            hf.group(&group).delete().await.map_err(failed)?;
            output.talk(&format!("the group {group} is deleted"));
        }
    }
    Ok(Exit::Ok)
}

/// The first groups with a prefix.
async fn list(hf: &Handfast, prefix: String, limit: usize) -> Result<GroupPage, Failure> {
    let mut filter = GroupFilter { prefix, ..GroupFilter::default() };
    let mut all = GroupPage::default();
    while all.groups.len() < limit {
        filter.limit = Some(PAGE.min(limit - all.groups.len()));
        let page = hf.list_groups(&filter).await?;
        all.groups.extend(page.groups);
        all.next.clone_from(&page.next);
        filter.after = page.next;
        if filter.after.is_none() {
            break;
        }
    }
    Ok(all)
}

/// A group with its first failing keys.
async fn show(hf: &Handfast, name: &str, limit: usize) -> Result<ConsumerGroup, Failure> {
    let group = hf.group(name);
    let mut filter = FailingFilter { after: None, limit: Some(limit.clamp(1, PAGE)) };
    let mut shown = group.get(&filter).await?;
    while shown.failing.len() < limit && shown.next.is_some() {
        filter = FailingFilter {
            after: shown.next.take(),
            limit: Some(PAGE.min(limit - shown.failing.len())),
        };
        let more = group.get(&filter).await?;
        shown.failing.extend(more.failing);
        shown.next = more.next;
    }
    Ok(shown)
}
