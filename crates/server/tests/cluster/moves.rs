//! Blocks of a spread cluster that leave a node and come back, with all that is open in them.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use axum::http::Method;
use futures_util::future::join_all;
use handfast_core::share::block;
use serde_json::{Value as Json, json};

use super::{
    nodes::{Answer, Member, Store},
    pair::is_even,
    under_load,
};
use crate::{
    service::{Heard, Service},
    steps::{step, well},
};

const PATH: &str = "/v1/transactions";

async fn has_even_shares(node: &Member, count: u64) {
    node.shows("/v1/cluster", |status| is_even(&status.body, count)).await;
}

/// The only node of a spread cluster, once it has all blocks.
async fn first(store: &Store, flags: &[(&str, &str)]) -> Member {
    store.spread(flags).await;
    let a = store.node("a", flags).await;
    has_even_shares(&a, 1).await;
    a
}

/// Half of the blocks go to another node, and come back.
async fn there_and_back(store: &Store, a: &Member, flags: &[(&str, &str)]) {
    let b = store.node("b", flags).await;
    has_even_shares(a, 2).await;
    b.stop().await;
    has_even_shares(a, 1).await;
}

/// Waits until exactly so many transactions wait for a time at a node.
async fn has_waiting(node: &Member, count: usize) {
    let line = format!("handfast_transactions_waiting{{for=\"time\"}} {count}\n");
    node.shows("/metrics", |text| text.body.as_str().unwrap().contains(&line)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_fails_no_saga_and_repeats_no_call() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(well).await;
    let flags = [("resources.svc.url", &*service.url)];
    let a = first(&store, &flags).await;
    let count = under_load([&a, &a], there_and_back(&store, &a, &flags)).await;
    let heard = service.heard();
    let gids: BTreeSet<_> = heard.iter().map(|heard| &heard.gid).collect();
    assert_eq!((heard.len(), gids.len()), (count, count));
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_between_two_steps_leaves_a_plain_409_a_refusal() {
    let Some(store) = Store::new() else { return };
    let refuses_pay =
        |heard: &Heard| (if heard.call == "POST /pay" { 409 } else { 200 }, json!({}));
    let service = Service::start(refuses_pay).await;
    let flags = [("resources.svc.url", &*service.url)];
    let a = first(&store, &flags).await;
    let has_moved = AtomicBool::new(false);
    let call = async |_| {
        while !has_moved.load(Relaxed) {
            let answer = a.post(PATH, json!({ "branches": [step("book"), step("pay")] })).await;
            assert_eq!(answer.body["code"], "service_refused", "{answer:?}");
        }
    };
    tokio::join!(join_all((0..8).map(call)), async {
        there_and_back(&store, &a, &flags).await;
        has_moved.store(true, Relaxed);
    });
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waits_go_on_at_one_node_and_their_timers_fire_once() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(well).await;
    let flags = [("resources.svc.url", &*service.url), ("test_clock", "true")];
    let a = first(&store, &flags).await;
    // Enough that most of them sleep.
    let gids: Vec<_> = (0..600).map(|number| format!("t{number}")).collect();
    let branches = json!([{ "name": "w", "kind": "wait", "delay_ms": 3_600_000 }, step("book")]);
    for some in gids.chunks(50) {
        let begin = |gid| a.post(PATH, json!({ "gid": gid, "branches": branches }));
        assert!(join_all(some.iter().map(begin)).await.iter().all(|begun| begun.status == 202));
    }
    let b = store.node("b", &flags).await;
    has_even_shares(&a, 2).await;
    // The first node gives away the upper half.
    let here = gids.iter().filter(|gid| block(gid) < 128).count();
    tokio::join!(has_waiting(&a, here), has_waiting(&b, 600 - here));
    b.stop().await;
    has_waiting(&a, 600).await;
    assert_eq!(a.post("/v1/clock:advance", json!({ "by_ms": 3_600_000 })).await.status, 200);
    service.hears(600).await;
    has_waiting(&a, 0).await;
    let heard = service.heard();
    let called: BTreeSet<_> = heard.iter().map(|heard| &heard.gid).collect();
    assert_eq!((heard.len(), called.len()), (600, 600));
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pending_starts_of_sleeping_transactions_move_with_them() {
    let Some(store) = Store::new() else { return };
    let a = first(&store, &[]).await;
    let pause = json!({ "name": "w", "kind": "wait", "delay_ms": 0 });
    let saga = json!({ "name": "ship", "version": 1, "branches": [pause] });
    assert_eq!(a.send(Method::PUT, "/v1/sagas/ship", &[], saga).await.status, 200);
    let branches = json!([{ "name": "next", "kind": "deliver", "resource": "sagas", "delay": "1d",
        "do": { "call": "START /ship", "body": { "gid": "{{gid}}-ship" } } }]);
    // Enough that most of them sleep.
    let gids: Vec<_> = (0..600).map(|number| format!("t{number}")).collect();
    for some in gids.chunks(50) {
        let begin = |gid| a.post(PATH, json!({ "gid": gid, "branches": branches }));
        assert!(join_all(some.iter().map(begin)).await.iter().all(|it| it.status < 300));
    }
    let mut counted_at_ms = Json::Null;
    let mut count_anew = async || {
        let is_new_and_whole = |answer: &Answer| {
            answer.body["counted_at_ms"] != counted_at_ms && answer.body["unchecked"].is_null()
        };
        let counts = a.shows("/v1/sagas/ship/runs", is_new_and_whole).await.body;
        counted_at_ms = counts["counted_at_ms"].clone();
        counts["pending_starts"][0]["transactions"]["count"].clone()
    };
    assert_eq!(count_anew().await, 600);
    let b = store.node("b", &[]).await;
    has_even_shares(&a, 2).await;
    assert_eq!(count_anew().await, 600);
    b.stop().await;
    assert_eq!(count_anew().await, 600);
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_get_their_outcome_from_the_next_holder() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(|_| (503, Json::Null)).await;
    let flags = [("resources.svc.url", &*service.url)];
    let a = first(&store, &flags).await;
    let mut book = step("book");
    book["retry"] = json!({ "first_ms": 100, "cap_ms": 200, "attempts": 100 });
    let begin = |number| {
        let gid = format!("t{number}");
        a.post(PATH, json!({ "gid": gid, "branches": [book], "timeout_ms": 30_000 }))
    };
    let (answers, ()) = tokio::join!(join_all((0..12).map(begin)), async {
        service.hears(12).await;
        there_and_back(&store, &a, &flags).await;
        service.answer(well);
    });
    answers.iter().for_each(|answer| assert_eq!(answer.body["outcome"], "committed", "{answer:?}"));
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_key_keeps_its_owner_and_its_waiters() {
    let Some(store) = Store::new() else { return };
    let a = first(&store, &[]).await;
    let key = async |number: usize| {
        let path = format!("/v1/keys/pay/k{number}");
        let run = a.post(&format!("{path}:begin"), json!({ "lease_ms": 600_000 })).await.body;
        (path, run["owner"].clone())
    };
    let keys = join_all((0..12).map(key)).await;
    let wait = async |(path, _): &(String, Json)| {
        a.post(&format!("{path}:begin"), json!({ "wait_ms": 30_000 })).await
    };
    let (answers, ()) = tokio::join!(join_all(keys.iter().map(wait)), async {
        for (path, _) in &keys {
            a.shows(path, |key| key.body["waiting"] == 1).await;
        }
        there_and_back(&store, &a, &[]).await;
        for (path, owner) in &keys {
            let end = json!({ "owner": owner, "end": "done", "response": { "status": 201 } });
            let ended = a.post(&format!("{path}:complete"), end).await;
            assert_eq!(ended.status, 200, "{ended:?}");
        }
    });
    answers.iter().for_each(|done| assert_eq!(done.body["response"]["status"], 201, "{done:?}"));
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_transaction_keeps_only_its_own_block_and_is_aborted_after_the_grace() {
    let Some(store) = Store::new() else { return };
    let flags = [("stop_grace_ms", "3000")];
    let a = first(&store, &flags).await;
    let names = (0..).map(|number| format!("t{number}"));
    let mut gids = names.filter(|gid| block(gid) >= 128);
    let [kept, late] = [(); 2].map(|()| gids.next().unwrap());
    for gid in [&kept, &late] {
        let events = json!([{ "stream": gid, "type": "paid", "data": {} }]);
        let branches = json!([{ "name": "e", "resource": "events", "events": events }]);
        let wanted =
            json!({ "gid": gid, "hold": true, "timeout_ms": 60_000, "branches": branches });
        let held = a.post(PATH, wanted).await;
        assert_eq!(held.body["state"], "held", "{held:?}");
    }
    let b = store.start("b", &flags).await;
    let has = |status: &Json, count: u64| {
        status["nodes"].as_array().unwrap().iter().any(|node| node["share"]["blocks"] == count)
    };
    a.shows("/v1/cluster", |status| has(&status.body, 130)).await;
    let committed = a.post(&format!("{PATH}/{kept}:commit"), json!({})).await;
    assert_eq!(committed.body["outcome"], "committed", "{committed:?}");
    has_even_shares(&a, 2).await;
    let aborted = b.get(&format!("{PATH}/{late}")).await;
    assert_eq!(aborted.body["outcome"], "aborted", "{aborted:?}");
    tokio::join!(a.stop(), b.stop());
}
