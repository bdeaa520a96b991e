//! One record is damaged, and others around it are intact.

use std::{fs, ops::ControlFlow};

use handfast_events::{
    Engine, Store,
    store::{Append, Change, Check, Command, Event, Expect, From, ReadError, Refusal},
};

use super::{edit, read_all, segments};
use crate::scratch::Scratch;

fn event(stream: &str, number: u64) -> Event {
    Event {
        stream: stream.into(),
        id: Some(format!("e{number}")),
        event_type: "X".into(),
        data: format!("event {number:05}").into_bytes(),
        ..Event::default()
    }
}

fn of(events: Vec<Event>) -> Append {
    Append { events, ..Append::default() }
}

fn run(store: &Engine, append: Append) -> Result<u64, Refusal> {
    store.carry_out(Command::Append(append), 1).map(|receipt| receipt.first)
}

/// A store that has carried out these commands, and is closed.
fn after(commands: impl IntoIterator<Item = Command>) -> Scratch {
    let scratch = Scratch::new();
    let store = scratch.open().unwrap();
    commands.into_iter().for_each(|command| drop(store.carry_out(command, 1).unwrap()));
    scratch
}

/// Changes a bit of the last record that has this text.
fn damage(scratch: &Scratch, text: &str) {
    edit(&segments(&scratch.dir)[0], |bytes| {
        let at = bytes.windows(text.len()).rposition(|window| window == text.as_bytes()).unwrap();
        bytes[at] ^= 1;
    });
}

fn accepted(scratch: &Scratch) -> Engine {
    fs::write(scratch.dir.join("accept-loss"), "").unwrap();
    scratch.open().unwrap()
}

/// The versions on a page of the stream `s`, or the version that is named as damaged.
fn page(store: &Engine, from: From) -> Result<Vec<u64>, u64> {
    let mut versions = Vec::new();
    let read = store.read_stream("s", from, 100, &mut |event| {
        versions.push(event.version);
        ControlFlow::Continue(())
    });
    match read {
        Ok(_) => Ok(versions),
        Err(ReadError::DamagedStream { version, .. }) => Err(version),
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn an_accepted_loss_keeps_the_intact_events_of_a_damaged_append() {
    let six = || Command::Append(of((1..=6).map(|number| event("s", number)).collect()));
    for (lost, is_last_write) in [1, 4, 6].into_iter().flat_map(|n| [(n, false), (n, true)]) {
        let later = (!is_last_write).then(|| Command::Append(of(vec![event("t", 7)])));
        let scratch = after([six()].into_iter().chain(later));
        damage(&scratch, &format!("event {lost:05}"));
        let running = accepted(&scratch);
        // The loss is accepted once, also if the process is killed.
        let killed = Scratch::image(&scratch.dir);
        for store in [running, killed.open().unwrap()] {
            let (before, behind) = (Vec::from_iter(1..lost), Vec::from_iter(lost + 1..=6));
            let kept = read_all(&store).0.into_keys().filter(|position| *position <= 6);
            assert_eq!(Vec::from_iter(kept), [&before[..], &behind].concat());
            assert_eq!(page(&store, From::Up(1)), if lost == 1 { Err(1) } else { Ok(before) });
            assert_eq!(page(&store, From::Up(lost + 1)), Ok(behind.clone()));
            if lost < 6 {
                let down = Vec::from_iter(behind.into_iter().rev());
                assert_eq!(page(&store, From::Down(9)), Ok(down));
                let named = [From::Up(lost), From::Down(lost)].map(|from| page(&store, from));
                assert_eq!(named, [Err(lost), Err(lost)]);
            }
            let checks = vec![Check::Stream { stream: "s".into(), expect: Expect::None }];
            for append in [Append { checks, ..of(vec![event("s", 9)]) }, of(vec![event("u", 2)])] {
                assert!(matches!(run(&store, append), Err(Refusal::Conflict(_))), "{lost}");
            }
        }
    }
}

#[test]
fn a_damaged_branch_does_not_take_the_events_of_the_next_one() {
    let prepare =
        |branch: &str, events| Command::Prepare { branch: branch.into(), append: of(events) };
    let scratch = after([
        prepare("first", vec![event("s", 1), event("s", 2)]),
        prepare("second", vec![event("t", 3)]),
    ]);
    damage(&scratch, "event 00002");
    damage(&scratch, "second");
    assert_eq!(accepted(&scratch).prepared().unwrap(), []);
}

#[test]
fn a_branch_whose_end_is_damaged_is_not_appended_twice() {
    let scratch = Scratch::new();
    let store = scratch.open().unwrap();
    let commit = || Command::Commit { branch: "branch".into() };
    let append = of(vec![event("s", 1)]);
    store.carry_out(Command::Prepare { branch: "branch".into(), append }, 1).unwrap();
    store.carry_out(commit(), 1).unwrap();
    let image = Scratch::image(&scratch.dir);
    damage(&image, "branch");
    let store = accepted(&image);
    assert_eq!(store.carry_out(commit(), 1).unwrap().first, 1);
    assert_eq!((page(&store, From::Up(1)), store.prepared().unwrap()), (Ok(vec![1]), vec![]));
}

#[test]
fn a_branch_whose_end_and_last_event_are_damaged_is_not_taken_for_committed() {
    let scratch = Scratch::new();
    let store = scratch.open().unwrap();
    let commit = || Command::Commit { branch: "branch".into() };
    let append = of(vec![event("s", 1), event("s", 2)]);
    store.carry_out(Command::Prepare { branch: "branch".into(), append }, 1).unwrap();
    store.carry_out(commit(), 1).unwrap();
    let image = Scratch::image(&scratch.dir);
    damage(&image, "event 00002");
    damage(&image, "branch");
    let store = accepted(&image);
    assert!(store.carry_out(commit(), 1).is_err());
    assert_eq!((page(&store, From::Up(1)), store.prepared().unwrap().len()), (Ok(vec![1]), 1));
}

#[test]
fn a_start_that_is_refused_names_the_damaged_position() {
    let third = "the event at position 3 cannot be read";
    for (lost, batch, has_index, named) in [
        (3, 1, false, third),
        (3, 10, false, third),
        (10, 1, false, "from position 10 on"),
        (10, 1, true, "from position 10 on"),
    ] {
        let events = Vec::from_iter((1..=10).map(|number| event("s", number)));
        let scratch = after(events.chunks(batch).map(|events| Command::Append(of(events.into()))));
        if !has_index {
            fs::remove_dir_all(scratch.dir.join("index")).unwrap();
        }
        damage(&scratch, &format!("event {lost:05}"));
        let error = scratch.open().err().unwrap().to_string();
        assert!(error.contains(named) && error.contains("`accept-loss`"), "{error}");
        assert_eq!(error.contains("intact, beginning with position 4"), lost == 3, "{error}");
        assert_eq!(read_all(&accepted(&scratch)).0.len(), 9);
    }
}

#[test]
fn a_wrong_list_of_runs_never_gives_a_position_twice() {
    let scratch = after((1..=7).map(|number| Command::Append(of(vec![event("s", number)]))));
    let text = fs::read_to_string(scratch.dir.join("index/runs")).unwrap();
    let changed = |text: &str, from: &str, to: &str| {
        assert!(text.contains(from), "{text}");
        text.replace(from, to)
    };
    // As older releases wrote it.
    let unchecked = changed(&text, "\"checksum\"", "\"other\"");
    for text in [
        changed(&text, "\"position\": 7", "\"position\": 3"),
        changed(&unchecked, "\"position\"", "\"qosition\""),
        unchecked,
    ] {
        let image = Scratch::image(&scratch.dir);
        fs::write(image.dir.join("index/runs"), &text).unwrap();
        assert_eq!(run(&image.open().unwrap(), of(vec![event("s", 8)])).unwrap(), 8, "{text}");
    }
}

/// If the index were made again, the damaged event would keep the store from opening.
#[test]
fn an_intact_list_of_runs_is_used_with_and_without_a_checksum() {
    let scratch = after((1..=3).map(|number| Command::Append(of(vec![event("s", number)]))));
    damage(&scratch, "event 00001");
    let (file, image) = ("index/runs", Scratch::image(&scratch.dir));
    let text = fs::read_to_string(scratch.dir.join(file)).unwrap();
    fs::write(image.dir.join(file), text.replace("checksum", "other")).unwrap();
    assert!(scratch.open().is_ok() && image.open().is_ok());
}

/// The conformance suite may not wait until the event is overwritten.
#[test]
fn an_overwritten_event_is_told_from_another_one_with_its_id() {
    let scratch = Scratch::new();
    let store = scratch.open().unwrap();
    let changes = vec![Change::Cut { stream: "s".into(), before: 2 }];
    run(&store, Append { changes, ..of(vec![event("s", 1)]) }).unwrap();
    while store.is_deleting("s") {}
    assert_eq!(run(&store, of(vec![event("s", 1)])).unwrap(), 1);
    for other in [event("t", 1), Event { data: vec![7], ..event("s", 1) }] {
        assert!(matches!(run(&store, of(vec![other])), Err(Refusal::Conflict(_))));
    }
}
