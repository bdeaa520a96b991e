//! A second way after a refusal, and a message after an abort.

use serde_json::{Value as Json, json};

use super::{begin, deliver, ended, expect, over, says, with};
use crate::{service::Heard, steps::step};

fn payment() -> Vec<Json> {
    let card = json!({ "on_refusal": "continue", "responses": { "refused": [402] } });
    let act = json!({ "call": "POST /invoice", "body": { "why": "{{refusal(card).body.code}}" } });
    let why = json!({ "call": "POST /sorry",
        "body": ["{{reason.branch}}", "{{reason.body}}", "{{card.id?}}"] });
    vec![
        step("stock"),
        with(step("card"), card),
        with(step("invoice"), json!({ "if": "refused(card)", "do": act })),
        deliver("thanks", json!({})),
        deliver("sorry", json!({ "when": "aborted", "do": why })),
    ]
}

fn declining(heard: &Heard) -> (u16, Json) {
    match (&*heard.call, &*heard.gid, &*heard.attempt) {
        ("POST /card", "unknown", "1") => (500, Json::Null),
        ("POST /card", "good", _) => (200, Json::Null),
        ("POST /card", ..) => (402, json!({ "code": "expired" })),
        ("POST /invoice", "poor", _) => (409, json!({ "limit": 0 })),
        _ => (200, Json::Null),
    }
}

async fn calls(gid: &str, state: &str) -> (Json, Vec<String>) {
    let (world, service) = over(declining).await;
    begin(&world, gid, payment().into()).await;
    let shown = ended(&world, gid, state).await;
    let call = |it: &Heard| format!("{} {}", it.call, it.text.replace("{}", "")).trim().to_owned();
    (shown, service.heard().iter().skip(1).map(call).collect())
}

#[tokio::test]
async fn only_a_refused_card_leads_to_the_invoice() {
    assert_eq!(calls("good", "committed").await.1, ["POST /card", "POST /thanks"]);
    let (shown, calls) = calls("declined", "committed").await;
    assert_eq!(calls, ["POST /card", r#"POST /invoice {"why":"expired"}"#, "POST /thanks"]);
    let card = &shown["branches"][1];
    assert_eq!(
        (&card["state"], &card["refusal"]["body"]),
        (&json!("refused"), &json!({ "code": "expired" }))
    );
}

#[tokio::test]
async fn a_card_that_may_be_charged_is_refunded_and_not_invoiced() {
    let sorry = r#"POST /sorry ["card",{"code":"expired"}]"#;
    let expected = ["POST /card", "POST /card", "DELETE /card", "DELETE /stock", sorry];
    assert_eq!(calls("unknown", "aborted").await.1, expected);
}

#[tokio::test]
async fn the_apology_follows_the_undos_with_the_reason() {
    let sorry = r#"POST /sorry ["invoice",{"limit":0}]"#;
    assert_eq!(calls("poor", "aborted").await.1[2..], ["DELETE /stock", sorry]);
}

#[tokio::test]
async fn what_could_never_work_is_refused() {
    let (world, _service) = over(declining).await;
    for (at, fields, code, words) in [
        (1, json!({ "on_refusal": "abort" }), "bad_expression", "the refusal of card"),
        (4, json!({ "do": "POST /{{card.id}}" }), "no_output", "write `{{card.id?}}`"),
        (4, json!({ "after": ["thanks"] }), "after_delivery", "never both sent"),
        (3, json!({ "do": "POST /{{reason.code}}" }), "unknown_name", "reason"),
    ] {
        let mut branches = payment();
        branches[at] = with(branches[at].take(), fields);
        let answer = begin(&world, "t", branches.into()).await;
        expect(&answer, 422, code);
        says(&answer, words);
    }
}

#[tokio::test]
async fn a_step_ran_if_it_was_done_whatever_its_output() {
    let (world, service) = over(declining).await;
    let report = "POST /{{ran(card)}}/{{ran(invoice)}}";
    let card = json!({ "on_refusal": "continue", "responses": { "refused": [402] } });
    let branches = json!([
        with(step("card"), card),
        with(step("invoice"), json!({ "if": "!ran(card)" })),
        deliver("thanks", json!({ "if": "ran(card) || ran(invoice)", "do": report })),
        deliver("sorry", json!({ "when": "aborted", "do": report })),
    ]);
    for (gid, state, last_call) in [
        ("good", "committed", "POST /true/false"),
        ("declined", "committed", "POST /false/true"),
        ("poor", "aborted", "POST /false/false"),
    ] {
        begin(&world, gid, branches.clone()).await;
        ended(&world, gid, state).await;
        assert_eq!(service.heard().last().unwrap().call, last_call);
    }
}
