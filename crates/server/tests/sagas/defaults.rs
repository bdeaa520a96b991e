//! What a saga gets without any option, and how a stored version without an edition matches.

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};

use super::apply;
use crate::{requests::World, service::Service, services::shows};

fn order(version: u32, edition: Option<u16>) -> Json {
    let mut saga = json!({ "name": "order", "version": version, "branches": [
        { "name": "charge", "resource": "svc", "kind": "step",
            "do": "POST /charge", "undo": "POST /refund" },
        { "name": "ship", "resource": "svc", "kind": "step", "do": "POST /ship",
            "retry": { "attempts": 2, "first": "1ms" } }] });
    saga.as_object_mut().unwrap().extend(edition.map(|year| ("edition".into(), year.into())));
    saga
}

fn is_uuid(key: &str) -> bool {
    let groups: Vec<_> = key.split('-').collect();
    groups.iter().map(|it| it.len()).eq([8, 4, 4, 4, 12])
        && groups[2].starts_with('4')
        && groups[3].starts_with(['8', '9', 'a', 'b'])
}

#[tokio::test]
async fn a_run_pauses_and_has_uuid_keys_without_an_edition() {
    let service = Service::start(|heard| match heard.call == "POST /ship" {
        true => (500, json!("a bug")),
        false => (200, Json::Null),
    })
    .await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    assert_eq!(apply(&world, &order(1, None)).await.status, 200);
    assert_eq!(apply(&world, &order(1, Some(2027))).await.status, 200);
    assert_eq!(apply(&world, &order(1, Some(2026))).await.status, 422);
    let world = world.restart().await;
    let keys = |gid: &str| {
        Vec::from_iter(service.heard().into_iter().filter(|it| it.gid == gid).map(|it| it.key))
    };

    world.post("/v1/sagas/order:run", json!({ "gid": "new" })).await;
    let paused = shows(&world, "new", |run| run["stuck"] == true).await;
    assert_eq!(paused["state"], "running");
    let world = world.restart().await;
    service.answer(|_| (200, Json::Null));
    world.post("/v1/transactions/new:retry", json!({})).await;
    shows(&world, "new", |run| run["state"] == "committed").await;
    let keys = keys("new");
    assert!(keys.iter().all(|key| is_uuid(key)), "{keys:?}");
    assert!(keys[0] != keys[1] && keys[1..].iter().all(|key| *key == keys[1]), "{keys:?}");
    let shown = world.get("/v1/transactions/new").await.body.to_string();
    assert!(shown.contains(&keys[1]), "{shown}");
}

#[tokio::test]
async fn explicit_forms_escape_a_quote_and_order_texts_that_look_like_amounts() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let saga = |filter: &str| {
        json!({ "name": "order", "version": 1, "branches": [
            { "name": "find", "resource": "svc", "kind": "step",
                "if": "string(input.a) < string(input.b)",
                "do": format!("GET /people?$filter=name%20eq%20{filter}") }] })
    };
    let refused = apply(&world, &saga("'{{input.x}}'")).await;
    assert_eq!(refused.status, 422);
    assert!(refused.body.to_string().contains("singleQuoted(input.x)"), "{}", refused.body);
    assert_eq!(apply(&world, &saga("{{singleQuoted(input.x)}}")).await.status, 200);
    for (a, b) in [("SKU 100", "SKU 200"), ("9.50", "10")] {
        let input = json!({ "a": a, "b": b, "x": "O'Neil" });
        let run = world.post("/v1/sagas/order:run", json!({ "input": input })).await.body;
        assert_eq!(run["outcome"], "committed", "{run}");
    }
    assert_eq!(service.calls(), ["do GET /people?$filter=name%20eq%20%27O%27%27Neil%27"]);
}

#[tokio::test]
async fn a_condition_in_a_resources_settings_needs_the_undos_own_done() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let done = ("resources.svc.responses.done", "body.status == 'paid'");
    let world = World::new(&[("resources.svc.url", &service.url), done]);
    let mut saga = order(1, None);
    let refused = apply(&world, &saga).await;
    assert!(
        refused.status == 422 && refused.body.to_string().contains("no `done`"),
        "{}",
        refused.body
    );
    saga["branches"][0]["undo"] = json!({ "call": "POST /refund", "responses": { "done": [200] } });
    assert_eq!(apply(&world, &saga).await.status, 200);
}

#[tokio::test]
async fn a_step_that_nothing_undoes_is_refused_until_it_says_so() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let mut saga = order(1, None);
    saga["branches"][0].as_object_mut().unwrap().remove("undo");
    let refused = apply(&world, &saga).await;
    assert_eq!((refused.code(), &refused.body["branch"]), ("bad_saga", &json!("charge")));
    assert!(refused.body["detail"].as_str().unwrap().contains("`compensation: none`"));
    saga["branches"][0]["compensation"] = json!("none");
    assert_eq!(apply(&world, &saga).await.body["findings"][0]["code"], "no_undo");
}

/// An SDK of 0.6.0 computes its keys from its own source, so it must not match the other kind.
#[tokio::test]
async fn functions_match_a_version_without_an_edition_only_if_they_take_their_keys_from_calls() {
    let world = World::new(&[]);
    let booking = |version: u32, edition: Option<u16>| {
        let pay = json!({ "name": "pay", "resource": "workers", "kind": "step",
            "do": format!("RUN /booking/{version}/pay") });
        let mut saga = json!({ "name": "booking", "version": version, "branches": [pay] });
        saga.as_object_mut().unwrap().extend(edition.map(|year| ("edition".into(), year.into())));
        saga
    };
    assert_eq!(apply(&world, &booking(1, None)).await.status, 200);
    assert_eq!(apply(&world, &booking(2, Some(2027))).await.status, 200);
    for (saga, keys, status) in [
        (booking(1, Some(2027)), "node", 200),
        (booking(1, Some(2027)), "", 409),
        (booking(1, None), "", 200),
        (booking(2, None), "", 409),
        (booking(2, None), "node", 409),
    ] {
        for request in
            [Request::put("/v1/sagas/booking"), Request::post("/v1/sagas/booking:compare")]
        {
            let request = request.header("content-type", "application/json");
            let request = request.header("handfast-keys", keys).body(Body::from(saga.to_string()));
            assert_eq!(world.send(request.unwrap()).await.status, status, "{keys} {saga}");
        }
    }
    for (version, has_uuid) in [(1, false), (2, true)] {
        let run = json!({ "gid": format!("b{version}"), "version": version, "wait": "none" });
        world.post("/v1/sagas/booking:run", run).await;
        let call = crate::workers::next_call(&world, &format!("booking@{version}")).await;
        let (key, branch) = (call["key"].as_str().unwrap(), call["branch"].as_str().unwrap());
        assert_eq!((is_uuid(key), key == format!("b{version}/{branch}")), (has_uuid, !has_uuid));
    }
}
