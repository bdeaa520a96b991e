//! The counts of a saga's runs.

use serde_json::{Value as Json, json};

use super::apply;
use crate::{
    pauses::Pauses,
    requests::World,
    service::Service,
    services::{AMPLE, shows},
};

/// The input says what each call is answered. After a failed call, a run waits for long.
async fn world() -> (World, Service) {
    let status = |call: &str| call.rsplit('/').next().unwrap().parse().unwrap();
    let service = Service::start(move |heard| (status(&heard.call), json!("said so"))).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let slow = json!({ "first_ms": 300_000, "cap_ms": 300_000, "within_ms": 86_400_000 });
    for (name, version) in [("trip", 1), ("trip", 2), ("trip-2", 1)] {
        let definition = json!({ "name": name, "version": version, "deadline_ms": 86_400_000,
            "branches": [
                { "name": "book", "resource": "svc", "kind": "step", "do": "POST /200",
                    "undo": "POST /{{input.undo}}", "undo_retry": slow },
                { "name": "pay", "resource": "svc", "kind": "step", "do": "POST /{{input.pay}}",
                    "retry": slow }] });
        let answer = apply(&world, &definition).await;
        assert_eq!(answer.status.as_u16(), 200, "{}", answer.body);
    }
    (world, service)
}

async fn run(world: &World, (saga, version): (&str, u32), gid: &str, pay: u16, undo: u16) {
    let input = json!({ "pay": pay, "undo": undo });
    let body = json!({ "gid": gid, "version": version, "input": input, "wait": "none" });
    let answer = world.post(&format!("/v1/sagas/{saga}:run"), body).await;
    // The run may be decided before its response is made.
    let run = answer.body.get("transaction").unwrap_or(&answer.body);
    let wanted = match (run["outcome"].as_str(), pay) {
        (Some("committed"), 200) => 200,
        (Some("aborted"), 409) => 409,
        _ => 202,
    };
    assert_eq!(answer.status.as_u16(), wanted, "{}", answer.body);
}

/// Waits until version 1 has these totals, and these counts of doing, undoing and stuck.
async fn counts(world: &World, totals: [u64; 4], branches: [[u64; 3]; 2]) -> Json {
    let numbers = |runs: &Json| {
        let first = &runs["versions"][0];
        let at = |at| ["doing", "undoing", "stuck"].map(|how| &first["branches"][at][how]["count"]);
        let totals = ["open", "stuck", "committed", "aborted"].map(|what| &first[what]);
        json!([totals, [at(0), at(1)]])
    };
    let mut runs = Json::Null;
    let looks = async {
        let pauses = Pauses::start();
        while numbers(&runs) != json!([totals, branches]) {
            pauses.wait().await;
            runs = world.get("/v1/sagas/trip/runs").await.body;
        }
    };
    let came = tokio::time::timeout(AMPLE, looks).await.is_ok();
    assert!(came, "{runs}");
    runs
}

#[tokio::test]
async fn runs_are_counted_where_they_are_and_where_they_failed() {
    let (world, _service) = world().await;
    run(&world, ("trip", 2), "newer", 200, 200).await;
    run(&world, ("trip-2", 1), "other", 503, 200).await;
    shows(&world, "newer", |shown| shown["state"] == "committed").await;
    let all = [("good", 200, 200), ("pays", 503, 200), ("odd", 403, 200), ("refused", 409, 200)];
    for (gid, pay, undo) in all.into_iter().chain([("undoes", 409, 503), ("stuck", 409, 403)]) {
        run(&world, ("trip", 1), gid, pay, undo).await;
    }
    let (totals, branches) = ([4, 2, 1, 3], [[0, 1, 1], [1, 0, 1]]);
    let runs = counts(&world, totals, branches).await;
    let (first, second) = (&runs["versions"][0], &runs["versions"][1]);
    assert_eq!(first["branches"][0]["name"], "book");
    assert_eq!(first["branches"][0]["stuck"]["gids"], json!(["stuck"]));
    let [failure] = &first["failures"].as_array().unwrap()[..] else { panic!("{first}") };
    let told = json!([failure["branch"], failure["code"], failure["runs"]["count"]]);
    assert_eq!(told, json!(["pay", "service_refused", 3]));
    assert_eq!(failure["message"], "said so");
    assert_eq!(json!([second["version"], second["open"], second["committed"]]), json!([2, 0, 1]));
    assert_eq!(json!([runs["window"]["runs"], runs["window"]["complete"]]), json!([5, true]));

    let world = world.restart().await;
    counts(&world, totals, branches).await;
    let resolve = json!({ "branch": "book", "outcome": "aborted", "reason": "by hand" });
    assert_eq!(world.post("/v1/transactions/stuck:resolve", resolve).await.status.as_u16(), 200);
    let runs = counts(&world, [3, 1, 1, 3], [[0, 1, 0], [1, 0, 1]]).await;
    assert_eq!(runs["window"]["runs"], 5, "a run that changes again is counted once");
    assert_eq!(world.get("/v1/sagas/tri/runs").await.code(), "no_such_saga");
}

#[tokio::test]
async fn evicted_runs_are_counted_and_the_window_is_bounded() {
    let (world, service) = world().await;
    let many = handfast_runtime::partition::AWAKE_MAX as u64 + 100;
    for number in 0..many {
        run(&world, ("trip", 1), &format!("r{number}"), 409, 403).await;
    }
    let stuck = [[0, 0, many], [0, 0, 0]];
    let runs = counts(&world, [many, many, 0, 500], stuck).await;
    assert_eq!(runs["window"]["complete"], false);
    assert_eq!(runs["versions"][0]["branches"][0]["stuck"]["gids"].as_array().unwrap().len(), 5);

    let world = world.restart().await;
    counts(&world, [many, many, 0, 500], stuck).await;
    service.answer(|_| (200, Json::Null));
    for number in 0..many {
        world.post(&format!("/v1/transactions/r{number}:retry"), "{}").await;
    }
    counts(&world, [0, 0, 0, 500], [[0; 3]; 2]).await;
}
