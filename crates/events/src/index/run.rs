//! A run: a file with terms in order, each with its list. It is written once and never changed.
//!
//! It consists of [parts](part), and ends with an empty one. Of a large run only the first term of
//! each part is in memory, so memory hardly depends on the size of the store.

mod part;
#[cfg(test)]
mod tests;
mod writer;

use std::{
    fs::File,
    ops::Range,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use handfast_log::LogError;

use super::{
    Entry, Listing,
    block::{Groups, List},
};
use crate::fault::fault;
use part::Part;
pub use writer::RunWriter;

/// The largest run whose directories and filters, about 7 % of it, stay in memory. Such runs are
/// the most and the newest, so most lookups end in them. Merging bounds their number.
const KEPT_BYTES_MAX: u64 = 8 << 20;

/// A run, open for reading.
#[derive(Debug)]
pub struct Run {
    source: Source,
    parts: Vec<Part>,
    /// About how many terms it has, which says how much work merging it is.
    pub terms: u64,
}

/// The file of a run.
#[derive(Debug)]
struct Source {
    path: PathBuf,
    file: File,
}

impl Source {
    fn fill(&self, at: u64, bytes: &mut [u8]) -> Result<(), LogError> {
        self.file.read_exact_at(bytes, at).map_err(fault("read", &self.path))
    }

    fn read(&self, at: u64, length: usize) -> Result<Vec<u8>, LogError> {
        let mut bytes = vec![0; length];
        self.fill(at, &mut bytes).map(|()| bytes)
    }

    fn damaged(&self) -> LogError {
        let cause = "it is damaged; the next start makes the index again".into();
        LogError::Io { doing: "read", file: self.path.clone(), cause }
    }
}

impl Run {
    /// Opens a run.
    ///
    /// # Errors
    /// It is not there, or damaged.
    pub fn open(path: PathBuf) -> Result<Self, LogError> {
        Self::open_keeping(path, KEPT_BYTES_MAX)
    }

    /// As [`Run::open`]. Directories and filters stay in memory if the run has at most this size.
    pub(super) fn open_keeping(path: PathBuf, kept_bytes_max: u64) -> Result<Self, LogError> {
        let file = File::open(&path).map_err(fault("open", &path))?;
        let length = file.metadata().map_err(fault("read", &path))?.len();
        let source = Source { path, file };
        let keeps = length <= kept_bytes_max;
        let mut parts = vec![Part::open(&source, length, keeps)?];
        if !parts[0].is_last {
            return Err(source.damaged());
        }
        while let Some(end) = parts.last().map(|part| part.start).filter(|end| *end > 0) {
            parts.push(Part::open(&source, end, keeps)?);
        }
        parts.retain(|part| part.blocks > 0);
        parts.reverse();
        let terms = parts.iter().map(|part| part.terms).sum();
        Ok(Self { source, parts, terms })
    }

    /// The file.
    pub fn path(&self) -> &Path {
        &self.source.path
    }

    /// How many parts begin at this entry or before it.
    fn parts_up_to(&self, term: &[u8], order: u64) -> usize {
        self.parts.partition_point(|part| part.first() <= (term, order))
    }

    /// Adds the entries of a term's list that are asked for to `found`.
    ///
    /// # Errors
    /// The run is damaged.
    pub fn list(
        &self,
        term: &[u8],
        listing: Listing,
        found: &mut Vec<Entry>,
    ) -> Result<(), LogError> {
        let first = self.parts_up_to(term, listing.from).saturating_sub(1);
        let mut parts = self.parts[..self.parts_up_to(term, listing.to)].iter().skip(first);
        while found.len() < listing.limit
            && let Some(part) = if listing.newest_first { parts.next_back() } else { parts.next() }
        {
            part.list(&self.source, term, listing, found)?;
        }
        Ok(())
    }

    /// Adds the first terms with a prefix after a term to `found`, at most `limit`.
    ///
    /// # Errors
    /// The run is damaged.
    pub fn terms(
        &self,
        prefix: &[u8],
        after: &[u8],
        limit: usize,
        found: &mut Vec<Vec<u8>>,
    ) -> Result<(), LogError> {
        let (mut last, most) = (after.to_vec(), found.len().saturating_add(limit));
        let part_of = |term: &[u8]| self.parts_up_to(term, u64::MAX).saturating_sub(1);
        let mut index = part_of(prefix.max(after));
        while let Some(part) = self.parts.get(index)
            && part.terms(&self.source, prefix, &mut last, most, found)?
        {
            // A long list fills many parts.
            index = part_of(&last).max(index + 1);
        }
        Ok(())
    }

    /// All groups, in order, for a merge.
    ///
    /// # Errors
    /// The run is damaged.
    pub fn cursor(&self) -> Result<Cursor<'_>, LogError> {
        let (source, parts) = (&self.source, self.parts.as_slice());
        let (bytes, groups) = Default::default();
        let mut cursor = Cursor { source, parts, next: 0, bytes, groups, start: 0, list: 0..0 };
        cursor.advance()?;
        Ok(cursor)
    }
}

/// Reads a run from its beginning to its end.
#[derive(Debug)]
pub struct Cursor<'a> {
    source: &'a Source,
    /// The parts that have blocks left, and the next block of the first.
    parts: &'a [Part],
    next: usize,
    bytes: Vec<u8>,
    groups: Groups,
    /// The first bytes of the term, as a number.
    start: u64,
    /// Where the list is in `bytes`; empty at the end.
    list: Range<usize>,
}

impl Cursor<'_> {
    /// The term, with a number before it that is quick to compare.
    pub fn term(&self) -> (u64, &[u8]) {
        (self.start, &self.groups.term)
    }

    /// A part of the term's list; `None` at the end of the run.
    pub fn list(&self) -> Option<List<'_>> {
        let list = &self.bytes[self.list.clone()];
        (!list.is_empty()).then_some(List::new(list))
    }

    /// Goes to the next part.
    ///
    /// # Errors
    /// The run is damaged.
    pub fn advance(&mut self) -> Result<(), LogError> {
        loop {
            if let Some(list) = self.groups.next(&self.bytes) {
                let length = list.rest.len();
                self.list = self.groups.at - length..self.groups.at;
                let mut start = [0; 8];
                let shown = self.groups.term.len().min(8);
                start[..shown].copy_from_slice(&self.groups.term[..shown]);
                self.start = u64::from_be_bytes(start);
                return Ok(());
            }
            let Some(part) = self.parts.first() else {
                self.list = 0..0;
                return Ok(());
            };
            part.read(self.source, self.next, &mut self.bytes)?;
            self.next += 1;
            if self.next == part.blocks {
                (self.parts, self.next) = (&self.parts[1..], 0);
            }
            self.groups = Groups::new(&self.bytes).ok_or_else(|| self.source.damaged())?;
        }
    }
}
