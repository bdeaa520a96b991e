//! A test for any [`Tables`](super::Tables): random commands must give what the engine for files
//! gives.

use std::{
    ops::ControlFlow,
    path::Path,
    sync::{Arc, mpsc},
};

use handfast_log::transfer::{Gap, Import};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{
    Engine, NodeStore,
    conformance::Fresh,
    engine::Budget,
    query::{Filter, Item, Query},
    store::{Append, Change, Check, Command, Event, Expect, From, Position, Reset, Version},
    transfer::EventItem,
};

/// Gives the same batches of commands to a [`TableStore`](super::TableStore) from `fresh` and to an
/// [`Engine`] in the empty directory `dir`, and compares answers, reads and exports. Every 10
/// rounds both are opened again, and every 30 each is replaced by an import of the other's export.
///
/// # Panics
/// At the first difference, with the seed and the round.
pub fn compare_with_engine(fresh: &mut Fresh<'_>, dir: &Path, seed: u64, rounds: usize) {
    let path = |number: usize| dir.join(number.to_string());
    let open_engine = |number| Arc::new(Engine::open(&path(number)).expect("open the engine"));
    let mut random = Random { seed, count: 0, round: 0, last: 0, sent: Vec::new() };
    let (mut home, mut number) = (fresh(), 0);
    let (mut engine, mut tables) = (open_engine(0), home.open().expect("open the tables"));
    for round in 1..=rounds {
        let place = format!("seed {seed}, round {round}");
        (random.round, random.last) = (round as u64, crate::Store::last_position(&*engine));
        let mut batch = random.list(1, 12, |random| (random.command(), random.time()));
        // Old branches must end, or their holds would soon refuse everything.
        batch.push((Command::Rollback { branch: format!("b{}", round.saturating_sub(2)) }, 0));
        let (wanted, found) =
            (carry_out(&*engine, &batch, false), carry_out(&*tables, &batch, true));
        for (command, (wanted, found)) in batch.iter().zip(wanted.iter().zip(&found)) {
            assert_eq!(found, wanted, "{place}: {command:?}");
        }
        if round % 10 == 0 {
            let (of_engine, of_tables) = (export(engine.clone()), export(tables.clone()));
            assert_eq!(sorted(&of_tables), sorted(&of_engine), "{place}: exports");
            engine.shut_down().expect("close the engine");
            tables.shut_down().expect("close the tables");
            if round % 30 == 0 {
                (home, number) = (fresh(), number + 1);
                fill(Engine::import(&path(number)).expect("import"), of_tables);
                fill(home.import().expect("import"), of_engine);
            }
            (engine, tables) = (open_engine(number), home.open().expect("open the tables"));
        }
        let reads = random.reads();
        for (wanted, found) in observe(&*engine, &reads).iter().zip(observe(&*tables, &reads)) {
            assert_eq!(found, *wanted, "{place}: {reads:?}");
        }
    }
}

/// The answers as text. All commands are searched first, so that timing makes no difference.
fn carry_out(store: &dyn NodeStore, batch: &[(Command, u64)], is_one_turn: bool) -> Vec<String> {
    let searched: Vec<_> = batch.iter().map(|each| store.search(&each.0, Budget::FULL)).collect();
    let (release, released) = mpsc::channel::<()>();
    if is_one_turn {
        // The writer stays in this callback until all commands wait.
        let (arrive, arrived) = mpsc::channel::<()>();
        let hold = move |_| {
            drop(arrive);
            let _ = released.recv();
        };
        store.submit(Command::Append(Append::default()), 0, Box::new(hold));
        let _ = arrived.recv();
    }
    let submit = |((command, at_ms), searched): (&(Command, u64), Result<_, _>)| {
        let (sender, answer) = mpsc::channel();
        let done = move |result| drop(sender.send(format!("{result:?}")));
        match searched {
            Ok(searched) => {
                store.submit_searched(command.clone(), searched, *at_ms, Box::new(done))
            }
            Err(refusal) => done(Err(refusal)),
        }
        answer
    };
    let answers: Vec<_> = batch.iter().zip(searched).map(submit).collect();
    drop(release);
    answers.iter().map(|answer| answer.recv().expect("an answer")).collect()
}

fn export(store: Arc<dyn NodeStore>) -> Vec<EventItem> {
    let mut export = store.export().expect("export");
    std::iter::from_fn(|| export.next().expect("an item")).collect()
}

/// Only items with a position have a fixed order, and imports check that.
fn sorted(items: &[EventItem]) -> Vec<String> {
    let mut texts: Vec<_> = items.iter().map(|item| format!("{item:?}")).collect();
    texts.sort();
    texts
}

fn fill(mut import: Box<dyn Import<EventItem>>, items: Vec<EventItem>) {
    items.into_iter().for_each(|item| import.add(item).expect("add an item"));
    import.finish(Gap::None).expect("finish the import");
}

/// The arguments of one read of each kind.
#[derive(Debug)]
struct Reads {
    filter: Filter,
    after: Position,
    stream: String,
    from: From,
    limit: usize,
    at_ms: u64,
}

/// What readers see, as text. Pages may end anywhere, so they are followed to the end.
fn observe(store: &dyn NodeStore, reads: &Reads) -> Vec<String> {
    let Reads { filter, after, stream, from, limit, at_ms } = reads;
    let mut events = Vec::new();
    let visit = &mut |event: crate::store::Recorded<'_>| {
        events.push(format!("{event:?}"));
        ControlFlow::Continue(())
    };
    let state = store.read_stream(stream, *from, *limit, visit).expect("read a stream");
    let (mut up, mut down, mut before) = (*after, Position::MAX, None);
    while before.replace((up, down)) != Some((up, down)) {
        up = store.read(up, filter, *limit, visit).expect("read");
    }
    before = None;
    while before.replace((up, down)) != Some((up, down)) {
        down = store.read_backwards((*after, down), filter, *limit, visit).expect("read back");
    }
    let (mut streams, mut next) = (Vec::new(), Some(String::new()));
    while let Some(after) = next {
        let page = store.streams(&filter.prefix, &after, *limit).expect("list streams");
        streams.extend(page.streams);
        next = page.next;
    }
    let ends = (store.last_position(), store.last_time_ms(), up, down, state);
    let (by_time, prepared) = (store.position_before(*at_ms), store.prepared());
    vec![events.join("\n"), format!("{ends:?} {by_time:?} {prepared:?} {streams:?}")]
}

/// Commands over few names, so that they meet. The names move on, since streams get closed.
struct Random {
    seed: u64,
    count: u64,
    round: u64,
    last: Position,
    sent: Vec<Append>,
}

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.count += 1;
        xxh3_64_with_seed(&self.count.to_le_bytes(), self.seed) % end
    }

    fn list<T>(&mut self, min: u64, max: u64, one: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..min + self.below(max + 1 - min)).map(|_| one(self)).collect()
    }

    fn one_of(&mut self, names: &[&str]) -> String {
        names[self.below(names.len() as u64) as usize].into()
    }

    fn stream(&mut self) -> String {
        format!("{}{}", self.one_of(&["a_", "a%", "B", "é"]), self.round / 8 + self.below(2))
    }

    fn event_type(&mut self) -> String {
        self.one_of(&["X", "Y", "Z", "t"])
    }

    fn tag(&mut self) -> String {
        self.one_of(&["t", "u", "{v,\"}", "NULL", "\\"])
    }

    fn time(&mut self) -> u64 {
        self.round * 10 + self.below(40)
    }

    fn token(&mut self) -> u64 {
        // Tokens use all 64 bits, and these pass the middle.
        (1 << 63) - 8 + self.round / 4 + self.below(3)
    }

    fn query(&mut self) -> Query {
        let item = |random: &mut Self| Item {
            types: random.list(0, 2, Self::event_type),
            tags: random.list(0, 2, Self::tag),
        };
        Query { items: self.list(0, 2, item) }
    }

    fn check(&mut self) -> Check {
        match self.below(3) {
            0 => {
                let all =
                    [Expect::Version(self.below(4)), Expect::None, Expect::Exists, Expect::Any];
                Check::Stream { stream: self.stream(), expect: all[self.below(4) as usize] }
            }
            1 => {
                let after = (self.last + 2).saturating_sub(self.below(12));
                Check::Nothing { query: self.query(), after }
            }
            _ => Check::Fence { lock: self.one_of(&["k", "l"]), token: self.token() },
        }
    }

    fn change(&mut self) -> Change {
        let stream = self.stream();
        match self.below(8) {
            0 => Change::Close { stream },
            1 | 2 => Change::Cut { stream, before: Version::MAX },
            _ => Change::Cut { stream, before: 1 + self.below(5) },
        }
    }

    fn event(&mut self, has_id: bool) -> Event {
        let is_long = self.below(4) == 0;
        Event {
            stream: self.stream(),
            id: has_id.then(|| format!("id-{}", self.round * 20 + self.below(200))),
            event_type: self.event_type(),
            tags: self.list(0, 3, Self::tag),
            // Long enough for the journal to keep the whole short hash when it is erased.
            data: self.list(8, 12, |random| random.below(3) as u8 * 127),
            metadata: self.list(0, 2, |random| random.below(256) as u8),
            schema: if is_long { u32::MAX } else { 0 },
            sealed: if is_long { vec![0, 255] } else { Vec::new() },
            time: if is_long { "2020-01-01T00:00:00Z".into() } else { String::new() },
        }
    }

    fn append(&mut self) -> Append {
        if !self.sent.is_empty() && self.below(5) == 0 {
            let back = self.below(self.sent.len().min(40) as u64) as usize;
            let mut again = self.sent[self.sent.len() - 1 - back].clone();
            if self.below(4) == 0 {
                again.events.iter_mut().for_each(|event| event.data.push(1));
            }
            return again;
        }
        let (has_id, has_checks, has_changes) =
            (self.below(2) == 0, self.below(2), u64::from(self.below(6) == 0));
        let append = Append {
            checks: self.list(has_checks, has_checks * 2, Self::check),
            events: self.list(0, 3, |random| random.event(has_id)),
            changes: self.list(has_changes, has_changes * 2, Self::change),
        };
        self.sent.push(append.clone());
        append
    }

    fn command(&mut self) -> Command {
        let branch = format!("b{}", self.round + self.below(3));
        match self.below(40) {
            0..20 => Command::Append(self.append()),
            20..27 => Command::Prepare { branch, append: self.append() },
            27..32 => Command::Commit { branch },
            32 => Command::Rollback { branch },
            33..36 => Command::Commit { branch: format!("b{}", self.round - 1) },
            36..38 => Command::Rollback { branch: format!("b{}", self.round - 1) },
            38 => Command::Reset(Reset::Fence { lock: "k".into(), token: self.token() }),
            _ => Command::Reset(Reset::Clock),
        }
    }

    fn reads(&mut self) -> Reads {
        let prefix = self.one_of(&["", "", "", "a", "a_", "a%", "b", "é", "a\0"]);
        let from = [From::Up(self.below(4)), From::Down(self.below(6)), From::Down(Version::MAX)];
        Reads {
            filter: Filter { prefix, query: self.query() },
            after: (self.last + 5).saturating_sub(self.below(60)),
            stream: self.stream(),
            from: from[self.below(3) as usize],
            limit: 1 + self.below(12) as usize,
            at_ms: self.below(self.round * 10 + 60),
        }
    }
}
