//! An operator repairs a branch that is stuck because of its conditions or its time.

use serde_json::{Value as Json, json};

use super::{DAY_MS, advance, begin, deliver, ended, expect, over, tell, wait, waiting, with};
use crate::{
    requests::{Answer, World},
    services::shows,
    steps::{step, well},
};

const PAST: &str = "2020-01-01T00:00:00Z";

async fn stuck(world: &World, gid: &str, branches: Json) {
    // The response is 200 or 202, because the commit may come before it.
    let body = json!({ "gid": gid, "wait": "none", "branches": branches });
    assert!(world.post("/v1/transactions", body).await.status.is_success());
    shows(world, gid, |shown| shown["stuck"] == true).await;
}

async fn edit(world: &World, gid: &str, branch: Json) -> Answer {
    tell(world, gid, "edit", json!({ "branch": branch, "reason": "it was wrong" })).await
}

fn rules(fields: Json) -> Json {
    with(json!({ "name": "tell", "resource": "svc" }), fields)
}

#[tokio::test]
async fn a_new_time_keeps_the_calls_and_outlasts_a_restart() {
    let (world, service) = over(well).await;
    let call = json!({ "call": "POST /tell/{{book.id}}", "headers": { "content-type": "a/b" } });
    let mail = deliver("tell", json!({ "do": call, "until": "{{book.id}}" }));
    stuck(&world, "t", json!([step("book"), mail])).await;
    for (fields, code) in [
        (json!({ "until": "tomorrow" }), "bad_time"),
        (json!({ "until": "{{book.at}}" }), "bad_time"),
        (json!({ "until": "{{nobody.at}}" }), "unknown_name"),
        (json!({ "if": "true" }), "bad_time"),
        (json!({ "until": PAST, "kind": "step" }), "not_editable"),
        (json!({ "until": PAST, "resource": "bank" }), "not_editable"),
    ] {
        expect(&edit(&world, "t", rules(fields)).await, 422, code);
    }
    expect(&edit(&world, "t", rules(json!({ "delay_ms": DAY_MS }))).await, 200, "");
    let before = waiting(&world, "t", "tell").await;
    expect(&edit(&world, "t", rules(json!({ "until": PAST }))).await, 422, "not_editable");
    let world = world.restart().await;
    assert_eq!(waiting(&world, "t", "tell").await, before);
    advance(&world, DAY_MS).await;
    ended(&world, "t", "committed").await;
    let heard = service.heard();
    assert_eq!(service.calls(), ["do POST /book", "do POST /tell/7"]);
    assert!(heard[1].content_type == "a/b" && heard[1].key.ends_with("/do"), "{heard:?}");
}

#[tokio::test]
async fn a_new_condition_sends_or_skips_a_delivery_and_frees_its_queue() {
    let (world, service) = over(well).await;
    let mail = |fields| with(deliver("tell", json!({ "order_key": "k" })), fields);
    for gid in ["t", "u"] {
        stuck(&world, gid, json!([step("book"), mail(json!({ "if": "book.price > 1" }))])).await;
    }
    let last = json!([mail(json!({ "do": "POST /last" }))]);
    expect(&begin(&world, "v", last).await, 200, "");
    expect(&edit(&world, "t", rules(json!({ "if": "book.x > 1" }))).await, 422, "bad_expression");
    let whole = mail(json!({ "if": "book.id == 7", "do": "POST /other" }));
    let body = json!({ "branch": whole, "reason": "it was wrong" });
    let dry = world.post("/v1/transactions/t:edit?dry_run=true", body).await;
    assert_eq!(dry.body["steps"][0]["call"], "POST /other", "{}", dry.body);
    expect(&edit(&world, "t", whole).await, 200, "");
    assert_eq!(ended(&world, "t", "committed").await["branches"][1]["if"], "book.id == 7");
    let all = json!({ "filter": { "state": "stuck" }, "branch": rules(json!({ "if": "false" })),
        "reason": "it is not needed" });
    expect(&world.post("/v1/transactions:edit", all).await, 200, "");
    assert_eq!(ended(&world, "u", "committed").await["branches"][1]["skipped"], "if");
    ended(&world, "v", "committed").await;
    assert_eq!(service.calls()[2..], ["do POST /other", "do POST /last"]);
}

#[tokio::test]
async fn steps_and_waits_after_the_point_of_no_return_are_repaired() {
    let (world, service) = over(well).await;
    let last = |name: &str, fields| {
        let call = format!("POST /{name}");
        with(json!({ "name": name, "resource": "svc", "kind": "step", "do": call }), fields)
    };
    let branches = json!([
        last("book", json!({ "no_return": true })),
        wait("pause", json!({ "until": "{{book.at}}" })),
        last("tell", json!({ "require": "book.id == 8" })),
    ]);
    stuck(&world, "t", branches).await;
    let early = edit(&world, "t", rules(json!({ "require": "true" }))).await;
    expect(&early, 422, "not_editable");
    expect(&edit(&world, "t", wait("pause", json!({ "until": PAST }))).await, 200, "");
    shows(&world, "t", |shown| shown["branches"][2]["state"] == "stuck").await;
    expect(&edit(&world, "t", rules(json!({ "require": "book.id == 7" }))).await, 200, "");
    ended(&world, "t", "committed").await;
    assert_eq!(service.calls(), ["do POST /book", "do POST /tell"]);
}
