//! Blocks that leave a partition and come back.

use std::sync::mpsc;

use handfast_core::share::{Blocks, block};
use handfast_log::{Log as _, Memory};
use handfast_runtime::{Driver, Effects, Partition, Refused, Staged};

use crate::counter::{self, Counter, Effect, Input, to};

fn of(name: &str) -> Blocks {
    [block(name)].into_iter().collect()
}

#[test]
fn a_block_that_is_given_up_is_written_and_takes_nothing() {
    let (mut partition, _) = counter::open(Memory::default());
    let inputs = [to("a", Input::Note(1)), to("a", Input::Wait(true)), to("b", Input::Note(3))];
    counter::turn(&mut partition, inputs).unwrap();
    assert_eq!(partition.give_up(of("a"), 1_000).unwrap().live, [true]);
    assert_eq!(partition.log().read("a").unwrap().len(), 1);
    assert!(partition.machine("a").is_none() && partition.look("a").is_err());
    let mut staged = partition.stage([to("a", Input::Add(1)), to("b", Input::Ask)]).unwrap();
    assert!(matches!(&staged.take_refused()[..], [refused] if refused.is_elsewhere()));
    assert_eq!(partition.commit(staged, 1_000).unwrap(), [("b".into(), Effect::Tell(3))]);
}

#[tokio::test]
async fn a_block_that_returns_restarts_without_its_old_timers() {
    let (sent, effects) = mpsc::channel();
    let on_effects = move |_: &mut _, turn: Effects<Counter>| drop(sent.send(turn));
    let on_refused = |_: Vec<Refused<Counter>>| panic!("an old timer has fired");
    let opened = Partition::open(Memory::default()).unwrap();
    let driver = Driver::start(opened, on_effects, on_refused, |error| panic!("{error}"));
    driver.try_send(to("a", Input::Add(1))).unwrap();
    assert_eq!(effects.recv().unwrap(), [("a".into(), Effect::Tell(1))]);
    driver.arm_pause(3_600_000, "a".into(), Input::Add(10));
    driver.arm_pause(3_600_001, "b".into(), Input::Ask);
    let gone = driver.change(|partition| Ok((partition.give_up(of("a"), 0)?, Staged::default())));
    assert_eq!(gone.await.unwrap().live.len(), 1);
    driver.disarm_blocks(of("a"));
    let back = driver.change(|partition| Ok(((), partition.adopt(of("a"), &["a".into()])?.0)));
    back.await.unwrap();
    assert_eq!(effects.recv().unwrap(), [("a".into(), Effect::Restarted(1))]);
    driver.skip(7_200_000);
    assert_eq!(effects.recv().unwrap(), [("b".into(), Effect::Tell(0))]);
    driver.stop().await;
}
