//! Puts a log *on hold* (in quarantine) after a restore or another data loss. In the lost time a
//! lock may have been granted, or a request may have run, and the node cannot tell which. So the
//! features check their `Hold`, and refuse work that could then be done twice. The hold ends when
//! an operator resumes the node, or when everything that was lost would have expired anyway.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use handfast_log::{LogError, NodeLog, Position};
use handfast_runtime::now_ms;
use handfast_storage::{Collection, LogName, Part, Storage};

use crate::problem::{Problem, codes};

/// Whether requests to one log are refused because it has lost records.
pub struct Hold {
    name: &'static str,
    /// The position after the log's last loss, which is the time of that loss in microseconds. A
    /// log that has lost only its watermark has a low one, which counts as long ago.
    loss: Position,
    lasts: Duration,
    is_on: AtomicBool,
}

/// By the names of the logs: the last loss after which an operator let the node resume.
type Resumed = BTreeMap<String, Position>;

impl Hold {
    /// Reads the hold of a log. The lost records would have expired after `lasts`.
    pub fn of(
        storage: &dyn Storage,
        name: LogName,
        log: &dyn NodeLog,
        lasts: Duration,
    ) -> Result<Self, LogError> {
        let name = Part::Log(name).name();
        let loss = log.accepted_loss().map_or(0, |accepted| accepted.position);
        let is_on = loss > 0 && resumed(storage)?.get(name) != Some(&loss);
        Ok(Self { name, loss, lasts, is_on: AtomicBool::new(is_on) })
    }

    /// For a feature that runs without a node. Nobody could end its hold, so it only warns.
    pub fn without_operator(self) -> Self {
        if self.is_on() {
            tracing::warn!(
                part = self.name,
                "this log was restored or has lost its end: grants and requests from the lost \
                 period may be granted or run again"
            );
        }
        self.end();
        self
    }

    /// The name of the log to which the hold applies.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// When the loss was accepted; `None` if there is none, or the lost records would have expired
    /// by now.
    pub fn lost_at_ms(&self) -> Option<u64> {
        let at_ms = self.loss / 1_000;
        let age = Duration::from_millis(now_ms().saturating_sub(at_ms));
        (self.loss > 0 && age < self.lasts).then_some(at_ms)
    }

    /// When the last loss was accepted, however long ago that is.
    pub fn accepted_at_ms(&self) -> Option<u64> {
        (self.loss > 0).then_some(self.loss / 1_000)
    }

    /// Whether requests are refused now.
    pub fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed) && self.lost_at_ms().is_some()
    }

    /// Ends the hold for this run of the node.
    pub fn end(&self) {
        self.is_on.store(false, Ordering::Relaxed);
    }

    /// Ends these holds for good. Blocks. After a loss of power just afterwards, they may be on
    /// again.
    pub fn end_all(storage: &dyn Storage, holds: &[&Self]) -> Result<(), LogError> {
        let resumed: Resumed = holds.iter().map(|hold| (hold.name.into(), hold.loss)).collect();
        let bytes = serde_json::to_vec(&resumed).expect("its keys are texts");
        storage.documents(Collection::State).put(Collection::RESUMED, &bytes)?;
        holds.iter().for_each(|hold| hold.end());
        Ok(())
    }
}

/// The refusal of a request that may repeat, or contradict, what happened in the lost time.
pub fn refusal(doubt: &str) -> Problem {
    Problem::new(&codes::ON_HOLD, format!("the node has lost some of its data, so {doubt}"))
}

/// Reads which losses an operator has resumed after. A damaged document counts as none.
fn resumed(storage: &dyn Storage) -> Result<Resumed, LogError> {
    let document = storage.documents(Collection::State).get(Collection::RESUMED)?;
    Ok(document.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default())
}
