//! An id from a log leads to its transaction, and an operator sees the values there.

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};

use crate::{
    requests::{Answer, World},
    service::Service,
    services::{ends, shows},
    steps::{over, step, tell, well},
};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

async fn send(world: &World, line: &str, header: (&str, &str), body: Json) -> Answer {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(path).header(header.0, header.1);
    let body = if body.is_null() { Body::empty() } else { body.to_string().into() };
    world.send(request.header("content-type", "application/json").body(body).unwrap()).await
}

/// What is found, as `kind name by`. The search must be complete.
async fn finds(world: &World, text: &str) -> Vec<String> {
    let text: String = text.bytes().map(|byte| format!("%{byte:02x}")).collect();
    let answer = world.get(&format!("/v1/search?q={text}")).await.body;
    assert_eq!(answer["incomplete"], Json::Null, "{answer}");
    let line = |it: &Json| ["kind", "name", "by"].map(|key| it[key].as_str().unwrap()).join(" ");
    answer["found"].as_array().unwrap().iter().map(line).collect()
}

#[tokio::test]
async fn the_calls_are_shown_as_the_service_got_them() {
    let (world, service) = over(|heard| match &*heard.call {
        "POST /book" => (200, json!({ "id": 7 })),
        "POST /ship" => (422, Json::Null),
        _ => (200, Json::Null),
    })
    .await;
    let book = json!({ "name": "book", "resource": "svc", "kind": "step", "do": "POST /book",
        "undo": { "call": "DELETE /book/{{book.id}}/{{input.item}}",
            "headers": { "x-secret": "hush" }, "body": { "item": "{{input.item}}" } } });
    let mut late = step("late");
    late["do"] = "POST /late/{{ship.id}}".into();
    let input = json!({ "item": "a \"b\"" });
    let body = json!({ "gid": "v1", "input": input, "branches": [book, step("ship"), late] });
    assert_eq!(world.post("/v1/transactions", body).await.status, 409);
    ends(&world, "v1", "aborted").await;
    let world = world.restart().await;
    let (shown, heard) = (world.get("/v1/transactions/v1").await.body, service.heard());
    let undo = heard.last().unwrap();
    assert_eq!(undo.call, "DELETE /book/7/a%20%22b%22");
    let sent = json!({ "call": undo.call, "body": undo.text, "idempotency_key": undo.key });
    assert_eq!(shown["branches"][0]["calls"][1]["sent"], sent, "{shown:#}");
    assert_eq!((&shown["input"], &shown["trace_id"]), (&input, &json!(undo.trace[3..35])));
    let late = &shown["branches"][2]["calls"][0];
    assert_eq!(late["missing"], "`{{ship.id}}` is missing: branch ship has no output");
    assert!(late["sent"].is_null() && !shown.to_string().contains("hush"), "{shown:#}");
}

#[tokio::test]
async fn a_value_that_is_still_to_come_is_named() {
    let (world, _service) = over(|_| (0, Json::Null)).await;
    let body = json!({ "gid": "v1", "wait": "none", "branches": [step("book"), tell()] });
    world.post("/v1/transactions", body).await;
    let shown = shows(&world, "v1", |it| it["branches"][0]["state"] == "working").await;
    let missing = &shown["branches"][1]["calls"][0]["missing"];
    assert_eq!(missing, "`{{book.id}}` is missing: branch book has no output yet");
    let id = shown["branches"][0]["id"].as_str().unwrap();
    assert_eq!(finds(&world, id).await, ["transaction v1 branch id"]);
}

#[tokio::test]
async fn only_operators_see_values() {
    let service = Service::start(well).await;
    let mut flags = vec![("resources.svc.url".to_owned(), service.url.clone())];
    for role in ["read", "write", "operate"] {
        let digest: String = Sha256::digest(role).iter().map(|b| format!("{b:02x}")).collect();
        flags.push((format!("auth.tokens.{role}.role"), role.into()));
        flags.push((format!("auth.tokens.{role}.sha256"), digest));
    }
    let flags: Vec<_> = flags.iter().map(|(key, value)| (&**key, &**value)).collect();
    let world = World::new(&flags);
    let mut pay = step("pay");
    pay["do"] = "POST /pay/{{input.card}}".into();
    let body = json!({ "gid": "v1", "input": { "card": "visa-x" }, "branches": [pay] });
    let done = send(&world, "POST /v1/transactions", ("authorization", "Bearer write"), body).await;
    assert_eq!(done.status, 200);
    for (role, times) in [("read", 0), ("write", 0), ("operate", 2)] {
        let header = ("authorization", &*format!("Bearer {role}"));
        let shown = send(&world, "GET /v1/transactions/v1", header, Json::Null).await.body;
        assert_eq!(shown.to_string().matches("visa-x").count(), times, "{role}: {shown:#}");
        assert!(shown["trace_id"].is_string(), "{role}");
    }
}

#[tokio::test]
async fn all_ids_that_a_service_gets_find_the_transaction() {
    let (world, service) = over(well).await;
    let body = |gid| json!({ "gid": gid, "ack": "applied", "branches": [step("book"), tell()] });
    world.post("/v1/transactions", body("o-1")).await;
    let parent = format!("00-{TRACE}-b7ad6b7169203331-01");
    for gid in ["o-10", "o-11"] {
        send(&world, "POST /v1/transactions", ("traceparent", &parent), body(gid)).await;
    }
    let (world, heard) = (world.restart().await, &service.heard()[1]);
    let quoted = format!("COMMIT PREPARED '{}'", heard.branch);
    for (text, by) in [
        (&*heard.branch, "branch id"),
        (&heard.key, "branch id"),
        (&quoted, "branch id"),
        (heard.body["id"].as_str().unwrap(), "message id"),
        (&heard.trace, "trace id"),
        (&heard.trace[3..35], "trace id"),
    ] {
        assert_eq!(finds(&world, text).await, [format!("transaction o-1 {by}")], "{text}");
    }
    let traced = ["transaction o-11 trace id", "transaction o-10 trace id"];
    assert_eq!(finds(&world, &TRACE.to_uppercase()).await, traced);
    let named = ["transaction o-1 gid", "transaction o-11 prefix", "transaction o-10 prefix"];
    assert_eq!(finds(&world, " o-1\n").await, named);
    for text in ["o-1/other", "hf1_other_1_10_0", &"1".repeat(32), "<b>'%\0雪", &"x".repeat(1024)]
    {
        assert_eq!(finds(&world, text).await, [""; 0], "{text}");
    }
    let listed = world.get("/v1/transactions?prefix=o-10").await.body;
    assert_eq!(listed["transactions"][0]["resources"], json!(["svc"]));
}

#[tokio::test]
async fn names_are_found_and_what_is_left_out_is_said() {
    let (world, _service) = over(well).await;
    let lease = world.post("/v1/locks/sv:acquire", json!({})).await.body["lease"].clone();
    let release = format!("DELETE /v1/leases/{}", lease.as_str().unwrap());
    assert!(send(&world, &release, ("accept", "*/*"), Json::Null).await.status.is_success());
    world.post("/v1/locks/sv/held:acquire", json!({})).await;
    world.post("/v1/keys/pay/sv:begin", json!({ "fingerprint": { "a": "x:1" } })).await;
    let streams = (0..11).map(|at| format!("many-{at}")).chain(["sv".into()]);
    let events: Vec<_> =
        streams.map(|it| json!({ "stream": it, "type": "T", "data": 1 })).collect();
    assert_eq!(world.post("/v1/events:append", json!({ "events": events })).await.status, 200);
    send(&world, "PUT /v1/groups/sv-group", ("accept", "*/*"), json!({})).await;
    let saga = json!({ "name": "sv-saga", "version": 1, "branches": [step("book")] });
    send(&world, "PUT /v1/sagas/sv-saga", ("accept", "*/*"), saga).await;
    let exact = ["lock sv name", "key sv name", "stream sv name", "lock sv/held prefix"];
    let others = ["group sv-group prefix", "saga sv-saga prefix", "resource svc prefix"];
    assert_eq!(finds(&world, "sv").await, [&exact[..], &others].concat());
    assert_eq!(world.get("/v1/search?q=sv").await.body["found"][1]["scope"], "pay");
    assert_eq!(finds(&world, "sv-saga@1").await, ["saga sv-saga name"]);

    let many = world.get("/v1/search?q=many").await.body;
    assert_eq!(many["found"].as_array().unwrap().len(), 10);
    assert_eq!(many["incomplete"], json!(["More than 10 streams begin with this text."]));
    for query in ["", "?q=%20", &format!("?q={}", "x".repeat(1025))] {
        assert_eq!(world.get(&format!("/v1/search{query}")).await.code(), "bad_query");
    }
}
