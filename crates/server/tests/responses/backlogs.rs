//! Deliveries and undos that sleep while their service fails.

use serde_json::{Value as Json, json};

use super::{answering, mail, only, run, step, until};
use crate::{requests::World, service::Service, services::ends};

/// More runs than `open_max` allows.
const RUNS: usize = 20;

/// One call of each queue waits in memory, and four failed runs make its target count as failing.
fn small_world(service: &Service, waiting_max: &str) -> World {
    let url = ("resources.svc.url", &*service.url);
    World::new(&[url, ("open_max", "16"), ("waiting_max", waiting_max)])
}

fn mail_with_key(key: Option<&str>) -> Json {
    let mut mail = mail(json!({ "retry": { "first": "20ms", "cap": "20ms" } }));
    if let Some(key) = key {
        mail["order_key"] = key.into();
    }
    mail
}

/// Starts a run, and waits until its first branch is queued or has failed.
async fn add(world: &World, gid: &str, branch: Json) {
    let answer = run(world, gid, &[branch]).await;
    assert_eq!(answer.status, 200, "{gid}: {}", answer.body);
    let waits = |it: &Json| it["waits_for"].is_string() || it["last_answer"].is_string();
    until(world, gid, |it| waits(&it["branches"][0])).await;
}

fn gids() -> Vec<String> {
    (0..RUNS).map(|number| format!("m{number}")).collect()
}

#[tokio::test]
async fn bad_messages_at_both_ends_of_a_backlog_do_not_hold_it_back() {
    let service = answering("POST /mail", 503, Json::Null).await;
    let world = small_world(&service, "100");
    add(&world, "bad-first", mail_with_key(None)).await;
    for gid in gids() {
        add(&world, &gid, mail_with_key(None)).await;
    }
    add(&world, "bad-last", mail_with_key(None)).await;
    until(&world, "m9", |it| it["branches"][0]["waits_for"] == "its turn in the backlog of `svc`")
        .await;
    service.answer(|heard| (if heard.gid.starts_with("bad") { 503 } else { 200 }, Json::Null));
    for gid in gids() {
        ends(&world, &gid, "committed").await;
    }
}

#[tokio::test]
async fn sleeping_deliveries_keep_their_order_across_a_restart_and_can_be_resolved() {
    let service = answering("POST /mail", 503, Json::Null).await;
    let world = small_world(&service, "100");
    let mut expected = gids();
    for gid in &expected {
        add(&world, gid, mail_with_key(Some("ann"))).await;
    }
    let world = world.restart().await;
    let resolved = expected.remove(5);
    let command = json!({ "branch": "mail", "outcome": "committed", "reason": "sent by post" });
    let answer = world.post(&format!("/v1/transactions/{resolved}:resolve"), command).await;
    assert_eq!(answer.status, 200, "{}", answer.body);
    service.answer(only("", 200, Json::Null));
    ends(&world, expected.last().unwrap(), "committed").await;
    let mut heard: Vec<_> = service.heard().into_iter().map(|heard| heard.gid).collect();
    heard.dedup();
    assert_eq!(heard, expected);
}

#[tokio::test]
async fn undos_outlast_an_outage() {
    let service = Service::start(|heard| match &*heard.call {
        "POST /stock" => (200, Json::Null),
        "POST /card" => (409, Json::Null),
        _ => (503, Json::Null),
    });
    let service = service.await;
    let world = small_world(&service, "100");
    for gid in gids() {
        let answer = run(&world, &gid, &[step("stock", json!({})), step("card", json!({}))]).await;
        assert_eq!(answer.code(), "service_refused", "{gid}: {}", answer.body);
    }
    service.answer(only("", 200, Json::Null));
    for gid in gids() {
        ends(&world, &gid, "aborted").await;
    }
}

#[tokio::test]
async fn at_waiting_max_only_new_work_for_the_backlog_is_refused() {
    let service = answering("POST /mail", 503, Json::Null).await;
    let world = small_world(&service, "1");
    for gid in ["called", "held", "asleep"] {
        add(&world, gid, mail_with_key(Some("ann"))).await;
    }
    // This look follows the turn in which the delivery falls asleep.
    world.get("/v1/transactions/asleep").await;
    let refused = run(&world, "more", &[mail_with_key(Some("ann"))]).await;
    assert_eq!((refused.status.as_u16(), refused.code()), (503, "busy"));
    assert!(refused.body.to_string().contains("`waiting_max`"), "{}", refused.body);
    assert_eq!(run(&world, "asleep", &[mail_with_key(Some("ann"))]).await.status, 200, "a repeat");
    assert_eq!(run(&world, "other", &[mail_with_key(Some("bob"))]).await.status, 200);
}
