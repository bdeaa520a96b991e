//! Runs that are queued by their saga's `queue`, or by a delay.

use serde_json::{Value as Json, json};

use super::{
    apply,
    queues::{booking, hall, holders, is_queued_behind, listed, order, pay, waits_for_payment},
};
use crate::{
    requests::{Answer, World},
    services::{ends, shows},
};

pub const TOKEN: &str = "0123456789abcdef";
pub const TOKEN_DIGEST: &str = "9f9f5111f7b27a781f1f1ddde5ebc2dd2b796bfc7365c9c28b548e564176929f";

/// The booking without locks, of which so many may be open for each seat.
pub fn limited(version: u32, concurrency: u32) -> Json {
    let mut saga = booking();
    saga["name"] = json!("limited");
    saga["version"] = json!(version);
    saga["locks"] = json!([]);
    saga["queue"] = json!({ "key": "{{input.seat}}", "concurrency": concurrency });
    saga
}

pub fn start(gid: &str, seat: &str) -> Json {
    json!({ "gid": gid, "wait": "none", "input": { "seat": seat, "customer": gid } })
}

async fn store(world: &World, saga: &Json) {
    let stored = apply(world, saga).await;
    assert_eq!(stored.status, 200, "{}", stored.body);
}

async fn run(world: &World, saga: &str, request: Json) -> Answer {
    world.post(&format!("/v1/sagas/{saga}:run"), request).await
}

async fn is_queued(world: &World, gid: &str) -> Json {
    let mut run = world.get(&format!("/v1/transactions/{gid}")).await.body;
    assert!(run["queued"].is_object(), "{run}");
    run["queued"].take()
}

#[tokio::test]
async fn each_key_has_its_slots_and_its_order_across_restarts() {
    let (mut world, service) = hall(&[]).await;
    store(&world, &limited(1, 2)).await;
    for gid in ["f", "e", "d", "c", "b", "a"] {
        assert_eq!(run(&world, "limited", start(gid, "A1")).await.status, 202);
    }
    run(&world, "limited", start("other", "B2")).await;
    for gid in ["f", "e", "other"] {
        waits_for_payment(&world, gid).await;
    }
    assert_eq!(listed(&world, "state=queued").await, ["a", "b", "c", "d"]);
    let queued = is_queued(&world, "d").await;
    assert_eq!(queued["key"], "A1");
    assert!(queued["behind"] == "e" || queued["behind"] == "f", "{queued}");
    let queue = world.get("/v1/overview").await.body["queues"][0].take();
    assert_eq!((&queue["count"], &queue["oldest_gid"]), (&json!(4), &json!("d")));

    assert_eq!(world.post("/v1/transactions/c:abort", json!({})).await.status, 200);
    for (ending, next, left) in [("e", "d", &["a", "b"][..]), ("d", "b", &["a"]), ("f", "a", &[])] {
        world = world.restart().await;
        pay(&world, ending).await;
        waits_for_payment(&world, next).await;
        assert_eq!(listed(&world, "state=queued").await, left);
    }
    assert_eq!(holders(&service)[3..], ["d", "b", "a"]);
}

#[tokio::test]
async fn the_highest_version_gives_the_limit_for_the_runs_of_all() {
    let (world, _service) = hall(&[]).await;
    store(&world, &limited(1, 1)).await;
    for gid in ["a", "b", "c", "d"] {
        run(&world, "limited", start(gid, "A1")).await;
    }
    is_queued_behind(&world, "b", "a").await;
    store(&world, &limited(2, 2)).await;
    waits_for_payment(&world, "b").await;
    run(&world, "limited", start("e", "A1")).await;
    assert_eq!(listed(&world, "state=queued").await, ["e", "d", "c"]);
    let mut without_queue = limited(3, 1);
    without_queue.as_object_mut().unwrap().remove("queue");
    store(&world, &without_queue).await;
    for gid in ["c", "d", "e"] {
        waits_for_payment(&world, gid).await;
    }
}

#[tokio::test]
async fn a_run_with_a_slot_waits_for_its_locks_and_starts_with_commits_keep_their_order() {
    let (world, service) = hall(&[]).await;
    let mut saga = limited(1, 2);
    saga["queue"] = json!({ "concurrency": 2 });
    saga["locks"] = json!(["seat/{{input.seat}}"]);
    store(&world, &saga).await;
    for (gid, seat) in [("c", "A1"), ("b", "A1"), ("a", "B2")] {
        assert_eq!(world.post("/v1/transactions", order("limited", gid, seat)).await.status, 200);
    }
    ends(&world, "save-a", "committed").await;
    waits_for_payment(&world, "c").await;
    is_queued_behind(&world, "b", "c").await;
    assert_eq!(is_queued(&world, "a").await["key"], "");
    pay(&world, "c").await;
    for gid in ["b", "a"] {
        waits_for_payment(&world, gid).await;
    }
    assert_eq!(holders(&service).len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_of_a_limited_saga_get_the_outcomes_of_their_runs() {
    let (world, service) = hall(&[]).await;
    let step = |name| {
        json!({ "name": name, "resource": "hall", "kind": "step", "do": "POST /",
            "undo": "PUT /" })
    };
    let saga = json!({ "name": "quick", "version": 1, "queue": { "concurrency": 1 },
        "branches": [step("first"), step("second")] });
    store(&world, &saga).await;
    let runs = (0..8).map(|_| run(&world, "quick", json!({})));
    for answer in futures_util::future::join_all(runs).await {
        // A busy machine can keep a run in its queue for longer than a caller is kept waiting.
        if answer.body["queued"].is_null() {
            assert_eq!(answer.body["outcome"], "committed", "{}", answer.body);
        }
        ends(&world, answer.body["gid"].as_str().unwrap(), "committed").await;
    }
    assert!(service.heard().chunks(2).all(|calls| calls[0].gid == calls[1].gid));

    store(&world, &limited(1, 1)).await;
    let mut waiting = start("w", "A1");
    waiting["wait"] = json!("outcome");
    let answer = run(&world, "limited", waiting).await;
    assert_eq!(answer.body["waiting"][0]["signal"], "payment", "{}", answer.body);
}

#[tokio::test]
async fn a_delayed_run_exists_at_once_and_takes_its_place_at_its_time() {
    let (world, service) = hall(&[]).await;
    store(&world, &limited(1, 1)).await;
    let delayed = |gid, delay| {
        let mut request = start(gid, "A1");
        request["wait"] = json!("outcome");
        request["delay"] = json!(delay);
        request
    };
    let first = run(&world, "limited", delayed("late", "2h")).await.body["queued"].take();
    let waits_ms =
        first["delayed_until_ms"].as_u64().unwrap() - first["since_ms"].as_u64().unwrap();
    assert_eq!(waits_ms, 7_200_000);
    run(&world, "booking", delayed("cancelled", "1h")).await;
    run(&world, "booking", delayed("locking", "1h")).await;
    assert_eq!(world.post("/v1/transactions/cancelled:abort", json!({})).await.status, 200);
    run(&world, "limited", start("now", "A1")).await;
    waits_for_payment(&world, "now").await;
    pay(&world, "now").await;
    ends(&world, "now", "committed").await;
    assert!(world.get("/v1/overview").await.body["queues"].is_null());

    let world = world.restart().await;
    let mut repeat = start("late", "A1");
    repeat["delay"] = json!("1s");
    assert_eq!(run(&world, "limited", repeat).await.status, 202);
    assert_eq!(is_queued(&world, "late").await["delayed_until_ms"], first["delayed_until_ms"]);
    world.post("/v1/clock:advance", json!({ "by_ms": 3_660_000 })).await;
    shows(&world, "locking", |run| run["locks"][0] == "seat/A1").await;
    waits_for_payment(&world, "locking").await;
    is_queued(&world, "late").await;
    world.post("/v1/clock:advance", json!({ "by_ms": 3_660_000 })).await;
    waits_for_payment(&world, "late").await;
    assert_eq!(holders(&service), ["now", "locking", "late"]);
}

#[tokio::test]
async fn a_bad_queue_key_or_delay_is_refused_with_its_field() {
    let (world, _service) = hall(&[]).await;
    for (queue, field) in [
        (json!({}), "`queue` is empty"),
        (json!({ "concurrency": 0 }), "`queue.concurrency` is 0"),
        (json!({ "concurrency": 10_001 }), "`queue.concurrency` is 10001"),
        (json!({ "key": "{{hold.id}}" }), "`queue.key`"),
    ] {
        let mut saga = limited(1, 1);
        saga["queue"] = queue;
        let refusal = apply(&world, &saga).await;
        assert!(refusal.body["detail"].as_str().unwrap().contains(field), "{}", refusal.body);
    }
    store(&world, &limited(1, 1)).await;
    let with = |field: &str, value: Json| {
        let mut request = start("g", "A1");
        request[field] = value;
        request
    };
    for (request, code, cause) in [
        (with("input", json!({ "customer": "g" })), "bad_input", "`queue.key` uses"),
        (start("g", &"x".repeat(257)), "bad_input", "`queue.key` has 257 bytes"),
        (with("delay", json!("soon")), "bad_time", "`delay`"),
        (with("delay_ms", json!(u64::MAX)), "bad_time", "the limit is"),
    ] {
        let refusal = run(&world, "limited", request).await;
        assert_eq!(refusal.code(), code, "{}", refusal.body);
        assert!(refusal.body["detail"].as_str().unwrap().contains(cause), "{}", refusal.body);
    }
    assert_eq!(world.get("/v1/transactions/g").await.code(), "no_such_transaction");
}

/// More runs with slots than a start loads before it is ready.
#[tokio::test(flavor = "multi_thread")]
async fn sleeping_runs_keep_their_slots_after_a_restart() {
    let (world, _service) = hall(&[]).await;
    let saga = json!({ "name": "idle", "version": 1, "queue": { "concurrency": 2_100 },
        "branches": [{ "name": "paid", "kind": "wait", "signal": "payment" }] });
    store(&world, &saga).await;
    let gids = Vec::from_iter((0..2_100).map(|number| format!("r{number}")));
    for some in gids.chunks(100) {
        futures_util::future::join_all(some.iter().map(|it| run(&world, "idle", start(it, ""))))
            .await;
    }
    for gid in ["next", "last"] {
        run(&world, "idle", start(gid, "")).await;
    }
    let world = world.restart().await;
    waits_for_payment(&world, "r2099").await;
    pay(&world, "r0").await;
    waits_for_payment(&world, "next").await;
    is_queued(&world, "last").await;
}

#[tokio::test]
async fn a_token_without_payloads_sees_no_key() {
    use axum::{body::Body, http::Request};
    let (world, _service) = hall(&[]).await;
    store(&world, &limited(1, 1)).await;
    for gid in ["a", "b"] {
        run(&world, "limited", start(gid, "secret")).await;
    }
    is_queued_behind(&world, "b", "a").await;
    let flags = [
        ("auth.tokens.support.role", "read"),
        ("auth.tokens.support.sha256", TOKEN_DIGEST),
        ("auth.tokens.support.payloads", "false"),
    ];
    let world = world.restart_as(&flags).await;
    for path in ["/v1/transactions/b", "/v1/transactions", "/v1/overview"] {
        let request = Request::get(path).header("authorization", format!("Bearer {TOKEN}"));
        let shown = world.send(request.body(Body::empty()).unwrap()).await.body.to_string();
        assert!(shown.contains("\"locks\":[]") && !shown.contains("secret"), "{path}: {shown}");
    }
}
