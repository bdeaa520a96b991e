//! Batches as bytes, as the journal holds them.
//!
//! A batch is cut into pieces of at most [`PIECE`] bytes, and each piece is a frame. The first byte
//! of a piece says whether it is the first one, and whether it is the last one. A batch without its
//! last piece was never acknowledged; the next first piece replaces it.
//!
//! Numbers have variable length, and a text has its length before it:
//!
//! ```text
//! first position │ prunings │ time in ms │ number of changes │ changes
//! change:  flags │ stream │ state │ label │ mark or nothing │ number of records │ records
//! ```

use crate::{
    journal::Group,
    log::{Batch, Change, Position},
    varint::{self, read_text, write_text},
};

/// Most bytes of a piece.
const PIECE: usize = 1 << 20;

const FIRST: u8 = 1;
const LAST: u8 = 2;

const OPEN: u64 = 1;
const KEPT: u64 = 2;
const SNAPSHOT: u64 = 4;

/// What a batch says beside its changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    /// The position of its first record.
    pub first: Position,
    /// How often streams were pruned before it. An older copy of the database may still have such a
    /// stream, and the batch may begin a new one of the same name.
    pub prunings: u64,
    /// When it was appended.
    pub at_ms: u64,
}

/// Writes a batch into `bytes`.
pub(super) fn write(head: Head, batch: &Batch, bytes: &mut Vec<u8>) {
    let changes = batch.changes();
    for number in [head.first, head.prunings, head.at_ms, changes.len() as u64] {
        varint::write(number, bytes);
    }
    changes.iter().for_each(|change| write_change(change, bytes));
}

/// Writes a change into `bytes`.
pub(super) fn write_change(change: &Change, bytes: &mut Vec<u8>) {
    let flag = |is_set, flag| if is_set { flag } else { 0 };
    let flags = flag(change.open, OPEN) | flag(change.kept, KEPT);
    varint::write(flags | flag(change.snapshot, SNAPSHOT), bytes);
    let marked = Some(&change.summary).filter(|summary| summary.label.starts_with('!'));
    let mark = marked.and_then(|summary| summary.mark()).unwrap_or_default();
    for text in [&*change.stream, change.summary.state, &change.summary.label, mark] {
        write_text(text, bytes);
    }
    varint::write(change.records.len() as u64, bytes);
    change.records.iter().for_each(|body| write_text(body, bytes));
}

/// Visits the pieces of a batch, each as a group of one frame. `group` is the room for them.
pub(super) fn for_each_piece<E>(
    bytes: &[u8],
    group: &mut Group,
    mut visit: impl FnMut(&Group) -> Result<(), E>,
) -> Result<(), E> {
    let last = bytes.len().div_ceil(PIECE) - 1;
    bytes.chunks(PIECE).enumerate().try_for_each(|(index, piece)| {
        let first = if index == 0 { FIRST } else { 0 };
        group.clear();
        group.add(|payload| {
            payload.push(if index == last { first | LAST } else { first });
            payload.extend(piece);
        });
        visit(group)
    })
}

/// Puts pieces together.
#[derive(Debug, Default)]
pub(super) struct Pieces(Vec<u8>);

impl Pieces {
    /// Adds a frame's payload. Returns the batch if this was its last piece.
    pub fn add<'a>(&'a mut self, payload: &'a [u8]) -> Option<&'a [u8]> {
        let (flags, piece) = payload.split_first()?;
        if *flags == FIRST | LAST {
            return Some(piece);
        }
        if flags & FIRST != 0 {
            self.0.clear();
        }
        self.0.extend(piece);
        (flags & LAST != 0).then_some(&*self.0)
    }
}

/// A batch as it was written.
#[derive(Debug)]
pub(super) struct Written<'a> {
    pub head: Head,
    pub changes: Vec<Changed<'a>>,
}

/// A change, as in [`Change`].
#[derive(Debug)]
pub(super) struct Changed<'a> {
    pub stream: &'a str,
    pub open: bool,
    pub kept: bool,
    pub snapshot: bool,
    pub state: &'a str,
    pub label: &'a str,
    pub mark: Option<&'a str>,
    pub records: Vec<&'a str>,
}

impl<'a> Written<'a> {
    /// Reads a batch; `None` if the bytes are none.
    pub fn read(bytes: &'a [u8]) -> Option<Self> {
        let bytes = &mut &*bytes;
        let mut number = || varint::read(bytes);
        let head = Head { first: number()?, prunings: number()?, at_ms: number()? };
        let count = number()?;
        let changes = (0..count).map(|_| Changed::read(bytes)).collect::<Option<_>>()?;
        bytes.is_empty().then_some(Self { head, changes })
    }

    /// Whether it is the next one after `position`, in a log that was pruned so often.
    pub fn follows(&self, position: Position, prunings: u64) -> bool {
        (self.head.first, self.head.prunings) == (position + 1, prunings)
    }

    /// The position of its last record.
    pub fn last(&self) -> Position {
        let records = self.changes.iter().map(|change| change.records.len() as u64);
        self.head.first + records.sum::<u64>() - 1
    }
}

impl<'a> Changed<'a> {
    /// Takes a change from the beginning of `bytes`; `None` if there is none.
    pub fn read(bytes: &mut &'a [u8]) -> Option<Self> {
        let flags = varint::read(bytes)?;
        let (stream, state, label) = (read_text(bytes)?, read_text(bytes)?, read_text(bytes)?);
        let mark = Some(read_text(bytes)?).filter(|mark| !mark.is_empty());
        let count = varint::read(bytes)?;
        let records = (0..count).map(|_| read_text(bytes)).collect::<Option<_>>()?;
        let (open, kept, snapshot) = (flags & OPEN != 0, flags & KEPT != 0, flags & SNAPSHOT != 0);
        Some(Self { stream, open, kept, snapshot, state, label, mark, records })
    }
}
