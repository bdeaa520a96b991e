//! Failures that outlast their calls: in a run, in its line, and in the list of workers.

use serde_json::{Value as Json, json};

use super::{World, done, ended, poll, report, shows, start, step, take};
use crate::{pauses::Pauses, steps};

const STACK: &str = "  in charge\n  in main";

fn world() -> World {
    World::new(&[("resources.workers.url", "worker:"), ("resources.workers.lease_ms", "600000")])
}

fn charge() -> Json {
    let at_once = json!({ "first_ms": 1, "cap_ms": 1 });
    json!([step("charge", json!({ "retry": at_once, "undo_retry": at_once }))])
}

async fn fail(world: &World, call: &str, function: &str, message: &str) {
    let exception = json!({ "type": "KeyError", "message": message, "stack": STACK });
    let result = json!({ "exception": exception, "function": function });
    report(world, &take(world, call).await, "failed", result).await;
}

fn assert_has(found: &Json, fields: Json) {
    for (name, value) in fields.as_object().unwrap() {
        assert_eq!(&found[name], value, "{name} of {found}");
    }
}

/// Waits until the newest line shows a failing call with this verb, and returns the failure.
async fn listed_failure(world: &World, verb: &str) -> Json {
    let pauses = Pauses::start();
    loop {
        let page = world.get("/v1/transactions").await.body;
        let failure = &page["transactions"][0]["steps"][0]["failure"];
        if failure["verb"] == verb {
            return failure.clone();
        }
        pauses.wait().await;
    }
}

#[tokio::test]
async fn an_exception_stays_after_its_step_has_recovered() {
    let world = world();
    assert_eq!(poll(&world, json!({})).await["takes_function_names"], true);
    start(&world, "g", charge()).await;
    fail(&world, "do charge", "charge_card", "'card'").await;
    let brief = json!({ "message": "KeyError: 'card'", "stack": null, "is_current": true });
    assert_has(&listed_failure(&world, "do").await, brief);
    done(&world, &take(&world, "do charge").await, Json::Null).await;
    let shown = ended(&world, "g", "committed").await;
    let whole = json!({ "branch": "charge", "resource": "workers", "verb": "do",
        "failed_attempts": 1, "message": "KeyError: 'card'", "stack": STACK,
        "worker": "one", "function": "charge_card", "is_current": null });
    assert_has(&shown["step_failures"][0], whole);
    assert!(shown["timeline"].as_array().unwrap().iter().all(|line| line["what"] != "failed"));
}

#[tokio::test]
async fn an_abort_keeps_the_exception_and_the_compensation_has_its_own() {
    let world = world();
    start(&world, "g", charge()).await;
    fail(&world, "do charge", "charge", "'card'").await;
    world.post("/v1/transactions/g:abort", "{}").await;
    fail(&world, "undo charge", "refund", "'account'").await;
    assert_eq!(listed_failure(&world, "undo").await["function"], "refund");
    done(&world, &take(&world, "undo charge").await, Json::Null).await;
    let failures = ended(&world, "g", "aborted").await["step_failures"].take();
    // The call that the abort has withdrawn is no failure.
    assert_has(&failures[0], json!({ "failed_attempts": 1, "message": "KeyError: 'card'" }));
    assert_has(&failures[1], json!({ "verb": "undo", "function": "refund", "is_current": null }));
}

#[tokio::test]
async fn a_stop_saves_the_last_failure_and_a_worker_lists_its_newest() {
    let world = world();
    start(&world, "g", charge()).await;
    // The ninth is the first that is not recorded at once.
    for attempt in 1..=9 {
        fail(&world, "do charge", "charge", &attempt.to_string()).await;
    }
    let worker = world.get("/v1/workers").await.body["workers"][0].take();
    assert_eq!(worker["failures"], 9);
    assert_eq!(worker["recent_failures"].as_array().unwrap().len(), 5);
    let newest = json!({ "gid": "g", "saga": "order@1", "message": "KeyError: 9" });
    assert_has(&worker["recent_failures"][0], newest);

    let world = world.restart().await;
    let shown = shows(&world, "g", |it| it["state"] == "running").await;
    let last = json!({ "failed_attempts": 9, "message": "KeyError: 9", "is_current": true });
    assert_has(&shown["step_failures"][0], last);
}

#[tokio::test]
async fn a_route_names_its_function_and_in_progress_is_no_failure() {
    let (world, service) = steps::over(|_| (425, Json::Null)).await;
    start(&world, "g", json!([steps::step("book")])).await;
    service.hears(2).await;
    assert_eq!(world.get("/v1/transactions/g").await.body["step_failures"], Json::Null);
    service.answer(|_| (404, json!({ "@headers": { "handfast-function": "r%C3%A9serve%0A" } })));
    assert_has(
        &listed_failure(&world, "do").await,
        json!({ "function": "réserve", "worker": null }),
    );
}

#[tokio::test]
async fn a_delivery_in_a_backlog_shows_its_failure() {
    let service = crate::service::Service::start(|_| (503, Json::Null)).await;
    // With this limit, the calls sleep once four runs have failed.
    let world = World::new(&[("resources.svc.url", &service.url), ("open_max", "64")]);
    let delivery = json!({ "name": "tell", "resource": "svc", "kind": "deliver", "do": "POST /t" });
    for _ in 0..6 {
        let sent = world.post("/v1/transactions", json!({ "branches": [delivery] })).await;
        assert!(sent.status.is_success(), "{}", sent.body);
    }
    let failure = listed_failure(&world, "deliver").await;
    assert!(failure["message"].as_str().unwrap().contains("503"), "{failure}");
}
