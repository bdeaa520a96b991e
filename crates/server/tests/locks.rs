//! Distributed locks over the API.

use std::{
    net::TcpListener,
    time::{Duration, Instant},
};

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};

use crate::{
    pauses::Pauses,
    requests::{Answer, World},
    service::Service,
    services::AMPLE,
};

impl World {
    async fn acquire(&self, lock: &str, body: Json) -> Answer {
        self.post(&format!("/v1/locks/{lock}:acquire"), body).await
    }

    async fn release(&self, lease: &Json) -> Answer {
        let path = format!("/v1/leases/{}", lease["lease"].as_str().unwrap());
        self.send(Request::delete(path).body(Body::empty()).unwrap()).await
    }

    async fn renew(&self, lease: &Json, body: Json) -> Answer {
        self.post(&format!("/v1/leases/{}:renew", lease["lease"].as_str().unwrap()), body).await
    }

    /// Waits until so many requests wait for a lock.
    async fn waiting(&self, lock: &str, count: u64) {
        let wait = async {
            let pauses = Pauses::start();
            while self.get(&format!("/v1/locks/{lock}")).await.body["waiting"] != count {
                pauses.wait().await;
            }
        };
        tokio::time::timeout(AMPLE, wait).await.expect("they come");
    }
}

#[tokio::test]
async fn a_lock_has_one_holder_and_rising_tokens() {
    let world = World::new(&[]);
    let first = world.acquire("orders/42", json!({ "owner": "a", "ttl_ms": 60_000 })).await;
    assert_eq!(first.status, 200, "{}", first.body);
    assert_eq!(first.body["lock"], "orders/42");
    let held = world.acquire("orders/42", json!({ "owner": "b" })).await;
    assert_eq!((held.status.as_u16(), held.code()), (409, "lock_held"));
    assert_eq!(held.body["lock"]["holders"][0]["owner"], "a");
    assert!(held.body["lock"]["expires_in_ms"].as_u64().unwrap() <= 60_000);
    assert_eq!(held.body["retryable"], true);

    assert_eq!(world.release(&first.body).await.status, 204);
    assert_eq!(world.release(&first.body).await.status, 204, "also the second time");
    let second = world.acquire("orders/42", json!({ "owner": "a" })).await;
    assert!(second.body["token"].as_u64() > first.body["token"].as_u64());
    assert_eq!(world.release(&first.body).await.status, 204, "a late one");
    let lock = world.get("/v1/locks/orders/42").await.body;
    assert_eq!(lock["holders"][0]["token"], second.body["token"], "frees nobody else's");
    assert_eq!(lock["history"][0]["end"], "released");
}

#[tokio::test]
async fn waiters_are_served_in_order_and_a_gone_one_is_passed_over() {
    let world = World::new(&[]);
    let first = world.acquire("l", json!({ "owner": "a" })).await.body;
    let wait = |owner: &str| world.acquire("l", json!({ "owner": owner, "wait_ms": 60_000 }));
    tokio::select! {
        response = wait("gone") => panic!("it has not waited: {}", response.body),
        _ = world.waiting("l", 1) => {}
    }
    let second = async {
        world.waiting("l", 1).await;
        wait("b").await
    };
    let third = async {
        world.waiting("l", 2).await;
        wait("c").await
    };
    let release = async {
        world.waiting("l", 3).await;
        let waits = world.get("/v1/lock-waits").await.body;
        assert_eq!(waits["waits"].as_array().unwrap().len(), 3, "{waits}");
        assert_eq!(waits["waits"][0]["holders"][0]["owner"], "a");
        assert_eq!(world.release(&first).await.status, 204);
    };
    let second = async {
        let second = second.await;
        assert_eq!(second.status, 200, "{}", second.body);
        assert_eq!(world.release(&second.body).await.status, 204);
        second.body["token"].as_u64()
    };
    let (second, third, ()) = tokio::join!(second, third, release);
    assert!(third.body["token"].as_u64() > second, "{}", third.body);
    assert!(third.body["waited_ms"].is_u64());
}

#[tokio::test]
async fn the_same_request_gets_one_lease() {
    let world = World::new(&[]);
    let wanted = json!({ "owner": "a", "request": "r1" });
    let first = world.acquire("l", wanted.clone()).await.body;
    let again = world.acquire("l", wanted.clone()).await.body;
    assert_eq!(first["lease"], again["lease"]);
    let other = world.acquire("l", json!({ "owner": "b", "request": "r1" })).await;
    assert_eq!((other.status.as_u16(), other.code()), (422, "request_reused"));
    world.release(&first).await;
    let late = world.acquire("l", wanted).await;
    assert_eq!((late.status.as_u16(), late.code()), (410, "lease_lost"), "{}", late.body);
}

#[tokio::test]
async fn a_lease_ends_unless_it_is_renewed() {
    let world = World::new(&[]);
    let began = Instant::now();
    let lost = world.acquire("l", json!({ "owner": "a", "ttl_ms": 100 })).await.body;
    let next = world.acquire("l", json!({ "owner": "b", "wait_ms": 60_000 })).await;
    assert_eq!(next.status, 200, "{}", next.body);
    assert!(began.elapsed() >= Duration::from_millis(100), "never before the TTL is over");
    for answer in [world.renew(&lost, json!({})).await, world.release(&lost).await] {
        assert_eq!((answer.status.as_u16(), answer.code()), (410, "lease_lost"));
    }
    let renewed = world.renew(&next.body, json!({ "ttl_ms": 50_000 })).await;
    assert_eq!((renewed.status.as_u16(), renewed.body["ttl_ms"].as_u64()), (200, Some(50_000)));
    let leases = json!({ "leases": [lost["lease"], "of another node", next.body["lease"]] });
    let many = world.post("/v1/leases:renew", leases).await.body;
    assert_eq!(many["lost"][lost["lease"].as_str().unwrap()], "lost");
    assert_eq!(many["lost"]["of another node"], "unknown");
    assert!(many["renewed"][next.body["lease"].as_str().unwrap()].is_u64(), "{many}");
}

#[tokio::test]
async fn leases_and_tokens_outlast_a_restart() {
    let world = World::new(&[]);
    let held = world.acquire("l", json!({ "owner": "a", "ttl_ms": 60_000 })).await.body;
    let world = world.restart().await;
    let other = world.acquire("l", json!({ "owner": "b" })).await;
    assert_eq!(other.code(), "lock_held", "{}", other.body);
    assert_eq!(world.renew(&held, json!({})).await.status, 200);
    assert_eq!(world.release(&held).await.status, 204);
    let world = world.restart().await;
    let next = world.acquire("l", json!({ "owner": "b" })).await.body;
    assert!(next["token"].as_u64() > held["token"].as_u64());
}

#[tokio::test]
async fn an_operator_takes_a_lock_away() {
    let world = World::new(&[]);
    let held = world.acquire("l", json!({ "owner": "a" })).await.body;
    let unfounded = world.post("/v1/locks/l:release", json!({})).await;
    assert_eq!(unfounded.status, 422, "it needs a reason");
    let earlier = json!({ "reason": "it hangs", "token": 1 });
    let gone = world.post("/v1/locks/l:release", earlier).await;
    assert_eq!(gone.code(), "lease_lost", "another one has the lock");
    let its = json!({ "reason": "it hangs", "token": held["token"] });
    let freed = world.post("/v1/locks/l:release", its).await;
    assert_eq!((freed.status.as_u16(), &freed.body["holders"]), (200, &json!([])));
    assert!(freed.body["history"][0]["why"].as_str().unwrap().contains("it hangs"));
    assert_eq!(world.renew(&held, json!({})).await.code(), "lease_lost");
}

#[tokio::test]
async fn a_deadlock_of_owners_is_broken() {
    let world = World::new(&[]);
    world.acquire("a", json!({ "owner": "x" })).await;
    let young = world.acquire("b", json!({ "owner": "y" })).await.body;
    let wait =
        |lock, owner: &str| world.acquire(lock, json!({ "owner": owner, "wait_ms": 60_000 }));
    let victim = async {
        world.waiting("b", 1).await;
        let victim = wait("a", "y").await;
        assert_eq!((victim.status.as_u16(), victim.code()), (409, "lock_deadlock"));
        assert!(victim.body["detail"].as_str().unwrap().contains("y waits for a"));
        assert_eq!(world.release(&young).await.status, 204);
    };
    let (winner, ()) = tokio::join!(wait("b", "x"), victim);
    assert_eq!(winner.status, 200, "{}", winner.body);
}

#[tokio::test]
async fn shared_holders_and_permits_exclude_only_who_does_not_fit() {
    let world = World::new(&[]);
    for (lock, mode, fits, not) in [
        ("s", json!("shared"), json!("shared"), json!("exclusive")),
        ("p", json!({ "permits": 2, "of": 3 }), json!({ "permits": 1, "of": 3 }), json!("shared")),
        (
            "q",
            json!({ "permits": 2, "of": 3 }),
            json!({ "permits": 1, "of": 3 }),
            json!({ "permits": 1, "of": 3 }),
        ),
    ] {
        let ask = |mode: &Json| world.acquire(lock, json!({ "mode": mode }));
        assert_eq!(ask(&mode).await.status, 200, "{mode}");
        assert_eq!(ask(&fits).await.status, 200, "{fits}");
        assert_eq!(ask(&not).await.code(), "lock_held", "{not}");
    }
    let page = world.get("/v1/locks?limit=2").await.body;
    assert_eq!((&page["locks"][1]["name"], &page["next"]), (&json!("q"), &json!("q")));
    let rest = world.get("/v1/locks?after=q&prefix=s").await.body;
    assert_eq!((&rest["locks"][0]["name"], &rest["next"]), (&json!("s"), &Json::Null));
}

#[tokio::test]
async fn what_cannot_be_is_refused_with_its_cause() {
    let world = World::new(&[]);
    for (lock, body, code) in [
        ("l", json!({ "ttl_ms": 0 }), "timeout_out_of_range"),
        ("l", json!({ "ttl_ms": 31_536_000_000_u64 }), "timeout_out_of_range"),
        ("l", json!({ "wait_ms": -1 }), "wrong_shape"),
        ("l", json!({ "mode": "mine" }), "wrong_shape"),
        ("l", json!({ "mode": { "permits": 3, "of": 2 } }), "bad_lock"),
        ("l", json!({ "owner": "" }), "bad_lock"),
        ("l", json!({ "request": null }), "wrong_shape"),
        ("a%20b", json!({}), "bad_lock"),
        ("a//b", json!({}), "bad_lock"),
        (&"x".repeat(201), json!({}), "bad_lock"),
    ] {
        let refused = world.acquire(lock, body.clone()).await;
        assert_eq!(refused.code(), code, "{lock} {body}: {}", refused.body);
    }
    let lease = json!({ "lease": "7.bA" });
    assert_eq!(world.release(&lease).await.code(), "no_such_lease");
    assert_eq!(world.release(&json!({ "lease": "x" })).await.code(), "no_such_lease");
    assert_eq!(world.get("/v1/locks?limit=0").await.code(), "bad_query");
    assert_eq!(world.get("/v1/locks/never").await.body["holders"], json!([]));
}

/// The second transaction does not see what the first one has done only half.
#[tokio::test]
async fn a_transaction_holds_its_locks_until_it_has_ended() {
    let service = Service::start(|_| (503, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", service.url.as_str())]);
    let begin = |gid: &str, locks: Json| {
        let branch = json!({ "name": "b", "resource": "svc", "kind": "step",
            "do": "POST /do", "undo": "POST /undo",
            "retry": { "first_ms": 10, "cap_ms": 20, "attempts": 1000 } });
        json!({ "gid": gid, "locks": locks, "wait": "none", "lock_wait_ms": 50,
            "branches": [branch] })
    };
    let first = world.post("/v1/transactions", begin("first", json!(["b", "a", "b"]))).await;
    assert_eq!(first.status, 202, "{}", first.body);
    let shown = world.get("/v1/transactions/first").await.body;
    assert_eq!(shown["locks"], json!(["a", "b"]), "{shown}");
    let second = begin("second", json!(["b"]));
    let refused = world.post("/v1/transactions", second.clone()).await;
    assert_eq!((refused.status.as_u16(), refused.code()), (409, "lock_held"));
    let holder = &refused.body["lock"]["holders"][0];
    assert_eq!((&holder["owner"], &holder["transaction"]), (&json!("first"), &json!(true)));
    assert_eq!(world.get("/v1/transactions/second").await.status, 404, "it has not begun");
    let again = world.post("/v1/transactions", begin("first", json!(["a", "b"]))).await;
    assert_eq!(again.code(), "other_content", "locks are part of the request: {}", again.body);

    let world = world.restart().await;
    let refused = world.post("/v1/transactions", second.clone()).await;
    assert_eq!(refused.code(), "lock_held", "the locks outlast a restart: {}", refused.body);
    service.answer(|_| (200, Json::Null));
    let ended = async {
        let pauses = Pauses::start();
        while world.post("/v1/transactions", second.clone()).await.code() == "lock_held" {
            pauses.wait().await;
        }
    };
    tokio::time::timeout(AMPLE, ended).await.expect("the first one ends");
}

/// A lock that a transaction had taken when its node died, before anything of it was recorded.
#[tokio::test]
async fn locks_of_a_transaction_that_never_was_are_free_after_a_restart() {
    // A database that takes connections, and never answers.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("postgres://u@{}/bank", silent.local_addr().unwrap());
    let world = World::new(&[("resources.bank.url", &url)]);
    let begin = json!({ "gid": "g", "locks": ["l"], "wait": "none", "branches": [
        { "name": "b", "resource": "bank", "sql": [["SELECT 1"]] }] });
    assert_eq!(world.post("/v1/transactions", begin).await.status, 202);
    assert_eq!(world.acquire("l", json!({})).await.code(), "lock_held");
    let world = world.restart().await;
    let free = async {
        let pauses = Pauses::start();
        while world.acquire("l", json!({})).await.code() == "lock_held" {
            pauses.wait().await;
        }
    };
    tokio::time::timeout(AMPLE, free).await.expect("it is free");
}
