//! A run: a file with terms in order, each with its list. It is written once and never changed.
//!
//! ```text
//! blocks │ directory: the first term and order of each block │ filter │ foot
//! ```

use std::{
    cmp::Ordering,
    fs::File,
    io::Write,
    ops::Range,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use handfast_log::{LogError, files::private, filter::Filter};

use super::{
    Entry, Listing,
    block::{BLOCK, Builder, Groups, List},
};
use crate::{fault::fault, varint};

const MAGIC: &[u8; 8] = b"hfstrun\x01";
const FOOT: usize = 80;
/// How much is written between two syncs, and read at once by a merge.
const CHUNK: usize = 256 << 10;

/// Writes a run.
#[derive(Debug)]
pub struct RunWriter {
    path: PathBuf,
    file: File,
    builder: Builder,
    /// Whole blocks that are not written yet.
    buffer: Vec<u8>,
    /// How many blocks are whole, and how many are in the directory.
    blocks: u64,
    directory_blocks: u64,
    directory: Vec<u8>,
    filter: Filter,
    last: Vec<u8>,
    terms: u64,
    kinds: Kinds,
}

/// Which first bytes the terms of a run have. Many runs have no term of a rare kind.
#[derive(Clone, Copy, Debug, Default)]
struct Kinds([u64; 4]);

impl Kinds {
    fn add(&mut self, term: &[u8]) {
        let first = term.first().copied().unwrap_or(0);
        self.0[usize::from(first / 64)] |= 1 << (first % 64);
    }

    fn have(self, term: &[u8]) -> bool {
        let first = term.first().copied().unwrap_or(0);
        self.0[usize::from(first / 64)] & 1 << (first % 64) != 0
    }
}

impl RunWriter {
    /// Makes a file for at most so many terms.
    ///
    /// # Errors
    /// It cannot be made.
    pub fn create(path: PathBuf, terms_max: u64) -> Result<Self, LogError> {
        let file = private().write(true).create(true).truncate(true).open(&path);
        Ok(Self {
            file: file.map_err(fault("create", &path))?,
            path,
            builder: Builder::default(),
            buffer: Vec::with_capacity(CHUNK + BLOCK),
            blocks: 0,
            directory_blocks: 0,
            directory: Vec::new(),
            filter: Filter::new(terms_max),
            last: Vec::new(),
            terms: 0,
            kinds: Kinds::default(),
        })
    }

    /// Adds entries to a term's list. Terms come in order, and so do the entries of each.
    ///
    /// # Errors
    /// The run cannot be written.
    pub fn add(&mut self, term: &[u8], mut entries: &[Entry]) -> Result<(), LogError> {
        while let Some(first) = entries.first() {
            self.begin(term, *first);
            let added = self.builder.add(term, entries);
            entries = &entries[added..];
            if !entries.is_empty() {
                self.end_block()?;
            }
        }
        Ok(())
    }

    /// As [`RunWriter::add`], for a part of a list of another run.
    ///
    /// # Errors
    /// The run cannot be written.
    pub fn add_list(&mut self, term: &[u8], list: &List<'_>) -> Result<(), LogError> {
        let Some(first) = list.clone().next() else { return Ok(()) };
        self.begin(term, first);
        if self.builder.add_list(term, list.rest) {
            return Ok(());
        }
        self.add(term, &list.clone().collect::<Vec<_>>())
    }

    /// Notes a term that is about to be added.
    fn begin(&mut self, term: &[u8], first: Entry) {
        if self.last != term || self.terms == 0 {
            self.filter.add(term);
            self.kinds.add(term);
            self.terms += 1;
            self.last.clear();
            self.last.extend(term);
        }
        if self.builder.is_empty() && self.directory_blocks == self.blocks {
            varint::write(term.len() as u64, &mut self.directory);
            self.directory.extend(term);
            varint::write(first.0, &mut self.directory);
            self.directory_blocks += 1;
        }
    }

    fn end_block(&mut self) -> Result<(), LogError> {
        self.builder.finish(&mut self.buffer);
        self.blocks += 1;
        if self.buffer.len() >= CHUNK { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> Result<(), LogError> {
        // In small steps, so that the syncs of events need not wait for much.
        let written = self.file.write_all(&self.buffer).and_then(|()| self.file.sync_data());
        self.buffer.clear();
        written.map_err(fault("write", &self.path))
    }

    /// Makes the run durable. The directory that it is in must still be synced.
    ///
    /// # Errors
    /// It is not whole.
    pub fn finish(mut self) -> Result<(), LogError> {
        if !self.builder.is_empty() {
            self.end_block()?;
        }
        self.write()?;
        let parts = [&self.directory, &self.filter.0];
        let mut checksum = crc32fast::Hasher::new();
        for part in parts {
            checksum.update(part);
            self.file.write_all(part).map_err(fault("write", &self.path))?;
        }
        let [directory, filter] = parts.map(|part| part.len() as u64);
        self.buffer.extend(MAGIC);
        let lengths = [self.blocks, directory, filter, self.terms];
        let checksum = u64::from(checksum.finalize());
        for number in lengths.into_iter().chain(self.kinds.0).chain([checksum]) {
            self.buffer.extend(number.to_le_bytes());
        }
        self.write()
    }
}

/// A run, open for reading.
#[derive(Debug)]
pub struct Run {
    path: PathBuf,
    file: File,
    directory: Directory,
    filter: Filter,
    kinds: Kinds,
    /// How many terms it has, which says how much work merging it is.
    pub terms: u64,
}

/// The first term and order of each block.
#[derive(Debug, Default)]
struct Directory {
    terms: Vec<u8>,
    /// For each block, where its term ends in `terms`, and its order.
    blocks: Vec<(u32, u64)>,
}

impl Run {
    /// Opens a run.
    ///
    /// # Errors
    /// It is not there, or damaged.
    pub fn open(path: PathBuf) -> Result<Self, LogError> {
        let file = File::open(&path).map_err(fault("open", &path))?;
        let length = file.metadata().map_err(fault("read", &path))?.len();
        let damaged = || damaged(&path);
        let read = |at, length| {
            let mut bytes = vec![0; length];
            file.read_exact_at(&mut bytes, at).map(|()| bytes).map_err(fault("read", &path))
        };
        let foot_at = length.checked_sub(FOOT as u64).ok_or_else(damaged)?;
        let foot = read(foot_at, FOOT)?;
        let number = |index: usize| {
            let bytes = foot[8 + index * 8..][..8].try_into().expect("eight bytes");
            u64::from_le_bytes(bytes)
        };
        let [blocks, directory, filter, terms, a, b, c, d, checksum] = std::array::from_fn(number);
        let blocks_end = blocks.checked_mul(BLOCK as u64);
        let tail = directory.checked_add(filter);
        let whole = blocks_end.zip(tail).and_then(|(blocks, tail)| blocks.checked_add(tail));
        if &foot[..8] != MAGIC || whole != Some(foot_at) {
            return Err(damaged());
        }
        let blocks_end = blocks * BLOCK as u64;
        let directory_bytes = read(blocks_end, directory as usize)?;
        let filter = read(blocks_end + directory, filter as usize)?;
        let mut found = crc32fast::Hasher::new();
        found.update(&directory_bytes);
        found.update(&filter);
        if u64::from(found.finalize()) != checksum {
            return Err(damaged());
        }
        let directory = Directory::read(&directory_bytes).ok_or_else(damaged)?;
        let (filter, kinds) = (Filter(filter), Kinds([a, b, c, d]));
        Ok(Self { path, file, directory, filter, kinds, terms })
    }

    /// The file.
    pub fn path(&self) -> &Path {
        &self.path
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
        if !self.kinds.have(term) || !self.filter.may_have(term) {
            return Ok(());
        }
        let Listing { from, to, newest_first, limit } = listing;
        let first = self.directory.block_of(term, if newest_first { to } else { from });
        let (mut block, mut part) = (Vec::new(), Vec::new());
        let mut next = Some(first);
        while let Some(index) = next.filter(|index| *index < self.directory.blocks.len()) {
            let begins = self.directory.get(index);
            if !newest_first && index > first && (begins.0 != term || begins.1 > to) {
                break;
            }
            self.read(index, &mut block)?;
            self.take(&block, term, listing, &mut part)?;
            part.truncate(limit.saturating_sub(found.len()));
            found.extend(&part);
            if found.len() >= limit || (newest_first && begins <= (term, from)) {
                break;
            }
            next = if newest_first { index.checked_sub(1) } else { Some(index + 1) };
        }
        Ok(())
    }

    /// The entries of one block that are asked for.
    fn take(
        &self,
        block: &[u8],
        term: &[u8],
        listing: Listing,
        part: &mut Vec<Entry>,
    ) -> Result<(), LogError> {
        part.clear();
        let mut groups = Groups::new(block).ok_or_else(|| damaged(&self.path))?;
        while let Some(list) = groups.next(block) {
            match groups.term.as_slice().cmp(term) {
                Ordering::Less => {}
                Ordering::Equal => part.extend(list.filter(|(order, _)| listing.has(*order))),
                Ordering::Greater => break,
            }
        }
        if listing.newest_first {
            part.reverse();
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
        mut limit: usize,
        found: &mut Vec<Vec<u8>>,
    ) -> Result<(), LogError> {
        let (mut block, mut last) = (Vec::new(), after.to_vec());
        let mut index = self.directory.block_of(prefix.max(after), u64::MAX);
        while index < self.directory.blocks.len() {
            self.read(index, &mut block)?;
            let mut groups = Groups::new(&block).ok_or_else(|| damaged(&self.path))?;
            while groups.next(&block).is_some() {
                let term = &groups.term;
                if *term <= last || **term < *prefix {
                    continue;
                }
                if limit == 0 || !term.starts_with(prefix) {
                    return Ok(());
                }
                last.clone_from(term);
                found.push(term.clone());
                limit -= 1;
            }
            // A long list fills many blocks.
            index = self.directory.block_of(&last, u64::MAX).max(index + 1);
        }
        Ok(())
    }

    fn read(&self, index: usize, block: &mut Vec<u8>) -> Result<(), LogError> {
        block.resize(BLOCK, 0);
        let read = self.file.read_exact_at(block, (index * BLOCK) as u64);
        read.map_err(fault("read", &self.path))
    }

    /// All groups, in order, for a merge.
    ///
    /// # Errors
    /// The run is damaged.
    pub fn cursor(&self) -> Result<Cursor<'_>, LogError> {
        let (groups, list) = (Groups::default(), 0..0);
        let mut cursor = Cursor { run: self, next: 0, bytes: Vec::new(), groups, start: 0, list };
        cursor.advance()?;
        Ok(cursor)
    }
}

impl Directory {
    fn read(mut bytes: &[u8]) -> Option<Self> {
        let mut read = Self::default();
        while !bytes.is_empty() {
            let length = varint::read(&mut bytes)? as usize;
            let (term, rest) = bytes.split_at_checked(length)?;
            bytes = rest;
            read.terms.extend(term);
            let end = u32::try_from(read.terms.len()).ok()?;
            read.blocks.push((end, varint::read(&mut bytes)?));
        }
        Some(read)
    }

    fn get(&self, block: usize) -> (&[u8], u64) {
        let start = block.checked_sub(1).map_or(0, |before| self.blocks[before].0 as usize);
        let (end, order) = self.blocks[block];
        (&self.terms[start..end as usize], order)
    }

    /// The last block that may have this entry, or the first one.
    fn block_of(&self, term: &[u8], order: u64) -> usize {
        let (mut low, mut high) = (0, self.blocks.len());
        while low < high {
            let middle = usize::midpoint(low, high);
            match self.get(middle) > (term, order) {
                true => high = middle,
                false => low = middle + 1,
            }
        }
        low.saturating_sub(1)
    }
}

/// Reads a run from its beginning to its end.
#[derive(Debug)]
pub struct Cursor<'a> {
    run: &'a Run,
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
            if self.next == self.run.directory.blocks.len() {
                self.list = 0..0;
                return Ok(());
            }
            self.run.read(self.next, &mut self.bytes)?;
            self.next += 1;
            self.groups = Groups::new(&self.bytes).ok_or_else(|| damaged(&self.run.path))?;
        }
    }
}

fn damaged(path: &Path) -> LogError {
    let cause = "it is damaged; the next start makes the index again".into();
    LogError::Io { doing: "read", file: path.into(), cause }
}
