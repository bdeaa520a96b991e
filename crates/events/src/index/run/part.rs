//! A part of a run: some blocks, with their own directory and filter.
//!
//! ```text
//! blocks │ directory: the first term and order of each block │ filter │ foot
//! ```
//!
//! Each line of the filter has a checksum, so that it can be read alone. A run of format 1 is one
//! part without these, and its filter stays in memory until the run is merged.

use std::{borrow::Cow, cmp::Ordering};

use handfast_log::{
    LogError,
    filter::{self, Filter, LINE},
};

use super::{
    super::{
        Entry, Listing,
        block::{BLOCK, Groups},
    },
    Source,
};
use crate::varint;

pub const MAGIC: &[u8; 8] = b"hfstrun\x02";
const MAGIC_1: &[u8; 8] = b"hfstrun\x01";
const FOOT: u64 = 80;
const CHECKED_LINE: usize = LINE + 4;

/// Which first bytes the terms of a run have. Many runs have no term of a rare kind.
#[derive(Clone, Copy, Debug, Default)]
pub struct Kinds(pub [u64; 4]);

impl Kinds {
    pub fn add(&mut self, term: &[u8]) {
        let first = term.first().copied().unwrap_or(0);
        self.0[usize::from(first / 64)] |= 1 << (first % 64);
    }

    fn have(self, term: &[u8]) -> bool {
        let first = term.first().copied().unwrap_or(0);
        self.0[usize::from(first / 64)] & 1 << (first % 64) != 0
    }
}

/// A part, open for reading.
#[derive(Debug)]
pub struct Part {
    /// Where it begins in the file.
    pub start: u64,
    pub blocks: usize,
    pub terms: u64,
    /// Whether a run ends with it.
    pub is_last: bool,
    /// Its first term and order.
    first: (Box<[u8]>, u64),
    kinds: Kinds,
    directory_bytes: usize,
    directory_checksum: u32,
    lines: usize,
    kept: Option<Box<(Directory, Filter)>>,
}

/// The first term and order of each block.
#[derive(Clone, Debug, Default)]
struct Directory {
    terms: Vec<u8>,
    /// For each block, where its term ends in `terms`, and its order.
    blocks: Vec<(u32, u64)>,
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

impl Part {
    /// Reads the part that ends here. With `keeps`, directory and filter stay in memory.
    pub fn open(source: &Source, end: u64, keeps: bool) -> Result<Self, LogError> {
        let damaged = || source.damaged();
        let foot_at = end.checked_sub(FOOT).ok_or_else(damaged)?;
        let foot = source.read(foot_at, FOOT as usize)?;
        let number = |index: usize| {
            let bytes = foot[8 + index * 8..][..8].try_into().expect("eight bytes");
            u64::from_le_bytes(bytes)
        };
        let [blocks, directory, filter, terms, a, b, c, d, checksum] = std::array::from_fn(number);
        let tail_at = directory.checked_add(filter).and_then(|tail| foot_at.checked_sub(tail));
        let tail_at = tail_at.ok_or_else(damaged)?;
        let start = blocks.checked_mul(BLOCK as u64).and_then(|all| tail_at.checked_sub(all));
        let start = start.ok_or_else(damaged)?;
        let is_old = foot.starts_with(MAGIC_1) && start == 0;
        if !is_old && !foot.starts_with(MAGIC) {
            return Err(damaged());
        }
        let tail = source.read(tail_at, (foot_at - tail_at) as usize)?;
        let mut found = crc32fast::Hasher::new();
        found.update(&tail);
        if !is_old {
            found.update(&foot[..FOOT as usize - 8]);
        }
        if u64::from(found.finalize()) != checksum {
            return Err(damaged());
        }
        let (directory_bytes, filter) = tail.split_at(directory as usize);
        let directory = Directory::read(directory_bytes).ok_or_else(damaged)?;
        if directory.blocks.len() as u64 != blocks {
            return Err(damaged());
        }
        let first = if blocks == 0 { (&[][..], 0) } else { directory.get(0) };
        let lines = || filter.as_chunks::<CHECKED_LINE>().0.iter().map(|line| &line[..LINE]);
        let whole = || if is_old { filter.to_vec() } else { lines().collect::<Vec<_>>().concat() };
        Ok(Self {
            start,
            blocks: blocks as usize,
            terms,
            is_last: is_old || blocks == 0,
            first: (first.0.into(), first.1),
            kinds: Kinds([a, b, c, d]),
            directory_bytes: directory_bytes.len(),
            directory_checksum: crc32fast::hash(directory_bytes),
            lines: lines().len(),
            kept: (keeps || is_old).then(|| Box::new((directory, Filter(whole())))),
        })
    }

    pub fn first(&self) -> (&[u8], u64) {
        (&self.first.0, self.first.1)
    }

    fn directory_at(&self) -> u64 {
        self.start + (self.blocks * BLOCK) as u64
    }

    fn directory(&self, source: &Source) -> Result<Cow<'_, Directory>, LogError> {
        if let Some(kept) = &self.kept {
            return Ok(Cow::Borrowed(&kept.0));
        }
        let bytes = source.read(self.directory_at(), self.directory_bytes)?;
        let is_whole = crc32fast::hash(&bytes) == self.directory_checksum;
        let directory = Directory::read(&bytes).filter(|_| is_whole);
        directory.map(Cow::Owned).ok_or_else(|| source.damaged())
    }

    fn may_have(&self, source: &Source, term: &[u8]) -> Result<bool, LogError> {
        if !self.kinds.have(term) {
            return Ok(false);
        }
        if let Some(kept) = &self.kept {
            return Ok(kept.1.may_have(term));
        }
        let before = filter::line_of(self.lines, filter::hash(term)) * CHECKED_LINE;
        let at = self.directory_at() + (self.directory_bytes + before) as u64;
        let mut line = source.read(at, CHECKED_LINE)?;
        if line[LINE..] != crc32fast::hash(&line[..LINE]).to_le_bytes() {
            return Err(source.damaged());
        }
        line.truncate(LINE);
        Ok(Filter(line).may_have(term))
    }

    /// Adds the entries of a term's list that are asked for to `found`.
    pub fn list(
        &self,
        source: &Source,
        term: &[u8],
        listing: Listing,
        found: &mut Vec<Entry>,
    ) -> Result<(), LogError> {
        if !self.may_have(source, term)? {
            return Ok(());
        }
        let Listing { from, to, newest_first, limit } = listing;
        let directory = self.directory(source)?;
        let first = directory.block_of(term, if newest_first { to } else { from });
        let (mut block, mut entries) = (Vec::new(), Vec::new());
        let mut next = Some(first);
        while let Some(index) = next.filter(|index| *index < self.blocks) {
            let begins = directory.get(index);
            if !newest_first && index > first && (begins.0 != term || begins.1 > to) {
                break;
            }
            self.read(source, index, &mut block)?;
            Self::take(&block, term, listing, &mut entries).ok_or_else(|| source.damaged())?;
            entries.truncate(limit.saturating_sub(found.len()));
            found.extend(&entries);
            if found.len() >= limit || (newest_first && begins <= (term, from)) {
                break;
            }
            next = if newest_first { index.checked_sub(1) } else { Some(index + 1) };
        }
        Ok(())
    }

    /// The entries of one block that are asked for; `None` if it is damaged.
    fn take(block: &[u8], term: &[u8], listing: Listing, entries: &mut Vec<Entry>) -> Option<()> {
        entries.clear();
        let mut groups = Groups::new(block)?;
        while let Some(list) = groups.next(block) {
            match groups.term.as_slice().cmp(term) {
                Ordering::Less => {}
                Ordering::Equal => entries.extend(list.filter(|(order, _)| listing.has(*order))),
                Ordering::Greater => break,
            }
        }
        if listing.newest_first {
            entries.reverse();
        }
        Some(())
    }

    /// Adds terms with a prefix after `last` to `found`, until it has `most`. Returns whether a
    /// later part may have more.
    pub fn terms(
        &self,
        source: &Source,
        prefix: &[u8],
        last: &mut Vec<u8>,
        most: usize,
        found: &mut Vec<Vec<u8>>,
    ) -> Result<bool, LogError> {
        let (directory, mut block) = (self.directory(source)?, Vec::new());
        let mut index = directory.block_of(prefix.max(last.as_slice()), u64::MAX);
        while index < self.blocks {
            self.read(source, index, &mut block)?;
            let mut groups = Groups::new(&block).ok_or_else(|| source.damaged())?;
            while groups.next(&block).is_some() {
                let term = &groups.term;
                if *term <= *last || **term < *prefix {
                    continue;
                }
                if found.len() >= most || !term.starts_with(prefix) {
                    return Ok(false);
                }
                last.clone_from(term);
                found.push(term.clone());
            }
            // A long list fills many blocks.
            index = directory.block_of(last, u64::MAX).max(index + 1);
        }
        Ok(true)
    }

    pub fn read(&self, source: &Source, index: usize, block: &mut Vec<u8>) -> Result<(), LogError> {
        block.resize(BLOCK, 0);
        source.fill(self.start + (index * BLOCK) as u64, block)
    }
}
