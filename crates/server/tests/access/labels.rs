//! Labels in requests, and who sees them.

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};

use super::{CARD, borrowed, flags, ok, send, text};
use crate::{requests::World, service::Service, steps::step};

const RUN: &str = "POST /v1/sagas/order:run";

async fn shop(more: &[(&str, &str)]) -> (World, Service) {
    let service = Service::start(|_| (200, Json::Null)).await;
    let flags = flags(&[more, &[("resources.svc.url", &*service.url)]].concat());
    let world = World::new(&borrowed(&flags));
    let saga = json!({ "name": "order", "version": 1, "branches": [step("book")],
        "labels": { "customer": "{{input.customer}}" } });
    ok(&world, "PUT /v1/sagas/order", saga).await;
    (world, service)
}

async fn order(world: &World, gid: &str) {
    ok(world, RUN, json!({ "gid": gid, "ack": "applied", "input": { "customer": CARD } })).await;
}

#[tokio::test]
async fn the_role_read_sees_labels_within_its_scope() {
    let (world, _service) = shop(&[
        ("auth.tokens.reader.prefixes", "own-"),
        ("auth.tokens.reader.sagas", "order"),
        ("auth.tokens.reader.resources", "svc"),
    ])
    .await;
    order(&world, "own-1").await;
    order(&world, "other-1").await;
    for query in ["transactions?label=customer=", "search?q=customer=", "search?q="] {
        let shown = text(&world, "reader", &format!("/v1/{query}{CARD}")).await;
        assert!(shown.contains("own-1") && !shown.contains("other-1"), "{query}: {shown}");
    }
    // They look like a database's error, which this role does not see.
    let labels = json!({ "code": "constraint", "resource": "bank", "failed_attempts": "1",
        "message": "a,b=c&d+ {{gid}} '%" });
    ok(&world, RUN, json!({ "gid": "own-2", "ack": "applied", "labels": labels })).await;
    let line = "GET /v1/transactions?label=code=constraint&since_ms=1&saga=order\
                &label=message%3Da,b=c%26d%2B+%7B%7Bgid%7D%7D%20%27%25";
    let page = send(&world, "reader", line, Json::Null).await.body;
    assert_eq!(page["transactions"][0]["labels"], labels, "{page}");
}

#[tokio::test]
async fn a_token_without_payloads_neither_reads_nor_probes_labels() {
    let (world, _service) = shop(&[]).await;
    order(&world, "o1").await;
    for path in ["/v1/transactions?since_ms=1", "/v1/transactions/o1"] {
        assert!(text(&world, "reader", path).await.contains(CARD), "{path}");
        let shown = text(&world, "states", path).await;
        assert!(shown.contains("o1") && !shown.contains(CARD), "{path}: {shown}");
    }
    for query in [
        "transactions?label=customer=GUESS",
        "transactions?%6cabel=customer=GUESS",
        "transactions?resource=!%23GUESS=customer",
        "transactions?saga=!%23GUESS=customer",
        "transactions?saga=order@1+!%23GUESS=customer",
        "search?q=GUESS",
        "search?q=customer=GUESS",
    ] {
        let mut responses = Vec::new();
        for guess in [CARD, "card-of-bob"] {
            let path = format!("/v1/{}", query.replace("GUESS", guess));
            responses.push(text(&world, "states", &path).await.replace(guess, "GUESS"));
        }
        assert_eq!(responses[0], responses[1], "{query}");
    }
}

#[tokio::test]
async fn a_restart_needs_an_operator_and_the_trail_has_only_names_of_labels() {
    let (world, _service) = shop(&[]).await;
    let filter =
        json!({ "label": [format!("customer={CARD}"), "shop=eu"], "since_ms": 1, "until_ms": 2 });
    let bulk = "POST /v1/transactions:restart";
    ok(&world, bulk, json!({ "filter": filter, "again": true })).await;
    let trail = ok(&world, "GET /v1/audit", Json::Null).await;
    let arguments = json!({ "again": "true", "filter.label": "customer,shop",
        "filter.since_ms": "1", "filter.until_ms": "2" });
    assert_eq!(trail["entries"][0]["arguments"], arguments, "{trail}");
    for line in [bulk, "POST /v1/transactions/o1:restart"] {
        assert_eq!(send(&world, "writer", line, json!({})).await.code(), "forbidden");
    }
}

#[tokio::test]
async fn too_many_or_too_long_labels_are_refused_by_name() {
    let (world, service) = shop(&[]).await;
    let eight: Json = (1..=8).map(|number| (format!("a{number}"), CARD)).collect();
    let long = json!({ "customer": CARD.repeat(24) });
    for (line, body) in [
        (RUN, json!({ "labels": eight, "input": { "customer": CARD } })),
        (RUN, json!({ "input": long })),
        ("POST /v1/transactions", json!({ "labels": long, "branches": [step("book")] })),
    ] {
        let refused = send(&world, "writer", line, body).await;
        assert_eq!((refused.status.as_u16(), refused.code()), (422, "bad_label"));
        let detail = refused.body["detail"].as_str().unwrap();
        assert!(detail.contains("customer") && !detail.contains(CARD), "{detail}");
    }
    assert!(service.calls().is_empty());
}

#[tokio::test]
async fn requests_with_labels_or_times_are_checked_as_strictly_as_others() {
    let (world, _service) = shop(&[]).await;
    let run = "/v1/sagas/order:run";
    let abort = "/v1/transactions:abort";
    for (path, body, code) in [
        (run, r#"{"labels": {"a": null}}"#, ""),
        (run, r#"{"input": {"labels": [1]}}"#, ""),
        (run, r#"{"labels": {"a": "b"}"#, "malformed_json"),
        (run, r#"{"labels": {}, "gid": "a", "gid": "b"}"#, "wrong_shape"),
        (run, r#"{"labels": {"a": "b", "a": "c"}}"#, "wrong_shape"),
        (run, r#"{"labels": {}, "gid": null}"#, "wrong_shape"),
        (run, r#"{"labels": ["a=b"]}"#, "wrong_shape"),
        (abort, r#"{"filter": {"label": ["a=b"]}}"#, ""),
        (abort, r#"{"filter": {"label": []}}"#, "no_filter"),
        (abort, r#"{"filter": {"label": ["a=b"], "since": 1}}"#, "wrong_shape"),
        (abort, r#"{"filter": {"saga": "order", "label": null}}"#, "wrong_shape"),
        (abort, r#"{"filter": {"saga": "order", "until_ms": null}}"#, "wrong_shape"),
    ] {
        let utf_16 = [0xfeff].into_iter().chain(body.encode_utf16()).flat_map(u16::to_le_bytes);
        for bytes in [body.as_bytes().to_vec(), utf_16.collect()] {
            let request = Request::post(path).header("authorization", "Bearer root");
            let request = request.header("content-type", "application/json");
            let response = world.send(request.body(Body::from(bytes)).unwrap()).await;
            assert_eq!(response.code(), code, "{body}: {}", response.body);
        }
    }
    for query in ["label=a", "since_ms=2d", "since_ms=1&since_ms=2", "since_ms=2&until_ms=1"] {
        let line = format!("GET /v1/transactions?{query}");
        assert_eq!(send(&world, "root", &line, Json::Null).await.code(), "bad_query", "{query}");
    }
}
