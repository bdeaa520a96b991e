//! The bytes of a backup: a preamble, then frames. Numbers are little-endian.
//!
//! ```text
//! preamble:  "handfast backup\n" │ format (4) │ sum (4)
//! frame:     kind (1) │ length (4) │ sum (4) │ payload │ sum (4)
//! ```
//!
//! Each sum is the CRC-32 of all bytes before it in the file, without the other sums. So a frame is
//! valid only at its own place in its own backup, and a length is checked before it is used. The
//! preamble is the same in every format.

use std::io::{self, Read, Write};

/// The format that this program writes, and the newest one that it reads.
pub const FORMAT: u32 = 1;
const MAGIC: &[u8; 16] = b"handfast backup\n";
/// The longest payload. Only a single large item makes one longer than [`BATCH_BYTES`].
const PAYLOAD_BYTES_MAX: u32 = 1 << 30;
/// A frame of items is written when it has this length.
pub(crate) const BATCH_BYTES: usize = 256 << 10;

/// The [`Header`](crate::Header), as JSON. It is the first frame.
pub(crate) const HEADER: u8 = 1;
/// The name of the next part of the header.
pub(crate) const PART: u8 = 2;
/// Items of that part, each after its length as a varint.
pub(crate) const ITEMS: u8 = 3;
/// The number of items of each part, as JSON.
pub(crate) const END: u8 = 4;
/// Empty, and only after the end of a move: the source is marked, and nothing was restored yet.
pub(crate) const SEAL: u8 = 5;
/// Why the source could not go on, as text. Nothing follows.
pub(crate) const FAILURE: u8 = 6;

/// A place between two frames.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cursor {
    pub offset: u64,
    sum: u32,
}

/// Why no frame was read.
pub(crate) enum Fault {
    /// The bytes end, at the cursor.
    CutOff,
    Checksum,
    NoBackup,
    Newer(u32),
    Io(io::Error),
}

impl Cursor {
    fn pass(&mut self, bytes: &[u8]) {
        let mut hasher = crc32fast::Hasher::new_with_initial(self.sum);
        hasher.update(bytes);
        (self.sum, self.offset) = (hasher.finalize(), self.offset + bytes.len() as u64);
    }

    fn write(&mut self, to: &mut impl Write, pieces: &[&[u8]]) -> io::Result<()> {
        for piece in pieces {
            to.write_all(piece)?;
            self.pass(piece);
        }
        self.offset += 4;
        to.write_all(&self.sum.to_le_bytes())
    }

    pub fn write_preamble(&mut self, to: &mut impl Write) -> io::Result<()> {
        self.write(to, &[MAGIC, &FORMAT.to_le_bytes()])
    }

    pub fn write_frame(&mut self, to: &mut impl Write, kind: u8, payload: &[u8]) -> io::Result<()> {
        let length = u32::try_from(payload.len()).ok().filter(|it| *it <= PAYLOAD_BYTES_MAX);
        let length = length.ok_or_else(|| io::Error::other("an item is larger than 1 GiB"))?;
        self.write(to, &[&[kind], &length.to_le_bytes()])?;
        self.write(to, &[payload])
    }

    /// Reads so many bytes and their sum. Memory grows only with the bytes that arrive.
    fn read(&mut self, from: &mut dyn Read, length: u32, to: &mut Vec<u8>) -> Result<(), Fault> {
        to.clear();
        let read = from.take(u64::from(length) + 4).read_to_end(to);
        if read.is_err() || to.len() < length as usize + 4 {
            self.offset += to.len() as u64;
            return Err(read.map_or_else(Fault::Io, |_| Fault::CutOff));
        }
        let sum = to.split_off(length as usize);
        self.pass(to);
        self.offset += 4;
        if sum == self.sum.to_le_bytes() { Ok(()) } else { Err(Fault::Checksum) }
    }

    pub fn read_preamble(&mut self, from: &mut dyn Read) -> Result<(), Fault> {
        let mut bytes = Vec::new();
        let read = self.read(from, MAGIC.len() as u32 + 4, &mut bytes);
        if bytes.iter().zip(MAGIC).any(|(found, expected)| found != expected) {
            return Err(Fault::NoBackup);
        }
        read?;
        match last_number(&bytes) {
            0 => Err(Fault::NoBackup),
            1..=FORMAT => Ok(()),
            newer => Err(Fault::Newer(newer)),
        }
    }

    /// Returns the kind of the next frame.
    pub fn read_frame(&mut self, from: &mut dyn Read, payload: &mut Vec<u8>) -> Result<u8, Fault> {
        self.read(from, 5, payload)?;
        let (kind, length) = (payload[0], last_number(payload));
        if length > PAYLOAD_BYTES_MAX {
            return Err(Fault::Checksum);
        }
        self.read(from, length, payload).map(|()| kind)
    }
}

fn last_number(bytes: &[u8]) -> u32 {
    bytes.last_chunk().copied().map_or(0, u32::from_le_bytes)
}
