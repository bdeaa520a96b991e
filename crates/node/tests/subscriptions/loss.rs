//! What a loss means for subscriptions.

use std::{sync::Arc, time::Duration};

use handfast_node::{Node, scope::Scope};
use handfast_storage::{Directory, Memory};
use serde_json::json;

use super::{Desk, World, assert_each, from, load, until};

const ORDERS: &str = "subscriptions.orders = \
    { resource = 'events', run = 'order', gid = 'o-{{data.o}}', start = 'start' }";

#[tokio::test]
async fn events_from_before_a_loss_wait_for_an_operator_and_newer_ones_go_on() {
    let (dir, desk) = (tempfile::tempdir().unwrap(), Arc::<Desk>::default());
    let open = async |settings: &str| {
        let storage = Arc::new(Directory::open(dir.path(), None).unwrap());
        let desk = vec![("desk".into(), Arc::clone(&desk) as _)];
        let node = Node::open_with(&load(settings).unwrap(), storage, desk).await.unwrap();
        node.why_inactive().await;
        node
    };
    let mut world = World { memory: Memory::new(), desk: Arc::clone(&desk), node: open("").await };
    world.apply(1, &[]).await;
    for order in ["a1", "a2", "b1", "b2", "c1"] {
        world.append(&order[..1], "Placed", json!({ "o": order, "n": order })).await;
    }
    world.node.close(Duration::ZERO).await;
    std::fs::write(dir.path().join("accept-loss"), "").unwrap();
    world.node = open(ORDERS).await;
    world.node.losses().resume(from(json!({ "reason": "checked" })), "test").await.unwrap();
    assert_each(&world.settled("orders", 3).await, &["o-a1", "o-b1", "o-c1"]);
    world.append("d", "Placed", json!({ "o": "d1", "n": "d1" })).await;
    world.settled("orders", 3).await;
    assert_eq!(world.done(), ["d1"]);

    let groups = world.node.groups();
    groups.retry("orders", from(json!({ "key": "a" })), "test").await.unwrap();
    let rest = json!({ "key": "handfast-held:orders:lost", "reason": "they have run" });
    groups.skip("orders", from(rest), "test").await.unwrap();
    world.settled("orders", 0).await;
    assert_eq!(world.done(), ["a1", "a2", "d1"]);
}

#[tokio::test]
async fn a_message_of_an_erased_run_is_a_repeat() {
    let world = World::new(ORDERS).await;
    world.apply(1, &[]).await;
    world.append("a", "Placed", json!({ "o": 1, "n": "one" })).await;
    world.settled("orders", 0).await;
    // It is refused until the run has finished.
    until(async || {
        let erase = from(json!({ "gid": "o-1", "reason": "asked" }));
        world.node.erase(erase, &Scope::ALL, "test").await.ok()?.taken.pop()
    })
    .await;
    world.append("b", "Placed", json!({ "o": 1, "n": "one" })).await;
    world.settled("orders", 0).await;
    assert_eq!((world.count("orders", "repeated").await, world.done().len()), (1, 1));
}

#[tokio::test]
async fn the_status_of_a_loss_names_subscriptions_if_there_are_any() {
    let dir = tempfile::tempdir().unwrap();
    let told = async |settings: &str| {
        let storage = Arc::new(Directory::open(dir.path(), None).unwrap());
        let node = Node::open(&load(settings).unwrap(), storage).await.unwrap();
        let parts = node.losses().status().await.unwrap().parts;
        node.close(Duration::ZERO).await;
        parts.into_iter().find(|lost| lost.part == "subscriptions").map(|lost| lost.meaning)
    };
    let one = "subscriptions.a = { resource = 'events', run = 'order' }";
    assert_eq!(told(one).await, None);
    let groups = dir.path().join("groups");
    std::fs::remove_dir_all(&groups).unwrap();
    std::fs::create_dir(&groups).unwrap();
    std::fs::write(groups.join("accept-loss"), "").unwrap();
    assert!(told(one).await.is_some());
    assert_eq!(told("").await, None);
}
