//! Writes a run, one part at a time.

use std::{fs::File, io::Write, path::PathBuf};

use handfast_log::{
    LogError,
    files::private,
    filter::{self, Filter, LINE},
};

use super::{
    super::{
        Entry,
        block::{Builder, List},
    },
    part::{Kinds, MAGIC},
};
use crate::{fault::fault, varint};

/// The blocks of a part, which is written and synced at once. Few, so that the syncs of events need
/// not wait for much, and so that its directory is read quickly.
const PART_BLOCKS: u64 = 64;

/// Writes a run.
#[derive(Debug)]
pub struct RunWriter {
    path: PathBuf,
    file: File,
    builder: Builder,
    part: Unwritten,
    last: Vec<u8>,
}

/// The part that is being filled.
#[derive(Debug, Default)]
struct Unwritten {
    /// Its whole blocks.
    bytes: Vec<u8>,
    /// How many blocks are whole, and how many are in the directory.
    blocks: u64,
    directory_blocks: u64,
    directory: Vec<u8>,
    /// One for each term.
    hashes: Vec<u64>,
    kinds: Kinds,
}

impl RunWriter {
    /// Makes the file.
    ///
    /// # Errors
    /// It cannot be made.
    pub fn create(path: PathBuf) -> Result<Self, LogError> {
        let file = private().write(true).create(true).truncate(true).open(&path);
        let file = file.map_err(fault("create", &path))?;
        let (builder, part) = Default::default();
        Ok(Self { path, file, builder, part, last: Vec::new() })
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
        let part = &mut self.part;
        if self.last != term || part.hashes.is_empty() {
            part.hashes.push(filter::hash(term));
            part.kinds.add(term);
            self.last.clear();
            self.last.extend(term);
        }
        if self.builder.is_empty() && part.directory_blocks == part.blocks {
            varint::write(term.len() as u64, &mut part.directory);
            part.directory.extend(term);
            varint::write(first.0, &mut part.directory);
            part.directory_blocks += 1;
        }
    }

    fn end_block(&mut self) -> Result<(), LogError> {
        self.builder.finish(&mut self.part.bytes);
        self.part.blocks += 1;
        if self.part.blocks == PART_BLOCKS { self.end_part() } else { Ok(()) }
    }

    fn end_part(&mut self) -> Result<(), LogError> {
        let Unwritten { mut bytes, blocks, directory, hashes, kinds, .. } =
            std::mem::take(&mut self.part);
        let (tail_at, terms) = (bytes.len(), hashes.len() as u64);
        let mut filter = Filter::new(terms);
        hashes.into_iter().for_each(|hash| filter.add_hash(hash));
        bytes.extend(&directory);
        for line in filter.0.chunks(LINE) {
            bytes.extend(line);
            bytes.extend(crc32fast::hash(line).to_le_bytes());
        }
        let filter = bytes.len() - tail_at - directory.len();
        bytes.extend(MAGIC);
        let lengths = [blocks, directory.len() as u64, filter as u64, terms];
        bytes.extend(lengths.into_iter().chain(kinds.0).flat_map(u64::to_le_bytes));
        let checksum = u64::from(crc32fast::hash(&bytes[tail_at..]));
        bytes.extend(checksum.to_le_bytes());
        let written = self.file.write_all(&bytes).and_then(|()| self.file.sync_data());
        bytes.clear();
        self.part.bytes = bytes;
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
        // An empty part ends the run, so that a file that is cut after a part is noticed.
        if self.part.blocks > 0 {
            self.end_part()?;
        }
        self.end_part()
    }
}
