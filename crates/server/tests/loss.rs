//! A node that goes on with an old copy of its log: what it does by itself, and what waits.

use std::path::Path;

use serde_json::{Value as Json, json};

use crate::{
    pauses::Pauses,
    protocols::Bank,
    requests::World,
    service::Service,
    services::{ends, shows},
    steps::{over, patient_step, state, step, well},
};

#[tokio::test]
async fn after_an_accepted_loss_nothing_is_called_until_an_operator_says_so() {
    let (world, service) = over(|heard| match heard.call.as_str() {
        "POST /pay" => (503, json!("later")),
        _ => well(heard),
    })
    .await;
    let steps = [patient_step("book"), patient_step("pay")];
    let body = json!({ "gid": "s1", "wait": "none", "branches": steps });
    world.post("/v1/transactions", &body).await;
    service.hears(2).await;

    // What came after this copy of the log is lost: it may have been paid, or undone.
    let accept = |data: &Path| std::fs::write(data.join("accept-loss"), "").unwrap();
    let world = world.restart_after(accept).await;
    service.answer(well);
    let before = service.calls().len();
    shows(&world, "s1", |shown| shown["stuck"] == true).await;
    let shown = world.get("/v1/transactions/s1").await;
    assert_eq!((state(&shown, "pay"), &shown.body["outcome"]), ("stuck".into(), &json!("unknown")));
    let answer = shown.body["branches"][1]["last_answer"].as_str().unwrap();
    assert!(answer.contains("the node's log has lost its end"), "{answer}");
    // The caller asks again, and gets no other answer; an abort is decided, and undoes nothing.
    let again = json!({ "gid": "s1", "wait": "none", "branches": steps });
    let again = world.post("/v1/transactions", again).await;
    assert_eq!(again.body["outcome"], "unknown", "{}", again.body);
    assert_eq!(service.calls().len(), before, "{:?}", service.calls());

    // It is remembered over a restart, which accepts nothing more.
    let world = world.restart().await;
    shows(&world, "s1", |shown| shown["stuck"] == true).await;
    assert_eq!(service.calls().len(), before, "{:?}", service.calls());
    let retry = json!({ "reason": "looked: not paid" });
    let told = world.post("/v1/transactions/s1:retry", retry).await;
    assert_eq!(told.status.as_u16(), 200, "{}", told.body);
    ends(&world, "s1", "committed").await;
    assert_eq!(service.calls().last().map(String::as_str), Some("do POST /pay"));
    // What begins after the loss is not concerned.
    let body = json!({ "gid": "s2", "branches": [step("book")] });
    let new = world.post("/v1/transactions", body).await;
    assert_eq!(new.body["outcome"], "committed", "{}", new.body);
    assert_ne!(new.body["branches"], Json::Null);
}

/// A commit may have been decided in the part that is lost, and other branches told so.
#[tokio::test]
async fn what_was_prepared_at_an_accepted_loss_is_not_rolled_back_by_itself() {
    let (service, bank) = (Service::start(well).await, Bank::start("shard", &[], None).await);
    let addresses = [("resources.svc.url", &*service.url), ("resources.shard.url", &*bank.url)];
    let world = World::new(&addresses);
    let pauses = Pauses::start();
    while !world.get("/readyz").await.status.is_success() {
        pauses.wait().await;
    }
    let pay = json!({ "name": "pay", "resource": "shard",
        "keys": [{ "op": "add", "key": "alice", "by": 1 }] });
    let body = json!({ "gid": "p1", "branches": [step("book"), pay] });
    let ended = world.post("/v1/transactions", &body).await;
    assert_eq!(ended.body["outcome"], "committed", "{}", ended.body);
    let held = json!({ "gid": "p2", "hold": true, "branches": body["branches"] });
    let held = world.post("/v1/transactions", held).await;
    assert_eq!(held.body["state"], "held", "{}", held.body);

    let accept = |data: &Path| std::fs::write(data.join("accept-loss"), "").unwrap();
    let world = world.restart_after(accept).await;
    let shown = shows(&world, "p2", |shown| shown["stuck"] == true).await;
    assert_eq!(shown["outcome"], "unknown", "{shown}");
    let prepared = bank.get("/v1/branches").await;
    assert_eq!(prepared["in_doubt"].as_array().unwrap().len(), 1, "{prepared}");
    // Nor is the shard told so if it asks, about this branch or one that the copy does not know.
    let id = held.body["branches"][1]["id"].as_str().unwrap();
    let (cluster_and_epoch, _) = id.rsplit_once('_').unwrap().0.rsplit_once('_').unwrap();
    for branch in [id.to_owned(), format!("{cluster_and_epoch}_999_0")] {
        let told = world.get(&format!("/v1/inquiries/{branch}")).await;
        assert_eq!((told.status.as_u16(), told.code()), (409, "ran_before_loss"), "{branch}");
    }
    // What had ended before is known as ever.
    let ended = world.get("/v1/transactions/p1").await;
    assert_eq!(ended.body["outcome"], "committed", "{}", ended.body);

    let retry = json!({ "reason": "looked: nothing was committed" });
    let told = world.post("/v1/transactions/p2:retry", retry).await;
    assert_eq!(told.status.as_u16(), 200, "{}", told.body);
    ends(&world, "p2", "aborted").await;
    let prepared = bank.get("/v1/branches").await;
    assert_eq!(prepared["in_doubt"], json!([]), "{prepared}");
}

/// Its later steps may be done, and an abort would not undo them.
#[tokio::test]
async fn no_deadline_runs_while_a_saga_waits_for_an_operator() {
    let (world, service) = over(|_| (503, json!("later"))).await;
    let steps = [patient_step("book"), patient_step("pay")];
    for gid in ["s1", "s2"] {
        let body = json!({ "gid": gid, "wait": "none", "deadline_ms": 600_000, "branches": steps });
        world.post("/v1/transactions", &body).await;
        shows(&world, gid, |shown| shown["deadline_at_ms"].is_u64()).await;
    }
    let accept = |data: &Path| std::fs::write(data.join("accept-loss"), "").unwrap();
    let world = world.restart_after(accept).await;
    let shown = shows(&world, "s1", |shown| shown["stuck"] == true).await;
    assert_eq!(shown["deadline_at_ms"], Json::Null, "{shown}");

    world.post("/v1/transactions/s1:retry", json!({ "reason": "looked" })).await;
    shows(&world, "s1", |shown| shown["deadline_at_ms"].is_u64()).await;
    service.answer(well);
    ends(&world, "s1", "committed").await;

    // One that an operator has resolved to its end waits no more either.
    shows(&world, "s2", |shown| shown["stuck"] == true).await;
    assert_eq!(world.get("/v1/loss").await.body["held"], json!(["s2"]));
    for branch in ["book", "pay"] {
        let done = json!({ "branch": branch, "outcome": "committed", "reason": "seen there" });
        shows(&world, "s2", |shown| shown["stuck"] == true).await;
        let told = world.post("/v1/transactions/s2:resolve", done).await;
        assert_eq!(told.status.as_u16(), 200, "{}", told.body);
    }
    assert_eq!(world.get("/v1/loss").await.body["held"], json!([]));
}
