//! An operator moves the time of a wait, or of a delayed delivery.

use axum::{body::Body, http::Request};
use chrono::DateTime;
use serde_json::json;

use super::{
    DAY_MS, advance, deliver, ended, expect, over, receipt, says, start, tell, wait, waiting,
};
use crate::steps::well;

fn time(at_ms: u64) -> String {
    DateTime::from_timestamp_millis(at_ms.cast_signed()).unwrap().to_rfc3339()
}

#[tokio::test]
async fn a_wait_is_extended_and_a_delivery_is_sent_now() {
    let (world, service) = over(well).await;
    let review = wait("review", json!({ "signal": "approved", "within": "1d" }));
    start(&world, "t", json!([review, deliver("survey", json!({ "delay": "7d" }))])).await;
    let until_ms = waiting(&world, "t", "review").await["until_ms"].as_u64().unwrap() + 2 * DAY_MS;
    let to =
        |branch: &str, until: &str| json!({ "branch": branch, "until": until, "reason": "ill" });
    expect(&tell(&world, "t", "reschedule", to("survey", "now")).await, 409, "wrong_state");
    expect(&tell(&world, "t", "reschedule", to("review", &time(1))).await, 422, "bad_time");
    expect(&tell(&world, "t", "reschedule?dry_run=true", to("review", "now")).await, 200, "");
    expect(&tell(&world, "t", "reschedule", to("review", &time(until_ms))).await, 200, "");
    let world = world.restart().await;
    advance(&world, 2 * DAY_MS).await;
    assert_eq!(waiting(&world, "t", "review").await["until_ms"], until_ms);
    receipt(&tell(&world, "t", "signal", json!({ "name": "approved" })).await, "review", "taken");
    waiting(&world, "t", "survey").await;
    expect(&tell(&world, "t", "reschedule", to("survey", "now")).await, 200, "");
    ended(&world, "t", "committed").await;
    assert_eq!(service.calls(), ["do POST /survey"]);
    let last = &world.get("/v1/audit").await.body["entries"][0];
    assert_eq!(last["command"], "POST /v1/transactions/{gid}:reschedule");
    assert_eq!((&last["arguments"]["until"], &last["reason"]), (&json!("now"), &json!("ill")));
}

#[tokio::test]
async fn the_runs_of_one_version_are_listed_and_their_deadline_holds() {
    let (world, _service) = over(well).await;
    for version in [1, 12] {
        let branches = [wait("review", json!({ "signal": "approved", "within": "1d" }))];
        let saga =
            json!({ "name": "s", "version": version, "deadline": "2d", "branches": branches });
        let put = Request::put("/v1/sagas/s").header("content-type", "application/json");
        expect(&world.send(put.body(Body::from(saga.to_string())).unwrap()).await, 200, "");
        world.post("/v1/sagas/s:run", json!({ "gid": format!("v{version}") })).await;
    }
    for (saga, gids) in [("s@1", vec!["v1"]), ("s@12", vec!["v12"]), ("s", vec!["v12", "v1"])] {
        let page = world.get(&format!("/v1/transactions?state=open&saga={saga}")).await.body;
        let lines = page["transactions"].as_array().unwrap();
        assert_eq!(Vec::from_iter(lines.iter().map(|line| line["gid"].clone())), gids);
    }
    let until = time(advance(&world, 1).await + 3 * DAY_MS);
    let late =
        tell(&world, "v1", "reschedule", json!({ "branch": "review", "until": until })).await;
    says(&late, "deadline aborts it before that");
    tell(&world, "v1", "reschedule", json!({ "branch": "review", "until": "now" })).await;
    assert_eq!(ended(&world, "v1", "aborted").await["reason"]["code"], "wait_timeout");
}
