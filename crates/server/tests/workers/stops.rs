//! Calls that a worker gives back, and the rows that it may blank or delete in its barrier.

use serde_json::{Value as Json, json};

use super::{done, ended, first_of, poll, report, start, step, take};
use crate::{requests::World, services::shows};

const DAY_MS: u64 = 86_400_000;

#[tokio::test]
async fn a_call_that_is_given_back_uses_no_attempt() {
    let world = World::new(&[]);
    start(&world, "g", json!([step("a", json!({ "retry": { "attempts": 2, "first_ms": 1 } }))]))
        .await;
    for attempt in 1..5 {
        let call = take(&world, "do a").await;
        assert_eq!(call["attempt"], attempt);
        report(&world, &call, "failed", json!({ "given_back": true })).await;
    }
    report(&world, &take(&world, "do a").await, "failed", json!({})).await;
    done(&world, &take(&world, "do a").await, Json::Null).await;
    ended(&world, "g", "committed").await;

    // Its function has begun, and must not run twice.
    start(&world, "once", json!([step("a", json!({ "retry": { "attempts": 1 } }))])).await;
    report(&world, &take(&world, "do a").await, "failed", json!({ "given_back": true })).await;
    done(&world, &take(&world, "undo a").await, Json::Null).await;
    ended(&world, "once", "aborted").await;
}

#[tokio::test]
async fn a_worker_that_ends_while_it_stops_is_no_loss() {
    let world =
        World::new(&[("resources.workers.url", "worker:"), ("resources.workers.lease_ms", "1000")]);
    start(&world, "g", json!([step("a", json!({ "retry": { "attempts": 2, "first_ms": 1 } }))]))
        .await;
    for deployment in 0..4 {
        let mut request = json!({ "worker": format!("old-{deployment}"), "take": 1 });
        let call = first_of(&world, "calls", request.clone()).await;
        assert_eq!(call["verb"], "do");
        (request["running"], request["stopping"]) = (json!([call["lease"]]), json!(true));
        poll(&world, request).await;
    }
    done(&world, &take(&world, "do a").await, Json::Null).await;
    ended(&world, "g", "committed").await;
}

#[tokio::test]
async fn a_worker_learns_the_leases_that_it_has_not_read() {
    let world = World::new(&[]);
    let mut leases = Vec::new();
    for gid in ["read", "unread"] {
        start(&world, gid, json!([step("a", json!({}))])).await;
        leases.push(take(&world, "do a").await["lease"].take());
    }
    let mut renewal = json!({ "running": [leases[0]], "wants_other_leases": true });
    assert_eq!(poll(&world, renewal.clone()).await["other_leases"], json!([leases[1]]));
    renewal["worker"] = json!("another");
    assert_eq!(poll(&world, renewal).await["other_leases"], Json::Null);
}

#[tokio::test]
async fn only_the_rows_of_a_workers_own_ended_runs_may_be_blanked() {
    let world = World::new(&[]);
    let mut rows = Vec::new();
    for gid in ["ended", "open"] {
        start(&world, gid, json!([step("a", json!({}))])).await;
        let call = take(&world, "do a").await;
        rows.push(json!({ "gid": gid, "branch": call["branch"] }));
        if gid == "ended" {
            done(&world, &call, Json::Null).await;
            ended(&world, gid, "committed").await;
        }
    }
    rows.push(json!({ "gid": "ended", "branch": rows[1]["branch"] }));
    rows.push(json!({ "gid": "forgotten", "branch": rows[0]["branch"] }));
    rows.push(json!({ "gid": "ended", "branch": "local" }));
    let blank = json!({ "purpose": "blank", "sagas": ["order"], "ended_for_ms": 0, "rows": rows });
    let ask = async |world: &World, field: &str, value: Json| {
        let mut query = blank.clone();
        query[field] = value;
        world.post("/v1/workers/workers/ended-steps", query).await
    };
    assert_eq!(ask(&world, "ended_for_ms", json!(0)).await.body["rows"], json!([rows[0]]));
    assert_eq!(ask(&world, "sagas", json!(["other"])).await.body["rows"], json!([]));
    let shortened = ask(&world, "ended_for_ms", json!(30 * DAY_MS)).await.body;
    assert_eq!(shortened, json!({ "rows": [], "ended_for_ms": 7 * DAY_MS / 2 }));
    assert_eq!(ask(&world, "rows", json!(vec![rows[0].clone(); 201])).await.code(), "wrong_shape");
    let deleted = ask(&world, "purpose", json!("delete")).await.body;
    assert_eq!(deleted["rows"], json!([rows[0], rows[2], rows[3]]));

    // An SDK of 0.6.0 would delete them.
    let older = json!({ "sagas": ["order"], "ended_for_ms": 0, "rows": rows });
    let response = world.post("/v1/workers/workers/ended-steps", older).await;
    assert_eq!(response.body["rows"], json!([]));

    let erased = world.post("/v1/transactions:erase", json!({ "gid": "ended" })).await;
    assert_eq!(erased.body["taken"], json!(["ended"]));
    assert_eq!(ask(&world, "ended_for_ms", json!(DAY_MS)).await.body["rows"], json!([rows[0]]));
}

#[tokio::test]
async fn a_run_that_has_ended_after_a_restore_keeps_no_lock_over_a_restart() {
    let world =
        World::new(&[("resources.workers.url", "worker:"), ("resources.workers.lease_ms", "3000")]);
    let once =
        json!([{ "name": "a", "resource": "workers", "kind": "step", "do": "RUN /order/1/a" }]);
    let locked = json!({ "gid": "old", "wait": "none", "locks": ["seat"], "branches": once });
    world.post("/v1/transactions", locked).await;
    take(&world, "do a").await;
    let accept = |data: &std::path::Path| std::fs::write(data.join("accept-loss"), "").unwrap();
    let world = world.restart_after(accept).await;
    let declared = json!({ "branch": "a", "outcome": "committed", "reason": "it was done" });
    shows(&world, "old", |shown| shown["stuck"] == true).await;
    world.post("/v1/transactions/old:resolve", declared).await;
    ended(&world, "old", "committed").await;

    // The lock stays for one lease, because a worker may still run the step.
    let world = world.restart().await;
    let lock = json!({ "ttl_ms": 1000, "wait_ms": 25_000 });
    let taken = world.post("/v1/locks/seat:acquire", lock).await;
    assert!(taken.status.is_success(), "{}", taken.body);
}

#[tokio::test]
async fn after_a_loss_of_two_weeks_a_retry_must_name_a_branch() {
    let world = World::new(&[
        ("resources.workers.url", "worker:"),
        ("resources.workers.lease_ms", "1000"),
        ("test_clock", "true"),
    ]);
    start(&world, "old", json!([step("a", json!({}))])).await;
    take(&world, "do a").await;
    let accept = |data: &std::path::Path| std::fs::write(data.join("accept-loss"), "").unwrap();
    let world = world.restart_after(accept).await;
    shows(&world, "old", |shown| shown["stuck"] == true).await;
    let dry_run = "/v1/transactions/old:retry?dry_run=true";
    world.post("/v1/clock:advance", json!({ "by_ms": 13 * DAY_MS })).await;
    assert_eq!(world.post(dry_run, json!({})).await.status, 200);

    world.post("/v1/clock:advance", json!({ "by_ms": 2 * DAY_MS })).await;
    for path in [dry_run, "/v1/transactions/old:retry"] {
        assert_eq!(world.post(path, json!({})).await.code(), "wrong_state", "{path}");
    }
    let bulk =
        world.post("/v1/transactions:retry", json!({ "filter": { "state": "stuck" } })).await;
    assert!(bulk.body["refused"]["old"].is_string(), "{}", bulk.body);
    let checked = world.post("/v1/transactions/old:retry", json!({ "branch": "a" })).await;
    assert!(checked.status.is_success(), "{}", checked.body);
    assert_eq!(world.get("/v1/loss").await.body["held"], json!([]));
}
