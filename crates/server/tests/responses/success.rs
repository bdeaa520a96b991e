//! A `done` condition replaces the usual meaning of 2xx.

use serde_json::{Value as Json, json};

use super::{answering, edit, expressions::apply, mail, only, run, step, until, world};
use crate::{requests::World, service::Service, services::ends};

fn done(rules: Json) -> Json {
    json!({ "done": rules })
}

fn call(line: &str) -> Json {
    json!({ "call": line, "responses": done(json!(["body.ok == true"])) })
}

/// A step with these `done` rules, whose undo has its own, as that of a saga must.
fn card_of_saga(rules: Option<Json>) -> Json {
    let undo = json!({ "call": "DELETE /card", "responses": done(json!([200])) });
    let mut card = step("card", json!({ "undo": undo }));
    card.as_object_mut().unwrap().extend(rules.map(|rules| ("responses".into(), done(rules))));
    card
}

fn seat(more: Json) -> Json {
    let mut seat = json!({ "name": "seat", "resource": "svc", "try": "POST /seat",
        "confirm": "PUT /seat", "cancel": "DELETE /seat",
        "retry": { "first": "10ms", "attempts": 2 },
        "undo_retry": { "first": "10ms", "attempts": 2 } });
    seat.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    seat
}

#[tokio::test]
async fn an_action_that_no_condition_confirms_is_undone() {
    let service = Service::start(|heard| (200, json!({ "ok": heard.call.starts_with("DELETE") })));
    let service = service.await;
    let world = world(&service);
    let card = |rule: &str| step("card", json!({ "responses": done(json!([rule])) }));
    for (gid, branch, undo) in [
        ("branch", card("body.ok == true"), "undo DELETE /card"),
        ("status", card("status == 200 && body.ok"), "undo DELETE /card"),
        ("either", card("status == 409 || body.ok"), "undo DELETE /card"),
        ("call", step("card", json!({ "do": call("POST /card") })), "undo DELETE /card"),
        ("try", seat(json!({ "try": call("POST /seat") })), "cancel DELETE /seat"),
    ] {
        let answer = run(&world, gid, &[branch]).await.body;
        assert!(answer.to_string().contains("does not hold"), "{gid}: {answer}");
        ends(&world, gid, "aborted").await;
        assert_eq!(service.calls().last().unwrap(), undo, "{gid}");
    }
    for (gid, rules) in [
        ("other", json!(["status == 409 && body.ok"])),
        ("other-2xx", json!(["status == 201 && body.ok"])),
        ("listed", json!([200, "body.ok"])),
    ] {
        let answer = run(&world, gid, &[step("card", json!({ "responses": done(rules) }))]).await;
        assert_eq!(answer.body["outcome"], "committed", "{gid}: {}", answer.body);
    }
}

#[tokio::test]
async fn a_call_after_the_decision_that_no_condition_confirms_is_stuck_with_its_cure() {
    let service = Service::start(|heard| {
        (if heard.call == "POST /no" { 422 } else { 200 }, json!({ "ok": false }))
    });
    let service = service.await;
    let world = world(&service);
    let (few, no) =
        (json!({ "first": "10ms", "attempts": 2 }), step("no", json!({ "after": ["seat"] })));
    let card = step("seat", json!({ "undo": call("DELETE /seat"), "undo_retry": few }));
    for (gid, branches, flag) in [
        ("undo", vec![card, no.clone()], "--undo-response"),
        ("cancel", vec![seat(json!({ "cancel": call("DELETE /seat") })), no], "--undo-response"),
        ("confirm", vec![seat(json!({ "confirm": call("PUT /seat") }))], "--confirm-response"),
        ("mail", vec![mail(json!({ "do": call("POST /mail"), "retry": few }))], "mail --response"),
    ] {
        run(&world, gid, &branches).await;
        let stuck = until(&world, gid, |it| it["branches"][0]["state"] == "stuck").await;
        let text = |field: &str| stuck["branches"][0][field].as_str().unwrap_or_default();
        assert!(text("last_answer").contains("`done: body.ok == true` does not hold"), "{stuck}");
        assert!(text("cure").contains(flag), "{stuck}");
    }
    let rule = json!({ "name": "mail", "resource": "svc", "responses": done(json!([200])) });
    while edit(&world, "mail", rule.clone()).await.code() == "call_under_way" {}
    ends(&world, "mail", "committed").await;
}

#[tokio::test]
async fn the_condition_of_a_resource_counts_and_does_not_overrule_that_of_a_step() {
    let service = answering("POST /card", 200, json!({ "ok": false })).await;
    let world = World::new(&[
        ("resources.svc.url", &service.url),
        ("resources.svc.responses.done", r#"["body.ok == true"]"#),
    ]);
    assert_eq!(run(&world, "a", &[step("card", json!({}))]).await.code(), "step_timeout");
    service.answer(only("POST /card", 200, json!({ "ok": true, "paid": false })));
    assert_eq!(run(&world, "b", &[step("card", json!({}))]).await.status, 200);
    let own = step("card", json!({ "responses": done(json!(["body.paid"])) }));
    assert_eq!(run(&world, "c", &[own]).await.code(), "step_timeout");
    // The undos have no body, so the condition says nothing about them.
    ends(&world, "a", "aborted").await;
    ends(&world, "c", "aborted").await;

    service.answer(|_| (200, json!({ "ok": false })));
    let few = json!({ "undo_retry": { "first": "10ms", "attempts": 2 } });
    run(&world, "d", &[step("card", few)]).await;
    let stuck = until(&world, "d", |it| it["branches"][0]["state"] == "stuck").await;
    assert!(stuck["branches"][0]["cure"].to_string().contains("--undo-response"), "{stuck}");
}

#[tokio::test]
async fn the_condition_of_a_resource_says_nothing_about_an_undo_without_a_false_flag() {
    let service = Service::start(|heard| match &*heard.call {
        "POST /card" => (200, json!({ "ok": false })),
        _ => (200, json!({ "state": "refunded" })),
    });
    let service = service.await;
    let done = r#"["has(body.ok) && body.ok", "has(body.state) && body.state == 'paid'"]"#;
    let world =
        World::new(&[("resources.svc.url", &service.url), ("resources.svc.responses.done", done)]);
    assert_eq!(run(&world, "a", &[step("card", json!({}))]).await.code(), "step_timeout");
    ends(&world, "a", "aborted").await;
}

#[tokio::test]
async fn an_undo_may_respond_with_the_approval_that_it_has_withdrawn() {
    let service = Service::start(|heard| match &*heard.call {
        "POST /no" => (422, Json::Null),
        call => (200, json!({ "approved": call == "POST /card" })),
    });
    let service = service.await;
    let world = world(&service);
    let card = step("card", json!({ "responses": done(json!(["body.approved"])) }));
    run(&world, "a", &[card, step("no", json!({}))]).await;
    ends(&world, "a", "aborted").await;
}

#[tokio::test]
async fn the_condition_of_a_do_judges_an_undo_that_reports_a_failure_at_every_level() {
    // The gid chooses the body of the undo's response.
    let service = Service::start(|heard| match (&*heard.call, heard.gid.split_once('.')) {
        ("POST /no", _) => (422, Json::Null),
        ("DELETE /card", Some((_, "flag"))) => (200, json!({ "ok": false })),
        ("DELETE /card", Some((_, "state"))) => (200, json!({ "state": "FAILED" })),
        ("DELETE /card", Some((_, "error"))) => (200, json!({ "error": { "code": 7 } })),
        ("DELETE /card", Some((_, "refunded"))) => (200, json!({ "state": "refunded" })),
        ("DELETE /card", Some((_, "unpaid"))) => (200, json!({ "paid": false })),
        ("DELETE /card", Some((_, "no-error"))) => (200, json!({ "error": false })),
        ("DELETE /card", _) => (200, json!({ "refund": "R1", "pending": false })),
        _ => (200, json!({ "ok": true, "paid": true, "state": "paid" })),
    });
    let service = service.await;
    let conditions = json!(["body.ok && body.paid && body.state == 'paid' && !has(body.error)"]);
    let (rules, setting) =
        (json!({ "responses": done(conditions.clone()) }), conditions.to_string());
    let of_resource = [("resources.svc.responses.done", &*setting)];
    for (level, mut card, settings) in [
        ("branch", step("card", rules), &[][..]),
        ("resource", step("card", json!({})), &of_resource[..]),
    ] {
        let world = World::new(&[&[("resources.svc.url", &*service.url)][..], settings].concat());
        card["undo_retry"]["attempts"] = 2.into();
        let branches = [card, step("no", json!({}))];
        for case in ["refunded", "unpaid", "no-error", "other-shape"] {
            let gid = format!("{level}.{case}");
            run(&world, &gid, &branches).await;
            ends(&world, &gid, "aborted").await;
        }
        for case in ["flag", "state", "error"] {
            let gid = format!("{level}.{case}");
            run(&world, &gid, &branches).await;
            let stuck = until(&world, &gid, |it| it["branches"][0]["state"] == "stuck").await;
            assert!(
                stuck["branches"][0]["cure"].to_string().contains("--undo-response"),
                "{stuck}"
            );
            let undo = json!({ "responses": done(json!([200])) });
            let rule = json!({ "name": "card", "resource": "svc", "undo": undo });
            while edit(&world, &gid, rule.clone()).await.code() == "call_under_way" {}
            ends(&world, &gid, "aborted").await;
        }
    }
}

#[tokio::test]
async fn a_condition_about_201_notices_an_undo_that_fails_with_200() {
    let service = Service::start(|heard| match &*heard.call {
        "POST /no" => (422, Json::Null),
        "POST /card" => (201, json!({ "ok": true })),
        _ => (200, json!({ "ok": false })),
    });
    let service = service.await;
    let world = world(&service);
    let mut card = step("card", json!({ "responses": done(json!(["status == 201 && body.ok"])) }));
    card["undo_retry"]["attempts"] = 2.into();
    run(&world, "a", &[card, step("no", json!({}))]).await;
    until(&world, "a", |it| it["branches"][0]["state"] == "stuck").await;
}

#[tokio::test]
async fn a_default_counts_and_does_not_overrule_the_condition_of_a_step() {
    let service = Service::start(|_| (200, json!({ "ok": false }))).await;
    let own = card_of_saga(Some(json!(["body.ok"])));
    for (default, branch) in [
        (json!("body.ok"), card_of_saga(None)),
        (json!("2xx"), own.clone()),
        (json!("has(body.ok)"), own),
    ] {
        let world = world(&service);
        let defaults = json!({ "responses": done(json!([default])), "on_exhausted": "abort" });
        apply(&world, json!({ "defaults": defaults, "branches": [branch] })).await;
        let answer = world.post("/v1/sagas/s:run", json!({})).await;
        assert_eq!(answer.code(), "step_timeout", "{default}: {}", answer.body);
    }
}

#[tokio::test]
async fn a_run_that_an_earlier_release_began_with_all_default_rules_is_found_by_its_repeat() {
    let service = Service::start(|_| (200, json!({ "ok": true }))).await;
    let world = world(&service);
    let card = |rules: Json| card_of_saga(Some(rules));
    let begun = json!({ "gid": "a", "input": {}, "branches": [card(json!(["body.ok", 202]))] });
    assert_eq!(world.post("/v1/transactions", begun).await.status, 200);
    let defaults = json!({ "responses": done(json!([202])) });
    apply(&world, json!({ "defaults": defaults, "branches": [card(json!(["body.ok"]))] })).await;
    let answer = world.post("/v1/sagas/s:run", json!({ "gid": "a" })).await;
    assert_eq!(answer.body["outcome"], "committed", "{}", answer.body);
    assert_eq!(service.calls(), ["do POST /card"]);
}
