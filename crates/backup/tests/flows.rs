//! Backups with flows, and without them.

use handfast_backup::{Kind, Mode};
use handfast_storage::{Collection, Directory, LogName, Memory, Storage};

use crate::{bytes_of, restore, verify};

/// Programs from before flows refuse a part that they do not know.
#[test]
fn a_source_without_flows_gives_no_part_for_them() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = bytes_of(&Memory::new().open(), Kind::Backup);
    let parts = verify(&bytes).unwrap().header.parts;
    let names = Vec::from_iter(parts.iter().map(|count| count.part.name()));
    assert_eq!(names, ["transactions", "locks", "keys", "groups", "events"]);

    restore(&bytes, Mode::Unstated, dir.path()).unwrap();
    let restored = Directory::open(dir.path(), None).unwrap();
    assert!(restored.reader(LogName::Flows).is_none());
    assert_eq!(restored.take_log(LogName::Flows).unwrap().accepted_loss(), None);
}

/// The sample has what [`fill`](crate::fill) makes. It is never made again.
#[test]
fn the_first_backup_with_flows_is_restored() {
    let dir = tempfile::tempdir().unwrap();
    restore(include_bytes!("flows.backup"), Mode::Unstated, dir.path()).unwrap();
    let restored = Directory::open(dir.path(), None).unwrap();
    let mut runs = restored.take_log(LogName::Flows).unwrap();
    assert_eq!(runs.read("s").unwrap()[0].body, "{}");
    assert!(runs.accepted_loss().is_some());
    let definition = restored.documents(Collection::Flows).get("checkout.json").unwrap();
    assert_eq!(definition.unwrap(), b"{}");
}
