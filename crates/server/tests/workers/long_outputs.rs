//! An undo never gets null in place of an output that was too long to be kept.

use serde_json::{Value as Json, json};

use super::{body, done, ended, start, step, take};
use crate::{requests::World, sagas::apply, services::shows};

/// Aborts the run `g`, and gives its stuck undo a shorter output.
async fn undo_with_shorter_output(world: &World) {
    world.post("/v1/transactions/g:abort", json!({})).await;
    let run = shows(world, "g", |run| run["state"] == "aborting" && run["stuck"] == true).await;
    let charge = &run["branches"][0];
    assert!(charge["not_called"].is_string(), "{run}");
    assert!(charge["cure"].as_str().unwrap().contains("--done --output"), "{run}");
    let output = json!({ "id": 7 });
    let resolve =
        json!({ "branch": "charge", "outcome": "committed", "output": output, "reason": "its id" });
    let resolved = world.post("/v1/transactions/g:resolve", resolve).await;
    assert!(resolved.status.is_success(), "{}", resolved.body);
    let undo = take(world, "undo charge").await;
    assert_eq!(body(&undo)["output"], output);
    done(world, &undo, Json::Null).await;
    ended(world, "g", "aborted").await;
}

async fn charge_at_length(world: &World) {
    let output = json!({ "id": 7, "receipt": "x".repeat(70_000) });
    done(world, &take(world, "do charge").await, output).await;
}

#[tokio::test]
async fn the_undo_is_stuck_until_an_operator_gives_an_output() {
    let world = World::new(&[]);
    let wait = json!({ "name": "paid", "kind": "wait", "signal": "payment" });
    start(&world, "g", json!([step("charge", json!({})), wait])).await;
    charge_at_length(&world).await;
    shows(&world, "g", |run| run["branches"][0]["state"] == "done").await;
    undo_with_shorter_output(&world).await;
}

#[tokio::test]
async fn so_is_the_undo_of_a_step_that_has_paused_for_its_output() {
    let world = World::new(&[]);
    let ship = json!({ "do": { "call": "RUN /order/1/ship", "body": { "charge": "{{charge}}" } } });
    let branches = [step("charge", json!({})), step("ship", ship)];
    let stored =
        apply(&world, &json!({ "name": "order", "version": 1, "branches": branches })).await;
    assert_eq!(stored.status, 200, "{}", stored.body);
    world.post("/v1/sagas/order:run", json!({ "gid": "g", "wait": "none" })).await;
    charge_at_length(&world).await;
    shows(&world, "g", |run| run["branches"][0]["waits_for"] == "operator").await;
    undo_with_shorter_output(&world.restart().await).await;
}
