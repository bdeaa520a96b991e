//! The smallest machine that has everything a partition must care about.

use std::{ops::Range, sync::Arc};

use handfast_core::machine::{Machine, Misfit, Output, Summary};
use handfast_log::{Batch, Entry, Log, LogError, Memory, Position};
use handfast_runtime::{Addressed, Effects, Partition};
use serde::{Deserialize, Serialize};

/// Adds numbers. Open while its sum is odd; idle while nobody waits; sleeps at any time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counter;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// Adds durably, then tells the sum.
    Add(i64),
    /// Adds when convenient, and tells the sum at once.
    Note(i64),
    /// Tells the sum.
    Ask,
    /// Someone waits, or no longer: for a machine that is not idle.
    Wait(bool),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind")]
pub enum Record {
    Added { by: i64 },
    Counted { sum: i64, additions: u64 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Tell(i64),
    Restarted(i64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Saved {
    pub sum: i64,
    pub additions: u64,
}

impl Machine for Counter {
    type Saved = Saved;
    type Live = bool;
    type Evicted = bool;
    type Input = Input;
    type Timer = Input;
    type Record = Record;
    type Effect = Effect;

    fn step(saved: &Saved, live: &mut bool, input: Input, out: &mut Output<Self>) {
        match input {
            Input::Add(by) => {
                out.force(Record::Added { by });
                out.effect(Effect::Tell(saved.sum.saturating_add(by)));
            }
            Input::Note(by) => {
                out.note(Record::Added { by });
                out.effect(Effect::Tell(saved.sum + by));
            }
            Input::Ask => out.effect(Effect::Tell(saved.sum)),
            Input::Wait(waits) => *live = waits,
        }
    }

    fn check(saved: &Saved, record: &Record) -> Result<(), Misfit> {
        match record {
            Record::Added { by } if saved.sum.checked_add(*by).is_none() => Err(Misfit("overflow")),
            _ => Ok(()),
        }
    }

    fn apply(saved: &mut Saved, record: &Record) {
        match *record {
            Record::Added { by } => {
                saved.sum += by;
                saved.additions += 1;
            }
            Record::Counted { sum, additions } => *saved = Saved { sum, additions },
        }
    }

    fn restart(saved: &Saved, _: &mut bool, out: &mut Output<Self>) {
        out.effect(Effect::Restarted(saved.sum));
    }

    fn is_open(saved: &Saved) -> bool {
        saved.sum % 2 != 0
    }

    fn is_idle(live: &bool) -> bool {
        !*live
    }

    fn evict(_: &Saved, live: &bool) -> Option<bool> {
        Some(*live)
    }

    fn restore(_: &Saved, evicted: bool) -> bool {
        evicted
    }

    fn summary(saved: &Saved) -> Summary {
        let state = if Self::is_open(saved) { "odd" } else { "even" };
        Summary { state, label: format!("sum-{} all", saved.sum) }
    }

    fn snapshot(saved: &Saved) -> Option<Record> {
        Some(Record::Counted { sum: saved.sum, additions: saved.additions })
    }
}

pub fn to(stream: &str, input: Input) -> Addressed<Counter> {
    Addressed { stream: stream.into(), input, fresh: false }
}

/// One turn, with the effects it released.
pub fn turn<L: Log>(
    partition: &mut Partition<Counter, L>,
    inputs: impl IntoIterator<Item = Addressed<Counter>>,
) -> Result<Effects<Counter>, LogError> {
    let staged = partition.stage(inputs)?;
    let effects = partition.commit(staged, 1_000)?;
    partition.retire();
    Ok(effects)
}

/// Opens a partition and commits what recovery asks for.
pub fn open<L: Log>(log: L) -> (Partition<Counter, L>, Effects<Counter>) {
    let (mut partition, staged) = Partition::open(log).unwrap();
    let effects = partition.commit(staged, 1_000).unwrap();
    partition.retire();
    (partition, effects)
}

pub fn sum<L: Log>(partition: &mut Partition<Counter, L>, stream: &str) -> Option<i64> {
    partition.look(stream).unwrap().map(|(saved, _)| saved.sum)
}

/// A log in memory that does wrong in one way.
#[derive(Default)]
pub struct Faulty {
    pub inner: Memory,
    /// Appends so many batches, then fails.
    pub fails_after: Option<usize>,
    /// The failing append arrives all the same.
    pub fails_late: bool,
    /// Says yes to every append and keeps none: the known-wrong engine.
    pub forgets: bool,
    /// Reading this stream fails.
    pub unreadable: Option<&'static str>,
    pub appends: usize,
}

impl Log for Faulty {
    fn epoch(&self) -> u32 {
        self.inner.epoch()
    }

    fn append(&mut self, batch: &Batch, now_ms: u64) -> Result<Range<Position>, LogError> {
        self.appends += 1;
        if self.fails_after.is_some_and(|after| self.appends > after) {
            if self.fails_late {
                self.inner.append(batch, now_ms)?;
            }
            return Err(LogError::Full { file: "test".into() });
        }
        if self.forgets { Ok(0..0) } else { self.inner.append(batch, now_ms) }
    }

    fn page(
        &mut self,
        stream: &str,
        after: Option<&Entry>,
        limit: usize,
    ) -> Result<Vec<Entry>, LogError> {
        match self.unreadable {
            Some(bad) if bad == stream => Err(LogError::Io {
                doing: "read",
                file: "test".into(),
                cause: "the disk does not answer".into(),
            }),
            _ => self.inner.page(stream, after, limit),
        }
    }

    fn tail(&mut self, after: Position, limit: usize) -> Result<Vec<(Arc<str>, Entry)>, LogError> {
        self.inner.tail(after, limit)
    }

    fn open_streams(&mut self) -> Result<Vec<Arc<str>>, LogError> {
        self.inner.open_streams()
    }

    fn last_position(&self) -> Position {
        self.inner.last_position()
    }

    fn prune(&mut self, last: u64, limit: usize) -> Result<usize, LogError> {
        self.inner.prune(last, limit)
    }

    fn check(&mut self) -> Result<(), LogError> {
        Ok(())
    }

    fn close(self) -> Result<(), LogError> {
        Ok(())
    }
}
