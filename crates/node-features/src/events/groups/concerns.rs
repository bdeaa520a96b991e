//! Decides which consumer groups the operator's overview reports as behind.
//!
//! A group is behind if it has events to handle and no worker, or if its next event has waited for
//! more than a minute. Each such group becomes a `Concern`, which is one entry of the overview.

use handfast_node_base::problem::Problem;
use handfast_runtime::now_ms;
use handfast_wire::{Concern, ConcernKind, ConsumerGroup};

use super::{Groups, backlog::NextEvent};

/// An event that has waited for longer than this makes its group count as behind.
const LATE_AFTER_MS: u64 = 60_000;

impl Groups {
    /// A concern for each of these groups that is behind, and the groups of which that is not
    /// known. No message at a broker counts as waiting before `started_at_ms`.
    pub async fn behind(
        &self,
        groups: &[ConsumerGroup],
        started_at_ms: u64,
    ) -> Result<(Vec<Concern>, Vec<String>), Problem> {
        // A group with trouble is reported as blocked.
        let groups = || groups.iter().filter(|group| group.trouble.is_none());
        let lagging = groups().filter(|group| group.lag > group.broker_lag.unwrap_or(0));
        let next = self.next_events(lagging.map(|group| (*group.name).into()).collect()).await?;
        let mut concerns = Vec::new();
        let mut unknown = Vec::new();
        for group in groups() {
            let in_store = match next.get(&*group.name) {
                // A new group is not late for the time before it was created.
                Some(NextEvent::At(at_ms)) => Some(group.created_at_ms.max(*at_ms)),
                Some(NextEvent::Unknown) => {
                    unknown.push(group.name.clone());
                    None
                }
                Some(NextEvent::None) | None => None,
            };
            let at_broker = (group.broker_lag > Some(0))
                .then(|| self.at_broker(&group.name).read_up_to_ms.max(started_at_ms));
            let since_ms = in_store.into_iter().chain(at_broker).min();
            let had_worker = self.0.backlogs.had_worker_lately(&group.name);
            concerns.extend(concern(group, since_ms, had_worker, now_ms()));
        }
        Ok((concerns, unknown))
    }
}

/// `since_ms` tells since when the group's next event waits, if it has one.
fn concern(
    group: &ConsumerGroup,
    since_ms: Option<u64>,
    had_worker: bool,
    now_ms: u64,
) -> Option<Concern> {
    let has_worker =
        had_worker || group.subscription || group.waiting > 0 || !group.leases.is_empty();
    let error = match (has_worker, since_ms) {
        (false, None) if group.resuming == 0 => return None,
        (false, _) => "no worker takes its events",
        (true, Some(since_ms)) if now_ms > since_ms + LATE_AFTER_MS => {
            "its next event has waited for more than a minute"
        }
        (true, _) => return None,
    };
    Some(Concern {
        group: Some(group.name.clone()),
        oldest_at_ms: since_ms,
        ..Concern::new(ConcernKind::GroupBehind, error, group.lag.max(group.resuming))
    })
}

#[cfg(test)]
#[test]
fn a_group_is_behind_without_a_worker_or_after_a_minute() {
    let idle = ConsumerGroup { lag: 5_000, ..ConsumerGroup::default() };
    let count = |group: &ConsumerGroup, since_ms, had_worker, now_ms| {
        concern(group, since_ms, had_worker, now_ms).map(|it| it.count)
    };
    assert_eq!(count(&idle, Some(0), false, 1), Some(5_000));
    assert_eq!(count(&idle, None, false, 90_000), None, "it filters all of them out");
    let resuming = ConsumerGroup { resuming: 2, ..ConsumerGroup::default() };
    assert_eq!([false, true].map(|had| count(&resuming, None, had, 1)), [Some(2), None]);
    let waiting = ConsumerGroup { waiting: 1, ..idle.clone() };
    let subscription = ConsumerGroup { subscription: true, ..idle.clone() };
    for (group, had_worker) in [(&idle, true), (&waiting, false), (&subscription, false)] {
        let at = |now_ms| count(group, Some(0), had_worker, now_ms);
        assert_eq!([60_000, 60_001].map(at), [None, Some(5_000)]);
    }
}
