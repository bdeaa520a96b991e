//! The locks of a run that has ended wait for a step that still runs.

use serde_json::{Value as Json, json};

use super::{World, done, ended, first_of, poll, take};
use crate::service::Service;

/// So long that no load can end a lease.
const LONG_MS: u64 = 600_000;
/// The longest time limit of a service's call.
const CALL_MS_MAX: u64 = 60_000;

fn world(service: &Service, lease_ms: u64) -> World {
    World::new(&[
        ("resources.svc.url", &service.url),
        ("resources.workers.url", "worker:"),
        ("resources.workers.lease_ms", &lease_ms.to_string()),
    ])
}

/// Starts the runs `function` and `request`, each with the lock of its name, and aborts them during
/// their only step. Returns the function's call.
async fn abort_both(world: &World, service: &Service, call_ms: u64) -> Json {
    let steps = [("function", "workers", "RUN /order/1/a"), ("request", "svc", "POST /a")];
    for (gid, resource, call) in steps {
        let step = json!({ "name": "a", "resource": resource, "kind": "step", "do": call,
            "retry": { "call_ms": call_ms, "within_ms": LONG_MS } });
        let begin = json!({ "gid": gid, "locks": [gid], "wait": "none", "branches": [step] });
        let begun = world.post("/v1/transactions", begin).await;
        assert_eq!(begun.status, 202, "{}", begun.body);
    }
    let call = take(world, "do a").await;
    service.hears(1).await;
    for (gid, ..) in steps {
        world.post(&format!("/v1/transactions/{gid}:abort"), "{}").await;
        ended(world, gid, "aborted").await;
    }
    call
}

async fn assert_held(world: &World, lock: &str) {
    let refused = world.post(&format!("/v1/locks/{lock}:acquire"), json!({ "wait_ms": 100 })).await;
    assert_eq!(refused.code(), "lock_held", "{}", refused.body);
    assert_eq!(refused.body["lock"]["holders"][0]["owner"], lock);
}

async fn wait_until_free(world: &World, lock: &str) {
    let wanted = json!({ "wait_ms": 120_000 });
    let taken = world.post(&format!("/v1/locks/{lock}:acquire"), wanted).await;
    assert_eq!(taken.status, 200, "{}", taken.body);
}

#[tokio::test]
async fn locks_are_released_when_the_step_has_ended() {
    let service = Service::start(|_| (0, Json::Null)).await;
    let world = world(&service, LONG_MS);
    let call = abort_both(&world, &service, CALL_MS_MAX).await;
    let stop = first_of(&world, "stop", json!({ "running": [call["lease"]] })).await;
    assert_eq!(stop["reason"], "aborted");
    assert_held(&world, "function").await;
    done(&world, &call, Json::Null).await;
    wait_until_free(&world, "function").await;
    assert_held(&world, "request").await;
    service.release();
    wait_until_free(&world, "request").await;
}

#[tokio::test]
async fn a_restart_keeps_the_locks_and_the_lease() {
    let service = Service::start(|_| (0, Json::Null)).await;
    let world = world(&service, LONG_MS);
    let call = abort_both(&world, &service, CALL_MS_MAX).await;
    let world = world.restart().await;
    assert_held(&world, "function").await;
    assert_held(&world, "request").await;
    assert_eq!(poll(&world, json!({ "running": [call["lease"]] })).await["stop"], json!([]));
}

/// An overtaken attempt of its step may still run, and the new node has not heard of it yet.
#[tokio::test]
async fn a_run_that_ends_just_after_a_restart_keeps_its_locks() {
    let service = Service::start(|_| (0, Json::Null)).await;
    let world = world(&service, LONG_MS);
    let step =
        json!({ "name": "a", "resource": "workers", "kind": "step", "do": "RUN /order/1/a" });
    let begin = json!({ "gid": "g", "locks": ["g"], "wait": "none", "branches": [step] });
    assert_eq!(world.post("/v1/transactions", begin).await.status, 202);
    let call = take(&world, "do a").await;
    let world = world.restart().await;
    done(&world, &call, Json::Null).await;
    ended(&world, "g", "committed").await;
    assert_held(&world, "g").await;
}

#[tokio::test]
async fn after_a_restart_the_locks_end_with_the_lease_and_the_time_limit() {
    let service = Service::start(|_| (0, Json::Null)).await;
    let world = world(&service, 2_000);
    abort_both(&world, &service, 2_000).await;
    let world = world.restart().await;
    wait_until_free(&world, "function").await;
    wait_until_free(&world, "request").await;
}

#[tokio::test]
async fn a_restart_keeps_the_locks_for_a_function_that_another_attempt_has_overtaken() {
    let service = Service::start(|_| (0, Json::Null)).await;
    // If a stall ends the lease, the locks are rightly free, and a longer lease is tried.
    for lease_ms in [1_000, 4_000, 16_000, 60_000] {
        let world = world(&service, lease_ms);
        let step = json!({ "name": "a", "resource": "workers", "kind": "step",
            "do": "RUN /order/1/a", "retry": { "call_ms": 1, "first_ms": 1 } });
        let begin = json!({ "gid": "g", "locks": ["g"], "wait": "none", "branches": [step] });
        assert_eq!(world.post("/v1/transactions", begin).await.status, 202);
        let slow = take(&world, "do a").await;
        let renewal = json!({ "running": [slow["lease"]], "take": 1, "wait_ms": 50 });
        while world.get("/v1/transactions/g").await.body["state"] != "committed" {
            if let Some(call) = poll(&world, renewal.clone()).await["calls"].get(0) {
                done(&world, call, Json::Null).await;
            }
        }
        let world = world.restart().await;
        poll(&world, renewal).await;
        if world.post("/v1/locks/g:acquire", json!({ "wait_ms": 100 })).await.status == 409 {
            done(&world, &slow, Json::Null).await;
            return wait_until_free(&world, "g").await;
        }
    }
    panic!("the lock was free while the function ran");
}
