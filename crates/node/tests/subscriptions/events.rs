//! Subscriptions to the event store.

use std::sync::atomic::Ordering::SeqCst;

use handfast_node::context::Unlimited;
use handfast_node::sagas::Start;
use handfast_wire::{self as wire, Outcome};
use serde_json::json;

use super::{World, assert_each, from, until};

const ORDERS: &str = "[subscriptions]
    orders = { resource = 'events', types = ['Placed'], run = 'order', gid = 'o-{{data.o}}', \
               attempts = 1, start = 'start' }
    pay = { resource = 'events', types = ['Paid'], signal = 'paid', gid = 'o-{{data.o}}', \
            attempts = 1 }";

fn paid() -> serde_json::Value {
    json!({ "name": "pay", "kind": "wait", "signal": "paid", "within_ms": 600_000 })
}

#[tokio::test]
async fn a_saga_runs_once_and_what_cannot_run_is_parked() {
    let mut world = World::new(ORDERS).await;
    world.append("a", "Placed", json!({ "o": 1, "n": "one" })).await;
    assert_each(&world.settled("orders", 1).await, &["no_such_saga"]);
    let told = json!({ "name": "tell", "kind": "deliver", "resource": "events",
        "message": { "type": "Booked", "to": "told" } });
    world.apply(1, &[told]).await;
    world.retry("orders").await;
    let told = until(async || world.events("told").await.pop()).await;
    assert_eq!(told.metadata.read::<serde_json::Value>().unwrap()["causationid"], "1");
    world.settled("orders", 0).await;

    world.apply(2, &[]).await;
    world.take_over(ORDERS).await;
    world.append("b", "Placed", json!({ "o": 1, "n": "one" })).await;
    world.append("c", "Placed", json!({ "o": 1, "n": "other" })).await;
    world.append("d", "Placed", json!({ "o": 2 })).await;
    world.append("e", "Placed", json!({ "n": "none" })).await;
    world.append("f", "Placed", json!({ "o": 3, "n": "refused" })).await;
    world.append("g", "Other", json!({ "o": 4, "n": "four" })).await;
    assert_each(&world.settled("orders", 3).await, &["other data", "bad_input", "`data.o`"]);
    assert_eq!(world.done(), ["one"]);
    assert_eq!(world.count("orders", "aborted").await, 1);
}

#[tokio::test]
async fn a_run_that_aborts_for_a_passing_reason_runs_again_and_gets_the_signal() {
    let world = World::new(ORDERS).await;
    world.apply(1, &[paid()]).await;
    world.desk.is_down.store(true, SeqCst);
    world.append("a", "Placed", json!({ "o": 1, "n": "one" })).await;
    assert_each(&world.settled("orders", 1).await, &["o-1 aborted"]);
    world.append("b", "Paid", json!({ "o": 1 })).await;
    assert_each(&world.settled("pay", 1).await, &["o-1:try2: no_such_transaction"]);

    world.desk.is_down.store(false, SeqCst);
    world.retry("orders").await;
    world.settled("orders", 0).await;
    world.retry("pay").await;
    assert_eq!(world.outcome("o-1:try2").await, Outcome::Committed);
    world.append("c", "Placed", json!({ "o": 1, "n": "one" })).await;
    world.append("c", "Paid", json!({ "o": 1 })).await;
    world.append("d", "Paid", json!({ "o": 1, "again": true })).await;
    let stuck = async || world.node.transactions().list(from(json!({ "state": "stuck" }))).await;
    let unused = until(async || stuck().await.unwrap().transactions.pop()).await;
    assert!(unused.gid.starts_with("o-1:unused-"), "{unused:?}");
    world.settled("pay", 0).await;
    world.settled("orders", 0).await;
    assert_eq!(world.done(), ["one"]);
}

#[tokio::test]
async fn a_late_signal_is_parked_and_a_run_that_has_waited_does_not_run_again() {
    let world = World::new(ORDERS).await;
    let mut wait = paid();
    wait["within_ms"] = 1.into();
    world.apply(1, &[wait]).await;
    world.append("a", "Placed", json!({ "o": 1, "n": "one" })).await;
    assert_eq!(world.outcome("o-1").await, Outcome::Aborted);
    world.append("a", "Paid", json!({ "o": 1 })).await;
    world.append("a", "Placed", json!({ "o": 1, "n": "one" })).await;
    assert_each(&world.settled("pay", 1).await, &["too_late"]);
    world.settled("orders", 0).await;
    assert_eq!(world.done(), ["one"]);
}

#[tokio::test]
async fn a_slow_run_holds_up_only_its_stream_also_after_a_restart() {
    let mut world = World::new("").await;
    world.apply(1, &[]).await;
    world.append("a", "Placed", json!({ "o": 1, "n": "slow" })).await;
    world.append("a", "Placed", json!({ "o": 2, "n": "two" })).await;
    world.restart(ORDERS).await;
    until(async || world.node.transactions().show("o-1").await.ok()).await;
    world.append("b", "Placed", json!({ "o": 3, "n": "three" })).await;
    assert_eq!(world.outcome("o-3").await, Outcome::Committed);
    assert_eq!(world.done(), ["three"]);

    world.restart(ORDERS).await;
    let abort = handfast_node::coordinator::OperatorCommand::Abort(wire::Because::default());
    world.node.transactions().command("o-1", abort, "test").await.unwrap();
    assert_eq!(world.outcome("o-2").await, Outcome::Committed);
}

#[tokio::test]
async fn a_step_without_undo_is_never_run_again() {
    let world = World::new(ORDERS).await;
    let payout = json!({ "name": "payout", "resource": "desk", "kind": "step",
        "do": "POST /pay", "retry": { "attempts": 1 } });
    let saga = json!({ "name": "order", "version": 1, "branches": [payout] });
    world.store(saga).await;
    world.desk.is_down.store(true, SeqCst);
    world.append("a", "Placed", json!({ "o": 1 })).await;
    assert_each(&world.settled("orders", 1).await, &["without `undo`"]);
    world.desk.is_down.store(false, SeqCst);
    world.retry("orders").await;
    assert_each(&world.settled("orders", 1).await, &["without `undo`"]);
    assert!(world.done().is_empty());
}

#[tokio::test]
async fn a_later_try_is_found_when_the_first_ones_are_forgotten() {
    let world = World::new(ORDERS).await;
    world.apply(1, &[paid()]).await;
    let input = json!({ "o": 1, "n": "one" });
    let run = from(json!({ "gid": "o-1:try3", "input": input }));
    world.node.sagas().start(Start::new("order", run), &Unlimited).await.unwrap();
    world.append("a", "Placed", input).await;
    world.append("a", "Paid", json!({ "o": 1 })).await;
    assert_eq!(world.outcome("o-1:try3").await, Outcome::Committed);
    world.settled("orders", 0).await;
    assert_eq!(world.done(), ["one"]);
}

#[tokio::test]
async fn overload_counts_as_no_attempt() {
    let world = World::new(&format!("waiting_max = 1\n{ORDERS}")).await;
    world.apply(1, &[paid()]).await;
    world.append("a", "Placed", json!({ "o": 1, "n": "one" })).await;
    until(async || world.node.transactions().show("o-1").await.ok()?.waiting.pop()).await;
    world.append("b", "Placed", json!({ "o": 2, "n": "two" })).await;
    let group = world.group("orders", |it| it.trouble.is_some()).await;
    assert!(group.failing.is_empty() && group.trouble.unwrap().contains("waiting_max"));
    world.append("a", "Paid", json!({ "o": 1 })).await;
    world.settled("orders", 0).await;
    assert_eq!(world.group("orders", |_| true).await.trouble, None);
    assert_eq!(world.done(), ["one", "two"]);
}

#[tokio::test]
async fn a_changed_subscription_goes_on_where_it_was() {
    let copy = |types: &str| {
        format!(
            "subscriptions.copy = {{ resource = 'events', from = 'in', types = '{types}', \
             start = 2, append = 'out-{{{{data}}}}', attempts = 1 }}"
        )
    };
    let mut world = World::new("").await;
    for (kind, data) in [("A", "before"), ("B", "missed"), ("A", "{{id}}")] {
        world.append("in", kind, json!(data)).await;
    }
    world.append("in-bad", "A", json!([])).await;
    world.restart(&copy("A")).await;
    assert_each(&world.settled("copy", 1).await, &["no text or number at `data`"]);
    let groups = world.node.groups();
    assert!(groups.delete("copy", "test").await.is_err());
    assert!(groups.take("copy", from(json!({ "worker": "w" })), &Unlimited).await.is_err());

    world.restart(&copy("A,B")).await;
    let group = world.group("copy", |it| it.trouble.is_some()).await;
    assert!(group.trouble.unwrap().contains("while messages were parked"));
    world.restart("").await;
    let skip = from(json!({ "key": "in-bad", "reason": "test" }));
    world.node.groups().skip("copy", skip, "test").await.unwrap();
    world.restart(&copy("A")).await;
    world.settled("copy", 0).await;

    world.restart("").await;
    world.append("in", "B", json!("meanwhile")).await;
    world.restart(&copy("A,B")).await;
    world.group("copy", |it| it.settings.types.len() == 2).await;
    world.settled("copy", 0).await;
    let streams: Vec<_> = world.events("out").await.into_iter().map(|it| it.stream).collect();
    assert_eq!(streams, ["out-{{id}}", "out-meanwhile"]);
    world.restart("").await;
    world.node.groups().delete("copy", "test").await.unwrap();
}

#[tokio::test]
async fn trouble_is_shown_with_or_without_a_group() {
    let mut world = World::new("").await;
    world.node.groups().create("theirs", wire::GroupSettings::default()).await.unwrap();
    world
        .restart(
            "[subscriptions]
             theirs = { resource = 'events', run = 'order' }
             far = { resource = 'events', run = 'order', start = 9 }",
        )
        .await;
    let overview = || world.node.overview().show(wire::OverviewFilter::default());
    let both = async || Some(overview().await.unwrap().concerns).filter(|all| all.len() == 2);
    let errors: Vec<_> = until(both).await.into_iter().map(|it| it.error).collect();
    assert_each(&errors, &["for other workers", "the next event gets position 1"]);
    let metrics = world.node.metrics().await;
    assert!(metrics.contains("handfast_subscription_blocked{subscription=\"far\"} 1"), "{metrics}");
}

fn copying(types: &str) -> String {
    format!(
        "subscriptions.orders = {{ resource = 'events', from = 'in', types = '{types}', \
         append = 'out-{{{{data}}}}' }}"
    )
}

async fn copied(world: &World) -> Vec<String> {
    world.settled("orders", 0).await;
    world.events("out").await.into_iter().map(|it| it.stream).collect()
}

#[tokio::test]
async fn a_subscription_leaves_the_groups_of_users_alone() {
    let mut world = World::new("").await;
    world.append("in", "A", json!("first")).await;
    let theirs = wire::GroupSettings { from: wire::GroupStart::Position(2), ..Default::default() };
    world.node.groups().create("orders:moving", theirs.clone()).await.unwrap();
    assert!(world.node.groups().create("orders~moving", theirs.clone()).await.is_err());
    world.restart(&copying("A")).await;
    assert_eq!(copied(&world).await, ["out-first"]);

    world.restart(&copying("A,B")).await;
    world.group("orders", |it| it.settings.types.len() == 2).await;
    assert_eq!(world.group("orders:moving", |_| true).await.settings, theirs);
}

#[tokio::test]
async fn a_change_that_an_earlier_release_has_begun_is_finished() {
    let mut world = World::new("").await;
    world.append("in", "A", json!("handled")).await;
    world.append("in", "A", json!("next")).await;
    let retry = wire::GroupRetry { first_ms: 200, cap_ms: 51_200, ..Default::default() };
    let from = wire::GroupStart::Position(2);
    let left = wire::GroupSettings { from, retry, ..Default::default() };
    world.node.groups().create("orders:moving", left).await.unwrap();
    world.restart(&copying("A")).await;
    assert_eq!(copied(&world).await, ["out-next"]);
    assert!(world.node.groups().show("orders:moving", Default::default()).await.is_err());
}

#[tokio::test]
async fn a_run_with_the_longest_gid_runs_again_and_gets_the_signal() {
    for longest in [64, 20] {
        let world = World::new(&format!("limits.name_bytes_max = {longest}\n{ORDERS}")).await;
        let order = "7".repeat(longest - "o-".len());
        world.apply(1, &[paid()]).await;
        world.desk.is_down.store(true, SeqCst);
        world.append("a", "Placed", json!({ "o": order, "n": "one" })).await;
        assert_each(&world.settled("orders", 1).await, &["aborted"]);

        world.desk.is_down.store(false, SeqCst);
        world.retry("orders").await;
        world.settled("orders", 0).await;
        world.append("b", "Paid", json!({ "o": order })).await;
        world.append("c", "Placed", json!({ "o": order, "n": "one" })).await;
        world.settled("pay", 0).await;
        world.settled("orders", 0).await;
        assert_eq!(world.done(), ["one"]);
        assert_eq!(world.count("pay", "done").await, 1);
    }
}
