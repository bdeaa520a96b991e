//! Any node gets a request to the holder of its transaction or key, also while that changes.

use std::collections::BTreeSet;

use axum::http::Method;
use handfast_client::{
    Error, Handfast,
    wire::{BeginKey, BegunKey, CompleteKey, StoredResponse},
};
use serde_json::{Value as Json, json};

use super::{
    nodes::{Member, Store},
    pair::is_even,
    under_load,
};
use crate::{
    service::Service,
    steps::{step, well},
};

async fn has_shares(node: &Member, count: u64) {
    node.shows("/v1/cluster", |answer| is_even(&answer.body, count)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn spreading_joining_and_leaving_fail_no_request_and_run_none_twice() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(well).await;
    let flags = [("resources.svc.url", &*service.url)];
    let (a, b) = (store.node("a", &flags).await, store.node("b", &flags).await);
    let hf = Handfast::connect(&b.url).await.unwrap();
    let count = under_load([&a, &b], async {
        assert_eq!(hf.cluster().await.unwrap().free_blocks, None);
        for _ in 0..2 {
            assert!(hf.spread().await.unwrap().free_blocks.is_some());
        }
        let c = store.node("c", &flags).await;
        has_shares(&a, 3).await;
        hf.hand_over().await.unwrap();
        c.stop().await;
        has_shares(&a, 2).await;
    });
    let count = count.await;
    let gids: BTreeSet<_> = service.heard().into_iter().map(|heard| heard.gid).collect();
    assert_eq!(gids.len(), count);
    for node in [&a, &b] {
        let metrics = node.get("/metrics").await.body.as_str().unwrap().to_owned();
        let names = Vec::from_iter(metrics.lines().map(|line| line.rsplit_once(' ').unwrap().0));
        assert_eq!(BTreeSet::from_iter(&names).len(), names.len(), "{metrics}");
        assert!(metrics.contains("\nhandfast_cluster_blocks 128\n"), "{metrics}");
        assert!(metrics.ends_with("\n# EOF\n"), "{metrics}");
    }
    tokio::join!(a.stop(), b.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_of_a_former_caller_is_found_at_another_share() {
    let Some(store) = Store::new() else { return };
    store.spread(&[]).await;
    let (a, b) = (store.node("a", &[]).await, store.node("b", &[]).await);
    has_shares(&a, 2).await;
    let hf = Handfast::connect(&b.url).await.unwrap();
    let of = |caller: Option<&str>, former: Option<&str>| BeginKey {
        caller: caller.map(Into::into),
        former_caller: former.map(Into::into),
        ..BeginKey::default()
    };
    let code = |begun: Result<_, Error>| begun.unwrap_err().problem().unwrap().code.clone();
    // For about half of these, the two callers' keys have different holders.
    for key in (0..24).map(|number| number.to_string()) {
        let begin = async |begin: BeginKey| hf.begin_key("shop", &key, &begin).await;
        let Ok(BegunKey::Running(run)) = begin(of(Some("token"), None)).await else { panic!() };
        assert_eq!(code(begin(of(Some("ann"), Some("token"))).await), "key_running");
        let response = StoredResponse { status: 201, body: key.clone(), ..Default::default() };
        let done = CompleteKey { owner: run.owner, response: Some(response), ..Default::default() };
        hf.complete_key(&run.scope, &key, &done).await.unwrap();
        let again = begin(of(Some("ann"), Some("token"))).await.unwrap();
        assert!(matches!(again, BegunKey::Done(replay) if replay.response.body == key));

        assert!(matches!(begin(of(Some("bob"), Some(""))).await, Ok(BegunKey::Running(_))));
        assert!(matches!(begin(of(None, None)).await, Ok(BegunKey::Running(_))));
        assert_eq!(code(begin(of(Some("eve"), Some(""))).await), "key_unknown");
    }
    tokio::join!(a.stop(), b.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_wait_on_while_their_sagas_move() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(|_| (503, Json::Null)).await;
    let flags = [("resources.svc.url", &*service.url)];
    store.spread(&flags).await;
    let (a, b) = (store.node("a", &flags).await, store.node("b", &flags).await);
    has_shares(&a, 2).await;
    let mut slow = step("book");
    slow["retry"] = json!({ "first_ms": 200, "cap_ms": 200, "attempts": 1000 });
    let callers = (0..24).map(|_| a.post("/v1/transactions", json!({ "branches": [&slow] })));
    let gids = || BTreeSet::from_iter(service.heard().into_iter().map(|heard| heard.gid));
    let (answers, ()) = tokio::join!(futures_util::future::join_all(callers), async {
        while gids().len() < 24 {
            service.hears(service.heard().len() + 1).await;
        }
        b.stop().await;
        service.answer(well);
    });
    assert!(answers.iter().all(|answer| answer.status == 200), "{answers:?}");
    let told = answers.iter().map(|answer| answer.body["gid"].as_str().unwrap().to_owned());
    assert_eq!(BTreeSet::from_iter(told), gids());
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_node_may_call_or_say_that_a_gid_is_new() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(well).await;
    let flags = [("resources.svc.url", &*service.url)];
    store.spread(&flags).await;
    let a = store.node("a", &flags).await;
    has_shares(&a, 1).await;
    let call = [("handfast-to", "owner"), ("handfast-node", "wrong")];
    for headers in [&call[..1], &call] {
        let refused = a.send(Method::POST, "/calls/write-audit", headers, json!({})).await;
        assert_eq!(refused.said(), (401, "unauthorized"));
    }
    let claim = [("handfast-forwarded", "1"), ("handfast-made-gid", "new:t1"), call[1]];
    let saga = json!({ "branches": [step("book")] });
    let done = loop {
        // A forwarded request does not wait for blocks that are loading.
        let answer = a.send(Method::POST, "/v1/transactions", &claim, saga.clone()).await;
        if answer.said() != (503, "stopping") {
            break answer;
        }
    };
    assert!(done.status == 200 && done.body["gid"] != "t1", "{done:?}");
    a.stop().await;
}
