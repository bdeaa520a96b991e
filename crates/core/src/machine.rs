//! Defines a machine, and the write-ahead contract.
//!
//! A machine is one transaction, one shard or one lock. Its state has two halves:
//!
//! * **saved**: the state that the log holds. It changes only by [`Machine::apply`], so replaying
//!   the records of a stream *is* recovery, and there is no second way.
//! * **live**: the state that a crash loses, such as votes before the decision, and waiting
//!   callers. After a crash it is `Live::default()`.
//!
//! [`Machine::step`] reads the saved state and may change the live state. It requests everything
//! else through [`Output`]: records to write, and effects to carry out. It borrows `saved` as
//! shared, so a change of the saved state without a record does not compile.
//!
//! # The write-ahead contract
//!
//! Effects must not leave before the forced records of the same turn are durable. The fields of
//! [`Output`] are private, and a driver gets the effects only by consuming it with
//! [`Output::into_parts`]. The partition of `handfast-runtime` is the only production code that
//! does so.
//!
//! A record is *forced* if an effect depends on it. It is *lazy* if losing it in a crash costs work
//! but never correctness; then it may wait for a later sync.
//!
//! # The rules of driving
//!
//! * `step` is total: every input is legal in every state. A late, duplicate or unknown input
//!   changes nothing.
//! * A step sees `saved` as it was before its own records.
//! * A record must pass [`Machine::check`] before it is applied. If a new one does not, no record
//!   of its step is written, and no effect of that step leaves.
//! * Every effect may be lost in a crash: [`Machine::restart`] requests the important ones again.
//!   Every effect may be carried out twice: participants must tolerate that.
//! * The same saved state, live state and input always give the same output.

use alloc::vec::Vec;
use core::fmt::Debug;

use serde::{Serialize, de::DeserializeOwned};

/// A deterministic state machine over the log. See the module for the rules.
///
/// Its types are `Send`, because each partition runs on its own thread.
pub trait Machine: Send + 'static {
    /// State that survives a crash.
    type Saved: Clone + Debug + Default + Eq + Send;
    /// State that a crash loses.
    type Live: Clone + Debug + Default + Eq + Send;
    /// The part of the live state that is kept while the machine is evicted.
    type Evicted: Clone + Debug + Eq + Send;
    /// An event for the machine.
    type Input: Clone + Debug + Eq + Send;
    /// A timer that the machine arms. It becomes an input when it fires. It is a type of its own
    /// because an input may be a hundred times as large, and every open machine may have a timer.
    type Timer: Into<Self::Input> + Send;
    /// A promise that the machine writes to the log. It is never taken back.
    type Record: Clone + Debug + Eq + Serialize + DeserializeOwned + Send;
    /// A request to the outside, such as a message to send.
    type Effect: Clone + Debug + Eq + Send;

    /// A stream gets a new snapshot after at least this many records. The default is for large
    /// states.
    const SNAPSHOT_RECORDS_MIN: u64 = 10_000;

    /// Handles one input.
    fn step(saved: &Self::Saved, live: &mut Self::Live, input: Self::Input, out: &mut Output<Self>);

    /// Checks that a record fits the state to which it is about to be applied. It runs for every
    /// record, also at replay, so it must be cheap and accept whatever any release has written.
    ///
    /// # Errors
    /// Correct code never writes this record in this state.
    fn check(_saved: &Self::Saved, _record: &Self::Record) -> Result<(), Misfit> {
        Ok(())
    }

    /// Applies a record to the saved state: right after the step that made it, and at replay. No
    /// other code changes saved state.
    fn apply(saved: &mut Self::Saved, record: &Self::Record);

    /// Called once after replay, before any input. Arms timers and sends decisions again.
    fn restart(saved: &Self::Saved, live: &mut Self::Live, out: &mut Output<Self>);

    /// True while work is left. Such a machine is loaded at start-up.
    fn is_open(saved: &Self::Saved) -> bool;

    /// True if the log must never forget the machine, though no work is left. Such a machine is not
    /// loaded at start-up, only when it is needed.
    fn is_kept(_: &Self::Saved) -> bool {
        false
    }

    /// True if a crash would lose nothing. Such a machine may be dropped from memory.
    fn is_idle(live: &Self::Live) -> bool;

    /// The state to keep if the machine is evicted from memory with work left. Only a machine that
    /// waits for nothing but a timer can be evicted; `None` if it must stay. Never called while
    /// records of the machine are missing in the log.
    fn evict(saved: &Self::Saved, live: &Self::Live) -> Option<Self::Evicted>;

    /// Restores the live state of an evicted machine exactly. `saved` comes from the log. This is
    /// no restart: no effect is requested again.
    fn restore(saved: &Self::Saved, evicted: Self::Evicted) -> Self::Live;

    /// The state's name and a label to filter lists by, for the log's read side.
    fn summary(saved: &Self::Saved) -> Summary;

    /// An id from outside by which the machine is searched, without spaces. Several machines may
    /// have the same. The log keeps it in the label, after [`Summary::ALIAS`].
    fn alias(_saved: &Self::Saved) -> Option<&str> {
        None
    }

    /// Its places in ordered queues, for a log that keeps those. `None` if it never had one.
    fn queued(_saved: &Self::Saved) -> Option<Vec<Queued>> {
        None
    }

    /// Whether this record of a step rebuilds the machine from nothing. If it is the stream's last
    /// one in its turn, the log drops the earlier ones.
    fn is_snapshot(_record: &Self::Record) -> bool {
        false
    }

    /// One record that rebuilds `saved` from nothing, for machines with long streams.
    fn snapshot(saved: &Self::Saved) -> Option<Self::Record>;
}

/// Why a record does not fit a state. It never quotes the record, which may hold secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Misfit(pub &'static str);

/// One rule of a [`Machine::check`].
pub(crate) fn require(holds: bool, otherwise: &'static str) -> Result<(), Misfit> {
    if holds { Ok(()) } else { Err(Misfit(otherwise)) }
}

/// A machine's place in an ordered queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queued {
    /// Tells the places of one machine apart.
    pub branch: u8,
    /// The name of the queue. It is never empty.
    pub key: alloc::string::String,
}

/// Shown in lists, which do not replay the machine's stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The state's name, such as `committing`; the empty string if the machine has none.
    pub state: &'static str,
    /// Words to filter by, separated by single spaces; for a transaction its resources.
    pub label: alloc::string::String,
}

impl Summary {
    /// The beginning of the label's word for a [`Machine::alias`].
    pub const ALIAS: &str = "!=";

    /// The label's first word if it starts with `!`. It must never change, because the machine can
    /// be looked up by it, as by its name.
    pub fn mark(&self) -> Option<&str> {
        self.label.split(' ').next().filter(|word| word.starts_with('!'))
    }
}

/// The records and effects of one or more steps, not yet released.
#[derive(Debug)]
pub struct Output<M: Machine + ?Sized> {
    records: Vec<M::Record>,
    effects: Vec<M::Effect>,
    forced: bool,
}

impl<M: Machine + ?Sized> Output<M> {
    /// An output without records and effects.
    pub fn new() -> Self {
        Self { records: Vec::new(), effects: Vec::new(), forced: false }
    }

    /// Adds a forced record: no effect of this turn leaves before it is durable.
    pub fn force(&mut self, record: M::Record) {
        self.records.push(record);
        self.forced = true;
    }

    /// Adds a lazy record: it becomes durable with a later sync. A crash before that may lose it.
    pub fn note(&mut self, record: M::Record) {
        self.records.push(record);
    }

    /// As [`Output::note`], ahead of the record that is at this place now.
    pub(crate) fn note_at(&mut self, at: usize, record: M::Record) {
        self.records.insert(at, record);
    }

    /// Requests an effect, which leaves once all forced records are durable.
    pub fn effect(&mut self, effect: M::Effect) {
        self.effects.push(effect);
    }

    /// The records so far.
    pub(crate) fn records(&self) -> &[M::Record] {
        &self.records
    }

    /// Returns the records, the effects, and whether the records must be durable before the effects
    /// leave. The caller takes on the write-ahead contract.
    pub fn into_parts(self) -> (Vec<M::Record>, Vec<M::Effect>, bool) {
        (self.records, self.effects, self.forced)
    }
}

impl<M: Machine + ?Sized> Default for Output<M> {
    fn default() -> Self {
        Self::new()
    }
}
