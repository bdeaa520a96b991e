//! Runs whose step or delivery keeps failing: pauses, and the early release of locks.

use serde_json::{Value as Json, json};

use super::apply;
use crate::{
    requests::{Answer, World},
    service::Service,
    services::{ends, shows},
};

const DAY_MS: u64 = 86_400_000;

/// A node with the saga `order`, which has these further fields, and its service.
async fn failing_at(call: &'static str, fields: Json) -> (World, Service) {
    let service = Service::start(move |heard| match heard.call == call {
        true => (500, json!("KeyError: 'zip'")),
        false => (200, Json::Null),
    })
    .await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let mut saga = json!({ "name": "order", "version": 1, "branches": [
        { "name": "charge", "resource": "svc", "kind": "step",
            "do": "POST /charge", "undo": "POST /refund" },
        { "name": "ship", "resource": "svc", "kind": "step", "on_exhausted": "pause",
            "do": "POST /ship", "undo": "POST /recall",
            "retry": { "attempts": 2, "first": "1ms" } },
        { "name": "sms", "resource": "svc", "kind": "deliver", "do": "POST /sms" }] });
    saga.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    assert_eq!(apply(&world, &saga).await.status, 200);
    (world, service)
}

async fn run(world: &World, gid: &str) -> Answer {
    world.post("/v1/sagas/order:run", json!({ "gid": gid })).await
}

#[track_caller]
fn assert_paused(run: &Json) {
    let ship = &run["branches"][1];
    assert!(run["state"] == "running" && run["stuck"] == true, "{run}");
    assert!(ship["state"] == "stuck" && ship["waits_for"] == "operator", "{run}");
    assert!(ship["last_answer"].as_str().unwrap().contains("KeyError"), "{run}");
    assert_eq!(ship["next_attempt_at_ms"], Json::Null);
}

#[tokio::test]
async fn a_paused_run_outlasts_a_restart_and_resumes_with_the_same_key() {
    let (world, service) = failing_at("POST /ship", json!({})).await;
    assert_paused(&run(&world, "g").await.body);
    let world = world.restart().await;
    service.answer(|_| (200, Json::Null));
    assert_paused(&run(&world, "g").await.body);
    let listed = world.get("/v1/transactions?state=stuck").await.body;
    assert_eq!(listed["transactions"][0]["stuck_at"][0]["branch"], "ship", "{listed}");
    assert_eq!(service.calls(), ["do POST /charge", "do POST /ship", "do POST /ship"]);

    world.post("/v1/transactions/g:retry", json!({})).await;
    let shown = shows(&world, "g", |run| run["state"] == "committed").await;
    for what in ["paused", "resumed"] {
        assert!(shown["timeline"].as_array().unwrap().iter().any(|it| it["what"] == what));
    }
    let heard = service.heard();
    assert_eq!(heard[3].key, heard[1].key);
    assert_eq!(heard[0].keep_ms, (366 * DAY_MS).to_string());
}

#[tokio::test]
async fn an_operator_or_a_refusal_still_aborts() {
    let (world, service) = failing_at("POST /ship", json!({ "deadline": "7d" })).await;
    assert_paused(&run(&world, "g").await.body);
    let keep_ms: u64 = service.heard()[0].keep_ms.parse().unwrap();
    assert!((6 * DAY_MS..8 * DAY_MS).contains(&keep_ms), "{keep_ms}");
    world.post("/v1/transactions/g:abort", json!({})).await;
    ends(&world, "g", "aborted").await;
    assert_eq!(service.calls()[3..], ["undo POST /recall", "undo POST /refund"]);

    service.answer(|heard| (if heard.call == "POST /ship" { 409 } else { 200 }, Json::Null));
    assert_eq!(run(&world, "refused").await.code(), "service_refused");
}

#[tokio::test]
async fn a_failing_delivery_keeps_the_locks_by_default() {
    let fields = json!({ "locks": ["ann"], "lock_wait": "50ms" });
    let (world, service) = failing_at("POST /sms", fields).await;
    assert_eq!(run(&world, "first").await.body["outcome"], "committed");
    service.hears(3).await;
    assert_eq!(run(&world, "second").await.code(), "lock_held");
}

#[tokio::test]
async fn locks_are_released_before_the_deliveries_but_not_before_the_commit() {
    let fields = json!({ "locks": ["ann"], "lock_wait": "25s",
        "defaults": { "release_locks": "before_deliveries" } });
    let (world, service) = failing_at("POST /ship", fields).await;
    assert_paused(&run(&world, "first").await.body);
    let world = world.restart().await;
    let taken = world.post("/v1/locks/ann:acquire", json!({ "wait_ms": 0 })).await;
    assert_eq!(taken.code(), "lock_held");

    service.answer(|heard| (if heard.call == "POST /sms" { 503 } else { 200 }, Json::Null));
    world.post("/v1/transactions/first:retry", json!({})).await;
    assert_eq!(run(&world, "second").await.body["outcome"], "committed");
    let first = world.get("/v1/transactions/first").await.body;
    assert!(first["state"] == "committing" && first["locks"].is_null(), "{first}");
}
