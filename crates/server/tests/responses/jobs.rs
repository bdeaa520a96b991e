//! What counts as the success, the refusal and the undo of a step that is polled.

use serde_json::{Value as Json, json};

use super::{edit, in_turn, run, step, until, world};
use crate::{requests::World, service::Service, services::ends};

fn label(more: Json) -> Json {
    let mut label = step("label", more);
    label["poll"] = json!({ "every": "20ms", "responses": {
        "done": ["body.state == 'ready'"], "refused": ["body.state == 'failed'"] } });
    label
}

fn job(status: u16, state: &str) -> (u16, Json) {
    (status, json!({ "id": "J1", "state": state, "@headers": { "location": "/jobs/J1" } }))
}

/// Answers the dos in turn, and each poll with this state.
fn courier(
    posts: Vec<(u16, Json)>,
    state: &'static str,
) -> impl Fn(&crate::service::Heard) -> (u16, Json) {
    let posts = in_turn("POST /label", posts);
    move |heard| match &*heard.call {
        "GET /jobs/J1" => (200, json!({ "id": "L9", "state": state })),
        "POST /no" => (422, Json::Null),
        _ => posts(heard),
    }
}

/// The calls of a transaction, without repeats.
fn calls(service: &Service, gid: &str) -> Vec<String> {
    let heard = service.heard().into_iter().filter(|it| it.gid == gid);
    let mut calls = Vec::from_iter(heard.map(|it| it.call));
    calls.dedup();
    calls
}

async fn stuck(world: &World, gid: &str) -> Json {
    until(world, gid, |it| it["branches"][0]["state"] == "stuck").await["branches"][0].clone()
}

#[tokio::test]
async fn the_rules_of_the_poll_judge_the_first_response() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = world(&service);
    let (posted, polled) = (&["POST /label"][..], &["POST /label", "GET /jobs/J1"][..]);
    let no_job = (201, json!({ "@headers": { "location": "/jobs/J1" } }));
    let taken = (201, json!({ "ok": true, "@headers": { "location": "/jobs/J1" } }));
    for (gid, first, done, outcome, wanted) in [
        ("queued", job(201, "queued"), json!([]), "aborted", polled),
        ("no-state", no_job, json!([]), "aborted", polled),
        ("failed", job(200, "failed"), json!([]), "aborted", posted),
        ("failed-202", job(202, "failed"), json!([]), "aborted", polled),
        ("no-job-202", (202, json!({ "state": "failed" })), json!([]), "aborted", posted),
        ("ok", taken, json!(["body.ok"]), "aborted", polled),
        ("exists-ready", job(409, "ready"), json!([409]), "committed", posted),
        ("ready", job(200, "ready"), json!([]), "committed", posted),
        ("taken", job(201, "queued"), json!([201]), "aborted", polled),
        ("exists", job(409, "queued"), json!([409]), "aborted", polled),
        ("at-once", (200, json!({ "id": "L9" })), json!([200]), "committed", posted),
    ] {
        service.answer(courier(vec![first], "failed"));
        run(&world, gid, &[label(json!({ "responses": { "done": done } }))]).await;
        ends(&world, gid, outcome).await;
        assert_eq!(calls(&service, gid), wanted, "{gid}");
    }
    service.answer(courier(vec![(200, json!({ "state": "queued" }))], "ready"));
    run(&world, "nowhere", &[label(json!({}))]).await;
    assert!(stuck(&world, "nowhere").await["cure"].to_string().contains("`poll.call`"));
}

#[tokio::test]
async fn a_poll_needs_a_location_only_if_its_template_reads_that_of_the_response() {
    let taken = json!({ "state": "failed", "location": "J1" });
    let service = Service::start(courier(vec![(202, taken)], "ready")).await;
    let world = world(&service);
    for (gid, call, outcome) in [
        ("field", "GET /jobs/{{label.location}}", "committed"),
        ("header", "GET /jobs/{{response(label).headers['Location']}}", "aborted"),
    ] {
        let mut label = label(json!({}));
        label["poll"]["call"] = call.into();
        run(&world, gid, &[label]).await;
        ends(&world, gid, outcome).await;
    }
}

#[tokio::test]
async fn a_rule_that_is_meant_for_polls_does_not_end_a_job_that_has_only_begun() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = world(&service);
    let (posted, polled) = (&["POST /label"][..], &["POST /label", "GET /jobs/J1"][..]);
    let (ready, if_any) = ("body.state == 'ready'", "has(body.state) && body.state == 'ready'");
    for (gid, first, done, refused, wanted) in [
        ("status", job(202, "queued"), ready, "status != 200", polled),
        ("any-other", job(202, "taken"), ready, "!(body.state in ['running', 'ready'])", polled),
        ("no-error", job(201, "queued"), ready, "body.error.code == 1", polled),
        ("at-once", (201, json!({ "id": "L9" })), if_any, "has(body.error)", posted),
    ] {
        service.answer(courier(vec![first], "ready"));
        let mut label = label(json!({ "responses": { "done": [201] } }));
        label["poll"]["responses"] = json!({ "done": [done], "refused": [refused] });
        run(&world, gid, &[label]).await;
        ends(&world, gid, "committed").await;
        assert_eq!(calls(&service, gid), wanted, "{gid}");
    }
}

#[tokio::test]
async fn only_the_refusal_of_the_only_attempt_starts_the_fallback_also_after_a_restart() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let mut world = world(&service);
    let invoice = step("invoice", json!({ "if": "refused(label)" }));
    let branches = [label(json!({ "on_refusal": "continue" })), invoice];
    let (only, second) = (vec![job(202, "queued")], vec![(502, Json::Null), job(202, "queued")]);
    for (gid, posts, restarts, outcome, last) in [
        ("only", only.clone(), false, "committed", "POST /invoice"),
        ("second", second.clone(), false, "aborted", "DELETE /label"),
        ("only-restart", only, true, "committed", "POST /invoice"),
        ("second-restart", second, true, "aborted", "DELETE /label"),
    ] {
        let count = service.heard().len() + posts.len() + 1;
        service.answer(courier(posts, if restarts { "running" } else { "failed" }));
        let request = json!({ "gid": gid, "wait": "none", "branches": branches });
        world.post("/v1/transactions", request).await;
        if restarts {
            service.hears(count).await;
            world = world.restart_with(|| service.answer(courier(vec![], "failed"))).await;
        }
        ends(&world, gid, outcome).await;
        assert_eq!(calls(&service, gid), ["POST /label", "GET /jobs/J1", last], "{gid}");
    }
}

#[tokio::test]
async fn the_id_of_a_failed_job_does_not_undo_an_earlier_attempt() {
    let service =
        Service::start(courier(vec![(502, Json::Null), job(202, "queued")], "failed")).await;
    let world = world(&service);
    run(&world, "a", &[label(json!({ "undo": "DELETE /labels/{{label.id}}" }))]).await;
    let stuck = stuck(&world, "a").await;
    assert!(stuck["cure"].to_string().contains("may have happened"), "{stuck}");
    assert_eq!(calls(&service, "a"), ["POST /label", "GET /jobs/J1"]);
}

#[tokio::test]
async fn an_undo_names_the_id_of_the_job_or_of_its_result_and_nothing_is_guessed() {
    let service = Service::start(courier(vec![job(202, "queued")], "ready")).await;
    let world = world(&service);
    let undone_by = |id: &str| label(json!({ "undo": format!("DELETE /{{{{{id}}}}}") }));
    let no = step("no", json!({}));
    for (gid, id, wanted) in [
        ("job", "response(label).body.id", "DELETE /J1"),
        ("result", "result(label).id", "DELETE /L9"),
    ] {
        run(&world, gid, &[undone_by(id), no.clone()]).await;
        ends(&world, gid, "aborted").await;
        assert_eq!(calls(&service, gid).last().unwrap(), wanted);
    }
    run(&world, "either", &[undone_by("label.id"), no]).await;
    let answer = stuck(&world, "either").await["last_answer"].to_string();
    assert!(answer.contains("`result(label).FIELD`"), "{answer}");
    assert_eq!(calls(&service, "either").last().unwrap(), "POST /no");
    while edit(&world, "either", undone_by("result(label).id")).await.code() == "call_under_way" {}
    ends(&world, "either", "aborted").await;
    assert_eq!(calls(&service, "either").last().unwrap(), "DELETE /L9");
}

#[tokio::test]
async fn a_job_without_a_result_is_undone_by_its_own_id_and_never_by_that_of_a_result() {
    let service = Service::start(courier(vec![job(202, "queued")], "running")).await;
    let world = world(&service);
    for (gid, id) in [("job", "label.id"), ("result", "result(label).id")] {
        let label = label(json!({ "undo": format!("DELETE /{{{{{id}}}}}") }));
        world
            .post("/v1/transactions", json!({ "gid": gid, "wait": "none", "branches": [label] }))
            .await;
        until(&world, gid, |_| calls(&service, gid).len() == 2).await;
        world.post(&format!("/v1/transactions/{gid}:abort"), "").await;
    }
    ends(&world, "job", "aborted").await;
    assert_eq!(calls(&service, "job").last().unwrap(), "DELETE /J1");
    stuck(&world, "result").await;
    assert_eq!(calls(&service, "result").last().unwrap(), "GET /jobs/J1");
}
