//! Where a new subscription begins.

use handfast_wire::{self as wire, ConcernKind};
use serde_json::json;

use super::{World, until};

fn named(name: &str, more: &str) -> String {
    format!(
        "subscriptions.{name} = {{ resource = 'events', types = 'Placed', run = 'order' {more} }}"
    )
}

#[tokio::test]
async fn a_renamed_subscription_runs_nothing_until_it_names_its_start() {
    let mut world = World::new(&named("old", "")).await;
    world.apply(1, &[]).await;
    world.append("a", "Placed", json!({ "n": "one" })).await;
    world.settled("old", 0).await;
    world.restart(&named("old", "")).await;
    world.append("a", "Placed", json!({ "n": "two" })).await;
    world.settled("old", 0).await;
    let position = world.group("old", |_| true).await.position;

    world.restart(&named("new", "")).await;
    world.append("a", "Placed", json!({ "n": "three" })).await;
    let shown = world.group("new", |it| it.trouble.is_some()).await;
    assert!(shown.subscription && shown.trouble.unwrap().contains("`subscriptions.new.start`"));
    let overview = || world.node.overview().show(wire::OverviewFilter::default());
    let is_blocked = |it: &wire::Concern| it.kind == ConcernKind::GroupBlocked;
    let blocked = until(async || overview().await.unwrap().concerns.into_iter().find(is_blocked));
    assert!(blocked.await.error.contains("`subscriptions.new.start`"));
    assert_eq!(world.done(), ["one", "two"]);

    world.restart(&named("new", &format!(", start = {}", position + 1))).await;
    world.settled("new", 0).await;
    assert_eq!(world.done(), ["one", "three", "two"]);
}

#[tokio::test]
async fn events_that_a_subscription_does_not_read_are_not_its_history() {
    let mut world = World::new("").await;
    world.apply(1, &[]).await;
    world.append("a", "Other", json!({ "n": "other" })).await;
    world.restart(&named("new", "")).await;
    world.append("a", "Placed", json!({ "n": "one" })).await;
    world.settled("new", 0).await;
    assert_eq!(world.done(), ["one"]);
}
