//! The engine for tables: the contract, the same answers as the engine for files, and failures.

use std::{
    cell::RefCell,
    ops::{ControlFlow, RangeInclusive},
    sync::{Arc, mpsc},
    thread,
};

use handfast_events::{
    NodeStore, Store,
    conformance::{self, Home, conformance, move_conformance, node_conformance},
    engine::{Budget, QUEUE_MAX},
    query::{Filter, Item, Query},
    store::{Append, Change, Check, Command, Event, Expect, Found, From, Receipt, Refusal},
    tables::{
        Changes, EventPage, EventRow, EventScan, Keys, Loaded, MemoryTables, PageSize, Row, Start,
        StreamRow, TableImport, TableStore, Tables, compare_with_engine,
    },
    transfer::EventItem,
};
use handfast_log::{
    LogError,
    transfer::{Export, Gap, Import},
};
use parking_lot::Mutex;

use crate::scratch::Scratch;

#[test]
fn tables_in_memory_conform() {
    let last = RefCell::new(MemoryTables::default());
    let open = || TableStore::open(last.borrow().take_over()).unwrap();
    conformance(conformance::Engine {
        fresh: &mut || {
            last.take();
            open()
        },
        reopen: &mut |_deposed| open(),
    });
}

fn in_memory() -> Box<dyn Home> {
    Box::new(MemoryTables::default())
}

#[test]
fn tables_in_memory_can_run_a_node() {
    node_conformance(&mut in_memory);
}

#[test]
fn a_store_moves_between_files_and_tables() {
    let mut in_files = || Box::new(Scratch::new()) as Box<dyn Home>;
    move_conformance(&mut in_files, &mut in_memory);
    move_conformance(&mut in_memory, &mut in_files);
}

#[test]
fn tables_answer_as_the_engine_does() {
    for seed in 0..4 {
        compare_with_engine(&mut in_memory, &Scratch::new().dir, seed, 75);
    }
}

/// A call of the tables that a test watches.
enum Call<'a> {
    Load,
    /// The changes are visible, but the store does not know that yet.
    Written(&'a Changes),
}

type Hook = Box<dyn Fn(Call<'_>) -> Result<(), LogError> + Send + Sync>;

/// Tables whose calls can be counted, held up, or made to fail.
struct Watched(Box<dyn Tables>, Hook);

fn watched(
    tables: &MemoryTables,
    hook: impl Fn(Call<'_>) -> Result<(), LogError> + Send + Sync + 'static,
) -> Arc<TableStore> {
    Arc::new(TableStore::open(Watched(Box::new(tables.take_over()), Box::new(hook))).unwrap())
}

impl Tables for Watched {
    fn location(&self) -> String {
        self.0.location()
    }

    fn start(&self) -> Result<Start, LogError> {
        self.0.start()
    }

    fn load(&self, keys: &Keys) -> Result<Loaded, LogError> {
        self.1(Call::Load)?;
        self.0.load(keys)
    }

    fn write(&self, changes: &Changes) -> Result<(), LogError> {
        self.0.write(changes)?;
        self.1(Call::Written(changes))
    }

    fn events(&self, scan: &EventScan<'_>) -> Result<EventPage, LogError> {
        self.0.events(scan)
    }

    fn stream_events(
        &self,
        stream: &str,
        versions: RangeInclusive<u64>,
        is_down: bool,
        size: PageSize,
    ) -> Result<Vec<EventRow>, LogError> {
        self.0.stream_events(stream, versions, is_down, size)
    }

    fn streams(&self, prefix: &str, after: &str, limit: usize) -> Result<Vec<StreamRow>, LogError> {
        self.0.streams(prefix, after, limit)
    }

    fn last_before(&self, at_ms: u64, range: RangeInclusive<u64>) -> Result<Option<u64>, LogError> {
        self.0.last_before(at_ms, range)
    }

    fn snapshot(&self) -> Result<Box<dyn Export<Row>>, LogError> {
        self.0.snapshot()
    }

    fn bytes(&self) -> u64 {
        self.0.bytes()
    }
}

fn down() -> LogError {
    LogError::Unavailable { location: "the tables".into(), cause: "the test says so".into() }
}

fn events(stream: &str, count: usize) -> Append {
    let event = Event { stream: stream.into(), event_type: "X".into(), ..Event::default() };
    Append { events: vec![event; count], ..Append::default() }
}

fn cut(stream: &str, before: u64) -> Append {
    Append { changes: vec![Change::Cut { stream: stream.into(), before }], ..Append::default() }
}

fn nothing_of_type(name: &str) -> Append {
    let query = Query { items: vec![Item { types: vec![name.into()], tags: Vec::new() }] };
    Append { checks: vec![Check::Nothing { query, after: 0 }], ..Append::default() }
}

fn append(store: &TableStore, append: Append) -> Result<Receipt, Refusal> {
    store.carry_out(Command::Append(append), 1)
}

fn submit(store: &TableStore, append: Append) -> mpsc::Receiver<Result<Receipt, Refusal>> {
    let (sender, answer) = mpsc::channel();
    store.submit(Command::Append(append), 1, Box::new(move |result| drop(sender.send(result))));
    answer
}

fn positions(store: &TableStore) -> Vec<u64> {
    let (mut positions, mut after) = (Vec::new(), 0);
    while after < store.last_position() {
        let visit = &mut |event: handfast_events::store::Recorded<'_>| {
            positions.push(event.position);
            ControlFlow::Continue(())
        };
        after = store.read(after, &Filter::default(), 100, visit).unwrap();
    }
    positions
}

fn items(mut export: Box<dyn Export<EventItem>>) -> Vec<EventItem> {
    std::iter::from_fn(|| export.next().unwrap()).collect()
}

/// A store whose writes each report their changes, and then wait for a word to go on. Without the
/// sender of those words, they fail.
fn stepped(tables: &MemoryTables) -> (Arc<TableStore>, mpsc::Receiver<Changes>, mpsc::Sender<()>) {
    let ((report, writes), (go_on, words)) = (mpsc::channel(), mpsc::channel());
    let words = Mutex::new(words);
    let store = watched(tables, move |call| {
        let Call::Written(changes) = call else { return Ok(()) };
        let _ = report.send(changes.clone());
        words.lock().recv().map_err(|_| down())
    });
    (store, writes, go_on)
}

#[test]
fn waiting_commands_share_one_write_and_the_queue_is_bounded() {
    let (store, writes, go_on) = stepped(&MemoryTables::default());
    submit(&store, events("a", 1));
    writes.recv().unwrap();
    let next = |version| {
        let checks = vec![Check::Stream { stream: "a".into(), expect: Expect::Version(version) }];
        submit(&store, Append { checks, ..events("a", 1) })
    };
    let answers: Vec<_> = (1..=QUEUE_MAX as u64).map(next).collect();
    assert!(matches!(append(&store, events("a", 1)), Err(Refusal::Busy(_))));
    go_on.send(()).unwrap();
    let changes = writes.recv().unwrap();
    assert_eq!((changes.events.len(), changes.streams.len()), (QUEUE_MAX, 1));
    go_on.send(()).unwrap();
    for (position, answer) in (2..).zip(answers) {
        assert_eq!(answer.recv().unwrap().unwrap().first, position);
    }
}

#[test]
fn readers_never_see_a_write_that_is_not_acknowledged() {
    let tables = MemoryTables::default();
    append(&tables.open(), events("a", 2)).unwrap();
    let (store, writes, go_on) = stepped(&tables);
    let events = [events("a", 1).events, events("b", 1).events].concat();
    let answer = submit(&store, Append { events, ..cut("a", 2) });
    writes.recv().unwrap();
    let sees_the_old_state = || {
        let mut versions = Vec::new();
        let state = store.read_stream("a", From::Up(1), 9, &mut |event| {
            versions.push(event.version);
            ControlFlow::Continue(())
        });
        assert_eq!(store.streams("", "", 9).unwrap().streams, [("a".into(), state.unwrap())]);
        assert_eq!((versions, positions(&store)), (vec![1, 2], vec![1, 2]));
    };
    sees_the_old_state();
    drop(go_on);
    assert!(matches!(answer.recv().unwrap(), Err(Refusal::Unknown(_))));
    sees_the_old_state();
    assert!(store.failure().is_some() && Arc::clone(&store).export().is_err());
    assert!(matches!(append(&store, Append::default()), Err(Refusal::Unwritten(_))));
    assert_eq!(positions(&tables.open()), [2, 3, 4]);
}

#[test]
fn a_refusal_waits_until_the_tables_confirm_the_owner() {
    let (store, writes, go_on) = stepped(&MemoryTables::default());
    let answer = submit(&store, cut("nobody", 1));
    assert!(writes.recv().unwrap().is_empty() && answer.try_recv().is_err());
    drop(go_on);
    assert!(matches!(answer.recv().unwrap(), Err(Refusal::Unknown(_))));
}

#[test]
fn a_failed_load_refuses_its_batch_and_another_owner_ends_the_store() {
    let (tables, fault) = (MemoryTables::default(), Mutex::new(Some(down())));
    let store = watched(&tables, move |_| fault.lock().take().map_or(Ok(()), Err));
    assert!(matches!(append(&store, events("a", 1)), Err(Refusal::Unwritten(_))));
    assert_eq!(append(&store, events("a", 1)).unwrap().first, 1);
    assert!(store.failure().is_none());
    let second = tables.open();
    assert!(matches!(append(&store, events("a", 1)), Err(Refusal::Unwritten(_))));
    assert!(matches!(store.failure().as_deref(), Some(LogError::Deposed { .. })));
    assert!(matches!(store.prepared(), Err(LogError::Deposed { .. })));
    assert_eq!(append(&second, events("a", 1)).unwrap().first, 2);
}

#[test]
fn a_panic_ends_the_store_and_is_answered() {
    let store = watched(&MemoryTables::default(), |_| panic!("on purpose"));
    assert!(matches!(append(&store, events("a", 1)), Err(Refusal::Unknown(_))));
    assert!(matches!(store.failure().as_deref(), Some(LogError::Panicked { .. })));
}

#[test]
fn a_long_cut_hides_at_once_and_is_erased_in_steps_also_by_the_next_owner() {
    let tables = MemoryTables::default();
    let first = tables.open();
    (0..3).for_each(|_| drop(append(&first, events("a", 900)).unwrap()));
    let (store, writes, go_on) = stepped(&tables);
    go_on.send(()).unwrap();
    append(&store, cut("a", 2_700)).unwrap();
    assert_eq!(writes.recv().unwrap().erase, []);
    assert_eq!(writes.recv().unwrap().erase, [("a".into(), 1..1_001)]);
    assert!(store.is_deleting("a"));
    assert_eq!(positions(&store), [2_700]);
    drop(go_on);
    store.shut_down().unwrap();
    let (store, writes, go_on) = stepped(&tables);
    for versions in [1_001..2_001, 2_001..2_700] {
        assert_eq!(writes.recv().unwrap().erase, [("a".into(), versions)]);
        assert!(store.is_deleting("a"));
        assert_eq!(positions(&store), [2_700]);
        go_on.send(()).unwrap();
    }
    while store.is_deleting("a") {
        thread::yield_now();
    }
    let size = PageSize { rows: 9, bytes: 1 };
    assert_eq!(tables.take_over().stream_events("a", 1..=2_700, false, size).unwrap().len(), 1);
}

#[test]
fn a_query_finds_what_came_after_its_search_however_much_that_is() {
    let store = MemoryTables::default().open();
    let command = Command::Append(nothing_of_type("Rare"));
    let searched = store.search(&command, Budget::FULL).unwrap();
    let mut rare = events("a", 1);
    rare.events[0].event_type = "Rare".into();
    append(&store, rare).unwrap();
    // More than the writer remembers.
    let mut long = events("a", 1_000);
    long.events.iter_mut().for_each(|event| event.tags = vec!["t".repeat(256); 20]);
    append(&store, long).unwrap();
    let Err(Refusal::Conflict(found)) = store.carry_out_searched(command, searched, 1) else {
        panic!("the check has passed");
    };
    assert_eq!(found[0].found, Found::Event(1));
}

#[test]
fn an_export_is_of_one_moment_and_an_import_merges_its_writes() {
    let store = MemoryTables::default().open();
    let mut long = events("a", 5);
    long.events.iter_mut().for_each(|event| event.data = vec![7; 1 << 20]);
    append(&store, Append { changes: cut("a", 2).changes, ..long }).unwrap();
    append(&store, events("a", 1)).unwrap();
    let export = Arc::clone(&store).export().unwrap();
    append(&store, Append { changes: cut("a", 7).changes, ..events("a", 1) }).unwrap();
    let (items, copy) = (items(export), MemoryTables::default());
    let mut import = copy.import();
    items.iter().for_each(|item| import.add(item.clone()).unwrap());
    import.finish(Gap::None).unwrap();
    let copy = copy.open();
    assert_eq!(positions(&copy), [2, 3, 4, 5, 6]);
    assert_eq!(append(&copy, events("a", 1)).unwrap().versions, [7]);
}

#[test]
fn an_import_needs_empty_tables_which_do_not_open_until_it_has_finished() {
    let (tables, head) = (MemoryTables::default(), EventItem::Head { last: 0, at_ms: 0 });
    TableImport::new(tables.take_over()).add(head.clone()).unwrap();
    assert!(matches!(TableStore::open(tables.take_over()), Err(LogError::Unusable { .. })));
    let again = TableImport::new(tables.take_over()).add(head);
    assert!(again.unwrap_err().to_string().contains("not empty"));
}
