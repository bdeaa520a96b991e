//! The requirements for every engine, as checks. A failed check panics with what is wrong.
//!
//! Every engine runs [`conformance`]. One that a node can run on also runs [`node_conformance`].

use std::{ops::ControlFlow, sync::Arc, thread, time::Duration};

use handfast_log::{LogError, transfer::Import};

use crate::{
    NodeStore,
    query::{Filter, Item, Query},
    store::{
        Append, Change, Check, Command, Conflict, Event, Expect, From, Position, Receipt, Refusal,
        Store, Stream, Version,
    },
    transfer::EventItem,
};

mod appends;
mod branches;
mod moves;
mod node;
mod reads;
mod streams;

/// How the suite creates and opens stores of an engine.
pub struct Engine<'a, S> {
    /// Makes a new, empty store.
    pub fresh: &'a mut dyn FnMut() -> S,
    /// Simulates the death of the process, and opens the store again.
    pub reopen: &'a mut dyn FnMut(S) -> S,
}

/// Runs every check.
///
/// # Panics
/// If the engine fails one.
pub fn conformance<S: Store>(mut engine: Engine<'_, S>) {
    for check in CHECKS.into_iter().flatten() {
        check(&mut Stores { engine: &mut engine });
    }
    order_has_no_gaps_for_a_reader(&(engine.fresh)());
}

/// Where one store is kept: a directory, or tables. It outlives the stores that it opens.
pub trait Home {
    /// Opens the store as its owner. The first call makes it, unless it was imported.
    ///
    /// # Errors
    /// An engine may refuse while the store has another owner.
    fn open(&self) -> Result<Arc<dyn NodeStore>, LogError>;

    /// Begins an import. The store was never opened.
    ///
    /// # Errors
    /// The suite expects none.
    fn import(&self) -> Result<Box<dyn Import<EventItem>>, LogError>;
}

/// Makes a new, empty [`Home`].
pub type Fresh<'a> = dyn FnMut() -> Box<dyn Home> + 'a;

/// Runs every check of a [`NodeStore`], with those of [`move_conformance`] within the engine.
///
/// # Panics
/// If the engine fails one.
pub fn node_conformance(fresh: &mut Fresh<'_>) {
    node::CHECKS.iter().for_each(|check| check(fresh));
    check_moves(moves::Moving { from: fresh, to: None, homes: Vec::new() });
}

/// Checks that a store behaves the same after it has moved from one engine to another. This also
/// runs the checks of [`conformance`], with a move wherever they open a store again.
///
/// # Panics
/// If it does not.
pub fn move_conformance(from: &mut Fresh<'_>, to: &mut Fresh<'_>) {
    check_moves(moves::Moving { from, to: Some(to), homes: Vec::new() });
}

fn check_moves(mut moving: moves::Moving<'_, '_, '_>) {
    for check in moves::CHECKS {
        check(&mut moving);
        moving.homes.clear();
    }
    for check in CHECKS.into_iter().flatten() {
        check(&mut moving);
        moving.homes.clear();
    }
}

const CHECKS: [&[Run]; 4] = [appends::CHECKS, reads::CHECKS, streams::CHECKS, branches::CHECKS];

/// One check.
type Run = fn(&mut dyn Opener);

/// An [`Engine`] of any kind.
trait Opener {
    fn fresh(&mut self) -> Arc<dyn Store + '_>;
    /// Runs `before` on a new store, and `after` when it was opened again.
    fn reopened(&mut self, before: &mut dyn FnMut(&dyn Store), after: &mut dyn FnMut(&dyn Store));
}

struct Stores<'a, 'e, S> {
    engine: &'a mut Engine<'e, S>,
}

impl<S: Store> Opener for Stores<'_, '_, S> {
    fn fresh(&mut self) -> Arc<dyn Store + '_> {
        Arc::new((self.engine.fresh)())
    }

    fn reopened(&mut self, before: &mut dyn FnMut(&dyn Store), after: &mut dyn FnMut(&dyn Store)) {
        let store = (self.engine.fresh)();
        before(&store);
        after(&(self.engine.reopen)(store));
    }
}

/// Four writers, and a reader that must never see a position before the one below it.
fn order_has_no_gaps_for_a_reader<S: Store>(store: &S) {
    const EACH: u64 = 250;
    thread::scope(|scope| {
        for writer in 0..4 {
            scope.spawn(move || {
                for number in 0..EACH {
                    let events = (0..=number % 3).map(|_| event(&format!("w{writer}"), "Happened"));
                    append(store, events.collect());
                }
            });
        }
        let all = (0..EACH).map(|number| number % 3 + 1).sum::<u64>() * 4;
        let mut seen = 0;
        while seen < all {
            let waited = store.wait(seen, Duration::from_secs(10));
            assert!(waited > seen, "nothing after {seen} for 10 s");
            let before = seen;
            let looked = store.read(seen, &Filter::default(), 1_000, &mut |event| {
                seen += 1;
                assert_eq!(event.position, seen);
                ControlFlow::Continue(())
            });
            assert_eq!(looked.expect("read"), seen, "after {before}");
        }
        assert_eq!(store.last_position(), all);
    });
}

/// An event as it is compared, with its place.
type Place = (Position, String, Version);

fn event(stream: &str, event_type: &str) -> Event {
    let (stream, event_type) = (stream.into(), event_type.into());
    Event { stream, event_type, data: b"{}".to_vec(), ..Event::default() }
}

fn tagged(stream: &str, event_type: &str, tags: &[&str]) -> Event {
    Event { tags: strings(tags), ..event(stream, event_type) }
}

fn with_id(id: &str, event: Event) -> Event {
    Event { id: Some(id.into()), ..event }
}

fn strings(texts: &[&str]) -> Vec<String> {
    texts.iter().map(ToString::to_string).collect()
}

/// A query of one item.
fn query(types: &[&str], tags: &[&str]) -> Query {
    Query { items: vec![Item { types: strings(types), tags: strings(tags) }] }
}

fn expects(stream: &str, expect: Expect) -> Check {
    Check::Stream { stream: stream.into(), expect }
}

fn close(stream: &str) -> Change {
    Change::Close { stream: stream.into() }
}

fn cut(stream: &str, before: Version) -> Change {
    Change::Cut { stream: stream.into(), before }
}

fn append(store: &dyn Store, events: Vec<Event>) -> Receipt {
    try_append(store, Append { events, ..Append::default() }).expect("append")
}

fn try_append(store: &dyn Store, append: Append) -> Result<Receipt, Refusal> {
    store.carry_out(Command::Append(append), 1_000)
}

fn change(store: &dyn Store, changes: Vec<Change>) {
    try_append(store, Append { changes, ..Append::default() }).expect("change");
}

/// The conflicts of a command that must have some.
fn conflicts(result: Result<Receipt, Refusal>) -> Vec<Conflict> {
    match result {
        Err(Refusal::Conflict(conflicts)) => conflicts,
        other => panic!("not refused by a condition: {other:?}"),
    }
}

fn read_all(store: &dyn Store) -> Vec<Place> {
    read(store, &Filter::default())
}

/// All that pass a filter, read in pages of different lengths.
fn read(store: &dyn Store, filter: &Filter) -> Vec<Place> {
    let pages = [1, 2, 3, 1_000].map(|limit| {
        let (mut places, mut after) = (Vec::new(), 0);
        while after < store.last_position() {
            let before = (places.len(), after);
            after = (store.read(after, filter, limit, &mut |event| {
                places.push((event.position, event.stream.into(), event.version));
                ControlFlow::Continue(())
            }))
            .expect("read");
            assert!(after > before.1 && places.len() <= before.0 + limit, "{after}, {before:?}");
        }
        places
    });
    for page in &pages[1..] {
        assert_eq!(page, &pages[0], "the length of pages makes no difference");
    }
    pages[0].clone()
}

/// The versions of a stream, up or down.
fn versions(store: &dyn Store, stream: &str, from: From) -> Vec<Version> {
    read_stream(store, stream, from, usize::MAX).1
}

fn read_stream(
    store: &dyn Store,
    stream: &str,
    from: From,
    limit: usize,
) -> (Stream, Vec<Version>) {
    let mut versions = Vec::new();
    let state = store.read_stream(stream, from, limit, &mut |event| {
        assert_eq!(event.stream, stream);
        versions.push(event.version);
        ControlFlow::Continue(())
    });
    (state.expect("read"), versions)
}
