//! Bundles: all rows of a finished stream's records, in one value.
//!
//! The store makes them (`schema/changes.sql`). "Packs" in `docs/internals/cluster.md` has the
//! format.

use handfast_log::Position;

/// Begins each part of a bundle. Neither UTF-8 nor a pack begins with this byte.
const PART_TAG: u8 = 0xF6;

/// What was one row of the table `record`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct RecordRow<'a> {
    /// Of its last record.
    pub position: Position,
    pub at_ms: u64,
    pub body: &'a [u8],
}

/// The parts of a row that holds a bundle, or else that row alone. `None` if it is damaged.
pub(super) fn split(row: RecordRow<'_>) -> Option<Vec<RecordRow<'_>>> {
    if row.body.first() != Some(&PART_TAG) {
        return Some(vec![row]);
    }
    let mut parts = Vec::new();
    let mut rest = row.body;
    while !rest.is_empty() {
        let (position, after_position) = rest.strip_prefix(&[PART_TAG])?.split_first_chunk()?;
        let (at_ms, after_time) = after_position.split_first_chunk()?;
        let (size, after_size) = after_time.split_first_chunk()?;
        let (body, next) = after_size.split_at_checked(u32::from_be_bytes(*size) as usize)?;
        let position = Position::from_be_bytes(*position);
        parts.push(RecordRow { position, at_ms: u64::from_be_bytes(*at_ms), body });
        rest = next;
    }
    // Otherwise its end is missing.
    (parts.last()?.position == row.position).then_some(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bundle_gives_its_parts_back_and_no_shorter_piece_of_it_is_read() {
        let bodies: [&[u8]; 4] = [b"{}", b"", &[PART_TAG; 30], &[0xF8; 300]];
        let part = |(position, body)| RecordRow { position, at_ms: position << 40, body };
        let parts: Vec<_> = (7..).zip(bodies).map(part).collect();
        let mut bundle = Vec::new();
        for RecordRow { position, at_ms, body } in &parts {
            bundle.push(PART_TAG);
            bundle.extend([position.to_be_bytes(), at_ms.to_be_bytes()].concat());
            bundle.extend((body.len() as u32).to_be_bytes());
            bundle.extend(*body);
        }
        let read = |length| split(RecordRow { position: 10, at_ms: 0, body: &bundle[..length] });
        assert_eq!(read(bundle.len()), Some(parts));
        assert_eq!((1..bundle.len()).find_map(read), None);
    }
}
