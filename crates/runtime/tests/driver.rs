//! The driver: what it takes, what it refuses, and when it stops.

use std::{path::Path, sync::mpsc};

use handfast_log::{Sqlite, SqliteOptions};
use handfast_runtime::{Addressed, Driver, Effects, NotTaken, Partition, driver::REQUESTS_MAX};

use crate::counter::{self, Counter, Effect, Faulty, Input, to};

type Told = (String, Effect);

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_refuses_requests_but_takes_answers() {
    let dir = tempfile::tempdir().unwrap();
    let (driver, effects) = start(dir.path());
    let (go, blocked) = mpsc::channel::<()>();
    let (running, runs) = mpsc::channel();
    let block = move |_: &mut _| {
        running.send(()).unwrap();
        let _ = blocked.recv();
    };
    let blocking = driver.clone();
    tokio::spawn(async move { blocking.ask(block).await });
    runs.recv().unwrap();
    for number in 0..REQUESTS_MAX {
        driver.try_send(ask(number)).unwrap();
    }
    assert_eq!(driver.try_send(ask(0)), Err(NotTaken::Full));
    assert_eq!(driver.ask(|_| ()).await, Err(NotTaken::Full));
    driver.send_internal(ask(REQUESTS_MAX));
    go.send(()).unwrap();
    // The answer to an effect goes before the requests, and everything taken is done.
    let told: Vec<_> = (0..=REQUESTS_MAX).map(|_| effects.recv().unwrap().0).collect();
    assert_eq!(told[0], REQUESTS_MAX.to_string());
    assert!(told[1..].iter().eq(&(0..REQUESTS_MAX).map(|it| it.to_string()).collect::<Vec<_>>()));
    driver.stop().await;
}

#[tokio::test]
async fn an_early_turn_overtakes_only_other_streams_and_syncs_after_a_wrong_guess() {
    let (sent, turns) = mpsc::channel();
    let on_effects = move |partition: &mut Partition<_, Faulty>, turn: Effects<Counter>| {
        let told = turn.into_iter().map(|(stream, effect)| (stream.to_string(), effect));
        sent.send((partition.log_ref().appends, Vec::from_iter(told))).unwrap();
    };
    let mut opened = Partition::<Counter, _>::open(Faulty::default()).unwrap();
    opened.0.take_early(|input, _| *input != Input::Add(2));
    let driver = Driver::start(opened, on_effects, |_| {}, |error| panic!("{error}"));
    for inputs in [
        vec![to("a", Input::Add(2)), to("a", Input::Ask), to("b", Input::Ask)],
        vec![to("c", Input::Add(2)), to("b", Input::Add(6))],
    ] {
        // From the partition's thread, so that all wait for the same turn.
        let inner = driver.clone();
        let send = move |_: &mut _| inputs.into_iter().for_each(|it| inner.send_internal(it));
        driver.ask(send).await.unwrap();
    }
    driver.stop().await;
    let expected = [
        (0, vec![tell("b", 0)]),
        (1, vec![tell("a", 2), tell("a", 2)]),
        (2, vec![tell("b", 6)]),
        (3, vec![tell("c", 2)]),
    ];
    assert_eq!(Vec::from_iter(turns), expected);
}

#[tokio::test]
async fn a_stop_finishes_what_waits_and_takes_no_more() {
    let dir = tempfile::tempdir().unwrap();
    let (driver, effects) = start(dir.path());
    driver.try_send(to("a", Input::Add(1))).unwrap();
    driver.stop().await;
    assert_eq!(effects.recv().unwrap(), tell("a", 1));
    assert_eq!(driver.try_send(to("a", Input::Add(1))), Err(NotTaken::Stopped));
    assert_eq!(driver.ask(|_| ()).await, Err(NotTaken::Stopped));
    driver.stop().await;
    let (mut partition, _) = counter::open(open(dir.path()));
    assert_eq!(counter::sum(&mut partition, "a"), Some(1));
}

#[tokio::test]
async fn timers_fire_in_the_order_of_their_time() {
    let dir = tempfile::tempdir().unwrap();
    let (driver, effects) = start(dir.path());
    driver.arm(250, "late".into(), Input::Ask);
    driver.arm(1, "soon".into(), Input::Ask);
    let disarmed = driver.arm(100, "never".into(), Input::Ask);
    driver.disarm(disarmed);
    assert_eq!(effects.recv().unwrap(), tell("soon", 0));
    assert_eq!(effects.recv().unwrap(), tell("late", 0));
    driver.stop().await;
}

#[tokio::test]
async fn a_lazy_record_is_written_without_being_forced() {
    let dir = tempfile::tempdir().unwrap();
    let (driver, effects) = start(dir.path());
    driver.try_send(to("a", Input::Note(1))).unwrap();
    assert_eq!(effects.recv().unwrap(), tell("a", 1));
    while driver.ask(|partition| partition.has_notes()).await.unwrap() {}
    driver.stop().await;
}

#[tokio::test]
async fn what_recovery_asks_for_comes_first() {
    let dir = tempfile::tempdir().unwrap();
    let (driver, effects) = start(dir.path());
    driver.try_send(to("a", Input::Add(1))).unwrap();
    assert_eq!(effects.recv().unwrap(), tell("a", 1));
    driver.stop().await;
    let (driver, effects) = start(dir.path());
    driver.try_send(to("a", Input::Ask)).unwrap();
    assert_eq!(effects.recv().unwrap(), ("a".into(), Effect::Restarted(1)));
    assert_eq!(effects.recv().unwrap(), tell("a", 1));
    driver.stop().await;
    assert!(effects.recv().is_err(), "it asked for more");
}

fn start(dir: &Path) -> (Driver<Counter, Sqlite>, mpsc::Receiver<Told>) {
    let (sent, effects) = mpsc::channel();
    let on_effects = move |_: &mut _, turn: Effects<Counter>| {
        for (stream, effect) in turn {
            drop(sent.send((stream.to_string(), effect)));
        }
    };
    let opened = Partition::open(open(dir)).unwrap();
    (Driver::start(opened, on_effects, |_| {}, |error| panic!("{error}")), effects)
}

fn open(dir: &Path) -> Sqlite {
    Sqlite::open(dir, SqliteOptions::default()).unwrap()
}

fn ask(number: usize) -> Addressed<Counter> {
    to(&number.to_string(), Input::Ask)
}

fn tell(stream: &str, sum: i64) -> Told {
    (stream.into(), Effect::Tell(sum))
}
