//! Two versions of a saga in one worker.

use handfast_client::prelude::*;
use serde_json::{Value, json};

use crate::decider::{name, node};

/// The changed version 1 is refused with this part of the cure, and the unchanged one works beside
/// version 2.
async fn only_the_unchanged_version_starts(
    hf: &Handfast,
    cure: &str,
    declare: impl Fn(u32, bool) -> Saga<Value>,
) {
    let (old, changed, new) = (declare(1, false), declare(1, true), declare(2, true));
    hf.worker().saga(&old).start().await.unwrap().stop().await.unwrap();
    let error = hf.worker().saga(&changed).saga(&new).start().await.unwrap_err();
    assert!(error.to_string().contains(cure), "{error}");
    let worker = hf.worker().saga(&old).saga(&new).start().await.unwrap();
    for saga in [old, new] {
        assert!(saga.run(hf, None, &json!({})).await.unwrap().is_committed());
    }
    worker.stop().await.unwrap();
}

#[tokio::test]
async fn an_old_version_keeps_its_own_input_type() {
    let Some(hf) = node() else { return };
    let name = name();
    only_the_unchanged_version_starts(&hf, "own unchanged copy", |version, is_new| {
        let properties = if is_new { json!({ "note": { "type": "string" } }) } else { json!({}) };
        let schema = json!({ "type": "object", "properties": properties });
        let mut saga = Saga::new(&name, version).input_schema(schema);
        saga.external("charge", async |_| Ok(()));
        saga
    })
    .await;
}

#[tokio::test]
async fn an_old_parent_keeps_starting_its_old_child() {
    let Some(hf) = node() else { return };
    let (parent, child) = (name(), name());
    for version in [1, 2] {
        let mut saga = Saga::<Value>::new(&child, version);
        saga.branch(Branch::wait("rest").delay(std::time::Duration::from_millis(1)));
        hf.sagas().apply(&saga.definition().unwrap()).await.unwrap();
    }
    only_the_unchanged_version_starts(&hf, "old version of its child", |version, is_new| {
        let (gid, of_child) = (Some("ship-{{gid}}".into()), Some(if is_new { 2 } else { 1 }));
        let mut saga = Saga::new(&parent, version);
        saga.external("charge", async |_| Ok(()));
        let run = RunSaga { gid, version: of_child, ..RunSaga::default() };
        saga.branch(start_branch("ship", &child, &run));
        saga
    })
    .await;
}

#[tokio::test]
async fn a_derived_schema_checks_inputs_and_ignores_names_and_comments() {
    /// An order.
    #[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    struct Order {
        /// For people.
        title: String,
    }
    #[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    struct OrderV1 {
        title: String,
    }
    let Some(hf) = node() else { return };
    let name = name();
    let mut saga = Saga::<Order>::new(&name, 1).derive_input_schema();
    let copy = Saga::<OrderV1>::new(&name, 1).derive_input_schema();
    assert_eq!(saga.definition().unwrap().input, copy.definition().unwrap().input);
    saga.external("charge", async |_| Ok(()));
    hf.sagas().apply(&saga.definition().unwrap()).await.unwrap();
    let run = RunSaga { input: Some(json!({ "title": 7 })), ..RunSaga::default() };
    let refused = hf.sagas().start(&name, &run).await.unwrap_err();
    assert_eq!(refused.problem().unwrap().code, "bad_input");
}
