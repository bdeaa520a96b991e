//! Starts with a commit, over days and across deployments.

mod chains;
mod pending;
mod repeats;

use serde_json::{Value as Json, json};

use super::apply;
use crate::{
    requests::{Answer, World},
    services::shows,
};

const BEGIN: &str = "/v1/transactions";
const DAY_MS: u64 = 86_400_000;

fn with(mut object: Json, more: Json) -> Json {
    object.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    object
}

fn start(saga: &str, body: Json) -> Json {
    json!({ "name": "next", "kind": "deliver", "resource": "sagas",
        "do": { "call": format!("START /{saga}"), "body": body } })
}

fn wait(fields: Json) -> Json {
    with(json!({ "name": "pause", "kind": "wait" }), fields)
}

#[track_caller]
fn ok(answer: Answer) -> Json {
    assert!(answer.status.is_success(), "{}", answer.body);
    answer.body
}

async fn store(world: &World, definition: Json) {
    ok(apply(world, &definition).await);
}

async fn advance(world: &World, by_ms: u64) {
    ok(world.post("/v1/clock:advance", json!({ "by_ms": by_ms })).await);
}

async fn until_it_waits(world: &World, gid: &str) {
    shows(world, gid, |run| run["waiting"].as_array().is_some_and(|all| !all.is_empty())).await;
}

/// Waits until a transaction has committed, and fails as soon as it is stuck.
async fn until_committed(world: &World, gid: &str) -> Json {
    let run = shows(world, gid, |run| run["state"] == "committed" || run["stuck"] == true).await;
    assert_eq!(run["state"], "committed", "{run}");
    run
}

/// Waits until the start of a transaction is stuck, and returns its last answer.
async fn until_stuck(world: &World, gid: &str) -> String {
    let has_ended = |run: &Json| run["state"] == "committed" || run["state"] == "aborted";
    let run = shows(world, gid, |run| run["stuck"] == true || has_ended(run)).await;
    assert_eq!(run["stuck"], true, "{run}");
    let mut branches = run["branches"].as_array().unwrap().iter();
    branches.find(|branch| branch["name"] == "next").unwrap()["last_answer"].to_string()
}
