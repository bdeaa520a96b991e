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

#[tokio::test]
async fn an_output_that_would_be_rounded_is_also_given_as_it_was_written() {
    const LONG: &str = r#"{"sum": 0.123456789012345678901234567890}"#;
    let outputs = [("/long", LONG), ("/short", r#"{"sum": 1.5, "id": 18446744073709551615}"#)];
    let answers = outputs.into_iter().fold(axum::Router::new(), |router, (path, text)| {
        router.route(path, axum::routing::post(async move || text))
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("service+http://{}", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, answers).await });
    let world = crate::requests::World::new(&[("resources.svc.url", &url)]);
    let body = json!({ "branches": [crate::steps::step("long"), crate::steps::step("short")] });
    let done = world.post("/v1/transactions", body).await.body;
    assert_eq!(done["branches"][0]["output_json"], LONG, "{done}");
    assert_eq!(done["branches"][1].get("output_json"), None);
    assert_eq!(done["branches"][1]["output"]["id"], u64::MAX);
}
