//! Counts the idempotency keys whose outcome is unknown.
//!
//! That reads the whole log of keys. So it runs only while somebody asks, in a task of its own, and
//! the longer it takes, the more rarely.

use std::time::{Duration, Instant};

use handfast_wire::{self as wire, ConcernKind};
use tokio::sync::watch;

use super::{EXAMPLES, concern};
use crate::keys::Keys;

/// Counting ends with the page on which this many are reached.
const COUNT_MAX: usize = 1_000;
const PAGE: usize = 500;
/// After a count, the next one waits this many times as long as it took.
const PAUSE_FACTOR: u32 = 100;
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// How long a caller waits for a count, before it takes the one before.
const WAIT: Duration = Duration::from_millis(200);

/// The keys if there are any, or why they are not counted.
type Counted = Result<Option<wire::Concern>, String>;

pub(super) struct UnknownKeys {
    keys: Keys,
    /// The last count, and when the next one may begin; `None` while one runs.
    last: watch::Sender<(Counted, Option<Instant>)>,
}

impl UnknownKeys {
    pub fn new(keys: Keys) -> Self {
        let first = (Err("they are being counted".into()), Some(Instant::now()));
        Self { keys, last: watch::Sender::new(first) }
    }

    pub async fn get(&self) -> Counted {
        if self.start_if_due() {
            let mut last = self.last.subscribe();
            let _ = tokio::time::timeout(WAIT, last.wait_for(|last| last.1.is_some())).await;
        }
        self.last.borrow().0.clone()
    }

    fn start_if_due(&self) -> bool {
        let is_due = self
            .last
            .send_if_modified(|(_, next)| next.take_if(|next| *next <= Instant::now()).is_some());
        if is_due {
            let (keys, last, since) = (self.keys.clone(), self.last.clone(), Instant::now());
            self.keys.context().tasks.spawn(async move {
                let counted = count(&keys).await;
                let factor = if counted.is_ok() { PAUSE_FACTOR } else { 1 };
                let pause = (since.elapsed() * factor).min(PAUSE_MAX);
                last.send_modify(|last| *last = (counted, Some(Instant::now() + pause)));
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
        examples: found.iter().rev().take(EXAMPLES).map(name).collect(),
        ..concern(ConcernKind::UnknownKeys, error, found.len() as u64)
    }))
}
