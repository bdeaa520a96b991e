//! A store as the target and as the source of a move.

use handfast_core::id::Cluster;
use handfast_log::transfer::Gap;
use handfast_postgres::{Store, StoreTarget};
use handfast_storage::{Collection, LogName, Memory, Moved, Storage, Target};

use super::{Bed, assert_refused, get, put};

/// Imports the log of transactions of cluster `bank` at its third opening, and a document.
pub fn fill(target: &mut StoreTarget, document: &str) {
    let memory = Memory::of_cluster(Cluster::new("bank").unwrap());
    let source = [memory.open(), memory.open(), memory.open()];
    let mut export = source[2].reader(LogName::Transactions).unwrap().export().unwrap();
    let mut import = target.log(LogName::Transactions).unwrap();
    while let Some(item) = export.next().unwrap() {
        import.add(item).unwrap();
    }
    import.finish(Gap::None).unwrap();
    target.documents(Collection::Sagas).unwrap().put(document, b"restored").unwrap();
}

#[test]
fn an_unfinished_restore_is_refused_and_can_be_repeated() {
    let bed = Bed::new();
    let early = bed.connect().unwrap();
    let mut first = StoreTarget::begin(&bed.settings).unwrap();
    let mut named = bed.settings.clone();
    named.cluster = Some(Cluster::new("bank").unwrap());
    let named = handfast_postgres::Store::connect(named);
    assert_refused(named, &["restore into it is not finished"]);
    fill(&mut first, "stale.1.json");
    assert_refused(bed.connect(), &["restore into it is not finished"]);
    assert_refused(early.watch(), &["restore into it is not finished"]);
    assert_eq!(StoreTarget::restored_from(&bed.settings).unwrap(), None);

    let mut second = StoreTarget::begin(&bed.settings).unwrap();
    fill(&mut second, "a.1.json");
    assert!(Box::new(first).finish("first").is_err());
    Box::new(second).finish("second").unwrap();
    assert_eq!(StoreTarget::restored_from(&bed.settings).unwrap().unwrap(), "second");
    assert_refused(StoreTarget::begin(&bed.settings), &["not empty"]);
    assert_refused(early.watch(), &["start this node again"]);

    let owned = bed.connect().unwrap().take_now().unwrap();
    assert_eq!((owned.cluster().as_str(), owned.epoch()), ("bank", 4));
    assert_eq!(owned.documents(Collection::Sagas).names("", 9).unwrap(), ["a.1.json"]);
    assert!(owned.epochs().unwrap().knows(3, 77).unwrap());
}

#[test]
fn a_restore_does_not_touch_a_store_that_a_node_has_owned() {
    let bed = Bed::new();
    let owned = bed.node("a").take_now().unwrap();
    put(&owned, "kept").unwrap();
    assert_refused(StoreTarget::begin(&bed.settings), &["not empty", "overwrites nothing"]);
    assert_eq!(get(&owned).unwrap(), "kept");
}

#[test]
fn a_move_needs_stopped_nodes_and_can_be_undone() {
    let bed = Bed::new();
    assert_refused(Store::take_stopped(&bed.settings), &["has no store"]);
    assert_eq!(bed.sql("SELECT to_regnamespace('{s}') IS NULL"), "t");
    let (owned, standby) = (bed.node("a").take_now().unwrap(), bed.connect().unwrap());
    put(&owned, "kept").unwrap();
    assert_refused(Store::take_stopped(&bed.settings), &["node `a` owns it", "Stop all nodes"]);
    owned.check().unwrap();
    drop(owned);

    let stopped = Store::take_stopped(&bed.settings).unwrap();
    assert_eq!(standby.watch().unwrap().owner, None);
    let moved = Moved { backup: "id".into(), to: "/backups/move".into() };
    stopped.mark_moved(&moved).unwrap();
    stopped.close().unwrap();
    assert_eq!(Store::moved(&bed.settings).unwrap(), Some(moved));
    assert_refused(bed.connect(), &["/backups/move", "undo_move()"]);
    assert_refused(standby.watch(), &["/backups/move"]);
    assert_refused(StoreTarget::begin(&bed.settings), &["not empty"]);

    bed.sql("SELECT {s}.undo_move()");
    assert_eq!(get(&standby.take_now().unwrap()).unwrap(), "kept");
}
