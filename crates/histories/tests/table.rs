//! The manual's table of anomalies. For each cell, transactions meet in the order that shows it.
//!
//! The first transaction is stopped half-way: it has got as far as it can at one resource, and a
//! relay holds its message to the other. The others run meanwhile.

use std::{fs, thread, time::Duration};

use handfast_histories::{Anomaly, Found, Key, Shape, Transaction, check};
use serde_json::json;

use crate::{
    PATIENCE, is_commit,
    request::{
        Level,
        Op::{Append, Read},
        Request, name,
    },
    servers::Kind,
    until, within,
    world::World,
};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/isolation.md");
const LEVELS: [(&str, Level); 3] = [
    ("none", Level::None),
    ("`snapshot`", Level::Snapshot),
    ("`serializable`", Level::Serializable),
];
const ANOMALIES: [(&str, Anomaly); 7] = [
    ("G0", Anomaly::G0),
    ("G1a", Anomaly::G1a),
    ("G1b", Anomaly::G1b),
    ("G1c", Anomaly::G1c),
    ("G-single", Anomaly::GSingle),
    ("G2-item", Anomaly::G2Item),
    ("G2", Anomaly::G2),
];
const YES: &str = "**yes**";
/// How long a transaction that may have to wait for the first gets to overtake it. On a slow
/// machine this proves less, but does not fail.
const OVERTAKES_WITHIN: Duration = Duration::from_millis(150);

#[test]
fn postgres_is_as_the_table_says() {
    rows_hold("PostgreSQL", ["postgres-a", "postgres-b"]);
}

#[test]
fn mysql_is_as_the_table_says() {
    rows_hold("MariaDB, MySQL", ["mysql-a", "mysql-b"]);
}

#[test]
fn shards_are_as_the_table_says() {
    rows_hold("shards", ["shard-a", "shard-b"]);
}

/// A node has one event store, so the other resource is a shard.
#[test]
fn the_event_store_is_as_the_table_says() {
    rows_hold("event store", ["events", "shard"]);
}

fn rows_hold(title: &str, resources: [&'static str; 2]) {
    let Some(world) = World::start(&resources) else { return };
    let (page, mut numbers) = (fs::read_to_string(PAGE).unwrap(), 0..);
    let cells = |start: &str| -> Vec<_> {
        let line = page.lines().find_map(|line| line.strip_prefix(start));
        line.expect(start).split_terminator('|').map(str::trim).collect()
    };
    assert_eq!(cells("| resource | `isolation` |"), ANOMALIES.map(|(name, _)| name));
    for (word, level) in LEVELS {
        let row = cells(&format!("| {title} | {word} |"));
        assert_eq!(row.len(), ANOMALIES.len());
        let row: Vec<_> = row.into_iter().zip(ANOMALIES.map(|(_, anomaly)| anomaly)).collect();
        for &(cell, anomaly) in &row {
            let story = Story::new(anomaly, level, resources, numbers.next().unwrap());
            let place = format!("{title}, {word}, {anomaly:?}");
            println!("{place}");
            match cell {
                "no" | "no, with checks" => {
                    let mut found = story.run(&world, OVERTAKES_WITHIN);
                    found.retain(|other, _| !row.contains(&(YES, *other)));
                    assert_eq!(found, Found::new(), "{place}");
                }
                YES => assert!(story.run(&world, PATIENCE).contains_key(&anomaly), "{place}"),
                "–" => {
                    let (_, answer) = world.post("", &story.others[0].body("writes")).unwrap();
                    let code = answer["code"].as_str();
                    assert!(matches!(code, Some("bad_isolation" | "sql_not_allowed")), "{answer}");
                }
                _ => panic!("{place}: what does {cell:?} mean?"),
            }
        }
    }
}

struct Story {
    gid: String,
    first: Request,
    /// The key before which the first is stopped; without one, before its commit there.
    stop: Option<Key>,
    /// Where it is stopped.
    resource: &'static str,
    aborts: bool,
    others: Vec<Request>,
}

impl Story {
    fn new(anomaly: Anomaly, level: Level, resources: [&'static str; 2], number: u32) -> Self {
        let [x, y] = resources.map(|resource| {
            let item = Kind::of(resource).shapes()[0];
            let shape = if anomaly == Anomaly::G2 { Shape::Set } else { item };
            Key { resource, shape, number: number * 2 }
        });
        let between = Key { number: y.number + 1, ..y };
        // Snapshots are read among writers without isolation.
        let writers = if level == Level::Snapshot { Level::None } else { level };
        let at_level = |ops: &[_]| vec![Request::new(level, ops)];
        let reader = at_level(&[Read(x), Read(y)]);
        let (first, stop, others) = match anomaly {
            Anomaly::G0 => {
                // The reads show the order at a shard, and are the check of an append of events.
                let both = |it| [Append(x, it), Read(x), Append(y, it), Read(y)];
                (both(1).into(), Some(y), at_level(&both(2)))
            }
            Anomaly::G1a => (vec![Append(x, 1), Append(y, 1)], Some(y), reader),
            Anomaly::G1b => {
                let twice = [Append(y, 1), Append(between, 1), Append(y, 2)];
                ([&[Append(x, 1), Append(x, 2)][..], &twice].concat(), Some(between), reader)
            }
            Anomaly::G1c => {
                (vec![Append(x, 1), Read(y)], Some(y), at_level(&[Append(y, 1), Read(x)]))
            }
            Anomaly::GSingle => (vec![Append(x, 1), Append(y, 1)], None, reader),
            // The reader sees the second writer without the first, which did not see the second.
            _ if level == Level::Snapshot => {
                let second = vec![Request::new(writers, &[Append(x, 1)])];
                (vec![Read(x), Append(y, 1)], Some(y), [second, reader].concat())
            }
            _ => (vec![Read(x), Append(y, 1)], Some(y), at_level(&[Read(y), Append(x, 1)])),
        };
        let (gid, first) = (format!("s{number}"), Request::new(writers, &first));
        Self { gid, first, stop, resource: y.resource, aborts: anomaly == Anomaly::G1a, others }
    }

    fn run(&self, world: &World, patience: Duration) -> Found {
        let (gid, relay) = (&self.gid, &world.relays[self.resource]);
        match self.stop.map(name) {
            Some(key) => relay.hold_next(move |request| request.contains(&key)),
            None => relay.hold_next(is_commit),
        }
        let mut history = thread::scope(|scope| {
            let first = scope.spawn(|| self.run_first(world));
            let far: &[_] =
                if self.stop.is_some() { &["prepared", "read-only"] } else { &["finished"] };
            let is_stopped = || {
                let state = &world.show(&format!("{gid}.1"))["branches"][0]["state"];
                relay.is_holding() && far.iter().any(|far| state == far)
            };
            let is_stopped =
                within(PATIENCE, || is_stopped() || first.is_finished()) && is_stopped();
            let mut threads = vec![first];
            for (index, other) in self.others.iter().enumerate() {
                let other = scope.spawn(move || world.commit(&format!("{gid}-{index}"), other));
                within(patience, || other.is_finished());
                threads.push(other);
            }
            if self.aborts {
                world.post(&format!("/{gid}.1:abort"), &json!({ "reason": "a test" })).unwrap();
                until("the abort", || world.show(&format!("{gid}.1"))["outcome"] == "aborted");
            }
            relay.release();
            assert!(is_stopped, "{gid} was not stopped half-way");
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        world.read_all(&format!("{gid}-last"), &mut history);
        check(&history)
    }

    fn run_first(&self, world: &World) -> Transaction {
        if !self.aborts {
            return world.commit(&self.gid, &self.first);
        }
        let (_, answer) = world.post("", &self.first.body(&format!("{}.1", self.gid))).unwrap();
        assert_eq!(answer["transaction"]["outcome"], "aborted", "{answer}");
        self.first.done(&self.gid, &answer)
    }
}
