//! Bad input is refused before anything runs.

use serde_json::{Value as Json, json};

use super::{DAY_MS, begin, deliver, expect, over, says, tell, wait, with};
use crate::steps::{step, well};

fn sql_step(fields: Json) -> Json {
    let step = json!({ "name": "b", "resource": "bank", "kind": "step",
        "do": { "sql": [["SELECT 1"]] } });
    with(step, fields)
}

fn bad_waits() -> Vec<(Json, &'static str, &'static str)> {
    let wait = |fields| wait("b", fields);
    vec![
        (wait(json!({})), "bad_wait", "waits for nothing"),
        (wait(json!({ "delay_ms": 1, "signal": "s" })), "bad_wait", "`delay`"),
        (wait(json!({ "delay_ms": 1, "resource": "svc" })), "bad_wait", "resource"),
        (wait(json!({ "delay_ms": 367 * DAY_MS })), "bad_time", "`delay` is 367d"),
        (wait(json!({ "until": "2001-01-01T00:00:00Z" })), "bad_time", "ago"),
        (wait(json!({ "until": "2999-01-01T00:00:00Z" })), "bad_time", "366 d"),
        (wait(json!({ "until": "2999-01-01T00:00:00" })), "bad_time", "zone"),
        (wait(json!({ "until": "{{input.local}}" })), "bad_time", "zone"),
        (wait(json!({ "until": "{{input.never}}" })), "missing_input", "until"),
        (deliver("b", json!({ "until": "2001-01-01T00:00:00Z" })), "bad_time", "ago"),
        (with(step("b"), json!({ "signal": "s" })), "bad_wait", "signal"),
    ]
}

fn bad_steps() -> Vec<(Json, &'static str, &'static str)> {
    let only_if = |expression| with(step("b"), json!({ "if": expression }));
    let output = json!({ "do": { "sql": [["SELECT $1", [{ "output": "c.id" }]]] } });
    vec![
        (only_if("book.id >"), "bad_expression", "`if`"),
        (only_if("bock.id > 1"), "unknown_name", "bock"),
        (only_if("c.id > 1"), "used_too_early", "`if`"),
        (deliver("b", json!({ "require": "true" })), "wrong_work", "require"),
        (with(step("b"), json!({ "no_return": true })), "bad_no_return", "undo"),
        (sql_step(json!({ "resource": "svc" })), "wrong_work", "service"),
        (sql_step(json!({ "resource": "shard" })), "wrong_work", "shard"),
        (sql_step(json!({ "undo": "DELETE /x" })), "wrong_work", "undo"),
        (sql_step(json!({ "kind": "deliver", "undo": { "sql": [["x"]] } })), "wrong_work", "undo"),
        (sql_step(json!({ "reply_within_ms": 5 })), "bad_wait", "`reply_within`"),
        (sql_step(json!({ "do": { "sql": [] } })), "wrong_work", "`do`"),
        (sql_step(json!({ "undo": { "sql": [[" "]] } })), "bad_text", "`undo`"),
        (sql_step(json!({ "do": { "sql": [["x", ["{{book.id}}"]]] } })), "bad_template", "saga"),
        (sql_step(output), "used_too_early", "c.id"),
    ]
}

#[tokio::test]
async fn a_wrong_branch_is_refused_with_its_field() {
    let (world, service) = over(well).await;
    let mut wrong = Vec::new();
    for (branch, code, words) in bad_waits().into_iter().chain(bad_steps()) {
        let body = json!({ "gid": "t", "input": { "local": "2999-01-01T00:00:00" },
            "branches": [step("book"), branch, step("c")] });
        let answer = world.post("/v1/transactions", body).await;
        let is_named = answer.body["detail"].as_str().is_some_and(|text| text.contains(words));
        let got = (answer.status.as_u16(), answer.code(), &answer.body["branch"]);
        if got != (422, code, &json!("b")) || !is_named {
            wrong.push(format!("{branch} got {got:?}: {}", answer.body["detail"]));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    expect(&world.get("/v1/transactions/t").await, 404, "no_such_transaction");
    assert_eq!(service.calls(), [""; 0]);
}

#[tokio::test]
async fn branches_that_do_not_go_together_are_refused() {
    let (world, _service) = over(well).await;
    let signal = |name| wait(name, json!({ "signal": "s" }));
    expect(&begin(&world, "t", json!([signal("a"), signal("b")])).await, 422, "bad_wait");
    let last = |name| sql_step(json!({ "name": name, "no_return": true }));
    expect(&begin(&world, "t", json!([last("a"), last("b")])).await, 422, "bad_no_return");
    let prepares = json!({ "name": "p", "resource": "bank", "sql": [["SELECT 1"]] });
    expect(&begin(&world, "t", json!([last("a"), prepares])).await, 422, "bad_no_return");
    let held = json!({ "hold": true, "branches": [last("a")] });
    expect(&world.post("/v1/transactions", held).await, 422, "bad_no_return");
    let body = json!({ "deadline_ms": 367 * DAY_MS, "branches": [step("a")] });
    expect(&world.post("/v1/transactions", body).await, 422, "timeout_out_of_range");
}

#[tokio::test]
async fn a_wrong_signal_or_reply_changes_nothing() {
    let (world, _service) = over(well).await;
    let ship = with(step("ship"), json!({ "reply_within_ms": DAY_MS }));
    expect(&begin(&world, "t", json!([wait("a", json!({ "signal": "s" })), ship])).await, 202, "");
    let long =
        tell(&world, "t", "signal", json!({ "name": "s", "data": "x".repeat(70_000) })).await;
    expect(&long, 422, "too_much_data");
    says(&long, "`data`");
    let dry = world.post("/v1/transactions/t:signal?dry_run=true", json!({ "name": "s" })).await;
    expect(&dry, 400, "bad_query");
    expect(&tell(&world, "t", "signal", json!({ "nam": "s" })).await, 422, "wrong_shape");
    let maybe = json!({ "branch": "ship", "result": "maybe" });
    expect(&tell(&world, "t", "reply", maybe).await, 422, "wrong_shape");
    expect(&tell(&world, "t", "reply", json!({ "branch": "ship" })).await, 409, "wrong_state");
    assert_eq!(world.get("/v1/transactions/t").await.body["waiting"][0]["branch"], "a");
}
