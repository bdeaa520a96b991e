//! What the shares of a spread cluster need from its owner: sagas, events, locks, and the victims
//! of deadlocks.

use axum::http::Method;
use handfast_core::share::block;
use handfast_testkit::{Flow, Relay};
use mysql_async::prelude::Queryable as _;
use serde_json::{Value as Json, json};
use tokio_postgres::NoTls;

use super::{
    nodes::{Answer, Member, Store},
    pair::is_even,
};
use crate::{
    deadlocks::Database,
    service::Service,
    steps::{step, well},
};

const PATH: &str = "/v1/transactions";

/// A gid of the first node, which keeps the lowest block.
fn at_first(name: &str) -> String {
    in_block(name, u8::MIN)
}

/// A gid of the second node, which gets the highest block.
fn at_second(name: &str) -> String {
    in_block(name, u8::MAX)
}

fn in_block(name: &str, wanted: u8) -> String {
    (0..).map(|number| format!("{name}-{number}")).find(|gid| block(gid) == wanted).unwrap()
}

/// Starts a node, and waits until so many have equal shares.
async fn join(store: &Store, count: u64, flags: &[(&str, &str)]) -> Member {
    if count == 1 {
        store.spread(flags).await;
    }
    let node = store.node(&format!("n{count}"), flags).await;
    node.shows("/v1/cluster", |status| is_even(&status.body, count)).await;
    node
}

async fn hand_over(node: &Member) {
    let done = node.post("/v1/cluster:handover", Json::Null).await;
    assert_eq!(done.status, 200, "{done:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_sees_every_answered_change_and_needs_no_owner() {
    let Some(store) = Store::new() else { return };
    let (service, to_owner) = (Service::start(well).await, Relay::without_server());
    let (url, advertise) = (("resources.svc.url", &*service.url), &to_owner.url);
    let owner = join(&store, 1, &[url, ("advertise", advertise)]).await;
    to_owner.lead_to(&owner.url);
    let other = join(&store, 2, &[url]).await;
    let run = async |name: &str| {
        other.post("/v1/sagas/order:run", json!({ "gid": at_second(name) })).await
    };
    for version in 1..=4 {
        let name = format!("v{version}");
        let saga = json!({ "name": "order", "version": version, "branches": [step(&name)] });
        let put = owner.send(Method::PUT, "/v1/sagas/order", &[], saga).await;
        assert!(put.status < 300, "{put:?}");
        to_owner.set(Flow::Paused);
        assert_eq!(run(&name).await.body["outcome"], "committed");
        assert_eq!(service.heard().last().unwrap().call, format!("POST /{name}"));
        to_owner.set(Flow::Open);
        if version == 2 {
            assert!(
                owner.send(Method::DELETE, "/v1/sagas/order", &[], Json::Null).await.status < 300
            );
            assert_eq!(run("gone").await.said(), (404, "no_such_saga"));
        }
    }
    tokio::join!(owner.stop(), other.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_append_and_its_waiter_outlast_the_owner() {
    let Some(store) = Store::new() else { return };
    let (a, b) = (join(&store, 1, &[]).await, join(&store, 2, &[]).await);
    let note = |version: u64| {
        json!([{ "name": "note", "resource": "events", "expect": version,
            "events": [{ "stream": "s", "type": "Noted", "data": {} }] }])
    };
    let (first, second) = (at_second("first"), at_first("second"));
    let held = json!({ "gid": first, "hold": true, "timeout_ms": 60_000, "branches": note(0) });
    assert_eq!(b.post(PATH, held).await.body["state"], "held");
    let waiter =
        json!({ "gid": second, "wait": "none", "timeout_ms": 60_000, "branches": note(0) });
    assert_eq!(b.post(PATH, waiter).await.status, 202);
    hand_over(&a).await;
    let done = b.post(&format!("{PATH}/{first}:commit"), json!({})).await;
    assert_eq!(done.body["branches"][0]["output"]["versions"], json!({ "s": 1 }), "{done:?}");
    let ended = b.shows(&format!("{PATH}/{second}"), |it| it.body["outcome"] == "aborted").await;
    assert_eq!(ended.body["reason"]["code"], "events_conflict", "{ended:?}");
    tokio::join!(a.stop(), b.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_follow_their_transaction_and_a_waiter_follows_the_owner() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(|_| (503, Json::Null)).await;
    let flags = [("resources.svc.url", &*service.url)];
    let a = join(&store, 1, &flags).await;
    let (first, second) = (at_second("first"), at_second("second"));
    let begin = json!({ "gid": first, "locks": ["l"], "wait": "none", "branches": [step("book")] });
    assert_eq!(a.post(PATH, begin).await.status, 202);
    let b = join(&store, 2, &flags).await;
    // A view waits only briefly for the owner's list of locks, which a busy machine can miss.
    b.shows(&format!("{PATH}/{first}"), |it| it.body["locks"] == json!(["l"])).await;
    let waiter = json!({ "gid": second, "locks": ["k", "l"], "lock_wait_ms": 25_000,
        "ack": "applied", "branches": [step("pay")] });
    let meanwhile = async {
        a.has_waiters("l", 1).await;
        hand_over(&a).await;
        a.has_waiters("l", 1).await;
        assert_eq!(a.get("/v1/locks/l").await.body["holders"][0]["owner"], *first);
        service.answer(well);
    };
    let (done, ()) = tokio::join!(b.post(PATH, waiter), meanwhile);
    assert_eq!(done.body["outcome"], "committed", "{done:?}");
    for lock in ["k", "l"] {
        let taken = a.post(&format!("/v1/locks/{lock}:acquire"), json!({ "wait_ms": 0 })).await;
        assert_eq!(taken.status, 200, "{taken:?}");
    }
    tokio::join!(a.stop(), b.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_that_has_moved_releases_its_locks_before_its_deliveries() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(|_| (503, Json::Null)).await;
    let flags = [("resources.svc.url", &*service.url)];
    let a = join(&store, 1, &flags).await;
    let saga = json!({ "name": "order", "version": 1, "locks": ["l"],
        "defaults": { "on_exhausted": "pause", "release_locks": "before_deliveries" },
        "branches": [
            { "name": "book", "resource": "svc", "kind": "step", "do": "POST /book",
                "retry": { "attempts": 1 } },
            { "name": "sms", "resource": "svc", "kind": "deliver", "do": "POST /sms" }] });
    assert_eq!(a.send(Method::PUT, "/v1/sagas/order", &[], saga).await.status, 200);
    let gid = at_second("order");
    assert_eq!(a.post("/v1/sagas/order:run", json!({ "gid": gid })).await.body["stuck"], true);
    let b = join(&store, 2, &flags).await;
    let kept = a.post("/v1/locks/l:acquire", json!({ "wait_ms": 0 })).await;
    assert_eq!(kept.said(), (409, "lock_held"));
    service.answer(|heard| (if heard.call == "POST /sms" { 503 } else { 200 }, Json::Null));
    b.shows(&format!("{PATH}/{gid}"), |it| it.body["stuck"] == true).await;
    b.post(&format!("{PATH}/{gid}:retry"), json!({})).await;
    assert_eq!(a.post("/v1/locks/l:acquire", json!({ "wait_ms": 25_000 })).await.status, 200);
    assert_eq!(b.get(&format!("{PATH}/{gid}")).await.body["state"], "committing");
    tokio::join!(a.stop(), b.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_locks_of_a_dead_share_are_freed_unless_their_run_is_recorded() {
    let Some(store) = Store::new() else { return };
    let (service, to_store) = (Service::start(|_| (503, Json::Null)).await, Relay::to(&store.url));
    let flags = [("resources.svc.url", &*service.url), ("store.takeover_after_ms", "2000")];
    let a = join(&store, 1, &flags).await;
    let b = join(&store, 2, &[flags[0], flags[1], ("store.url", &to_store.url)]).await;
    let saga = json!({ "gid": at_second("saga"), "locks": ["kept"], "wait": "none",
        "branches": [step("book")] });
    assert_eq!(b.post(PATH, saga).await.status, 202);
    let note = |name| {
        json!({ "name": name, "resource": "events", "expect": 0,
        "events": [{ "stream": "s", "type": "Noted", "data": {} }] })
    };
    // The second waits for the first in the event store, so it has no record yet.
    let first = json!({ "gid": at_first("held"), "hold": true, "timeout_ms": 60_000,
        "branches": [note("first")] });
    assert_eq!(a.post(PATH, first).await.body["state"], "held");
    let unrecorded = json!({ "gid": at_second("lost"), "locks": ["freed"], "wait": "none",
        "timeout_ms": 60_000, "branches": [note("second")] });
    assert_eq!(b.post(PATH, unrecorded).await.status, 202);
    to_store.set(Flow::Cut);
    let freed = a.post("/v1/locks/freed:acquire", json!({ "wait_ms": 25_000 })).await;
    assert_eq!(freed.status, 200, "{freed:?}");
    let kept = a.post("/v1/locks/kept:acquire", json!({ "wait_ms": 0 })).await;
    assert_eq!(kept.said(), (409, "lock_held"));
    service.answer(well);
    assert_eq!(a.post("/v1/locks/kept:acquire", json!({ "wait_ms": 25_000 })).await.status, 200);
    to_store.set(Flow::Open);
    a.post(&format!("{PATH}/{}:abort", at_first("held")), json!({})).await;
    tokio::join!(a.stop(), b.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadlock_through_two_shares_and_two_databases_has_one_victim() {
    let Some(store) = Store::new() else { return };
    let Some(one) = Database::new("HANDFAST_TEST_POSTGRES", 0).await else { return };
    let Some(other) = Database::new("HANDFAST_TEST_MYSQL", 0).await else { return };
    let mut flags = vec![("resources.one.url", &*one.url), ("resources.other.url", &*other.url)];
    // No timeout breaks it.
    flags.extend(
        ["resources.one.lock_timeout_ms", "resources.one.statement_timeout_ms"]
            .into_iter()
            .chain(["resources.other.lock_timeout_ms", "resources.other.statement_timeout_ms"])
            .map(|key| (key, "600000")),
    );
    let (a, b) = (join(&store, 1, &flags).await, join(&store, 2, &flags).await);
    let (old, young) = (at_first("old"), at_second("young"));
    // Each gets row 1 of one database. At the other, it first waits for row 2, which the test has.
    let (postgres, driver) = tokio_postgres::connect(&one.url, NoTls).await.unwrap();
    tokio::spawn(driver);
    let mut mysql = mysql_async::Conn::from_url(&other.url).await.unwrap();
    let bar = |at: &Database| format!("BEGIN; UPDATE {} SET n = 1 WHERE id = 2", at.table);
    postgres.batch_execute(&bar(&one)).await.unwrap();
    mysql.query_drop(bar(&other)).await.unwrap();
    let mut first_ids = Vec::new();
    for (gid, late) in [(&old, 1), (&young, 0)] {
        let add = |id| [one.add("one", "one", id, 1), other.add("other", "other", id, 1)];
        let mut branches = add(1);
        branches[late]["sql"].as_array_mut().unwrap().insert(0, add(2)[late]["sql"][0].clone());
        let begin =
            json!({ "gid": gid, "wait": "none", "timeout_ms": 60_000, "branches": branches });
        assert_eq!(a.post(PATH, begin).await.status, 202);
        let has_row = |it: &Answer| it.body["branches"][1 - late]["state"] == "prepared";
        let shown = a.shows(&format!("{PATH}/{gid}"), has_row).await;
        first_ids.push(shown.body["branches"][0]["id"].clone());
    }
    postgres.batch_execute("ROLLBACK").await.unwrap();
    mysql.query_drop("ROLLBACK").await.unwrap();
    let mut ran_again = Vec::new();
    for (gid, first_id) in [old, young].iter().zip(first_ids) {
        let done = a.shows(&format!("{PATH}/{gid}"), |it| it.body["state"] == "committed").await;
        ran_again.push(done.body["branches"][0]["id"] != first_id);
    }
    assert_eq!(ran_again, [false, true]);
    assert_eq!((one.holds().await, other.holds().await), (2, 2));
    tokio::join!(a.stop(), b.stop());
}
