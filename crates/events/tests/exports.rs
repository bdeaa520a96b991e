//! Export, import and the end of the engine, with what only its files and threads can cause.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    thread,
};

use handfast_events::{
    Engine, NodeStore, Store,
    store::{Append, Change, Command, Event, Refusal, Version},
    transfer::EventItem,
};
use handfast_log::{
    LogError,
    transfer::{Export, Gap},
};

use crate::scratch::Scratch;

const STREAMS: u64 = 10;
const EVENTS: u64 = 4_000;

fn event(number: u64) -> Event {
    Event {
        stream: format!("s{}", number % STREAMS),
        id: Some(number.to_string()),
        event_type: "X".into(),
        data: format!("secret {number:05} {}", "x".repeat(1_000)).into_bytes(),
        ..Event::default()
    }
}

fn appends(numbers: impl Iterator<Item = u64>) -> Command {
    Command::Append(Append { events: numbers.map(event).collect(), ..Append::default() })
}

/// A store of three segments.
fn filled(scratch: &Scratch) -> Arc<Engine> {
    let store = scratch.open().unwrap();
    for first in (1..=EVENTS).step_by(200) {
        store.carry_out(appends(first..first + 200), 1).unwrap();
    }
    Arc::new(store)
}

fn erase(store: &Engine, stream: u64) {
    let stream = format!("s{stream}");
    let changes = vec![Change::Cut { stream: stream.clone(), before: Version::MAX }];
    store.carry_out(Command::Append(Append { changes, ..Append::default() }), 1).unwrap();
    while store.is_deleting(&stream) {
        thread::yield_now();
    }
    while store.reclaim().unwrap() {}
}

fn rest(export: &mut dyn Export<EventItem>) -> Result<Vec<EventItem>, LogError> {
    std::iter::from_fn(|| export.next().transpose()).collect()
}

fn items(store: &Arc<Engine>) -> Result<Vec<EventItem>, LogError> {
    rest(&mut *Arc::clone(store).export()?)
}

fn import(items: Vec<EventItem>, scratch: &Scratch) -> Arc<Engine> {
    let mut import = Engine::import(&scratch.dir).unwrap();
    items.into_iter().for_each(|item| import.add(item).unwrap());
    import.finish(Gap::None).unwrap();
    Arc::new(scratch.open().unwrap())
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path()).collect();
    files.retain(|file| file.is_file() && file.extension().is_none_or(|end| end != "partial"));
    files.sort();
    files
}

fn find(file: &Path, text: &str) -> Option<usize> {
    fs::read(file).unwrap().windows(text.len()).position(|bytes| bytes == text.as_bytes())
}

fn damage(dir: &Path, number: u64) {
    let file = &files(dir)[0];
    let mut bytes = fs::read(file).unwrap();
    bytes[find(file, &format!("secret {number:05}")).unwrap()] ^= 1;
    fs::write(file, bytes).unwrap();
}

#[test]
fn an_export_that_stands_still_holds_back_no_erasure_and_loses_nothing() {
    let scratch = Scratch::new();
    let store = filled(&scratch);
    let (wanted, size) = (items(&store).unwrap(), store.bytes());
    let mut export = Arc::clone(&store).export().unwrap();
    let mut found: Vec<_> = (0..500).map(|_| export.next().unwrap().unwrap()).collect();
    (0..STREAMS).for_each(|stream| erase(&store, stream));
    assert!(store.bytes() < size - (2 << 20), "segments are packed");
    assert!(files(&scratch.dir).iter().all(|file| find(file, "secret").is_none()));
    found.extend(rest(&mut *export).unwrap());
    assert!(found == wanted);
}

#[test]
fn exports_beside_erasures_have_each_stream_whole_or_cut() {
    let scratch = Scratch::new();
    let store = filled(&scratch);
    thread::scope(|scope| {
        let erasing = scope.spawn(|| (0..STREAMS).for_each(|stream| erase(&store, stream)));
        let mut cut = 0;
        while cut < STREAMS {
            let is_last = erasing.is_finished();
            let items = items(&store).unwrap();
            let is_cut = |item: &&EventItem| matches!(item, EventItem::Stream { .. });
            cut = items.iter().filter(is_cut).count() as u64;
            for (item, number) in items[1..].iter().zip(1..=EVENTS) {
                match item {
                    EventItem::Event { event: found, .. } => {
                        assert!(number % STREAMS >= cut && *found == event(number), "{number}");
                    }
                    _ => assert!(number % STREAMS < cut, "{item:?}"),
                }
            }
            assert!(!is_last || cut == STREAMS);
        }
    });
}

#[test]
fn damage_ends_an_export_unless_its_loss_was_accepted() {
    let scratch = Scratch::new();
    drop(filled(&scratch));
    damage(&scratch.dir, 7);
    let mut export = Arc::new(scratch.open().unwrap()).export().unwrap();
    let error = rest(&mut *export).unwrap_err().to_string();
    assert!(error.contains("after position 6") && error.contains("accept-loss"), "{error}");
    assert!(export.next().is_err(), "it must not go on behind the damage");
    drop(export);

    fs::write(scratch.dir.join("accept-loss"), "").unwrap();
    drop(scratch.open().unwrap());
    let found = items(&Arc::new(scratch.open().unwrap())).unwrap();
    let places = found.iter().filter(|item| matches!(item, EventItem::Event { .. }));
    assert!(places.map(|item| item.place().unwrap().0).eq((1..=EVENTS).filter(|n| *n != 7)));
    let copy = Scratch::new();
    assert!(items(&import(found.clone(), &copy)).unwrap() == found);

    damage(&scratch.dir, 8);
    let after_more = items(&Arc::new(scratch.open().unwrap()));
    assert!(matches!(after_more, Err(LogError::Damaged { .. })));
}

#[test]
fn a_missing_segment_ends_an_export() {
    for missing in [0, 1] {
        let scratch = Scratch::new();
        drop(filled(&scratch));
        fs::remove_file(&files(&scratch.dir)[missing]).unwrap();
        let found = items(&Arc::new(scratch.open().unwrap()));
        assert!(matches!(found, Err(LogError::Damaged { .. })), "segment {missing}");
    }
}

#[test]
fn an_export_fails_when_its_store_is_shut_down() {
    let scratch = Scratch::new();
    let store = filled(&scratch);
    let mut export = Arc::clone(&store).export().unwrap();
    store.shut_down().unwrap();
    assert!(matches!(export.next(), Err(LogError::Unavailable { .. })));
    assert!(matches!(items(&store), Err(LogError::Unavailable { .. })));
}

#[test]
fn an_interrupted_import_does_not_open_and_can_be_repeated() {
    let (source, copy) = (Scratch::new(), Scratch::new());
    let wanted = items(&filled(&source)).unwrap();
    // Another store may live inside the directory.
    fs::create_dir_all(copy.dir.join("inner")).unwrap();
    let mut interrupted = Engine::import(&copy.dir).unwrap();
    wanted[..3_000].iter().for_each(|item| interrupted.add(item.clone()).unwrap());
    assert!(matches!(copy.open(), Err(LogError::Owned { .. })));
    drop(interrupted);
    assert!(matches!(copy.open(), Err(LogError::Unusable { .. })));
    assert!(items(&import(wanted.clone(), &copy)).unwrap() == wanted);
    assert!(copy.dir.join("inner").exists());

    assert!(matches!(Engine::import(&copy.dir), Err(LogError::Unusable { .. })));
    fs::remove_dir_all(copy.dir.join("index")).unwrap();
    assert!(items(&Arc::new(copy.open().unwrap())).unwrap() == wanted);
}

#[test]
fn an_import_never_finishes_after_an_item_was_refused() {
    let copy = Scratch::new();
    let mut import = Engine::import(&copy.dir).unwrap();
    import.add(EventItem::Head { last: 0, at_ms: 0 }).unwrap();
    import.add(EventItem::RolledBack { branch: String::new() }).unwrap_err();
    import.finish(Gap::None).unwrap_err();
    assert!(copy.open().is_err());
}

#[test]
fn a_panic_of_the_writer_is_a_failure_and_frees_the_directory() {
    let scratch = Scratch::new();
    let store = scratch.open().unwrap();
    let (sender, reached) = mpsc::channel();
    let done = Box::new(move |_| {
        sender.send(()).unwrap();
        panic!("a defect");
    });
    store.submit(appends(1..2), 1, done);
    reached.recv().unwrap();
    assert!(matches!(store.carry_out(appends(2..3), 1), Err(Refusal::Unwritten(_))));
    let failure = store.failure().unwrap();
    assert!(matches!(&*failure, LogError::Panicked { message, .. } if message == "a defect"));
    store.shut_down().unwrap();
    assert_eq!(scratch.open().unwrap().last_position(), 1);
}
