//! Deliveries that start a saga: one run, if and only if the transaction commits.

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};

use crate::{
    requests::{Answer, World},
    service::Service,
    services::shows,
    steps::step,
};

const BEGIN: &str = "/v1/transactions";

fn with(mut object: Json, more: Json) -> Json {
    object.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    object
}

fn start(saga: &str, body: Json) -> Json {
    json!({ "name": "next", "kind": "deliver", "resource": "sagas",
        "do": { "call": format!("START /{saga}"), "body": body } })
}

fn book(gid: &str) -> Json {
    start("booking", json!({ "gid": gid, "input": { "room": 7 } }))
}

fn booking(version: u32) -> Json {
    json!({ "name": "booking", "version": version, "branches": [step(&format!("v{version}"))],
        "input": { "type": "object", "required": ["room"],
            "properties": { "room": { "type": "integer" } } } })
}

#[track_caller]
fn ok(answer: Answer) -> Json {
    assert!(answer.status.is_success(), "{}", answer.body);
    answer.body
}

async fn apply(world: &World, definition: Json) -> Json {
    let path = format!("/v1/sagas/{}", definition["name"].as_str().unwrap());
    let request = Request::put(path).header("content-type", "application/json");
    ok(world.send(request.body(Body::from(definition.to_string())).unwrap()).await)
}

async fn hotel() -> (World, Service) {
    let service = Service::start(|_| (200, json!({ "id": 7, "name": "seven" }))).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    apply(&world, booking(1)).await;
    (world, service)
}

async fn open_with(world: &World, gid: &str, branch: &Json) {
    ok(world.post(BEGIN, json!({ "gid": gid, "open": true, "branches": [] })).await);
    ok(world.post(&format!("{BEGIN}/{gid}/branches"), branch).await);
}

async fn ended(world: &World, gid: &str, state: &str) -> Json {
    shows(world, gid, |shown| shown["state"] == state).await
}

async fn commit(world: &World, gid: &str) -> Json {
    ok(world.post(&format!("{BEGIN}/{gid}:commit"), json!({})).await);
    ended(world, gid, "committed").await
}

async fn answers(world: &World, gid: &str, words: &str) -> Json {
    let has_words = |shown: &Json| shown["branches"][0]["last_answer"].to_string().contains(words);
    shows(world, gid, has_words).await
}

#[tokio::test]
async fn a_commit_starts_the_version_that_was_last_when_the_branch_was_added() {
    let (world, service) = hotel().await;
    let input = json!({ "room": 1_234_567_890_123_456_789_u64, "note": "{{input.x}} \\",
        "sum": 0.1 + 0.2 });
    let escaped = with(input.clone(), json!({ "note": "{{'{{'}}input.x}} \\" }));
    let body = json!({ "gid": "{{gid}}-run", "input": escaped, "labels": { "guest": "ann" } });
    let mut branch = start("booking", body);
    branch["do"]["headers"] = json!({ "Handfast-Marked-Route": "/sagas" });
    open_with(&world, "no", &branch).await;
    world.post("/v1/transactions/no:abort", json!({})).await;
    ended(&world, "no", "aborted").await;
    open_with(&world, "yes", &branch).await;
    apply(&world, booking(2)).await;
    ok(world.post("/v1/transactions/yes/branches", &branch).await);
    assert_eq!(world.get("/v1/transactions/yes-run").await.status, 404);

    let parent = commit(&world, "yes").await;
    assert_eq!(parent["branches"][0]["output"], json!({ "gid": "yes-run" }));
    assert!(!parent.to_string().contains("start-terms"), "{parent}");
    let run = ended(&world, "yes-run", "committed").await;
    assert_eq!(run["labels"], json!({ "guest": "ann" }));
    let world = world.restart().await;
    ok(world.post("/v1/sagas/booking:run", json!({ "gid": "yes-run", "input": input })).await);
    assert_eq!(service.calls(), ["do POST /v1"]);
    assert_eq!(world.get("/v1/transactions/no-run").await.status, 404);

    open_with(&world, "late", &book("late-run")).await;
    ok(world.send(Request::delete("/v1/sagas/booking@2").body(Body::empty()).unwrap()).await);
    commit(&world, "late").await;
    assert_eq!(ended(&world, "late-run", "committed").await["saga"], "booking@2");
    open_with(&world, "again", &book("late-run")).await;
    commit(&world, "again").await;
    assert_eq!(service.calls(), ["do POST /v1", "do POST /v2"]);
}

#[tokio::test]
async fn a_start_that_cannot_work_is_refused_before_the_commit() {
    let (world, service) = hotel().await;
    let body = |more| start("booking", with(book("r")["do"]["body"].clone(), more));
    let mut with_header = book("r");
    with_header["do"]["headers"] = json!({ "start-terms": "00" });
    ok(world.post(BEGIN, json!({ "gid": "open", "open": true, "branches": [] })).await);
    for (branch, code) in [
        (start("missing", json!({ "gid": "r" })), "no_such_saga"),
        (body(json!({ "version": 2 })), "no_such_saga"),
        (body(json!({ "input": {} })), "bad_input"),
        (body(json!({ "labels": { "a b": "c" } })), "bad_label"),
        (body(json!({ "gid": "a b" })), "bad_name"),
        (body(json!({ "gid": "{{gid}}" })), "bad_call"),
        (body(json!({ "wait": "none" })), "bad_call"),
        (start("booking", json!({})), "bad_call"),
        (with_header, "bad_call"),
        (with(book("r"), json!({ "kind": "step" })), "wrong_work"),
        (with(book("r"), json!({ "resource": "svc" })), "wrong_work"),
        (with(book("r"), json!({ "do": "POST /booking" })), "wrong_work"),
    ] {
        let whole = world.post(BEGIN, json!({ "branches": [branch] })).await;
        for answer in [whole, world.post("/v1/transactions/open/branches", &branch).await] {
            assert_eq!(answer.code(), code, "{branch}: {}", answer.body);
            assert_eq!(answer.body["branch"], "next");
        }
    }
    let skipped = with(start("missing", json!({ "gid": "r" })), json!({ "if": "input.go" }));
    ok(world.post(BEGIN, json!({ "input": { "go": false }, "branches": [skipped] })).await);

    let unfit = body(json!({ "input": { "room": "{{find.name}}" } }));
    world.post(BEGIN, json!({ "gid": "unfit", "branches": [step("find"), unfit] })).await;
    ended(&world, "unfit", "aborted").await;
    assert_eq!(service.calls(), ["do POST /find", "undo DELETE /find"]);
    let fit = body(json!({ "gid": "r-{{find.id}}", "input": { "room": "{{find.id}}" } }));
    ok(world.post(BEGIN, json!({ "gid": "fit", "branches": [step("find"), fit] })).await);
    assert_eq!(ended(&world, "fit", "committed").await["branches"][1]["output"]["gid"], "r-7");
    ended(&world, "r-7", "committed").await;
}

#[tokio::test]
async fn a_gid_with_other_content_is_stuck_until_it_is_edited() {
    let (world, _service) = hotel().await;
    ok(world.post("/v1/sagas/booking:run", json!({ "gid": "r", "input": { "room": 1 } })).await);
    ok(world.post(BEGIN, json!({ "gid": "t", "branches": [book("r")] })).await);
    shows(&world, "t", |shown| shown["stuck"] == true).await;
    answers(&world, "t", "other content").await;
    let edit = json!({ "branch": book("free"), "reason": "the gid was taken" });
    ok(world.post("/v1/transactions/t:edit", edit).await);
    ended(&world, "t", "committed").await;
    ended(&world, "free", "committed").await;
}

#[tokio::test]
async fn a_start_waits_for_a_lock_unless_its_own_transaction_holds_it() {
    let (world, _service) = hotel().await;
    apply(&world, with(booking(2), json!({ "locks": ["room"], "lock_wait_ms": 1 }))).await;
    let own = world.post(BEGIN, json!({ "locks": ["room"], "branches": [book("r")] })).await;
    assert_eq!(own.code(), "bad_lock");
    let holder = json!({ "gid": "holder", "open": true, "locks": ["room"], "branches": [] });
    ok(world.post(BEGIN, holder).await);
    assert_eq!(world.post("/v1/transactions/holder/branches", book("r")).await.code(), "bad_lock");
    ok(world.post(BEGIN, json!({ "gid": "t", "branches": [book("r")] })).await);
    ended(&world, "t", "committed").await;
    shows(&world, "r", |run| run["queued"]["behind"] == "holder").await;
    commit(&world, "holder").await;
    ended(&world, "r", "committed").await;
}

#[tokio::test]
async fn a_chain_of_starts_ends_at_its_limit() {
    let world = World::new(&[]);
    let next = json!({ "gid": "link-{{input.n + 1}}", "input": { "n": "{{input.n + 1}}" } });
    apply(&world, json!({ "name": "link", "version": 1, "branches": [start("link", next)] })).await;
    ok(world.post("/v1/sagas/link:run", json!({ "gid": "link-0", "input": { "n": 0 } })).await);
    for number in (9..100).step_by(10) {
        ended(&world, &format!("link-{number}"), "committed").await;
    }
    answers(&world, "link-100", "the limit").await;
    assert_eq!(world.get("/v1/transactions/link-101").await.status, 404);
}

#[tokio::test]
async fn constant_gids_and_event_ids_are_refused() {
    let record = json!({ "name": "record", "resource": "events",
        "events": [{ "stream": "bookings", "type": "Booked", "id": "e-1" }] });
    let definition = json!({ "name": "first", "version": 1, "timeout_ms": 5000,
        "branches": [record, book("r")] });
    let refused = crate::sagas::apply(&World::new(&[]), &definition).await;
    assert_eq!(refused.code(), "bad_saga");
    let findings = refused.body["detail"].to_string();
    assert!(findings.contains("constant_gid"), "{findings}");
    assert!(findings.contains("constant_event_id"), "{findings}");
}
