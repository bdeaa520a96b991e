//! Branches that read at the event store.
#![allow(clippy::unwrap_used)]

use std::{sync::Arc, time::Duration};

use handfast_node::{Node, Problem, context::Unlimited, coordinator::checks::Trace};
use handfast_storage::Memory;
use handfast_wire as wire;
use serde_json::{Value, json};

use crate::from;

const LEVELS: [Option<&str>; 3] = [None, Some("serializable"), Some("snapshot")];

async fn open() -> Node {
    Node::open(&crate::config(), Arc::new(Memory::new().open())).await.unwrap()
}

async fn append(node: &Node, events: Value) -> Result<wire::AppendedEvents, Problem> {
    node.events().append(from(json!({ "events": events }))).await
}

/// The transaction, or the code of its refusal or abort.
async fn begin(node: &Node, request: Value) -> Result<wire::Transaction, String> {
    let begun = node.transactions().begin(from(request), &Trace::default(), &Unlimited).await;
    let begun = begun.map_err(|problem| problem.wire().code.clone())?;
    begun.reason.clone().map_or(Ok(begun), |reason| Err(reason.code))
}

fn request(level: Option<&str>, mut branch: Value) -> Value {
    (branch["name"], branch["resource"]) = ("b".into(), "events".into());
    let mut request = json!({"branches": [branch], "ack": "applied"});
    if let Some(level) = level {
        request["isolation"] = level.into();
    }
    request
}

/// One column of what is read.
async fn read(node: &Node, level: Option<&str>, read: Value, name: &str) -> Result<Value, String> {
    let done = begin(node, request(level, json!({ "read": read }))).await?;
    let [set] = &done.results["b"][..] else { panic!("not one table: {done:?}") };
    let column = set.columns.iter().position(|column| column == name).unwrap();
    Ok(set.rows.iter().map(|row| row[column].clone()).collect())
}

#[tokio::test]
async fn every_level_reads_with_every_filter() {
    let node = open().await;
    let event = |(stream, kind, tag)| json!({"stream": stream, "type": kind, "tags": [tag]});
    let events = [("a1", "P", "x"), ("b", "Q", "x"), ("a1", "Q", "y"), ("a2", "P", "y")];
    append(&node, events.into_iter().chain([("a1", "P", "y")]).map(event).collect()).await.unwrap();
    for (filter, positions) in [
        (json!({}), json!([1, 2, 3, 4, 5])),
        (json!({"prefix": "a", "after": 1, "limit": 2}), json!([3, 4])),
        (json!({"types": ["P"], "tags": ["y"], "rows": 2}), json!([4, 5])),
        (json!({"query": [{"types": ["Q"]}, {"tags": ["x"]}]}), json!([1, 2, 3])),
        (json!({"backwards": true, "before": 5, "after": 2}), json!([4, 3])),
        (json!({"tags": ["x"], "backwards": true, "limit": 1}), json!([2])),
        (json!({"stream": "a1", "after": 2}), json!([3, 5])),
        (json!({"stream": "a1", "types": ["P"], "backwards": true}), json!([5, 1])),
        (json!({"stream": "a1", "backwards": true, "before": 5, "after": 1}), json!([3])),
        (json!({"stream": "none", "rows": 0, "after": 1}), json!([])),
        (json!({"since_ms": u64::MAX / 4}), json!([])),
    ] {
        for level in LEVELS {
            let found = read(&node, level, filter.clone(), "position").await;
            assert_eq!(found, Ok(positions.clone()), "{filter} in {level:?}");
        }
    }
    for (filter, code) in [
        (json!({"stream": "b", "rows": 0}), "condition_failed"),
        (json!({"stream": "b", "prefix": "b"}), "bad_query"),
        (json!({"stream": ""}), "bad_query"),
        (json!({"limit": 1001}), "bad_query"),
        (json!({"limit": 1, "rows": 2}), "bad_query"),
        (json!({"before": 2}), "bad_query"),
    ] {
        for level in LEVELS {
            assert_eq!(read(&node, level, filter.clone(), "id").await, Err(code.into()));
        }
    }
}

#[tokio::test]
async fn a_result_is_complete_or_refused() {
    let node = open().await;
    append(&node, vec![json!({"stream": "a", "type": "P"}); 1000].into()).await.unwrap();
    let count = async |filter| {
        read(&node, None, filter, "id").await.map(|ids| ids.as_array().unwrap().len())
    };
    assert_eq!(count(json!({})).await, Ok(1000));
    append(&node, json!([{"stream": "a", "type": "Q"}])).await.unwrap();
    assert_eq!(count(json!({})).await, Err("result_too_large".into()));
    assert_eq!(count(json!({"stream": "a"})).await, Err("result_too_large".into()));
    assert_eq!(count(json!({"stream": "a", "types": ["Q"]})).await, Ok(1));
    let large = json!({"stream": "b", "type": "P", "data": "x".repeat(600_000)});
    append(&node, json!([large, large])).await.unwrap();
    assert_eq!(count(json!({"stream": "b", "limit": 2})).await, Err("result_too_large".into()));
}

#[tokio::test]
async fn a_branch_reads_before_its_own_append() {
    let node = open().await;
    for (stream, level) in [("a", None), ("b", Some("serializable"))] {
        let once = json!({"read": {"stream": stream, "rows": 0},
            "events": [{"stream": stream, "type": "P", "data": "{{input.n}}"}]});
        let mut once = request(level, once);
        once["input"] = json!({"n": 7});
        assert!(begin(&node, once.clone()).await.unwrap().results["b"][0].rows.is_empty());
        assert_eq!(begin(&node, once).await, Err("condition_failed".into()));
        assert_eq!(read(&node, level, json!({"stream": stream}), "data").await, Ok(json!(["7"])));
    }
}

#[tokio::test]
async fn only_a_serializable_append_locks_its_stream() {
    let node = open().await;
    for (stream, level) in [("a", None), ("b", Some("serializable"))] {
        let events = json!([{"stream": stream, "type": "P"}]);
        let mut held = request(level, json!({ "events": events }));
        held["hold"] = true.into();
        begin(&node, held).await.unwrap();
        let refused = append(&node, events).await.err().map(|it| it.wire().code.clone());
        assert_eq!(refused.as_deref(), level.map(|_| "events_prepared"));
    }
}

#[tokio::test]
async fn events_are_read_as_elsewhere_and_stay_out_of_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(&crate::config(), crate::directory(&dir)).await.unwrap();
    let event = |data: &str| {
        json!({"stream": "a", "type": "P", "data": {"old": data},
            "personal": {"ada": {"name": "Lovelace"}}})
    };
    append(&node, json!([event("cut away"), event("confidential")])).await.unwrap();
    node.events().cut_stream("a", from(json!({"before": 2})), "test").await.unwrap();
    let upcast = json!([{"rename": {"field": "/old", "to": "new"}}]);
    let versions = json!([{"schema": {}}, {"schema": {}, "upcast": upcast}]);
    let schema = json!({"type": "P", "compatibility": "none", "versions": versions});
    node.events().add_schema(from(schema)).await.unwrap();
    for level in LEVELS {
        for (upcast, column, text) in [
            ("latest", "data", r#"{"new":"confidential"}"#),
            ("none", "data", r#"{"old":"confidential"}"#),
            ("latest", "personal", r#"{"ada":{"name":"Lovelace"}}"#),
        ] {
            let found = read(&node, level, json!({"stream": "a", "upcast": upcast}), column).await;
            assert_eq!(found, Ok(json!([text])));
        }
    }
    // With a plan, the log keeps the most. Outputs are kept too, so no branch may ask for one.
    let mut planned = request(None, json!({"read": {"types": ["P", "in the log"]}}));
    planned["input"] = json!({});
    assert_eq!(begin(&node, planned.clone()).await.unwrap().results["b"][0].rows.len(), 1);
    let uses = json!({"name": "c", "kind": "wait", "after": ["b"], "require": "b != null"});
    planned["branches"].as_array_mut().unwrap().push(uses);
    assert_eq!(begin(&node, planned).await, Err("no_output".into()));
    node.events().forget_subject("ada".into(), from(json!({"reason": "1"})), "test").await.unwrap();
    for level in LEVELS {
        let found = read(&node, level, json!({"stream": "a"}), "personal").await;
        assert_eq!(found, Ok(json!([r#"{"ada":null}"#])));
    }
    node.close(Duration::ZERO).await;
    let is_stored = |text: &str| has_beside_events(dir.path(), text);
    assert_eq!(["in the log", "confidential", "Lovelace"].map(is_stored), [true, false, false]);
}

fn has_beside_events(path: &std::path::Path, text: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(_) if path.ends_with("events") => false,
        Ok(mut all) => all.any(|entry| has_beside_events(&entry.unwrap().path(), text)),
        Err(_) => String::from_utf8_lossy(&std::fs::read(path).unwrap()).contains(text),
    }
}
