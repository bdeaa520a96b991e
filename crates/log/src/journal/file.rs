//! The file of a segment. It is plain, or packed: without the zeros that replacements have left.
//!
//! ```text
//! plain (format 1):   head │ the other bytes of the segment
//! packed (format 2):  head │ where each block begins, and the last one ends u32 │ blocks │ head
//! block:              runs of: kept bytes u16 │ zeros after them u16 │ the kept bytes
//! ```
//!
//! A block stands for [`BLOCK`] bytes of the segment; what its runs leave out at its end is zeros.
//! Both kinds read as the same bytes, so addresses and the checksums of frames do not change, and
//! damage to a packed file shows as damage to the frames of one block.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt, path::Path};

use super::{Address, Segment, segments::SEGMENT_HEAD};
use crate::{fault::fault, log::LogError};

/// The newest format of a segment that this program knows. Each segment says which one it has.
pub const FORMAT: u32 = PACKED;

const PLAIN: u32 = 1;
const PACKED: u32 = 2;
const MAGIC: &[u8; 8] = b"hfstseg\n";
const BLOCK: u64 = 16 << 10;
/// Bytes before the kept ones of a run, and bytes of an entry in the list of blocks.
const RUN_HEAD: usize = 4;
const OFFSET: usize = 4;

/// An open file of a segment. Offsets count from the start of the segment.
#[derive(Debug)]
pub(super) struct SegmentFile {
    pub file: File,
    /// The length of the segment.
    pub length: u64,
    /// The id of the journal; `None` if the head is damaged.
    pub id: Option<u64>,
    /// Where the blocks are in the file, if it is packed.
    blocks: Option<Vec<u32>>,
}

impl SegmentFile {
    /// Durably overwrites all of a plain file but its head. `length` is the segment's.
    pub(super) fn fill_with_zeros(&self, length: u64) -> io::Result<()> {
        // Small writes, as when the segment was created, keep later syncs small.
        const PIECE: u64 = 16 << 10;
        let mut at = SEGMENT_HEAD;
        while at < length {
            let count = (length - at).min(PIECE - at % PIECE);
            self.file.write_all_at(&[0; PIECE as usize][..count as usize], at)?;
            at += count;
        }
        self.file.sync_data()
    }

    /// Reads the head of the segment that begins at `start`.
    pub fn new(file: File, path: &Path, start: Address) -> Result<Self, LogError> {
        let size = file.metadata().map_err(fault("read", path))?.len();
        let head_at = |at| {
            let mut bytes = [0; SEGMENT_HEAD as usize];
            read_or_zeros(&file, &mut bytes, at).map(|()| Head::read(&bytes))
        };
        let head = match head_at(0).map_err(fault("read", path))? {
            None => {
                let copy = head_at(size.saturating_sub(SEGMENT_HEAD));
                copy.map_err(fault("read", path))?.filter(|head| head.format == PACKED)
            }
            head => head,
        };
        if let Some(Head { format: found @ 3.., .. }) = head {
            return Err(LogError::Newer { file: path.into(), found, known: FORMAT });
        }
        let head = head.filter(|head| head.start == start);
        let id = head.map(|head| head.id);
        let Some(Head { format: PACKED, length, .. }) = head else {
            return Ok(Self { file, length: size, id, blocks: None });
        };
        let mut list = vec![0; list_bytes(length)];
        read_or_zeros(&file, &mut list, SEGMENT_HEAD).map_err(fault("read", path))?;
        let blocks = list.as_chunks::<OFFSET>().0.iter().map(|at| u32::from_le_bytes(*at));
        Ok(Self { file, length, id, blocks: Some(blocks.collect()) })
    }

    pub fn is_packed(&self) -> bool {
        self.blocks.is_some()
    }

    /// Fills `to`. What a file that was cut lacks reads as zeros, which are no frame.
    pub fn read(&self, to: &mut [u8], offset: u64) -> io::Result<()> {
        if !self.is_packed() {
            return read_or_zeros(&self.file, to, offset);
        }
        to.fill(0);
        self.kept(offset, to.len(), |part, _, bytes| to[part].copy_from_slice(bytes))
    }

    /// Overwrites bytes. In a packed file, those that were left out must stay zeros.
    pub fn write(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        if !self.is_packed() {
            return self.file.write_all_at(bytes, offset);
        }
        let (mut parts, mut left_out) = (Vec::new(), bytes.to_vec());
        self.kept(offset, bytes.len(), |part, at, _| {
            left_out[part.clone()].fill(0);
            parts.push((part, at));
        })?;
        if !is_zeros(&left_out) {
            return Err(io::Error::other("the packed segment has no room for the new bytes"));
        }
        parts.into_iter().try_for_each(|(part, at)| self.file.write_all_at(&bytes[part], at))
    }

    /// Visits the kept parts of `length` bytes from `offset` on: where each is among those bytes,
    /// where it is in the file, and its content.
    fn kept(
        &self,
        offset: u64,
        length: usize,
        mut visit: impl FnMut(Range<usize>, u64, &[u8]),
    ) -> io::Result<()> {
        let (end, mut block) = (offset + length as u64, Vec::new());
        for number in offset / BLOCK..end.div_ceil(BLOCK) {
            let blocks = self.blocks.as_deref().unwrap_or_default();
            let Some(&[from, to, ..]) = blocks.get(number as usize..) else { break };
            // No block is longer, unless the list is damaged.
            block.resize(u64::from(to.saturating_sub(from)).min(2 * BLOCK) as usize, 0);
            read_or_zeros(&self.file, &mut block, from.into())?;
            let (mut rest, mut at) = (&block[..], number * BLOCK);
            while let Some((&[a, b, c, d], after)) = rest.split_first_chunk::<RUN_HEAD>()
                && let Some((kept, next)) =
                    after.split_at_checked(u16::from_le_bytes([a, b]).into())
            {
                let first = at.max(offset);
                let last = (at + kept.len() as u64).min(end).min((number + 1) * BLOCK);
                if first < last {
                    let in_file = u64::from(from) + (block.len() - after.len()) as u64;
                    let bytes = &kept[(first - at) as usize..(last - at) as usize];
                    let part = (first - offset) as usize..(last - offset) as usize;
                    visit(part, in_file + (first - at), bytes);
                }
                at += kept.len() as u64 + u64::from(u16::from_le_bytes([c, d]));
                rest = next;
            }
        }
        Ok(())
    }

    /// Writes the segment to an empty file, packed. `holes` are in order; what is not zeros in them
    /// is kept.
    pub fn pack(&self, head: Head, holes: &[Range<u64>], to: &File) -> io::Result<()> {
        let head = Head { format: PACKED, ..head }.bytes();
        let mut end = SEGMENT_HEAD + list_bytes(self.length) as u64;
        let (mut list, mut packed) = (Vec::new(), Vec::new());
        let offset = |end: u64| u32::try_from(end).map(u32::to_le_bytes).map_err(io::Error::other);
        self.each_block(|at, block| {
            packed.clear();
            let first = holes.partition_point(|hole| hole.end <= at);
            pack_block(at, block, &holes[first..], &mut packed);
            list.extend(offset(end)?);
            write_in_steps(to, &packed, end)?;
            end += packed.len() as u64;
            Ok(())
        })?;
        list.extend(offset(end)?);
        to.write_all_at(&[&head[..], &list].concat(), 0)?;
        to.write_all_at(&head, end)
    }

    /// Writes the segment to an empty file, plain.
    pub fn unpack(&self, head: Head, to: &File) -> io::Result<()> {
        self.each_block(|at, block| write_in_steps(to, block, at))?;
        to.write_all_at(&head.bytes(), 0)
    }

    /// A checksum of the segment after its head.
    pub fn checksum(&self) -> io::Result<u32> {
        let mut checksum = crc32fast::Hasher::new();
        self.each_block(|at, block| {
            checksum.update(block.get(SEGMENT_HEAD.saturating_sub(at) as usize..).unwrap_or(&[]));
            Ok(())
        })?;
        Ok(checksum.finalize())
    }

    fn each_block(&self, mut visit: impl FnMut(u64, &[u8]) -> io::Result<()>) -> io::Result<()> {
        let mut block = [0; BLOCK as usize];
        (0..self.length).step_by(BLOCK as usize).try_for_each(|at| {
            let block = &mut block[..BLOCK.min(self.length - at) as usize];
            self.read(block, at)?;
            visit(at, block)
        })
    }
}

/// About how long the packed file of a segment is.
pub(super) fn packed_size(length: u64, holes: &[Range<u64>]) -> u64 {
    let saved = holes.iter().map(|hole| (hole.end - hole.start).saturating_sub(RUN_HEAD as u64));
    length - saved.sum::<u64>() + 2 * (SEGMENT_HEAD + list_bytes(length) as u64)
}

fn list_bytes(length: u64) -> usize {
    (length.div_ceil(BLOCK) as usize + 1) * OFFSET
}

/// Writes the runs of the block at `at`.
fn pack_block(at: u64, block: &[u8], holes: &[Range<u64>], to: &mut Vec<u8>) {
    let (end, mut done) = (at + block.len() as u64, 0);
    let mut run = |kept: &[u8], zeros: usize| {
        to.extend([kept.len(), zeros].into_iter().flat_map(|count| (count as u16).to_le_bytes()));
        to.extend(kept);
    };
    for hole in holes.iter().take_while(|hole| hole.start < end) {
        let hole = hole.start.saturating_sub(at) as usize..(hole.end.min(end) - at) as usize;
        if hole.len() == block.len() && is_zeros(block) {
            return;
        }
        if hole.len() > RUN_HEAD && is_zeros(&block[hole.clone()]) {
            run(&block[done..hole.start], hole.len());
            done = hole.end;
        }
    }
    if done < block.len() {
        run(&block[done..], 0);
    }
}

/// How many zeros some bytes end with.
pub(super) fn trailing_zeros(bytes: &[u8]) -> usize {
    // Pieces are compared much faster than single bytes.
    let pieces = bytes.rchunks_exact(ZEROS.len()).take_while(|piece| *piece == ZEROS);
    let in_pieces = pieces.count() * ZEROS.len();
    let rest = bytes[..bytes.len() - in_pieces].iter().rev();
    in_pieces + rest.take_while(|byte| **byte == 0).count()
}

const ZEROS: [u8; 128] = [0; 128];

pub(super) fn is_zeros(bytes: &[u8]) -> bool {
    bytes.chunks(ZEROS.len()).all(|piece| *piece == ZEROS[..piece.len()])
}

/// Syncs after each few megabytes, so that the syncs of appends need not wait for much.
fn write_in_steps(file: &File, bytes: &[u8], at: u64) -> io::Result<()> {
    const STEP: u64 = 2 << 20;
    file.write_all_at(bytes, at)?;
    if at / STEP == (at + bytes.len() as u64) / STEP { Ok(()) } else { file.sync_data() }
}

fn read_or_zeros(file: &File, to: &mut [u8], at: u64) -> io::Result<()> {
    let mut done = 0;
    while done < to.len() {
        match file.read_at(&mut to[done..], at + done as u64) {
            Ok(0) => break,
            Ok(count) => done += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    to[done..].fill(0);
    Ok(())
}

/// The first bytes of a segment's file.
///
/// ```text
/// magic │ format u32 │ id u64 │ start u64 │ checksum u32 │ if packed: length u64 │ checksum u32
/// ```
#[derive(Clone, Copy, Debug)]
pub(super) struct Head {
    format: u32,
    id: u64,
    start: Address,
    length: u64,
}

impl Head {
    /// The head of a plain file.
    pub fn new(id: u64, Segment { start, length }: Segment) -> Self {
        Self { format: PLAIN, id, start, length }
    }

    pub fn bytes(self) -> [u8; SEGMENT_HEAD as usize] {
        let mut head = [0; SEGMENT_HEAD as usize];
        head[..8].copy_from_slice(MAGIC);
        head[8..12].copy_from_slice(&self.format.to_le_bytes());
        head[12..20].copy_from_slice(&self.id.to_le_bytes());
        head[20..28].copy_from_slice(&self.start.to_le_bytes());
        let checksum = crc32fast::hash(&head[..28]);
        head[28..32].copy_from_slice(&checksum.to_le_bytes());
        if self.format == PACKED {
            head[32..40].copy_from_slice(&self.length.to_le_bytes());
            let checksum = crc32fast::hash(&head[32..40]);
            head[40..44].copy_from_slice(&checksum.to_le_bytes());
        }
        head
    }

    /// `None` if it is damaged.
    fn read(bytes: &[u8; SEGMENT_HEAD as usize]) -> Option<Self> {
        let word = |at: usize| bytes[at..].first_chunk().copied().map(u32::from_le_bytes);
        let long = |at: usize| bytes[at..].first_chunk().copied().map(u64::from_le_bytes);
        let head = Self { format: word(8)?, id: long(12)?, start: long(20)?, length: long(32)? };
        let checked = if head.format == PACKED { 44 } else { 32 };
        (head.bytes()[..checked] == bytes[..checked]).then_some(head)
    }
}
