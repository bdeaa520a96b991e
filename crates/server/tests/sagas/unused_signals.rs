//! No signal vanishes: one that its run does not use is undone once, or shown to an operator.

use serde_json::{Value as Json, json};

use super::{apply, queues::listed};
use crate::{
    requests::{Answer, World},
    service::Service,
    services::{ends, shows},
};

/// `gate` lets a test send a payment before its wait, and `packed` abort the run after it.
fn order(paid: Json) -> Json {
    let mut wait = json!({ "name": "paid", "kind": "wait", "signal": "payment" });
    wait.as_object_mut().unwrap().extend(paid.as_object().unwrap().clone());
    json!({ "name": "order", "version": 1, "labels": { "customer": "{{input.customer}}" },
        "branches": [{ "name": "gate", "kind": "wait", "signal": "go" }, wait,
            { "name": "packed", "kind": "wait", "signal": "packed" }] })
}

fn refunded() -> Json {
    let body = json!({ "paid": "{{paid}}", "order": "{{gid}}", "to": "{{input.customer}}" });
    json!({ "id": "data.charge", "resource": "bank",
        "undo": { "call": "POST /refunds", "body": body } })
}

async fn shop(definition: Json) -> (World, Service) {
    let service = Service::start(|_| (200, json!({}))).await;
    let world = World::new(&[("resources.bank.url", &service.url)]);
    let applied = apply(&world, &definition).await;
    assert_eq!(applied.status, 200, "{}", applied.body);
    (world, service)
}

async fn start(world: &World, gid: &str) {
    let run = json!({ "gid": gid, "input": { "customer": "ann" } });
    world.post("/v1/sagas/order:run", run).await;
    shows(world, gid, |run| run["waiting"][0]["signal"] == "go").await;
}

async fn signal(world: &World, gid: &str, name: &str, data: Json) -> Answer {
    let signal = json!({ "name": name, "data": data });
    world.post(&format!("/v1/transactions/{gid}:signal"), signal).await
}

async fn pay(world: &World, gid: &str, charge: &str) -> Json {
    signal(world, gid, "payment", json!({ "charge": charge })).await.body
}

async fn go_to(world: &World, gid: &str, name: &str, next: &str) {
    signal(world, gid, name, json!({})).await;
    shows(world, gid, |run| run["waiting"][0]["signal"] == next).await;
}

async fn abort(world: &World, gid: &str) {
    world.post(&format!("/v1/transactions/{gid}:abort"), "").await;
    ends(world, gid, "aborted").await;
}

/// The transactions of a run's unused signals. Their number is final once that run has ended.
async fn unused_of(world: &World, gid: &str) -> Vec<String> {
    let gids = listed(world, &format!("label=for%3D{gid}")).await;
    gids.iter().map(|gid| gid.as_str().unwrap().into()).collect()
}

async fn refunds(world: &World, service: &Service, gid: &str) -> Vec<Json> {
    for unused in unused_of(world, gid).await {
        ends(world, &unused, "committed").await;
    }
    let own = service.heard().into_iter().filter(|it| it.gid == gid);
    own.map(|it| it.body["paid"].clone()).collect()
}

#[tokio::test]
async fn each_unused_id_is_undone_once_and_its_sender_gets_no_error() {
    let (world, service) = shop(order(refunded())).await;
    start(&world, "o").await;
    go_to(&world, "o", "go", "payment").await;
    for data in [json!({}), json!({ "charge": null }), json!({ "charge": [] })] {
        assert_eq!(signal(&world, "o", "payment", data).await.code(), "bad_expression");
    }
    assert_eq!(pay(&world, "o", "first").await["status"], "taken");
    let resent = json!({ "charge": "first", "attempt": 2 });
    assert_eq!(signal(&world, "o", "payment", resent).await.body["status"], "repeated");
    let second = pay(&world, "o", "{{second}}").await;
    assert_eq!(second["status"], "ignored");
    assert_eq!(pay(&world, "o", "{{second}}").await["unused_as"], second["unused_as"]);
    assert_eq!(refunds(&world, &service, "o").await, [json!({ "charge": "{{second}}" })]);
    let refund = service.heard().remove(0);
    assert_eq!(
        json!([refund.verb, refund.body["order"], refund.body["to"]]),
        json!(["do", "o", "ann"])
    );

    abort(&world, "o").await;
    assert_eq!(refunds(&world, &service, "o").await.len(), 2);
    let world = world.restart().await;
    assert_eq!(pay(&world, "o", "late").await["status"], "ignored");
    for charge in ["first", "late"] {
        assert_eq!(pay(&world, "o", charge).await["status"], "repeated");
    }
    let charges = ["{{second}}", "first", "late"].map(|charge| json!({ "charge": charge }));
    assert_eq!(refunds(&world, &service, "o").await, charges);
    assert_eq!(listed(&world, "label=customer%3Dann").await.len(), 4);
}

#[tokio::test]
async fn a_used_payment_stays_and_an_undone_one_counts_in_no_later_try() {
    let (world, service) = shop(order(refunded())).await;
    let gid = &"o".repeat(64);
    start(&world, gid).await;
    assert_eq!(pay(&world, gid, "early").await["status"], "kept");
    abort(&world, gid).await;
    let restart = json!({ "reason": "the customer wants it after all", "anyway": true });
    let restarted = world.post(&format!("/v1/transactions/{gid}:restart"), restart).await;
    assert!(restarted.status.is_success(), "{}", restarted.body);
    let next =
        shows(&world, gid, |run| run["restarted_as"].is_string()).await["restarted_as"].take();
    let next = next.as_str().unwrap();
    go_to(&world, next, "go", "payment").await;
    assert_eq!(pay(&world, gid, "early").await["status"], "repeated");
    assert_eq!(pay(&world, gid, "again").await["status"], "taken");
    signal(&world, gid, "packed", json!({})).await;
    ends(&world, next, "committed").await;
    assert_eq!(pay(&world, gid, "again").await["status"], "repeated");
    assert_eq!(refunds(&world, &service, gid).await, [json!({ "charge": "early" })]);
    assert_eq!(pay(&world, gid, "more").await["status"], "ignored");
    assert_eq!(unused_of(&world, gid).await.len(), 2);
}

#[tokio::test]
async fn of_several_signals_only_those_with_an_id_are_undone() {
    let mut definition = order(refunded());
    let paid = definition["branches"][1].as_object_mut().unwrap();
    paid.remove("signal");
    paid.insert("signals".into(), json!(["payment", "voucher"]));
    paid.insert("id".into(), json!("signal == 'payment' ? data.charge : null"));
    let (world, service) = shop(definition).await;
    start(&world, "o").await;
    go_to(&world, "o", "go", "payment").await;
    go_to(&world, "o", "voucher", "packed").await;
    assert_eq!(pay(&world, "o", "needless").await["status"], "ignored");
    abort(&world, "o").await;
    let expected = json!({ "signal": "payment", "data": { "charge": "needless" } });
    assert_eq!(refunds(&world, &service, "o").await, [expected]);
}

#[tokio::test]
async fn without_an_undo_an_operator_sees_what_no_wait_has_taken() {
    let (world, _service) = shop(order(json!({ "if": "input.customer != 'ann'" }))).await;
    for gid in ["skipped", "aborted"] {
        start(&world, gid).await;
        assert_eq!(pay(&world, gid, "early").await["status"], "kept");
    }
    let second = pay(&world, "aborted", "second").await;
    assert_eq!(json!([second["status"], second["differs"]]), json!(["repeated", true]));
    abort(&world, "aborted").await;
    assert_eq!(pay(&world, "aborted", "late").await["code"], "too_late");
    for resent in ["early", "second"] {
        let receipt = pay(&world, "aborted", resent).await;
        assert!(receipt["status"] == "repeated" && receipt["unused_as"].is_string(), "{receipt}");
    }
    go_to(&world, "skipped", "go", "packed").await;
    signal(&world, "skipped", "packed", json!({})).await;
    ends(&world, "skipped", "committed").await;

    assert_eq!(unused_of(&world, "aborted").await.len(), 2);
    let [unused] = &unused_of(&world, "skipped").await[..] else { panic!("it has one") };
    let shown = shows(&world, unused, |it| it["stuck"] == true).await;
    assert_eq!(shown["branches"][0]["output"], json!({ "charge": "early" }));
    assert!(shown.to_string().contains("its run has not used the signal `payment`"), "{shown}");
    let resolve = json!({ "branch": "undo", "outcome": "committed", "reason": "refunded" });
    world.post(&format!("/v1/transactions/{unused}:resolve"), resolve).await;
    ends(&world, unused, "committed").await;
}

#[tokio::test]
async fn a_payment_for_a_wait_that_an_operator_has_ended_is_left_to_an_operator() {
    let (world, service) = shop(order(refunded())).await;
    start(&world, "o").await;
    go_to(&world, "o", "go", "payment").await;
    let resolve = json!({ "branch": "paid", "outcome": "committed", "reason": "it is paid" });
    assert_eq!(world.post("/v1/transactions/o:resolve", resolve).await.status, 200);
    let unused = pay(&world, "o", "slow").await["unused_as"].take();
    shows(&world, unused.as_str().unwrap(), |it| it["stuck"] == true).await;
    assert!(service.calls().is_empty());
}

#[tokio::test]
async fn the_payment_of_a_resolved_wait_is_not_lost_in_an_abort() {
    let mut definition = order(refunded());
    let again =
        json!({ "name": "again", "kind": "wait", "signal": "payment", "if": "paid == null" });
    definition["branches"][1]["within"] = json!("1h");
    definition["branches"][1]["on_timeout"] = json!("continue");
    definition["branches"].as_array_mut().unwrap().insert(2, again);
    let (world, service) = shop(definition).await;
    for (gid, output) in [("named", json!({ "charge": "a" })), ("vague", json!({ "by": "phone" }))]
    {
        start(&world, gid).await;
        go_to(&world, gid, "go", "payment").await;
        let resolve = json!({ "branch": "paid", "outcome": "committed", "reason": "it is paid",
            "output": output });
        let resolved = world.post(&format!("/v1/transactions/{gid}:resolve"), resolve).await;
        assert!(resolved.status.is_success(), "{}", resolved.body);
        shows(&world, gid, |run| run["waiting"][0]["signal"] == "packed").await;
    }
    assert_eq!(pay(&world, "named", "a").await["status"], "repeated");
    assert!(unused_of(&world, "named").await.is_empty());
    abort(&world, "named").await;
    assert_eq!(refunds(&world, &service, "named").await, [json!({ "charge": "a" })]);

    abort(&world, "vague").await;
    pay(&world, "vague", "b").await;
    let for_operator = unused_of(&world, "vague").await;
    for unused in &for_operator {
        shows(&world, unused, |it| it["stuck"] == true).await;
    }
    assert_eq!((for_operator.len(), service.calls().len()), (2, 1));
}

#[tokio::test]
async fn a_refund_is_judged_as_an_undo() {
    let service = Service::start(|_| (409, json!({}))).await;
    let flags = [("resources.bank.url", &*service.url), ("resources.bank.responses.done", "[409]")];
    let world = World::new(&flags);
    let mut definition = order(refunded());
    definition["defaults"] = json!({ "responses": { "done": ["body.ok == true"] } });
    let refusal = apply(&world, &definition).await.body.to_string();
    assert!(refusal.contains("has no `done` for a 2xx"), "{refusal}");
    let applied = apply(&world, &order(refunded())).await.body.to_string();
    assert!(!applied.contains("undo_needs_output") && !applied.contains("error"), "{applied}");
    start(&world, "o").await;
    pay(&world, "o", "first").await;
    let unused = pay(&world, "o", "second").await["unused_as"].take();
    shows(&world, unused.as_str().unwrap(), |it| it["stuck"] == true).await;
}

#[tokio::test]
async fn an_undo_that_cannot_work_is_refused_with_its_cause() {
    let (world, _service) = shop(order(json!({ "unused": "drop" }))).await;
    start(&world, "o").await;
    pay(&world, "o", "early").await;
    abort(&world, "o").await;
    assert!(unused_of(&world, "o").await.is_empty());
    for (field, value, cause) in [
        ("id", Json::Null, "no `id`"),
        ("id", json!("gate.x"), "it can read `signal`, `data` and `input`"),
        ("resource", Json::Null, "no `resource`"),
        ("resource", json!("bnak"), "no resource is called"),
        ("undo", json!("POST /refunds/{{gate.x}}"), "a signal can come before that"),
        ("undo", json!("refund"), "not a method"),
        ("undo", Json::Null, "a wait has no `resource`"),
    ] {
        let mut paid = refunded();
        paid[field] = value;
        paid.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        let mut definition = order(paid);
        definition["version"] = json!(2);
        let refusal = apply(&world, &definition).await.body.to_string();
        assert!(refusal.contains(cause), "{field}: {refusal}");
    }
}
