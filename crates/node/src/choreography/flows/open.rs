//! What is in memory of a flow: its definition, its position, and an index of its open runs.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use handfast_flow::{Action, Rules, Standing};
use handfast_wire::FlowState;
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::definitions::Stored;

/// Most actions of a flow that are under way.
const ACTIONS_MAX: usize = 64;
/// Not every storage takes control characters in the name of a stream.
const ENCODED: &AsciiSet = &CONTROLS.add(b'%');

/// A flow that the node follows.
pub(super) struct Followed {
    pub name: String,
    /// The stream of its position: `NAME@ID`. Those of its runs are `NAME@ID/CORRELATIONID`.
    pub key: Arc<str>,
    pub state: Mutex<State>,
    pub actions: Semaphore,
    pub ended: CancellationToken,
}

pub(super) struct State {
    pub stored: Stored,
    pub rules: Rules,
    /// The runs have all events up to this position.
    pub read_to: u64,
    /// Why the follower does not go on.
    pub trouble: Option<String>,
    pub running: u64,
    pub overdue: BTreeSet<Arc<str>>,
    pub looping: BTreeSet<Arc<str>>,
    /// The next deadline of each run.
    pub due: BTreeSet<(u64, Arc<str>)>,
    /// The runs whose action has failed, and why.
    pub failing: BTreeMap<Arc<str>, String>,
    /// The actions of runs that were no longer overdue when these could begin.
    pub postponed: BTreeMap<Arc<str>, Box<Action>>,
    /// The actions that wait for an operator, because they may have run before a loss.
    pub held: BTreeMap<Arc<str>, Box<Action>>,
    /// The runs whose held action an operator has retried, until that is done.
    pub released: BTreeSet<Arc<str>>,
}

impl Followed {
    pub fn new(stored: Stored, repeats_max: u32, ended: CancellationToken) -> Self {
        let name = stored.definition.flow.clone();
        Self {
            key: format!("{name}@{}", stored.id).into(),
            name,
            state: Mutex::new(State {
                rules: Rules::new(stored.definition.clone(), repeats_max),
                read_to: stored.after,
                stored,
                trouble: None,
                running: 0,
                overdue: BTreeSet::new(),
                looping: BTreeSet::new(),
                due: BTreeSet::new(),
                failing: BTreeMap::new(),
                postponed: BTreeMap::new(),
                held: BTreeMap::new(),
                released: BTreeSet::new(),
            }),
            actions: Semaphore::new(ACTIONS_MAX),
            ended,
        }
    }

    /// The stream of a run.
    pub fn stream(&self, correlationid: &str) -> Arc<str> {
        format!("{}/{}", self.key, utf8_percent_encode(correlationid, ENCODED)).into()
    }
}

/// The name of the flow that a stream is of, and its key.
pub(super) fn flow_of(stream: &str) -> (&str, &str) {
    let key = stream.split_once('/').map_or(stream, |(key, _)| key);
    (key.split_once('@').map_or(key, |(name, _)| name), key)
}

pub(super) fn correlationid(stream: &str) -> String {
    let encoded = stream.split_once('/').map_or("", |(_, encoded)| encoded);
    percent_decode_str(encoded).decode_utf8_lossy().into()
}

impl State {
    pub fn change(&mut self, run: &Arc<str>, from: Standing, to: Standing) {
        match from.state {
            Some(FlowState::Running) => self.running = self.running.saturating_sub(1),
            Some(FlowState::Overdue) => drop(self.overdue.remove(run)),
            Some(FlowState::Looping) => drop(self.looping.remove(run)),
            _ => {}
        }
        match to.state {
            Some(FlowState::Running) => self.running += 1,
            Some(FlowState::Overdue) => drop(self.overdue.insert(Arc::clone(run))),
            Some(FlowState::Looping) => drop(self.looping.insert(Arc::clone(run))),
            _ => {}
        }
        if let Some(at_ms) = from.due_at_ms {
            self.due.remove(&(at_ms, Arc::clone(run)));
        }
        self.due.extend(to.due_at_ms.map(|at_ms| (at_ms, Arc::clone(run))));
    }

    pub fn next_due_ms(&self) -> Option<u64> {
        self.due.first().map(|(at_ms, _)| *at_ms)
    }

    /// Takes at most so many runs whose deadline is at or before a time.
    pub fn take_due(&mut self, at_ms: u64, most: usize) -> Vec<Arc<str>> {
        let next = || {
            self.next_due_ms().filter(|due_ms| *due_ms <= at_ms)?;
            self.due.pop_first().map(|(_, run)| run)
        };
        std::iter::from_fn(next).take(most).collect()
    }
}
