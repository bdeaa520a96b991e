//! The limits of steps at services, and waits for a service's own rate.

use serde_json::{Value as Json, json};

use super::{
    apply,
    suspensions::{booking, ends, shop, start, waits},
};
use crate::{requests::World, services::shows};

pub const LIMITED: &str = "its turn under the `limit` of its step";

async fn limit_charge(world: &World, version: u32, limit: Json) {
    let mut saga = booking();
    saga["version"] = json!(version);
    saga["branches"][1]["limit"] = limit;
    let applied = apply(world, &saga).await;
    assert_eq!(applied.status, 200, "{}", applied.body);
}

#[tokio::test]
async fn a_limit_changes_without_a_version_and_the_highest_version_decides() {
    let (world, service) = shop(&[("resources.pay.call_timeout_ms", "60000")]).await;
    let charges = || service.heard().iter().filter(|it| it.call == "POST /charge").count();
    service.answer(|heard| (if heard.call == "POST /charge" { 0 } else { 200 }, Json::Null));
    limit_charge(&world, 1, json!({ "concurrency": 1 })).await;
    let shown = world.get("/v1/sagas/booking").await.body["definition"].take();
    assert_eq!(shown["defaults"]["steps"]["charge"]["limit"], json!({ "concurrency": 1 }));
    assert_eq!(world.post("/v1/sagas/booking:compare", booking()).await.status, 200);

    start(&world, "booking", "first").await;
    service.hears(2).await;
    for gid in ["second", "third"] {
        start(&world, "booking", gid).await;
        waits(&world, gid, 1, LIMITED).await;
    }
    assert_eq!(charges(), 1);
    limit_charge(&world, 2, json!({ "concurrency": 2 })).await;
    service.hears(5).await;
    // The lower version's limit no longer counts.
    limit_charge(&world, 1, Json::Null).await;
    start(&world, "booking", "fourth").await;
    waits(&world, "fourth", 1, LIMITED).await;
    assert_eq!(charges(), 2);

    service.answer(|_| (200, Json::Null));
    limit_charge(&world, 2, Json::Null).await;
    ends(&world, "fourth", "committed").await;
}

#[tokio::test]
async fn a_rate_outlasts_a_restart_and_keeps_no_other_step_waiting() {
    let (world, service) = shop(&[]).await;
    limit_charge(&world, 1, json!({ "rate": "1/h" })).await;
    let world = world.restart().await;
    let gids = ["a", "b", "c", "d", "e", "f"];
    let mut waiting = 0;
    for gid in gids {
        start(&world, "booking", gid).await;
        let is_settled =
            |run: &Json| run["state"] == "committed" || run["branches"][1]["waits_for"] == LIMITED;
        waiting += usize::from(shows(&world, gid, is_settled).await["state"] == "running");
    }
    // Each of at most three nodes has its part of the rate.
    let charges = service.heard().iter().filter(|it| it.call == "POST /charge").count();
    assert!(waiting >= 3 && charges <= 3, "{:?}", service.calls());
    limit_charge(&world, 1, json!({ "rate": "1000/s" })).await;
    for gid in gids {
        ends(&world, gid, "committed").await;
    }
}

#[tokio::test]
async fn a_wrong_limit_is_refused_with_its_field() {
    let (world, _service) = shop(&[]).await;
    for (limit, cause) in [
        (json!({}), "`limit` is empty"),
        (json!({ "concurrency": 0 }), "`limit.concurrency` is 0; the range is 1 to 10000"),
        (json!({ "rate": "fast" }), "`limit.rate` is \"fast\""),
        (json!({ "rate": "1/d" }), "between `1/h` and"),
        (json!({ "concurency": 3 }), "did you mean `concurrency`?"),
    ] {
        let mut saga = booking();
        saga["branches"][1]["limit"] = limit;
        let refused = apply(&world, &saga).await.body;
        assert!(refused["detail"].as_str().unwrap().contains(cause), "{refused}");
        let transaction = json!({ "branches": [saga["branches"][1]] });
        assert_eq!(world.post("/v1/transactions", transaction).await.code(), "wrong_shape");
    }
    let wait = json!({ "name": "w", "kind": "wait", "delay": "1s", "limit": { "concurrency": 1 } });
    let saga = json!({ "name": "other", "version": 1, "branches": [wait] });
    assert_eq!(apply(&world, &saga).await.code(), "bad_saga");
}

#[tokio::test]
async fn no_step_pauses_because_it_waits_for_its_service_s_rate() {
    let (world, service) = shop(&[("resources.pay.rate", "10/s")]).await;
    let mut saga = booking();
    saga["version"] = json!(2);
    saga["branches"][1]["retry"] = json!({ "within": "4s", "call": "4s" });
    saga["branches"][1]["on_exhausted"] = json!("pause");
    assert_eq!(apply(&world, &saga).await.status, 200);
    let gids = Vec::from_iter((0..80).map(|number| format!("run-{number}")));
    futures_util::future::join_all(gids.iter().map(|gid| start(&world, "booking", gid))).await;
    for gid in &gids {
        let run =
            shows(&world, gid, |run| run["state"] == "committed" || run["stuck"] == true).await;
        assert_eq!(run["state"], "committed", "{run}");
    }
    assert_eq!(service.heard().len(), 3 * gids.len());
}
