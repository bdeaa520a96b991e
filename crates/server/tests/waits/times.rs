//! Waits for a time, and delayed deliveries.

use serde_json::json;

use super::{
    DAY_MS, advance, begin, deliver, ended, expect, over, receipt, says, tell, wait, waiting,
};
use crate::{
    requests::World,
    services::shows,
    steps::{step, well},
};

/// Sets the clock to the next new year, and returns that year.
pub(super) async fn new_year(world: &World) -> u64 {
    let now_ms = advance(world, 1).await;
    let (mut year, mut at_ms) = (1970, 0);
    while at_ms <= now_ms + DAY_MS / 24 {
        at_ms += DAY_MS * if year % 4 == 0 { 366 } else { 365 };
        year += 1;
    }
    advance(world, at_ms - now_ms).await;
    year
}

#[tokio::test]
async fn a_short_wait_is_waited_for() {
    let (world, service) = over(well).await;
    let branches = json!([wait("pause", json!({ "delay_ms": 20 })), step("book")]);
    expect(&begin(&world, "t", branches).await, 200, "");
    assert_eq!(service.calls(), ["do POST /book"]);
}

#[tokio::test]
async fn a_run_can_wait_for_a_year() {
    let (world, service) = over(well).await;
    let branches = json!([wait("pause", json!({ "delay_ms": 365 * DAY_MS })), step("book")]);
    let body = json!({ "gid": "t", "deadline_ms": 366 * DAY_MS, "branches": branches });
    expect(&world.post("/v1/transactions", body).await, 202, "");
    let before = waiting(&world, "t", "pause").await;
    let world = world.restart().await;
    assert_eq!(waiting(&world, "t", "pause").await, before);
    advance(&world, 364 * DAY_MS).await;
    assert_eq!(waiting(&world, "t", "pause").await["for"], "time");
    advance(&world, DAY_MS).await;
    ended(&world, "t", "committed").await;
    assert_eq!(service.calls(), ["do POST /book"]);
}

#[tokio::test]
async fn a_time_that_has_passed_refuses_a_new_run_and_no_repeat() {
    let (world, _service) = over(well).await;
    let at = format!("{}-01-03T02:00:00+02:00", new_year(&world).await);
    let branches = json!([wait("pause", json!({ "until": "{{input.at}}" }))]);
    let run = async |gid: &str| {
        let body = json!({ "gid": gid, "input": { "at": at }, "branches": branches });
        world.post("/v1/transactions", body).await
    };
    expect(&run("t").await, 202, "");
    assert_eq!(waiting(&world, "t", "pause").await["until_ms"].as_u64().unwrap() % DAY_MS, 0);
    advance(&world, 2 * DAY_MS).await;
    ended(&world, "t", "committed").await;
    expect(&run("t").await, 200, "");
    let refused = run("other").await;
    expect(&refused, 422, "bad_time");
    says(&refused, "ago");
    expect(&world.get("/v1/transactions/other").await, 404, "no_such_transaction");
}

#[tokio::test]
async fn a_time_from_an_output_fires_at_once_if_it_has_passed_and_aborts_if_it_is_none() {
    let times = json!({ "past": "2001-01-01T00:00:00Z", "none": "soon" });
    let (world, service) = over(move |_| (200, times.clone())).await;
    let until = |field: &str| {
        json!([step("book"), wait("pause", json!({ "until": format!("{{{{book.{field}}}}}") }))])
    };
    expect(&begin(&world, "past", until("past")).await, 200, "");
    expect(&begin(&world, "none", until("none")).await, 422, "bad_time");
    ended(&world, "none", "aborted").await;
    assert_eq!(service.calls().last().unwrap(), "undo DELETE /book");
}

#[tokio::test]
async fn a_delayed_delivery_leaves_when_it_is_due_and_blocks_no_other() {
    let (world, service) = over(well).await;
    let survey = deliver("survey", json!({ "delay_ms": 7 * DAY_MS, "order_key": "k" }));
    let body = json!({ "gid": "t", "ack": "applied", "branches": [survey] });
    expect(&world.post("/v1/transactions", body).await, 200, "");
    let world = world.restart().await;
    expect(
        &begin(&world, "u", json!([deliver("now", json!({ "order_key": "k" }))])).await,
        200,
        "",
    );
    ended(&world, "u", "committed").await;
    assert_eq!(service.calls(), ["do POST /now"]);
    advance(&world, 7 * DAY_MS).await;
    ended(&world, "t", "committed").await;
    assert_eq!(service.calls(), ["do POST /now", "do POST /survey"]);
    expect(&tell(&world, "t", "cancel", json!({ "branch": "survey" })).await, 409, "too_late");
}

#[tokio::test]
async fn a_delayed_delivery_is_cancelled_before_or_after_the_decision() {
    let (world, service) = over(well).await;
    let later = |name| deliver(name, json!({ "delay_ms": DAY_MS }));
    let branches = json!([wait("go", json!({ "signal": "go" })), later("a"), later("b")]);
    expect(&begin(&world, "t", branches).await, 202, "");
    let cancel = async |branch| tell(&world, "t", "cancel", json!({ "branch": branch })).await;
    receipt(&cancel("a").await, "a", "taken");
    expect(&cancel("c").await, 404, "no_such_branch");
    expect(&cancel("go").await, 409, "wrong_state");
    receipt(&tell(&world, "t", "signal", json!({ "name": "go" })).await, "go", "taken");
    waiting(&world, "t", "b").await;
    receipt(&cancel("b").await, "b", "taken");
    let shown = ended(&world, "t", "committed").await;
    assert_eq!(shown["branches"][2]["skipped"], "cancelled", "{shown}");
    receipt(&cancel("b").await, "b", "repeated");
    advance(&world, DAY_MS).await;
    assert_eq!(service.calls(), [""; 0]);
}

#[tokio::test]
async fn a_due_delivery_is_cancelled_while_no_call_can_have_arrived() {
    // The port is taken, and refuses connections.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let url = format!("service+http://{}", socket.local_addr().unwrap());
    let world = World::new(&[("resources.svc.url", &url), ("test_clock", "true")]);
    let fails = |shown: &serde_json::Value| shown["branches"][0]["last_answer"].is_string();
    let is_due = |shown: &serde_json::Value| shown["branches"][0]["state"] != "waiting";
    for gid in ["first", "second", "third"] {
        let later = deliver("a", json!({ "delay_ms": DAY_MS, "order_key": "k" }));
        expect(&begin(&world, gid, json!([later])).await, 200, "");
        waiting(&world, gid, "a").await;
        advance(&world, DAY_MS).await;
        shows(&world, gid, is_due).await;
    }
    shows(&world, "first", fails).await;
    let cancel = json!({ "branch": "a" });
    for gid in ["second", "first"] {
        receipt(&tell(&world, gid, "cancel", cancel.clone()).await, "a", "taken");
        assert_eq!(ended(&world, gid, "committed").await["branches"][0]["skipped"], "cancelled");
    }
    shows(&world, "third", fails).await;
    let world = world.restart().await;
    receipt(&tell(&world, "first", "cancel", cancel.clone()).await, "a", "repeated");
    let unknown = tell(&world, "third", "cancel", cancel).await;
    expect(&unknown, 409, "too_late");
    says(&unknown, "may have reached");
}

#[tokio::test]
async fn a_delivery_whose_call_has_failed_or_is_under_way_is_not_cancelled() {
    for status in [500, 0] {
        let (world, service) = over(move |_| (status, json!({}))).await;
        expect(&begin(&world, "t", json!([deliver("a", json!({ "delay_ms": 1 }))])).await, 200, "");
        service.hears(1).await;
        expect(&tell(&world, "t", "cancel", json!({ "branch": "a" })).await, 409, "too_late");
    }
}

#[tokio::test]
async fn an_edit_changes_the_call_of_a_delayed_delivery_and_not_its_time() {
    let (world, service) = over(well).await;
    let survey = |path, ms| deliver("survey", json!({ "do": path, "delay_ms": ms }));
    expect(&begin(&world, "t", json!([survey("POST /old", DAY_MS)])).await, 200, "");
    let before = waiting(&world, "t", "survey").await;
    let edit = async |ms| {
        let body = json!({ "branch": survey("POST /new", ms), "reason": "it has moved" });
        tell(&world, "t", "edit", body).await
    };
    assert_eq!(edit(1).await.code(), "not_editable");
    expect(&edit(DAY_MS).await, 200, "");
    assert_eq!(waiting(&world, "t", "survey").await, before);
    advance(&world, DAY_MS).await;
    ended(&world, "t", "committed").await;
    assert_eq!(service.calls(), ["do POST /new"]);
}

#[tokio::test]
async fn after_a_loss_no_time_passes_and_no_cancellation_is_promised() {
    let (world, service) = over(well).await;
    let paid = wait("paid", json!({ "signal": "payment", "within_ms": DAY_MS }));
    let survey = deliver("survey", json!({ "delay_ms": DAY_MS }));
    expect(&begin(&world, "t", json!([paid, step("ship"), survey])).await, 202, "");
    let world =
        world.restart_after(|data| std::fs::write(data.join("accept-loss"), "").unwrap()).await;
    advance(&world, 2 * DAY_MS).await;
    let cancel = async || tell(&world, "t", "cancel", json!({ "branch": "survey" })).await;
    expect(&cancel().await, 409, "on_hold");
    let too_soon = tell(&world, "t", "retry", json!({})).await;
    expect(&too_soon, 409, "wrong_state");
    says(&too_soon, "`paid` would time out");
    receipt(&tell(&world, "t", "signal", json!({ "name": "payment" })).await, "paid", "taken");
    shows(&world, "t", |shown| shown["stuck"] == true).await;
    assert_eq!(service.calls(), [""; 0]);
    expect(&tell(&world, "t", "retry", json!({})).await, 200, "");
    receipt(&cancel().await, "survey", "taken");
    ended(&world, "t", "committed").await;
    assert_eq!(service.calls(), ["do POST /ship"]);
}
