//! Lets a key wait for the run of its first message, so that the next run does not overtake it.
//!
//! The message stays unhandled in the subscription's group, and that is all that is stored. Its key
//! is postponed there, and so holds up no other. This module wakes the key when the run changes.

use std::{collections::BTreeMap, convert::Infallible, fmt, time::Duration};

use handfast_node_base::problem::{Problem, codes};
use handfast_wire::{BranchState, State, Transaction, WaitingFor};
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::subscriber::{Subscriber, is};

/// A key that nothing has woken is handed out again after this time.
const POSTPONED_MS: u64 = 60_000;
/// A key that has not come back after this time has lost its event.
const FORGOTTEN_AFTER: Duration = Duration::from_mins(10);
/// The pause between two looks at a run doubles from the first to the longest.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// With many keys the longest pause is this for each, which bounds the work of all looks.
const PAUSE_EACH: Duration = Duration::from_millis(10);

/// Why the next run of a key may not begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    Running,
    Stuck,
}

impl Obstacle {
    /// `None` if the run has ended, or only waits for a signal or a time, which may take months.
    pub fn of(run: &Transaction) -> Option<Self> {
        let works = |state| matches!(state, BranchState::Working | BranchState::InDoubt);
        let rests = !run.waiting.is_empty()
            && run.waiting.iter().all(|wait| wait.what != WaitingFor::Reply)
            && !run.branches.iter().any(|it| it.waiting.is_none() && works(it.state));
        match run.state {
            State::Committed | State::Aborted => None,
            // It has finished, even if it is mixed.
            _ if run.erased => None,
            _ if run.stuck => Some(Self::Stuck),
            _ => (!rests).then_some(Self::Running),
        }
    }
}

/// The run for which a message waits.
#[derive(Clone, Debug)]
pub(super) struct OpenRun {
    pub gid: String,
    pub obstacle: Obstacle,
    /// The number of its try, if it was begun for this message. Its abort is then an attempt.
    pub own_try: Option<usize>,
}

impl fmt::Display for OpenRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match self.obstacle {
            Obstacle::Running => "has not ended",
            Obstacle::Stuck => "is paused or stuck: repair or abort it",
        };
        write!(f, "the key waits for the run {}, which {state}", self.gid)
    }
}

struct Wait {
    position: u64,
    run: OpenRun,
    since: Instant,
    looked: Instant,
}

/// The postponed keys of a subscription. Its group bounds their number.
#[derive(Default)]
pub(super) struct Waits {
    by_key: Mutex<BTreeMap<String, Wait>>,
    added: Notify,
}

impl Waits {
    /// Ends the wait of a key that the worker has again. Returns the run for which it waited.
    pub fn end(&self, key: &str, position: u64) -> Option<OpenRun> {
        let wait = self.by_key.lock().remove(key)?;
        (wait.position == position).then_some(wait.run)
    }

    /// The keys whose runs are to be looked at now; `None` if no key waits.
    fn take_due(&self) -> Option<Vec<(String, OpenRun)>> {
        let (mut by_key, now) = (self.by_key.lock(), Instant::now());
        by_key.retain(|_, wait| now < wait.since + FORGOTTEN_AFTER);
        let longest = PAUSE_MAX.max(PAUSE_EACH * u32::try_from(by_key.len()).unwrap_or(u32::MAX));
        let mut due = Vec::new();
        for (key, wait) in by_key.iter_mut() {
            if now >= wait.looked + longest.min(wait.looked - wait.since) {
                wait.looked = now;
                due.push((key.clone(), wait.run.clone()));
            }
        }
        (!by_key.is_empty()).then_some(due)
    }
}

impl Subscriber {
    /// Gives the events of a key back to the group, until the run of the first one changes.
    pub(super) async fn postpone(
        &self,
        lease: &str,
        (key, position): (String, u64),
        run: OpenRun,
    ) -> Result<(), Problem> {
        let (reasons, now) = ([(key.clone(), run.to_string())], Instant::now());
        self.waits.by_key.lock().insert(key, Wait { position, run, since: now, looked: now });
        self.waits.added.notify_one();
        self.groups.postpone(self.name(), lease, reasons, POSTPONED_MS).await
    }

    /// Wakes the keys whose runs have changed, until it is dropped.
    pub(super) async fn watch_waits(&self) -> Infallible {
        loop {
            sleep(PAUSE_FIRST).await;
            let Some(due) = self.waits.take_due() else {
                self.waits.added.notified().await;
                continue;
            };
            for (key, OpenRun { gid, obstacle, .. }) in due {
                let has_changed = match self.transactions.unscoped().show(&gid, false).await {
                    Ok(run) => Obstacle::of(&run) != Some(obstacle),
                    Err(problem) => is(&problem, &codes::NO_SUCH_TRANSACTION),
                };
                if has_changed {
                    // After a failure, the next look wakes it.
                    _ = self.groups.wake(self.name(), &key).await;
                }
            }
        }
    }
}
