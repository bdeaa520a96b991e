//! Services that were not written for Handfast: rules for their responses.

mod accepted;
mod backlogs;
mod expressions;
mod jobs;
mod polls;
mod resources;
mod success;
mod tries;
mod values;

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use serde_json::{Value as Json, json};

use crate::{
    requests::{Answer, World},
    service::{Heard, Service},
    services::{AMPLE, ends},
};

/// A step with these further fields.
fn step(name: &str, more: Json) -> Json {
    let mut step = json!({ "name": name, "resource": "svc", "kind": "step",
        "do": format!("POST /{name}"), "undo": format!("DELETE /{name}"),
        "retry": { "first": "10ms", "attempts": 2 }, "undo_retry": { "first": "10ms" } });
    step.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    step
}

fn mail(more: Json) -> Json {
    let mut mail =
        json!({ "name": "mail", "resource": "svc", "kind": "deliver", "do": "POST /mail" });
    mail.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    mail
}

/// A service that answers one call so, and all others with 200.
async fn answering(call: &'static str, status: u16, body: Json) -> Service {
    Service::start(only(call, status, body)).await
}

fn only(call: &'static str, status: u16, body: Json) -> impl Fn(&Heard) -> (u16, Json) {
    move |heard| if heard.call == call { (status, body.clone()) } else { (200, Json::Null) }
}

/// Gives these responses to one call in turn, and then the last again and again.
fn in_turn(call: &'static str, all: Vec<(u16, Json)>) -> impl Fn(&Heard) -> (u16, Json) {
    let count = AtomicUsize::new(0);
    move |heard| match heard.call == call {
        true => all[count.fetch_add(1, Ordering::SeqCst).min(all.len() - 1)].clone(),
        false => (200, Json::Null),
    }
}

fn world(service: &Service) -> World {
    World::new(&[("resources.svc.url", &service.url)])
}

async fn run(world: &World, gid: &str, branches: &[Json]) -> Answer {
    world.post("/v1/transactions", json!({ "gid": gid, "branches": branches })).await
}

/// The transaction, as soon as it is as wanted.
async fn until(world: &World, gid: &str, is_wanted: impl Fn(&Json) -> bool) -> Json {
    let began = tokio::time::Instant::now();
    loop {
        let shown = world.get(&format!("/v1/transactions/{gid}")).await.body;
        if is_wanted(&shown) {
            return shown;
        }
        assert!(began.elapsed() < AMPLE, "{shown}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// The details of the timeline's lines about responses.
async fn responded(world: &World, gid: &str) -> Vec<String> {
    let shown = world.get(&format!("/v1/transactions/{gid}")).await.body;
    let lines = shown["timeline"].as_array().unwrap().iter();
    let lines = lines.filter(|line| line["what"] == "responded");
    lines.map(|line| line["detail"].as_str().unwrap().to_owned()).collect()
}

async fn edit(world: &World, gid: &str, branch: Json) -> Answer {
    let edit = json!({ "branch": branch, "reason": "the provider's manual" });
    world.post(&format!("/v1/transactions/{gid}:edit"), edit).await
}

#[tokio::test]
async fn a_declined_card_undoes_the_earlier_steps_and_is_not_refunded() {
    let rules = json!({ "responses": { "refused": [402, "body.status == 'declined'"] } });
    let service = answering("", 200, Json::Null).await;
    let world = world(&service);
    for (gid, status, body, rule) in [
        ("a", 402, json!({ "error": "card_declined" }), "402"),
        ("b", 200, json!({ "status": "declined" }), "body.status == 'declined'"),
    ] {
        service.answer(only("POST /card", status, body.clone()));
        let answer =
            run(&world, gid, &[step("stock", json!({})), step("card", rules.clone())]).await;
        assert_eq!((answer.status.as_u16(), answer.code()), (409, "service_refused"));
        ends(&world, gid, "aborted").await;
        let shown = world.get(&format!("/v1/transactions/{gid}")).await.body;
        assert_eq!(shown["reason"]["body"], body);
        let line = format!("{status}, which matches `refused: {rule}`");
        assert_eq!(responded(&world, gid).await, [line]);
    }
    let once = ["do POST /stock", "do POST /card", "undo DELETE /stock"];
    assert_eq!(service.calls(), [once, once].concat());
}

#[tokio::test]
async fn no_broad_or_failing_rule_makes_a_refusal_of_an_unknown_result() {
    let service = answering("", 200, Json::Null).await;
    let world = world(&service);
    for (gid, status, body, rules) in [
        ("a", 500, json!({ "ok": false }), json!({ "refused": ["!body.ok"] })),
        ("b", 408, json!({}), json!({ "refused": ["4xx"] })),
        ("c", 200, json!({}), json!({ "refused": ["body.status == 'no'"], "done": [200] })),
        ("d", 423, json!({}), json!({ "refused": ["4xx"], "retry": [423] })),
    ] {
        service.answer(only("POST /card", status, body));
        let answer = run(&world, gid, &[step("card", json!({ "responses": rules }))]).await;
        assert_eq!(answer.code(), "step_timeout", "{gid}: {}", answer.body);
        ends(&world, gid, "aborted").await;
        assert_eq!(service.calls().last().unwrap(), "undo DELETE /card", "{gid}");
    }
}

#[tokio::test]
async fn a_refusal_after_a_lost_response_is_undone() {
    let turns = vec![(502, Json::Null), (402, Json::Null)];
    let service = Service::start(in_turn("POST /card", turns)).await;
    let world = world(&service);
    run(&world, "a", &[step("card", json!({ "responses": { "refused": [402] } }))]).await;
    ends(&world, "a", "aborted").await;
    assert_eq!(service.calls(), ["do POST /card", "do POST /card", "undo DELETE /card"]);
}

#[tokio::test]
async fn rules_see_headers_and_the_input_and_an_undo_has_its_own() {
    let service = Service::start(|heard| match &*heard.call {
        "POST /seat" => (409, json!({ "id": 7, "@headers": { "x-result": "exists" } })),
        "POST /card" => (200, json!({ "amount": 4 })),
        _ => (404, Json::Null),
    });
    let service = service.await;
    let world = world(&service);
    let seat = json!({ "responses": { "done": ["headers['X-Result'] == 'exists'"] },
        "undo": { "call": "DELETE /seat/{{seat.id}}", "responses": { "done": [404] } } });
    let card = json!({ "responses": { "refused": ["body.amount != input.amount"] } });
    let branches = [step("seat", seat), step("card", card)];
    let request = json!({ "gid": "a", "input": { "amount": 5 }, "branches": branches });
    world.post("/v1/transactions", request).await;
    ends(&world, "a", "aborted").await;
    assert_eq!(service.calls(), ["do POST /seat", "do POST /card", "undo DELETE /seat/7"]);
}

#[tokio::test]
async fn a_mail_that_is_accepted_is_sent_once_or_gets_stuck_with_its_cure() {
    let service = answering("POST /mail", 202, Json::Null).await;
    let world = world(&service);
    run(&world, "a", &[mail(json!({ "responses": { "done": [202] } }))]).await;
    ends(&world, "a", "committed").await;
    assert_eq!(service.calls().len(), 1);

    run(&world, "b", &[mail(json!({ "retry": { "attempts": 2, "first": "10ms" } }))]).await;
    let stuck = until(&world, "b", |it| it["branches"][0]["state"] == "stuck").await;
    let cure = stuck["branches"][0]["cure"].as_str().unwrap();
    assert!(cure.contains("handfast tx resolve b mail --done"), "{cure}");
    assert_eq!(service.calls().len(), 2);
    let rule = json!({ "name": "mail", "resource": "svc", "responses": { "done": [202] } });
    while edit(&world, "b", rule.clone()).await.code() == "call_under_way" {}
    ends(&world, "b", "committed").await;
}

#[tokio::test]
async fn an_edit_adds_the_rule_for_a_stuck_step_and_keeps_its_call_and_key() {
    let service = answering("POST /card", 402, Json::Null).await;
    let world = world(&service);
    let card = step("card", json!({ "do": { "call": "POST /card", "body": { "n": 1 } } }));
    let answer = run(&world, "a", &[step("stock", json!({})), card]).await;
    let branch = &answer.body["branches"][1];
    assert_eq!(branch["last_status"], 402, "{branch}");
    assert!(branch["cure"].as_str().unwrap().contains("`responses: {refused: [402]}`"));
    let rule =
        |rule| json!({ "name": "card", "resource": "svc", "responses": { "refused": [rule] } });
    assert_eq!(edit(&world, "a", rule(json!("bodi.a"))).await.code(), "bad_expression");
    assert_eq!(edit(&world, "a", rule(json!(402))).await.status, 200);
    ends(&world, "a", "aborted").await;
    assert_eq!(service.calls()[1..], ["do POST /card", "do POST /card", "undo DELETE /stock"]);
    let heard = service.heard();
    assert_eq!((&heard[1].key, &heard[1].body), (&heard[2].key, &heard[2].body));
}

#[tokio::test]
async fn an_edit_of_a_call_keeps_its_rules() {
    let service =
        Service::start(|heard| (if heard.call == "POST /new" { 402 } else { 404 }, Json::Null));
    let service = service.await;
    let world = world(&service);
    run(&world, "a", &[step("card", json!({ "responses": { "refused": [402] } }))]).await;
    let new = json!({ "name": "card", "resource": "svc", "kind": "step",
        "do": "POST /new", "undo": "DELETE /new" });
    assert_eq!(edit(&world, "a", new).await.status, 200);
    let aborted = until(&world, "a", |it| it["outcome"] == "aborted").await;
    assert_eq!(aborted["reason"]["code"], "service_refused");
}

#[tokio::test]
async fn without_an_output_only_its_own_undo_waits_for_an_operator() {
    let service = answering("POST /ship", 500, Json::Null).await;
    let mut world = world(&service);
    let ship =
        |more| step("ship", json!({ "undo": "DELETE /ship/{{ship.id}}", "without_output": more }));
    let is_stuck = |it: &Json| it["branches"][1]["state"] == "stuck";
    let is_refunded = |it: &Json| it["branches"][0]["state"] == "undone" && is_stuck(it);
    run(&world, "waits", &[step("card", json!({})), ship("wait")]).await;
    until(&world, "waits", is_stuck).await;
    run(&world, "goes-on", &[step("card", json!({})), ship("continue")]).await;
    until(&world, "goes-on", is_refunded).await;

    world = world.restart().await;
    let shown = until(&world, "goes-on", is_refunded).await;
    assert_eq!((&shown["state"], &shown["stuck"]), (&json!("aborting"), &json!(true)));
    assert!(service.heard().iter().all(|it| it.verb == "do" || it.gid == "goes-on"));
    let go_on = json!({ "name": "ship", "resource": "svc", "without_output": "continue" });
    while edit(&world, "waits", go_on.clone()).await.code() == "call_under_way" {}
    until(&world, "waits", is_refunded).await;
}

#[tokio::test]
async fn wrong_rules_are_refused_with_their_field() {
    let service = answering("", 200, Json::Null).await;
    let world = world(&service);
    let poll = json!({ "responses": { "done": [200] } });
    for (branch, wanted) in [
        (step("a", json!({ "responses": { "refused": [42] } })), "from 200 to 599"),
        (step("a", json!({ "responses": { "done": [402], "refused": [402] } })), "there is also"),
        (step("a", json!({ "responses": { "refused": ["body.a = 1"] } })), "write `==`"),
        (step("a", json!({ "poll": { "responses": {} } })), "no `done`"),
        (step("a", json!({ "poll": poll, "reply_within": "1m" })), "both"),
        (mail(json!({ "poll": poll })), "only a step"),
        (mail(json!({ "without_output": "continue" })), "only a step"),
        (mail(json!({ "do": { "responses": { "done": [202] } } })), "`do`"),
        (
            json!({ "name": "a", "resource": "bank", "sql": [["SELECT 1"]], "poll": poll }),
            "services",
        ),
    ] {
        let answer = run(&world, "a", &[branch]).await;
        let detail = answer.body["detail"].as_str().unwrap_or_default();
        assert!(answer.status.is_client_error() && detail.contains(wanted), "{}", answer.body);
    }
    assert_eq!(service.calls(), [""; 0]);
}
