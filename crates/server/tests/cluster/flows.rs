//! Flows over HTTP, in a store on PostgreSQL.

use axum::http::Method;
use serde_json::{Value as Json, json};

use super::nodes::{Member, Store};
use crate::contract::{misfit, named};

async fn append(node: &Member, order: &str, kinds: &[&str]) {
    let event =
        |kind| json!({ "stream": "shop", "type": kind, "metadata": { "correlationid": order } });
    let events = Vec::from_iter(kinds.iter().map(event));
    let answer = node.post("/v1/events:append", json!({ "events": events })).await;
    assert_eq!(answer.status, 200, "{answer:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_owner_goes_on_with_the_runs_and_repeats_no_action() {
    let Some(store) = Store::new() else { return };
    let (a, b) = (store.node("a", &[]).await, store.node("b", &[]).await);
    let flow = json!({ "flow": "order", "start": "Created", "completed": ["Shipped"],
        "expect": { "Created": { "one_of": ["Paid"], "within_ms": 1 },
            "Paid": { "one_of": ["Shipped"], "within_ms": 3_600_000 } },
        "on_overdue": { "resource": "events", "message": { "type": "Late", "to": "late" } } });
    let applied = b.send(Method::PUT, "/v1/flows/order?start=start", &[], flow).await;
    assert_eq!(misfit(&named("Flow"), &applied.body), None, "{applied:?}");
    append(&a, "good", &["Created", "Paid"]).await;
    append(&a, "un/paid\0", &["Created"]).await;
    let unpaid = "/v1/flows/order/runs/un%2Fpaid%00";
    b.shows(unpaid, |run| run.body["state"] == "overdue").await;

    a.stop().await;
    let is_told = |run: &Json| run["action"]["state"] == "done" && run["events"][1].is_object();
    let run = b.shows(unpaid, |run| is_told(&run.body)).await.body;
    assert_eq!(misfit(&named("FlowRun"), &run), None);
    append(&b, "good", &["Shipped"]).await;
    let completed = "/v1/flows/order/runs?state=completed";
    let list = b.shows(completed, |list| list.body["runs"][0]["correlationid"] == "good").await;
    assert_eq!(misfit(&named("FlowRunList"), &list.body), None);
    assert_eq!(b.get("/v1/flows/order/runs/good").await.body["was_overdue"], false);
    let open = json!({ "running": 0, "overdue": 1, "looping": 0 });
    assert_eq!(b.get("/v1/flows").await.body["flows"][0]["open"], open);
    let late = b.get("/v1/events?prefix=late").await.body;
    assert_eq!(late["events"].as_array().unwrap().len(), 1);

    assert_eq!(b.send(Method::DELETE, "/v1/flows/order", &[], Json::Null).await.status, 204);
    assert_eq!(b.get(unpaid).await.said(), (404, "no_such_flow"));
    b.stop().await;
}
