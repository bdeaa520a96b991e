//! The point of no return.

use serde_json::{Value as Json, json};

use super::{DAY_MS, advance, begin, ended, expect, over, start, tell, wait, with};
use crate::{
    service::Heard,
    services::shows,
    steps::{step, well},
};

fn charge() -> Json {
    json!({ "name": "charge", "resource": "svc", "kind": "step", "do": "POST /charge",
        "no_return": true })
}

fn refuses(call: &'static str) -> impl Fn(&Heard) -> (u16, Json) {
    move |heard| (if heard.call == call { 422 } else { 200 }, Json::Null)
}

#[tokio::test]
async fn a_refusal_at_the_point_still_aborts() {
    let (world, service) = over(refuses("POST /charge")).await;
    expect(&begin(&world, "t", json!([step("book"), charge()])).await, 409, "service_refused");
    ended(&world, "t", "aborted").await;
    assert_eq!(service.calls().last().unwrap(), "undo DELETE /book");
}

#[tokio::test]
async fn a_refusal_after_the_point_waits_for_an_operator() {
    let (world, service) = over(refuses("POST /ship")).await;
    let ship = |call| json!({ "name": "ship", "resource": "svc", "kind": "step", "do": call });
    start(&world, "t", json!([step("book"), charge(), ship("POST /ship")])).await;
    let shown = shows(&world, "t", |shown| shown["stuck"] == true).await;
    assert_eq!(shown["past_no_return"], true, "{shown}");
    expect(&tell(&world, "t", "abort", json!({})).await, 409, "wrong_state");
    let edit = json!({ "branch": ship("POST /post"), "reason": "another courier" });
    let dry = world.post("/v1/transactions/t:edit?dry_run=true", &edit).await;
    assert_eq!(dry.body["steps"][0]["call"], "POST /post", "{}", dry.body);
    expect(&tell(&world, "t", "edit", edit).await, 200, "");
    ended(&world, "t", "committed").await;
    assert!(service.heard().iter().all(|heard| heard.verb == "do"), "{:?}", service.calls());
}

#[tokio::test]
async fn the_deadline_does_not_abort_after_the_point() {
    let (world, service) = over(well).await;
    let pause = wait("pause", json!({ "delay_ms": 2 * DAY_MS }));
    let tell = with(charge(), json!({ "name": "tell", "do": "POST /tell", "no_return": false }));
    let body = json!({ "gid": "t", "deadline_ms": DAY_MS, "branches": [charge(), pause, tell] });
    expect(&world.post("/v1/transactions", body).await, 202, "");
    advance(&world, 2 * DAY_MS).await;
    ended(&world, "t", "committed").await;
    assert_eq!(service.calls(), ["do POST /charge", "do POST /tell"]);
}
