//! `if` and `require`.

use serde_json::{Value as Json, json};

use super::{begin, deliver, ended, expect, over, says, wait, with};
use crate::steps::{step, well};

#[tokio::test]
async fn a_skipped_branch_is_neither_done_nor_undone_and_its_output_is_null() {
    let (world, service) = over(well).await;
    let gift = with(step("gift"), json!({ "if": "book.id > 7" }));
    let call = json!({ "call": "POST /note", "body": { "gift": "{{gift}}" } });
    let note = with(step("note"), json!({ "if": "gift == null && input.n == 1", "do": call }));
    let that = json!({ "that": "outputs['book'].id == 8", "reason": "the wrong room" });
    let branches = json!([step("book"), gift, note, wait("check", json!({ "require": that }))]);
    let body = json!({ "gid": "t", "input": { "n": 1 }, "branches": branches });
    let answer = world.post("/v1/transactions", body).await;
    expect(&answer, 409, "require_failed");
    says(&answer, "the wrong room");
    assert_eq!(answer.body["branch"], "check");
    assert_eq!(ended(&world, "t", "aborted").await["branches"][1]["skipped"], "if");
    let calls = ["do POST /book", "do POST /note", "undo DELETE /note", "undo DELETE /book"];
    assert_eq!(service.calls(), calls);
    assert_eq!(service.heard()[1].body, json!({ "gift": null }));
}

#[tokio::test]
async fn require_is_not_looked_at_if_the_branch_is_skipped() {
    let (world, service) = over(well).await;
    let gift = with(step("gift"), json!({ "if": "book.id == 0", "require": "book.id == 0" }));
    let branches = json!([step("book"), gift, deliver("tell", json!({ "if": "book.id == 7" }))]);
    expect(&begin(&world, "t", branches).await, 200, "");
    ended(&world, "t", "committed").await;
    assert_eq!(service.calls(), ["do POST /book", "do POST /tell"]);
}

#[tokio::test]
async fn an_expression_that_fails_never_counts_as_false() {
    let (world, _service) = over(well).await;
    for (gid, expression) in [("missing", "book.price > 1"), ("number", "book.id")] {
        let gift = with(step("gift"), json!({ "if": expression }));
        let answer = begin(&world, gid, json!([step("book"), gift])).await;
        expect(&answer, 409, "condition_failed");
        says(&answer, expression);
    }
}

#[tokio::test]
async fn what_an_expression_uses_is_kept_of_a_long_answer() {
    let rows: Vec<Json> = (0..9_000).map(|n| json!({ "n": n })).collect();
    let long = json!({ "rows": rows, "tags": vec!["tag"; 1_000] });
    let (world, service) = over(move |_| (200, long.clone())).await;
    let only_if =
        |expression| json!([step("book"), with(step("gift"), json!({ "if": expression }))]);
    expect(&begin(&world, "t", only_if("size(book.tags) == 1000")).await, 200, "");
    assert_eq!(service.calls(), ["do POST /book", "do POST /gift"]);
    let too_long = begin(&world, "u", only_if("size(book.rows) == 9000")).await;
    expect(&too_long, 409, "condition_failed");
    says(&too_long, "not kept");
}

#[tokio::test]
async fn a_condition_can_ask_what_a_long_answer_has() {
    let long = json!({ "text": "x".repeat(100_000), "none": null,
        "data": { "ids": vec!["7"; 30_000] } });
    let (world, _service) = over(move |_| (200, long.clone())).await;
    let require = |that| json!([step("big"), wait("check", json!({ "require": that }))]);
    for (at, that) in [
        "!has(big.error)",
        "big != null && has(big.text) && big.data.ids != null && 'data' in big",
        "!('error' in big) && !('error' in big.data) && !has(big.data.fault)",
        "!has(big.error) || big.error.code == 0",
        "has(big.none) && !has(big.none.code)",
    ]
    .into_iter()
    .enumerate()
    {
        expect(&begin(&world, &format!("t{at}"), require(that)).await, 200, "");
    }
    for (gid, that) in [("list", "'0' in big.data.ids"), ("text", "big.text != ''")] {
        expect(&begin(&world, gid, require(that)).await, 409, "condition_failed");
    }
}

#[tokio::test]
async fn a_branch_that_the_input_skips_needs_none_of_its_values() {
    let (world, service) = over(well).await;
    let coupon = json!({ "if": "has(input.coupon)", "do": "POST /use/{{input.coupon}}" });
    for input in [json!({}), json!({ "coupon": "c1" })] {
        let body = json!({ "input": input, "branches": [with(step("use"), coupon.clone())] });
        expect(&world.post("/v1/transactions", body).await, 200, "");
    }
    assert_eq!(service.calls(), ["do POST /use/c1"]);
}

#[tokio::test]
async fn ordered_deliveries_keep_their_order_while_conditions_are_evaluated() {
    let (world, service) = over(well).await;
    let ordered = |name, fields| with(deliver(name, json!({ "order_key": "k" })), fields);
    let branches = json!([
        ordered("a", json!({ "if": "true" })),
        ordered("b", json!({ "if": "false" })),
        ordered("c", json!({})),
    ]);
    expect(&begin(&world, "t", branches).await, 200, "");
    expect(&begin(&world, "u", json!([ordered("d", json!({}))])).await, 200, "");
    ended(&world, "u", "committed").await;
    assert_eq!(service.calls(), ["do POST /a", "do POST /c", "do POST /d"]);
}
