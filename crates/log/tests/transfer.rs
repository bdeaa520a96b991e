//! The bytes of items; and exports and imports of the embedded engine.

use std::{fs, iter, os::unix::fs::PermissionsExt, thread};

use handfast_core::id::Cluster;
use handfast_log::{
    Entry, Log, LogError, NodeLog, Sqlite, files,
    sqlite::AcceptedLoss,
    transfer::{AgeNote, Gap, LogHead, LogItem, StreamHead},
};

use crate::scratch::{Scratch, busy_log, read_all, write};

struct Random(u64);

impl Random {
    /// Of any length in bits.
    fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        self.0.rotate_left(32) >> (self.0 >> 58)
    }

    fn flag(&mut self) -> bool {
        self.number() % 2 == 1
    }

    fn text(&mut self) -> String {
        let length = self.number() % 70;
        (0..length).map(|_| ['a', '\0', '雪', ' '][self.number() as usize % 4]).collect()
    }

    fn item(&mut self, kind: u32) -> LogItem {
        let [a, b, c, d] = [(); 4].map(|()| self.number());
        match kind % 5 {
            0 => LogItem::Head(LogHead {
                cluster: Cluster::new(&format!("c{}", a % 1_000)).unwrap(),
                id: a,
                secret: [(); 32].map(|()| self.number() as u8),
                epoch: b as u32,
                last_position: c,
                open_ms: d,
                accepted_loss: self.flag().then_some(AcceptedLoss { epoch: c as u32, position: b }),
            }),
            1 => LogItem::Age(AgeNote { open_ms: a, position: b }),
            2 => LogItem::Held(self.text()),
            3 => LogItem::Stream(StreamHead {
                name: self.text(),
                state: self.text(),
                label: self.text(),
                mark: self.flag().then(|| self.text()),
                open: self.flag(),
                kept: self.flag(),
                first_position: a,
                last_position: b,
                last_version: c,
                changed_at_ms: d,
            }),
            _ => LogItem::Record(Entry { position: a, version: b, at_ms: c, body: self.text() }),
        }
    }
}

fn bytes(item: &LogItem) -> Vec<u8> {
    let mut bytes = Vec::new();
    item.write(&mut bytes);
    bytes
}

#[test]
fn an_item_is_read_from_exactly_its_bytes() {
    let mut random = Random(1);
    for kind in 0..1_000 {
        let item = random.item(kind);
        let mut written = bytes(&item);
        assert_eq!(LogItem::read(&written).as_ref(), Some(&item));
        assert!((0..written.len()).all(|end| LogItem::read(&written[..end]).is_none()), "{item:?}");
        assert_eq!(LogItem::read(&[&written[..], &[0]].concat()), None);
        let changed = random.number() as usize % written.len();
        written[changed] = random.number() as u8;
        if let Some(other) = LogItem::read(&written) {
            assert_eq!(LogItem::read(&bytes(&other)), Some(other));
        }
    }
}

#[test]
fn the_bytes_of_items_never_change() {
    let head = LogHead {
        cluster: Cluster::new("c").unwrap(),
        id: 300,
        secret: [7; 32],
        epoch: 2,
        last_position: 3,
        open_ms: 4,
        accepted_loss: Some(AcceptedLoss { epoch: 5, position: 6 }),
    };
    let expected = [&b"\x01\x01c\xac\x02"[..], &[7; 32], &[2, 3, 4, 1, 5, 6]].concat();
    assert_eq!(bytes(&LogItem::Head(head)), expected);
    assert_eq!(bytes(&LogItem::Age(AgeNote { open_ms: 8, position: 9 })), [2, 8, 9]);
    assert_eq!(bytes(&LogItem::Held("n".into())), b"\x03\x01n");
    let stream = StreamHead {
        name: "n".into(),
        state: "s".into(),
        label: "l".into(),
        mark: Some("m".into()),
        open: true,
        kept: false,
        first_position: 1,
        last_position: 2,
        last_version: 3,
        changed_at_ms: 4,
    };
    assert_eq!(bytes(&LogItem::Stream(stream)), b"\x04\x05\x01n\x01s\x01l\x01m\x01\x02\x03\x04");
    let record = Entry { position: 1, version: 2, at_ms: 3, body: "{}".into() };
    assert_eq!(bytes(&LogItem::Record(record)), b"\x05\x01\x02\x03\x02{}");
}

fn items(log: &Sqlite) -> Vec<LogItem> {
    let mut export = log.reader().export().unwrap();
    let items: Vec<_> = iter::from_fn(|| export.next().unwrap()).collect();
    assert_eq!(export.estimate(), items.len() as u64);
    items
}

fn import(to: &Scratch, items: &[LogItem], gap: Gap) {
    let mut import = Sqlite::import(&to.dir).unwrap();
    items.iter().for_each(|item| import.add(item.clone()).unwrap());
    import.finish(gap).unwrap();
}

#[test]
fn an_unfinished_import_is_never_opened_and_can_be_repeated() {
    let (from, to) = (Scratch::new(), Scratch::new());
    let mut source = busy_log(&from);
    let items = items(&source);
    let mut begun = Sqlite::import(&to.dir).unwrap();
    items[..100].iter().for_each(|item| begun.add(item.clone()).unwrap());
    assert!(matches!(to.open(), Err(LogError::Owned { .. })));
    drop(begun);
    assert!(matches!(to.open(), Err(LogError::Unusable { .. })));
    import(&to, &items, Gap::None);
    assert_eq!(fs::metadata(to.path("log.db")).unwrap().permissions().mode() & 0o777, 0o600);
    let mut log = to.open().unwrap();
    assert_eq!((log.epoch(), log.last_position()), (source.epoch() + 1, 400));
    assert_eq!(read_all(&mut log).unwrap(), read_all(&mut source).unwrap());
}

#[test]
fn a_restore_begins_as_an_accepted_loss_does() {
    let (from, to) = (Scratch::new(), Scratch::new());
    let items = items(&busy_log(&from));
    import(&to, &items, Gap::Lost);
    let log = to.open().unwrap();
    let loss = log.accepted_loss().unwrap();
    assert_eq!((loss.epoch, loss.position), (log.epoch(), log.last_position()));
    assert_eq!(log.held().unwrap().len(), 10);
    let again = Scratch::new();
    import(&again, &items, Gap::Lost);
    assert!(again.open().unwrap().last_position() > loss.position, "the same export, later");
    assert!(loss.position < 1 << 53, "JavaScript reads it exactly");
}

#[test]
fn closing_ends_an_export_and_leaves_one_file() {
    let scratch = Scratch::new();
    let mut log = busy_log(&scratch);
    let mut export = log.reader().export().unwrap();
    write(&mut log, 400..410);
    log.close().unwrap();
    assert!(!scratch.path("log.db-wal").exists());
    let error = (0..10).find_map(|_| export.next().err());
    assert!(matches!(error, Some(LogError::Unavailable { .. })), "{error:?}");
}

#[test]
fn a_damaged_record_is_not_exported() {
    let scratch = Scratch::new();
    busy_log(&scratch).close().unwrap();
    let database = rusqlite::Connection::open(scratch.path("log.db")).unwrap();
    database.execute("UPDATE record SET body = '{}' WHERE position = 200", []).unwrap();
    drop(database);
    let log = scratch.open().unwrap();
    let mut export = log.reader().export().unwrap();
    let error = (0..500).find_map(|_| export.next().err());
    assert!(matches!(error, Some(LogError::DamagedStream { .. })), "{error:?}");
    assert!(export.next().is_err(), "it does not skip the stream");
}

#[test]
fn a_replaced_file_is_always_whole() {
    let dir = tempfile::tempdir().unwrap();
    let path = &dir.path().join("file");
    thread::scope(|scope| {
        for byte in 0..4 {
            scope.spawn(move || {
                for round in 0..25 {
                    files::replace(path, &[byte; 50_000], round == 0).unwrap();
                    let read = fs::read(path).unwrap();
                    assert!(read == [read[0]; 50_000]);
                }
            });
        }
    });
    assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
    fs::create_dir(dir.path().join("directory")).unwrap();
    assert!(files::replace(&dir.path().join("directory"), b"", false).is_err());
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2, "nothing else is left");
}
