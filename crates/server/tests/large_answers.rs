//! Steps whose answers are longer than an output may be.

use serde_json::{Value as Json, json};

use crate::{requests::World, service::Service};

/// Runs a step with a long answer, and a second one. Returns the result, and the service's calls.
async fn run(second: &str, calls: usize) -> (Json, Vec<String>) {
    let service = Service::start(|heard| match heard.call.as_str() {
        "POST /book" => {
            let rows: Vec<_> = (0..20_000).map(|at| json!({ "n": at })).collect();
            (200, json!({ "id": "b1", "rows": rows }))
        }
        _ => (200, Json::Null),
    });
    let service = service.await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let branches = json!([
        { "name": "book", "resource": "svc", "kind": "step",
          "do": "POST /book", "undo": "DELETE /book/{{book.rows.7.n}}" },
        { "name": "pay", "resource": "svc", "kind": "step",
          "do": { "call": "POST /pay/{{book.rows.19999.n}}", "body": second } },
    ]);
    let done = world.post("/v1/transactions", json!({ "gid": "g", "branches": branches })).await;
    service.hears(calls).await;
    (done.body, service.calls())
}

#[tokio::test]
async fn the_step_is_done_and_the_values_in_use_are_kept() {
    let (done, calls) = run("{{book.id}}", 2).await;
    assert_eq!(done["outcome"], "committed", "{done}");
    assert_eq!(calls, ["do POST /book", "do POST /pay/19999"]);
}

#[tokio::test]
async fn a_value_that_is_too_long_is_not_sent_in_part_and_the_step_is_undone() {
    let (done, calls) = run("{{book.rows}}", 2).await;
    assert!(done.to_string().contains("`{{book.rows}}` is missing, or was not kept"), "{done}");
    assert_eq!(calls, ["do POST /book", "undo DELETE /book/7"]);
}
