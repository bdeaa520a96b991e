//! Consumer groups as text.

use std::fmt::Write as _;

use handfast_client::wire::{
    ConsumerGroup, FailingKey, GroupKey, GroupLease, GroupPage, GroupSettings, RetriedKeys,
    SkippedEvent,
};

use crate::output::{ago, clean, now_ms, span, table, utc};

pub fn list(page: &GroupPage) -> String {
    if page.groups.is_empty() {
        return "no consumer group".into();
    }
    let rows = page.groups.iter().map(|group| {
        let workers = group.leases.len() as u64 + group.waiting;
        let numbers = [group.position, group.lag, workers, group.parked];
        let state = match (&group.trouble, group.subscription) {
            (None, _) => "ok",
            (Some(_), true) => "blocked",
            (Some(_), false) => "cannot read",
        };
        let texts = [group.name.clone(), state.into()];
        texts.into_iter().chain(numbers.map(|number| number.to_string())).collect()
    });
    let head = ["GROUP", "STATE", "POSITION", "BEHIND", "WORKERS", "PARKED KEYS"];
    let mut text = table(&head, &rows.collect::<Vec<_>>());
    if page.next.is_some() {
        text.push_str("and more; see --limit and --all\n");
    }
    text
}

pub fn group(group: &ConsumerGroup) -> String {
    let (now, lag) = (now_ms(), group.lag.saturating_sub(group.broker_lag.unwrap_or(0)));
    let mut text = format!("{}: {}\n\n", clean(&group.name), clean(&events(&group.settings)));
    // A subscription that cannot begin has no group yet, and so no position.
    if let (0, Some(trouble)) = (group.created_at_ms, &group.trouble) {
        return format!("{text}  the subscription has not begun: {}\n", clean(trouble));
    }
    let _ = writeln!(text, "  created {}", ago(group.created_at_ms, now));
    let _ = match lag {
        0 => writeln!(text, "  position {}, at the end of the store", group.position),
        _ => writeln!(text, "  position {}, {lag} events behind the store", group.position),
    };
    if let Some(waiting) = group.broker_lag {
        let _ = writeln!(text, "  messages that wait at the broker: {waiting}");
    }
    if group.resuming > 0 {
        let _ = writeln!(text, "  keys that catch up after failures: {}", group.resuming);
    }
    let _ = writeln!(text, "  next: {}", next(group));
    if let Some(trouble) = &group.trouble {
        let what = match group.subscription {
            true => "the subscription is stalled",
            false => "the next events cannot be read",
        };
        let _ = writeln!(text, "  {what}: {}", clean(trouble));
    }
    if !group.leases.is_empty() {
        let rows = group.leases.iter().map(|lease| {
            let GroupLease { worker, events, since_ms, expires_in_ms, .. } = lease;
            let worker = if worker.is_empty() { "–".into() } else { worker.clone() };
            vec![worker, events.to_string(), ago(*since_ms, now), span(*expires_in_ms)]
        });
        let head = ["WORKER", "EVENTS", "SINCE", "LEASE ENDS IN"];
        let _ = write!(text, "\n{}", table(&head, &rows.collect::<Vec<_>>()));
    }
    if !group.failing.is_empty() {
        let rows = group.failing.iter().map(|failing| failing_key(failing, now));
        let head = ["FAILING KEY", "EVENT", "TRIES", "STATE", "REASON"];
        let _ = write!(text, "\n{}", table(&head, &rows.collect::<Vec<_>>()));
    }
    if group.next.is_some() {
        text.push_str("and more; see --limit and --all\n");
    }
    if !group.skipped.is_empty() {
        let rows = group.skipped.iter().map(|SkippedEvent { key, position, why, at_ms }| {
            vec![position.to_string(), key.clone(), utc(*at_ms), why.clone()]
        });
        let head = ["SKIPPED EVENT", "KEY", "WHEN", "WHY"];
        let _ = write!(text, "\n{}", table(&head, &rows.collect::<Vec<_>>()));
    }
    text
}

pub fn retried(RetriedKeys { keys }: &RetriedKeys) -> String {
    match keys {
        0 => "no key is parked".into(),
        1 => "the events of 1 key are tried again".into(),
        _ => format!("the events of {keys} keys are tried again"),
    }
}

fn failing_key(failing: &FailingKey, now: u64) -> Vec<String> {
    let FailingKey { key, position, tries, reason, parked_at_ms, retry_in_ms, .. } = failing;
    let state = match (parked_at_ms, retry_in_ms) {
        (Some(at), _) => format!("parked {}", ago(*at, now)),
        (None, Some(0) | None) => "tried again".into(),
        (None, Some(after)) => format!("tried again in {}", span(*after)),
    };
    let position = position.map_or_else(|| "–".into(), |position| position.to_string());
    vec![key.clone(), position, tries.to_string(), state, reason.clone()]
}

/// The events that are for the group, in words.
fn events(settings: &GroupSettings) -> String {
    let GroupSettings { prefix, types, tags, key, .. } = settings;
    if prefix.starts_with("handfast-held:") {
        return "messages of a broker; those that failed or were slow are held as events".into();
    }
    let mut text = match types.is_empty() {
        true => "all events".into(),
        false => types.join(", "),
    };
    if !prefix.is_empty() {
        let _ = write!(text, " of streams {prefix}…");
    }
    if !tags.is_empty() {
        let _ = write!(text, " with the tags {}", tags.join(", "));
    }
    let key = match key {
        GroupKey::Stream => "stream".into(),
        GroupKey::Tag(tag) => format!("tag {tag}…"),
    };
    let _ = write!(text, ", in the order of each {key}");
    if settings.stop_loops {
        text.push_str("; it stops loops");
    }
    text
}

/// What happens next, and what an operator can do about it.
fn next(group: &ConsumerGroup) -> String {
    let name = clean(&group.name);
    if group.trouble.is_some() {
        return match group.subscription {
            true => "it resumes automatically when the cause below is fixed".into(),
            false => "it resumes automatically when the events can be read again".into(),
        };
    }
    match (group.parked, group.leases.len() as u64 + group.waiting) {
        (1.., _) => format!(
            "fix the cause, then run `handfast group retry {name}`; or skip an event with \
             `handfast group skip {name} KEY --reason …`"
        ),
        (0, 0) if group.lag + group.resuming > 0 => "it resumes when a worker takes events".into(),
        (0, 0) => "it waits for new events, and has no worker".into(),
        (0, _) => "its workers get new events as they come".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_trouble_of_a_subscription_is_not_blamed_on_the_events() {
        let shown = |subscription| {
            let trouble = Some("`bus` is down".into());
            let one = ConsumerGroup {
                trouble,
                subscription,
                created_at_ms: 1,
                ..ConsumerGroup::default()
            };
            group(&one) + &list(&GroupPage { groups: vec![one], next: None })
        };
        assert!(shown(true).contains("is stalled: `bus` is down"));
        assert!(!shown(true).contains("read"), "{}", shown(true));
        assert!(shown(false).contains("the next events cannot be read"));
    }
}
