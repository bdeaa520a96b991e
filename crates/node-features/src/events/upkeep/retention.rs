//! Stores the retention rules, which limit the age or number of a stream's events; `maintenance.rs`
//! applies them.
//!
//! Each change of a rule is an event in a small internal store, which also has the audit trail. If
//! that store is lost, no events are deleted. Ages are measured by a clock of their own, so that a
//! jump of the machine's clock cannot expire everything at once.

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_events::{
    limits::{self, Invalid},
    store::{Append, Event, From},
};
use handfast_log::{Documents, LogError};
use handfast_node_base::problem::Problem;
use handfast_runtime::now_ms;
use handfast_storage::{Collection, Storage, StoreName};
use handfast_wire::{FORGOTTEN_STREAM, RetentionRule, RetentionRules};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::events::side::SideStore;

const DAMAGED_CURE: &str = "Put back a copy of it, which is `events/retention` in a data \
                            directory; or remove it with its audit trail, and set the rules again.";
const STREAM: &str = "rules";
const SET: &str = "Set";
const REMOVED: &str = "Removed";
const RULES_MAX: usize = 1_000;
const AGE_MS_MIN: u64 = 1_000;
/// A jump of the machine's clock, or a downtime, of up to this length counts at once.
const JUMP_MS_MAX: u64 = 60 * 60 * 1_000;
const SAVE_CLOCK_EVERY_MS: u64 = 60_000;

/// The streams to which a rule applies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Stream(String),
    Prefix(String),
}

/// The retention rules of a node. Its calls block.
pub(crate) struct Retention {
    store: SideStore,
    /// Has the last time of [`Rules::clock_ms`].
    documents: Arc<dyn Documents>,
    /// Held while events are deleted, so that none is deleted by a rule that was replaced.
    rules: Mutex<Rules>,
    pub changed: Notify,
}

pub(crate) struct Rules {
    pub by_target: BTreeMap<Target, RetentionRule>,
    /// The time from which ages are counted. See [`advanced`].
    clock_ms: u64,
    advanced_at: Instant,
    saved_ms: u64,
    is_behind: bool,
}

impl Target {
    pub(crate) fn new(stream: Option<String>, prefix: Option<String>) -> Result<Self, Invalid> {
        match (stream, prefix) {
            (Some(stream), None) if stream == FORGOTTEN_STREAM => {
                Err(invalid("stream", "is reserved for the node, and its events do not expire"))
            }
            (Some(stream), None) => limits::name("stream", &stream).map(|_| Self::Stream(stream)),
            (None, Some(prefix)) if prefix.is_empty() => Ok(Self::Prefix(prefix)),
            (None, Some(prefix)) => limits::name("prefix", &prefix).map(|_| Self::Prefix(prefix)),
            _ => Err(invalid("stream", "or `prefix` must be given, and not both")),
        }
    }

    fn of(rule: &RetentionRule) -> Result<Self, Invalid> {
        Self::new(rule.stream.clone(), rule.prefix.clone())
    }
}

impl Retention {
    pub(crate) fn open(storage: &Arc<dyn Storage>) -> Result<Self, LogError> {
        let store = SideStore { storage: Arc::clone(storage), name: StoreName::Retention };
        let mut by_target = BTreeMap::new();
        let mut changed_ms = 0;
        let mut after = 0;
        let mut last = u64::MAX;
        while let Some(engine) = store.get().filter(|_| after < last) {
            let from = after + 1;
            let read = engine.read_stream(STREAM, From::Up(from), RULES_MAX, &mut |event| {
                if let Ok(rule) = serde_json::from_slice(event.data)
                    && let Ok(target) = Target::of(&rule)
                {
                    match event.event_type {
                        SET => by_target.insert(target, rule),
                        _ => by_target.remove(&target),
                    };
                }
                (changed_ms, after) = (event.at_ms, event.version);
                ControlFlow::Continue(())
            });
            // Without one of the rules, another one could delete what must stay.
            let stream = read.map_err(|error| store.unreadable(error, DAMAGED_CURE))?;
            last = if after < from { after } else { stream.last };
        }
        let documents = storage.documents(Collection::State);
        let saved = documents.get(Collection::RETENTION_CLOCK).ok().flatten();
        let saved = saved.and_then(|text| str::from_utf8(&text).ok()?.parse().ok());
        let clock_ms = saved.unwrap_or(changed_ms);
        let advanced_at = Instant::now();
        let rules =
            Rules { by_target, clock_ms, advanced_at, saved_ms: clock_ms, is_behind: false };
        Ok(Self { store, documents, rules: Mutex::new(rules), changed: Notify::new() })
    }

    pub(crate) fn rules(&self) -> MutexGuard<'_, Rules> {
        self.rules.lock()
    }

    pub(crate) fn set(&self, rule: RetentionRule) -> Result<RetentionRules, Problem> {
        let target = Target::of(&rule)?;
        let mut rules = self.rules();
        if rule.max_age_ms.is_some_and(|age_ms| age_ms < AGE_MS_MIN) {
            return Err(invalid("max_age_ms", format!("must be at least {AGE_MS_MIN}")).into());
        }
        if rule.max_count == Some(0) {
            return Err(
                invalid("max_count", "must be at least 1; leave it out for no limit").into()
            );
        }
        if rules.by_target.len() >= RULES_MAX && !rules.by_target.contains_key(&target) {
            let why = format!("are {RULES_MAX}, which is the limit: replace some by a `prefix`");
            return Err(invalid("rules", why).into());
        }
        self.record(SET, &rule)?;
        rules.by_target.insert(target, rule);
        // The operator means ages as they are now.
        (rules.clock_ms, rules.advanced_at) = (now_ms(), Instant::now());
        self.save_clock(&mut rules);
        Ok(rules.list())
    }

    pub(crate) fn remove(&self, target: &Target) -> Result<RetentionRules, Problem> {
        let mut rules = self.rules();
        if let Some(rule) = rules.by_target.get(target) {
            self.record(REMOVED, rule)?;
            rules.by_target.remove(target);
        }
        Ok(rules.list())
    }

    fn record(&self, event_type: &str, rule: &RetentionRule) -> Result<(), Problem> {
        let data = serde_json::to_vec(rule).expect("its keys are texts");
        let stream = STREAM.into();
        let event_type = event_type.into();
        let events = vec![Event { stream, event_type, data, ..Event::default() }];
        self.store.append(Append { events, ..Append::default() })?;
        self.changed.notify_one();
        Ok(())
    }

    /// The time from which ages are counted now.
    pub(crate) fn now_ms(&self, rules: &mut Rules) -> u64 {
        let now = Instant::now();
        let wall_ms = now_ms();
        let elapsed = now - std::mem::replace(&mut rules.advanced_at, now);
        rules.clock_ms = advanced(rules.clock_ms, wall_ms, elapsed);
        let was_behind = std::mem::replace(&mut rules.is_behind, rules.clock_ms < wall_ms);
        if rules.is_behind && !was_behind {
            tracing::warn!(
                by_s = (wall_ms - rules.clock_ms) / 1_000,
                "after a downtime or a jump of the clock, events expire late for a while; if the \
                 clock is right, set any retention rule again to end that"
            );
        }
        if rules.clock_ms >= rules.saved_ms + SAVE_CLOCK_EVERY_MS {
            self.save_clock(rules);
        }
        rules.clock_ms.min(wall_ms)
    }

    fn save_clock(&self, rules: &mut Rules) {
        rules.saved_ms = rules.clock_ms;
        // With an older time, or without the document, events are only kept longer.
        let _ =
            self.documents.put(Collection::RETENTION_CLOCK, rules.clock_ms.to_string().as_bytes());
    }
}

impl Rules {
    pub(crate) fn list(&self) -> RetentionRules {
        RetentionRules { rules: self.by_target.values().cloned().collect() }
    }

    /// The target of the rule that applies to a stream.
    pub(crate) fn target_of(&self, stream: &str) -> Option<Target> {
        let prefixes = (0..=stream.len()).rev().filter_map(|end| stream.get(..end));
        let prefixes = prefixes.map(|prefix| Target::Prefix(prefix.into()));
        let mut targets = [Target::Stream(stream.into())].into_iter().chain(prefixes);
        targets.find(|target| stream != FORGOTTEN_STREAM && self.by_target.contains_key(target))
    }
}

/// The clock of retention after some time. It follows the machine's clock, but not over a long
/// jump, which would delete everything: that is made up for at twice the speed of time.
fn advanced(clock_ms: u64, wall_ms: u64, elapsed: Duration) -> u64 {
    let elapsed_ms = elapsed.as_millis() as u64;
    match wall_ms.saturating_sub(clock_ms) > elapsed_ms + JUMP_MS_MAX {
        true => wall_ms.min(clock_ms + 2 * elapsed_ms),
        false => wall_ms.max(clock_ms),
    }
}

fn invalid(field: &str, why: impl Into<String>) -> Invalid {
    Invalid { field: field.into(), why: why.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_of_the_clock_lets_no_events_expire() {
        const DAY: u64 = 24 * JUMP_MS_MAX;
        let after_a_second = |wall_ms| advanced(1_000 * DAY, wall_ms, Duration::from_secs(1));
        assert_eq!(after_a_second(1_000 * DAY + 60_000), 1_000 * DAY + 60_000);
        assert_eq!(after_a_second(1_400 * DAY), 1_000 * DAY + 2_000);
        assert_eq!(after_a_second(0), 1_000 * DAY);
    }
}
