//! The other repairs of a run: they reach every run, and none refunds an order.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};

use super::{charge, ended, expect, order, payment, repaired, shop, start, tell, with};
use crate::{requests::World, services::shows, steps::step};

const HOUR_MS: u64 = 3_600_000;

fn pausing(branches: Json) -> Json {
    with(order(branches), json!({ "deadline": "1h", "defaults": { "on_exhausted": "pause" } }))
}

async fn paused(world: &World, gid: &str) -> Json {
    start(world, gid).await;
    shows(world, gid, |shown| shown["stuck"] == true).await
}

fn gids_in(page: &Json) -> Vec<String> {
    let lines = page["transactions"].as_array().unwrap().iter();
    lines.map(|line| line["gid"].as_str().unwrap().into()).collect()
}

/// Starts the runs `o0` to `o8`, which wait for two signals.
async fn nine_waiting_runs() -> (World, BTreeSet<String>) {
    let second = with(payment(), json!({ "name": "sent", "signal": "sent" }));
    let (world, _service) = shop(order(json!([payment(), second]))).await;
    let gids = BTreeSet::from_iter((0..9).map(|number| format!("o{number}")));
    for gid in &gids {
        start(&world, gid).await;
    }
    (world, gids)
}

/// Moves each run to the top of the order of changes.
async fn change_all(world: &World, gids: &BTreeSet<String>) {
    for gid in gids {
        tell(world, gid, "signal", json!({ "name": "payment" })).await;
    }
}

#[tokio::test]
async fn a_bulk_command_reaches_each_run_once_though_the_runs_change_between_its_pages() {
    let (world, gids) = nine_waiting_runs().await;
    let mut filter = json!({ "label": ["customer=ann"], "state": "open", "limit": 2 });
    let mut taken = Vec::new();
    loop {
        let page = world.post("/v1/transactions:abort", json!({ "filter": filter })).await;
        let page = expect(page, 200, "");
        taken.extend(serde_json::from_value::<Vec<String>>(page["taken"].clone()).unwrap());
        change_all(&world, &gids).await;
        match page.get("next") {
            Some(next) => filter["after"] = next.clone(),
            None => break,
        }
    }
    taken.sort();
    assert_eq!(taken, Vec::from_iter(gids));
}

#[tokio::test]
async fn a_list_has_each_run_by_its_gid_or_with_its_recheck() {
    for order in ["&order=gid", ""] {
        let (world, gids) = nine_waiting_runs().await;
        let path = format!("/v1/transactions?saga=order&limit=2{order}");
        let mut page = expect(world.get(&path).await, 200, "");
        let mut recheck = page.get("recheck").cloned();
        assert_eq!(recheck.is_some(), order.is_empty(), "{page}");
        let mut listed = gids_in(&page);
        change_all(&world, &gids).await;
        while let Some(after) = page.get("next").cloned().or_else(|| recheck.take()) {
            let after = after.as_str().unwrap().as_bytes();
            let after = String::from_iter(after.iter().map(|byte| format!("%{byte:02X}")));
            page = expect(world.get(&format!("{path}&after={after}")).await, 200, "");
            listed.extend(gids_in(&page));
        }
        assert!(order.is_empty() || listed.iter().eq(gids.iter().rev()), "{listed:?}");
        assert_eq!(BTreeSet::from_iter(listed), gids);
        expect(world.get("/v1/transactions?order=name").await, 400, "bad_query");
    }
}

#[tokio::test]
async fn a_step_whose_output_is_used_is_declared_done_only_with_one() {
    let mail = with(step("mail"), json!({ "do": "POST /mail/{{charge.receipt}}" }));
    let (world, service) = shop(pausing(json!([charge(), mail]))).await;
    paused(&world, "o").await;
    let declared = json!({ "branch": "charge", "outcome": "committed", "reason": "by hand" });
    let resolve = |more: Json| tell(&world, "o", "resolve", with(declared.clone(), more));
    expect(resolve(json!({})).await, 409, "missing_output");
    expect(resolve(json!({ "output": { "id": 7 } })).await, 409, "missing_output");
    expect(resolve(json!({ "output": {}, "outcome": "aborted" })).await, 422, "wrong_shape");
    let all = with(declared.clone(), json!({ "filter": { "saga": "order" } }));
    let done = world.post("/v1/transactions:resolve", all).await.body;
    assert!(done["refused"]["o"].is_string(), "{done}");

    expect(resolve(json!({ "output": { "receipt": "r-7" } })).await, 200, "");
    ended(&world, "o", "committed").await;
    assert_eq!(service.calls(), ["do POST /charge", "do POST /mail/r-7"]);
}

#[tokio::test]
async fn a_pausing_step_with_an_output_that_is_too_long_pauses() {
    let mail = with(step("mail"), json!({ "do": "POST /mail/{{charge.receipt}}" }));
    let (world, service) = shop(pausing(json!([charge(), mail]))).await;
    service.answer(|_| (200, json!({ "receipt": "r".repeat(70_000) })));
    let shown = paused(&world, "o").await;
    assert!(shown["branches"][0]["last_answer"].to_string().contains("65536 bytes"), "{shown}");
    service.answer(|_| (200, json!({ "receipt": "r-7" })));
    expect(tell(&world, "o", "retry", json!({})).await, 200, "");
    ended(&world, "o", "committed").await;
}

#[tokio::test]
async fn an_operator_moves_the_deadlines_of_paused_runs() {
    let (world, service) = shop(pausing(json!([step("book"), charge()]))).await;
    let first_ms = paused(&world, "a").await["deadline_at_ms"].as_u64().unwrap();
    paused(&world, "b").await;
    let metrics = world.get("/metrics").await.body.to_string();
    assert!(metrics.contains("stuck_deadline_milliseconds{saga=\\\"order\\\"} 3"), "{metrics}");
    let extend = |gid, by: Json| tell(&world, gid, "extend", with(json!({ "reason": "late" }), by));
    let moved = expect(extend("a", json!({ "by": "2h" })).await, 200, "");
    assert_eq!(moved["deadline_at_ms"], first_ms + 2 * HOUR_MS);
    for by in ["0s", "soon", "400d", "7d"] {
        expect(extend("a", json!({ "by": by })).await, 422, "bad_time");
    }
    expect(extend("a", json!({ "by": "7d", "outlast_barriers": true })).await, 200, "");
    let all = json!({ "filter": { "saga": "order", "state": "stuck" }, "by": "1h", "reason": "r" });
    let done = world.post("/v1/transactions:extend", all).await.body;
    assert_eq!(done["taken"], json!(["b"]), "{done}");
    assert!(done["refused"]["a"].as_str().unwrap().contains("barriers"), "{done}");

    let world = world.restart().await;
    let shown = shows(&world, "a", |shown| shown["stuck"] == true).await;
    assert_eq!(shown["deadline_at_ms"], first_ms + (2 + 7 * 24) * HOUR_MS);
    service.answer(repaired);
    expect(tell(&world, "a", "retry", json!({})).await, 200, "");
    ended(&world, "a", "committed").await;
    let too_late = tell(&world, "a", "extend", json!({ "by": "1h", "reason": "late" }));
    expect(too_late.await, 409, "wrong_state");
}

#[tokio::test]
async fn a_run_outlives_its_first_deadline_once_that_is_moved() {
    let (world, _service) =
        shop(with(order(json!([payment()])), json!({ "deadline": "5s" }))).await;
    start(&world, "moved").await;
    expect(tell(&world, "moved", "extend", json!({ "by": "1h", "reason": "r" })).await, 200, "");
    start(&world, "later").await;
    ended(&world, "later", "aborted").await;
    expect(tell(&world, "moved", "signal", json!({ "name": "payment" })).await, 200, "");
    ended(&world, "moved", "committed").await;
}
