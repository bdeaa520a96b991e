//! Only a whole backup is accepted, and a refusal says where the fault is.

use std::ops::Range;

use handfast_backup::{Error, Kind, Mode};
use handfast_storage::{Directory, Memory, StoreName};

use crate::{append, bytes_of, fill, restore, verify};

const PREAMBLE: usize = 24;

/// A backup with every part, and so many events of 100 KB.
fn backup(large_events: usize) -> Vec<u8> {
    let storage = Memory::new().open();
    let _logs = fill(&storage);
    (0..large_events).for_each(|_| append(&storage, StoreName::Events, vec![b'1'; 100_000]));
    bytes_of(&storage, Kind::Backup)
}

/// Where the frames are, by the documented format.
fn frames(bytes: &[u8]) -> Vec<Range<usize>> {
    let (mut all, mut at) = (Vec::new(), PREAMBLE);
    while at < bytes.len() {
        let length = u32::from_le_bytes(bytes[at + 1..at + 5].try_into().unwrap()) as usize;
        all.push(at..at + 13 + length);
        at += 13 + length;
    }
    all
}

/// Corrects all checksums, as a writer with a defect would have written them.
fn with_right_sums(mut bytes: Vec<u8>) -> Vec<u8> {
    let frames = frames(&bytes).into_iter();
    let pieces = frames.flat_map(|it| [it.start..it.start + 5, it.start + 9..it.end - 4]);
    let mut hasher = crc32fast::Hasher::new();
    for piece in std::iter::once(0..PREAMBLE - 4).chain(pieces) {
        hasher.update(&bytes[piece.clone()]);
        bytes[piece.end..piece.end + 4].copy_from_slice(&hasher.clone().finalize().to_le_bytes());
    }
    bytes
}

/// The part, the offset and the words of the refusal.
fn fault(bytes: &[u8]) -> (String, usize, String) {
    match verify(bytes) {
        Err(Error::Invalid { part, offset, what, .. }) => (part, offset as usize, what),
        other => panic!("{other:?}"),
    }
}

#[test]
fn every_cut_is_refused_at_its_place() {
    let bytes = backup(0);
    assert_eq!(verify(&bytes).unwrap().bytes, bytes.len() as u64);
    for length in 0..bytes.len() {
        let (_, offset, what) = fault(&bytes[..length]);
        assert_eq!((offset, &*what), (length, "is cut off"));
    }
}

#[test]
fn every_flipped_bit_is_refused_at_its_frame() {
    let bytes = backup(0);
    let frames = frames(&bytes);
    for (at, bit) in (0..bytes.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let mut flipped = bytes.clone();
        flipped[at] ^= 1 << bit;
        let frame = frames.iter().find(|frame| frame.contains(&at)).map_or(0, |frame| frame.start);
        assert_eq!(fault(&flipped).1, frame, "bit {bit} of byte {at}");
    }
}

#[test]
fn a_refusal_names_the_part() {
    let mut bytes = backup(8);
    assert!(frames(&bytes).iter().all(|frame| frame.len() < 400_000), "the frames stay small");
    let middle = bytes.len() / 2;
    assert_eq!(fault(&bytes[..middle]).0, "the part `events`");
    bytes[middle] ^= 1;
    let said = verify(&bytes).unwrap_err().to_string();
    assert!(said.contains("is damaged") && said.contains("the part `events`, at byte"), "{said}");
}

#[test]
fn frames_that_are_swapped_missing_doubled_or_foreign_are_refused() {
    let (bytes, other) = (backup(0), backup(0));
    let (frames, of_other) = (frames(&bytes), frames(&other));
    for (index, pair) in frames.windows(2).enumerate() {
        let [first, second] = [&pair[0], &pair[1]].map(|frame| &bytes[frame.clone()]);
        let foreign = &other[of_other[index + 1].clone()];
        for changed in [&[second, first][..], &[second], &[first, first, second], &[first, foreign]]
        {
            let all = [&bytes[..pair[0].start], &changed.concat(), &bytes[pair[1].end..]].concat();
            assert!(fault(&all).2.starts_with("is damaged"), "frame {index}");
        }
    }
    let twice = [&*bytes, &*bytes].concat();
    assert_eq!(fault(&twice).2, "is damaged: it goes on after its end");
}

#[test]
fn right_checksums_do_not_hide_a_missing_frame() {
    let bytes = backup(8);
    assert!(with_right_sums(bytes.clone()) == bytes);
    for frame in frames(&bytes) {
        let without = [&bytes[..frame.start], &bytes[frame.end..]].concat();
        assert!(verify(&with_right_sums(without)).is_err(), "{frame:?}");
    }
}

#[test]
fn random_payloads_with_right_checksums_never_panic() {
    let bytes = backup(0);
    let (frames, mut state, mut refused) = (frames(&bytes), 0x9e37_79b9_7f4a_7c15_u64, 0);
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % bound
    };
    for _ in 0..3_000 {
        let (mut changed, frame) = (bytes.clone(), &frames[below(frames.len())]);
        changed[frame.start + 9 + below(frame.len() - 13)] = below(256) as u8;
        refused += usize::from(verify(&with_right_sums(changed)).is_err());
    }
    assert!(refused > 1_500, "{refused}");
}

#[test]
fn other_files_and_newer_formats_are_told_apart() {
    assert_eq!(fault(b"{}").2, "is not a backup of Handfast");
    let mut bytes = backup(0);
    bytes[16] = 2;
    assert!(matches!(verify(&with_right_sums(bytes)), Err(Error::Newer { found: 2, .. })));
}

#[test]
fn a_restore_of_a_cut_file_does_not_open_and_can_be_repeated() {
    let (bytes, dir) = (backup(0), tempfile::tempdir().unwrap());
    std::fs::create_dir(dir.path().join("lost+found")).unwrap();
    for frame in frames(&bytes).iter().skip(1).step_by(4) {
        assert!(restore(&bytes[..frame.end - 1], Mode::Unstated, dir.path()).is_err());
        let said = Directory::open(dir.path(), None).err().unwrap().to_string();
        assert!(said.contains("a restore into it is not finished"), "{said}");
    }
    let foreign = dir.path().join("notes.txt");
    std::fs::write(&foreign, "mine").unwrap();
    let said = restore(&bytes, Mode::Unstated, dir.path()).unwrap_err().to_string();
    assert!(said.contains("it has `notes.txt`"), "{said}");
    std::fs::remove_file(foreign).unwrap();
    restore(&bytes, Mode::Unstated, dir.path()).unwrap();
    assert!(restore(&bytes, Mode::Unstated, dir.path()).is_err(), "it is not empty any more");
    Directory::open(dir.path(), None).unwrap();
}
