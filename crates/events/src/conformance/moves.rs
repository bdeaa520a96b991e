//! A store behaves the same after export and import.

use std::{ops::ControlFlow, sync::Arc};

use handfast_log::{
    sqlite::ACCEPTED_LOSS,
    transfer::{Export, Gap},
};

use super::{
    Fresh, Home, Opener, append, change, close, cut, event, expects, node::erased, query, read_all,
    read_stream, tagged, with_id,
};
use crate::{
    NodeStore, Store,
    query::Filter,
    store::{Append, Change, Check, Command, Event, Expect, From, Reset, Version},
    transfer::{EventItem, Order},
};

pub const CHECKS: &[fn(&mut Moving<'_, '_, '_>)] = &[
    a_copy_answers_as_its_source,
    an_export_is_of_one_moment,
    an_empty_store_is_copied,
    positions_skip_ahead_after_a_loss,
    items_that_do_not_fit_are_refused,
];

/// Opens a store again by moving it to another home.
pub struct Moving<'a, 'f, 't> {
    pub from: &'a mut Fresh<'f>,
    /// `None` if it is the same.
    pub to: Option<&'a mut Fresh<'t>>,
    /// Those of the stores that are in use.
    pub homes: Vec<Box<dyn Home>>,
}

impl Opener for Moving<'_, '_, '_> {
    fn fresh(&mut self) -> Arc<dyn Store + '_> {
        self.source()
    }

    fn reopened(&mut self, before: &mut dyn FnMut(&dyn Store), after: &mut dyn FnMut(&dyn Store)) {
        let store = self.source();
        before(&*store);
        after(&*self.copy(items(&store), Gap::None));
    }
}

impl Moving<'_, '_, '_> {
    fn source(&mut self) -> Arc<dyn NodeStore> {
        let home = (self.from)();
        let store = home.open().expect("open");
        self.homes.push(home);
        store
    }

    fn target(&mut self) -> Box<dyn Home> {
        match &mut self.to {
            Some(to) => to(),
            None => (self.from)(),
        }
    }

    fn copy(&mut self, items: Vec<EventItem>, gap: Gap) -> Arc<dyn NodeStore> {
        let home = self.target();
        let mut import = home.import().expect("import");
        items.into_iter().for_each(|item| import.add(item).expect("add"));
        import.finish(gap).expect("finish");
        let store = home.open().expect("open the copy");
        self.homes.push(home);
        store
    }
}

fn items(store: &Arc<dyn NodeStore>) -> Vec<EventItem> {
    rest(Arc::clone(store).export().expect("export"))
}

/// All items, each by way of its bytes.
fn rest(mut export: Box<dyn Export<EventItem>>) -> Vec<EventItem> {
    let (mut items, mut order) = (Vec::new(), Order::default());
    while let Some(item) = export.next().expect("next item") {
        order.check(&item).expect("the order of items");
        let mut bytes = Vec::new();
        item.write(&mut bytes);
        items.push(EventItem::read(&bytes).expect("the bytes of an item"));
    }
    order.finish(Gap::None).expect("the end of the items");
    items
}

/// Items without their order, in which engines may differ.
fn sorted(items: &[EventItem]) -> Vec<String> {
    let mut texts: Vec<_> = items.iter().map(|item| format!("{item:?}")).collect();
    texts.sort();
    texts
}

fn appends(checks: Vec<Check>, events: Vec<Event>, changes: Vec<Change>) -> Command {
    Command::Append(Append { checks, events, changes })
}

fn prepares(branch: &str, checks: Vec<Check>, events: Vec<Event>) -> Command {
    Command::Prepare { branch: branch.into(), append: Append { checks, events, changes: vec![] } }
}

fn fence(lock: &str, token: u64) -> Check {
    Check::Fence { lock: lock.into(), token }
}

/// An event in which no field is empty.
fn full(stream: &str, id: &str) -> Event {
    let (metadata, sealed, time) = (b"about".to_vec(), vec![0, 255], "2020-01-01".into());
    let data = format!("the data of {id}").into_bytes();
    Event {
        data,
        metadata,
        sealed,
        time,
        schema: 3,
        ..with_id(id, tagged(stream, "X", &[id, "t"]))
    }
}

/// Commands that leave every kind of item, with their times.
fn history() -> Vec<(Command, u64)> {
    let nothing = Check::Nothing { query: query(&["Held"], &["h"]), after: 2 };
    let held = vec![expects("held", Expect::None), nothing, fence("kept", 4)];
    let open =
        Append { checks: held, events: vec![full("held", "h")], changes: vec![close("held")] };
    let events = |events| appends(vec![], events, vec![]);
    vec![
        (events(vec![full("cut", "c1"), full("cut", "c2"), full("cut", "c3")]), 100),
        (events(vec![full("gone", "g1"), full("closed", "z")]), 200),
        (events(vec![event("gone", "Y"), event("plain", "Y")]), 900),
        (Command::Reset(Reset::Clock), 300),
        (appends(vec![fence("lock", 5), fence("reset", 9)], vec![], vec![cut("cut", 2)]), 310),
        (appends(vec![fence("lock", 7)], vec![], vec![cut("cut", 3), close("closed")]), 320),
        (Command::Reset(Reset::Fence { lock: "reset".into(), token: 0 }), 330),
        (prepares("done", vec![], vec![full("plain", "d1"), full("other", "d2")]), 400),
        (Command::Commit { branch: "done".into() }, 410),
        (prepares("empty", vec![expects("plain", Expect::Exists)], vec![]), 420),
        (Command::Commit { branch: "empty".into() }, 430),
        (prepares("undone", vec![], vec![full("plain", "u")]), 440),
        (Command::Rollback { branch: "undone".into() }, 450),
        (Command::Rollback { branch: "unknown".into() }, 460),
        (Command::Prepare { branch: "open".into(), append: open }, 470),
        (appends(vec![], vec![full("gone", "g2")], vec![cut("gone", Version::MAX)]), 500),
    ]
}

const STREAMS: [&str; 7] = ["cut", "gone", "closed", "plain", "other", "held", "never"];

fn filled(stores: &mut Moving<'_, '_, '_>) -> Arc<dyn NodeStore> {
    let store = stores.source();
    for (command, at_ms) in history() {
        store.carry_out(command, at_ms).expect("a command of the history");
    }
    store
}

/// All that readers can see.
fn seen(store: &dyn NodeStore) -> Vec<String> {
    let mut seen = vec![format!("{} at {}", store.last_position(), store.last_time_ms())];
    for query in [query(&[], &[]), query(&["Y"], &[]), query(&["X"], &["t"])] {
        let read = store.read(0, &Filter { prefix: String::new(), query }, 1_000, &mut |event| {
            seen.push(format!("{event:?}"));
            ControlFlow::Continue(())
        });
        read.expect("read");
    }
    let streams = STREAMS.map(|name| read_stream(store, name, From::Up(1), 100));
    let times = (0..=20).map(|n| store.position_before(n * 50 + 1).expect("position"));
    let mut prepared = store.prepared().expect("prepared");
    prepared.sort();
    let listed = store.streams("", "", 100).expect("streams");
    seen.push(format!("{streams:?} {:?} {prepared:?} {listed:?}", times.collect::<Vec<_>>()));
    seen
}

/// What the store answers to commands that depend on its past.
fn answers(store: &dyn NodeStore) -> Vec<String> {
    let events = |events| appends(vec![], events, vec![]);
    let fences = ["lock", "reset", "kept"].into_iter().flat_map(|lock| [1, 6].map(|n| (lock, n)));
    let fences = fences.map(|(lock, token)| appends(vec![fence(lock, token)], vec![], vec![]));
    let taken = ["c1", "c3", "g1", "u", "h"].map(|id| events(vec![full("plain", id)]));
    let next = STREAMS.map(|stream| events(vec![event(stream, "Next")]));
    let ends = ["done", "empty", "undone", "unknown", "open"].into_iter().flat_map(|branch| {
        [Command::Commit { branch: branch.into() }, Command::Rollback { branch: branch.into() }]
    });
    let commands = fences.chain(taken).chain([events(vec![tagged("plain", "Held", &["h"])])]);
    let again = history().into_iter().map(|(command, _)| command);
    let commands = commands.chain(next).chain(again).chain(ends);
    commands.map(|command| format!("{:?}", store.carry_out(command, 350))).collect()
}

fn a_copy_answers_as_its_source(stores: &mut Moving<'_, '_, '_>) {
    let source = filled(stores);
    let copy = stores.copy(items(&source), Gap::None);
    assert_eq!(sorted(&items(&copy)), sorted(&items(&source)));
    assert_eq!(seen(&*copy), seen(&*source));
    assert_eq!(answers(&*copy), answers(&*source));
    assert_eq!(seen(&*copy), seen(&*source));
}

/// Also what is erased before the export gets there is in it, and the erasure does not wait.
fn an_export_is_of_one_moment(stores: &mut Moving<'_, '_, '_>) {
    let source = filled(stores);
    let (before, wanted) = (seen(&*source), items(&source));
    let export = Arc::clone(&source).export().expect("export");
    assert!(export.estimate() > 0);
    answers(&*source);
    let streams = &STREAMS[..STREAMS.len() - 1];
    change(&*source, streams.iter().map(|stream| cut(stream, Version::MAX)).collect());
    streams.iter().for_each(|stream| erased(&*source, stream));
    while source.reclaim().expect("reclaim") {}
    let found = rest(export);
    assert_eq!(sorted(&found), sorted(&wanted));
    assert_eq!(seen(&*stores.copy(found, Gap::None)), before);
}

fn an_empty_store_is_copied(stores: &mut Moving<'_, '_, '_>) {
    let found = items(&stores.source());
    assert_eq!(found, [EventItem::Head { last: 0, at_ms: 0 }]);
    assert_eq!(append(&*stores.copy(found, Gap::None), vec![event("a", "X")]).first, 1);
}

fn positions_skip_ahead_after_a_loss(stores: &mut Moving<'_, '_, '_>) {
    let source = filled(stores);
    let copy = stores.copy(items(&source), Gap::Lost);
    let skipped = copy.last_position();
    assert!(skipped >= source.last_position() + ACCEPTED_LOSS, "it goes on after {skipped}");
    assert_eq!(copy.last_time_ms(), source.last_time_ms());
    assert_eq!(read_all(&*copy), read_all(&*source));
    assert_eq!(append(&*copy, vec![event("new", "X")]).first, skipped + 1);
    let kept = source.last_position();
    let has = |position| copy.has_position(position).expect("has_position");
    assert!((1..=kept).chain([skipped, skipped + 1]).all(has), "deleted events count too");
    assert!(![kept + 1, skipped - 1, skipped + 2].into_iter().any(has));
    let wanted = [read_all(&*source), vec![(skipped + 1, "new".into(), 1)]].concat();
    assert_eq!(read_all(&*copy), wanted);

    let estimate = Arc::clone(&copy).export().expect("export").estimate();
    assert!(estimate < 1_000, "skipped positions are no items, but {estimate} are expected");
    assert_eq!(seen(&*stores.copy(items(&copy), Gap::None)), seen(&*copy));
}

fn items_that_do_not_fit_are_refused(stores: &mut Moving<'_, '_, '_>) {
    let head = EventItem::Head { last: 2, at_ms: 5 };
    let at = |position, stream| EventItem::Event {
        position,
        version: position,
        at_ms: 5,
        event: event(stream, "X"),
    };
    let cases = [
        ("nothing", vec![]),
        ("no head", vec![at(1, "a"), at(2, "a")]),
        ("two heads", vec![head.clone(), head.clone(), at(1, "a"), at(2, "a")]),
        ("no end", vec![head.clone(), at(1, "a")]),
        ("beyond the end", vec![head.clone(), at(1, "a"), at(2, "a"), at(3, "a")]),
        ("a position twice", vec![head.clone(), at(1, "a"), at(1, "b"), at(2, "a")]),
        ("no name", vec![head, at(1, ""), at(2, "a")]),
    ];
    for (what, items) in cases {
        let home = stores.target();
        let mut import = home.import().expect("import");
        let added = items.into_iter().try_for_each(|item| import.add(item));
        assert!(added.and_then(|()| import.finish(Gap::None)).is_err(), "{what}");
        let opened = home.open().map_or(0, |store| store.last_position());
        assert_eq!(opened, 0, "{what}: a part of the import can be read");
    }
}
