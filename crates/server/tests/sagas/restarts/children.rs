//! A restart does no work twice, and none early.

use serde_json::json;

use super::{
    aborted, causes::start_with, charge, ended, expect, order, repaired, restart, restart_all,
    shop, tell,
};
use crate::{requests::World, service::Service, services::shows};

/// The aborted run `trip`, and its aborted child. The service works again.
async fn family(child: &str) -> (World, Service) {
    let (world, service) = shop(order(json!([charge()]))).await;
    aborted(&world, "trip").await;
    assert_eq!(start_with(&world, child, "handfast-parent", "trip").await.status, 409);
    ended(&world, child, "aborted").await;
    service.answer(repaired);
    (world, service)
}

#[tokio::test]
async fn a_parent_is_not_restarted_beside_a_restarted_child_that_is_named_after_it() {
    let (world, _service) = family("trip-pay").await;
    expect(restart(&world, "trip-pay").await, 200, "");
    ended(&world, "trip-pay:try2", "committed").await;
    let world = world.restart().await;
    let refused = expect(restart(&world, "trip").await, 409, "wrong_state");
    assert!(refused["detail"].as_str().unwrap().contains("`trip-pay:try2`"), "{refused}");
    assert_eq!(restart_all(&world, json!({})).await["left_out"]["child_twice"], json!(["trip"]));
    expect(tell(&world, "trip", "restart", json!({ "anyway": true })).await, 200, "");
}

#[tokio::test]
async fn a_parents_try_finds_its_restarted_child_and_cannot_start_another() {
    let (world, service) = family("pay-7").await;
    expect(restart(&world, "pay-7").await, 200, "");
    ended(&world, "pay-7:try2", "committed").await;
    expect(restart(&world, "trip").await, 200, "");
    ended(&world, "trip:try2", "committed").await;
    expect(start_with(&world, "pay-7", "handfast-parent", "trip:try2").await, 200, "");
    expect(start_with(&world, "pay-8", "handfast-parent", "trip:try2").await, 409, "wrong_state");
    assert!(service.heard().iter().all(|heard| heard.gid != "pay-8"));
}

#[tokio::test]
async fn a_child_is_not_restarted_after_its_parents_try_has_started_another() {
    let (world, _service) = family("pay-7").await;
    expect(restart(&world, "trip").await, 200, "");
    for child in ["pay-8", "pay-9"] {
        expect(start_with(&world, child, "handfast-parent", "trip:try2").await, 200, "");
    }
    expect(restart(&world, "pay-7").await, 409, "wrong_state");
}

#[tokio::test]
async fn a_restart_keeps_the_time_of_a_delayed_run() {
    let (world, service) = shop(order(json!([charge()]))).await;
    let run = json!({ "gid": "bill", "delay": "30d", "wait": "none" });
    world.post("/v1/sagas/order:run", run).await;
    let due = async |gid: &str| {
        let queued = shows(&world, gid, |run| run["queued"].is_object()).await["queued"].take();
        queued["delayed_until_ms"].as_u64().unwrap()
    };
    let first = due("bill").await;
    tell(&world, "bill", "abort", json!({})).await;
    ended(&world, "bill", "aborted").await;
    expect(restart(&world, "bill").await, 200, "");
    assert!((first..first + 60_000).contains(&due("bill:try2").await));
    assert_eq!(service.calls(), [""; 0]);
}

#[tokio::test]
async fn an_aborted_try_of_a_block_names_the_try_that_has_committed() {
    let world = World::new(&[]);
    for (gid, end) in [("b", "abort"), ("b:try2", "abort"), ("b:try3", "commit")] {
        world.post("/v1/transactions", json!({ "gid": gid, "open": true, "owner": gid })).await;
        tell(&world, gid, end, json!({})).await;
        ended(&world, gid, if end == "abort" { "aborted" } else { "committed" }).await;
    }
    let first = shows(&world, "b", |shown| shown["later_try"] == "b:try3").await;
    assert!(first["restarted_as"].is_null(), "{first}");
}
