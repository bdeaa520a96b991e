//! The functions of a saga in code: only a response that their SDK has marked is a result.

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};

use crate::{
    requests::{Answer, Lines, World},
    service::{Heard, Service},
    services::{ends, shows},
};

const DEBIT: &str = "POST /handfast/sagas/order/1/debit";

fn order() -> Json {
    json!({ "name": "order", "version": 1, "defaults": { "on_exhausted": "abort" }, "branches": [
        { "name": "plain", "resource": "svc", "kind": "step", "do": "POST /plain",
            "undo": "DELETE /plain" },
        { "name": "debit", "resource": "svc", "kind": "step", "do": DEBIT, "undo": DEBIT,
            "retry": { "first": "10ms", "attempts": 2 },
            "undo_retry": { "first": "10ms", "cap": "10ms" } }] })
}

async fn send(world: &World, (method, path): (&str, &str), body: Json, marks: bool) -> Answer {
    let mut request = Request::builder().method(method).uri(path);
    if marks {
        request = request.header("handfast-marked-route", "/handfast/sagas");
    }
    let request = request.header("content-type", "application/json");
    world.send(request.body(Body::from(body.to_string())).unwrap()).await
}

async fn run(world: &World, gid: &str, marks: bool) -> Answer {
    send(world, ("POST", "/v1/sagas/order:run"), json!({ "gid": gid }), marks).await
}

fn marked(status: u16, mark: &str) -> (u16, Json) {
    (status, json!({ "@headers": { "handfast-answer": mark } }))
}

/// The gid says how the do of `debit` is answered: `STATUS` or `STATUS.MARK`.
fn by_gid(heard: &Heard) -> (u16, Json) {
    match (&*heard.call, &*heard.verb, heard.gid.split_once('.')) {
        (DEBIT, "do", Some((status, mark))) => marked(status.parse().unwrap(), mark),
        (DEBIT, "do", None) => (heard.gid.parse().unwrap(), json!({ "ok": false })),
        (DEBIT, ..) => marked(200, "done"),
        _ => (200, Json::Null),
    }
}

async fn world(marks: bool) -> (World, Service) {
    let service = Service::start(by_gid).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    assert_eq!(send(&world, ("PUT", "/v1/sagas/order"), order(), marks).await.status, 200);
    (world, service)
}

fn calls_of_debit(service: &Service, gid: &str) -> Vec<String> {
    let heard = service.heard().into_iter().filter(|it| it.gid == gid && it.call == DEBIT);
    heard.map(|it| it.verb).collect()
}

#[tokio::test]
async fn a_response_without_its_mark_is_unknown_whatever_its_status() {
    let (world, service) = world(true).await;
    // The version remembers its route, so that runs from anywhere need the marks.
    let world = world.restart().await;
    let unknown = ["200", "204", "307", "404", "409", "422", "425", "200.failed", "200.refused"];
    for gid in unknown.into_iter().chain(["409.failed", "500.done", "200.other"]) {
        run(&world, gid, false).await;
        ends(&world, gid, "aborted").await;
        assert_eq!(calls_of_debit(&service, gid), ["do", "do", "undo"], "{gid}");
    }
    for (gid, state) in [("200.done", "committed"), ("409.refused", "aborted")] {
        run(&world, gid, false).await;
        ends(&world, gid, state).await;
        assert_eq!(calls_of_debit(&service, gid), ["do"], "{gid}");
    }
}

#[tokio::test]
async fn an_undo_is_not_done_by_a_page_in_front_of_it() {
    let (world, service) = world(true).await;
    service.answer(|_| (200, json!("Back soon")));
    run(&world, "page", false).await;
    let is_explained =
        |run: &Json| run["branches"][1].to_string().contains("lacks `Handfast-Answer`");
    shows(&world, "page", |run| run["stuck"] == true && is_explained(run)).await;
    assert!(!service.calls().contains(&"undo DELETE /plain".into()));
    service.answer(|_| marked(200, "done"));
    ends(&world, "page", "aborted").await;
}

#[tokio::test]
async fn a_version_of_an_earlier_sdk_needs_marks_only_in_the_runs_of_a_new_one() {
    let (world, service) = world(false).await;
    assert_eq!(send(&world, ("PUT", "/v1/sagas/order"), order(), true).await.status, 200);
    assert_eq!(run(&world, "200", false).await.status, 200);
    assert_eq!(run(&world, "201", true).await.status, 409);
    ends(&world, "201", "aborted").await;
    // Either SDK can repeat the other's start.
    assert_eq!(run(&world, "200", true).await.status, 200);
    assert_eq!(run(&world, "201", false).await.code(), "step_timeout");
    assert_eq!(calls_of_debit(&service, "200"), ["do"]);
    assert_eq!(calls_of_debit(&service, "201"), ["do", "do", "undo"]);
}

#[tokio::test]
async fn the_node_warns_once_of_runs_that_do_not_require_the_marks_that_they_get() {
    let (world, _service) = world(false).await;
    let lines = Lines::begin();
    for gid in ["200", "200.done", "201.done"] {
        assert_eq!(run(&world, gid, false).await.status, 200);
    }
    let lines = lines.end();
    let warnings = Vec::from_iter(lines.lines().filter(|it| it.contains("store a new version")));
    assert!(matches!(warnings[..], [only] if only.contains("200.done")), "{lines}");
}

#[tokio::test]
async fn a_status_that_contradicts_its_mark_is_unknown_at_any_service() {
    let (world, service) = world(false).await;
    for gid in ["200.failed", "200.refused", "422.failed"] {
        run(&world, gid, false).await;
        ends(&world, gid, "aborted").await;
        assert_eq!(calls_of_debit(&service, gid), ["do", "do", "undo"], "{gid}");
    }
}

#[tokio::test]
async fn the_rules_of_a_resource_do_not_change_a_marked_failure_or_refusal() {
    let service = Service::start(by_gid).await;
    let world = World::new(&[
        ("resources.svc.url", &service.url),
        ("resources.svc.responses.refused", "500"),
        ("resources.svc.responses.done", "[409]"),
    ]);
    assert_eq!(send(&world, ("PUT", "/v1/sagas/order"), order(), true).await.status, 200);
    for (gid, calls) in [("500.failed", vec!["do", "do", "undo"]), ("409.refused", vec!["do"])] {
        run(&world, gid, false).await;
        ends(&world, gid, "aborted").await;
        assert_eq!(calls_of_debit(&service, gid), calls, "{gid}");
    }
}

#[tokio::test]
async fn the_condition_of_a_resource_does_not_judge_a_marked_success() {
    let service = Service::start(|heard| match &*heard.call {
        DEBIT => (200, json!({ "ok": false, "@headers": { "handfast-answer": "done" } })),
        _ => (200, json!({ "ok": true })),
    });
    let service = service.await;
    for marks in [true, false] {
        let world = World::new(&[
            ("resources.svc.url", &service.url),
            ("resources.svc.responses.done", r#"["body.ok"]"#),
        ]);
        let mut order = order();
        for branch in order["branches"].as_array_mut().unwrap() {
            branch["undo"] = json!({ "call": branch["undo"], "responses": { "done": [200] } });
        }
        let stored = send(&world, ("PUT", "/v1/sagas/order"), order, marks).await;
        assert_eq!(stored.status, 200, "{}", stored.body);
        let answer = run(&world, "a", false).await.body;
        assert_eq!(answer["outcome"], "committed", "{answer}");
    }
}

#[tokio::test]
async fn an_edited_call_needs_the_mark_only_if_it_goes_to_a_function() {
    let (world, service) = world(true).await;
    service.answer(|_| (200, json!("Back soon")));
    run(&world, "page", false).await;
    let with_rules = json!({ "call": DEBIT, "responses": { "done": [404] } });
    for undo in [with_rules, json!("POST /refunds")] {
        shows(&world, "page", |run| run["stuck"] == true).await;
        let branch = json!({ "name": "debit", "resource": "svc", "kind": "step", "do": DEBIT,
            "undo": undo });
        let edit = json!({ "branch": branch, "reason": "the function is away" });
        let mut edited = world.post("/v1/transactions/page:edit", &edit).await;
        while edited.code() == "call_under_way" {
            edited = world.post("/v1/transactions/page:edit", &edit).await;
        }
        assert!(edited.status.is_success(), "{}", edited.body);
    }
    ends(&world, "page", "aborted").await;
    assert!(service.calls().contains(&"undo POST /refunds".into()));
}
