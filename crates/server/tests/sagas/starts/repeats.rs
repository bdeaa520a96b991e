//! A start with a commit that is repeated after a deployment gets the existing run.

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};

use super::{BEGIN, ok, start, store, until_committed, until_stuck, with};
use crate::{requests::World, service::Service, steps::step};

/// A version whose input has these fields besides `seat`, of which the `required` ones.
fn booking(version: u32, fields: Json, required: &[&str]) -> Json {
    let properties = with(json!({ "seat": { "type": "string" } }), fields);
    json!({ "name": "booking", "version": version, "branches": [step(&format!("v{version}"))],
        "input": { "type": "object", "properties": properties, "required": required } })
}

fn insured() -> Json {
    json!({ "insured": { "type": "boolean", "default": false } })
}

async fn with_version_1() -> (World, Service) {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    store(&world, booking(1, json!({}), &[])).await;
    (world, service)
}

/// Commits the transaction `parent`, which starts the run `run`.
async fn commit(world: &World, parent: &str, version: Option<u32>, input: Json) {
    let mut body = json!({ "gid": "run", "input": input });
    if let Some(version) = version {
        body["version"] = json!(version);
    }
    ok(world.post(BEGIN, json!({ "gid": parent, "branches": [start("booking", body)] })).await);
}

/// As [`commit`], and returns the version of the run when both have ended.
async fn book(world: &World, parent: &str, version: Option<u32>, input: Json) -> Json {
    commit(world, parent, version, input).await;
    until_committed(world, parent).await;
    until_committed(world, "run").await["saga"].clone()
}

fn seat() -> Json {
    json!({ "seat": "A1" })
}

#[tokio::test]
async fn a_repeat_gets_the_run_whichever_version_it_names() {
    let (world, service) = with_version_1().await;
    book(&world, "first", Some(1), seat()).await;
    store(&world, booking(2, json!({}), &[])).await;
    let world = world.restart().await;
    for (parent, version) in [("newer", Some(2)), ("by-name", None), ("same", Some(1))] {
        assert_eq!(book(&world, parent, version, seat()).await, "booking@1");
    }
    assert_eq!(service.calls(), ["do POST /v1"]);
}

#[tokio::test]
async fn a_repeat_gets_the_run_that_old_code_has_begun_during_the_deployment() {
    let (world, service) = with_version_1().await;
    store(&world, booking(2, json!({}), &[])).await;
    for (parent, version) in [("first", Some(1)), ("newer", Some(2)), ("by-name", None)] {
        assert_eq!(book(&world, parent, version, seat()).await, "booking@1");
    }
    assert_eq!(service.calls(), ["do POST /v1"]);
}

#[tokio::test]
async fn a_repeat_may_have_or_lack_a_default_of_the_newer_version() {
    let with_default = with(seat(), json!({ "insured": false }));
    let (old, new) = ((1, seat()), (2, with_default));
    for (first, repeat) in [(old.clone(), new.clone()), (new, old)] {
        let (world, service) = with_version_1().await;
        store(&world, booking(2, insured(), &[])).await;
        let saga = book(&world, "first", Some(first.0), first.1).await;
        assert_eq!(book(&world, "repeat", Some(repeat.0), repeat.1).await, saga);
        assert_eq!(service.calls().len(), 1);
    }
}

#[tokio::test]
async fn a_repeat_by_name_need_not_fit_the_newer_version() {
    let (world, service) = with_version_1().await;
    book(&world, "first", None, seat()).await;
    store(&world, booking(2, json!({ "guest": { "type": "string" } }), &["guest"])).await;
    assert_eq!(book(&world, "repeat", None, seat()).await, "booking@1");
    for body in [
        json!({ "gid": "run", "input": { "seat": "B2" } }),
        json!({ "gid": "other-run", "input": seat() }),
    ] {
        let refused = world.post(BEGIN, json!({ "branches": [start("booking", body)] })).await;
        assert_eq!(refused.code(), "bad_input");
    }
    assert_eq!(service.calls(), ["do POST /v1"]);
}

#[tokio::test]
async fn a_repeat_gets_the_run_of_a_deleted_version() {
    let (world, service) = with_version_1().await;
    book(&world, "first", Some(1), seat()).await;
    ok(world.send(Request::delete("/v1/sagas/booking").body(Body::empty()).unwrap()).await);
    store(&world, booking(2, json!({}), &[])).await;
    assert_eq!(book(&world, "repeat", Some(2), seat()).await, "booking@1");
    assert_eq!(service.calls(), ["do POST /v1"]);
}

#[tokio::test]
async fn another_input_is_no_repeat_and_no_cure_lets_the_work_be_done_twice() {
    let (world, service) = with_version_1().await;
    book(&world, "first", Some(1), seat()).await;
    store(&world, booking(2, insured(), &[])).await;
    for (parent, input) in [
        ("other-seat", json!({ "seat": "B2" })),
        ("no-default", json!({ "seat": "A1", "insured": true })),
    ] {
        commit(&world, parent, Some(2), input).await;
        let answer = until_stuck(&world, parent).await;
        assert!(answer.contains("other content") && answer.contains("twice"), "{answer}");
    }
    let direct = json!({ "gid": "run", "version": 2, "input": seat() });
    let refused = world.post("/v1/sagas/booking:run", direct).await;
    assert_eq!(refused.code(), "other_content");
    assert!(refused.body["cure"].as_str().unwrap().contains("twice"), "{}", refused.body);

    let done = json!({ "branch": "next", "outcome": "committed", "reason": "the same booking" });
    ok(world.post("/v1/transactions/no-default:resolve", done).await);
    until_committed(&world, "no-default").await;
    assert_eq!(service.calls(), ["do POST /v1"]);
}
