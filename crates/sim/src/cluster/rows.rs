//! The tables of the store, and what each statement does to them.

use std::{collections::VecDeque, rc::Rc, sync::Arc};

use handfast_log::{Batch, Entry};

use super::Mistake;
use crate::sorted::SortedMap;

/// Batches of a partition that are not pruned.
const BATCHES_KEPT: usize = 12;

/// An epoch or a batch. After a loss, another one may have the same number, but not the same id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Numbered {
    pub number: u32,
    pub id: u64,
}

/// What a resource keeps of the newest owner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    pub epoch: Numbered,
    /// The number of its last acknowledged batch of the lease. One epoch may last for months, so
    /// only this shows that a backup is old.
    pub progress: u32,
}

/// A partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Transactions,
    Locks,
    /// It has no records: its batches show that the owner lives.
    Lease,
}

/// All tables at one moment. Copies share what they have in common.
#[derive(Clone)]
pub struct Tables {
    /// Every take-over, by number.
    pub epochs: Rc<Vec<Numbered>>,
    /// For each epoch that has ended, the number of its last batch of the lease.
    ends: Rc<Vec<u32>>,
    pub owner: Option<usize>,
    pub is_released: bool,
    parts: [Rc<Rows>; 3],
}

/// The rows of a partition.
#[derive(Clone)]
pub struct Rows {
    batches: VecDeque<Numbered>,
    /// The highest stamp of a batch.
    pub stamp: u64,
    pub position: u64,
    pub streams: SortedMap<Arc<str>, Rc<Stream>>,
}

#[derive(Clone, Default)]
pub struct Stream {
    /// From the last snapshot on.
    pub entries: Vec<Entry>,
    pub is_open: bool,
    /// See [`handfast_core::machine::Summary::mark`].
    pub mark: Option<String>,
}

/// What a server must have for a statement of an owner.
#[derive(Clone, Copy)]
pub struct Fence {
    pub epoch: Numbered,
    pub part: Part,
    /// The owner's last acknowledged batch.
    pub last: Numbered,
}

#[derive(Clone)]
pub struct Append {
    pub fence: Fence,
    pub id: u64,
    pub batch: Batch,
    pub stamp: u64,
    /// Whether closed streams are pruned first.
    pub prunes: bool,
    pub releases: bool,
}

impl Append {
    pub fn numbered(&self) -> Numbered {
        Numbered { number: self.fence.last.number + 1, id: self.id }
    }
}

/// Why a statement did nothing.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The server has a later epoch.
    Deposed,
    /// It lacks the owner's epoch or last batch, or has another batch in the place of the next.
    Missing,
}

impl Rows {
    pub fn last(&self) -> Numbered {
        *self.batches.back().expect("the last batches are kept")
    }

    pub fn has(&self, batch: Numbered) -> bool {
        self.batches.contains(&batch)
    }

    fn insert(&mut self, append: &Append) {
        self.batches.push_back(append.numbered());
        if self.batches.len() > BATCHES_KEPT {
            self.batches.pop_front();
        }
        self.stamp = self.stamp.max(append.stamp);
        if append.prunes {
            self.streams.retain(|_, stream| stream.is_open);
        }
        for change in append.batch.changes() {
            let stream = Rc::make_mut(self.streams.get_or_default(Arc::clone(&change.stream)));
            for body in &change.records {
                self.position += 1;
                let version = stream.entries.last().map_or(1, |entry| entry.version + 1);
                let (position, body) = (self.position, body.clone());
                stream.entries.push(Entry { position, version, at_ms: 0, body });
            }
            if change.snapshot {
                stream.entries.drain(..stream.entries.len() - 1);
            }
            stream.is_open = change.open;
            stream.mark = change.summary.mark().map(str::to_owned);
        }
    }
}

impl Tables {
    pub fn new() -> Self {
        let batches = [Numbered::default()].into();
        let rows = Rc::new(Rows { batches, stamp: 0, position: 0, streams: SortedMap::new() });
        let parts = [Rc::clone(&rows), Rc::clone(&rows), rows];
        let (epochs, ends) = (Rc::new(vec![Numbered::default()]), Rc::default());
        Self { epochs, ends, owner: None, is_released: true, parts }
    }

    pub fn epoch(&self) -> Numbered {
        *self.epochs.last().expect("there is an epoch before the first owner")
    }

    pub fn rows(&self, part: Part) -> &Rows {
        &self.parts[part as usize]
    }

    /// Whether a claim is of an earlier epoch, and the store has all that the claim tells of.
    pub fn knows(&self, claim: Claim) -> bool {
        let end = self.ends.get(claim.epoch.number as usize);
        self.epochs.contains(&claim.epoch) && end.is_some_and(|end| claim.progress <= *end)
    }

    pub fn take_over(&mut self, node: usize, id: u64) {
        let (number, end) = (self.epoch().number + 1, self.rows(Part::Lease).last().number);
        Rc::make_mut(&mut self.ends).push(end);
        Rc::make_mut(&mut self.epochs).push(Numbered { number, id });
        (self.owner, self.is_released) = (Some(node), false);
    }

    /// The check of a read. It needs no check of the epoch: an answer waits for an append anyway.
    pub fn check_read(&self, fence: Fence) -> Result<(), Refusal> {
        match self.epochs.contains(&fence.epoch) && self.rows(fence.part).has(fence.last) {
            true => Ok(()),
            // A successor prunes batches.
            false => self.check_epoch(fence.epoch).and(Err(Refusal::Missing)),
        }
    }

    pub fn check_epoch(&self, epoch: Numbered) -> Result<(), Refusal> {
        match self.epochs.contains(&epoch) {
            true if self.epoch() == epoch => Ok(()),
            true => Err(Refusal::Deposed),
            false => Err(Refusal::Missing),
        }
    }

    /// Inserts a batch whose epoch is checked. Returns whether it was there already.
    pub fn append(&mut self, append: &Append, mistake: Option<Mistake>) -> Result<bool, Refusal> {
        let Fence { part, last, .. } = append.fence;
        let (rows, this) = (self.rows(part), append.numbered());
        let has = |batch: Numbered| match mistake {
            Some(Mistake::NoIds) => rows.batches.iter().any(|one| one.number == batch.number),
            _ => rows.has(batch),
        };
        if !has(last) && mistake != Some(Mistake::NoPrevious) {
            return Err(Refusal::Missing);
        }
        if has(this) {
            return Ok(true);
        }
        if rows.last().number >= this.number {
            return Err(Refusal::Missing);
        }
        Rc::make_mut(&mut self.parts[part as usize]).insert(append);
        self.is_released |= append.releases;
        Ok(false)
    }
}
