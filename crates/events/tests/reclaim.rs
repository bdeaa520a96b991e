//! Deleted events give their space back, and nothing else changes.

use std::{
    collections::BTreeMap,
    fs,
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
};

use handfast_events::{
    Engine, Store as _,
    query::Filter,
    store::{Append, Change, Command, Event, ReadError, Version},
};

use crate::scratch::Scratch;

const STREAMS: [&str; 4] = ["stays", "a", "b", "c"];

/// A hundred events of about 5 kB, the streams in turn.
fn batch(number: usize) -> Command {
    let event = |index: usize| Event {
        stream: STREAMS[index % 4].into(),
        id: Some(format!("{number}/{index}")),
        event_type: "T".into(),
        // Zeros of its own must not be taken for those of a deleted event.
        data: [STREAMS[index % 4].repeat(20).as_bytes(), &vec![0; index * 100]].concat(),
        ..Event::default()
    };
    Command::Append(Append { events: (0..100).map(event).collect(), ..Append::default() })
}

/// A store whose first three segments are full.
fn filled(scratch: &Scratch) -> Engine {
    let store = scratch.open().unwrap();
    (0..15).for_each(|number| drop(store.carry_out(batch(number), 1).unwrap()));
    store
}

fn cut(store: &Engine, stream: &str, before: Version) {
    let changes = vec![Change::Cut { stream: stream.into(), before }];
    store.carry_out(Command::Append(Append { changes, ..Append::default() }), 1).unwrap();
    while store.is_deleting(stream) {
        thread::yield_now();
    }
}

fn reclaim(store: &Engine) {
    while store.reclaim().unwrap() {}
}

/// The data of all events that can be read, by position.
fn all(store: &Engine) -> BTreeMap<u64, Vec<u8>> {
    let (mut events, mut after) = (BTreeMap::new(), 0);
    while after < store.last_position() {
        let read = store.read(after, &Filter::default(), 1_000, &mut |event| {
            events.insert(event.position, event.data.into());
            ControlFlow::Continue(())
        });
        after = match read {
            Err(ReadError::Damaged { next: Some(next), .. }) => next - 1,
            read => read.unwrap(),
        };
    }
    events
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    let mut files: Vec<_> = files.filter(|f| f.extension() == Some("segment".as_ref())).collect();
    files.sort();
    files
}

/// The size of the first three segments.
fn size(dir: &Path) -> u64 {
    segments(dir)[..3].iter().map(|file| file.metadata().unwrap().len()).sum()
}

#[test]
fn space_comes_back_and_all_else_reads_as_before() {
    let scratch = Scratch::new();
    let store = filled(&scratch);
    reclaim(&store);
    let full = size(&scratch.dir);
    cut(&store, "a", Version::MAX);
    cut(&store, "b", Version::MAX);
    let before = all(&store);
    // What was deleted before a start is found, too.
    store.close().unwrap();
    let store = scratch.open().unwrap();
    reclaim(&store);
    assert!(size(&scratch.dir) < full * 6 / 10, "{} of {full}", size(&scratch.dir));
    assert!(all(&store) == before && before.len() == 750);

    // A packed file is overwritten in place, and packed again.
    cut(&store, "c", Version::MAX);
    let has_c = |file| fs::read(file).unwrap().windows(20).any(|part| part == [b'c'; 20]);
    assert!(!segments(&scratch.dir)[..3].iter().any(has_c));
    reclaim(&store);
    assert!(size(&scratch.dir) < full * 3 / 10, "{} of {full}", size(&scratch.dir));
    let before = all(&store);
    store.close().unwrap();

    fs::remove_dir_all(scratch.dir.join("index")).unwrap();
    let store = scratch.open().unwrap();
    assert!(all(&store) == before && before.len() == 375);
    assert!(store.carry_out(batch(1), 1).unwrap().is_repeated, "ids are still known");
    assert_eq!(store.carry_out(batch(99), 1).unwrap().first, 1_501);
}

#[test]
fn packing_neither_disturbs_readers_nor_brings_deleted_events_back() {
    let scratch = Scratch::new();
    let (store, is_over) = (filled(&scratch), AtomicBool::new(false));
    cut(&store, "a", Version::MAX);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Relaxed) {
                store.reclaim().unwrap();
                thread::yield_now();
            }
        });
        let reader = scope.spawn(|| {
            for before in (1..=376).step_by(25) {
                cut(&store, "b", before);
                cut(&store, "c", before);
                assert_eq!(all(&store).len() as u64, 375 + 2 * (376 - before));
            }
        });
        let read = reader.join();
        is_over.store(true, Relaxed);
        read.unwrap();
    });
    store.close().unwrap();
    assert_eq!(all(&scratch.open().unwrap()).len(), 375);
}

#[test]
fn damage_to_a_packed_file_stays_where_it_is() {
    let scratch = Scratch::new();
    let store = filled(&scratch);
    STREAMS[1..].iter().for_each(|stream| cut(&store, stream, Version::MAX));
    reclaim(&store);
    let before = all(&store);
    store.close().unwrap();
    let whole = fs::read(&segments(&scratch.dir)[1]).unwrap();
    // The head, the list of blocks, the first run, and some others.
    let others = (1..8).map(|part| whole.len() * part / 8);
    for at in [10, 35, 64, 72, 101, 64 + 129 * 4].into_iter().chain(others) {
        let image = Scratch::image(&scratch.dir);
        let mut bytes = whole.clone();
        bytes[at] ^= 0x55;
        fs::write(&segments(&image.dir)[1], bytes).unwrap();
        let found = all(&image.open().unwrap());
        assert!(found.iter().all(|(position, data)| before[position] == *data), "{at}");
        assert!(found.len() + 12 >= before.len(), "{at}: {} are left", found.len());
    }
}

#[test]
fn after_a_loss_the_store_goes_on_in_a_packed_file() {
    let scratch = Scratch::new();
    let store = filled(&scratch);
    STREAMS[1..].iter().for_each(|stream| cut(&store, stream, Version::MAX));
    reclaim(&store);
    store.close().unwrap();
    let files = segments(&scratch.dir);
    files[2..].iter().for_each(|file| fs::remove_file(file).unwrap());
    let whole = fs::read(&files[1]).unwrap();
    fs::write(&files[1], &whole[..whole.len() / 2]).unwrap();
    fs::write(scratch.dir.join("accept-loss"), "").unwrap();
    let store = scratch.open().unwrap();
    let left = all(&store).len();
    store.carry_out(batch(99), 1).unwrap();
    store.close().unwrap();
    assert!(left > 50, "{left}");
    assert_eq!(all(&scratch.open().unwrap()).len(), left + 100);
}

#[test]
fn the_prepared_copies_of_finished_branches_are_reclaimed() {
    let scratch = Scratch::new();
    let store = scratch.open().unwrap();
    for number in 0..15 {
        let (Command::Append(append), branch) = (batch(number), format!("b{number}")) else {
            unreachable!()
        };
        store.carry_out(Command::Prepare { branch: branch.clone(), append }, 1).unwrap();
        store.carry_out(Command::Rollback { branch }, 1).unwrap();
    }
    store.close().unwrap();
    reclaim(&scratch.open().unwrap());
    assert!(size(&scratch.dir) < 200_000, "{}", size(&scratch.dir));
}
