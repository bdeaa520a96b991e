//! A version has not drained while an open transaction will start it.

use serde_json::{Value as Json, json};
use tokio::time::timeout;

use super::{
    BEGIN, DAY_MS, advance, ok, start, store, until_committed, until_it_waits, wait, with,
};
use crate::{pauses::Pauses, requests::World, services::AMPLE};

fn shipping(version: u32) -> Json {
    json!({ "name": "shipping", "version": version, "deadline": "30d",
        "branches": [wait(json!({ "signal": "sent", "within": "20d" }))] })
}

fn ship() -> Json {
    start("shipping", json!({ "gid": "{{gid}}-ship" }))
}

async fn shop() -> World {
    let world = World::new(&[("test_clock", "true")]);
    store(&world, shipping(1)).await;
    let paid = wait(json!({ "signal": "paid", "within": "10d" }));
    let order = json!({ "name": "order", "version": 1, "deadline": "30d",
        "branches": [paid, ship()] });
    store(&world, order).await;
    world
}

async fn order(world: &World, gid: &str) {
    ok(world.post("/v1/sagas/order:run", json!({ "gid": gid, "wait": "none" })).await);
    until_it_waits(world, gid).await;
}

async fn ship_tomorrow(world: &World, gid: &str) {
    let delayed = with(ship(), json!({ "delay": "1d" }));
    ok(world.post(BEGIN, json!({ "gid": gid, "branches": [delayed] })).await);
    until_it_waits(world, gid).await;
}

/// The entry of a version that these transactions will start.
fn pending(version: u32, gids: &[&str]) -> Json {
    json!({ "version": version, "transactions": { "count": gids.len(), "gids": gids } })
}

/// Waits until the counts have these pending starts, because a count is used for a second.
async fn until_pending(world: &World, wanted: Json) -> Json {
    let mut counts = json!({ "pending_starts": "not read" });
    let looks = async {
        let pauses = Pauses::start();
        while counts["pending_starts"] != wanted {
            pauses.wait().await;
            counts = ok(world.get("/v1/sagas/shipping/runs").await);
        }
    };
    let has_come = timeout(AMPLE, looks).await.is_ok();
    assert!(has_come, "{counts}");
    counts
}

#[tokio::test]
async fn a_start_counts_for_its_version_until_its_run_does() {
    let world = shop().await;
    ship_tomorrow(&world, "delayed").await;
    order(&world, "waiting").await;
    ok(world.post(BEGIN, json!({ "gid": "open", "open": true, "branches": [] })).await);
    ok(world.post("/v1/transactions/open/branches", ship()).await);
    store(&world, shipping(2)).await;
    order(&world, "newer").await;
    let newer = pending(2, &["newer"]);
    until_pending(&world, json!([pending(1, &["delayed", "open", "waiting"]), newer])).await;

    world.post("/v1/transactions/open:abort", json!({})).await;
    let sleeping = json!([pending(1, &["delayed", "waiting"]), newer]);
    until_pending(&world, sleeping.clone()).await;
    let world = world.restart().await;
    let counts = until_pending(&world, sleeping).await;
    assert_eq!(counts["versions"][0]["open"], 0);

    advance(&world, DAY_MS).await;
    ok(world.post("/v1/transactions/waiting:signal", json!({ "name": "paid" })).await);
    world.post("/v1/transactions/newer:abort", json!({})).await;
    let counts = until_pending(&world, Json::Null).await;
    assert_eq!(counts["versions"][0]["open"], 2, "{counts}");
}

#[tokio::test]
async fn a_start_that_is_skipped_or_made_does_not_count_while_its_transaction_goes_on() {
    let world = shop().await;
    let named = |name: &str, fields| {
        let branch = start("shipping", json!({ "gid": name }));
        with(with(branch, json!({ "name": name })), fields)
    };
    store(&world, shipping(2)).await;
    let mut last = named("last", json!({ "delay": "1d" }));
    last["do"]["body"]["version"] = json!(1);
    let branches = json!([
        named("made", json!({})),
        named("skipped", json!({ "if": "input.go" })),
        named("undone", json!({ "when": "aborted" })),
        last,
    ]);
    let parent = json!({ "gid": "t", "input": { "go": false }, "branches": branches });
    ok(world.post(BEGIN, parent).await);
    until_pending(&world, json!([pending(1, &["t"])])).await;
    advance(&world, DAY_MS).await;
    until_committed(&world, "t").await;
    until_pending(&world, Json::Null).await;
}

#[tokio::test]
async fn the_list_of_workers_has_the_pending_starts_of_their_versions() {
    let world = World::new(&[]);
    store(&world, shipping(1)).await;
    ship_tomorrow(&world, "first").await;
    ship_tomorrow(&world, "second").await;
    // Only a request that waits reaches all shares of a spread cluster.
    let poll = json!({ "worker": "w", "sagas": ["shipping@1", "shipping@2"], "capacity": 1,
        "wait_ms": 1 });
    let wanted = json!([["shipping@1", 1, 2], ["shipping@2", 1, null]]);
    let mut rows = Json::Null;
    let looks = async {
        let pauses = Pauses::start();
        while rows != wanted {
            pauses.wait().await;
            ok(world.post("/v1/workers/workers:poll", &poll).await);
            let queues = ok(world.get("/v1/workers").await)["queues"].take();
            let row = |at: usize| ["saga", "workers", "pending_starts"].map(|it| &queues[at][it]);
            rows = json!([row(0), row(1)]);
        }
    };
    let has_come = timeout(AMPLE, looks).await.is_ok();
    assert!(has_come, "{rows}");
}
