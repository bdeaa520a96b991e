//! The suite that every [`Storage`] passes. Its logs and event stores have suites of their own.
//!
//! Each case takes a function that opens the same storage, which is empty at first.

use std::{ops::ControlFlow, sync::Arc};

use handfast_core::machine::Summary;
use handfast_events::{
    NodeStore,
    store::{Append, Command, Event, From},
};
use handfast_log::{Batch, Change, LogError, NodeLog};

use crate::{Collection, LogName, Storage, StoreName};

/// Opens the storage under test. A storage that deposes its owner does so here.
pub type Open<'a> = &'a dyn Fn() -> Result<Arc<dyn Storage>, LogError>;

/// Makes a test of each case. `$new` gives a closure that fits [`Open`], for a new storage.
#[macro_export]
macro_rules! storage_conformance {
    ($new:expr) => {
        $crate::storage_conformance!($new; parts_are_separate_and_outlast_a_close,
            a_log_is_handed_out_once, the_log_of_flows_is_made_on_demand,
            documents_are_replaced_listed_and_removed,
            a_closed_storage_takes_no_writes, there_is_one_owner);
    };
    ($new:expr; $($case:ident),*) => {$(
        #[test]
        fn $case() {
            $crate::conformance::$case(&$new);
        }
    )*};
}

fn batch(text: &str) -> Batch {
    let mut batch = Batch::default();
    batch.push(Change {
        stream: "s".into(),
        records: vec![format!("{text:?}")],
        snapshot: false,
        open: true,
        kept: false,
        summary: Summary::default(),
    });
    batch
}

fn append(store: &dyn NodeStore, text: &str) -> bool {
    let (stream, event_type) = ("s".into(), "T".into());
    let event = Event { stream, event_type, data: text.into(), ..Event::default() };
    let append = Append { events: vec![event], ..Append::default() };
    store.carry_out(Command::Append(append), 1).is_ok()
}

fn events(store: &dyn NodeStore) -> Vec<String> {
    let mut found = Vec::new();
    let read = store.read_stream("s", From::Up(1), 10, &mut |event| {
        found.push(String::from_utf8_lossy(event.data).into_owned());
        ControlFlow::Continue(())
    });
    read.expect("it can be read");
    found
}

fn records(log: &mut dyn NodeLog) -> Vec<String> {
    log.read("s").expect("it can be read").into_iter().map(|entry| entry.body).collect()
}

/// Two valid names of a collection, in their order.
fn names(collection: Collection) -> [String; 2] {
    match collection {
        Collection::Sagas | Collection::Flows => [".Order.1.json".into(), "order.1.json".into()],
        Collection::Snapshots => ["0a".repeat(32), "f0".repeat(32)],
        Collection::State => [Collection::PROJECTIONS.into(), Collection::RETENTION_CLOCK.into()],
    }
}

/// Each part has its own content, and has it after the next opening.
pub fn parts_are_separate_and_outlast_a_close(open: Open<'_>) {
    let storage = open().expect("it opens");
    let cluster = storage.cluster().clone();
    assert!(storage.store(StoreName::Events).is_some(), "the users' store is always there");
    for name in LogName::ALL {
        let mut log = storage.take_log(name).expect("it is there");
        assert_eq!(*log.cluster(), cluster);
        log.append(&batch(&format!("{name:?}")), 1).expect("it is appended");
        log.close_boxed().expect("it closes");
    }
    for name in StoreName::ALL {
        assert!(append(&*storage.make_store(name).expect("it is made"), &format!("{name:?}")));
    }
    for collection in Collection::ALL {
        let put = storage.documents(collection).put(&names(collection)[0], &[collection as u8]);
        put.expect("it is stored");
    }
    storage.close().expect("it closes");

    // The first one is still there: closing it must have been enough.
    let again = open().expect("it opens again");
    assert_eq!(*again.cluster(), cluster);
    for name in LogName::ALL {
        let mut log = again.take_log(name).expect("it is there");
        assert_eq!(records(&mut *log), [format!("\"{name:?}\"")]);
    }
    for name in StoreName::ALL {
        assert_eq!(events(&*again.store(name).expect("it is there")), [format!("{name:?}")]);
    }
    for collection in Collection::ALL {
        let found = again.documents(collection).get(&names(collection)[0]).expect("it is read");
        assert_eq!(found, Some(vec![collection as u8]));
    }
}

/// Two users of one log would both think that they own it.
pub fn a_log_is_handed_out_once(open: Open<'_>) {
    let storage = open().expect("it opens");
    let _log = storage.take_log(LogName::Locks).expect("it is there");
    assert!(storage.take_log(LogName::Locks).is_err());
}

/// It is there from its first taking on, and only an owner can make it.
pub fn the_log_of_flows_is_made_on_demand(open: Open<'_>) {
    let unused = open().expect("it opens");
    unused.close().expect("it closes");
    assert!(unused.take_log(LogName::Flows).is_err());

    let storage = open().expect("it opens again");
    assert!(storage.reader(LogName::Flows).is_none());
    let log = storage.take_log(LogName::Flows).expect("it is made");
    assert_eq!((log.last_position(), log.accepted_loss()), (0, None));
    assert!(storage.reader(LogName::Flows).is_some());
    assert!(storage.take_log(LogName::Flows).is_err());
    let id = log.id();
    log.close_boxed().and_then(|()| storage.close()).expect("it closes");

    let again = open().expect("it opens again");
    assert!(again.reader(LogName::Flows).is_some());
    assert_eq!(again.take_log(LogName::Flows).expect("it is there").id(), id);
}

/// The contract of [`Documents`](handfast_log::Documents).
pub fn documents_are_replaced_listed_and_removed(open: Open<'_>) {
    let storage = open().expect("it opens");
    for collection in Collection::ALL {
        let (documents, [first, second]) = (storage.documents(collection), names(collection));
        let listed = |after: &str, limit| documents.names(after, limit).expect("they are listed");
        assert_eq!(documents.get(&first).expect("it is read"), None);
        for (name, content) in [(&second, &b""[..]), (&first, b"old"), (&first, b"\0\xffnew")] {
            documents.put(name, content).expect("it is stored");
            assert_eq!(documents.get(name).expect("it is read").as_deref(), Some(content));
        }
        assert_eq!(listed("", 9), [&*first, &*second]);
        assert_eq!(listed("", 1), [&*first]);
        assert_eq!(listed(&first, 9), [&*second]);
        for _ in 0..2 {
            documents.remove(&first).expect("it is removed");
        }
        assert_eq!(listed("", 9), [second]);
        for bad in ["", "../x.json", "a/b.json", "\0"] {
            assert!(documents.put(bad, b"x").is_err(), "{bad:?}");
        }
    }
}

/// Whoever still holds a part after the close cannot change it under the next owner.
pub fn a_closed_storage_takes_no_writes(open: Open<'_>) {
    let storage = open().expect("it opens");
    let store = storage.store(StoreName::Events).expect("it is there");
    let documents = storage.documents(Collection::Sagas);
    for _ in 0..2 {
        storage.close().expect("it closes");
    }
    assert!(storage.check().is_err());
    assert!(!append(&*store, "late"));
    assert!(documents.put("late.1.json", b"{}").is_err());
    assert!(storage.make_store(StoreName::Subjects).is_err());
}

/// A second opening is refused, or the first owner can neither write nor pass `check`.
pub fn there_is_one_owner(open: Open<'_>) {
    let first = open().expect("it opens");
    let mut logs = LogName::ALL.map(|name| first.take_log(name).expect("it is there"));
    let stores = StoreName::ALL.map(|name| first.make_store(name).expect("it is made"));
    let second = open();
    let may_write = second.is_err();
    assert_eq!(first.check().is_ok(), may_write);
    for log in &mut logs {
        assert_eq!(log.append(&batch("first"), 1).is_ok(), may_write);
        assert_eq!(log.check().is_ok(), may_write);
    }
    for store in stores {
        assert_eq!(append(&*store, "first"), may_write);
    }
    for collection in Collection::ALL {
        let put = first.documents(collection).put(&names(collection)[0], b"first");
        assert_eq!(put.is_ok(), may_write);
    }
    let Ok(second) = second else { return };
    second.check().expect("it is the owner");
    let mut log = second.take_log(LogName::Transactions).expect("it is there");
    assert!(log.epoch() > logs[0].epoch());
    assert_eq!(records(&mut *log), [""; 0]);
    assert_eq!(events(&*second.store(StoreName::Events).expect("it is there")), [""; 0]);
}
