//! A 202 without a rule may mean "accepted", so its call is not sent again.

use serde_json::{Value as Json, json};

use super::{mail, step};
use crate::{
    requests::World,
    service::Service,
    services::{ends, shows},
};

const HOUR_MS: u64 = 3_600_000;

fn count(service: &Service, call: &str) -> usize {
    service.heard().iter().filter(|heard| heard.call == call).count()
}

async fn begin(call: &'static str, body: Json, branches: Json) -> (World, Service) {
    let service = Service::start(move |heard| match heard.call.as_str() {
        heard if heard == call => (202, body.clone()),
        "POST /refused" => (422, Json::Null),
        _ => (200, Json::Null),
    })
    .await;
    let world = World::new(&[("resources.svc.url", &service.url), ("test_clock", "true")]);
    let run = json!({ "gid": "g", "wait": "none", "deadline": "7d", "branches": branches });
    let begun = world.post("/v1/transactions", run).await;
    // A run that has aborted before its start is answered is shown in the problem.
    let has_aborted = begun.body["transaction"]["outcome"] == "aborted";
    assert!(begun.status.is_success() || has_aborted, "{}", begun.body);
    (world, service)
}

#[tokio::test]
async fn only_an_operator_sends_it_again() {
    let items = json!({ "for_each": "[1, 2]" });
    let pivot = json!({ "name": "mail", "resource": "svc", "kind": "step", "do": "POST /mail",
        "no_return": true });
    for (call, branches, outcome) in [
        ("POST /mail", json!([step("mail", json!({}))]), "committed"),
        ("POST /mail", json!([pivot]), "committed"),
        ("POST /mail", json!([mail(json!({}))]), "committed"),
        ("POST /mail", json!([mail(items.clone())]), "committed"),
        ("POST /mail", json!([step("mail", items)]), "committed"),
        ("DELETE /mail", json!([step("mail", json!({})), step("refused", json!({}))]), "aborted"),
    ] {
        let (mut world, service) = begin(call, Json::Null, branches).await;
        for calls in 1..=2 {
            let is_stuck = |run: &Json| run["branches"][0]["state"] == "stuck";
            service.hears(calls).await;
            let run = shows(&world, "g", is_stuck).await;
            let cause = run["branches"][0]["last_answer"].as_str().unwrap();
            assert!(cause.contains("responses: {done: [202]}"), "{run}");
            world.post("/v1/clock:advance", json!({ "by_ms": HOUR_MS })).await;
            world = world.restart().await;
            let run = shows(&world, "g", is_stuck).await;
            assert_eq!(run["branches"][0]["next_attempt_at_ms"], Json::Null, "{run}");
            assert_eq!(count(&service, call), calls, "{run}");
            if calls == 1 {
                world.post("/v1/transactions/g:retry", json!({})).await;
            }
        }
        let resolve = json!({ "branch": "mail", "outcome": outcome, "reason": "it is accepted" });
        let resolved = world.post("/v1/transactions/g:resolve?anyway=true", resolve).await;
        assert!(resolved.status.is_success(), "{}", resolved.body);
        ends(&world, "g", outcome).await;
        assert_eq!(count(&service, call), 2);
    }
}

#[tokio::test]
async fn a_service_that_asks_for_it_or_has_a_barrier_is_called_again() {
    for headers in [json!({ "retry-after": "0.1" }), json!({ "handfast-answer": "done" })] {
        for branch in [step("mail", json!({})), mail(json!({}))] {
            let body = json!({ "@headers": headers });
            let (world, service) = begin("POST /mail", body, json!([branch])).await;
            service.hears(1).await;
            service.answer(|_| (200, Json::Null));
            ends(&world, "g", "committed").await;
        }
    }
}

#[tokio::test]
async fn a_reservation_is_cancelled() {
    let reservation = json!({ "name": "seat", "resource": "svc", "kind": "prepare",
        "try": "POST /try", "confirm": "POST /confirm", "cancel": "POST /cancel" });
    let (world, service) = begin("POST /try", Json::Null, json!([reservation])).await;
    ends(&world, "g", "aborted").await;
    assert_eq!(service.calls(), ["try POST /try", "cancel POST /cancel"]);
}
