//! Leases that end, and leases that outlive the node.

use serde_json::{Value as Json, json};

use super::{World, body, done, ended, first_of, poll, report, shows, start, step, take};
use crate::cluster::pair;

/// Load can make a worker lose a short lease, so a test starts anew with a longer one.
const LEASES_MS: [&str; 4] = ["500", "2000", "8000", "20000"];

/// A new node, and the only attempt of its run's step, under the next lease that lets the call
/// reach its worker. A spread cluster waits for a share only for a quarter of a lease.
async fn only_attempt(leases_ms: &mut std::slice::Iter<'_, &str>, more: Json) -> (World, Json) {
    loop {
        let lease_ms = leases_ms.next().expect("it has failed with every lease");
        if pair::is_spread() && *lease_ms == LEASES_MS[0] {
            continue;
        }
        let world = World::new(&[
            ("resources.workers.url", "worker:"),
            ("resources.workers.lease_ms", lease_ms),
        ]);
        start(&world, "g", json!([step("a", more.clone())])).await;
        let call = first_of(&world, "calls", json!({ "take": 1 })).await;
        if call["verb"] == "do" {
            return (world, call);
        }
    }
}

#[tokio::test]
async fn a_result_from_a_lost_lease_changes_nothing() {
    let once = json!({ "retry": { "attempts": 1 }, "undo_retry": { "first_ms": 1 } });
    let (world, lost) = only_attempt(&mut LEASES_MS.iter(), once).await;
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
async fn an_undo_is_stuck_behind_an_overdue_attempt_and_then_gets_its_output() {
    let mut leases_ms = LEASES_MS.iter();
    'leases: loop {
        let short = json!({ "retry": { "attempts": 1, "call_ms": 1 },
            "undo_retry": { "first_ms": 1 } });
        let (world, call) = only_attempt(&mut leases_ms, short).await;
        let (shown, list) = loop {
            let shown = world.get("/v1/transactions/g").await.body;
            let list = world.get("/v1/workers").await.body;
            let orders = poll(&world, json!({ "running": [call["lease"]], "wait_ms": 50 })).await;
            if orders["stop"][0]["reason"] == "lost" {
                continue 'leases;
            }
            if shown["stuck"] == true && list["workers"][0]["overdue"] == 1 {
                break (shown["branches"][0].to_string(), list);
            }
        };
        assert!(shown.contains("the undo waits for order@1/a, which is overdue"), "{shown}");
        assert_eq!([&list["workers"][0]["running"], &list["queues"][0]["overdue"]], [1, 1]);
        done(&world, &call, json!({ "id": 7 })).await;
        let undo = take(&world, "undo a").await;
        // The result of a lost lease is void.
        if body(&undo) != json!({}) {
            report(&world, &undo, "failed", json!({})).await;
            for undo in [undo, take(&world, "undo a").await] {
                assert_eq!(body(&undo), json!({ "output": { "id": 7 } }));
            }
            return;
        }
    }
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
    // No worker has told the new node of the undo, as if it had died with the old node.
    let reason = ended(&world, "g", "aborting").await["reason"]["message"].take();
    assert!(reason.as_str().unwrap().contains("before its fallback was interrupted"), "{reason}");
    done(&world, &undo, Json::Null).await;
    assert_eq!(ended(&world, "g", "aborted").await["reason"]["code"], "service_refused");
}
