//! Ordered deliveries: one after the other in each lane, also over a restart.

use std::sync::atomic::{AtomicUsize, Ordering};

use handfast_testkit::Relay;
use serde_json::{Value as Json, json};

use crate::{
    deadlocks::Database,
    pauses::Pauses,
    requests::World,
    service::{Heard, Service},
    services::{ends, shows},
};

fn well(_: &Heard) -> (u16, Json) {
    (200, Json::Null)
}

/// A message alone; its data say which.
fn message(gid: &str, key: &str) -> Json {
    json!({ "gid": gid, "branches": [delivery(key)] })
}

fn delivery(key: &str) -> Json {
    json!({ "name": "tell", "resource": "svc", "kind": "deliver", "do": "POST /told",
        "order_key": key, "retry": { "first_ms": 20, "cap_ms": 50 } })
}

async fn send(world: &World, message: Json) {
    let answer = world.post("/v1/transactions", message).await;
    assert_eq!(answer.body["outcome"], "committed", "{}", answer.body);
}

fn gids(service: &Service) -> Vec<String> {
    service.heard().into_iter().map(|heard| heard.gid).collect()
}

#[tokio::test]
async fn a_delivery_waits_until_the_one_before_it_has_arrived() {
    let fails = AtomicUsize::new(3);
    let service = Service::start(move |heard| {
        let again = heard.gid == "m0"
            && fails
                .try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1))
                .is_ok();
        (if again { 500 } else { 200 }, Json::Null)
    });
    let service = service.await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    for number in 0..4 {
        send(&world, message(&format!("m{number}"), "k")).await;
    }
    ends(&world, "m3", "committed").await;
    assert_eq!(gids(&service), ["m0", "m0", "m0", "m0", "m1", "m2", "m3"]);
}

#[tokio::test]
async fn a_stuck_delivery_holds_up_its_lane_only_until_it_is_resolved() {
    let service = Service::start(|heard| match heard.gid.as_str() {
        "stuck" => (404, json!("no such path")),
        _ => (200, Json::Null),
    });
    let service = service.await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    send(&world, message("stuck", "k")).await;
    send(&world, message("behind", "k")).await;
    send(&world, message("last", "k")).await;
    for other in ["other-1", "other-2"] {
        send(&world, message(other, "another")).await;
        ends(&world, other, "committed").await;
    }
    assert!(!gids(&service).contains(&"behind".into()), "{:?}", gids(&service));
    // One that waits in the middle is taken out, and nothing leaves for that.
    let word = |reason: &str| json!({ "branch": "tell", "outcome": "committed", "reason": reason });
    let told = world.post("/v1/transactions/behind:resolve", word("sent by hand")).await;
    assert_eq!(told.status.as_u16(), 200, "{}", told.body);
    let told = world.post("/v1/transactions/stuck:resolve", word("sent by hand, too")).await;
    assert_eq!(told.status.as_u16(), 200, "{}", told.body);
    ends(&world, "last", "committed").await;
    assert!(!gids(&service).contains(&"behind".into()), "{:?}", gids(&service));
}

/// A word about another branch of a transaction does not give its delivery a second place.
#[tokio::test]
async fn what_waits_in_its_lane_waits_there_once() {
    let service = Service::start(|heard| match (heard.gid.as_str(), heard.call.as_str()) {
        ("t0", _) | (_, "POST /other") => (404, json!("no such path")),
        _ => (200, Json::Null),
    });
    let service = service.await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    send(&world, message("t0", "k")).await;
    let other = json!({ "name": "other", "resource": "svc", "kind": "deliver",
        "do": "POST /other", "retry": { "first_ms": 20, "cap_ms": 50 } });
    send(&world, json!({ "gid": "t1", "branches": [delivery("k"), other] })).await;
    send(&world, message("t2", "k")).await;
    shows(&world, "t1", |shown| shown["stuck"] == true).await;
    let word = json!({ "branch": "other", "outcome": "committed", "reason": "by hand" });
    let told = world.post("/v1/transactions/t1:resolve", word).await;
    assert_eq!(told.status.as_u16(), 200, "{}", told.body);
    service.answer(well);
    for gid in ["t0", "t1", "t2"] {
        ends(&world, gid, "committed").await;
    }
    send(&world, message("t3", "k")).await;
    ends(&world, "t3", "committed").await;
    let heard = service.heard().into_iter().filter(|heard| heard.call == "POST /told");
    let mut gids: Vec<_> = heard.map(|heard| heard.gid).collect();
    let first = gids.iter().rposition(|gid| gid == "t0").unwrap();
    assert_eq!(gids.split_off(first), ["t0", "t1", "t2", "t3"]);
    assert!(gids.iter().all(|gid| gid == "t0"), "{gids:?}");
}

/// Begun in one order and decided in another: it is the decisions that count, also for a node that
/// comes back.
#[tokio::test]
async fn after_a_restart_the_order_is_that_of_the_decisions() {
    let service = Service::start(|heard| match heard.call.as_str() {
        "POST /slow" => (425, Json::Null),
        _ => (0, Json::Null),
    });
    let service = service.await;
    let first = World::new(&[("resources.svc.url", &service.url)]);
    let slow = |gid: &str| {
        let step = json!({ "name": "slow", "resource": "svc", "kind": "step", "do": "POST /slow" });
        json!({ "gid": gid, "wait": "none", "branches": [step, delivery("k")] })
    };
    first.post("/v1/transactions", slow("begun-first")).await;
    service.hears(1).await;
    for gid in ["early", "middle"] {
        let answer = first.post("/v1/transactions", message(gid, "k")).await.body;
        assert_eq!(answer["outcome"], "committed", "{answer}");
    }
    service.hears(2).await;
    service.answer(|heard| match heard.call.as_str() {
        "POST /slow" => (200, Json::Null),
        _ => (0, Json::Null),
    });
    reaches(&first, "begun-first", "committing").await;
    let mut before = 0;
    let second = first.restart_with(|| {
        before = service.heard().len();
        assert_eq!(service.heard().last().unwrap().call, "POST /slow", "the second waits");
        service.answer(well);
    });
    let second = second.await;
    service.hears(before + 3).await;
    assert_eq!(gids(&service)[before..], ["early", "middle", "begun-first"]);
    reaches(&second, "begun-first", "committed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delivery_keeps_its_place_while_it_waits_for_its_database() {
    let Some(shop) = Database::new("HANDFAST_TEST_POSTGRES", 0).await else { return };
    let service = Service::start(well).await;
    let relay = Relay::to(&shop.url);
    let mut world =
        World::new(&[("resources.svc.url", &service.url), ("resources.shop.url", &relay.url)]);
    let after = |name: &str, after: Json| {
        json!({ "name": name, "resource": "svc", "kind": "deliver", "after": after,
            "do": format!("POST /{name}") })
    };
    let branches = [
        shop.add("shop", "shop", 1, 5),
        delivery("k"),
        after("named", json!(["shop"])),
        after("early", json!([])),
    ];
    let waiting_deliveries = || service.heard().into_iter().filter(|it| it.call != "POST /early");
    relay.hold(|request| request.contains("COMMIT PREPARED"));
    send(&world, json!({ "gid": "sale", "ack": "decided", "branches": branches })).await;
    send(&world, message("later", "k")).await;
    for restarts in [false, true] {
        if restarts {
            world = world.restart().await;
        }
        let sale = shows(&world, "sale", |it| it["branches"][3]["state"] == "finished").await;
        for at in [1, 2] {
            assert_eq!(sale["branches"][at]["waits_for"], "the commit of shop", "{sale}");
        }
        shows(&world, "later", |it| it["branches"][0]["waits_for"].is_string()).await;
        assert_eq!(waiting_deliveries().count(), 0, "{:?}", service.calls());
    }
    relay.release();
    for gid in ["sale", "later"] {
        ends(&world, gid, "committed").await;
    }
    let ordered = waiting_deliveries().filter(|it| it.call == "POST /told");
    assert_eq!(Vec::from_iter(ordered.map(|it| it.gid)), ["sale", "later"]);
}

/// Older releases stored a delivery with `after: []` like one without `after`.
#[tokio::test]
async fn a_repeat_with_an_empty_after_matches_the_plan_of_an_older_release() {
    let service = Service::start(well).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let mut tell = delivery("k");
    world.post("/v1/transactions", json!({ "gid": "t", "open": true, "branches": [tell] })).await;
    tell["after"] = json!([]);
    let repeated = world.post("/v1/transactions/t/branches", tell).await;
    assert_eq!(repeated.status, 200, "{}", repeated.body);
}

async fn reaches(world: &World, gid: &str, state: &str) {
    let reached = async {
        let pauses = Pauses::start();
        while world.get(&format!("/v1/transactions/{gid}")).await.body["state"] != state {
            pauses.wait().await;
        }
    };
    tokio::time::timeout(crate::services::AMPLE, reached).await.expect("it comes there");
}

/// Sends the messages `m0` to `m9` of one key, which their service does not take.
async fn ten_waiting_messages(status: u16) -> (World, Service, Vec<String>) {
    let service = Service::start(move |_| (status, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let sent = Vec::from_iter((0..10).map(|number| format!("m{number}")));
    for gid in &sent {
        send(&world, message(gid, "k")).await;
    }
    service.hears(1).await;
    (world, service, sent)
}

async fn assert_arrive_in_order(world: &World, service: &Service, sent: &[String]) {
    for gid in sent {
        ends(world, gid, "committed").await;
    }
    let mut heard = gids(service);
    heard.dedup();
    assert_eq!(heard, sent);
}

#[tokio::test]
async fn deliveries_that_are_retried_after_a_restore_keep_their_order() {
    let (world, service, sent) = ten_waiting_messages(503).await;
    let world = world.restart_after(|data| std::fs::write(data.join("accept-loss"), "").unwrap());
    let world = world.await;
    service.answer(well);
    for gid in sent.iter().rev() {
        shows(&world, gid, |shown| shown["stuck"] == true).await;
        let retry = json!({ "reason": "it has not arrived" });
        let told = world.post(&format!("/v1/transactions/{gid}:retry"), retry).await;
        assert_eq!(told.status.as_u16(), 200, "{}", told.body);
    }
    assert_arrive_in_order(&world, &service, &sent).await;
}

#[tokio::test]
async fn edited_deliveries_keep_their_places() {
    let (world, service, sent) = ten_waiting_messages(404).await;
    shows(&world, "m0", |shown| shown["stuck"] == true).await;
    service.answer(|heard| (if heard.call == "POST /moved" { 200 } else { 404 }, Json::Null));
    let branch =
        json!({ "name": "tell", "resource": "svc", "kind": "deliver", "do": "POST /moved" });
    let edit =
        json!({ "filter": { "resource": "svc" }, "branch": branch, "reason": "it has moved" });
    let done = world.post("/v1/transactions:edit", edit).await.body;
    assert_eq!(done["taken"].as_array().unwrap().len(), 10, "{done}");
    assert_arrive_in_order(&world, &service, &sent).await;
}
