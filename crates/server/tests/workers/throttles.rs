//! Limits and suspensions of functions, and functions that ask to be called later.

use serde_json::{Value as Json, json};

use super::{done, ended, first_of, poll, report, step, take};
use crate::{
    requests::World,
    sagas::{
        apply,
        limits::LIMITED,
        suspensions::{SUSPENDED, resume, start, suspend, waits},
    },
};

async fn store(world: &World, version: u32, options: Json) {
    let charge = step("charge", options).to_string().replace("/1/", &format!("/{version}/"));
    let charge: Json = serde_json::from_str(&charge).unwrap();
    let saga = json!({ "name": "order", "version": version, "branches": [charge] });
    let applied = apply(world, &saga).await;
    assert_eq!(applied.status, 200, "{}", applied.body);
}

fn gid(call: &Json) -> &str {
    call["gid"].as_str().unwrap()
}

#[tokio::test]
async fn a_concurrency_holds_over_all_workers_and_lets_undos_pass() {
    let world = World::new(&[]);
    let options = json!({ "limit": { "concurrency": 2 }, "retry": { "attempts": 1 },
        "on_exhausted": "abort" });
    store(&world, 1, options).await;
    let gids = ["a", "b", "c", "d", "e"];
    for gid in gids {
        start(&world, "order", gid).await;
    }
    let first = take(&world, "do charge").await;
    let second = first_of(&world, "calls", json!({ "worker": "two", "take": 8 })).await;
    for waiting in gids.iter().filter(|it| ![gid(&first), gid(&second)].contains(it)) {
        waits(&world, waiting, 0, LIMITED).await;
    }
    assert_eq!(poll(&world, json!({ "take": 8 })).await["calls"], json!([]));

    report(&world, &first, "failed", json!({})).await;
    let both = [(); 2].map(|()| first_of(&world, "calls", json!({ "take": 1 })));
    let mut both = futures_util::future::join_all(both).await;
    both.sort_by_key(|call| call["verb"] == "do");
    assert_eq!([&both[0]["verb"], &both[1]["verb"]], ["undo", "do"]);
    assert_eq!(poll(&world, json!({ "take": 8 })).await["calls"], json!([]));
    for call in both.iter().chain([&second]) {
        done(&world, call, Json::Null).await;
    }
    for _ in 0..2 {
        done(&world, &take(&world, "do charge").await, Json::Null).await;
    }
    for gid in gids {
        ended(&world, gid, if first["gid"] == gid { "aborted" } else { "committed" }).await;
    }
}

#[tokio::test]
async fn a_function_that_outlives_its_node_keeps_its_slot() {
    let world = World::new(&[]);
    store(&world, 1, json!({ "limit": { "concurrency": 1 } })).await;
    start(&world, "order", "before").await;
    let running = take(&world, "do charge").await;
    let world = world.restart().await;
    start(&world, "order", "after").await;
    let renewal = json!({ "take": 8, "running": [running["lease"]], "wait_ms": 500 });
    assert_eq!(poll(&world, renewal).await["calls"], json!([]));
    waits(&world, "after", 0, LIMITED).await;
    done(&world, &running, Json::Null).await;
    assert_eq!(gid(&take(&world, "do charge").await), "after");
    ended(&world, "before", "committed").await;
}

#[tokio::test]
async fn a_version_without_a_worker_takes_no_slot() {
    let world = World::new(&[]);
    store(&world, 1, json!({})).await;
    start(&world, "order", "old").await;
    waits(&world, "old", 0, "a worker that has order@1; none is running").await;
    store(&world, 2, json!({ "limit": { "concurrency": 1 } })).await;
    start(&world, "order", "new").await;
    let call = first_of(&world, "calls", json!({ "take": 8, "sagas": ["order@2"] })).await;
    assert_eq!(gid(&call), "new");
}

#[tokio::test]
async fn a_suspension_takes_back_the_calls_that_no_worker_has_yet() {
    let world = World::new(&[]);
    store(&world, 1, json!({ "retry": { "attempts": 1 } })).await;
    start(&world, "order", "running").await;
    let running = take(&world, "do charge").await;
    for gid in ["kept", "cancelled"] {
        start(&world, "order", gid).await;
    }
    suspend(&world, json!({ "saga": "order" })).await;
    assert_eq!(poll(&world, json!({ "take": 8 })).await["calls"], json!([]));
    waits(&world, "kept", 0, SUSPENDED).await;
    done(&world, &running, Json::Null).await;
    ended(&world, "running", "committed").await;
    assert_eq!(world.post("/v1/transactions/cancelled:abort", json!({})).await.status, 200);
    ended(&world, "cancelled", "aborted").await;

    resume(&world, json!({ "saga": "order" })).await;
    let kept = take(&world, "do charge").await;
    assert_eq!((gid(&kept), &kept["attempt"]), ("kept", &json!(1)));
}

#[tokio::test]
async fn a_function_that_asks_to_be_called_later_uses_no_attempt() {
    let world = World::new(&[("test_clock", "true")]);
    let options = json!({ "retry": { "attempts": 1, "within": "10m" }, "on_exhausted": "abort" });
    store(&world, 1, options).await;
    start(&world, "order", "g").await;
    assert_eq!(poll(&world, json!({})).await["takes_retry_after"], true);
    let later = json!({ "retry_after_ms": 240_000, "exception": { "type": "RetryLater" } });
    for _ in 0..2 {
        report(&world, &take(&world, "do charge").await, "failed", later.clone()).await;
        let run = crate::services::shows(&world, "g", |it| {
            it["branches"][0]["next_attempt_at_ms"].is_u64()
        })
        .await;
        assert_eq!(run["branches"][0]["last_answer"], "RetryLater");
        assert_eq!(poll(&world, json!({ "take": 8 })).await["calls"], json!([]));
        assert_eq!(world.post("/v1/clock:advance", json!({ "by_ms": 240_000 })).await.status, 200);
    }
    // The third wait would outlast `within`. The function may have done a part of its work.
    report(&world, &take(&world, "do charge").await, "failed", later).await;
    done(&world, &take(&world, "undo charge").await, Json::Null).await;
    assert_eq!(ended(&world, "g", "aborted").await["reason"]["code"], "step_timeout");
}
