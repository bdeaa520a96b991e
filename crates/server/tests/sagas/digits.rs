//! A number reaches a participant as its request has written it.

use serde_json::json;

use super::{
    apply,
    outbox::shop::{SERVERS, Shop},
};
use crate::{deadlocks::Database, requests::World, service::Service, services::ends};

/// The first two are the same float. The others lose a zero, an exponent, and their last digits.
const NUMBERS: &str = "[99999999999999.99,99999999999999.98,10.50,1e2,123456789012345678901234]";

async fn bank() -> (World, Service) {
    bank_with(&[]).await
}

async fn bank_with(flags: &[(&str, &str)]) -> (World, Service) {
    let service = Service::start(|_| (200, json!({}))).await;
    let world = World::new(&[&[("resources.svc.url", &*service.url)], flags].concat());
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
    let edit = json!({ "reason": "another sum", "branch": { "name": "pay", "resource": "svc",
        "kind": "step", "do": { "call": "POST /pay", "body": "N" } } });
    let refused = world.post("/v1/transactions/t:edit", with_numbers(edit)).await;
    assert_eq!(refused.code(), "wrong_shape", "{}", refused.body);
    assert!(refused.body["detail"].as_str().unwrap().contains("99999999999999.99"));
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_an_outbox_table_keep_their_digits() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, service) = bank_with(&shop.flags()).await;
    let rows = [
        json!({ "start": "pay", "gid": "row", "input": { "sums": "N" } }),
        json!({ "deliver": "svc", "do": { "call": "POST /pay", "body": "N" } }),
    ];
    shop.run(&shop.insertion_of_texts(rows.map(with_numbers))).await;
    service.hears(2).await;
    ends(&world, "row", "committed").await;
    assert_all_have_the_numbers(&service, 2);
}

#[tokio::test]
async fn parameters_of_statements_keep_their_digits() {
    for (server, marker) in SERVERS.into_iter().zip(["$1", "?"]) {
        let Some(database) = Database::new(server, 0).await else { continue };
        let table = &database.table;
        database.run(&format!("ALTER TABLE {table} ADD amount DECIMAL(20, 2)")).await;
        let world = World::new(&[("resources.db.url", &database.url)]);
        let set = json!([format!("UPDATE {table} SET amount = {marker}"), ["N"]]);
        let request = json!({ "ack": "applied",
            "branches": [{ "name": "set", "resource": "db", "sql": [set] }] });
        let request = request.to_string().replace(r#""N""#, "99999999999999.99");
        assert_eq!(world.post("/v1/transactions", request).await.status, 200);
        let exact = format!("SELECT id FROM {table} WHERE id = 1 AND amount = 99999999999999.99");
        assert_eq!(database.run(&exact).await, Some(1), "{server}");
    }
}
