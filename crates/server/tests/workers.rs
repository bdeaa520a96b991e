//! Workers, as their protocol shows them to the node.

mod failures;
mod keys;
mod leases;
mod locks;
mod long_outputs;
mod refusals;
mod sick;
mod stops;
mod throttles;

use std::time::Duration;

use serde_json::{Value as Json, json};

use crate::{pauses::Pauses, requests::World, services::shows};

const POLL: &str = "/v1/workers/workers:poll";

/// A step of `order@1`, whose undo takes its output.
fn step(name: &str, more: Json) -> Json {
    let (call, output) = (format!("RUN /order/1/{name}"), format!("{{{{{name}?}}}}"));
    let mut step = json!({ "name": name, "resource": "workers", "kind": "step",
        "do": { "call": call, "body": { "input": "{{input}}" } },
        "undo": { "call": call, "body": { "output": output } } });
    step.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    step
}

async fn start(world: &World, gid: &str, branches: Json) {
    let body = json!({ "gid": gid, "wait": "none", "input": { "n": 1 }, "branches": branches });
    let answer = world.post("/v1/transactions", body).await;
    assert_eq!(answer.status.as_u16(), 202, "{}", answer.body);
}

/// One request of the worker `one`, which has `order@1`.
async fn poll(world: &World, fields: Json) -> Json {
    let mut body = json!({ "worker": "one", "sagas": ["order@1"], "capacity": 8 });
    body.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    let answer = world.post(POLL, body).await;
    assert!(answer.status.is_success(), "{}", answer.body);
    answer.body
}

/// Repeats a waiting request until its response has an entry in `list`, and returns that.
async fn first_of(world: &World, list: &str, mut fields: Json) -> Json {
    fields["wait_ms"] = json!(60_000);
    let polls = async {
        loop {
            if let Some(first) = poll(world, fields.clone()).await[list].get(0) {
                return first.clone();
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(120), polls).await.expect(list)
}

/// Waits for the next call of a saga, such as `order@1`.
pub async fn next_call(world: &World, saga: &str) -> Json {
    first_of(
        world,
        "calls",
        json!({ "worker": saga.replace('@', "."), "sagas": [saga], "take": 1 }),
    )
    .await
}

/// Waits for the next call, which must be `VERB STEP`.
async fn take(world: &World, expected: &str) -> Json {
    let call = first_of(world, "calls", json!({ "take": 1 })).await;
    let (verb, step) = expected.split_once(' ').unwrap();
    assert_eq!((&call["verb"], &call["step"]), (&json!(verb), &json!(step)), "{call}");
    call
}

async fn report(world: &World, call: &Json, outcome: &str, mut result: Json) {
    (result["lease"], result["outcome"]) = (call["lease"].clone(), json!(outcome));
    let pauses = Pauses::start();
    while poll(world, json!({ "results": [result] })).await["send_again"] != json!([]) {
        pauses.wait().await;
    }
}

async fn done(world: &World, call: &Json, output: Json) {
    report(world, call, "done", json!({ "body": output.to_string() })).await;
}

async fn ended(world: &World, gid: &str, state: &str) -> Json {
    shows(world, gid, |it| it["state"] == state).await
}

fn body(call: &Json) -> Json {
    serde_json::from_str(call["body"].as_str().unwrap()).unwrap()
}

#[tokio::test]
async fn a_call_waits_for_a_worker_of_its_version_and_its_exception_is_shown() {
    let world = World::new(&[]);
    let twice = json!({ "retry": { "attempts": 2, "first_ms": 1,
        "call_ms": 7_200_000, "within_ms": 900_000 } });
    start(&world, "g", json!([step("a", json!({})), step("b", twice)])).await;
    let lacking = json!("a worker that has order@1; none is running");
    shows(&world, "g", |it| it["branches"][0]["waits_for"] == lacking).await;
    let other = json!({ "worker": "new", "sagas": ["order@2"], "take": 64 });
    assert_eq!(poll(&world, other).await["calls"], json!([]));
    let queue = &world.get("/v1/workers").await.body["queues"][0];
    let counts = [&queue["saga"], &queue["waiting"], &queue["workers"]];
    assert_eq!(json!(counts), json!(["order@1", 1, 0]));

    let handed_back = take(&world, "do a").await;
    report(&world, &handed_back, "not_started", json!({})).await;
    let a = take(&world, "do a").await;
    assert_eq!((body(&a), &a["attempt"]), (json!({ "input": { "n": 1 } }), &json!(1)));
    done(&world, &a, json!({ "id": 7 })).await;
    let stack = format!("  in b\u{0}\n{}", "  at a frame\n".repeat(200));
    let exception = json!({ "type": "KeyError", "message": "'card'", "stack": stack });
    for attempt in [1, 2] {
        let b = take(&world, "do b").await;
        assert_eq!((&b["attempt"], &b["timeout_ms"]), (&json!(attempt), &json!(7_200_000)));
        report(&world, &b, "failed", json!({ "exception": exception })).await;
    }
    for (undo, sent) in [("undo b", json!({})), ("undo a", json!({ "output": { "id": 7 } }))] {
        let call = take(&world, undo).await;
        assert_eq!(body(&call), sent);
        done(&world, &call, Json::Null).await;
    }
    let message = ended(&world, "g", "aborted").await["reason"]["message"].take();
    let message = message.as_str().unwrap();
    assert!(message.contains("KeyError: 'card'\n  in b \n"), "{message}");
    assert_eq!(message.matches("at a frame").count(), 200);
}

#[tokio::test]
async fn a_refusal_that_may_have_had_an_effect_is_undone() {
    let world = World::new(&[]);
    let refusal = |needs_undo| json!({ "body": r#"{"why":"no"}"#, "needs_undo": needs_undo });
    let once = json!({ "retry": { "attempts": 1 } });
    start(&world, "clean", json!([step("a", once.clone())])).await;
    report(&world, &take(&world, "do a").await, "refused", refusal(false)).await;
    assert_eq!(ended(&world, "clean", "aborted").await["reason"]["body"], json!({ "why": "no" }));

    start(&world, "dirty", json!([step("a", once)])).await;
    report(&world, &take(&world, "do a").await, "refused", refusal(true)).await;
    let undo = take(&world, "undo a").await;
    // The abort is on disk first, so that no crash lets the step run again after its undo.
    assert_eq!(ended(&world, "dirty", "aborting").await["reason"]["code"], "service_refused");
    done(&world, &undo, Json::Null).await;
    ended(&world, "dirty", "aborted").await;

    let with_fallback =
        json!([step("a", json!({ "on_refusal": "continue" })), step("b", json!({}))]);
    start(&world, "fallback", with_fallback.clone()).await;
    report(&world, &take(&world, "do a").await, "refused", refusal(true)).await;
    done(&world, &take(&world, "undo a").await, Json::Null).await;
    done(&world, &take(&world, "do b").await, Json::Null).await;
    ended(&world, "fallback", "committed").await;

    start(&world, "unsure", with_fallback).await;
    report(&world, &take(&world, "do a").await, "refused", refusal(true)).await;
    report(&world, &take(&world, "undo a").await, "failed", json!({})).await;
    done(&world, &take(&world, "undo a").await, Json::Null).await;
    ended(&world, "unsure", "aborted").await;
}

#[tokio::test]
async fn an_abort_stops_the_function_and_its_undo_waits_for_it() {
    let world = World::new(&[]);
    let abort = async |gid| world.post(&format!("/v1/transactions/{gid}:abort"), "{}").await;
    start(&world, "waiting", json!([step("a", json!({}))])).await;
    abort("waiting").await;
    ended(&world, "waiting", "aborted").await;

    start(&world, "running", json!([step("a", json!({}))])).await;
    let call = take(&world, "do a").await;
    let running = json!({ "running": [call["lease"]] });
    let (stop, _) = tokio::join!(first_of(&world, "stop", running), abort("running"));
    assert_eq!(stop["reason"], "aborted");
    let beside = poll(&world, json!({ "take": 64, "running": [call["lease"]] })).await;
    assert_eq!(beside["calls"], json!([]));
    done(&world, &call, json!("late")).await;
    let undo = take(&world, "undo a").await;
    assert_eq!(body(&undo), json!({ "output": "late" }));
}

#[tokio::test]
async fn an_undo_that_an_operator_resolves_is_not_handed_out() {
    let world = World::new(&[]);
    start(&world, "g", json!([step("a", json!({})), step("b", json!({}))])).await;
    done(&world, &take(&world, "do a").await, Json::Null).await;
    world.post("/v1/transactions/g:abort", "{}").await;
    shows(&world, "g", |it| it["branches"][0]["waits_for"].is_string()).await;
    let seen = json!({ "branch": "a", "outcome": "aborted", "reason": "refunded by hand" });
    let resolved = world.post("/v1/transactions/g:resolve", seen).await;
    assert!(resolved.status.is_success(), "{}", resolved.body);
    assert_eq!(poll(&world, json!({ "take": 64 })).await["calls"], json!([]));
}
