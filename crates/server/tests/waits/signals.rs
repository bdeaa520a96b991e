//! Waits for signals.

use serde_json::{Value as Json, json};

use super::{
    DAY_MS, advance, begin, deliver, ended, expect, over, receipt, says, tell, times::new_year,
    wait, waiting, with,
};
use crate::steps::{step, well};

fn payment(fields: Json) -> Json {
    with(wait("paid", json!({ "signal": "payment" })), fields)
}

#[tokio::test]
async fn a_signal_is_the_output_of_its_wait_and_counts_once() {
    let (world, service) = over(well).await;
    let ship = with(step("ship"), json!({ "do": "POST /ship/{{paid.id}}" }));
    let branches = json!([step("book"), payment(json!({})), ship]);
    let begun = begin(&world, "t", branches.clone()).await;
    expect(&begun, 202, "");
    assert_eq!(begun.body["waiting"][0]["signal"], "payment", "{}", begun.body);
    let world = world.restart().await;
    for _ in 0..100 {
        expect(&begin(&world, "t", branches.clone()).await, 202, "");
    }
    let unknown = tell(&world, "t", "signal", json!({ "name": "paymant" })).await;
    expect(&unknown, 400, "unknown_signal");
    says(&unknown, "`payment`");
    let signal = |id: &str| json!({ "name": "payment", "data": { "id": id } });
    receipt(&tell(&world, "t", "signal", signal("p1")).await, "paid", "taken");
    let shown = ended(&world, "t", "committed").await;
    assert_eq!(shown["branches"][1]["output"], json!({ "id": "p1" }));
    let world = world.restart().await;
    for (id, differs) in [("p1", Json::Null), ("p2", json!(true))] {
        let again = tell(&world, "t", "signal", signal(id)).await;
        receipt(&again, "paid", "repeated");
        assert_eq!(again.body["differs"], differs);
    }
    assert_eq!(service.calls(), ["do POST /book", "do POST /ship/p1"]);
    expect(&tell(&world, "other", "signal", signal("p1")).await, 404, "no_such_transaction");
}

#[tokio::test]
async fn an_early_signal_is_kept_with_all_its_digits() {
    let (world, service) = over(well).await;
    let tell_sum = deliver("tell", json!({ "do": "POST /tell/{{paid.sum}}" }));
    let first = wait("review", json!({ "signal": "approved" }));
    expect(&begin(&world, "t", json!([first, payment(json!({})), tell_sum])).await, 202, "");
    let early = r#"{"name": "payment", "data": { "sum":
        12345678901234567890.10 }}"#;
    receipt(&world.post("/v1/transactions/t:signal", early).await, "paid", "kept");
    let compact = r#"{"name":"payment","data":{"sum":12345678901234567890.10}}"#;
    let again = world.post("/v1/transactions/t:signal", compact).await;
    receipt(&again, "paid", "repeated");
    assert_eq!(again.body["differs"], Json::Null, "white space is no difference");
    let world = world.restart().await;
    receipt(&tell(&world, "t", "signal", json!({ "name": "approved" })).await, "review", "taken");
    ended(&world, "t", "committed").await;
    assert_eq!(service.calls(), ["do POST /tell/12345678901234567890.10"]);
}

#[tokio::test]
async fn a_timeout_aborts_and_a_signal_after_it_is_too_late() {
    let (world, service) = over(well).await;
    let branches = json!([step("book"), payment(json!({ "within_ms": DAY_MS }))]);
    expect(&begin(&world, "t", branches).await, 202, "");
    let waits = waiting(&world, "t", "paid").await;
    assert_eq!(waits["until_ms"].as_u64(), waits["since_ms"].as_u64().map(|ms| ms + DAY_MS));
    advance(&world, DAY_MS - 600_000).await;
    assert_eq!(world.get("/v1/transactions/t").await.body["state"], "running");
    advance(&world, 600_000).await;
    assert_eq!(ended(&world, "t", "aborted").await["reason"]["code"], "wait_timeout");
    let late = tell(&world, "t", "signal", json!({ "name": "payment" })).await;
    expect(&late, 409, "too_late");
    says(&late, "timed out");
    assert_eq!(service.calls(), ["do POST /book", "undo DELETE /book"]);
    assert_eq!(service.heard()[0].keep_ms, DAY_MS.to_string(), "its undo may come so much later");
}

#[tokio::test]
async fn a_timeout_may_let_the_run_continue_without_an_output() {
    let (world, service) = over(well).await;
    let paid = payment(json!({ "within_ms": DAY_MS, "on_timeout": "continue" }));
    let remind = deliver("remind", json!({ "if": "paid == null" }));
    let thank = deliver("thank", json!({ "if": "paid != null" }));
    expect(&begin(&world, "t", json!([paid, remind, thank])).await, 202, "");
    advance(&world, DAY_MS).await;
    ended(&world, "t", "committed").await;
    assert_eq!(service.calls(), ["do POST /remind"]);
    expect(&tell(&world, "t", "signal", json!({ "name": "payment" })).await, 409, "too_late");
}

#[tokio::test]
async fn a_signal_to_an_aborted_run_is_too_late() {
    let (world, _service) = over(well).await;
    expect(&begin(&world, "t", json!([payment(json!({}))])).await, 202, "");
    let dry = world.post("/v1/transactions/t:abort?dry_run=true", "").await;
    expect(&dry, 200, "");
    expect(&tell(&world, "t", "abort", json!({})).await, 200, "");
    let late = tell(&world, "t", "signal", json!({ "name": "payment" })).await;
    expect(&late, 409, "too_late");
    says(&late, "aborted");
}

#[tokio::test]
async fn a_wait_is_added_to_an_open_transaction() {
    let (world, service) = over(well).await;
    expect(&world.post("/v1/transactions", json!({ "gid": "t", "open": true })).await, 202, "");
    let add = async |branch: Json| world.post("/v1/transactions/t/branches", branch).await;
    expect(&add(payment(json!({}))).await, 202, "");
    expect(&add(wait("twice", json!({ "signal": "payment" }))).await, 422, "bad_wait");
    let signal = json!({ "name": "payment", "data": { "id": 3 } });
    receipt(&tell(&world, "t", "signal", signal).await, "paid", "taken");
    expect(&add(payment(json!({}))).await, 200, "");
    expect(&add(with(step("no"), json!({ "if": "paid.id == 4" }))).await, 200, "");
    let ship = json!({ "if": "paid.id == 3", "do": "POST /ship/{{paid.id}}" });
    expect(&add(with(step("ship"), ship)).await, 200, "");
    expect(&tell(&world, "t", "commit", json!({})).await, 200, "");
    assert_eq!(service.calls(), ["do POST /ship/3"]);
}

#[tokio::test]
async fn a_signal_without_data_is_no_timeout() {
    let (world, service) = over(well).await;
    let paid = payment(json!({ "within_ms": DAY_MS, "on_timeout": "continue" }));
    let remind = deliver("remind", json!({ "if": "paid == null" }));
    let thank = deliver("thank", json!({ "if": "paid != null && !has(paid.id)" }));
    let branches = json!([wait("first", json!({ "signal": "go" })), paid, remind, thank]);
    for (gid, order) in [("taken", ["go", "payment"]), ("kept", ["payment", "go"])] {
        expect(&begin(&world, gid, branches.clone()).await, 202, "");
        for name in order {
            expect(&tell(&world, gid, "signal", json!({ "name": name })).await, 200, "");
        }
        assert_eq!(ended(&world, gid, "committed").await["branches"][1]["output"], json!({}));
        let again = tell(&world, gid, "signal", json!({ "name": "payment", "data": null })).await;
        receipt(&again, "paid", "repeated");
        assert_eq!(again.body["differs"], Json::Null);
    }
    assert_eq!(service.calls(), ["do POST /thank"; 2]);
}

#[tokio::test]
async fn a_signal_counts_only_before_its_until_however_late_the_turn_comes() {
    let (world, _service) = over(well).await;
    let at = format!("{}-01-02T00:00:00Z", new_year(&world).await);
    let signal = async |gid: &str, name: &str| {
        tell(&world, gid, "signal", json!({ "name": name, "data": { "at": at } })).await
    };
    for (source, until) in [("fixed", at.as_str()), ("output", "{{first.at}}")] {
        let first = wait("first", json!({ "signal": "go" }));
        let branches = json!([first, payment(json!({ "until": until }))]);
        for gid in ["early", "late"] {
            expect(&begin(&world, &format!("{source}-{gid}"), branches.clone()).await, 202, "");
        }
        receipt(&signal(&format!("{source}-early"), "payment").await, "paid", "kept");
    }
    advance(&world, DAY_MS + DAY_MS / 6).await;
    receipt(&signal("fixed-early", "payment").await, "paid", "repeated");
    expect(&signal("fixed-late", "payment").await, 409, "too_late");
    receipt(&signal("output-late", "payment").await, "paid", "kept");
    let world = world.restart().await;
    // A restart sets the test clock back.
    new_year(&world).await;
    advance(&world, 3 * DAY_MS).await;
    for gid in ["fixed-early", "fixed-late", "output-early", "output-late"] {
        let go = json!({ "name": "go", "data": { "at": at } });
        receipt(&tell(&world, gid, "signal", go).await, "first", "taken");
        if gid.ends_with("early") {
            ended(&world, gid, "committed").await;
        } else {
            assert_eq!(ended(&world, gid, "aborted").await["reason"]["code"], "wait_timeout");
            let again = tell(&world, gid, "signal", json!({ "name": "payment" })).await;
            expect(&again, 409, "too_late");
        }
    }
}

#[tokio::test]
async fn a_repeat_is_compared_as_json() {
    let (world, _service) = over(|_| (202, Json::Null)).await;
    let later = with(step("later"), json!({ "reply_within_ms": DAY_MS }));
    super::start(&world, "t", json!([payment(json!({})), later])).await;
    waiting(&world, "t", "paid").await;
    let data = [
        (r#"{"a":[{"x":"é","y":10.50}],"b":12345678901234567890123,"c":0}"#, false),
        (r#"{"c":-0.0,"b":12345678901234567890123,"a":[{"y":1.05e1,"x":"\u00e9"}]}"#, false),
        (r#"{"a":[{"x":"é","y":10.50}],"b":12345678901234567890124,"c":0}"#, true),
        (r#"{"a":[{"x":"é","y":105}],"b":12345678901234567890123,"c":0}"#, true),
        (r#"{"a":[{"x":"é","y":"10.50"}],"b":12345678901234567890123,"c":0}"#, true),
        (r#"{"a":[{"x":"é","y":10.50}],"b":12345678901234567890123}"#, true),
    ];
    let commands =
        [("signal", r#""name":"payment","data""#), ("reply", r#""branch":"later","output""#)];
    for (verb, fields) in commands {
        for (data, differs) in data {
            let (path, body) =
                (format!("/v1/transactions/t:{verb}"), format!("{{{fields}:{data}}}"));
            let answer = world.post(&path, body).await;
            expect(&answer, 200, "");
            assert_eq!(answer.body["differs"] == true, differs, "{verb} {data}");
        }
        if verb == "signal" {
            waiting(&world, "t", "later").await;
        }
    }
}
