//! Requests to the event store that cannot be used are refused, with the field and the cause.

use handfast_events::{
    Engine, Store,
    store::{Append, Check, Command, Event, Expect},
};
use serde_json::{Value as Json, json};

use super::{event, one};
use crate::requests::World;

#[tokio::test]
async fn wrong_events_are_refused_with_their_cause() {
    let world = World::new(&[]);
    let with = |field: &str, value: Json| {
        let mut event = event("s", "T");
        event[field] = value;
        json!({ "events": [event] })
    };
    let deep = |levels: usize| format!("{}{}", "[".repeat(levels), "]".repeat(levels));
    let raw = |data: &str| {
        format!("{{\"events\": [{{\"stream\": \"s\", \"type\": \"T\", \"data\": {data}}}]}}")
    };
    let many: Vec<Json> = vec![event("s", "T"); 1_001];
    let query = json!([{ "types": vec!["T"; 33] }]);
    for (body, why) in [
        (json!({}).to_string(), "`events` has no events"),
        (with("stream", json!("")).to_string(), "`events[0].stream` is empty"),
        (with("stream", json!("..")).to_string(), "`events[0].stream` cannot be `..`"),
        (with("type", json!("a\nb")).to_string(), "`events[0].type` has a control character"),
        (with("id", json!("i".repeat(257))).to_string(), "`events[0].id` is longer than 256 bytes"),
        (with("tags", json!(vec!["t"; 33])).to_string(), "`events[0].tags` has 33 entries"),
        (
            with("data", json!("x".repeat(1 << 20))).to_string(),
            "`events[0].data` has 1048578 bytes",
        ),
        (json!({ "events": many }).to_string(), "`events` has 1001 entries"),
        (
            json!({ "events": [with("id", json!("a"))["events"][0], event("s", "T")] }).to_string(),
            "`events` have ids only in part",
        ),
        (
            json!({ "events": [event("a", "T"), event("b", "T")], "expect": 0 }).to_string(),
            "`expect` is for events of one stream, and these are for `a` and `b`",
        ),
        (
            json!({ "events": [event("a", "T")], "checks": [{ "query": query }] }).to_string(),
            "`checks[0].query[0].types` has 33 entries",
        ),
        (
            // It would never find anything, so it would protect nothing.
            json!({ "events": [event("a", "T")], "checks": [{ "query": [{}], "after": 9 }] })
                .to_string(),
            "`checks[0].after` is 9, and the last position is 0",
        ),
        // All of this is JSON, but readers could not read it back.
        (raw(&deep(101)), "`events[0].data` cannot be read back: it has more than 100 levels"),
        (raw(&deep(100_000)), "more than 100 levels"),
        (raw("[\"\\ud800\"]"), "`events[0].data` cannot be read back: "),
        (raw("1e999"), "`events[0].data` cannot be read back: number out of range"),
    ] {
        let refused = world.post("/v1/events:append", body).await;
        assert_eq!((refused.status.as_u16(), refused.code()), (422, "bad_events"), "{why}");
        assert!(refused.body["detail"].as_str().unwrap().contains(why), "{}", refused.body);
    }
    assert_eq!(world.post("/v1/events:append", raw(&deep(100))).await.status, 200);
}

#[tokio::test]
async fn bodies_of_another_shape_are_refused_with_the_field() {
    let world = World::new(&[]);
    for (body, why) in [
        ("[]", "must be an object"),
        (r#"{"events": [{"stream": "s"}]}"#, "type"),
        (
            r#"{"events": [{"stream": "s", "type": "T", "data": {"a": 1, "a": 2}}]}"#,
            "`a` is there twice",
        ),
        (r#"{"events": [{"stream": "s", "type": "T", "id": null}]}"#, "null"),
        (r#"{"events": [{"stream": "s", "type": "T"}], "expect": null}"#, "null"),
        (r#"{"events": [{"stream": "s", "type": "T"}], "expect": -1}"#, "-1 is no state"),
        (r#"{"events": [{"stream": "s", "type": "T"}], "expects": 1}"#, "expects"),
        (r#"{"events": [], "checks": [{"stream": "s"}]}"#, "either `stream` and `expect`"),
    ] {
        let refused = world.post("/v1/events:append", body).await;
        assert_eq!((refused.status.as_u16(), refused.code()), (422, "wrong_shape"), "{body}");
        assert!(refused.body["detail"].as_str().unwrap().contains(why), "{}", refused.body);
    }
}

#[tokio::test]
async fn wrong_queries_are_refused_with_their_cause() {
    let world = World::new(&[]);
    world.append(one("s", "T")).await;
    let many = ["t"; 33].join(",");
    for (path, why) in [
        ("/v1/events?after=1&since_ms=1", "either `after` or `since_ms`"),
        ("/v1/events?types=a&query=%5B%7B%7D%5D", "`query` cannot be given with"),
        ("/v1/events?query=a", "query"),
        ("/v1/events?types=", "`types` is empty"),
        ("/v1/events?types=a,,b", "`types` is empty"),
        (&format!("/v1/events?tags={many}"), "`tags` has 33 entries"),
        ("/v1/events?limit=0", "the range is 1 to 1000"),
        ("/v1/events?follow=true&limit=1", "`limit` is for a page"),
        ("/v1/events?after=x", "after"),
        ("/v1/events?colour=red", "colour"),
        ("/v1/streams?limit=1001", "the range is 1 to 1000"),
        ("/v1/streams/s?backwards=1", "backwards"),
    ] {
        let refused = world.get(path).await;
        assert_eq!((refused.status.as_u16(), refused.code()), (400, "bad_query"), "{path}");
        assert!(refused.body["detail"].as_str().unwrap().contains(why), "{}", refused.body);
    }
    let nowhere = world.post("/v1/streams/s:open", "{}").await;
    assert_eq!((nowhere.status.as_u16(), nowhere.code()), (404, "no_such_route"));
}

#[tokio::test]
async fn an_append_may_be_as_large_as_the_store_takes() {
    let world = World::new(&[]);
    let large = |bytes: usize| {
        let data = "x".repeat(bytes);
        json!({ "events": vec![json!({ "stream": "s", "type": "T", "data": data }); 8] })
    };
    // With quotes and names it is just below 8 MiB.
    assert_eq!(world.append(large((1 << 20) - 16)).await.status, 200);
    let refused = world.append(large((1 << 20) - 2)).await;
    assert_eq!((refused.status.as_u16(), refused.code()), (422, "bad_events"));
    assert!(refused.body["detail"].as_str().unwrap().contains("append them in several calls"));
    let refused = world.append(large(2 << 20)).await;
    assert_eq!((refused.status.as_u16(), refused.code()), (413, "body_too_large"));
    // A page ends when it is large enough.
    let (first, next) = world.positions("").await;
    assert!(first.len() < 8 && next == first.len() as u64, "{first:?}, {next}");
}

#[tokio::test]
async fn what_a_prepared_branch_relies_on_stays_until_it_ends() {
    let world = World::new(&[]);
    let prepared = Event { stream: "s".into(), event_type: "T".into(), ..Event::default() };
    let world = world
        .restart_after(|data| {
            let store = Engine::open(&data.join("events")).unwrap();
            let checks = vec![Check::Stream { stream: "s".into(), expect: Expect::None }];
            let append = Append { checks, events: vec![prepared], changes: Vec::new() };
            store.carry_out(Command::Prepare { branch: "b".into(), append }, 1).unwrap();
            store.close().unwrap();
        })
        .await;
    let refused = world.append(one("s", "T")).await;
    assert_eq!((refused.status.as_u16(), refused.code()), (409, "events_prepared"));
    assert_eq!(refused.body["retryable"], true);
    assert_eq!(refused.body["failed_checks"][0]["field"], "events[0]");
    assert!(refused.body["detail"].as_str().unwrap().contains("branch `b` is prepared"));
}

#[tokio::test]
async fn a_conflict_that_stays_does_not_ask_for_a_new_decision() {
    let world = World::new(&[]);
    let with_id = |kind: &str| json!({ "events": [{ "stream": "s", "type": kind, "id": "e" }] });
    world.appended(with_id("T")).await;
    let taken = world.append(with_id("U")).await;
    world.post("/v1/streams/s:close", "{}").await;
    let closed = world.append(one("s", "T")).await;
    for (refused, cure) in [(taken, "do not append it again"), (closed, "another stream")] {
        assert_eq!(refused.code(), "events_conflict");
        assert!(refused.body["cure"].as_str().unwrap().contains(cure), "{}", refused.body);
    }
}

#[tokio::test]
async fn an_append_to_a_deleted_stream_is_told_what_to_expect() {
    let world = World::new(&[]);
    let events = json!([{ "stream": "s", "type": "T" }]);
    world.appended(json!({ "events": events })).await;
    assert_eq!(world.post("/v1/streams/s:delete", "{}").await.status, 200);
    let refused = world.append(json!({ "expect": 1, "events": events })).await;
    assert!(refused.body["cure"].as_str().unwrap().contains("`none`"), "{}", refused.body);
    world.appended(json!({ "expect": "none", "events": events })).await;
}
