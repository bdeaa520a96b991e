//! A withdrawn version starts no run by name.

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};

use super::{apply, order};
use crate::{
    requests::{Answer, World},
    service::Service,
};

async fn delete(world: &World, target: &str) -> Answer {
    world.send(Request::delete(format!("/v1/sagas/{target}")).body(Body::empty()).unwrap()).await
}

/// Runs the saga, and returns the version that the run has, as `order@1`.
async fn run(world: &World, gid: &str, version: Option<u32>) -> Json {
    let mut body = json!({ "gid": gid, "input": { "room": 7 } });
    if let Some(version) = version {
        body["version"] = json!(version);
    }
    let answer = world.post("/v1/sagas/order:run", body).await;
    assert_eq!(answer.status, 200, "{gid}: {}", answer.body);
    world.get(&format!("/v1/transactions/{gid}")).await.body["saga"].clone()
}

/// A version that differs from all others in the value of a secret header.
fn with_key(version: u32, key: &str) -> Json {
    let mut saga = order(version);
    saga["branches"][0]["do"] = json!({ "call": "POST /book", "headers": { "X-Api-Key": key } });
    saga
}

async fn with_two_versions() -> (World, Service) {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    for saga in [with_key(1, "first"), with_key(2, "second")] {
        assert_eq!(apply(&world, &saga).await.status, 200);
    }
    (world, service)
}

#[tokio::test]
async fn starts_by_name_get_the_earlier_version_until_it_is_applied_again() {
    let (world, service) = with_two_versions().await;
    assert_eq!(delete(&world, "order@2?dry_run=true").await.body["versions"], json!([2]));
    assert_eq!(run(&world, "before", None).await, "order@2");
    for target in ["order@2", "order%402"] {
        assert_eq!(delete(&world, target).await.body["versions"], json!([2]));
    }
    assert_eq!(run(&world, "after", None).await, "order@1");
    assert_eq!(run(&world, "before", None).await, "order@2");
    assert_eq!(run(&world, "before", Some(2)).await, "order@2");
    assert_eq!(service.calls().len(), 2);

    let world = world.restart().await;
    assert_eq!(world.get("/v1/sagas").await.body[0]["versions"], json!([1]));
    assert_eq!(world.post("/v1/sagas/order:compare", with_key(2, "second")).await.status, 200);
    assert_eq!(run(&world, "restarted", None).await, "order@1");
    assert_eq!(run(&world, "pinned", Some(2)).await, "order@2");
    assert_eq!(apply(&world, &with_key(2, "second")).await.status, 200);
    assert_eq!(run(&world, "back", None).await, "order@2");
    assert_eq!(run(&world, "after", None).await, "order@1");
    assert_eq!(world.restart().await.get("/v1/sagas").await.body[0]["versions"], json!([1, 2]));
}

#[tokio::test]
async fn one_version_stays_and_a_withdrawn_number_is_not_used_again() {
    let (world, _service) = with_two_versions().await;
    for target in ["order@3", "order@", "order@two", "other@1"] {
        assert_eq!(delete(&world, target).await.code(), "no_such_saga", "{target}");
    }
    assert_eq!(delete(&world, "order@2").await.status, 200);
    assert_eq!(delete(&world, "order@1").await.code(), "wrong_state");
    let copy = apply(&world, &with_key(3, "(hidden)")).await;
    assert_eq!(copy.status, 422, "a copy of version 2 must not get the key of version 1");
    let changed = apply(&world, &order(2)).await;
    assert_eq!(delete(&world, "order").await.body["versions"], json!([1, 2]));
    for refused in [changed, apply(&world, &order(2)).await] {
        assert_eq!(refused.code(), "saga_version_taken");
        assert!(refused.body["cure"].as_str().unwrap().contains("`handfast serve --dev`"));
    }
}
