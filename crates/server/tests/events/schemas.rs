//! Schemas: registered, checked at appends, and applied for every kind of reader.

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};

use super::followers::Follower;
use crate::requests::{Answer, World, without_roll};

fn version(field: &str) -> Json {
    json!({ "schema": {
        "type": "object", "properties": { field: { "type": "number" } }, "required": [field],
        "additionalProperties": false,
    } })
}

fn renamed() -> Json {
    let mut second = version("amount");
    second["upcast"] = json!([{ "rename": { "field": "/sum", "to": "amount" } }]);
    second
}

fn paid(data: Json) -> Json {
    json!({ "stream": "s", "type": "Paid", "data": data })
}

async fn add(world: &World, versions: &[Json]) -> Answer {
    world.post("/v1/schemas", json!({ "type": "Paid", "versions": versions })).await
}

#[track_caller]
fn refused(answer: &Answer, code: &str, words: &[&str]) {
    assert_eq!(answer.code(), code, "{}", answer.body);
    let detail = answer.body["detail"].as_str().unwrap();
    assert!(words.iter().all(|word| detail.contains(word)), "{detail}");
}

#[tokio::test]
async fn every_reader_gets_old_events_upcast_and_none_is_rewritten() {
    let world = World::new(&[]);
    // It keeps the text of the event in memory, as it was before the schema.
    let mut early = Follower::begin(&world, "follow=true", None).await;
    let old = r#"{"events": [{"stream": "s", "type": "Paid", "data": {"sum": 1.10}}]}"#;
    world.post("/v1/events:append", old).await;
    assert_eq!(early.event().await["schema_version"], Json::Null);
    let added = add(&world, &[version("sum"), renamed()]).await.body;
    assert_eq!(added, json!({ "type": "Paid", "version": 2, "new": 2, "events_tried": 1 }));
    for (query, field) in [("follow=true", "amount"), ("follow=true&upcast=none", "sum")] {
        let event = Follower::begin(&world, query, None).await.event().await;
        assert_eq!(event["data"], json!({ field: 1.1 }));
    }
    drop(early);

    let world = world.restart().await;
    for path in ["/v1/events", "/v1/streams/s"] {
        assert!(world.text(path).await.contains(r#"{"amount":1.10},"schema_version":2"#));
        for upcast in ["none", "Paid:1"] {
            let text = world.text(&format!("{path}?upcast={upcast}")).await;
            assert!(text.contains(r#"{"sum": 1.10},"schema_version":1"#), "{text}");
        }
        assert_eq!(world.get(&format!("{path}?upcast=Paid:3")).await.code(), "no_such_schema");
        assert_eq!(world.get(&format!("{path}?upcast=Paid")).await.code(), "bad_query");
    }
    for (upcast, field) in [("latest", "amount"), ("none", "sum")] {
        let create = Request::put(format!("/v1/groups/{upcast}"));
        let create = create.header("content-type", "application/json").body(Body::from("{}"));
        world.send(create.unwrap()).await;
        let take = json!({ "wait_ms": 10_000, "upcast": upcast });
        let taken = world.post(&format!("/v1/groups/{upcast}:take"), take).await.body;
        assert_eq!(taken["events"][0]["event"]["data"], json!({ field: 1.1 }), "{taken}");
    }
    let shown = world.get("/v1/schemas/Paid").await.body;
    assert_eq!(world.post("/v1/schemas", shown).await.body["new"], 0);
    assert_eq!(add(&world, &[version("sum")]).await.body["version"], 2, "an older program starts");
}

#[tokio::test]
async fn data_that_does_not_fit_is_refused_also_in_a_transaction() {
    let world = World::new(&[]);
    add(&world, &[version("sum"), renamed()]).await;
    let mut events = json!([paid(json!({ "amount": 1 })), paid(json!({ "sum": 1 }))]);
    let answer = world.append(json!({ "events": events })).await;
    refused(&answer, "schema_mismatch", &["events[1]", "version 2", "amount"]);
    let branch = json!({ "name": "note", "resource": "events", "events": events });
    let answer = world.post("/v1/transactions", json!({ "branches": [branch] })).await;
    assert_eq!(answer.body["transaction"]["reason"]["code"], "schema_mismatch", "{}", answer.body);
    events[1]["schema_version"] = json!(3);
    refused(&world.append(json!({ "events": events })).await, "schema_mismatch", &["no version 3"]);
    assert_eq!(world.positions("").await, (vec![], 0));

    events[1]["schema_version"] = json!(1);
    let branch = json!({ "name": "note", "resource": "events", "events": events });
    world.post("/v1/transactions", json!({ "ack": "applied", "branches": [branch] })).await;
    let read = world.get("/v1/events?upcast=Paid:1").await.body;
    assert_eq!([0, 1].map(|n| read["events"][n]["schema_version"].clone()), [2, 1]);
}

#[tokio::test]
async fn an_append_that_was_done_is_not_refused_by_a_newer_schema() {
    let world = World::new(&[]);
    let mut event = paid(json!({ "sum": 1 }));
    event["id"] = json!("once");
    world.appended(json!({ "events": [event] })).await;
    add(&world, &[version("sum"), renamed()]).await;
    assert_eq!(world.appended(json!({ "events": [event] })).await["repeated"], true);
    event["id"] = json!("another");
    assert_eq!(world.append(json!({ "events": [event] })).await.code(), "schema_mismatch");
}

#[tokio::test]
async fn an_incompatible_version_is_refused_with_the_field_and_an_old_event() {
    let world = World::new(&[]);
    let both = [version("sum"), version("amount")];
    refused(&add(&world, &both).await, "schema_incompatible", &["Example"]);
    world.appended(json!({ "events": [paid(json!({ "sum": 77 }))] })).await;
    let words = ["\"amount\" is a required", "position 1", r#"{"sum":77}"#];
    refused(&add(&world, &both[1..]).await, "schema_incompatible", &words);
    refused(&add(&world, &both).await, "schema_incompatible", &words);
    let forward = json!({ "type": "Paid", "compatibility": "forward", "versions": both[1..] });
    refused(&world.post("/v1/schemas", forward).await, "schema_incompatible", &words);
    let check = json!({ "type": "Paid", "versions": both[..1] });
    assert_eq!(world.post("/v1/schemas:check", check).await.body["new"], 1);
    assert_eq!(world.get("/v1/schemas").await.body, json!({ "schemas": {} }));

    add(&world, &both[..1]).await;
    refused(&add(&world, &both).await, "schema_incompatible", &words);
    refused(&add(&world, &both[1..]).await, "schema_changed", &["version 1"]);
    refused(&add(&world, &[]).await, "bad_schema", &["empty"]);
    let [first, mut second] = both;
    let odd = json!({ "schema": { "type": "money" } });
    refused(&add(&world, &[first.clone(), odd]).await, "bad_schema", &["version 2"]);
    second["compatibility"] = json!("none");
    assert_eq!(add(&world, &[first, second]).await.body["version"], 2);
}

#[tokio::test]
async fn an_old_reader_takes_data_of_a_forward_compatible_version() {
    let world = World::new(&[]);
    let first = json!({ "schema": { "required": ["sum"] } });
    let second = json!({ "schema": { "required": ["sum", "by"] }, "compatibility": "forward" });
    assert_eq!(add(&world, &[first, second]).await.status, 200);
    world.appended(json!({ "events": [paid(json!({ "sum": 1, "by": "card" }))] })).await;
    assert_eq!(world.get("/v1/events?upcast=Paid:1").await.body["events"][0]["schema_version"], 1);
}

#[tokio::test]
async fn a_reader_can_wait_for_the_next_page() {
    let world = World::new(&[]);
    assert_eq!(world.positions("wait_ms=1").await, (vec![], 0));
    let append = world.appended(json!({ "events": [paid(Json::Null)] }));
    assert_eq!(tokio::join!(biased; world.positions("wait_ms=60000"), append).0, (vec![1], 1));
    assert_eq!(world.get("/v1/events?wait_ms=60001").await.code(), "bad_query");
}

#[tokio::test]
async fn events_whose_schema_is_lost_are_not_misread() {
    let world = World::new(&[]);
    add(&world, &[version("sum")]).await;
    world.appended(json!({ "events": [paid(json!({ "sum": 1 }))] })).await;
    let lose = |data: &std::path::Path| {
        std::fs::remove_dir_all(without_roll(data).join("events/schemas")).unwrap()
    };
    let world = world.restart_after(lose).await;
    refused(&world.get("/v1/events").await, "no_such_schema", &["position 1 is lost"]);
    assert_eq!(world.positions("upcast=none").await.0, [1]);
    add(&world, &[version("sum")]).await;
    assert_eq!(world.positions("").await.0, [1]);
}

#[tokio::test]
async fn no_schema_lets_in_what_readers_cannot_read() {
    let world = World::new(&[]);
    add(&world, &[json!({ "schema": true })]).await;
    for data in [r#""\ud83d""#, "1e999", &("[".repeat(101) + &"]".repeat(101))] {
        let body = format!(r#"{{"events": [{{"stream": "s", "type": "Paid", "data": {data}}}]}}"#);
        assert_eq!(world.post("/v1/events:append", body).await.status, 422, "{data}");
    }
}

#[tokio::test]
async fn a_list_in_a_query_may_be_repeated() {
    let world = World::new(&[]);
    let event = |kind: &str| json!({ "stream": "s", "type": kind, "tags": ["x", kind] });
    world.post("/v1/events:append", json!({ "events": (["A", "B", "C"].map(event)) })).await;
    for (query, count) in
        [("types=A&limit=9&types=B", 2), ("types=A,B&types=C", 3), ("tags=x&tags=B", 1)]
    {
        let page = world.get(&format!("/v1/events?{query}")).await.body;
        assert_eq!(page["events"].as_array().map(Vec::len), Some(count), "{query}: {page}");
    }
    assert_eq!(world.get("/v1/events?limit=1&limit=2").await.code(), "bad_query");
}

#[tokio::test]
async fn an_upcast_that_would_multiply_an_event_is_refused() {
    let world = World::new(&[]);
    let event = paid(json!({ "l": vec![json!({}); 6_000] }));
    world.post("/v1/events:append", json!({ "events": [event] })).await;
    let steps = json!([{ "default": { "field": "/a", "value": "x".repeat(500_000) } }]);
    let second =
        json!({ "schema": true, "upcast": [{ "each": { "field": "/l", "steps": steps } }] });
    let mut declared = json!({ "type": "Paid", "versions": [{ "schema": true }, second] });
    refused(
        &world.post("/v1/schemas:check", declared.clone()).await,
        "schema_incompatible",
        &["16 MiB"],
    );
    declared["compatibility"] = "none".into();
    assert_eq!(world.post("/v1/schemas", declared).await.body["version"], 2);
    refused(&world.get("/v1/events").await, "schema_incompatible", &["position 1", "16 MiB"]);
    assert_eq!(world.get("/v1/events?upcast=none").await.body["events"][0]["schema_version"], 1);
}
