//! Suspended sagas, steps and resources.

use serde_json::{Value as Json, json};

use super::apply;
use crate::{requests::World, service::Service, services::shows};

pub const SUSPENDED: &str = "the end of a suspension, which `handfast status` shows";

/// A wait that used any attempt would abort the run.
pub fn booking() -> Json {
    json!({ "name": "booking", "version": 1, "branches": [
        { "name": "seat", "resource": "hall", "kind": "step", "do": "POST /seat",
            "undo": "POST /free" },
        { "name": "charge", "resource": "pay", "kind": "step", "do": "POST /charge",
            "undo": "POST /refund", "retry": { "attempts": 1 } },
        { "name": "mail", "resource": "hall", "kind": "deliver", "do": "POST /mail" }] })
}

pub async fn shop(flags: &[(&str, &str)]) -> (World, Service) {
    let service = Service::start(|_| (200, Json::Null)).await;
    let urls = [("resources.hall.url", &*service.url), ("resources.pay.url", &*service.url)];
    let world = World::new(&[&urls[..], flags].concat());
    assert_eq!(apply(&world, &booking()).await.status, 200);
    (world, service)
}

pub async fn start(world: &World, saga: &str, gid: &str) {
    let run = json!({ "gid": gid, "wait": "none", "input": {} });
    world.post(&format!("/v1/sagas/{saga}:run"), run).await.assert_has_begun();
}

pub async fn suspend(world: &World, target: Json) {
    let answer = world.post("/v1/suspensions", target).await;
    assert_eq!(answer.status, 200, "{}", answer.body);
}

pub async fn resume(world: &World, target: Json) -> usize {
    world.post("/v1/suspensions:resume", target).await.body.as_array().unwrap().len()
}

pub async fn waits(world: &World, gid: &str, branch: usize, cause: &str) {
    shows(world, gid, |run| run["branches"][branch]["waits_for"] == cause).await;
}

pub async fn ends(world: &World, gid: &str, state: &str) {
    shows(world, gid, |run| run["state"] == state).await;
}

fn calls_of(service: &Service, gid: &str) -> Vec<String> {
    service.heard().into_iter().filter(|it| it.gid == gid).map(|it| it.call).collect()
}

#[tokio::test]
async fn a_suspended_step_waits_across_a_restart_and_its_run_can_be_cancelled() {
    let (world, service) = shop(&[]).await;
    suspend(&world, json!({ "saga": "booking", "step": "charge", "reason": "maintenance" })).await;
    for gid in ["kept", "cancelled"] {
        start(&world, "booking", gid).await;
        waits(&world, gid, 1, SUSPENDED).await;
    }
    assert_eq!(world.post("/v1/transactions/cancelled:abort", json!({})).await.status, 200);
    ends(&world, "cancelled", "aborted").await;
    assert_eq!(calls_of(&service, "cancelled"), ["POST /seat", "POST /free"]);

    let world = world.restart().await;
    waits(&world, "kept", 1, SUSPENDED).await;
    let shown = world.get("/v1/overview").await.body["suspensions"].take();
    assert_eq!([&shown[0]["step"], &shown[0]["reason"]], ["charge", "maintenance"]);
    assert_eq!(world.get("/v1/suspensions").await.body, shown);
    assert_eq!(calls_of(&service, "kept"), ["POST /seat"]);

    assert_eq!(resume(&world, json!({ "saga": "booking" })).await, 1);
    ends(&world, "kept", "committed").await;
    assert_eq!(calls_of(&service, "kept"), ["POST /seat", "POST /charge", "POST /mail"]);
    assert_eq!(resume(&world, json!({ "saga": "booking" })).await, 0);
    let trail = world.get("/v1/audit").await.body.to_string();
    assert!(
        trail.contains("POST /v1/suspensions") && trail.contains(r#""step":"charge""#),
        "{trail}"
    );
}

#[tokio::test]
async fn a_suspended_resource_also_holds_undos_and_deliveries_back() {
    let (world, service) = shop(&[]).await;
    suspend(&world, json!({ "resource": "pay" })).await;
    for gid in ["kept", "cancelled"] {
        start(&world, "booking", gid).await;
        waits(&world, gid, 1, SUSPENDED).await;
    }
    suspend(&world, json!({ "resource": "hall" })).await;
    assert_eq!(world.post("/v1/transactions/cancelled:abort", json!({})).await.status, 200);
    waits(&world, "cancelled", 0, SUSPENDED).await;
    resume(&world, json!({ "resource": "pay" })).await;
    waits(&world, "kept", 2, SUSPENDED).await;
    assert_eq!(service.heard().len(), 3, "{:?}", service.calls());

    resume(&world, json!({ "resource": "hall" })).await;
    ends(&world, "kept", "committed").await;
    ends(&world, "cancelled", "aborted").await;
    assert_eq!(service.heard().len(), 5, "{:?}", service.calls());
}

#[tokio::test]
async fn a_deadline_runs_on_and_an_operator_can_resolve_a_suspended_delivery() {
    let (world, service) = shop(&[("test_clock", "true")]).await;
    let mut hurried = booking();
    (hurried["name"], hurried["deadline"]) = (json!("hurried"), json!("1h"));
    assert_eq!(apply(&world, &hurried).await.status, 200);
    suspend(&world, json!({ "saga": "hurried" })).await;
    suspend(&world, json!({ "saga": "booking", "step": "mail" })).await;
    start(&world, "hurried", "late").await;
    start(&world, "booking", "mailed").await;
    waits(&world, "late", 0, SUSPENDED).await;
    waits(&world, "mailed", 2, SUSPENDED).await;

    assert_eq!(world.post("/v1/clock:advance", json!({ "by_ms": 3_700_000 })).await.status, 200);
    ends(&world, "late", "aborted").await;
    assert_eq!(calls_of(&service, "late"), [""; 0]);
    let by_hand = json!({ "branch": "mail", "outcome": "committed", "reason": "sent by hand" });
    let resolved = world.post("/v1/transactions/mailed:resolve?anyway=true", by_hand).await;
    assert_eq!(resolved.status, 200, "{}", resolved.body);
    ends(&world, "mailed", "committed").await;
    assert_eq!(calls_of(&service, "mailed"), ["POST /seat", "POST /charge"]);
}

#[tokio::test]
async fn more_runs_wait_than_may_be_open_and_all_go_on() {
    let (world, service) = shop(&[("open_max", "32")]).await;
    suspend(&world, json!({ "saga": "booking", "step": "charge" })).await;
    let gids = Vec::from_iter((0..120).map(|number| format!("run-{number}")));
    for gid in &gids {
        start(&world, "booking", gid).await;
        waits(&world, gid, 1, SUSPENDED).await;
    }
    resume(&world, json!({ "saga": "booking", "step": "charge" })).await;
    for gid in &gids {
        ends(&world, gid, "committed").await;
    }
    assert_eq!(service.heard().len(), 3 * gids.len());
}

#[tokio::test]
async fn a_mistyped_target_is_refused_with_its_cure() {
    let (world, _service) = shop(&[]).await;
    for (target, code, cure) in [
        (json!({}), "wrong_shape", "for example"),
        (json!({ "step": "charge", "resource": "pay" }), "wrong_shape", "for example"),
        (json!({ "saga": "booking", "resource": "pay" }), "wrong_shape", "for example"),
        (json!({ "saga": "booking@1" }), "no_such_saga", "/v1/sagas"),
        (json!({ "saga": "booking", "step": "chrge" }), "no_such_branch", "`charge`"),
        (json!({ "resource": "hal" }), "no_such_resource", "`hall`"),
    ] {
        for path in ["/v1/suspensions", "/v1/suspensions:resume"] {
            let answer = world.post(path, &target).await;
            assert_eq!(answer.code(), code, "{target}");
            assert!(answer.body["cure"].as_str().unwrap().contains(cure), "{}", answer.body);
        }
    }
    assert_eq!(world.get("/v1/suspensions").await.body, json!([]));
    suspend(&world, json!({ "saga": "booking" })).await;
    let one_step = json!({ "saga": "booking", "step": "charge" });
    assert_eq!(world.post("/v1/suspensions:resume", one_step).await.code(), "wrong_state");
}

/// Its time for the votes would run out, and abort the run.
#[tokio::test]
async fn a_reservation_does_not_wait() {
    let (world, _service) = shop(&[]).await;
    let mut hold = json!({ "name": "hold", "version": 1, "branches": [{ "name": "room",
        "resource": "hall", "try": "POST /try", "confirm": "POST /ok", "cancel": "POST /no" }] });
    assert_eq!(apply(&world, &hold).await.status, 200);
    suspend(&world, json!({ "saga": "hold" })).await;
    suspend(&world, json!({ "resource": "hall" })).await;
    start(&world, "hold", "run").await;
    ends(&world, "run", "committed").await;
    hold["branches"][0]["limit"] = json!({ "rate": "1/s" });
    assert_eq!(apply(&world, &hold).await.code(), "bad_saga");
}
