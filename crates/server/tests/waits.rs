//! Sagas that wait, choose a path, and run on plain databases.

mod conditions;
mod fallbacks;
mod items;
mod no_return;
mod null_outputs;
mod refusals;
mod repairs;
mod replies;
mod reschedule;
mod several_signals;
mod signals;
mod sql;
mod times;
mod values;

use serde_json::{Value as Json, json};

use crate::{
    requests::{Answer, World},
    service::{Heard, Service},
    services::shows,
};

const DAY_MS: u64 = 86_400_000;

/// A node with a test clock, over a service.
async fn over(answers: impl Fn(&Heard) -> (u16, Json) + Send + Sync + 'static) -> (World, Service) {
    let service = Service::start(answers).await;
    (World::new(&[("resources.svc.url", &service.url), ("test_clock", "true")]), service)
}

/// An object with more fields, or other values of them.
fn with(mut object: Json, more: Json) -> Json {
    object.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    object
}

fn wait(name: &str, fields: Json) -> Json {
    with(json!({ "name": name, "kind": "wait" }), fields)
}

fn deliver(name: &str, fields: Json) -> Json {
    let call = format!("POST /{name}");
    with(json!({ "name": name, "resource": "svc", "kind": "deliver", "do": call }), fields)
}

async fn begin(world: &World, gid: &str, branches: Json) -> Answer {
    world.post("/v1/transactions", json!({ "gid": gid, "branches": branches })).await
}

/// Begins a transaction without waiting for its outcome.
async fn start(world: &World, gid: &str, branches: Json) {
    let body = json!({ "gid": gid, "wait": "none", "branches": branches });
    expect(&world.post("/v1/transactions", body).await, 202, "");
}

async fn tell(world: &World, gid: &str, verb: &str, body: Json) -> Answer {
    world.post(&format!("/v1/transactions/{gid}:{verb}"), body).await
}

/// Returns the time after that.
async fn advance(world: &World, by_ms: u64) -> u64 {
    let clock = world.post("/v1/clock:advance", json!({ "by_ms": by_ms })).await;
    clock.body["now_ms"].as_u64().unwrap_or_else(|| panic!("{}", clock.body))
}

/// Waits until a branch waits, and returns for what.
async fn waiting(world: &World, gid: &str, branch: &str) -> Json {
    let find = |shown: &Json| {
        shown["waiting"].as_array()?.iter().find(|one| one["branch"] == branch).cloned()
    };
    find(&shows(world, gid, |shown| find(shown).is_some()).await).unwrap()
}

async fn ended(world: &World, gid: &str, state: &str) -> Json {
    shows(world, gid, |shown| shown["state"] == state).await
}

#[track_caller]
fn expect(answer: &Answer, status: u16, code: &str) {
    assert_eq!((answer.status.as_u16(), answer.code()), (status, code), "{}", answer.body);
}

#[track_caller]
fn receipt(answer: &Answer, branch: &str, status: &str) {
    expect(answer, 200, "");
    let Answer { body, .. } = answer;
    assert_eq!((&body["branch"], &body["status"]), (&json!(branch), &json!(status)), "{body}");
}

#[track_caller]
fn says(answer: &Answer, words: &str) {
    let detail = answer.body["detail"].as_str().unwrap_or_default();
    assert!(detail.contains(words), "{words:?} is not in {}", answer.body);
}
