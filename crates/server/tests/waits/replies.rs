//! Steps that answer later.

use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value as Json, json};

use super::{DAY_MS, advance, begin, ended, expect, over, receipt, start, tell, waiting, with};
use crate::{service::Heard, steps::step};

fn ship() -> Json {
    with(step("ship"), json!({ "reply_within_ms": DAY_MS }))
}

fn accepts(heard: &Heard) -> (u16, Json) {
    (if heard.call.ends_with("/ship") { 202 } else { 200 }, Json::Null)
}

#[tokio::test]
async fn an_accepted_step_is_not_called_again_and_its_reply_is_its_output() {
    let (world, service) = over(accepts).await;
    let track = with(step("track"), json!({ "do": "POST /track/{{ship.parcel}}" }));
    start(&world, "t", json!([ship(), track])).await;
    assert_eq!(waiting(&world, "t", "ship").await["for"], "reply");
    let world = world.restart().await;
    let reply = json!({ "branch": "ship", "output": { "parcel": "p7" } });
    receipt(&tell(&world, "t", "reply", reply.clone()).await, "ship", "taken");
    ended(&world, "t", "committed").await;
    receipt(&tell(&world, "t", "reply", reply).await, "ship", "repeated");
    assert_eq!(service.calls(), ["do POST /ship", "do POST /track/p7"]);
    expect(&tell(&world, "t", "reply", json!({ "branch": "shop" })).await, 404, "no_such_branch");
    expect(&tell(&world, "t", "reply", json!({ "branch": "track" })).await, 409, "wrong_state");
}

#[tokio::test]
async fn a_refusal_aborts_with_its_reason() {
    let (world, service) = over(accepts).await;
    start(&world, "t", json!([step("book"), ship()])).await;
    waiting(&world, "t", "ship").await;
    let reply = json!({ "branch": "ship", "result": "refused", "reason": "no courier" });
    receipt(&tell(&world, "t", "reply", reply).await, "ship", "taken");
    let reason = &ended(&world, "t", "aborted").await["reason"];
    assert_eq!(reason["code"], "service_refused");
    assert_eq!(reason["message"], "no courier");
    assert_eq!(service.calls(), ["do POST /book", "do POST /ship", "undo DELETE /book"]);
}

#[tokio::test]
async fn without_a_reply_a_do_is_undone_and_an_undo_is_sent_again() {
    let (world, service) = over(accepts).await;
    start(&world, "t", json!([ship()])).await;
    waiting(&world, "t", "ship").await;
    advance(&world, DAY_MS).await;
    service.hears(2).await;
    waiting(&world, "t", "ship").await;
    expect(&tell(&world, "t", "reply", json!({ "branch": "ship" })).await, 409, "too_late");
    advance(&world, DAY_MS).await;
    service.hears(3).await;
    let undone = json!({ "branch": "ship", "op": "undo" });
    receipt(&tell(&world, "t", "reply", undone).await, "ship", "taken");
    assert_eq!(ended(&world, "t", "aborted").await["reason"]["code"], "reply_timeout");
    assert_eq!(service.calls(), ["do POST /ship", "undo DELETE /ship", "undo DELETE /ship"]);
}

#[tokio::test]
async fn a_reply_may_overtake_the_answer_to_its_call() {
    let (world, service) = over(|_| (0, Json::Null)).await;
    start(&world, "t", json!([ship()])).await;
    service.hears(1).await;
    let by_id = json!({ "branch": service.heard()[0].branch });
    receipt(&tell(&world, "t", "reply", by_id).await, "ship", "taken");
    ended(&world, "t", "committed").await;
}

#[tokio::test]
async fn too_early_is_no_acceptance() {
    let calls = AtomicUsize::new(0);
    let first_too_early = move |_: &Heard| match calls.fetch_add(1, Ordering::SeqCst) {
        0 => (425, Json::Null),
        _ => (200, Json::Null),
    };
    let (world, service) = over(first_too_early).await;
    expect(&begin(&world, "t", json!([ship()])).await, 200, "");
    ended(&world, "t", "committed").await;
    assert_eq!(service.calls().len(), 2);
}
