//! `handfast group`: consumer groups.

mod page;

use std::time::Duration;

use handfast_client::{
    Handfast,
    wire::{
        ConsumerGroup, FailingFilter, FailingKey, GroupFilter, GroupGivesUp, GroupKey, GroupPage,
        GroupRetry, GroupSettings, RetriedKeys, SkipEvent,
    },
};
use handfast_node::config::subscription_store::SubscriptionStore;

use super::{client, confirm};
use crate::{
    args::{CreateGroup, Group, GroupCommand},
    exit::{Exit, Failure},
    output::Output,
};

/// Most entries on a page.
const PAGE: usize = 1_000;

pub async fn run(Group { node, command }: Group, output: &Output) -> Result<Exit, Failure> {
    let hf = client(&node)?;
    let failed = |error| Failure::of_change(error, "the group was changed", "handfast group show");
    match command {
        GroupCommand::Create(wanted) => {
            let created = hf.group(wanted.group.clone()).create(&settings(wanted)).await;
            output.data(&created.map_err(failed)?, page::group);
        }
        GroupCommand::Ls { prefix, limit } => {
            output.data(&list(&hf, prefix, limit.most()).await?, page::list);
        }
        GroupCommand::Show { group, limit } => {
            output.data(&show(&hf, &group, limit.most()).await?, page::group);
        }
        GroupCommand::Retry { group, key, reason } => {
            let hf = hf.because(&reason);
            let keys = hf.group(&group).retry(key.as_deref()).await.map_err(failed)?;
            output.data(&RetriedKeys { keys }, page::retried);
        }
        GroupCommand::Skip { group, key, reason, only, confirm } => {
            if !confirm::proceeds(confirm, plan_skip(&hf, &group, &key, only), output).await? {
                return Ok(Exit::Ok);
            }
            let skip = SkipEvent { key, position: only, reason };
            hf.group(&group).skip(&skip).await.map_err(failed)?;
            // An error would make people skip the next event, too.
            match show(&hf, &group, PAGE).await {
                Ok(shown) => output.data(&shown, page::group),
                Err(why) => output.talk(&format!("the event is skipped; then: {}", why.message)),
            }
        }
        GroupCommand::Rm { group, destroy } => {
            if confirm::proceeds(destroy.confirm, plan_delete(&hf, &group), output).await? {
                hf.because(&destroy.reason).group(&group).delete().await.map_err(failed)?;
                output.talk(&format!("the group {group} is deleted"));
            }
        }
    }
    Ok(Exit::Ok)
}

fn settings(wanted: CreateGroup) -> GroupSettings {
    let usual = GroupRetry::default();
    let ms = |delay: Duration| delay.as_millis().try_into().unwrap_or(u64::MAX);
    GroupSettings {
        prefix: wanted.prefix.unwrap_or_default(),
        types: wanted.types,
        tags: wanted.tags,
        key: wanted.key_tag.map_or(GroupKey::Stream, GroupKey::Tag),
        from: wanted.start,
        retry: GroupRetry {
            attempts: wanted.attempts.unwrap_or(usual.attempts),
            first_ms: wanted.first_delay.map_or(usual.first_ms, ms),
            cap_ms: wanted.max_delay.map_or(usual.cap_ms, ms),
            then: if wanted.skip_failed { GroupGivesUp::Skip } else { GroupGivesUp::Park },
        },
        stop_loops: wanted.stop_loops,
    }
}

async fn plan_delete(hf: &Handfast, name: &str) -> Result<(ConsumerGroup, String), Failure> {
    let group = show(hf, name, 1).await?;
    let ConsumerGroup { position, lag, parked, .. } = group;
    let state = format!("position {position}, {lag} events behind, {parked} parked keys");
    Ok((group, format!("delete the group {name} ({state})")))
}

async fn plan_skip(
    hf: &Handfast,
    name: &str,
    key: &str,
    only: Option<u64>,
) -> Result<(FailingKey, String), Failure> {
    let mut failing = show(hf, name, usize::MAX).await?.failing.into_iter();
    let is_all = only.is_none() && key == SubscriptionStore(name).lost_key();
    let found = failing.find(|it| {
        (is_all || it.key == key)
            && it.parked_at_ms.is_some()
            && only.is_none_or(|only| Some(only) == it.position)
    });
    let missing =
        || Failure::new(Exit::Usage, format!("the key {key} is not parked for such an event"));
    let found = found.and_then(|found| Some((found.position?, found)));
    let (position, found) = found.ok_or_else(|| missing().cure("handfast group show"))?;
    let what = match is_all {
        true => "all messages that may have run before the loss".into(),
        false => format!("the event at position {position}"),
    };
    Ok((found, format!("skip {what} in the group {name}")))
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
