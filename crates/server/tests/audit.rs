//! The audit trail.

use std::fs;

use axum::{
    body::Body,
    http::{Method, Request},
};
use handfast_server::{
    api,
    http::{auth::Role, door::Listed},
};
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};

use crate::{
    cluster::{nodes::Store, pair},
    requests::{Answer, World},
};

const REASON: &str = "handfast-reason";

/// A node whose tokens are their own names.
fn world() -> World {
    let mut flags = vec![("auth.tokens.team.prefixes".to_owned(), "team-".to_owned())];
    for (name, role) in [("ops", "operate"), ("app", "write"), ("team", "operate")] {
        let digest = Sha256::digest(name).iter().map(|byte| format!("{byte:02x}")).collect();
        flags.push((format!("auth.tokens.{name}.role"), role.into()));
        flags.push((format!("auth.tokens.{name}.sha256"), digest));
    }
    World::new(&Vec::from_iter(flags.iter().map(|(key, value)| (&**key, &**value))))
}

/// Sends a request such as `GET /v1/audit`. An empty token or reason is left out.
async fn ask(world: &World, token: &str, line: &str, reason: &str, body: Json) -> Answer {
    let (method, path) = line.split_once(' ').unwrap();
    let mut request = Request::builder().method(method).uri(path);
    if !token.is_empty() {
        request = request.header("authorization", format!("Bearer {token}"));
    }
    if !reason.is_empty() {
        request = request.header(REASON, reason);
    }
    let body = if body.is_null() { Body::empty() } else { body.to_string().into() };
    world.send(request.header("content-type", "application/json").body(body).unwrap()).await
}

async fn trail(world: &World, token: &str, query: &str) -> Vec<Json> {
    let page = ask(world, token, &format!("GET /v1/audit?{query}"), "", Json::Null).await;
    page.body["entries"].as_array().unwrap_or_else(|| panic!("{}", page.body)).clone()
}

fn column<'a>(entries: &'a [Json], field: &str) -> Vec<&'a str> {
    entries.iter().map(|entry| entry[field].as_str().unwrap_or_default()).collect()
}

#[tokio::test]
async fn every_route_of_operators_is_listed_and_no_other() {
    let world = world();
    let mut commands = 0;
    for (number, Listed { method, path, role }) in api::listed().into_iter().enumerate() {
        // Shards send these to each other.
        let is_of_operator = role == Some(Role::Operate) && path != "/v1/messages";
        // `:open` needs the secret of a lease, which only its application has.
        let is_verb = path.starts_with("/v1/transactions/{gid}:") && !path.ends_with(":open");
        let is_shared = is_verb || path.ends_with(":close");
        // A pair must keep its owner, and its standby reloads by itself.
        if (path.starts_with("/v1/cluster:") || path == "/v1/config:reload") && pair::is_wanted() {
            continue;
        }
        let (command, reason) = (format!("{method} {path}"), format!("why{number}"));
        let line = command.replace(['{', '}'], "");
        let answer = ask(&world, "ops", &line, &reason, Json::Null).await;
        let newest = trail(&world, "ops", "limit=1").await.pop().unwrap_or_default();
        assert_eq!(newest["reason"] == *reason, is_of_operator || is_shared, "{command}: {newest}");
        if is_of_operator {
            let id = answer.headers["x-request-id"].to_str().unwrap();
            let result = if answer.status.is_success() { "done" } else { "refused" };
            let told = ["command", "by", "request_id", "result"].map(|field| &newest[field]);
            assert_eq!(told, [&*command, "ops", id, result], "{newest}");
            assert_eq!(newest["code"].as_str().unwrap_or_default(), answer.code());
            commands += 1;
        }
    }
    assert!(commands > 30, "{commands}");
}

#[tokio::test]
async fn an_entry_has_names_and_reasons_but_no_content() {
    let world = world();
    for gid in ["held-1", "held-2"] {
        let events = json!([{ "stream": gid, "type": "T" }]);
        let branches = json!([{ "name": "a", "resource": "events", "events": events }]);
        let held = json!({ "gid": gid, "hold": true, "timeout_ms": 60_000, "branches": branches });
        assert_eq!(ask(&world, "app", "POST /v1/transactions", "", held).await.status, 202);
    }
    let bulk = json!({ "filter": { "prefix": "held-" }, "reason": "in the body" });
    for line in ["POST /v1/transactions:abort?dry_run=true", "POST /v1/transactions:abort"] {
        assert_eq!(ask(&world, "ops", line, "in%20the%20header", bulk.clone()).await.status, 200);
    }
    let call = json!({ "path": "/SECRET", "body": "SECRET", "headers": { "x": "SECRET" } });
    let edit = json!({ "branch": { "name": "a", "resource": "bank", "do": call } });
    ask(&world, "ops", "POST /v1/transactions/g%3Aedit?token=SECRET", "f%C3%BCr", edit).await;
    ask(&world, "ops", "POST /v1/leases/SECRET:renwe", "", Json::Null).await;
    // This route knows no dry run.
    let dry = json!({ "dry_run": true });
    ask(&world, "ops", "DELETE /v1/projections/p", "", dry).await;

    let world = world.restart().await;
    let entries = trail(&world, "ops", "").await;
    assert!(!json!(entries).to_string().contains("SECRET"), "{entries:?}");
    assert_eq!(column(&entries, "target"), ["p", "g", ""]);
    assert_eq!(column(&entries, "reason"), ["", "für", "in the body"]);
    assert_eq!(entries[1]["command"], "POST /v1/transactions/{gid}:edit");
    assert_eq!(entries[1]["arguments"], json!({ "branch.name": "a" }));
    assert_eq!(entries[2]["arguments"], json!({ "filter.prefix": "held-" }));
    for query in ["target=held-2", "command=:abort", "result=done&command=POST"] {
        assert_eq!(trail(&world, "ops", query).await, entries[2..], "{query}");
    }
    for query in ["by=app", "until_ms=1", "since_ms=99999999999999"] {
        assert_eq!(trail(&world, "ops", query).await, [Json::Null; 0], "{query}");
    }
    for query in ["limit=0", "after=x", "result=fine", "who=me"] {
        let line = format!("GET /v1/audit?{query}");
        assert_eq!(ask(&world, "ops", &line, "", Json::Null).await.code(), "bad_query");
    }
}

#[tokio::test]
async fn a_reason_that_cannot_be_read_refuses_the_command() {
    let (world, rule) = (World::new(&[]), json!({ "prefix": "a", "max_count": 1 }));
    for reason in ["100%", "%FF", &"x".repeat(1_025)] {
        let answer = ask(&world, "", "POST /v1/retention:set", reason, rule.clone()).await;
        assert_eq!(answer.code(), "bad_reason");
    }
    assert_eq!(world.get("/v1/retention").await.body["rules"], json!([]));
    assert_eq!(column(&trail(&world, "", "").await, "result"), ["refused"; 3]);
}

#[tokio::test]
async fn the_aborts_of_programs_are_not_listed() {
    let (with_tokens, without, abort) = (world(), World::new(&[]), "POST /v1/transactions/g:abort");
    ask(&with_tokens, "app", abort, "why", json!({})).await;
    ask(&with_tokens, "ops", abort, "", json!({})).await;
    ask(&with_tokens, "ops", "POST /v1/transactions/g:commit", "", json!({})).await;
    assert_eq!(column(&trail(&with_tokens, "ops", "").await, "by"), ["ops"]);
    ask(&without, "", abort, "", json!({})).await;
    ask(&without, "", abort, "why", json!({})).await;
    assert_eq!(column(&trail(&without, "", "").await, "reason"), ["why"]);
}

#[tokio::test]
async fn denials_are_listed_within_bounds_and_a_scope_sees_only_its_own() {
    let world = world();
    let delete = "POST /v1/streams/a%2Fb:delete";
    for token in ["app", "stranger"].repeat(30) {
        assert!(ask(&world, token, delete, "", Json::Null).await.status.is_client_error());
    }
    ask(&world, "team", "POST /v1/loss:resume", "", Json::Null).await;
    ask(&world, "ops", delete, "", Json::Null).await;
    let of_app = trail(&world, "ops", "by=app").await;
    assert_eq!(column(&of_app, "code"), ["forbidden"; 20]);
    assert_eq!(of_app[0]["target"], "a/b");
    assert_eq!(trail(&world, "app", "").await.len(), 22);
    assert_eq!(column(&trail(&world, "team", "").await, "code"), ["out_of_scope"]);
    assert_eq!(trail(&world, "team", "by=ops").await.len(), 0);
}

#[tokio::test]
async fn no_request_for_events_reaches_the_trail() {
    let world = World::new(&[]);
    world.post("/v1/retention:set", json!({ "prefix": "", "max_count": 1 })).await;
    let forged = json!({ "stream": "audit/commands", "type": "Given", "data": { "by": "x" } });
    assert_eq!(world.post("/v1/events:append", json!({ "events": [forged] })).await.status, 200);
    assert_eq!(world.post("/v1/streams/audit%2Fcommands:delete", json!({})).await.status, 200);
    let world = world.restart().await;
    assert_eq!(column(&trail(&world, "", "").await, "target"), ["audit/commands", ""]);
    assert_eq!(world.get("/v1/retention").await.body["rules"][0]["max_count"], 1);
}

#[tokio::test]
async fn only_repairs_go_on_while_the_trail_cannot_be_written() {
    let world = World::new(&[]);
    let append = json!({ "events": [{ "stream": "large", "type": "T" }] });
    world.post("/v1/events:append", append).await;
    let in_the_way = world.config.data_dir.join("events/retention");
    fs::write(&in_the_way, "").unwrap();
    let schema = json!({ "type": "T", "versions": [{ "schema": {} }] });
    assert_eq!(world.post("/v1/schemas", &schema).await.code(), "events_not_written");
    assert_eq!(world.get("/v1/schemas/T").await.status, 404);
    assert_eq!(world.post("/v1/streams/large:delete", json!({})).await.status, 200);
    fs::remove_file(in_the_way).unwrap();
    assert!(world.post("/v1/schemas", &schema).await.status.is_success());
    assert_eq!(trail(&world, "", "").await[0]["arguments"], json!({ "type": "T" }));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_trail_of_a_cluster_outlasts_its_owners() {
    let Some(store) = Store::new() else { return };
    let (a, b) = (store.node("a", &[]).await, store.node("b", &[]).await);
    let rule = json!({ "prefix": "a", "max_count": 1 });
    let headers = [(REASON, "at%20the%20standby"), ("x-request-id", "r-1")];
    assert_eq!(b.send(Method::POST, "/v1/retention:set", &headers, rule).await.status, 200);
    let handed = b.send(Method::POST, "/v1/cluster:handover", &[], Json::Null).await;
    assert_eq!(handed.body["owner"], "b", "{handed:?}");
    assert_eq!(a.post("/v1/retention:remove", json!({ "prefix": "a" })).await.status, 200);
    b.stop().await;

    let page = a.shows("/v1/audit", |page| page.status == 200).await.body;
    let entries = page["entries"].as_array().unwrap();
    assert_eq!(column(entries, "result"), ["done", "accepted", "done"], "{page}");
    assert_eq!(entries[1]["command"], "POST /v1/cluster:handover");
    assert_eq!([&entries[2]["reason"], &entries[2]["request_id"]], ["at the standby", "r-1"]);
    // Its result is before the page, so it is looked up.
    let after = entries[2]["id"].as_u64().unwrap() + 1;
    assert_eq!(a.get(&format!("/v1/audit?after={after}")).await.body["entries"][0], entries[2]);
    a.stop().await;
}
