//! Results that come after their undos, and steps with a limit.

use serde_json::{Value as Json, json};

use super::{World, done, ended, first_of, poll, report, start, step, take};
use crate::pauses::Pauses;

fn world() -> World {
    World::new(&[("resources.workers.url", "worker:"), ("resources.workers.lease_ms", "600000")])
}

/// Aborts the run `g`, and undoes its second step. Returns an attempt of that step whose lease has
/// ended, and the running undo of the first step.
async fn undone_step(world: &World) -> (Json, Json) {
    let once = json!({ "retry": { "attempts": 1 } });
    start(world, "g", json!([step("a", json!({})), step("b", once)])).await;
    done(world, &take(world, "do a").await, Json::Null).await;
    // This ends the lease without a wait.
    let lost = take(world, "do b").await;
    report(world, &lost, "not_started", json!({})).await;
    report(world, &take(world, "do b").await, "failed", json!({})).await;
    done(world, &take(world, "undo b").await, Json::Null).await;
    (lost, take(world, "undo a").await)
}

#[tokio::test]
async fn a_late_result_repeats_the_undo_of_an_open_run_once() {
    let world = world();
    let (lost, last_undo) = undone_step(&world).await;
    report(&world, &lost, "done", json!({ "needs_undo": true })).await;
    done(&world, &take(&world, "undo b").await, Json::Null).await;
    report(&world, &lost, "done", json!({ "needs_undo": true })).await;
    done(&world, &last_undo, Json::Null).await;
    assert_eq!(ended(&world, "g", "aborted").await["outcome"], "aborted");
}

#[tokio::test]
async fn a_late_result_makes_a_finished_run_mixed() {
    let world = world();
    let (lost, last_undo) = undone_step(&world).await;
    done(&world, &last_undo, Json::Null).await;
    ended(&world, "g", "aborted").await;
    done(&world, &lost, Json::Null).await;
    report(&world, &lost, "refused", json!({ "needs_undo": true })).await;
    assert_eq!(world.get("/v1/transactions/g").await.body["outcome"], "aborted");
    report(&world, &lost, "failed", json!({ "needs_undo": true })).await;
    assert_eq!(ended(&world, "g", "mixed").await["outcome"], "unknown");
}

#[tokio::test]
async fn a_worker_gets_no_more_of_a_step_than_it_wants() {
    let world = world();
    for (gid, name) in [("m1", "mail"), ("m2", "mail"), ("m3", "mail"), ("c", "charge")] {
        start(&world, gid, json!([step(name, json!({}))])).await;
    }
    let pauses = Pauses::start();
    while world.get("/v1/workers").await.body["queues"][0]["waiting"] != 4 {
        pauses.wait().await;
    }
    let wants = |mails: u8| {
        let by_step = json!({ "order@1/mail": mails });
        json!({ "take": 64, "wait_ms": 60_000, "take_by_step": by_step })
    };
    assert_eq!(first_of(&world, "calls", wants(0)).await["step"], "charge");
    let calls = poll(&world, wants(1)).await["calls"].take();
    assert_eq!((&calls[0]["step"], &calls[1]), (&json!("mail"), &Json::Null));
}
