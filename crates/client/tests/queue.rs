//! A saga's queue and a start's delay, against a scripted node.

use std::time::Duration;

use handfast_client::{
    Error,
    wire::RunSaga,
    worker::{Context, Failure, Saga},
};
use serde_json::{Value, json};

use crate::script::{Script, answer, transaction};

async fn nothing(_: Context<Value>) -> Result<(), Failure> {
    Ok(())
}

pub fn booking() -> Saga<Value> {
    let mut saga = Saga::new("booking", 2).label("tenant", "{{input.tenant}}");
    saga.external("charge", nothing);
    saga
}

#[test]
fn a_queue_is_the_only_change_of_the_definition() {
    let mut expected = json!(booking().definition().unwrap());
    let queued = booking().queue_key("{{input.tenant}}").queue_concurrency(5);
    expected["queue"] = json!({ "key": "{{input.tenant}}", "concurrency": 5 });
    assert_eq!(json!(queued.definition().unwrap()), expected);
}

#[test]
fn the_concurrency_of_a_queue_has_bounds() {
    for (runs, is_valid) in [(0, false), (1, true), (10_000, true), (10_001, false)] {
        assert_eq!(booking().queue_concurrency(runs).definition().is_ok(), is_valid, "{runs}");
    }
}

#[tokio::test]
async fn a_delayed_run_is_awaited_through_its_queue() {
    let mut queued = transaction("unknown", "running");
    queued["queued"] = json!({ "since_ms": 1, "locks": [], "delayed_until_ms": 60_001 });
    let committed = answer(200, transaction("committed", "committed"));
    let node = Script::new(vec![answer(202, queued.clone()), answer(200, queued), committed]).await;
    let saga = booking().with_delay(Duration::from_secs(60)).with_labels([("by", "ann")]);

    assert!(saga.run(&node.client(), "t-1", &json!({})).await.unwrap().is_committed());
    let labels = json!({ "by": "ann" });
    assert_eq!(
        node.heard()[0].body,
        json!({ "gid": "t-1", "input": {}, "version": 2, "labels": labels, "delay_ms": 60_000 })
    );
    let in_transaction = saga.start_with(node.client().transaction("t-2"), "t-3", &json!({}));
    assert!(matches!(in_transaction, Err(Error::Setup(_))));
}

#[tokio::test]
async fn a_request_keeps_its_delay_and_its_labels_beside_those_of_the_client() {
    let node = Script::new(vec![answer(202, transaction("unknown", "running"))]).await;
    let mut run =
        RunSaga { gid: Some("t-1".into()), delay: Some("10m".into()), ..Default::default() };
    run.labels.insert("by".into(), "bob".into());
    let sagas = node.client().sagas().with_labels([("by", "ann"), ("shop", "north")]);

    let outcome = sagas.run("booking", &run, Duration::ZERO).await.unwrap();
    assert!(outcome.transaction().is_some());
    let labels = json!({ "by": "bob", "shop": "north" });
    assert_eq!(node.heard()[0].body, json!({ "gid": "t-1", "delay": "10m", "labels": labels }));
}
