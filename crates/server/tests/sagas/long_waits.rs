//! A default time limit does not cut short the waits that a step's author or service asks for.

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};

use super::faults::{advance, pack, shop, start};
use crate::{
    requests::World,
    services::{ends, shows},
    workers::next_call,
};

const HOUR_MS: u64 = 3_600_000;

/// Waits until the second step has failed so often, and returns the time until its next attempt.
async fn next_wait_ms(world: &World, attempts: u64) -> u64 {
    let has_failed =
        |step: &Json| step["attempts"] == attempts && step["next_attempt_at_ms"].is_u64();
    let run =
        shows(world, "g", |run| run["stuck"] == true || has_failed(&run["branches"][1])).await;
    let next_ms =
        run["branches"][1]["next_attempt_at_ms"].as_u64().unwrap_or_else(|| panic!("{run}"));
    next_ms - run["step_failures"][0]["at_ms"].as_u64().unwrap()
}

fn later(seconds: u64) -> (u16, Json) {
    (429, json!({ "@headers": { "retry-after": seconds.to_string() } }))
}

#[tokio::test]
async fn a_day_that_a_service_asks_for_is_kept_up_to_the_deadline() {
    let (world, service) = shop(&[]).await;
    service.answer(|it| if it.call == "POST /pack" { later(86_400) } else { (200, Json::Null) });
    start(&world, "g", pack(&json!({})), &json!({ "deadline": "36h" })).await;
    assert!(next_wait_ms(&world, 1).await >= 24 * HOUR_MS - 1_000);
    advance(&world, 25 * HOUR_MS).await;
    next_wait_ms(&world, 2).await;
    advance(&world, 12 * HOUR_MS).await;
    let run = shows(&world, "g", |run| run["state"] == "aborted").await;
    assert_eq!(run["reason"]["code"], "deadline");
    assert_eq!(service.calls()[1..], ["do POST /pack", "do POST /pack", "undo POST /refund"]);
}

#[tokio::test]
async fn a_written_time_limit_ends_a_longer_wait() {
    let (world, service) = shop(&[]).await;
    service.answer(|it| if it.call == "POST /pack" { later(86_400) } else { (200, Json::Null) });
    let step = pack(&json!({ "retry": { "within": "1h" }, "on_exhausted": "abort" }));
    start(&world, "g", step, &json!({})).await;
    ends(&world, "g", "aborted").await;
}

#[tokio::test]
async fn four_attempts_an_hour_apart_are_all_made() {
    let (world, service) = shop(&[]).await;
    service.answer(|it| (if it.call == "POST /pack" { 500 } else { 200 }, Json::Null));
    start(&world, "g", pack(&json!({ "retry": { "attempts": 4, "first": "1h" } })), &json!({}))
        .await;
    for attempts in 1..4 {
        assert!(next_wait_ms(&world, attempts).await >= HOUR_MS - 1_000);
        advance(&world, HOUR_MS).await;
    }
    shows(&world, "g", |run| run["branches"][1]["waits_for"] == "operator").await;
    assert_eq!(service.calls()[1..], ["do POST /pack"; 4]);
}

#[tokio::test]
async fn a_long_time_limit_outlasts_the_default_attempts() {
    let (world, service) = shop(&[]).await;
    service.answer(|it| (if it.call == "POST /pack" { 500 } else { 200 }, Json::Null));
    start(&world, "g", pack(&json!({ "retry": { "within": "1h", "cap": "1ms" } })), &json!({}))
        .await;
    service.hears(10).await;
}

#[tokio::test]
async fn the_time_limit_that_the_sdks_write_for_a_route_is_a_default() {
    let (world, service) = shop(&[]).await;
    service.answer(|it| (if it.call == "POST /pack" { 200 } else { 500 }, Json::Null));
    let debit = json!({ "name": "debit", "resource": "svc", "kind": "step", "compensation": "easy",
        "do": "POST /handfast/sagas/order/1/debit",
        "retry": { "attempts": 4, "first": "1h", "within_ms": 900_000 } });
    let saga = json!({ "name": "order", "version": 1, "branches": [pack(&json!({})), debit] });
    let put = Request::put("/v1/sagas/order")
        .header("content-type", "application/json")
        .header("handfast-marked-route", "/handfast/sagas");
    let stored = world.send(put.body(Body::from(saga.to_string())).unwrap()).await;
    assert_eq!(stored.status, 200, "{}", stored.body);
    world.post("/v1/sagas/order:run", json!({ "gid": "g", "wait": "none" })).await;
    for attempts in 1..4 {
        assert!(next_wait_ms(&world, attempts).await >= HOUR_MS - 1_000);
        advance(&world, HOUR_MS).await;
    }
    service.hears(5).await;
}

#[tokio::test]
async fn a_day_that_a_function_asks_for_is_kept() {
    let (world, _service) = shop(&[]).await;
    let function = json!({ "name": "pack", "resource": "workers", "kind": "step",
        "compensation": "easy", "do": "RUN /g/1/pack" });
    start(&world, "g", function, &json!({})).await;
    let result = json!({ "lease": next_call(&world, "g@1").await["lease"], "outcome": "failed",
        "retry_after_ms": 24 * HOUR_MS, "exception": { "type": "RetryLater" } });
    let poll = json!({ "worker": "g.1", "sagas": ["g@1"], "capacity": 8, "results": [result] });
    let reported = world.post("/v1/workers/workers:poll", poll).await;
    assert!(reported.status.is_success(), "{}", reported.body);
    let has_time = |run: &Json| run["branches"][1]["next_attempt_at_ms"].is_u64();
    let run = shows(&world, "g", |run| run["stuck"] == true || has_time(run)).await;
    let now_ms =
        world.post("/v1/clock:advance", json!({ "by_ms": 1 })).await.body["now_ms"].as_u64();
    let next_ms = run["branches"][1]["next_attempt_at_ms"].as_u64();
    assert!(next_ms > now_ms.map(|now_ms| now_ms + 23 * HOUR_MS), "{run}");
}
