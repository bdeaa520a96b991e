//! What the owner of a spread cluster needs from its shares: lists, counts, and runs for messages.

use std::collections::BTreeSet;

use axum::http::Method;
use handfast_core::share::block;
use handfast_testkit::{Flow, Relay};
use serde_json::{Value as Json, json};

use super::{
    nodes::{Member, Store},
    pair::is_even,
};
use crate::{
    service::Service,
    steps::{step, well},
};

const PATH: &str = "/v1/transactions";

/// The owner, and another node, which it reaches through the line.
async fn pair(store: &Store, flags: &[(&str, &str)]) -> (Member, Member, Relay) {
    store.spread(flags).await;
    let (owner, line) = (store.node("a", flags).await, Relay::without_server());
    owner.shows("/v1/cluster", |status| is_even(&status.body, 1)).await;
    let advertise = line.url.clone();
    let other = store.node("b", &[flags, &[("advertise", &*advertise)]].concat()).await;
    line.lead_to(&other.url);
    owner.shows("/v1/cluster", |status| is_even(&status.body, 2)).await;
    (owner, other, line)
}

/// Gids of the owner's share and of the other, in turn. The owner keeps the lower blocks.
fn gids(count: usize) -> Vec<String> {
    let gid = |at: usize| {
        let mut all = (0..).map(|number| format!("t{at}-{number}"));
        all.find(|gid| usize::from(block(gid) / 128) == at % 2).unwrap()
    };
    (0..count).map(gid).collect()
}

fn gids_in(page: &Json) -> Vec<String> {
    let lines = page["transactions"].as_array().unwrap().iter();
    lines.map(|line| line["gid"].as_str().unwrap().into()).collect()
}

/// The gids of all pages, each of which has two.
async fn listed(node: &Member, query: &str) -> Vec<String> {
    let (mut all, mut after) = (Vec::new(), String::new());
    loop {
        let page = node.get(&format!("{PATH}?{query}&limit=2{after}")).await.body;
        assert_eq!(page["unchecked"], Json::Null);
        all.extend(gids_in(&page));
        let Some(next) = page["next"].as_str() else { return all };
        after = format!("&after={next}");
    }
}

async fn append(node: &Member, kind: &str, gid: &str) {
    let event = json!({ "stream": format!("{kind}-{gid}"), "type": kind, "data": { "gid": gid },
        "metadata": { "correlationid": gid } });
    let answer = node.post("/v1/events:append", json!({ "events": [event] })).await;
    assert_eq!(answer.status, 200, "{answer:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn undecided_transactions_are_found_at_all_shares_or_said_to_be_missing() {
    let Some(store) = Store::new() else { return };
    let ((owner, other, line), mut gids) = (pair(&store, &[]).await, gids(6));
    let mut ids = Vec::new();
    for gid in &gids {
        let note = json!({ "name": "note", "resource": "events",
            "events": [{ "stream": gid, "type": "Noted", "data": {} }] });
        let held = json!({ "gid": gid, "hold": true, "timeout_ms": 60_000, "branches": [note] });
        assert_eq!(owner.post(PATH, held).await.body["state"], "held");
        ids.push(owner.get(&format!("{PATH}/{gid}")).await.body["branches"][0]["id"].clone());
    }
    let search = format!("/v1/search?q={}", ids[1].as_str().unwrap());
    assert_eq!(owner.get(&search).await.body["found"][0]["name"], gids[1]);
    gids.reverse();
    assert_eq!(listed(&other, "state=held").await, gids);

    line.set(Flow::Paused);
    let (list, abort) = (format!("{PATH}?state=held"), format!("{PATH}:abort"));
    let all = json!({ "filter": { "state": "held" } });
    let (page, overview, searched, done) =
        tokio::join!(owner.get(&list), owner.get("/v1/overview"), owner.get(&search), async {
            owner.post(&format!("{abort}?dry_run=true"), all.clone()).await
        },);
    let own = Vec::from_iter(gids.iter().skip(1).step_by(2).cloned());
    assert_eq!((gids_in(&page.body), &done.body["taken"]), (own.clone(), &json!(own)));
    assert_eq!(overview.body["counts"]["held"], 3);
    assert_eq!(overview.body["verdict"], "watch");
    let said = [&page, &overview, &done].map(|answer| &answer.body["unchecked"]);
    for said in said.into_iter().chain([&searched.body["incomplete"]]) {
        assert!(said.to_string().contains("in 128 of 256 blocks"), "{said}");
    }

    line.set(Flow::Open);
    assert_eq!(other.post(&abort, all).await.body, json!({ "taken": gids }));
    let overview = other.shows("/v1/overview", |it| it.body["counts"]["aborted"] == 6).await;
    assert_eq!(overview.body["counts"]["held"], 0);
    tokio::join!(owner.stop(), other.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn one_trouble_at_two_shares_is_one_concern() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(|_| (500, json!("broken"))).await;
    let (owner, other, _line) = pair(&store, &[("resources.svc.url", &*service.url)]).await;
    let (mut slow, gids) = (step("book"), gids(5));
    slow["retry"] = json!({ "first_ms": 50, "cap_ms": 50, "attempts": 1000 });
    for gid in &gids {
        let saga = json!({ "gid": gid, "wait": "none", "branches": [slow] });
        assert_eq!(owner.post(PATH, saga).await.status, 202);
    }
    let overview = other.shows("/v1/overview", |it| it.body["counts"]["retrying"] == 5).await.body;
    let concerns = overview["concerns"].as_array().unwrap().iter();
    let retrying = concerns.filter(|it| it["kind"] == "retrying").map(|it| it["count"].clone());
    assert_eq!(Vec::from_iter(retrying), [5]);
    let listed = listed(&other, "state=retrying").await;
    assert_eq!((listed.len(), BTreeSet::from_iter(&listed)), (5, BTreeSet::from_iter(&gids)));
    service.answer(well);
    tokio::join!(owner.stop(), other.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn events_run_and_signal_sagas_at_all_shares_and_the_test_clock_ends_their_waits() {
    let Some(store) = Store::new() else { return };
    let flags = [
        ("test_clock", "true"),
        ("subscriptions.orders.resource", "events"),
        ("subscriptions.orders.types", "Placed"),
        ("subscriptions.orders.run", "order"),
        ("subscriptions.orders.gid", "{{data.gid}}"),
        ("subscriptions.pay.resource", "events"),
        ("subscriptions.pay.types", "Paid"),
        ("subscriptions.pay.signal", "paid"),
        ("subscriptions.pay.gid", "{{data.gid}}"),
    ];
    let ((owner, other, _line), gids) = (pair(&store, &flags).await, gids(4));
    let pay = json!({ "name": "pay", "kind": "wait", "signal": "paid", "within_ms": 3_600_000 });
    let saga = json!({ "name": "order", "version": 1, "branches": [pay] });
    assert!(owner.send(Method::PUT, "/v1/sagas/order", &[], saga).await.status < 300);
    let flow = json!({ "flow": "ship", "start": "Paid", "completed": ["Shipped"],
        "expect": { "Paid": { "one_of": ["Shipped"], "within_ms": 1 } },
        "on_overdue": { "resource": "events", "message": { "type": "Late", "to": "late" } } });
    assert!(owner.send(Method::PUT, "/v1/flows/ship?start=start", &[], flow).await.status < 300);
    for gid in &gids {
        append(&owner, "Placed", gid).await;
    }
    let runs = "/v1/sagas/order/runs";
    let waiting = other.shows(runs, |it| it.body["versions"][0]["waiting"] == 4).await.body;
    assert_eq!(waiting["versions"][0]["branches"][0]["waiting"]["gids"], json!(gids));
    for gid in &gids[..2] {
        append(&owner, "Paid", gid).await;
        other.shows(&format!("{PATH}/{gid}"), |it| it.body["outcome"] == "committed").await;
    }
    other.shows("/v1/events?prefix=late", |it| it.body["events"][1].is_object()).await;

    let moved = other.post("/v1/clock:advance", json!({ "by_ms": 3_600_001 })).await;
    assert_eq!(moved.status, 200, "{moved:?}");
    for gid in &gids[2..] {
        assert_eq!(owner.get(&format!("{PATH}/{gid}")).await.body["outcome"], "aborted");
    }
    let is_ended = |version: &Json| version["committed"] == 2 && version["aborted"] == 2;
    other.shows(runs, |it| is_ended(&it.body["versions"][0])).await;
    tokio::join!(owner.stop(), other.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriptions_key_waits_behind_a_run_that_is_paused_at_another_node() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(|_| (500, json!("broken"))).await;
    let flags = [
        ("resources.svc.url", &*service.url),
        ("subscriptions.orders.resource", "events"),
        ("subscriptions.orders.run", "order"),
        ("subscriptions.orders.gid", "{{data.gid}}"),
    ];
    let ((owner, other, _line), gids) = (pair(&store, &flags).await, gids(3));
    let [second, first, apart] = &gids[..] else { unreachable!() };
    let mut book = step("book");
    book["retry"] = json!({ "attempts": 1 });
    let saga = json!({ "name": "order", "version": 1, "branches": [book] });
    assert!(owner.send(Method::PUT, "/v1/sagas/order", &[], saga).await.status < 300);
    let place = async |stream: &str, gid: &str| {
        let event = json!({ "stream": stream, "type": "Placed", "data": { "gid": gid } });
        assert_eq!(other.post("/v1/events:append", json!({ "events": [event] })).await.status, 200);
    };
    let commits = async |gid: &str| {
        other.shows(&format!("{PATH}/{gid}"), |it| it.body["state"] == "committed").await;
    };
    let paused = format!("{first}, which is paused");
    place("a", first).await;
    place("a", second).await;
    other.shows("/v1/groups/orders", |it| it.body["failing"].to_string().contains(&paused)).await;
    service.answer(well);
    place("b", apart).await;
    commits(apart).await;
    assert_eq!(other.get(&format!("{PATH}/{second}")).await.status, 404);

    assert!(other.post(&format!("{PATH}/{first}:retry"), json!({})).await.status < 300);
    commits(second).await;
    let called = Vec::from_iter(service.heard().into_iter().map(|heard| heard.gid));
    assert_eq!(called, [first, apart, first, second].map(String::as_str));
    tokio::join!(owner.stop(), other.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn no_timer_fires_before_the_test_clock_has_moved_at_all_shares() {
    const DAY_MS: u64 = 86_400_000;
    let Some(store) = Store::new() else { return };
    let ((owner, other, line), gids) = (pair(&store, &[("test_clock", "true")]).await, gids(2));
    let pause = json!([{ "name": "pause", "kind": "wait", "delay": "1d" }]);
    let saga = json!({ "name": "renew", "version": 1, "deadline": "30d", "branches": pause });
    assert_eq!(owner.send(Method::PUT, "/v1/sagas/renew", &[], saga).await.status, 200);
    let start = json!([{ "name": "next", "kind": "deliver", "resource": "sagas", "delay": "1d",
        "do": { "call": "START /renew", "body": { "gid": gids[1] } } }]);
    let due_ms = async |gid: &str| {
        let (path, due_ms) = (format!("{PATH}/{gid}"), "/waiting/0/until_ms");
        let is_known = |run: &Json| run.pointer(due_ms).is_some() || run["state"] == "committed";
        let run = owner.shows(&path, |it| is_known(&it.body)).await.body;
        run.pointer(due_ms).and_then(Json::as_u64).unwrap_or_else(|| panic!("no wait: {run}"))
    };
    owner.post(PATH, json!({ "gid": gids[0], "branches": start })).await;
    let first_due_ms = due_ms(&gids[0]).await;

    // The first query only reads the clocks.
    line.hold(|request| request.contains("skip_to") && !request.contains(r#""now_ms":0"#));
    let advance = owner.post("/v1/clock:advance", json!({ "by_ms": DAY_MS }));
    let (moved, ()) = tokio::join!(advance, async {
        // A new wait shows the time of the owner's share.
        for gid in (0..).map(|number| format!("probe-{number}")).filter(|gid| block(gid) < 128) {
            let wait = json!([{ "name": "pause", "kind": "wait", "delay": "2d" }]);
            owner.post(PATH, json!({ "gid": gid, "wait": "none", "branches": wait })).await;
            if due_ms(&gid).await >= first_due_ms + 2 * DAY_MS {
                break;
            }
        }
        assert_eq!(due_ms(&gids[0]).await, first_due_ms);
        line.release();
    });
    assert_eq!(moved.status, 200, "{moved:?}");
    assert!(due_ms(&gids[1]).await >= first_due_ms + DAY_MS);
    tokio::join!(owner.stop(), other.stop());
}
