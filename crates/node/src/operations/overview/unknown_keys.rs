//! Counts the idempotency keys whose outcome is unknown.
//!
//! That reads the whole log of keys. So it runs only while somebody asks, in a task of its own, and
//! the longer it takes, the more rarely. A new unknown outcome outdates the count.

use std::time::{Duration, Instant};

use handfast_node_base::platform::scope::Scope;
use handfast_node_features::keys::Keys;
use handfast_wire::{self as wire, ConcernKind};
use tokio::sync::watch;

use super::concerns::EXAMPLES;

/// Counting ends with the page on which this many are reached.
const COUNT_MAX: usize = 1_000;
const PAGE: usize = 500;
/// After a count, the next one waits this many times as long as it took.
const PAUSE_FACTOR: u32 = 100;
/// The same, if the count is outdated.
const OUTDATED_FACTOR: u32 = 10;
/// The end of a lease is not forced to the log, so a count may miss it for this long.
const WRITTEN_WITHIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// How long a caller waits for a count, before it takes the one before.
const WAIT: Duration = Duration::from_millis(200);

/// The keys if there are any, all as examples; or why they are not counted.
type Counted = Result<Option<wire::Concern>, String>;

struct Last {
    counted: Counted,
    began: Instant,
    took: Duration,
    /// Whether the next count runs.
    is_counting: bool,
}

impl Last {
    fn is_outdated(&self, last_unknown: Option<Instant>) -> bool {
        last_unknown.is_some_and(|at| self.began < at + WRITTEN_WITHIN)
    }

    fn is_due(&self, last_unknown: Option<Instant>, now: Instant) -> bool {
        let factor = match self.counted {
            Err(_) => 1,
            Ok(_) if self.is_outdated(last_unknown) => OUTDATED_FACTOR,
            Ok(_) => PAUSE_FACTOR,
        };
        !self.is_counting && self.began + self.took + (self.took * factor).min(PAUSE_MAX) <= now
    }

    fn shown(&self, last_unknown: Option<Instant>) -> Counted {
        match self.counted {
            Ok(None) if self.is_outdated(last_unknown) => {
                Err("a run has ended with an unknown outcome, so they are counted again".into())
            }
            _ => self.counted.clone(),
        }
    }
}

pub(super) struct UnknownKeys {
    keys: Keys,
    last: watch::Sender<Last>,
}

impl UnknownKeys {
    pub fn new(keys: Keys) -> Self {
        let (counted, began) = (Err("they are being counted".into()), Instant::now());
        let first = Last { counted, began, took: Duration::ZERO, is_counting: false };
        Self { keys, last: watch::Sender::new(first) }
    }

    /// The keys whose own scope has a prefix of `scope`.
    pub async fn get(&self, scope: &Scope) -> Counted {
        if self.start_if_due() {
            let mut last = self.last.subscribe();
            let _ = tokio::time::timeout(WAIT, last.wait_for(|last| !last.is_counting)).await;
        }
        let Some(mut own) = self.last.borrow().shown(self.keys.last_unknown())? else {
            return Ok(None);
        };
        let oldest = own.examples.first().cloned();
        own.examples.retain(|name| name.split_once('/').is_some_and(|(of, _)| scope.has_name(of)));
        own.oldest_at_ms = own.oldest_at_ms.filter(|_| own.examples.first() == oldest.as_ref());
        own.count = own.examples.len() as u64;
        own.examples.truncate(EXAMPLES);
        match own.count {
            0 if own.at_least => Err("there are too many to count".into()),
            0 => Ok(None),
            _ => Ok(Some(own)),
        }
    }

    fn start_if_due(&self) -> bool {
        let began = Instant::now();
        let is_due = self.last.send_if_modified(|last| {
            let is_due = last.is_due(self.keys.last_unknown(), began);
            last.is_counting |= is_due;
            is_due
        });
        if is_due {
            let (keys, last) = (self.keys.clone(), self.last.clone());
            self.keys.context().tasks.spawn(async move {
                let counted = count(&keys).await;
                let took = began.elapsed();
                last.send_replace(Last { counted, began, took, is_counting: false });
            });
        }
        is_due
    }
}

async fn count(keys: &Keys) -> Counted {
    let (state, limit) = (Some(wire::KeyState::Unknown), Some(PAGE));
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let filter = wire::KeyFilter { state, limit, after, ..wire::KeyFilter::default() };
        let page = keys.list(filter).await.map_err(|error| error.to_string())?;
        found.extend(page.keys);
        after = page.next;
        if after.is_none() || found.len() >= COUNT_MAX {
            break;
        }
    }
    let name = |key: &wire::IdempotencyKey| format!("{}/{}", key.scope, key.key);
    let error = "it is not known whether their requests were done";
    Ok(found.last().map(|oldest| wire::Concern {
        at_least: after.is_some(),
        oldest_at_ms: Some(oldest.changed_at_ms),
        examples: found.iter().rev().map(name).collect(),
        ..wire::Concern::new(ConcernKind::UnknownKeys, error, found.len() as u64)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_ends_the_trust_in_a_count_and_brings_the_next_one_forward() {
        let (began, took) = (Instant::now(), Duration::from_secs(1));
        let last = Last { counted: Ok(None), began, took, is_counting: false };
        let at = |seconds: u32| began + took * seconds;
        assert_eq!(last.shown(None), Ok(None));
        assert!(last.shown(Some(at(5))).is_err());
        assert_eq!([100, 101].map(|now| last.is_due(None, at(now))), [false, true]);
        assert_eq!([10, 11].map(|now| last.is_due(Some(at(5)), at(now))), [false, true]);
        assert_eq!(Last { began: at(11), ..last }.shown(Some(at(5))), Ok(None));
    }
}
