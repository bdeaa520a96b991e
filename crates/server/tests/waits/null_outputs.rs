//! Calls that need a field of a skipped branch are found while the run can still abort.

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};

use super::{advance, begin, deliver, ended, expect, over, says, start, tell, wait, waiting, with};
use crate::{
    services::shows,
    steps::{step, well},
};

/// It is skipped, which the input alone does not show.
fn gift() -> Json {
    with(step("gift"), json!({ "if": "book.id > 7" }))
}

fn charge() -> Json {
    json!({ "name": "charge", "resource": "svc", "kind": "step", "do": "POST /charge",
        "no_return": true })
}

#[tokio::test]
async fn a_delivery_that_needs_a_skipped_branch_aborts_the_run() {
    let (world, service) = over(well).await;
    let sql = json!({ "sql": [["SELECT $1", [{ "output": "gift.id" }]]] });
    let cases = [
        json!({ "do": "POST /tell/{{gift.id}}" }),
        json!({ "do": "POST /tell/{{gift}}", "order_key": "k" }),
        json!({ "do": { "call": "POST /tell", "headers": { "x-gift": "{{gift.id}}" } } }),
        json!({ "do": { "call": "POST /tell", "body": ["{{gift.id}}"] }, "delay_ms": 60_000 }),
        json!({ "do": "POST /tell/{{gift.id}}", "if": "book.id == 7" }),
        json!({ "resource": "bank", "do": sql }),
        json!({ "until": "{{gift.at}}" }),
        json!({ "if": "gift.id > 0" }),
    ];
    for (at, fields) in cases.iter().enumerate() {
        let fine = deliver("fine", json!({ "if": "gift == null" }));
        let branches = json!([step("book"), gift(), fine, deliver("tell", fields.clone())]);
        let answer = begin(&world, &format!("t{at}"), branches).await;
        expect(&answer, 409, "missing_output");
        says(&answer, "the output of gift is null");
        assert_eq!(answer.body["branch"], "tell");
        ended(&world, &format!("t{at}"), "aborted").await;
    }
    assert_eq!(service.calls(), ["do POST /book", "undo DELETE /book"].repeat(cases.len()));
}

#[tokio::test]
async fn deliveries_that_allow_for_a_skipped_branch_leave_in_their_order() {
    let (world, service) = over(well).await;
    let whole = json!({ "call": "POST /b", "body": ["{{gift}}"] });
    let branches = json!([
        step("book"),
        gift(),
        deliver("a", json!({ "if": "gift != null", "do": "POST /{{gift.id}}", "order_key": "k" })),
        deliver("b", json!({ "do": whole, "order_key": "k" })),
        deliver("c", json!({ "if": "!has(gift.id)", "order_key": "k" })),
    ]);
    expect(&begin(&world, "t", branches).await, 200, "");
    ended(&world, "t", "committed").await;
    assert_eq!(service.calls(), ["do POST /book", "do POST /b", "do POST /c"]);
}

#[tokio::test]
async fn a_step_is_not_done_if_what_must_follow_needs_a_skipped_branch() {
    let (world, service) = over(well).await;
    let hold = |confirm: &str, cancel: &str| {
        json!({ "name": "hold", "resource": "svc", "try": "POST /hold", "confirm": confirm,
            "cancel": cancel })
    };
    let ship =
        json!({ "name": "ship", "resource": "svc", "kind": "step", "do": "GET /{{gift.id}}" });
    let cases = [
        vec![with(step("pay"), json!({ "undo": "DELETE /{{pay.id}}/{{gift.id}}" }))],
        vec![hold("POST /{{gift.id}}", "DELETE /hold")],
        vec![hold("POST /hold", "DELETE /{{gift.id}}")],
        vec![charge(), deliver("tell", json!({ "if": "book.id == 7", "do": "GET /{{gift.id}}" }))],
        vec![charge(), ship],
    ];
    for (at, later) in cases.iter().enumerate() {
        let branches = [vec![step("book"), gift()], later.clone()].concat();
        let answer = begin(&world, &format!("t{at}"), branches.into()).await;
        expect(&answer, 409, "missing_output");
        says(&answer, "{{gift.id}}");
        ended(&world, &format!("t{at}"), "aborted").await;
    }
    assert_eq!(service.calls(), ["do POST /book", "undo DELETE /book"].repeat(cases.len()));
}

#[tokio::test]
async fn a_saga_whose_undo_needs_a_skipped_branch_runs_unless_it_must_abort() {
    let (world, service) = over(|heard| match &*heard.call {
        "POST /refused" => (409, Json::Null),
        _ => well(heard),
    })
    .await;
    let run = async |name: &str, later: &[Json]| {
        let branches = [&[step("book"), gift()], later].concat();
        let saga = json!({ "name": name, "version": 1, "branches": branches,
            "defaults": { "on_exhausted": "abort" } });
        let put = Request::put(format!("/v1/sagas/{name}"));
        let put = put.header("content-type", "application/json").body(Body::from(saga.to_string()));
        let findings = world.send(put.unwrap()).await.body["findings"].to_string();
        assert!(findings.contains("output_may_be_null"), "{name}: {findings}");
        let body = json!({ "gid": name, "wait": "none" });
        world.post(&format!("/v1/sagas/{name}:run"), body).await.assert_has_begun();
    };
    let pay = || with(step("pay"), json!({ "undo": "DELETE /{{gift.id}}" }));
    let fallback = with(step("refused"), json!({ "on_refusal": "continue" }));
    let must_abort = [
        [pay(), deliver("tell", json!({ "do": "POST /{{gift.id}}" }))],
        [pay(), with(step("ship"), json!({ "do": "POST /{{gift.id}}" }))],
        [pay(), with(step("ship"), json!({ "require": "gift != null" }))],
        [fallback, with(step("pay"), json!({ "undo": "DELETE /{{refused.id}}" }))],
    ];
    for (at, later) in must_abort.iter().enumerate() {
        let name = format!("s{at}");
        run(&name, later).await;
        assert_eq!(ended(&world, &name, "aborted").await["reason"]["code"], "missing_output");
    }
    assert!(!service.calls().iter().any(|call| call == "do POST /pay"));

    let hold = json!({ "name": "hold", "resource": "svc", "try": "POST /hold",
        "confirm": "PUT /hold", "cancel": "DELETE /{{gift.id}}" });
    let ship = with(step("ship"), json!({ "require": "book.id == 7 && gift == null" }));
    let tell = deliver("tell", json!({ "if": "gift != null", "do": "POST /{{gift.id}}" }));
    run("commits", &[pay(), ship, hold, tell]).await;
    ended(&world, "commits", "committed").await;

    let before = service.calls().len();
    run("stuck", &[pay(), step("refused")]).await;
    let stuck = shows(&world, "stuck", |shown| shown["stuck"] == true).await;
    assert_eq!(stuck["branches"][2]["state"], "stuck");
    assert_eq!(service.calls()[before..], ["do POST /book", "do POST /pay", "do POST /refused"]);
}

#[tokio::test]
async fn a_wait_that_timed_out_counts_as_skipped_also_after_a_restart() {
    let (world, _service) = over(well).await;
    let review = json!({ "signal": "ok", "within_ms": 60_000, "on_timeout": "continue" });
    let mail = deliver("tell", json!({ "do": "POST /{{review.by}}" }));
    start(&world, "t", json!([step("book"), wait("review", review), mail])).await;
    waiting(&world, "t", "review").await;
    let world = world.restart().await;
    advance(&world, 60_000).await;
    assert_eq!(ended(&world, "t", "aborted").await["reason"]["code"], "missing_output");
}

#[tokio::test]
async fn an_open_transaction_refuses_such_a_branch_or_its_commit() {
    let (world, _service) = over(well).await;
    let mail = |name| deliver(name, json!({ "do": "POST /{{gift.id}}" }));
    let body = json!({ "gid": "t", "open": true, "branches": [step("book"), gift(), mail("a")] });
    assert!(world.post("/v1/transactions", body).await.status.is_success());
    ended(&world, "t", "held").await;
    expect(&world.post("/v1/transactions/t/branches", mail("b")).await, 422, "bad_call");
    expect(&tell(&world, "t", "commit", json!({})).await, 409, "missing_output");
}
