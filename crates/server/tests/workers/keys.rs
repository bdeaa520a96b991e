//! The keys of a saga's `queue` take turns at the workers.

use serde_json::{Value as Json, json};

use super::{done, step, take};
use crate::{requests::World, sagas::apply, services::shows};

/// More calls than wait in memory, so that both the backlog and the workers' queue must be fair.
#[tokio::test(flavor = "multi_thread")]
async fn the_only_run_of_a_tenant_does_not_wait_for_the_backlog_of_another() {
    let world = World::new(&[]);
    let saga = json!({ "name": "order", "version": 1, "queue": { "key": "{{input.tenant}}" },
        "branches": [step("charge", json!({}))] });
    assert_eq!(apply(&world, &saga).await.status, 200);
    let start = async |gid: String, tenant: &str| {
        let request = json!({ "gid": gid, "wait": "none", "input": { "tenant": tenant } });
        assert_eq!(world.post("/v1/sagas/order:run", request).await.status, 202);
    };
    futures_util::future::join_all((0..300).map(|it| start(format!("big-{it}"), "big"))).await;
    start("small".into(), "small").await;
    shows(&world, "small", |run| run["branches"][0]["waits_for"].is_string()).await;
    let mut served_before = 0;
    loop {
        let call = take(&world, "do charge").await;
        if call["gid"] == "small" {
            break;
        }
        done(&world, &call, Json::Null).await;
        served_before += 1;
    }
    assert!(served_before < 20, "{served_before}");
}
