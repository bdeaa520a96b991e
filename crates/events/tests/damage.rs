//! Files are damaged; the store must then name what is lost, and never be less in silence.

mod inner;

use std::{
    collections::BTreeMap,
    fs,
    ops::ControlFlow,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use handfast_events::{
    Engine, Store,
    query::Filter,
    store::{Append, Change, Command, Event, From, ReadError, Refusal, Version},
};
use handfast_log::{LogError, sqlite::ACCEPTED_LOSS};

use crate::scratch::Scratch;

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> =
        files.filter(|path| path.extension().is_some_and(|end| end == "segment")).collect();
    files.sort();
    files
}

fn append(store: &Engine, number: u64) -> Result<u64, Refusal> {
    let event = Event {
        stream: format!("stream-{}", number % 7),
        event_type: "X".into(),
        data: format!("event {number:05} {}", "x".repeat(100)).into_bytes(),
        ..Event::default()
    };
    let append = Append { events: vec![event], ..Append::default() };
    store.carry_out(Command::Append(append), 1).map(|receipt| receipt.first)
}

/// A store with so many events.
fn filled(count: u64) -> Scratch {
    let scratch = Scratch::new();
    let store = scratch.open().unwrap();
    (1..=count).for_each(|number| assert_eq!(append(&store, number).unwrap(), number));
    drop(store);
    scratch
}

/// The data of all events by position, and the positions that are named as damaged.
fn read_all(store: &Engine) -> (BTreeMap<u64, String>, Vec<u64>) {
    let (mut there, mut damaged, mut after) = (BTreeMap::new(), Vec::new(), 0);
    while after < store.last_position() {
        let read = store.read(after, &Filter::default(), 50, &mut |event| {
            let data = String::from_utf8(event.data.to_vec()).unwrap();
            assert!(there.insert(event.position, data).is_none(), "{} twice", event.position);
            ControlFlow::Continue(())
        });
        after = match read {
            Ok(looked) => looked,
            Err(ReadError::Damaged { after, next }) => {
                let next = next.unwrap_or(store.last_position() + 1);
                damaged.extend(after + 1..next);
                next - 1
            }
            Err(error) => panic!("{error}"),
        };
    }
    (there, damaged)
}

/// Where the data of an event is in its segment.
fn place(bytes: &[u8], number: u64) -> usize {
    let text = format!("event {number:05}");
    bytes.windows(text.len()).position(|window| window == text.as_bytes()).unwrap()
}

#[test]
fn a_damaged_event_is_named_and_hides_no_other() {
    let scratch = filled(300);
    scratch.open().unwrap().close().unwrap();
    edit(&segments(&scratch.dir)[0], |bytes| {
        let at = place(bytes, 100);
        bytes[at + 20] ^= 1;
        // The head of the frame, so that its length is unknown.
        let at = place(bytes, 200);
        bytes[at - 60..at].fill(0);
    });
    let store = scratch.open().unwrap();
    let (there, damaged) = read_all(&store);
    // The zeros reach into the event before.
    assert!(damaged == [100, 200] || damaged == [100, 199, 200], "{damaged:?}");
    assert_eq!(there.len() + damaged.len(), 300);
    let stream = format!("stream-{}", 100 % 7);
    let (mut versions, mut from) = (Vec::new(), 1);
    loop {
        let read = store.read_stream(&stream, From::Up(from), 100, &mut |event| {
            versions.push(event.version);
            ControlFlow::Continue(())
        });
        from = versions.last().map_or(1, |last| last + 1);
        match read {
            Ok(stream) if from > stream.last => break,
            Ok(_) => {}
            Err(ReadError::DamagedStream { version, .. }) => {
                assert_eq!(version, from);
                versions.push(version);
                from += 1;
            }
            Err(error) => panic!("{error}"),
        }
    }
    assert_eq!(versions, (1..=43).collect::<Vec<_>>());
    assert_eq!(append(&store, 301).unwrap(), 301);
}

#[test]
fn a_lost_end_is_refused_and_left_alone() {
    let scratch = filled(300);
    type Damage = fn(&Path);
    let damages: [(&str, Damage); 5] = [
        ("the last event", |dir| {
            edit(&segments(dir)[0], |bytes| {
                let at = place(bytes, 300);
                bytes[at] ^= 1;
            });
        }),
        ("an event of the end", |dir| {
            edit(&segments(dir)[0], |bytes| {
                let at = place(bytes, 290);
                bytes[at - 60..at + 10].fill(0);
            });
        }),
        ("a file that was cut", |dir| {
            edit(&segments(dir)[0], |bytes| bytes.truncate(20_000));
        }),
        ("a file that is missing", |dir| fs::remove_file(&segments(dir)[0]).unwrap()),
        ("an older copy", |dir| {
            edit(&segments(dir)[0], |bytes| {
                let at = place(bytes, 250);
                bytes[at - 60..].fill(0);
            });
        }),
    ];
    for (what, damage) in damages {
        let image = Scratch::image(&scratch.dir);
        // Otherwise the index knows more of the end than the watermark.
        fs::remove_dir_all(image.dir.join("index")).unwrap();
        damage(&image.dir);
        let before =
            segments(&image.dir).iter().map(|path| fs::read(path).unwrap()).collect::<Vec<_>>();
        for _ in 0..2 {
            let Err(error) = image.open() else { panic!("{what}: it was opened") };
            assert!(matches!(error, LogError::Damaged { .. }), "{what}: {error}");
            assert!(error.to_string().contains("accept-loss"), "{error}");
        }
        let after =
            segments(&image.dir).iter().map(|path| fs::read(path).unwrap()).collect::<Vec<_>>();
        assert!(before == after, "{what}: a refusal has changed something");

        fs::write(image.dir.join("accept-loss"), "").unwrap();
        let store = image.open().unwrap();
        let kept = read_all(&store).0;
        assert!(kept.len() < 300 && kept.keys().all(|position| *position <= 300), "{what}");
        let next = append(&store, 301).unwrap();
        assert!(next > ACCEPTED_LOSS, "{what}: no position is used again");
        drop(store);
        let store = image.open().unwrap();
        assert_eq!(append(&store, 302).unwrap(), next + 1, "{what}: once");
    }
}

/// After a loss of power, parts of the last write may be on disk, and the watermark may be old.
#[test]
fn a_write_that_was_not_synced_is_dropped() {
    let scratch = Scratch::new();
    let store = scratch.open().unwrap();
    (1..=50).for_each(|number| assert_eq!(append(&store, number).unwrap(), number));
    let before = Scratch::image(&scratch.dir);
    let events = (51..=54).map(|number| Event {
        stream: "a".into(),
        event_type: "X".into(),
        data: format!("event {number:05} {}", "x".repeat(2_000)).into_bytes(),
        ..Event::default()
    });
    let append_all = Append { events: events.collect(), ..Append::default() };
    store.carry_out(Command::Append(append_all), 1).unwrap();
    drop(store);
    for lost in 51..=54 {
        let image = Scratch::image(&scratch.dir);
        fs::remove_dir_all(image.dir.join("index")).unwrap();
        fs::copy(before.dir.join("watermark"), image.dir.join("watermark")).unwrap();
        edit(&segments(&image.dir)[0], |bytes| {
            let at = place(bytes, lost);
            bytes[at + 500..at + 1_012].fill(0);
        });
        for number in 51..=53 {
            let store = image.open().unwrap();
            assert_eq!(read_all(&store).0.len() as u64, number - 1, "all of it or nothing");
            assert_eq!(append(&store, number).unwrap(), number);
        }
        let (there, damaged) = read_all(&image.open().unwrap());
        assert_eq!((there.len(), damaged), (53, vec![]));
        assert!(there[&53].starts_with("event 00053 xx"), "{}", there[&53]);
    }
}

/// The disk may have written any of the sectors since the last sync, in any order.
#[test]
fn any_part_of_a_write_that_was_not_synced_is_dropped() {
    let scratch = Scratch::new();
    let store = scratch.open().unwrap();
    (1..=20).for_each(|number| assert_eq!(append(&store, number).unwrap(), number));
    let before = Scratch::image(&scratch.dir);
    let event = |number: usize| Event {
        stream: "a".into(),
        event_type: "X".into(),
        data: format!("event {number:05} {}", "x".repeat(number * 37 % 900)).into_bytes(),
        ..Event::default()
    };
    let events = (21..=60).map(event).collect();
    let last = Command::Append(Append { events, ..Append::default() });
    store.carry_out(last, 1).unwrap();
    drop(store);
    let new = fs::read(&segments(&scratch.dir)[0]).unwrap();
    let (mut random, mut whole) = (7_u64, 0);
    for round in 0..100 {
        let image = Scratch::image(&before.dir);
        edit(&segments(&image.dir)[0], |bytes| {
            let sectors = bytes.chunks_mut(512).zip(new.chunks(512));
            for (sector, new) in sectors.filter(|(sector, new)| sector != new) {
                random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                // Few are lost in some rounds, and most in others.
                if (random >> 33) % 40 >= round % 40 {
                    sector.copy_from_slice(new);
                }
            }
        });
        let store = image.open().unwrap();
        let (there, damaged) = read_all(&store);
        assert!([20, 60].contains(&there.len()) && damaged.is_empty(), "round {round}");
        whole += usize::from(there.len() == 60);
        assert_eq!(append(&store, 1).unwrap(), there.len() as u64 + 1);
        drop(store);
        assert_eq!(read_all(&image.open().unwrap()).0.len(), there.len() + 1);
    }
    assert!((1..50).contains(&whole), "{whole}");
}

#[test]
fn one_wrong_bit_anywhere_loses_nothing_in_silence() {
    let scratch = filled(200);
    let whole = read_all(&scratch.open().unwrap()).0;
    let used = {
        let bytes = fs::read(&segments(&scratch.dir)[0]).unwrap();
        bytes.iter().rposition(|byte| *byte != 0).unwrap()
    };
    let (mut refused, mut named) = (0, 0);
    for index in 0..150 {
        let image = Scratch::image(&scratch.dir);
        let file = segments(&image.dir)[0].clone();
        edit(&file, |bytes| bytes[used * index / 150] ^= 1 << (index % 8));
        match image.open() {
            Ok(store) => {
                let (there, damaged) = read_all(&store);
                assert_eq!(there.len() + damaged.len(), 200, "byte {}", used * index / 150);
                assert!(there.iter().all(|(position, data)| whole[position] == *data));
                named += damaged.len();
            }
            Err(LogError::Damaged { .. }) => refused += 1,
            Err(error) => panic!("{error}"),
        }
    }
    assert!(named + refused > 140, "{named} named, {refused} refused");
}

#[test]
fn a_damaged_index_is_made_again() {
    let scratch = filled(300);
    scratch.open().unwrap().close().unwrap();
    let whole = read_all(&scratch.open().unwrap());
    let files = fs::read_dir(scratch.dir.join("index")).unwrap();
    let files: Vec<_> = files.map(|entry| entry.unwrap().file_name()).collect();
    assert!(files.len() >= 2, "{files:?}");
    for file in files {
        for damage in [
            |bytes: &mut Vec<u8>| bytes.clear(),
            |bytes: &mut Vec<u8>| {
                let at = bytes.len() - 9;
                bytes[at] ^= 4;
            },
        ] {
            let image = Scratch::image(&scratch.dir);
            edit(&image.dir.join("index").join(&file), damage);
            let store = image.open().unwrap();
            assert_eq!(read_all(&store), whole);
            assert_eq!(append(&store, 301).unwrap(), 301);
        }
    }
}

/// Also if a transaction has appended it, or has not.
#[test]
fn what_is_deleted_is_not_on_disk() {
    let scratch = Scratch::new();
    let store = scratch.open().unwrap();
    let secret = |stream: &str| Append {
        events: vec![Event {
            stream: stream.into(),
            event_type: "X".into(),
            data: b"a secret".to_vec(),
            ..Event::default()
        }],
        ..Append::default()
    };
    let run = |command| drop(store.carry_out(command, 1).unwrap());
    run(Command::Append(secret("a")));
    for branch in ["done".to_owned(), "undone".into()] {
        run(Command::Prepare { branch, append: secret("a") });
    }
    run(Command::Commit { branch: "done".into() });
    run(Command::Rollback { branch: "undone".into() });
    let changes = vec![Change::Cut { stream: "a".into(), before: Version::MAX }];
    run(Command::Append(Append { changes, ..Append::default() }));
    let is_there = || {
        let bytes = fs::read(&segments(&scratch.dir)[0]).unwrap();
        bytes.windows(8).any(|window| window == b"a secret")
    };
    // Another thread deletes.
    let started = Instant::now();
    while is_there() {
        assert!(started.elapsed() < Duration::from_secs(20), "it is still there");
    }
    drop(store);
    fs::remove_dir_all(scratch.dir.join("index")).unwrap();
    let store = scratch.open().unwrap();
    assert_eq!((store.last_position(), read_all(&store)), (2, (BTreeMap::new(), vec![])));
    assert_eq!(append(&store, 3).unwrap(), 3);
}

/// The index remembers a prepared branch, and the journal has deleted what it had prepared.
#[test]
fn a_branch_that_ended_since_the_last_checkpoint_stays_ended() {
    let scratch = Scratch::new();
    let event = Event { stream: "a".into(), event_type: "X".into(), ..Event::default() };
    let append = Append { events: vec![event; 3], ..Append::default() };
    let store = scratch.open().unwrap();
    for branch in ["done", "undone", "open"] {
        let prepare = Command::Prepare { branch: branch.into(), append: append.clone() };
        store.carry_out(prepare, 1).unwrap();
    }
    store.close().unwrap();
    let store = scratch.open().unwrap();
    let commit = || Command::Commit { branch: "done".into() };
    let receipt = store.carry_out(commit(), 1).unwrap();
    store.carry_out(Command::Rollback { branch: "undone".into() }, 1).unwrap();
    for _ in 0..2 {
        let image = Scratch::image(&scratch.dir);
        let store = image.open().unwrap();
        assert_eq!(store.prepared().unwrap(), [("open".to_owned(), 1)]);
        assert_eq!(store.carry_out(commit(), 1).unwrap().versions, receipt.versions);
        assert_eq!(store.last_position(), 3);
    }
}

/// The opening does not read all of the index, so this shows later.
#[test]
fn a_damaged_block_of_the_index_ends_the_store_until_the_next_start() {
    let scratch = filled(300);
    scratch.open().unwrap().close().unwrap();
    let files = fs::read_dir(scratch.dir.join("index")).unwrap();
    let mut files = files.map(|entry| entry.unwrap().path());
    let run = files.find(|path| path.extension().is_some_and(|end| end == "run")).unwrap();
    edit(&run, |bytes| bytes[100] ^= 1);
    let store = scratch.open().unwrap();
    let refused =
        (0..7).filter(|number| matches!(append(&store, *number), Err(Refusal::Unwritten(_))));
    assert!(refused.count() > 0);
    assert!(store.failure().is_some());
    drop(store);
    let store = scratch.open().unwrap();
    let last = store.last_position();
    assert_eq!(read_all(&store).0.len() as u64, last);
    assert_eq!(append(&store, 301).unwrap(), last + 1);
}

/// When there is no room for the next file, appends are refused and lose nothing, and go on when
/// there is.
#[test]
fn without_room_nothing_is_appended_and_nothing_is_lost() {
    let scratch = Scratch::new();
    let store = scratch.open().unwrap();
    // In the place of the next segment, which cannot be made then.
    let obstacle = scratch.dir.join(format!("{:020}.partial", 1 << 20));
    fs::create_dir(&obstacle).unwrap();
    let mut number = 1;
    let refusal = loop {
        match append(&store, number) {
            Ok(position) => assert_eq!(position, number),
            Err(refusal) => break refusal,
        }
        number += 1;
        assert!(number < 100_000, "it never ends");
    };
    assert!(matches!(refusal, Refusal::Unwritten(_)), "{refusal}");
    assert!(store.failure().is_none());
    assert_eq!(read_all(&store).0.len() as u64, number - 1);
    fs::remove_dir(&obstacle).unwrap();
    assert_eq!(append(&store, number).unwrap(), number);
    drop(store);
    assert_eq!(read_all(&scratch.open().unwrap()).0.len() as u64, number);
}

#[test]
fn a_file_that_is_removed_while_it_is_open_ends_the_store() {
    let scratch = Scratch::new();
    let store = scratch.open().unwrap();
    append(&store, 1).unwrap();
    fs::remove_file(&segments(&scratch.dir)[0]).unwrap();
    let refusal = append(&store, 2).unwrap_err();
    assert!(matches!(refusal, Refusal::Unknown(_)), "{refusal}");
    assert!(matches!(&*store.failure().unwrap(), LogError::Gone { .. }));
    let refusal = append(&store, 3).unwrap_err();
    assert!(matches!(refusal, Refusal::Unwritten(_)), "{refusal}");
    assert_eq!(store.last_position(), 1);
}

#[test]
fn only_one_process_has_a_store() {
    let scratch = Scratch::new();
    let _store = scratch.open().unwrap();
    assert!(matches!(scratch.open(), Err(LogError::Owned { .. })));
}

/// The power fails while a deleted event is overwritten: only the first half of it is new.
#[test]
fn a_torn_deletion_is_finished_at_the_next_start() {
    let scratch = Scratch::new();
    let store = scratch.open().unwrap();
    let event = Event {
        stream: "a".into(),
        event_type: "X".into(),
        data: vec![7; 600],
        ..Event::default()
    };
    let run = |append| drop(store.carry_out(Command::Append(append), 1).unwrap());
    run(Append { events: vec![event; 2], ..Append::default() });
    let old = fs::read(&segments(&scratch.dir)[0]).unwrap();
    let changes = vec![Change::Cut { stream: "a".into(), before: 2 }];
    run(Append { changes, ..Append::default() });
    while store.is_deleting("a") {}

    let image = Scratch::image(&scratch.dir);
    let mut torn = fs::read(&segments(&image.dir)[0]).unwrap();
    let first = handfast_log::journal::FIRST;
    let announced = [&first.to_le_bytes(), &torn[first as usize..1_000]].concat();
    torn[512..1_000].copy_from_slice(&old[512..1_000]);
    fs::write(&segments(&image.dir)[0], torn).unwrap();
    assert!(matches!(image.open(), Err(LogError::Damaged { .. })));
    fs::write(image.dir.join("replacements"), announced).unwrap();
    assert_eq!(image.open().unwrap().last_position(), 2);
    assert!(!image.dir.join("replacements").exists());
}
