//! Leases that end, and leases that outlive the node.

use serde_json::{Value as Json, json};

use super::{World, body, done, ended, first_of, poll, report, shows, start, step, take};

#[tokio::test]
async fn a_result_from_a_lost_lease_changes_nothing() {
    let world =
        World::new(&[("resources.workers.url", "worker:"), ("resources.workers.lease_ms", "500")]);
    let once = json!({ "retry": { "attempts": 1 } });
    start(&world, "g", json!([step("a", once)])).await;
    let lost = take(&world, "do a").await;
    let reason = ended(&world, "g", "aborting").await["reason"]["message"].take();
    assert!(reason.as_str().unwrap().contains("the worker one has lost its lease"), "{reason}");
    let stop = first_of(&world, "stop", json!({ "running": [lost["lease"]] })).await;
    assert_eq!(stop["reason"], "lost");
    done(&world, &lost, json!("late")).await;
    assert_eq!(body(&take(&world, "undo a").await), json!({}));
}

#[tokio::test]
async fn a_function_is_told_of_its_timeout() {
    let world = World::new(&[]);
    start(&world, "g", json!([step("a", json!({ "retry": { "call_ms": 1 } }))])).await;
    let call = take(&world, "do a").await;
    let stop = first_of(&world, "stop", json!({ "running": [call["lease"]] })).await;
    assert_eq!(stop["reason"], "timeout");
    done(&world, &call, Json::Null).await;
    ended(&world, "g", "committed").await;
}

#[tokio::test]
async fn running_functions_outlive_a_restart_without_second_attempts() {
    // No load can make the test miss the time in which attempts attach.
    let world = World::new(&[
        ("resources.workers.url", "worker:"),
        ("resources.workers.lease_ms", "600000"),
    ]);
    let mut calls = Vec::new();
    for gid in ["renewed", "reported"] {
        start(&world, gid, json!([step("a", json!({})), step("b", json!({}))])).await;
        calls.push(take(&world, "do a").await);
    }
    let world = world.restart().await;
    let held = json!("an earlier attempt, which may still be running");
    shows(&world, "reported", |it| it["branches"][0]["waits_for"] == held).await;
    let orders = poll(&world, json!({ "take": 64, "running": [calls[0]["lease"]] })).await;
    assert_eq!((&orders["calls"], &orders["stop"]), (&json!([]), &json!([])));
    for call in &calls {
        done(&world, call, json!(7)).await;
        let shown =
            shows(&world, call["gid"].as_str().unwrap(), |it| it["branches"][0]["state"] == "done");
        assert_eq!(shown.await["branches"][0]["output"], 7);
    }
}

#[tokio::test]
async fn a_restart_during_the_undo_before_a_fallback_does_not_run_the_step_again() {
    let world = World::new(&[
        ("resources.workers.url", "worker:"),
        ("resources.workers.lease_ms", "600000"),
    ]);
    let first = step("a", json!({ "on_refusal": "continue" }));
    start(&world, "g", json!([first, step("b", json!({}))])).await;
    report(&world, &take(&world, "do a").await, "refused", json!({ "needs_undo": true })).await;
    let undo = take(&world, "undo a").await;
    let world = world.restart().await;
    done(&world, &undo, Json::Null).await;
    assert_eq!(ended(&world, "g", "aborted").await["reason"]["code"], "service_refused");
}
