//! The engine does what the model does, also when it dies in between.

use std::{ops::ControlFlow, sync::mpsc};

use handfast_events::{
    Engine, Store,
    query::{Filter, Item, Query},
    store::{
        Append, Change, Check, Command, Event, Expect, Found, From, Receipt, Refusal, Version,
    },
};

use crate::{model::Model, scratch::Scratch};

/// A result without the names of other branches, of which any may be told.
fn told(result: Result<Receipt, Refusal>) -> String {
    match result {
        Err(Refusal::Conflict(mut conflicts)) => {
            for conflict in &mut conflicts {
                if let Found::Prepared(branch) = &mut conflict.found {
                    branch.clear();
                }
            }
            format!("{conflicts:?}")
        }
        result => format!("{result:?}"),
    }
}

fn event(stream: &str, tag: &str, id: Option<String>) -> Event {
    Event {
        stream: stream.into(),
        id,
        event_type: "X".into(),
        tags: vec![tag.into()],
        ..Event::default()
    }
}

fn nothing(tag: &str, after: u64) -> Check {
    let items = vec![Item { types: vec![], tags: vec![tag.into()] }];
    Check::Nothing { query: Query { items }, after }
}

/// The steps of the exhaustive test, each for streams and tags of its own.
fn step(number: usize, place: usize) -> Command {
    let (a, b, tag) = (format!("a{place}"), format!("b{place}"), format!("t{place}"));
    let expect = |stream: &str, expect| Check::Stream { stream: stream.into(), expect };
    let id = || Some(format!("id{place}"));
    let branch = |name: char| format!("{name}{place}");
    let append = match number {
        0 => Append {
            checks: vec![expect(&a, Expect::None)],
            events: vec![event(&a, "other", id())],
            changes: vec![],
        },
        1 => Append {
            events: vec![event(&b, "other", None), event(&a, &tag, None)],
            ..Append::default()
        },
        2 | 3 => Append {
            checks: vec![expect(&a, Expect::Version(1))],
            events: vec![event(&a, "other", id())],
            changes: vec![],
        },
        4 => Append {
            checks: vec![nothing(&tag, 0)],
            events: vec![event(&b, &tag, None)],
            changes: vec![Change::Close { stream: b }],
        },
        5 => Append {
            changes: vec![Change::Cut { stream: a, before: Version::MAX }],
            ..Append::default()
        },
        6 => return Command::Commit { branch: branch('p') },
        7 => return Command::Commit { branch: branch('q') },
        _ => return Command::Rollback { branch: branch('p') },
    };
    match number {
        3 => Command::Prepare { branch: branch('p'), append },
        4 => Command::Prepare { branch: branch('q'), append },
        _ => Command::Append(append),
    }
}

const STEPS: usize = 9;
const LENGTH: u32 = 4;
/// How many schedules share a store: all those with the same last step.
const SHARED: usize = STEPS.pow(LENGTH - 1);

/// All schedules of four steps, with a crash after each.
#[test]
fn every_small_schedule_is_as_in_the_model() {
    (0..STEPS).for_each(run_schedules);
}

fn run_schedules(last_step: usize) {
    let command = |place: usize, turn: u32| match turn + 1 {
        LENGTH => step(last_step, place),
        _ => step(place / STEPS.pow(turn) % STEPS, place),
    };
    let models: Vec<Model> = (0..SHARED).map(|_| Model::default()).collect();
    let mut scratch = Scratch::new();
    let mut store = scratch.open().unwrap();
    for turn in 0..LENGTH {
        // All at once, so that they share syncs.
        let submit = |place| {
            let (sender, result) = mpsc::channel();
            let done = Box::new(move |result| drop(sender.send(result)));
            store.submit(command(place, turn), 1, done);
            result
        };
        let results: Vec<_> = (0..SHARED).map(submit).collect();
        for (place, result) in results.into_iter().enumerate() {
            let command = command(place, turn);
            let wanted = without_positions(models[place].carry_out(command.clone(), 1));
            let found = without_positions(result.recv().unwrap());
            assert_eq!(found, wanted, "schedule {place}, turn {turn}: {command:?}");
        }
        let image = Scratch::image(&scratch.dir);
        store = image.open().unwrap();
        scratch = image;
    }
    for (place, model) in models.iter().enumerate() {
        for stream in [format!("a{place}"), format!("b{place}")] {
            let there = [&store as &dyn Store, model].map(|store| {
                let mut there = Vec::new();
                let state = store.read_stream(&stream, From::Up(1), 9, &mut |event| {
                    there.push((event.version, event.id.map(str::to_owned), event.tags.len()));
                    ControlFlow::Continue(())
                });
                (state.unwrap(), there)
            });
            assert_eq!(there[0], there[1], "schedule {place}, stream {stream}");
        }
    }
}

/// The schedules share the store, but each has a model of its own, so positions differ.
fn without_positions(result: Result<Receipt, Refusal>) -> String {
    match result {
        Ok(receipt) => format!("{:?}", Receipt { first: receipt.first.min(1), ..receipt }),
        Err(Refusal::Conflict(mut conflicts)) => {
            for conflict in &mut conflicts {
                if let Found::Event(position) | Found::Id(position) = &mut conflict.found {
                    *position = 0;
                }
            }
            told(Err(Refusal::Conflict(conflicts)))
        }
        result => told(result),
    }
}

/// Xorshift.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % end
    }

    fn one<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.below(of.len() as u64) as usize]
    }

    fn stream(&mut self) -> String {
        self.one(&["a", "ab", "b", "c"]).into()
    }

    fn event(&mut self, id: Option<String>) -> Event {
        let mut event = event(&self.stream(), self.one(&["t", "u"]), id);
        event.event_type = self.one(&["X", "Y"]).into();
        if self.below(3) == 0 {
            event.tags.push(self.one(&["t", "v"]).into());
        }
        event.data = vec![b'x'; self.below(3_000) as usize];
        event
    }

    fn query(&mut self) -> Query {
        let mut some = |of: &[&str]| {
            let chosen = of.iter().filter(|_| self.below(3) == 0);
            chosen.map(|name| (*name).to_owned()).collect()
        };
        let mut item = || Item { types: some(&["X", "Y"]), tags: some(&["t", "u", "v"]) };
        let items = vec![item(), item()];
        Query { items: items.into_iter().take(self.below(3) as usize).collect() }
    }

    fn check(&mut self, last: u64) -> Check {
        match self.below(6) {
            0 | 1 => {
                Check::Nothing { query: self.query(), after: last - self.below(last.min(9) + 1) }
            }
            2 => Check::Fence { lock: self.stream(), token: self.below(4) + last / 20 },
            _ => {
                let version = Expect::Version(last / 4 + self.below(4));
                let expect = self.one(&[Expect::Any, Expect::Exists, Expect::None, version]);
                Check::Stream { stream: self.stream(), expect }
            }
        }
    }

    fn append(&mut self, last: u64) -> Append {
        let mut changes = Vec::new();
        match self.below(40) {
            0 => changes.push(Change::Close { stream: self.stream() }),
            1..=3 => {
                let before = self.below(last + 9);
                let before = if before > last / 2 { Version::MAX } else { before };
                changes.push(Change::Cut { stream: self.stream(), before });
            }
            _ => {}
        }
        let has_ids = self.below(2) == 0;
        let first = self.below(last + 3);
        let events =
            (first..first + self.below(4)).map(|id| self.event(has_ids.then(|| format!("{id}"))));
        let events = events.collect();
        let checks = (0..self.below(3)).map(|_| self.check(last)).collect();
        Append { checks, events, changes }
    }

    fn command(&mut self, last: u64) -> Command {
        let branch = format!("{}", self.below(last + 3));
        match self.below(10) {
            0..=5 => Command::Append(self.append(last)),
            6 | 7 => Command::Prepare { branch, append: self.append(last) },
            8 => Command::Commit { branch },
            _ => Command::Rollback { branch },
        }
    }
}

/// Everything that can be read, and what some random readers get.
fn content(store: &dyn Store, random: &mut Random) -> Vec<String> {
    let mut found = vec![format!("{:?}", store.prepared().unwrap())];
    for round in 0..12 {
        let query = if round == 0 { Query::default() } else { random.query() };
        let filter = Filter { prefix: random.one(&["", "", "a", "ab"]).into(), query };
        let read = store.read(0, &filter, 10_000, &mut |event| {
            found.push(format!("{event:?}"));
            ControlFlow::Continue(())
        });
        read.unwrap();
    }
    found.push(format!("{:?}", store.streams("", "", 100).unwrap().streams));
    found
}

#[test]
fn random_schedules_are_as_in_the_model() {
    for seed in 1..=40_u64 {
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let model = Model::default();
        let mut scratch = Scratch::new();
        let mut store: Engine = scratch.open().unwrap();
        let mut history = Vec::new();
        for _ in 0..120 {
            let command = random.command(model.last_position());
            let mut text = format!("{command:?}").replace("120, ", "");
            text.truncate(600);
            history.push(text);
            let at_ms = 1_000 + random.below(100);
            let wanted = told(model.carry_out(command.clone(), at_ms));
            let found = told(store.carry_out(command, at_ms));
            assert_eq!(found, wanted, "seed {seed}: {}", history.join("\n"));
            if random.below(60) == 0 {
                let image = Scratch::image(&scratch.dir);
                store = image.open().unwrap();
                scratch = image;
            }
        }
        let mut same = Random(random.0);
        assert_eq!(content(&store, &mut random), content(&model, &mut same), "seed {seed}");
    }
}
