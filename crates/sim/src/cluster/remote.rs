//! The production partition over a log that is far away.
//!
//! A real partition blocks in its log. Here the log only notes what it was asked, and the owner
//! holds back the rest of the turn until the store has answered.

use std::{mem, ops::Range, sync::Arc};

use handfast_core::machine::Machine;
use handfast_log::{Batch, Entry, Log, LogError, Position};
use handfast_runtime::{Addressed, Effects, Partition, Staged};

use super::rows::{Part, Rows, Tables};

/// A log that reads from the answer to one statement, and collects the next one.
pub struct Remote {
    part: Part,
    epoch: u32,
    position: Position,
    selected: Option<Tables>,
    batch: Option<Batch>,
    confirms: bool,
}

impl Remote {
    fn rows(&self) -> Result<&Rows, LogError> {
        let unread = || LogError::Unavailable { location: String::new(), cause: String::new() };
        Ok(self.selected.as_ref().ok_or_else(unread)?.rows(self.part))
    }
}

impl Log for Remote {
    fn epoch(&self) -> u32 {
        self.epoch
    }

    fn append(&mut self, batch: &Batch, _: u64) -> Result<Range<Position>, LogError> {
        let first = self.position + 1;
        self.position += batch.changes().iter().map(|one| one.records.len() as u64).sum::<u64>();
        self.batch = Some(batch.clone());
        Ok(first..self.position + 1)
    }

    fn page(
        &mut self,
        stream: &str,
        after: Option<&Entry>,
        limit: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let entries = self.rows()?.streams.get(stream).into_iter().flat_map(|one| &one.entries);
        let later = entries.filter(|entry| after.is_none_or(|last| entry.version > last.version));
        Ok(later.take(limit).cloned().collect())
    }

    fn tail(&mut self, _: Position, _: usize) -> Result<Vec<(Arc<str>, Entry)>, LogError> {
        unreachable!("a partition reads only streams")
    }

    fn open_streams(&mut self) -> Result<Vec<Arc<str>>, LogError> {
        let open = self.rows()?.streams.iter().filter(|(_, stream)| stream.is_open);
        Ok(open.map(|(name, _)| Arc::clone(name)).collect())
    }

    fn last_position(&self) -> Position {
        self.position
    }

    fn prune(&mut self, _: Position, _: usize) -> Result<usize, LogError> {
        unreachable!("a partition does not prune")
    }

    fn check(&mut self) -> Result<(), LogError> {
        Ok(())
    }

    fn confirm(&mut self) -> Result<(), LogError> {
        self.confirms = true;
        Ok(())
    }

    fn close(self) -> Result<(), LogError> {
        Ok(())
    }
}

/// What a turn needs from the store before it goes on.
pub enum Need {
    Read,
    Append(Batch),
    Confirm,
    Nothing,
}

/// The thread of a partition.
pub struct Turns<M: Machine> {
    pub partition: Partition<M, Remote>,
    inbox: Vec<(Arc<str>, M::Input)>,
    /// The turn that loaded the open machines, until it is committed.
    first: Option<Staged<M>>,
    /// The effects of the turn that waits for the store.
    pub held: Effects<M>,
    is_waiting: bool,
}

impl<M: Machine> Turns<M> {
    pub fn open(part: Part, tables: &Tables) -> Self {
        let (epoch, position) = (tables.epoch().number, tables.rows(part).position);
        let selected = Some(tables.clone());
        let log = Remote { part, epoch, position, selected, batch: None, confirms: false };
        let (mut partition, first) = Partition::open(log).expect("the model damages no record");
        partition.log().selected = None;
        let (inbox, held) = (Vec::new(), Vec::new());
        Self { partition, inbox, first: Some(first), held, is_waiting: false }
    }

    pub fn push(&mut self, stream: Arc<str>, input: M::Input) {
        self.inbox.push((stream, input));
    }

    /// Begins a turn, if there is a reason and none is under way.
    pub fn begin(&mut self, flushes: bool) -> Option<Need> {
        if self.is_waiting {
            return None;
        }
        let need = match self.first.take() {
            Some(first) => self.commit(first),
            None if !self.inbox.is_empty() => self.stage(),
            None if flushes && self.partition.has_notes() => {
                self.partition.flush(0).expect("the log takes every batch");
                self.need()
            }
            None => return None,
        };
        self.is_waiting = true;
        Some(need)
    }

    /// Goes on with a turn whose read is answered.
    pub fn read(&mut self, tables: Tables) -> Need {
        self.partition.log().selected = Some(tables);
        let need = self.stage();
        self.partition.log().selected = None;
        need
    }

    /// Ends the turn, and returns its effects.
    pub fn end(&mut self) -> Effects<M> {
        self.is_waiting = false;
        self.partition.retire();
        mem::take(&mut self.held)
    }

    fn stage(&mut self) -> Need {
        let inputs = self.inbox.iter().cloned();
        let inputs = inputs.map(|(stream, input)| Addressed { stream, input, fresh: false });
        // After a failed read, no input is taken and the partition is as it was.
        let staged = match self.partition.stage(inputs) {
            Ok(staged) => staged,
            Err(misfit @ LogError::DamagedStream { .. }) => panic!("{misfit}"),
            Err(_) => return Need::Read,
        };
        self.inbox.clear();
        self.commit(staged)
    }

    fn commit(&mut self, staged: Staged<M>) -> Need {
        self.held = self.partition.commit(staged, 0).expect("the log takes every batch");
        self.need()
    }

    fn need(&mut self) -> Need {
        let log = self.partition.log();
        match (log.batch.take(), mem::take(&mut log.confirms)) {
            (Some(batch), _) => Need::Append(batch),
            (None, true) => Need::Confirm,
            (None, false) => Need::Nothing,
        }
    }
}
