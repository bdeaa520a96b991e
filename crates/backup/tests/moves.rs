//! A move loses nothing, and never leaves two storages that can go on.

use std::{fs, path::Path};

use handfast_backup::{Kind, Mode, Move, NewFile, unseal};
use handfast_storage::{Collection, Directory, LogName, Moved, Restored, Storage, StoreName};

use crate::{bytes_of, fill, restore, verify};

fn files(file: &Path) -> Move<'_> {
    Move { file, keys_file: None, overwrite: false, progress: &|_| () }
}

/// Moves a new directory into the file, and returns its mark.
fn moved(source: &Path, file: &Path) -> Moved {
    let storage = Directory::open(source, None).unwrap();
    let _logs = fill(&storage);
    assert!(files(file).run(&storage).unwrap().is_sealed);
    Moved::of_directory(source).unwrap().unwrap()
}

#[test]
fn a_move_restores_once_without_a_loss() {
    let dir = tempfile::tempdir().unwrap();
    let [source, file, first, second] = ["a", "file", "b", "c"].map(|name| dir.path().join(name));
    moved(&source, &file);
    let said = Directory::open(&source, None).err().unwrap().to_string();
    assert!(said.contains(&format!("moved to {}", file.display())), "{said}");

    let bytes = fs::read(&file).unwrap();
    assert!(restore(&bytes, Mode::Unstated, &first).is_err() && !first.exists());
    let summary = restore(&bytes, Mode::Move, &first).unwrap();
    let storage = Directory::open(&first, None).unwrap();
    assert_eq!(Restored::of(&storage).unwrap(), None);
    assert_eq!(storage.store(StoreName::Events).unwrap().last_position(), 1);
    assert_eq!(storage.documents(Collection::Snapshots).names("", 9).unwrap().len(), 1);
    for log in LogName::ALL.map(|name| storage.take_log(name).unwrap()) {
        assert_eq!((log.accepted_loss(), log.last_position()), (None, 1));
    }

    unseal(&file, &summary).unwrap();
    let bytes = fs::read(&file).unwrap();
    let said = restore(&bytes, Mode::Move, &second).unwrap_err().to_string();
    assert!(said.contains("has no seal") && Directory::open(&second, None).is_err(), "{said}");
    restore(&bytes, Mode::Backup, &second).unwrap();
    assert!(Restored::of(&Directory::open(&second, None).unwrap()).unwrap().is_some());
}

#[test]
fn a_move_goes_on_after_any_piece_of_its_seal() {
    let dir = tempfile::tempdir().unwrap();
    let [source, file, partial] = ["a", "file", "file.partial"].map(|name| dir.path().join(name));
    let mark = moved(&source, &file);
    let sealed = fs::read(&file).unwrap();
    let summary = verify(&sealed).unwrap();
    for length in summary.bytes as usize..=sealed.len() {
        fs::remove_file(&file).unwrap();
        fs::write(&partial, &sealed[..length]).unwrap();
        assert_eq!(files(&file).resume(&mark).unwrap(), summary);
        assert!(fs::read(&file).unwrap() == sealed && !partial.exists());
    }
    // A repeat must not give a restored file its seal back, or write a second file.
    unseal(&file, &summary).unwrap();
    assert!(!files(&file).resume(&mark).unwrap().is_sealed);
    assert!(files(&dir.path().join("other")).resume(&mark).is_err());
}

#[test]
fn a_file_of_an_unmarked_source_is_no_move() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Directory::open(&dir.path().join("a"), None).unwrap();
    for kind in [Kind::Backup, Kind::Move] {
        assert!(restore(&bytes_of(&storage, kind), Mode::Move, &dir.path().join("b")).is_err());
    }
}

#[test]
fn one_name_has_one_writer() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    let first = NewFile::create(&file, false).unwrap();
    assert!(NewFile::create(&file, true).is_err());
    fs::write(&file, "another's").unwrap();
    assert!(first.finish().is_err());
    assert_eq!(fs::read_to_string(&file).unwrap(), "another's");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}
