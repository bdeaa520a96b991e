//! Validates requests about consumer groups, and converts them to the types of the group's state
//! machine.
//!
//! The limits and defaults of names, leases, batches and retries are all here. The checks run
//! before a request reaches the machine, so an invalid request changes nothing.

use std::sync::Arc;

use handfast_core::{
    group::{First, Retry, Settings, Waiting},
    id::{RequestId, check_name},
    time::Now,
};
use handfast_events::{
    limits::{NAME_BYTES_MAX, check_query},
    query::{Item, Query},
    store::Position,
};
use handfast_node_base::{
    config::subscription_store::SubscriptionStore,
    problem::{Problem, codes},
};
use handfast_wire::{GroupGivesUp, GroupKey, GroupRetry, GroupSettings, GroupStart, TakeEvents};

use super::keys::STREAM;

/// Longest name of a worker or a request, and longest reason of a failure that is kept, in bytes.
const TEXT_BYTES_MAX: usize = 200;
/// Most events that a worker gets at once.
const EVENTS_MAX: usize = 1_000;
const EVENTS_DEFAULT: usize = 100;
/// The range of a lease, in milliseconds. A worker that needs longer renews it.
const LEASE_MS: (u64, u64) = (100, 24 * 60 * 60 * 1_000);
const LEASE_MS_DEFAULT: u64 = 30_000;
/// The longest wait of one request. A worker that wants to wait for longer asks again.
const WAIT_MS_MAX: u64 = 10 * 60 * 1_000;
const ATTEMPTS_MAX: u32 = 1_000_000;
/// The longest wait between two tries.
const PAUSE_MS_MAX: u64 = 24 * 60 * 60 * 1_000;
/// Most entries of a page.
const LIMIT_MAX: usize = 1_000;

type Checked<T> = Result<T, Problem>;

pub(super) fn invalid_request<T>(why: impl Into<String>) -> Checked<T> {
    Err(Problem::new(&codes::BAD_GROUP, why))
}

/// Checks the name of a group.
pub(super) fn name(name: &str) -> Checked<Arc<str>> {
    match check_name(SubscriptionStore::without_spare_suffix(name)) {
        // Most clients and proxies change such paths, so they would name another group.
        Ok(()) if matches!(name, "." | "..") => {
            invalid_request(format!("a group cannot be called {name:?}"))
        }
        Ok(()) => Ok(name.into()),
        Err(why) => {
            let shown: String = name.chars().take(64).collect();
            invalid_request(format!("a group cannot be called {shown:?}: {why}"))
        }
    }
}

/// Checks the settings of a group. Returns also the position before its first event, if `last` is
/// the last one of the store.
pub(super) fn settings(settings: GroupSettings, last: Position) -> Checked<(Settings, Position)> {
    let GroupSettings { prefix, types, tags, key, from, retry, stop_loops } = settings;
    let items = vec![Item { types, tags }];
    if let Err(invalid) = check_query("", &Query { items: items.clone() }) {
        let part = invalid.field.rsplit_once('.').map_or("tags", |(_, part)| part);
        return invalid_request(format!("`{part}` {}", invalid.why));
    }
    if prefix.len() > NAME_BYTES_MAX {
        return invalid_request(format!("`prefix` is longer than {NAME_BYTES_MAX} bytes"));
    }
    let (from, after) = match from {
        GroupStart::Start => (First::Start, 0),
        GroupStart::End => (First::End, last),
        GroupStart::Position(at) if (1..=last + 1).contains(&at) => (First::At(at), at - 1),
        GroupStart::Position(at) => {
            return invalid_request(format!(
                "`from` is {at}; the next event gets position {}",
                last + 1
            ));
        }
    };
    let boxed = |names: Vec<String>| names.into_iter().map(Into::into).collect();
    let Item { types, tags } = items.into_iter().next().unwrap_or_default();
    let settings = Settings {
        prefix: prefix.into(),
        types: boxed(types),
        tags: boxed(tags),
        key_tag: key_tag(key)?,
        from,
        retry: self::retry(retry)?,
        stop_loops,
    };
    Ok((settings, after))
}

fn key_tag(key: GroupKey) -> Checked<Option<Box<str>>> {
    match key {
        GroupKey::Stream => Ok(None),
        GroupKey::Tag(tag) if tag.is_empty() || tag.len() > NAME_BYTES_MAX => invalid_request(
            format!("`key.tag` has {} bytes; the range is 1 to {NAME_BYTES_MAX}", tag.len()),
        ),
        // Such a tag could not be told from the stream of an event without a tag.
        GroupKey::Tag(tag) if tag.starts_with(STREAM) || STREAM.starts_with(&tag) => {
            invalid_request(format!(
                "`key.tag` is {tag:?}; tags that begin with `{STREAM}` cannot be keys"
            ))
        }
        GroupKey::Tag(tag) => Ok(Some(tag.into())),
    }
}

fn retry(GroupRetry { attempts, first_ms, cap_ms, then }: GroupRetry) -> Checked<Retry> {
    if !(1..=ATTEMPTS_MAX).contains(&attempts) {
        return invalid_request(format!(
            "`retry.attempts` is {attempts}; the range is 1 to {ATTEMPTS_MAX}"
        ));
    }
    within("retry.first_ms", first_ms, (0, PAUSE_MS_MAX))?;
    within("retry.cap_ms", cap_ms, (0, PAUSE_MS_MAX))?;
    // The default is simply capped.
    if first_ms > cap_ms && first_ms != GroupRetry::default().first_ms {
        return invalid_request(format!(
            "`retry.first_ms` is {first_ms}, but no pause is longer than `retry.cap_ms`, {cap_ms}"
        ));
    }
    Ok(Retry { attempts, first_ms, cap_ms, skips: then == GroupGivesUp::Skip })
}

/// Checks the request of a worker for events. `last` is the last position of the store.
pub(super) fn take(take: TakeEvents, now: Now, last: Position) -> Checked<Waiting> {
    let TakeEvents { worker, limit, wait_ms, lease_ms, request, .. } = take;
    let limit = limit.unwrap_or(EVENTS_DEFAULT);
    if !(1..=EVENTS_MAX).contains(&limit) {
        return invalid_request(format!("`limit` is {limit}; the range is 1 to {EVENTS_MAX}"));
    }
    let wait_ms = within("wait_ms", wait_ms.unwrap_or(0), (0, WAIT_MS_MAX))?;
    Ok(Waiting {
        // The id is set when the request is sent to the machine.
        request: RequestId(0),
        name: request.map(|request| text("request", request)).transpose()?,
        worker: text("worker", worker)?,
        limit,
        lease_ms: within("lease_ms", lease_ms.unwrap_or(LEASE_MS_DEFAULT), LEASE_MS)?,
        until: now.ms.saturating_add(wait_ms),
        last,
    })
}

/// Reads the name of a lease.
pub(super) fn lease(lease: &str) -> Checked<u64> {
    let token = lease.parse().ok().filter(|token: &u64| token.to_string() == lease);
    token.map_or_else(|| invalid_request("`lease` is not a lease that `:take` returned"), Ok)
}

/// The reason of a failure. It may be an error's whole text, so it is shortened, not refused.
pub(super) fn failure(mut reason: String) -> Box<str> {
    if reason.len() > TEXT_BYTES_MAX {
        reason.truncate(reason.floor_char_boundary(TEXT_BYTES_MAX - '…'.len_utf8()));
        reason.push('…');
    }
    reason.into()
}

/// Checks the length of a page.
pub(super) fn limit(limit: Option<usize>) -> Checked<usize> {
    match limit.unwrap_or(100) {
        limit @ 1..=LIMIT_MAX => Ok(limit),
        limit => invalid_request(format!("`limit` is {limit}; the range is 1 to {LIMIT_MAX}")),
    }
}

fn text(field: &str, text: String) -> Checked<Box<str>> {
    match text.len() {
        length if length > TEXT_BYTES_MAX => {
            invalid_request(format!("`{field}` has {length} bytes; the limit is {TEXT_BYTES_MAX}"))
        }
        _ if text.contains(char::is_control) => {
            invalid_request(format!("`{field}` holds a control character"))
        }
        _ => Ok(text.into()),
    }
}

fn within(field: &str, ms: u64, (min, max): (u64, u64)) -> Checked<u64> {
    match (min..=max).contains(&ms) {
        true => Ok(ms),
        false => invalid_request(format!("`{field}` is {ms}; the range is {min} to {max}")),
    }
}
