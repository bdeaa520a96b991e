//! Reads, followers, conditions, schemas and retention.

use futures_util::StreamExt as _;
use serde_json::{Value as Json, json};
use tower::ServiceExt as _;

use super::{append, ask, done, each, event, get, request, world};

#[tokio::test]
async fn pages_of_events_are_filled_with_the_own_ones() {
    let world = world();
    for stream in ["shop-1", "cart-1", "shop-2"] {
        append(&world, "bank", json!(vec![event("bank-1"); 400])).await;
        append(&world, "shop", json!([event(stream)])).await;
    }
    for (query, streams, next) in [
        ("limit=2", &["shop-1", "cart-1"][..], 802),
        ("limit=2&after=802", &["shop-2"], 1203),
        ("after=1203", &[], 1203),
        ("types=Opened&prefix=c", &["cart-1"], 1203),
        ("backwards=true&limit=2", &["shop-2", "cart-1"], 802),
        ("backwards=true&limit=1&before=802", &["shop-1"], 401),
    ] {
        let page = get(&world, "shop", &format!("/v1/events?{query}")).await;
        assert_eq!(each(&page["events"], "/stream"), streams, "{query}");
        assert_eq!(page["next"], next, "{query}");
    }
}

#[tokio::test]
async fn a_follower_gets_own_events_and_learns_of_own_forgotten_subjects() {
    let world = world();
    let write = async |number: u32| {
        for team in ["bank", "shop"] {
            let name = format!("{team}-{number}");
            let mut event = event(&name);
            event["personal"] = json!({ &name: { "name": "Ada" } });
            append(&world, team, json!([event])).await;
            let line = format!("{team} POST /v1/subjects/{name}:forget");
            done(&world, &line, json!({ "reason": "asked" })).await;
        }
    };
    write(1).await;
    let follow = request("shop GET /v1/events?follow=true", &Json::Null);
    let mut body =
        world.router.clone().oneshot(follow).await.unwrap().into_body().into_data_stream();
    let mut text = String::new();
    let mut read_until = async |part: &str| {
        while !text.contains(part) {
            text += str::from_utf8(&body.next().await.unwrap().unwrap()).unwrap();
        }
    };
    // First from the store, then from the text that followers share.
    read_until(r#""subject":"shop-1""#).await;
    write(2).await;
    read_until(r#""subject":"shop-2""#).await;
    append(&world, "admin", json!([event("bank-3"), event("cart-3")])).await;
    read_until("cart-3").await;
    assert!(text.matches("data: ").count() == 5 && !text.contains("bank"), "{text}");
}

#[tokio::test]
async fn a_foreign_name_is_refused_in_every_field() {
    let world = world();
    append(&world, "shop", json!([event("shop-1")])).await;
    let (own, fence) = (json!([event("shop-1")]), json!({ "lock": "bank-1", "token": 1 }));
    let personal = json!({ "stream": "shop-1", "type": "A", "personal": { "bank-7": {} } });
    let check = json!({ "stream": "bank-1", "expect": "none" });
    let snapshot = json!({ "format": "f", "first": 1, "version": 1, "position": 1, "at_ms": 1,
        "state": 1, "subjects": ["bank-7"] });
    const APPEND: &str = "POST /v1/events:append";
    for (line, body, field) in [
        (APPEND, json!({ "events": [event("shop-1"), event("bank-1")] }), "events[1].stream"),
        (APPEND, json!({ "events": [personal] }), "events[0].personal"),
        (APPEND, json!({ "events": own, "checks": [check] }), "checks[0].stream"),
        (APPEND, json!({ "events": own, "fence": fence }), "fence.lock"),
        ("POST /v1/streams/shop-1:close", json!({ "fence": fence }), "fence.lock"),
        ("POST /v1/events:reset-fence", json!({ "lock": "bank-1", "reason": "r" }), "lock"),
        ("PUT /v1/snapshots/shop-1", snapshot, "subjects"),
        ("GET /v1/streams/handfast-forgotten", Json::Null, "stream"),
        ("POST /v1/retention:set", json!({ "prefix": "", "max_count": 1 }), "prefix"),
        ("POST /v1/retention:remove", json!({ "prefix": "shop" }), "prefix"),
        ("PUT /v1/groups/shop-1", json!({ "prefix": "bank-" }), "prefix"),
    ] {
        let answer = ask(&world, &format!("shop {line}"), body).await;
        assert_eq!(answer.code(), "out_of_scope", "{line}: {}", answer.body);
        assert!(answer.body["detail"].as_str().unwrap().starts_with(&format!("`{field}`")));
    }
    assert_eq!(get(&world, "admin", "/v1/events").await["next"], 1);
}

#[tokio::test]
async fn a_condition_finds_only_own_events() {
    let world = world();
    let once = async |team: &str| {
        let checks = json!([{ "query": [{ "types": ["Opened"] }] }]);
        let body = json!({ "events": [event(&format!("{team}-1"))], "checks": checks });
        ask(&world, &format!("{team} POST /v1/events:append"), body).await
    };
    assert_eq!(once("bank").await.body["position"], 1);
    assert_eq!(once("shop").await.body["position"], 2);
    append(&world, "bank", json!([event("bank-1")])).await;
    let again = once("shop").await;
    assert_eq!(again.code(), "events_conflict");
    assert_eq!(again.body["failed_checks"][0]["position"], 2);
}

#[tokio::test]
async fn schemas_retention_and_projections_show_nothing_foreign() {
    let world = world();
    let schema =
        |name: &str| json!({ "type": name, "versions": [{ "schema": { "type": "null" } }] });
    for team in ["bank", "shop"] {
        done(&world, &format!("{team} POST /v1/schemas"), schema(&format!("{team}-Paid"))).await;
        let progress = json!({ "version": 1, "position": 0 });
        done(&world, &format!("{team} PUT /v1/projections/{team}-sums"), progress).await;
        for field in ["stream", "prefix"] {
            let rule = json!({ field: format!("{team}-1"), "max_count": 5 });
            let rules = done(&world, &format!("{team} POST /v1/retention:set"), rule).await;
            assert_eq!(rules.to_string().contains("bank"), team == "bank");
        }
    }
    for list in ["schemas", "projections", "retention"] {
        let text = get(&world, "shop", &format!("/v1/{list}")).await.to_string();
        assert!(text.contains("shop-") && !text.contains("bank"), "{text}");
    }
    let foreign = json!({ "stream": "bank-2", "type": "shop-Sent", "data": "bank secret" });
    append(&world, "bank", json!([foreign])).await;
    let refused = ask(&world, "shop POST /v1/schemas:check", schema("shop-Sent")).await;
    assert_eq!(refused.code(), "schema_incompatible");
    assert!(!refused.body.to_string().contains("bank"), "{}", refused.body);
}
