//! Packs: records of one append to a stream, compressed into one row of the table `record`.
//!
//! A row and its index entry take more room than a usual record, and most of a record is the names
//! of its fields. "Packs" in `docs/internals/cluster.md` has the format.

use handfast_log::Position;
use lz4_flex::block;

use self::dictionary::DICTIONARY;

mod dictionary;

/// The most records in a pack. A page is limited in rows, so it can fetch this many times more
/// records than were asked for.
const RECORDS_MAX: usize = 8;
/// The most bytes of records in a pack, unless it has only one record.
const BYTES_MAX: usize = 16 << 10;

/// Begins the position of a record whose pack has gaps between its positions. A pack begins with
/// this byte plus the number of its records. UTF-8 has none of these bytes.
const POSITION_TAG: u8 = 0xF7;
/// Stands between two records. UTF-8 does not have this byte.
const SEPARATOR: u8 = 0xFF;
/// An LZ4 block never expands more than this, so a larger size is damage.
const EXPANSION_MAX: usize = 255;

/// The records of a row.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Unpacked {
    pub records: Vec<String>,
    /// Of each record. Empty if they follow each other, and end at the row's position.
    pub positions: Vec<Position>,
}

/// The body of a row with the first of these records, and how many records it has.
pub(super) fn pack_first(records: &[String]) -> (Vec<u8>, usize) {
    let mut joined = records[0].as_bytes().to_vec();
    let mut count = 1;
    for record in records[1..].iter().take(RECORDS_MAX - 1) {
        if joined.len() + record.len() >= BYTES_MAX {
            break;
        }
        joined.push(SEPARATOR);
        joined.extend_from_slice(record.as_bytes());
        count += 1;
    }
    let mut body = vec![POSITION_TAG + count];
    body.extend(block::compress_prepend_size_with_dict(&joined, &DICTIONARY));
    let is_smaller_as_text = count == 1 && joined.len() <= body.len();
    (if is_smaller_as_text { joined } else { body }, count.into())
}

/// Reads the body of a row, which is a pack or the text of one record. `None` if it is damaged.
pub(super) fn unpack(mut body: &[u8]) -> Option<Unpacked> {
    let mut positions = Vec::new();
    while let Some(tagged) = body.strip_prefix(&[POSITION_TAG]) {
        let (position, rest) = tagged.split_first_chunk()?;
        positions.push(Position::from_be_bytes(*position));
        body = rest;
    }
    let records = match body.split_first() {
        Some((&tag, compressed)) if tag > POSITION_TAG => {
            decompress(compressed).filter(|all| all.len() == usize::from(tag - POSITION_TAG))?
        }
        _ => vec![text(body)?],
    };
    let is_whole = positions.is_empty() || positions.len() == records.len();
    is_whole.then_some(Unpacked { records, positions })
}

fn decompress(compressed: &[u8]) -> Option<Vec<String>> {
    let (size, block) = block::uncompressed_size(compressed).ok()?;
    if size > block.len() * EXPANSION_MAX {
        return None;
    }
    let joined = block::decompress_with_dict(block, size, &DICTIONARY).ok()?;
    if joined.len() != size {
        return None;
    }
    joined.split(|byte| *byte == SEPARATOR).map(text).collect()
}

fn text(bytes: &[u8]) -> Option<String> {
    str::from_utf8(bytes).ok().map(String::from)
}

#[cfg(test)]
mod tests;
