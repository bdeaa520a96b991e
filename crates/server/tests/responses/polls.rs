//! Steps whose services answer 202, and are polled.

use serde_json::{Value as Json, json};

use super::{edit, in_turn, responded, run, step, until, world};
use crate::{service::Service, services::ends};

fn job(more: Json) -> Json {
    let mut poll = json!({ "every": "20ms", "responses": {
        "done": ["body.state == 'done'"], "refused": ["body.state == 'failed'"] } });
    poll.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    step("job", json!({ "undo": "DELETE /jobs/{{response(job).body.id}}", "poll": poll }))
}

/// A service whose job is at `location`, and answers polls so.
async fn jobs(location: &'static str, polls: Vec<(u16, Json)>) -> Service {
    let polls = in_turn("GET /jobs/7", polls);
    let service = Service::start(move |heard| match &*heard.call {
        "POST /job" => {
            (202, json!({ "id": 7, "state": "new", "@headers": { "location": location } }))
        }
        "POST /no/done/99" => (422, Json::Null),
        _ => polls(heard),
    });
    service.await
}

fn state(state: &str) -> (u16, Json) {
    (200, json!({ "state": state, "id": 99 }))
}

#[tokio::test]
async fn a_job_is_posted_once_also_across_a_restart_and_undone_by_its_first_id() {
    let failures = [(503, Json::Null), (503, Json::Null), (503, Json::Null)];
    let service = jobs("/jobs/7", [&failures[..], &[state("running")]].concat()).await;
    let world = world(&service);
    let next = step("next", json!({ "do": "POST /no/{{job.state}}/{{job.id}}" }));
    let request = json!({ "gid": "a", "wait": "none", "branches": [job(json!({})), next] });
    world.post("/v1/transactions", request).await;
    service.hears(6).await;
    let finish = || {
        service.answer(|heard| if heard.verb == "do" { (422, Json::Null) } else { state("done") });
    };
    let world = world.restart_with(finish).await;
    ends(&world, "a", "aborted").await;
    let mut calls = service.calls();
    calls.dedup();
    let wanted = ["do POST /job", "poll GET /jobs/7", "do POST /no/done/99", "undo DELETE /jobs/7"];
    assert_eq!(calls, wanted);
    assert!(service.heard().iter().all(|it| it.key.is_empty() == (it.verb == "poll")));
    let lines = ["202; its result is polled", "200, which matches `done: body.state == 'done'`"];
    assert_eq!(responded(&world, "a").await, lines);
}

#[tokio::test]
async fn a_job_that_fails_is_not_undone_and_one_that_never_ends_is() {
    let service = jobs("jobs/7", vec![state("running"), state("failed"), state("running")]).await;
    let world = world(&service);
    assert_eq!(run(&world, "a", &[job(json!({}))]).await.code(), "service_refused");
    ends(&world, "a", "aborted").await;
    assert_eq!(service.calls(), ["do POST /job", "poll GET /jobs/7", "poll GET /jobs/7"]);

    assert_eq!(run(&world, "b", &[job(json!({ "within": "2s" }))]).await.code(), "step_timeout");
    ends(&world, "b", "aborted").await;
    assert_eq!(service.calls().last().unwrap(), "undo DELETE /jobs/7");
}

#[tokio::test]
async fn polls_get_the_headers_of_an_edited_do() {
    let service = jobs("/jobs/7", vec![(404, json!({})), state("done")]).await;
    let world = world(&service);
    let with = |tenant: &str| json!({ "call": "POST /job", "headers": { "x-tenant": tenant } });
    let mut first = job(json!({}));
    first["do"] = with("old");
    run(&world, "a", &[first]).await;
    let stuck = until(&world, "a", |it| it["branches"][0]["state"] == "stuck").await;
    assert!(stuck["timeline"].to_string().contains("poll, took"), "{stuck}");
    let edited = edit(&world, "a", step("job", json!({ "do": with("new") }))).await;
    assert_eq!(edited.status, 200, "{}", edited.body);
    ends(&world, "a", "committed").await;
    let last = service.heard().pop().unwrap();
    assert_eq!((&*last.call, &*last.tenant), ("GET /jobs/7", "new"));
}

#[tokio::test]
async fn a_location_outside_the_resource_is_not_followed() {
    let service = jobs("//127.0.0.1:1/jobs/7", vec![state("done")]).await;
    let world = world(&service);
    run(&world, "a", &[job(json!({}))]).await;
    let stuck = until(&world, "a", |it| it["branches"][0]["state"] == "stuck").await;
    let answer = stuck["branches"][0]["last_answer"].as_str().unwrap();
    assert!(answer.contains("no `Location` within the resource"), "{answer}");
    assert!(stuck["branches"][0]["cure"].as_str().unwrap().contains("`poll.call`"), "{stuck}");
    let poll = json!({ "call": "GET /jobs/{{job.id}}", "responses": {} });
    let edited = edit(&world, "a", json!({ "name": "job", "resource": "svc", "poll": poll })).await;
    assert_eq!(edited.status, 200, "{}", edited.body);
    ends(&world, "a", "committed").await;
    assert_eq!(service.calls(), ["do POST /job", "poll GET /jobs/7"]);
}
