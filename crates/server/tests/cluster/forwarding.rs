//! Any request can be sent to any node.

use axum::http::Method;
use handfast_client::Handfast;
use handfast_testkit::{Flow, Relay};
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

use super::nodes::{AMPLE, Store};
use crate::{
    service::Service,
    steps::{step, well},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_answers_as_the_owner_does() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(well).await;
    let flags = [("resources.svc.url", &*service.url)];
    let (a, b) = (store.node("a", &flags).await, store.node("b", &flags).await);
    let saga = json!({ "gid": "t1", "branches": [step("book")] });
    let done = b.send(Method::POST, "/v1/transactions", &[("x-request-id", "r1")], saga).await;
    assert_eq!(done.body["outcome"], "committed", "{done:?}");
    assert_eq!(done.headers["x-request-id"], "r1");
    assert_eq!(a.get("/v1/transactions/t1").await.body["outcome"], "committed");
    assert_eq!(b.get("/v1/transactions/t2").await.said(), (404, "no_such_transaction"));
    assert_eq!(b.get("/v1/inquiries/x").await.said(), (400, "bad_branch_id"));
    let foreign = [("origin", "http://127.0.0.1:1")];
    let refused = b.send(Method::GET, "/v1/locks", &foreign, Json::Null).await;
    assert_eq!(refused.said(), (403, "cross_origin"));
    let own = b.send(Method::GET, "/v1/locks", &[("origin", &b.url)], Json::Null).await;
    assert_eq!(own.status, 200);
    let again = [("handfast-forwarded", "1")];
    assert_eq!(b.send(Method::GET, "/v1/locks", &again, Json::Null).await.said().1, "no_owner");

    let status = Handfast::connect(&b.url).await.unwrap().cluster().await.unwrap();
    assert_eq!((&*status.node, status.role.name()), ("b", "standby"));
    assert_eq!(status.owner.as_deref(), Some("a"));
    let mut nodes: Vec<_> = status.nodes.iter().map(|n| (n.role.name(), &n.address)).collect();
    nodes.sort();
    assert_eq!(nodes, [("owner", &a.url), ("standby", &b.url)]);
    assert!(status.store.unwrap().is_up);
    let of_owner = ["cluster_owner 1\n", "cluster_takeovers_total 1\n", "transactions"];
    let of_standby = ["cluster_owner 0\n", "cluster_forwarded_total{result=\"answered\"} 4\n"];
    for (node, lines) in [(&a, &of_owner[..]), (&b, &of_standby)] {
        let metrics = node.get("/metrics").await.body.as_str().unwrap().to_owned();
        let has = |line: &&str| metrics.contains(&format!("\nhandfast_{line}"));
        assert!(lines.iter().all(has) && has(&"store_up 1\n"), "{metrics}");
        assert_eq!(metrics.find("# EOF\n"), Some(metrics.len() - 6));
    }
    b.stop().await;
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_and_endless_answers_pass_and_a_caller_who_hangs_up_is_noticed() {
    let Some(store) = Store::new() else { return };
    let (a, b) = (store.node("a", &[]).await, store.node("b", &[]).await);
    let mut follower = TcpStream::connect(b.address()).await.unwrap();
    let follow = "GET /v1/events?after=0 HTTP/1.1\r\nhost: localhost\r\n\
                  accept: text/event-stream\r\n\r\n";
    follower.write_all(follow.as_bytes()).await.unwrap();
    let text = "x".repeat(100_000);
    let event = json!({ "id": "e1", "stream": "s1", "type": "Long", "data": { "text": text } });
    let events = json!({ "events": [event] });
    let appended = b.post("/v1/events:append", events).await;
    assert_eq!(appended.said(), (200, ""), "{appended:?}");
    assert_eq!(b.get("/v1/streams/s1").await.body["events"][0]["data"]["text"], text);
    let mut heard = Vec::new();
    while !String::from_utf8_lossy(&heard).contains("\"Long\"") {
        let read = timeout(AMPLE, follower.read_buf(&mut heard)).await.unwrap().unwrap();
        assert!(read > 0, "{}", String::from_utf8_lossy(&heard));
    }

    assert_eq!(b.post("/v1/locks/l:acquire", json!({ "ttl_ms": 600_000 })).await.status, 200);
    tokio::select! {
        answer = b.post("/v1/locks/l:acquire", json!({ "wait_ms": 300_000 })) => {
            panic!("{answer:?}")
        }
        () = a.has_waiters("l", 1) => {}
    }
    a.has_waiters("l", 0).await;
    b.stop().await;
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_callers_token_is_forwarded_over_tls_and_checked_by_both() {
    let Some(store) = Store::new() else { return };
    let dir = tempfile::TempDir::new().unwrap();
    let made = rcgen::generate_simple_self_signed(vec!["127.0.0.1".into()]).unwrap();
    let [cert, key] = ["cert", "key"].map(|name| format!("{}/{name}", dir.path().display()));
    std::fs::write(&cert, made.cert.pem()).unwrap();
    std::fs::write(&key, made.signing_key.serialize_pem()).unwrap();
    let digest: String = Sha256::digest("open").iter().map(|byte| format!("{byte:02x}")).collect();
    let flags = |role: &'static str| {
        let tls = [("tls.cert_file", &*cert), ("tls.key_file", &*key)];
        let token = [("auth.tokens.t.role", role), ("auth.tokens.t.sha256", &*digest)];
        [&tls[..], &token[..], &[("tls.ca_file", &*cert)]].concat()
    };
    let (a, b) = (store.node("a", &flags("read")).await, store.node("b", &flags("write")).await);
    let token = [("authorization", "Bearer open")];
    assert_eq!(b.get("/v1/locks").await.said(), (401, "unauthorized"));
    assert_eq!(b.send(Method::GET, "/v1/locks", &token, Json::Null).await.status, 200);
    let refused = b.send(Method::POST, "/v1/locks/l:acquire", &token, json!({})).await;
    assert_eq!(refused.said(), (403, "forbidden"));

    let distrusting = store.start("c", &flags("read")[..4]).await;
    let says_why = |body: &Json| body["detail"].as_str().unwrap().contains("certificate");
    distrusting.shows("/readyz", |answer| says_why(&answer.body)).await;
    for node in [distrusting, b, a] {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_answer_is_unknown_and_a_read_is_repeated() {
    let Some(store) = Store::new() else { return };
    let line = Relay::without_server();
    let a = store.node("a", &[("advertise", &line.url)]).await;
    line.lead_to(&a.url);
    let b = store.node("b", &[]).await;
    assert_eq!(b.post("/v1/locks/l:acquire", json!({ "ttl_ms": 600_000 })).await.status, 200);
    let cut = async {
        a.has_waiters("l", 1).await;
        line.set(Flow::Cut);
    };
    let (lost, ()) = tokio::join!(b.post("/v1/locks/l:acquire", json!({ "wait_ms": 50_000 })), cut);
    assert_eq!((lost.said(), &lost.body["retryable"]), ((500, "unknown"), &json!(false)));
    let hf = Handfast::connect(&b.url).await.unwrap();
    let error = hf.hand_over().await.unwrap_err();
    assert!(matches!(error, handfast_client::Error::NoAnswer { .. }), "{error:?}");

    let lost = |metrics: &Json| {
        let lines = metrics.as_str().unwrap().lines();
        let mut counts = lines.filter_map(|line| line.split_once("{result=\"lost\"} "));
        counts.next().unwrap().1.parse::<u32>().unwrap()
    };
    let before = lost(&b.get("/metrics").await.body);
    let mend = async {
        b.shows("/metrics", |answer| lost(&answer.body) > before).await;
        line.set(Flow::Open);
    };
    assert_eq!(tokio::join!(b.get("/v1/locks/l"), mend).0.status, 200);
    b.stop().await;
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn signals_replies_and_cancellations_reach_the_owner() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(|_| (202, Json::Null)).await;
    let flags = [("resources.svc.url", &*service.url)];
    let (a, b) = (store.node("a", &flags).await, store.node("b", &flags).await);
    let mut ship = step("ship");
    ship["reply_within_ms"] = json!(3_600_000);
    let paid = json!({ "name": "paid", "kind": "wait", "signal": "payment" });
    let survey = json!({ "name": "survey", "resource": "svc", "kind": "deliver",
        "do": "POST /survey", "delay_ms": 3_600_000 });
    let saga = json!({ "gid": "t", "branches": [paid, ship, survey] });
    assert_eq!(b.post("/v1/transactions", saga.clone()).await.status, 202);
    let tell = async |verb: &str, body: Json| {
        let told = b.post(&format!("/v1/transactions/t:{verb}"), body).await;
        assert_eq!(told.body["status"], "taken", "{told:?}");
    };
    tell("cancel", json!({ "branch": "survey" })).await;
    tell("signal", json!({ "name": "payment" })).await;
    service.hears(1).await;
    tell("reply", json!({ "branch": "ship" })).await;
    assert_eq!(a.post("/v1/transactions", saga).await.body["outcome"], "committed");
    b.stop().await;
    a.stop().await;
}
