//! Converts the state of consumer groups, and the refusals of their state machines, to the types of
//! the API.
//!
//! The machine's own types are stored in the log, and are kept apart from the API so that either
//! can change alone. `Saved` is a group's durable state, and `Live` is its state in memory. The
//! conversions only read.

use std::collections::BTreeMap;

use handfast_core::{
    group::{Answer, Consumers, First, Live, Saved, Settings},
    time::Now,
};
use handfast_events::store::Position;
use handfast_node_base::{
    platform::{partition_host::Partition, scope::Scope, stored_texts::FailureKind},
    problem::{Problem, codes},
};
use handfast_wire as wire;

use crate::events::reading::gaps::Gaps;

/// A page of groups. `last` is the last position of the event store, with its gaps.
pub(super) fn page(
    partition: &Partition<Consumers>,
    (wire::GroupFilter { prefix, after, .. }, scope): (&wire::GroupFilter, &Scope),
    limit: usize,
    last: (Position, &Gaps),
    now: Now,
) -> wire::GroupPage {
    let after = after.as_deref().filter(|after| *after >= prefix.as_str());
    let mut found = partition
        .machines_from(after.unwrap_or(prefix))
        .filter(|(name, ..)| after != Some(&***name))
        .take_while(|(name, ..)| name.starts_with(prefix.as_str()))
        .filter_map(|(name, saved, live)| line(name, saved, live, last, now))
        .filter(|group| scope.has_name(&group.name) && scope.has_name(&group.settings.prefix));
    let groups: Vec<_> = found.by_ref().take(limit).collect();
    let next = groups.last().map(|group| group.name.clone());
    wire::GroupPage { next: next.filter(|_| found.next().is_some()), groups }
}

/// A group as lists show it; `None` if it was deleted.
pub(super) fn line(
    name: &str,
    saved: &Saved,
    live: &Live,
    (last, gaps): (Position, &Gaps),
    now: Now,
) -> Option<wire::ConsumerGroup> {
    let group = saved.group.as_ref()?;
    let leases = saved.leases.iter().map(|(token, lease)| wire::GroupLease {
        worker: (*lease.worker).into(),
        lease: token.to_string(),
        events: lease.events.values().map(Vec::len).sum::<usize>() as u64,
        since_ms: token / 1_000,
        expires_in_ms: live
            .ends
            .get(token)
            .map_or(lease.lease_ms, |end| end.saturating_sub(now.ms)),
    });
    let parked = saved.behind.values().filter(|behind| behind.parked.is_some()).count();
    let position = live.passed(saved);
    Some(wire::ConsumerGroup {
        name: name.into(),
        settings: settings(&group.settings),
        created_at_ms: group.id / 1_000,
        position,
        lag: gaps.events_between(position, last),
        leases: leases.collect(),
        waiting: live.waiting.len() as u64,
        parked: parked as u64,
        resuming: (saved.behind.len() - parked) as u64,
        ..wire::ConsumerGroup::default()
    })
}

/// Adds at most `limit` failing keys that sort after `after`, and the events that were skipped.
pub(super) fn add_details(
    group: &mut wire::ConsumerGroup,
    saved: &Saved,
    live: &Live,
    after: Option<&str>,
    limit: usize,
    now: Now,
) {
    let mut failing = BTreeMap::new();
    for (key, behind) in &saved.behind {
        let Some(parked) = &behind.parked else { continue };
        failing.insert(
            &**key,
            wire::FailingKey {
                key: (**key).into(),
                position: Some(parked.position),
                tries: parked.tries,
                reason: (*parked.reason).into(),
                in_loop: FailureKind::Loop.read(&parked.reason).is_some(),
                parked_at_ms: Some(parked.at / 1_000),
                retry_in_ms: None,
            },
        );
    }
    for (key, tried) in live.failing.iter().filter(|(_, failing)| failing.waits()) {
        let first = live.events.iter().find(|(_, event)| event.key == *key);
        failing.insert(
            &**key,
            wire::FailingKey {
                key: (**key).into(),
                position: first.map(|(position, _)| *position),
                tries: tried.tries,
                reason: (*tried.reason).into(),
                in_loop: FailureKind::Loop.read(&tried.reason).is_some(),
                parked_at_ms: None,
                retry_in_ms: Some(tried.until.saturating_sub(now.ms)),
            },
        );
    }
    let mut rest = failing.into_iter().filter(|(key, _)| after.is_none_or(|after| *key > after));
    group.failing = rest.by_ref().take(limit).map(|(_, failing)| failing).collect();
    let next = group.failing.last().map(|failing| failing.key.clone());
    group.next = next.filter(|_| rest.next().is_some());
    let skipped = saved.skipped.iter().rev().map(|event| wire::SkippedEvent {
        key: (*event.key).into(),
        position: event.position,
        why: (*event.why).into(),
        at_ms: event.at / 1_000,
    });
    group.skipped = skipped.collect();
}

pub(super) fn settings(settings: &Settings) -> wire::GroupSettings {
    let Settings { prefix, types, tags, key_tag, from, retry, stop_loops } = settings;
    let texts = |names: &[Box<str>]| names.iter().map(|name| name.to_string()).collect();
    wire::GroupSettings {
        prefix: prefix.to_string(),
        types: texts(types),
        tags: texts(tags),
        key: match key_tag {
            None => wire::GroupKey::Stream,
            Some(tag) => wire::GroupKey::Tag(tag.to_string()),
        },
        from: match from {
            First::Start => wire::GroupStart::Start,
            First::End => wire::GroupStart::End,
            First::At(position) => wire::GroupStart::Position(*position),
        },
        retry: wire::GroupRetry {
            attempts: retry.attempts,
            first_ms: retry.first_ms,
            cap_ms: retry.cap_ms,
            then: match retry.skips {
                true => wire::GroupGivesUp::Skip,
                false => wire::GroupGivesUp::Park,
            },
        },
        stop_loops: *stop_loops,
    }
}

/// The problem in an answer that refuses a request.
pub(super) fn refused(name: &str, answer: Answer) -> Problem {
    let (code, detail) = match answer {
        Answer::NoSuchGroup => (&codes::NO_SUCH_GROUP, format!("there is no group `{name}`")),
        Answer::OtherSettings => {
            (&codes::GROUP_DIFFERS, format!("the group `{name}` has other settings"))
        }
        Answer::LeaseLost => {
            let detail = "the lease is over, or does not have these events";
            (&codes::EVENTS_LEASE_LOST, detail.into())
        }
        Answer::OutOfOrder { before } => {
            let detail = format!("the event at position {before} comes first, and is not handled");
            (&codes::OUT_OF_ORDER, detail)
        }
        Answer::NotParked => {
            (&codes::NOT_PARKED, "the key is not parked, or is parked for another event".into())
        }
        Answer::Busy => (&codes::BUSY, "the limit of waiting workers is reached".into()),
        other => (&codes::BUG_HERE, format!("unexpected internal response: {other:?}")),
    };
    Problem::new(code, detail)
}
