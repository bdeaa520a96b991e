//! Scans, through a node and two shards.

use std::pin::pin;

use axum::http::Method;
use serde_json::{Value as Json, json};

use crate::{
    protocols::{Bank, ready},
    requests::World,
};

const PATH: &str = "/v1/transactions";

/// A node with the shards `one` and `two`, which have an account each.
async fn banks() -> (World, [Bank; 2]) {
    let banks = [Bank::start("one", &[], None).await, Bank::start("two", &[], None).await];
    for (bank, key) in banks.iter().zip(["account/a", "account/b"]) {
        let keys = json!({ "keys": { key: { "int": 100 }, "other": { "int": 5000 } } });
        assert_eq!(bank.call(Method::PUT, "/v1/keys", &keys.to_string()).await.0, 200);
    }
    let urls = [("resources.one.url", &*banks[0].url), ("resources.two.url", &*banks[1].url)];
    let world = World::new(&urls);
    ready(&world).await;
    (world, banks)
}

fn at(shard: &str, keys: &[&Json]) -> Json {
    json!({ "name": shard, "resource": shard, "keys": keys })
}

fn opens(key: &str) -> Json {
    json!({ "op": "put", "key": key, "value": 2000 })
}

#[tokio::test]
async fn an_insert_waits_for_the_transaction_that_has_scanned_its_range() {
    let (world, [_one, two]) = banks().await;
    let rich = json!({ "op": "scan", "prefix": "account/", "above": 1000 });
    let query = [at("one", &[&rich]), at("two", &[&rich])];
    world.post(PATH, json!({ "gid": "t1", "hold": true, "branches": query })).await;
    let branches = [at("two", &[&rich, &opens("account/y"), &rich])];
    let mut insert = pin!(world.post(PATH, json!({ "timeout_ms": 20_000, "branches": branches })));
    let waits = async { while two.get("/v1/branches").await["waiting"] == 0 {} };
    tokio::select! {
        answer = &mut insert => panic!("the insert has not waited: {}", answer.body),
        () = waits => {}
    }
    let committed = world.post("/v1/transactions/t1:commit", json!({})).await;
    assert_eq!(committed.body["outcome"], "committed", "{}", committed.body);
    let table = |rows| json!({ "columns": ["key", "value"], "rows": rows });
    let tables = json!([table(json!([])), table(json!([["account/y", 2000]]))]);
    assert_eq!(insert.await.body["results"]["two"], tables);
}

#[tokio::test]
async fn of_two_that_find_no_rich_account_one_opens_it() {
    let (world, _banks) = banks().await;
    let none = json!({ "op": "scan", "prefix": "account/", "above": 1000, "rows": 0 });
    let [first, second] = [
        [at("one", &[&none, &opens("account/x")]), at("two", &[&none])],
        [at("one", &[&none]), at("two", &[&none, &opens("account/y")])],
    ]
    .map(|branches| world.post(PATH, json!({ "branches": branches })));
    let mut answers = <[_; 2]>::from(tokio::join!(first, second));
    answers.sort_by_key(|answer| answer.status);
    assert_eq!(answers[0].body["outcome"], "committed", "{}", answers[0].body);
    assert_eq!(answers[1].code(), "condition_failed", "{}", answers[1].body);
}

#[tokio::test]
async fn a_bad_scan_is_refused_with_its_field() {
    let (world, _banks) = banks().await;
    for (scan, said) in [
        (json!({ "op": "scan" }), "`prefix`"),
        (json!({ "op": "scan", "prefix": "", "key": "k" }), "`key` does not go with it"),
        (json!({ "op": "get", "key": "k", "rows": 1 }), "`rows` does not go with it"),
        (json!({ "op": "scan", "prefix": "", "rows": null }), "rows"),
        (json!({ "op": "scan", "prefix": "", "limit": 0 }), "`limit` of a scan is 0"),
        (json!({ "op": "scan", "prefix": "", "limit": 1, "rows": 2 }), "`rows` of a scan is 2"),
        (json!({ "op": "scan", "prefix": "x".repeat(257) }), "`prefix` of a scan is too long"),
    ] {
        let answer = world.post(PATH, json!({ "branches": [at("one", &[&scan])] })).await;
        assert_eq!(answer.status, 422, "{}", answer.body);
        assert!(answer.body["detail"].as_str().unwrap().contains(said), "{}", answer.body);
    }
}

#[tokio::test]
async fn a_snapshot_reads_past_locks_and_sees_only_what_is_committed() {
    let (world, _banks) = banks().await;
    let held = [at("one", &[&opens("account/a")]), at("two", &[&opens("account/y")])];
    world.post(PATH, json!({ "gid": "t1", "hold": true, "branches": held })).await;
    let all = json!({ "op": "scan", "prefix": "account/" });
    let audit =
        json!({ "isolation": "snapshot", "branches": [at("one", &[&all]), at("two", &[&all])] });
    let found = async || {
        let answer = world.post(PATH, &audit).await;
        assert_eq!(answer.status, 200, "{}", answer.body);
        json!(["one", "two"].map(|shard| &answer.body["results"][shard][0]["rows"]))
    };
    assert_eq!(found().await, json!([[["account/a", 100]], [["account/b", 100]]]));
    world.post("/v1/transactions/t1:commit", json!({})).await;
    let after = json!([[["account/a", 2000]], [["account/b", 100], ["account/y", 2000]]]);
    assert_eq!(found().await, after);

    let none = json!({ "op": "scan", "prefix": "account/", "rows": 0 });
    let failing = json!({ "name": "none", "resource": "one", "keys": [none] });
    let branches = [at("one", &[&all]), failing];
    let answer = world.post(PATH, json!({ "isolation": "snapshot", "branches": branches })).await;
    assert_eq!((answer.code(), &answer.body["branch"]), ("condition_failed", &json!("none")));
}

/// The fingerprint of a request, and a stored saga, are made of the written form.
#[test]
fn scans_keep_their_places_when_a_branch_is_read_and_written() {
    let ops = [opens("k"), json!({ "op": "scan", "prefix": "a", "after": "b", "limit": 2 })];
    for length in 0..=4 {
        for choice in 0..1 << length {
            let keys: Vec<_> = (0..length).map(|place| &ops[choice >> place & 1]).collect();
            let written = at("one", &keys);
            let branch: handfast_client::wire::Branch =
                serde_json::from_value(written.clone()).unwrap();
            assert_eq!(serde_json::to_value(branch).unwrap(), written);
        }
    }
}
