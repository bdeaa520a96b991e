//! Runs that are started with a commit while their locks are taken.

use serde_json::{Value as Json, json};

use super::apply;
use crate::{
    requests::World,
    service::Service,
    services::{ends, shows},
};

/// A booking holds its seats until it is paid.
pub fn booking() -> Json {
    json!({ "name": "booking", "version": 1, "deadline": "1h", "locks": ["seat/{{input.seat}}"],
        "labels": { "customer": "{{input.customer}}" },
        "branches": [
            { "name": "hold", "resource": "hall", "kind": "step", "do": "POST /hold",
                "undo": "POST /free" },
            { "name": "paid", "kind": "wait", "signal": "payment" },
            { "name": "sorry", "resource": "hall", "kind": "deliver", "when": "aborted",
                "do": "POST /sorry" }] })
}

/// The transaction that saves an order, and starts its run.
pub fn order(saga: &str, gid: &str, seat: &str) -> Json {
    let body = json!({ "gid": gid, "input": { "seat": seat, "customer": gid } });
    json!({ "gid": format!("save-{gid}"), "branches": [{ "name": "start", "kind": "deliver",
        "resource": "sagas", "do": { "call": format!("START /{saga}"), "body": body } }] })
}

/// The gids whose seats were held, in that order.
pub fn holders(service: &Service) -> Vec<String> {
    let holds = service.heard().into_iter().filter(|it| it.call == "POST /hold");
    let mut gids = Vec::from_iter(holds.map(|it| it.gid));
    gids.dedup();
    gids
}

pub async fn hall(flags: &[(&str, &str)]) -> (World, Service) {
    let service = Service::start(|_| (200, Json::Null)).await;
    let own = [("resources.hall.url", &*service.url), ("test_clock", "true")];
    let world = World::new(&[&own[..], flags].concat());
    assert_eq!(apply(&world, &booking()).await.status, 200);
    (world, service)
}

async fn book(world: &World, gid: &str, seat: &str) {
    let saved = world.post("/v1/transactions", order("booking", gid, seat)).await;
    assert_eq!(saved.status, 200, "{}", saved.body);
}

pub async fn waits_for_payment(world: &World, gid: &str) -> Json {
    shows(world, gid, |run| run["waiting"][0]["signal"] == "payment").await
}

pub async fn is_queued_behind(world: &World, gid: &str, holder: &str) -> Json {
    shows(world, gid, |run| run["queued"]["behind"] == holder).await
}

pub async fn pay(world: &World, gid: &str) -> Json {
    let signal = json!({ "name": "payment" });
    world.post(&format!("/v1/transactions/{gid}:signal"), signal).await.body["status"].take()
}

pub async fn listed(world: &World, query: &str) -> Vec<Json> {
    let page = world.get(&format!("/v1/transactions?{query}")).await.body;
    page["transactions"].as_array().unwrap().iter().map(|line| line["gid"].clone()).collect()
}

#[tokio::test]
async fn a_queued_run_can_be_found_signalled_and_cancelled() {
    let (world, service) = hall(&[]).await;
    book(&world, "ann", "A1").await;
    waits_for_payment(&world, "ann").await;
    for gid in ["bob", "cat"] {
        book(&world, gid, "A1").await;
        let run = is_queued_behind(&world, gid, "ann").await;
        assert_eq!(
            (&run["state"], &run["queued"]["locks"]),
            (&json!("running"), &json!(["seat/A1"]))
        );
        assert!(run["locks"].is_null() && run["deadline_at_ms"].is_null(), "{run}");
        ends(&world, &format!("save-{gid}"), "committed").await;
    }
    assert_eq!(listed(&world, "state=queued").await, ["cat", "bob"]);
    assert_eq!(listed(&world, "state=running").await, ["cat", "bob", "ann"]);
    assert_eq!(listed(&world, "label=customer%3Dbob").await, ["bob"]);
    let queue = world.get("/v1/overview").await.body["queues"][0].take();
    let shown = [&queue["saga"], &queue["oldest_gid"], &queue["oldest"]["behind"]];
    assert_eq!(
        (shown, &queue["count"]),
        (["booking", "bob", "ann"].map(Json::from).each_ref(), &json!(2))
    );
    let metrics = world.get("/metrics").await.body;
    assert!(metrics.as_str().unwrap().contains("handfast_queued_runs{saga=\"booking\"} 2"));
    assert_eq!(world.get("/v1/sagas/booking/runs").await.body["versions"][0]["open"], 3);

    let world = world.restart().await;
    assert_eq!(pay(&world, "cat").await, "kept");
    assert_eq!(world.post("/v1/transactions/bob:abort", json!({})).await.status, 200);
    ends(&world, "bob", "aborted").await;
    pay(&world, "ann").await;
    ends(&world, "cat", "committed").await;
    let calls = service.heard().into_iter().map(|it| format!("{} {}", it.gid, it.call));
    assert_eq!(Vec::from_iter(calls), ["ann POST /hold", "bob POST /sorry", "cat POST /hold"]);
}

#[tokio::test]
async fn runs_begin_in_the_order_of_their_starts_across_restarts() {
    let (mut world, service) = hall(&[]).await;
    let gids = ["h", "b", "g", "a", "e", "c", "f", "d"];
    for gid in gids {
        book(&world, gid, "A1").await;
    }
    book(&world, "other", "B2").await;
    waits_for_payment(&world, "other").await;
    for (number, gid) in gids.into_iter().enumerate() {
        waits_for_payment(&world, gid).await;
        if number % 3 == 0 {
            world = world.restart().await;
        }
        pay(&world, gid).await;
    }
    ends(&world, "d", "committed").await;
    assert_eq!(Vec::from_iter(holders(&service).into_iter().filter(|it| it != "other")), gids);
}

#[tokio::test]
async fn a_deadline_begins_when_its_run_leaves_the_queue() {
    let (world, _service) = hall(&[]).await;
    let advance = async |minutes: u64| {
        world.post("/v1/clock:advance", json!({ "by_ms": minutes * 60_000 })).await
    };
    for gid in ["ann", "bob"] {
        book(&world, gid, "A1").await;
    }
    is_queued_behind(&world, "bob", "ann").await;
    waits_for_payment(&world, "ann").await;
    advance(61).await;
    ends(&world, "ann", "aborted").await;
    waits_for_payment(&world, "bob").await;
    advance(50).await;
    assert_eq!(world.get("/v1/transactions/bob").await.body["state"], "running");
    advance(11).await;
    let run = shows(&world, "bob", |run| run["state"] == "aborted").await;
    assert_eq!(run["reason"]["code"], "deadline");
}

#[tokio::test]
async fn a_queued_run_holds_none_of_its_locks_before_it_has_all() {
    let (world, _service) = hall(&[]).await;
    let mut pair = booking();
    pair["name"] = json!("pair");
    pair["locks"] = json!(["seat/A1", "seat/B2"]);
    assert_eq!(apply(&world, &pair).await.status, 200);
    book(&world, "right", "B2").await;
    waits_for_payment(&world, "right").await;
    world.post("/v1/transactions", order("pair", "both", "none")).await;
    is_queued_behind(&world, "both", "right").await;
    book(&world, "left", "A1").await;
    waits_for_payment(&world, "left").await;
    pay(&world, "right").await;
    is_queued_behind(&world, "both", "left").await;
    pay(&world, "left").await;
    let mut locks = waits_for_payment(&world, "both").await["locks"].as_array().unwrap().clone();
    locks.sort_by_key(ToString::to_string);
    assert_eq!(locks, ["seat/A1", "seat/B2"]);
}

#[tokio::test]
async fn a_direct_start_is_refused_unless_it_repeats_a_queued_run() {
    let mut impatient = booking();
    impatient["lock_wait"] = json!("1ms");
    impatient["version"] = json!(2);
    let (world, _service) = hall(&[]).await;
    assert_eq!(apply(&world, &impatient).await.status, 200);
    for gid in ["ann", "bob"] {
        book(&world, gid, "A1").await;
    }
    is_queued_behind(&world, "bob", "ann").await;
    let run = async |gid: &str| {
        let start = json!({ "gid": gid, "input": { "seat": "A1", "customer": gid } });
        world.post("/v1/sagas/booking:run", start).await
    };
    assert_eq!(run("cat").await.code(), "lock_held");
    let repeat = run("bob").await;
    assert_eq!(
        (repeat.status.as_u16(), &repeat.body["queued"]["locks"]),
        (202, &json!(["seat/A1"]))
    );
}

fn quick() -> Json {
    json!({ "name": "quick", "version": 1, "locks": ["seat/{{input.seat}}"],
        "branches": [{ "name": "hold", "resource": "hall", "kind": "step", "do": "POST /hold" }] })
}

#[tokio::test]
async fn a_repeated_start_waits_for_a_run_that_is_queued_for_a_moment() {
    let (world, _service) = hall(&[]).await;
    assert_eq!(apply(&world, &quick()).await.status, 200);
    for gid in (0..20).map(|number| format!("r{number}")) {
        world.post("/v1/transactions", order("quick", &gid, "A1")).await;
        let start = json!({ "gid": gid, "input": { "seat": "A1", "customer": gid } });
        assert_eq!(world.post("/v1/sagas/quick:run", start).await.body["outcome"], "committed");
    }
}

#[tokio::test]
async fn a_stuck_start_holds_up_no_later_one() {
    let (world, _service) = hall(&[]).await;
    book(&world, "ann", "B2").await;
    waits_for_payment(&world, "ann").await;
    let mut other_content = order("booking", "ann", "A1");
    other_content["gid"] = json!("again");
    world.post("/v1/transactions", other_content).await;
    book(&world, "bob", "A1").await;
    waits_for_payment(&world, "bob").await;
    let world = world.restart().await;
    book(&world, "cat", "A1").await;
    is_queued_behind(&world, "cat", "bob").await;
    shows(&world, "again", |save| save["stuck"] == true).await;
}

#[tokio::test]
async fn without_room_to_wait_a_run_whose_lock_is_free_still_begins() {
    let (world, _service) = hall(&[("waiting_max", "1")]).await;
    assert_eq!(apply(&world, &quick()).await.status, 200);
    book(&world, "ann", "A1").await;
    waits_for_payment(&world, "ann").await;
    let saved = world.post("/v1/transactions", order("quick", "bob", "B2")).await;
    assert_eq!(saved.status, 200, "{}", saved.body);
    ends(&world, "bob", "committed").await;
}

/// More runs than stay in memory, and than a start loads before it is ready.
#[tokio::test(flavor = "multi_thread")]
async fn a_long_queue_sleeps_and_keeps_its_order() {
    let (world, service) = hall(&[("open_max", "512")]).await;
    assert_eq!(apply(&world, &quick()).await.status, 200);
    book(&world, "first", "A1").await;
    let gids = Vec::from_iter((0..2_200).rev().map(|number| format!("r{number}")));
    for some in gids.chunks(50) {
        let start = |gid: &String| {
            let mut branch = order("quick", gid, "A1")["branches"][0].take();
            branch["name"] = json!(gid);
            branch
        };
        let save = json!({ "branches": Vec::from_iter(some.iter().map(start)), "ack": "applied" });
        assert_eq!(world.post("/v1/transactions", save).await.status, 200);
    }
    let world = world.restart().await;
    pay(&world, "first").await;
    for gid in gids.iter().skip(199).step_by(200) {
        ends(&world, gid, "committed").await;
    }
    assert!(holders(&service)[1..] == gids);
}
