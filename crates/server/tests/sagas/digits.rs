//! A number reaches a participant as its request has written it.

use serde_json::json;

use super::apply;
use crate::{requests::World, service::Service, services::ends};

/// The first two are the same float. The others lose a zero, an exponent, and their last digits.
const NUMBERS: &str = "[99999999999999.99,99999999999999.98,10.50,1e2,123456789012345678901234]";

async fn bank() -> (World, Service) {
    let service = Service::start(|_| (200, json!({}))).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let saga = json!({ "name": "pay", "version": 1, "defaults": { "on_exhausted": "abort" },
        "input": { "properties": { "fee": { "default": 0.5 } } },
        "branches": [{ "name": "pay", "resource": "svc", "kind": "step", "retry": { "attempts": 1 },
            "do": { "call": "POST /pay", "body": { "sums": "{{input.sums}}" } } }] });
    assert_eq!(apply(&world, &saga).await.status, 200);
    (world, service)
}

/// Writes the numbers in place of the text `N`.
fn with_numbers(request: serde_json::Value) -> String {
    request.to_string().replace(r#""N""#, NUMBERS)
}

#[track_caller]
fn assert_all_have_the_numbers(service: &Service, count: usize) {
    let bodies = Vec::from_iter(service.heard().into_iter().map(|heard| heard.text));
    assert_eq!(bodies.iter().filter(|it| it.contains(NUMBERS)).count(), count, "{bodies:?}");
    assert_eq!(bodies.len(), count, "{bodies:?}");
}

#[tokio::test]
async fn an_input_keeps_its_digits_in_a_run_a_restart_and_a_start_with_a_commit() {
    let (world, service) = bank().await;
    service.answer(|_| (500, json!({})));
    let run = with_numbers(json!({ "gid": "run", "input": { "sums": "N" } }));
    assert_eq!(world.post("/v1/sagas/pay:run", &run).await.status, 409);
    ends(&world, "run", "aborted").await;
    service.answer(|_| (200, json!({})));
    world.post("/v1/transactions/run:restart", "").await;
    ends(&world, "run:try2", "committed").await;
    assert_eq!(world.post("/v1/sagas/pay:run", &run).await.status, 200);

    let start = json!({ "name": "start", "resource": "sagas", "kind": "deliver",
        "do": { "call": "START /pay", "body": { "gid": "next", "input": { "sums": "N" } } } });
    let committed = world.post("/v1/transactions", with_numbers(json!({ "branches": [start] })));
    assert_eq!(committed.await.status, 200);
    service.hears(3).await;
    assert_all_have_the_numbers(&service, 3);
}

#[tokio::test]
async fn bodies_and_messages_keep_their_digits_also_in_a_branch_that_is_added_twice() {
    let (world, service) = bank().await;
    let call = json!({ "call": "POST /pay", "body": { "a": [{ "sums": "N" }], "b": "{{gid}}" } });
    let step =
        json!({ "name": "step", "resource": "svc", "kind": "step", "do": call, "undo": call });
    let message = |name: &str| {
        json!({ "name": name, "resource": "svc", "kind": "deliver", "when": "aborted",
            "message": { "type": "Paid", "data": { "sums": "N" } } })
    };
    let begin = json!({ "gid": "t", "open": true, "branches": [step, message("first")] });
    assert!(world.post("/v1/transactions", with_numbers(begin)).await.status.is_success());
    service.hears(1).await;
    for _ in 0..2 {
        let added = world.post("/v1/transactions/t/branches", with_numbers(message("added"))).await;
        assert_eq!(added.status, 200, "{}", added.body);
    }
    world.post("/v1/transactions/t:abort", "").await;
    service.hears(4).await;
    assert_all_have_the_numbers(&service, 4);
}

#[tokio::test]
async fn an_edit_refuses_a_number_that_it_would_round() {
    let (world, _service) = bank().await;
    let edit = json!({ "branch": "pay", "do": { "call": "POST /pay", "body": "N" } });
    let refused = world.post("/v1/transactions/t:edit", with_numbers(edit)).await;
    assert_eq!(refused.code(), "wrong_shape", "{}", refused.body);
    assert!(refused.body["detail"].as_str().unwrap().contains("99999999999999.99"));
}
