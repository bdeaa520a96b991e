//! Several nodes over one PostgreSQL: how they start, hand over and take over.

mod flows;
mod forwarding;
mod gather;
mod isolation;
mod moves;
pub mod nodes;
mod orphans;
mod owner;
pub mod pair;
mod queues;
mod round_trips;
mod settings;
mod spread;
mod store_faults;
mod versions;

use std::{cell::Cell, collections::BTreeSet};

use futures_util::future::join_all;
use handfast_client::Handfast;
use handfast_server::cluster::ClusterError;
use handfast_testkit::{Flow, Relay};
use serde_json::{Value as Json, json};

use self::nodes::{Member, Store};
use crate::{
    requests::{World, nowhere},
    service::Service,
    steps::{step, well},
};

/// Runs sagas without a gid at these nodes, so that one that is sent twice runs twice. Ends after
/// `during`, and returns their number.
async fn under_load(nodes: [&Member; 2], during: impl Future<Output = ()>) -> usize {
    let (is_over, count) = (Cell::new(false), Cell::new(0));
    let caller = async |node: &Member| {
        while !is_over.get() {
            let done = node.post("/v1/transactions", json!({ "branches": [step("book")] })).await;
            assert!([200, 202].contains(&done.status), "{done:?}");
            // The next owner finishes a saga that takes longer than the hand-over.
            let path = format!("/v1/transactions/{}", done.body["gid"].as_str().unwrap());
            node.shows(&path, |answer| answer.body["outcome"] == "committed").await;
            count.set(count.get() + 1);
        }
    };
    let callers = join_all(nodes.iter().flat_map(|node| [caller(node), caller(node)]));
    let during = async {
        while count.get() < 8 {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        during.await;
        is_over.set(true);
    };
    tokio::join!(callers, during);
    count.get()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hand_over_fails_no_request_and_runs_none_twice() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(well).await;
    let flags = [("resources.svc.url", &*service.url)];
    let a = store.node("a", &flags).await;
    assert_eq!(a.post("/v1/cluster:handover", Json::Null).await.said(), (409, "no_standby"));
    let mut b = store.node("b", &flags).await;
    let hf = Handfast::connect(&b.url).await.unwrap();
    let asked = under_load([&a, &b], async {
        for owner in ["b", "a", "b"] {
            assert_eq!(hf.hand_over().await.unwrap().owner.as_deref(), Some(owner));
        }
    });
    let mut count = asked.await;
    let c = store.node("c", &flags).await;
    let signalled = under_load([&a, &c], async {
        drop(b.signal());
        b.ended().await.unwrap();
    });
    count += signalled.await;
    let gids: BTreeSet<_> = service.heard().into_iter().map(|heard| heard.gid).collect();
    assert_eq!(gids.len(), count);
    tokio::join!(a.stop(), c.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_at_the_leaving_node_is_answered_by_the_next_owner() {
    let Some(store) = Store::new() else { return };
    let (mut a, b) = (store.node("a", &[]).await, store.node("b", &[]).await);
    let first = a.post("/v1/locks/l:acquire", json!({ "ttl_ms": 600_000 })).await.body;
    let signal = a.signal();
    let release = async {
        b.has_waiters("l", 1).await;
        drop(signal);
        b.shows("/v1/cluster", |status| status.body["role"] == "owner").await;
        let path = format!("/v1/leases/{}", first["lease"].as_str().unwrap());
        assert!(b.send(axum::http::Method::DELETE, &path, &[], Json::Null).await.status < 300);
    };
    let waiting = a.post("/v1/locks/l:acquire", json!({ "wait_ms": 50_000 }));
    let (second, ()) = tokio::join!(waiting, release);
    assert_eq!(second.status, 200, "{second:?}");
    assert!(second.body["token"].as_u64().unwrap() > first["token"].as_u64().unwrap());
    a.ended().await.unwrap();
    b.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_owner_is_replaced_and_becomes_a_standby() {
    let Some(store) = Store::new() else { return };
    let (to_store, to_a) = (Relay::to(&store.url), Relay::without_server());
    let url = to_store.url.clone();
    let advertise = to_a.url.clone();
    let soon = ("store.takeover_after_ms", "2000");
    let a = store.node("a", &[("store.url", &url), ("advertise", &advertise), soon]).await;
    to_a.lead_to(&a.url);
    let b = store.node("b", &[soon]).await;
    assert_eq!(b.post("/v1/locks/l:acquire", json!({ "ttl_ms": 600_000 })).await.status, 200);
    to_store.set(Flow::Paused);
    to_a.set(Flow::Paused);
    let (change, read) =
        tokio::join!(b.post("/v1/locks/m:acquire", json!({})), b.get("/v1/locks/l"));
    assert_eq!(change.said(), (500, "unknown"));
    assert_eq!(read.body["holders"].as_array().map(Vec::len), Some(1), "{read:?}");
    assert_eq!(a.get("/v1/locks/l").await.said(), (503, "store_unavailable"));
    assert_eq!(a.get("/v1/cluster").await.body["store"]["is_up"], false);

    to_store.set(Flow::Open);
    to_a.set(Flow::Open);
    a.shows("/v1/locks/l", |answer| answer.status == 200).await;
    let status = a.get("/v1/cluster").await.body;
    assert_eq!((&status["role"], &status["owner"]), (&json!("standby"), &json!("b")));
    a.stop().await;
    b.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_down_is_waited_for_and_a_wrong_one_is_not() {
    let Some(store) = Store::new() else { return };
    let line = Relay::to(&store.url);
    let url = line.url.clone();
    line.set(Flow::Cut);
    let flags = [("store.url", &*url), ("store.takeover_after_ms", "500"), ("cluster", "us")];
    let a = store.start("a", &flags).await;
    assert_eq!(a.get("/v1/locks").await.said(), (503, "store_unavailable"));
    assert_eq!((a.get("/healthz").await.status, a.get("/readyz").await.status), (200, 503));
    assert_eq!(a.get("/v1/cluster").await.body["store"]["is_up"], false);
    line.set(Flow::Open);
    a.shows("/v1/locks", |answer| answer.status == 200).await;

    let error = store.start("b", &[("cluster", "them")]).await.ended().await.unwrap_err();
    assert!(
        matches!(error, ClusterError::Store(_)) && error.to_string().contains("`us`"),
        "{error}"
    );
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_cannot_start_leaves_the_work_to_another() {
    let Some(store) = Store::new() else { return };
    let file = tempfile::NamedTempFile::new().unwrap();
    let made = rcgen::generate_simple_self_signed(vec!["127.0.0.1".into()]).unwrap();
    std::fs::write(&file, made.cert.pem()).unwrap();
    let url = format!("service+https://{}", nowhere());
    let flags =
        [("resources.s.url", &*url), ("resources.s.ca_file", file.path().to_str().unwrap())];
    let (first, mut a) = (store.node("first", &[]).await, store.node("a", &flags).await);
    file.close().unwrap();
    first.stop().await;
    let error = a.ended().await.unwrap_err();
    assert!(matches!(error, ClusterError::Start(_)), "{error}");
    let b = store.start("b", &[("store.takeover_after_ms", "600000")]).await;
    assert_eq!(b.get("/v1/locks").await.status, 200);
    b.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_finds_wrong_settings_of_a_resource_at_its_start() {
    let Some(store) = Store::new() else { return };
    let a = store.node("a", &[]).await;
    let wrong = [("resources.s.url", "https://127.0.0.1:1"), ("resources.s.ca_file", "/no/file")];
    let error = store.start("b", &wrong).await.ended().await.unwrap_err();
    assert!(matches!(error, ClusterError::Start(_)), "{error}");
    assert!(error.to_string().starts_with("resource `s`"), "{error}");
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_outer_key_only_personal_data_is_refused() {
    let Some(store) = Store::new() else { return };
    let a = store.node("a", &[]).await;
    let events = json!([{ "stream": "s", "type": "T", "personal": { "ada": { "name": "Ada" } } }]);
    let refused = a.post("/v1/events:append", json!({ "events": events })).await;
    assert_eq!(refused.said(), (422, "bad_events"));
    assert!(refused.body["cure"].as_str().unwrap().contains("store.subjects_key_file"));
    let branch = json!({ "name": "tell", "resource": "events", "events": events });
    let aborted = a.post("/v1/transactions", json!({ "branches": [branch] })).await;
    assert_eq!(aborted.said().1, "bad_events", "{}", aborted.body);
    assert_eq!(a.get("/v1/subjects/ada").await.said().1, "no_such_subject");
    let plain = json!({ "events": [{ "stream": "s", "type": "T" }] });
    assert_eq!(a.post("/v1/events:append", plain).await.status, 200);
    a.stop().await;
}

#[tokio::test]
async fn a_node_on_a_directory_is_its_own_owner() {
    let world = World::new(&[("cluster", "us")]);
    let status = world.get("/v1/cluster").await.body;
    assert_eq!((&status["cluster"], &status["role"]), (&json!("us"), &json!("owner")));
    assert_eq!((&status["owner"], &status["store"]), (&status["node"], &Json::Null));
    assert_eq!(world.post("/v1/cluster:handover", "").await.code(), "no_standby");
}
