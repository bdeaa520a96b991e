//! A bulk restart takes only the runs that are known to have aborted because a step has failed.

use std::path::Path;

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};

use super::{
    aborted, apply, charge, ended, expect, order, payment, repaired, restart, restart_all, shop,
    start, tell, with,
};
use crate::{
    requests::{Answer, World},
    steps::step,
};

pub(super) async fn start_with(world: &World, gid: &str, header: &str, parent: &str) -> Answer {
    let body = json!({ "gid": gid, "input": { "customer": "ann" } }).to_string();
    let request = Request::post("/v1/sagas/order:run").header(header, parent);
    let request = request.header("content-type", "application/json");
    world.send(request.body(Body::from(body)).unwrap()).await
}

async fn assert_left_out(world: &World, cause: &str, gids: Json) {
    let done = restart_all(world, json!({})).await;
    assert_eq!((&done["left_out"][cause], &done["restarted_as"]), (&gids, &Json::Null), "{done}");
}

#[tokio::test]
async fn a_run_that_has_waited_for_its_customer_until_its_deadline_is_left_out() {
    let definition = with(order(json!([step("pay"), payment()])), json!({ "deadline": "2s" }));
    let (world, _service) = shop(definition).await;
    start(&world, "o").await;
    assert_eq!(ended(&world, "o", "aborted").await["reason"]["code"], "deadline");
    assert_left_out(&world, "no_failed_step", json!(["o"])).await;
}

#[tokio::test]
async fn a_run_that_has_found_no_worker_until_its_deadline_is_taken() {
    let step = json!({ "name": "a", "resource": "workers", "kind": "step",
        "do": "RUN /order/1/a", "undo": "RUN /order/1/a" });
    let (world, _service) = shop(with(order(json!([step])), json!({ "deadline": "1s" }))).await;
    start(&world, "o").await;
    ended(&world, "o", "aborted").await;
    assert_eq!(restart_all(&world, json!({})).await["taken"], json!(["o"]));
}

#[tokio::test]
async fn a_cancel_after_the_abort_is_recorded_at_the_newest_try() {
    let (world, _service) = shop(order(json!([charge()]))).await;
    for gid in ["first", "second"] {
        aborted(&world, gid).await;
    }
    expect(restart(&world, "second").await, 200, "");
    ended(&world, "second:try2", "aborted").await;
    for gid in ["first", "second"] {
        expect(tell(&world, gid, "abort", json!({ "reason": "bought elsewhere" })).await, 200, "");
    }
    let world = world.restart().await;
    let done = restart_all(&world, json!({ "again": true })).await;
    let mut cancelled = done["left_out"]["cancelled"].as_array().unwrap().clone();
    cancelled.sort_by_key(Json::to_string);
    assert_eq!((json!(cancelled), &done["taken"]), (json!(["first", "second:try2"]), &json!([])));
    let timeline = ended(&world, "first", "aborted").await["timeline"].to_string();
    assert!(timeline.contains("bought elsewhere"), "{timeline}");

    let careful = json!({ "only_without_cautions": true });
    expect(tell(&world, "first", "restart", careful).await, 409, "wrong_state");
    assert_eq!(expect(restart(&world, "first").await, 200, "")["cautions"], json!(["cancelled"]));
}

#[tokio::test]
async fn the_child_of_a_step_is_left_to_its_parent() {
    let (world, _service) = shop(order(json!([charge()]))).await;
    for (gid, header) in [("pay-a", "handfast-parent"), ("pay-b", "handfast-transaction")] {
        assert_eq!(start_with(&world, gid, header, "trip").await.status, 409);
        assert_eq!(ended(&world, gid, "aborted").await["parent"], "trip");
    }
    expect(start_with(&world, "pay-c", "handfast-parent", "no gid").await, 422, "bad_name");
    assert_left_out(&world, "has_parent", json!(["pay-b", "pay-a"])).await;
    expect(restart(&world, "pay-a").await, 200, "");
    assert_eq!(ended(&world, "pay-a:try2", "aborted").await["parent"], "trip");
}

#[tokio::test]
async fn a_child_is_taken_if_its_parent_had_committed_before_it_aborted() {
    let pause = json!({ "name": "pause", "kind": "wait", "delay_ms": 20 });
    let (world, _service) = shop(order(json!([pause, charge()]))).await;
    let parent = |gid: &str| json!({ "gid": gid, "branches": [step("book")] });
    expect(world.post("/v1/transactions", parent("before")).await, 200, "");
    for gid in ["before", "after"] {
        start_with(&world, &format!("pay-{gid}"), "handfast-parent", gid).await;
        ended(&world, &format!("pay-{gid}"), "aborted").await;
    }
    expect(world.post("/v1/transactions", parent("after")).await, 200, "");
    let done = restart_all(&world, json!({})).await;
    let wanted = (&json!(["pay-before"]), &json!({ "has_parent": ["pay-after"] }));
    assert_eq!((&done["taken"], &done["left_out"]), wanted);
}

#[tokio::test]
async fn a_run_from_before_a_restore_is_left_out() {
    let (world, _service) = shop(order(json!([charge()]))).await;
    aborted(&world, "old").await;
    let accept = |data: &Path| std::fs::write(data.join("accept-loss"), "").unwrap();
    let world = world.restart_after(accept).await;
    assert_left_out(&world, "before_restore", json!(["old"])).await;
    aborted(&world, "new").await;
    assert_eq!(restart_all(&world, json!({})).await["taken"], json!(["new"]));
}

#[tokio::test]
async fn a_step_that_is_declared_to_need_no_undo_is_no_objection() {
    let quote = json!({ "name": "quote", "resource": "svc", "kind": "step", "do": "POST /quote",
        "compensation": "easy" });
    let (world, service) = shop(order(json!([quote, charge()]))).await;
    aborted(&world, "o").await;
    service.answer(repaired);
    assert_eq!(restart_all(&world, json!({})).await["taken"], json!(["o"]));
    ended(&world, "o:try2", "committed").await;
}

#[tokio::test]
async fn a_try_starts_the_version_of_its_child_that_a_new_run_would() {
    let ship = [step("ship")];
    let shipping = |number: u32| json!({ "name": "shipping", "version": number, "branches": ship });
    let child = json!({ "name": "child", "resource": "sagas", "kind": "deliver",
        "do": { "call": "START /shipping", "body": { "gid": "ship-{{gid}}" } } });
    let (world, service) = shop(shipping(1)).await;
    expect(apply(&world, &order(json!([charge(), child]))).await, 200, "");
    aborted(&world, "o").await;
    expect(apply(&world, &shipping(2)).await, 200, "");
    let withdrawal = Request::delete("/v1/sagas/shipping@1").body(Body::empty()).unwrap();
    expect(world.send(withdrawal).await, 200, "");
    service.answer(repaired);
    expect(restart(&world, "o").await, 200, "");
    assert_eq!(ended(&world, "ship-o:try2", "committed").await["saga"], "shipping@2");
}

#[tokio::test]
async fn a_first_try_that_the_log_lacks_is_shown_and_cancelled_through_a_later_one() {
    let (world, service) = shop(order(json!([charge(), payment()]))).await;
    // The log looks the same when it has forgotten `o`.
    aborted(&world, "o:try2").await;
    service.answer(repaired);
    expect(restart(&world, "o:try2").await, 200, "");
    let shown = world.get("/v1/transactions/o").await.body;
    assert_eq!(shown["state"], "aborted", "{shown}");
    assert!(shown["restarted_as"].as_str().unwrap().starts_with("o:try"), "{shown}");
    let refusal = expect(tell(&world, "o", "abort", json!({})).await, 409, "wrong_state");
    assert!(refusal["detail"].as_str().unwrap().contains("`o:try3`"), "{refusal}");
    expect(tell(&world, "o:try3", "abort", json!({})).await, 200, "");
    ended(&world, "o:try3", "aborted").await;
    expect(tell(&world, "o", "abort", json!({})).await, 200, "");
    expect(world.get("/v1/transactions/other").await, 404, "no_such_transaction");
}
