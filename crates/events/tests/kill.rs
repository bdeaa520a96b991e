//! A process is killed while it appends. What it has acknowledged is there afterwards.

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Write},
    ops::ControlFlow,
    process::{Command, Stdio},
    thread,
};

use handfast_events::{
    Engine, Store,
    query::Filter,
    store::{self, Append, Event},
};

use crate::scratch::Scratch;

const DIR: &str = "HANDFAST_EVENTS_TEST_DIR";

/// What the other test starts in a process of its own: it appends until it is killed, and writes a
/// line for each append that was acknowledged.
#[test]
fn appends_until_it_is_killed() {
    let Some(dir) = std::env::var_os(DIR) else { return };
    let store = Engine::open(dir.as_ref()).unwrap();
    thread::scope(|scope| {
        for writer in 0..8 {
            let store = &store;
            scope.spawn(move || {
                for number in 0..usize::MAX {
                    let event = |index: usize| Event {
                        stream: format!("{writer}-{index}"),
                        event_type: "X".into(),
                        data: vec![number as u8; 100 + number % 5_000],
                        ..Event::default()
                    };
                    let events = (0..=number % 3).map(event).collect();
                    let append = store::Command::Append(Append { events, ..Append::default() });
                    let receipt = store.carry_out(append, 1).unwrap();
                    let line = format!("{} {}\n", receipt.first, receipt.versions.len());
                    std::io::stderr().write_all(line.as_bytes()).unwrap();
                }
            });
        }
    });
}

#[test]
fn what_was_acknowledged_is_there_after_a_kill() {
    let scratch = Scratch::new();
    let mut acknowledged = BTreeMap::new();
    for round in 1..=5 {
        let mut process = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "kill::appends_until_it_is_killed", "--nocapture"])
            .env(DIR, &scratch.dir)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(process.stderr.take().unwrap()).lines();
        let mut lines = lines.map(|line| {
            let line = line.unwrap();
            let (first, count) = line.split_once(' ').unwrap_or_else(|| panic!("{line}"));
            (first.parse::<u64>().unwrap(), count.parse::<u64>().unwrap())
        });
        acknowledged.extend(lines.by_ref().take(round * 400));
        process.kill().unwrap();
        process.wait().unwrap();
        acknowledged.extend(lines);

        let store = scratch.open().unwrap();
        let (mut next, mut after) = (1, 0);
        while after < store.last_position() {
            let read = store.read(after, &Filter::default(), 1_000, &mut |event| {
                assert_eq!(event.position, next, "one order without gaps");
                next += 1;
                ControlFlow::Continue(())
            });
            after = read.unwrap();
        }
        let (first, count) = acknowledged.last_key_value().unwrap();
        assert!(first + count <= next, "{first} and {count} more, but the last is {}", next - 1);
        store.close().unwrap();
    }
    let mut end = 1;
    for (first, count) in acknowledged {
        assert!(first >= end, "position {first} was given twice");
        end = first + count;
    }
}
