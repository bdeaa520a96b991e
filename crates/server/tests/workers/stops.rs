//! Calls that a worker gives back, and the rows that it may remove from its barrier.

use serde_json::{Value as Json, json};

use super::{done, ended, first_of, poll, report, start, step, take};
use crate::{requests::World, services::shows};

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
async fn only_the_rows_of_a_workers_own_ended_runs_may_be_removed() {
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
    let ask = async |saga: &str, ended_for_ms: u64, rows: &[Json]| {
        let query = json!({ "sagas": [saga], "ended_for_ms": ended_for_ms, "rows": rows });
        world.post("/v1/workers/workers/ended-steps", query).await
    };
    assert_eq!(ask("order", 0, &rows).await.body["rows"], json!([rows[0]]));
    assert_eq!(ask("order", 600_000, &rows).await.body["rows"], json!([]));
    assert_eq!(ask("other", 0, &rows).await.body["rows"], json!([]));
    assert_eq!(ask("order", u64::MAX, &rows).await.code(), "bad_time");
    assert_eq!(ask("order", 0, &vec![rows[0].clone(); 201]).await.code(), "wrong_shape");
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
