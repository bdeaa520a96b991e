//! What workers may not do, and calls that do not fit their resources.

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};

use super::{POLL, World, done, shows, start, step, take};
use crate::{
    pauses::Pauses,
    requests::{Answer, nowhere},
};

#[tokio::test]
async fn what_does_not_fit_is_refused() {
    let service = format!("service+http://{}", nowhere());
    let world = World::new(&[("resources.svc.url", &service)]);
    for (fields, code) in [
        (json!({ "resource": "svc" }), "wrong_work"),
        (json!({ "do": "POST /a", "undo": "DELETE /a" }), "wrong_work"),
        (json!({ "undo": "DELETE /a" }), "bad_call"),
        (json!({ "do": "RUN /order/one/a" }), "bad_call"),
        (json!({ "reply_within_ms": 5 }), "wrong_work"),
        (json!({ "retry": { "call_ms": 86_400_001 } }), "retry_out_of_range"),
    ] {
        let body = json!({ "input": {}, "branches": [step("a", fields.clone())] });
        let answer = world.post("/v1/transactions", body).await;
        assert_eq!(answer.code(), code, "{fields}: {}", answer.body);
    }
    for (path, body, code) in [
        ("/v1/workers/svc:poll", json!({ "worker": "w" }), "no_such_resource"),
        ("/v1/workers/workers", json!({ "worker": "w" }), "no_such_route"),
        (POLL, json!({ "worker": "a b" }), "bad_name"),
        (POLL, json!({ "worker": "w", "sagas": ["order"] }), "bad_name"),
        (POLL, json!({ "worker": "w", "take_by_step": { "mail": 1 } }), "bad_name"),
        (POLL, json!({ "worker": "w", "take": 4097 }), "bad_call"),
    ] {
        assert_eq!(world.post(path, &body).await.code(), code, "{path} {body}");
    }
}

#[tokio::test]
async fn runs_that_no_worker_takes_leave_room_for_others() {
    let world = World::new(&[("open_max", "64"), ("waiting_max", "4")]);
    let mut code = String::new();
    let mut accepted = 0;
    for number in 0..40 {
        let gid = format!("g{number}");
        let run = json!({ "gid": gid, "wait": "none", "input": {},
            "branches": [step("a", json!({}))] });
        let answer = world.post("/v1/transactions", run).await;
        if answer.status.as_u16() != 202 {
            code = format!("{}: {}", answer.code(), answer.body["detail"]);
            break;
        }
        accepted += 1;
        shows(&world, &gid, |it| it["branches"][0]["waits_for"].is_string()).await;
    }
    assert!(code.starts_with("busy: \"`workers` is down or behind"), "{code}");
    assert!(code.contains("waiting_max"), "{code}");
    let other = json!({ "do": "RUN /refund/1/a", "undo": "RUN /refund/1/a" });
    start(&world, "other", json!([step("a", other)])).await;
    let pauses = Pauses::start();
    while world.get("/v1/workers").await.body["queues"][0]["waiting"] != accepted {
        pauses.wait().await;
    }
    for _ in 0..accepted {
        let call = take(&world, "do a").await;
        assert_eq!(call["attempt"], 1);
        done(&world, &call, Json::Null).await;
    }
}

#[tokio::test]
async fn a_worker_takes_and_answers_only_the_calls_of_its_team() {
    let mut flags = Vec::new();
    for (name, role, list, entries) in [
        ("shop", "write", "prefixes", "shop-"),
        ("bank", "write", "prefixes", "bank-"),
        ("runner", "write", "sagas", "order"),
        ("other", "write", "prefixes", "shop-"),
        ("reader", "read", "prefixes", "shop-"),
    ] {
        let key = |field: &str| format!("auth.tokens.{name}.{field}");
        let digest = Sha256::digest(name).iter().map(|byte| format!("{byte:02x}")).collect();
        flags.extend([(key("role"), role.into()), (key(list), entries.into())]);
        flags.push((key("sha256"), digest));
    }
    for (field, value) in [("sagas", "refund"), ("resources", "workers")] {
        flags.push((format!("auth.tokens.other.{field}"), value.into()));
    }
    let flags: Vec<(&str, &str)> =
        flags.iter().map(|(key, value): &(String, String)| (&**key, &**value)).collect();
    let world = World::new(&flags);
    let send = async |token: &str, path: &str, body: Json| -> Answer {
        let request = if body.is_null() { Request::get(path) } else { Request::post(path) };
        let request = request.header("authorization", format!("Bearer {token}"));
        let body = if body.is_null() { Body::empty() } else { body.to_string().into() };
        world.send(request.header("content-type", "application/json").body(body).unwrap()).await
    };
    let asks = |name| json!({ "worker": name, "sagas": ["order@1"], "take": 64 });
    for token in ["runner", "other", "reader"] {
        assert_eq!(send(token, POLL, asks(token)).await.status.as_u16(), 403, "{token}");
    }
    let run = json!({ "gid": "shop-1", "wait": "none", "input": {},
        "branches": [step("a", json!({}))] });
    send("shop", "/v1/transactions", run).await;
    let pauses = Pauses::start();
    while send("shop", "/v1/workers", Json::Null).await.body["queues"][0]["waiting"] != 1 {
        pauses.wait().await;
    }
    assert_eq!(send("bank", POLL, asks("bank")).await.body["calls"], json!([]));
    // The name of a worker gives another token neither its sagas nor a way to stop it.
    send("shop", POLL, json!({ "worker": "shop", "sagas": ["order@1"] })).await;
    let borrowed = send("other", POLL, json!({ "worker": "shop", "take": 64 })).await;
    assert_eq!(borrowed.body["calls"], json!([]));
    send("other", POLL, json!({ "worker": "shop", "stopping": true })).await;
    let lease = send("shop", POLL, asks("shop")).await.body["calls"][0]["lease"].take();
    for token in ["other", "bank"] {
        let forged = json!({ "worker": token, "running": [lease],
            "results": [{ "lease": lease, "outcome": "done" }] });
        let orders = send(token, POLL, forged).await.body;
        assert_eq!(orders["stop"][0]["reason"], "lost", "{token}");
    }
    let own = send("shop", POLL, json!({ "worker": "shop", "running": [lease] })).await;
    assert_eq!(own.body["stop"], json!([]));
    let seen = send("bank", "/v1/workers", Json::Null).await.body;
    assert_eq!((&seen["workers"][1], &seen["queues"][0]["running"]), (&Json::Null, &json!(0)));
}

#[tokio::test]
async fn a_token_answers_no_lease_of_another_saga_before_its_call() {
    let digest =
        |name| String::from_iter(Sha256::digest(name).iter().map(|it| format!("{it:02x}")));
    let world = World::new(&[
        ("resources.workers.url", "worker:"),
        ("resources.workers.lease_ms", "600000"),
        ("auth.tokens.order.role", "write"),
        ("auth.tokens.order.sha256", &digest("order")),
        ("auth.tokens.order.sagas", "order"),
        ("auth.tokens.order.resources", "workers"),
        ("auth.tokens.refund.role", "write"),
        ("auth.tokens.refund.sha256", &digest("refund")),
        ("auth.tokens.refund.sagas", "refund"),
        ("auth.tokens.refund.resources", "workers"),
    ]);
    let send = async |world: &World, token: &str, path: &str, body: Json| {
        let request = if body.is_null() { Request::get(path) } else { Request::post(path) };
        let request = request.header("authorization", format!("Bearer {token}"));
        let body = if body.is_null() { Body::empty() } else { body.to_string().into() };
        let request = request.header("content-type", "application/json").body(body).unwrap();
        world.send(request).await.body
    };
    let run = json!({ "gid": "g", "wait": "none", "input": {},
        "branches": [step("a", json!({})), step("b", json!({}))] });
    send(&world, "order", "/v1/transactions", run).await;
    let world = world.restart().await;
    let pauses = Pauses::start();
    while send(&world, "order", "/v1/workers", Json::Null).await["queues"][0]["waiting"] != 1 {
        pauses.wait().await;
    }
    let shown = send(&world, "order", "/v1/transactions/g", Json::Null).await;
    let lease = format!("g/{}/do/1/1/1", shown["branches"][1]["id"].as_str().unwrap());
    let forged = json!({ "worker": "refund", "running": [lease] });
    assert_eq!(send(&world, "refund", POLL, forged).await["stop"][0]["reason"], "lost");
    let forged = json!({ "worker": "refund", "results": [{ "lease": lease, "outcome": "done" }] });
    send(&world, "refund", POLL, forged).await;
    // With a result, the attempt would no longer run.
    let own = json!({ "worker": "order", "running": [lease] });
    assert_eq!(send(&world, "order", POLL, own).await["stop"], json!([]));
}
