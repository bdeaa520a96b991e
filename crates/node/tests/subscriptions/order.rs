//! A run is not overtaken by the next one of its key.

use std::sync::atomic::Ordering::SeqCst;

use handfast_node::coordinator::OperatorCommand;
use handfast_wire::{self as wire, Outcome};
use serde_json::json;

use super::{World, assert_each, from, until};

const ORDERS: &str =
    "subscriptions.orders = { resource = 'events', run = 'order', gid = 'o-{{data.n}}' }";

impl World {
    async fn has_run(&self, gid: &str) -> bool {
        self.node.transactions().show(gid).await.is_ok()
    }
}

#[tokio::test]
async fn a_key_waits_behind_a_paused_run_also_after_a_restart() {
    let mut world = World::new(ORDERS).await;
    world.apply_pausing().await;
    world.desk.is_down.store(true, SeqCst);
    world.append("a", "Placed", json!({ "n": "first" })).await;
    world.key_waits("orders", "o-first, which is paused").await;
    world.desk.is_down.store(false, SeqCst);
    world.append("a", "Placed", json!({ "n": "second" })).await;
    world.append("b", "Placed", json!({ "n": "other" })).await;
    assert_eq!(world.outcome("o-other").await, Outcome::Committed);

    world.take_over(ORDERS).await;
    let key = world.key_waits("orders", "o-first, which is paused").await;
    assert_eq!((&*key.key, key.tries, key.parked_at_ms), ("a", 0, None));
    assert!(!world.has_run("o-second").await);
    world.resume("o-first").await;
    world.settled("orders", 0).await;
    assert_eq!(*world.desk.order.lock(), ["other", "first", "second"]);
}

#[tokio::test]
async fn a_key_waits_for_a_reply_and_for_an_undo_and_not_for_a_signal() {
    let world = World::new(ORDERS).await;
    let book = json!({ "name": "book", "resource": "desk", "kind": "step", "do": "POST /book",
        "undo": "POST /undo", "reply_within_ms": 600_000 });
    let check = json!({ "name": "check", "resource": "desk", "kind": "step",
        "do": { "call": "POST /check", "body": "{{input.n}}" }, "compensation": "none" });
    let paid = json!({ "name": "pay", "kind": "wait", "signal": "paid", "within_ms": 600_000 });
    world.store(json!({ "name": "order", "version": 1, "branches": [book, check, paid] })).await;
    for n in ["refused", "second", "third"] {
        world.append("a", "Placed", json!({ "n": n })).await;
    }
    world.key_waits("orders", "o-refused, which has not ended").await;
    assert!(!world.has_run("o-second").await);
    let reply = from(json!({ "branch": "book", "op": "undo" }));
    world.node.transactions().reply("o-refused", reply, "test").await.unwrap();
    world.settled("orders", 0).await;
    assert!(world.has_run("o-third").await);
    assert_eq!(world.count("orders", "aborted").await, 1);
}

#[tokio::test]
async fn more_slow_runs_than_are_handled_at_once_hold_up_no_other_key() {
    let world = World::new(&ORDERS.replace("data.n", "subject")).await;
    let book = json!({ "name": "book", "resource": "desk", "kind": "step",
        "do": { "call": "POST /book", "body": "{{input.n}}" }, "undo": "POST /undo" });
    world.store(json!({ "name": "order", "version": 1, "branches": [book] })).await;
    let slow = |n| json!({ "stream": format!("s{n}"), "type": "Placed", "data": { "n": "slow" } });
    let events = Vec::from_iter((0..300).map(slow));
    world.node.events().append(from(json!({ "events": events }))).await.unwrap();
    until(async || world.has_run("o-s299").await.then_some(())).await;
    world.append("b", "Placed", json!({ "n": "other" })).await;
    assert_eq!(world.outcome("o-b").await, Outcome::Committed);
    world.node.close(std::time::Duration::ZERO).await;
}

#[tokio::test]
async fn the_abort_of_a_slow_run_counts_as_an_attempt() {
    let world = World::new(&ORDERS.replace(" }", ", attempts = 1 }")).await;
    world.apply(1, &[]).await;
    world.append("a", "Placed", json!({ "n": "slow" })).await;
    world.append("a", "Placed", json!({ "n": "second" })).await;
    world.key_waits("orders", "o-slow, which has not ended").await;
    world.desk.is_down.store(true, SeqCst);
    assert_each(&world.settled("orders", 1).await, &["o-slow aborted"]);
    assert!(!world.has_run("o-slow:try2").await && !world.has_run("o-second").await);
}

#[tokio::test]
async fn the_abort_of_a_paused_run_frees_its_key() {
    let world = World::new(ORDERS).await;
    world.apply_pausing().await;
    world.desk.is_down.store(true, SeqCst);
    world.append("a", "Placed", json!({ "n": "first" })).await;
    world.append("a", "Placed", json!({ "n": "second" })).await;
    world.key_waits("orders", "o-first, which is paused").await;
    world.desk.is_down.store(false, SeqCst);
    let abort = OperatorCommand::Abort(wire::Because::default());
    world.node.transactions().command("o-first", abort, "test").await.unwrap();
    world.settled("orders", 0).await;
    assert_eq!(world.done(), ["second"]);
}
