//! The overview, and the lists and bulk commands that its groups select.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use crate::{
    requests::World,
    service::Service,
    services::{self, AMPLE, ends},
};

/// A call of `/STATUS/TEXT` is answered with that status and text.
async fn world() -> (World, Service) {
    let service = Service::start(|heard| {
        let mut parts = heard.call.split('/').skip(1);
        (parts.next().and_then(|status| status.parse().ok()).unwrap_or(200), json!(parts.next()))
    })
    .await;
    (World::new(&[("resources.svc.url", &service.url)]), service)
}

/// Begins a transaction with a delivery to each path. They are named `d0`, `d1` and so on.
async fn deliver(world: &World, gid: &str, paths: &[&str], wait_ms: u64) {
    let branch = |(at, path)| {
        json!({ "name": format!("d{at}"), "resource": "svc", "kind": "deliver",
            "do": format!("POST {path}"),
            "retry": { "first_ms": wait_ms, "cap_ms": wait_ms, "attempts": 1000 } })
    };
    let branches: Vec<_> = paths.iter().enumerate().map(branch).collect();
    let begun = world.post("/v1/transactions", json!({ "gid": gid, "branches": branches })).await;
    assert!(begun.status.is_success(), "{}", begun.body);
}

/// Waits until the overview has these kinds of concerns with these counts. The world's database
/// and shard are always down, which is left out.
async fn shows(world: &World, concerns: Json) -> Json {
    let short = |overview: &Json| -> Option<Json> {
        let all = overview["concerns"].as_array()?.iter().filter(|one| one["kind"] != "down");
        Some(all.map(|one| json!([one["kind"], one["count"]])).collect())
    };
    let mut overview = Json::Null;
    let looks = async {
        while short(&overview).as_ref() != Some(&concerns) || overview["unchecked"] != json!([]) {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            overview = world.get("/v1/overview").await.body;
        }
    };
    let came = tokio::time::timeout(AMPLE, looks).await.is_ok();
    assert!(came, "{overview}");
    assert_metrics_agree(world, &overview).await;
    overview
}

/// The alert rules read these series.
async fn assert_metrics_agree(world: &World, overview: &Json) {
    let mut shown = BTreeMap::<&str, u64>::new();
    for concern in overview["concerns"].as_array().unwrap() {
        let (kind, count) = (concern["kind"].as_str().unwrap(), concern["count"].as_u64().unwrap());
        *shown.entry(kind).or_default() += count;
    }
    let (metrics, mut scraped) = (world.get("/metrics").await.body, BTreeMap::new());
    for line in metrics.as_str().unwrap().lines() {
        let Some(rest) = line.strip_prefix("handfast_concerns{kind=\"") else { continue };
        let (kind, count) = (rest.split_once('"').unwrap().0, rest.rsplit_once(' ').unwrap().1);
        *scraped.entry(kind).or_default() += count.parse::<u64>().unwrap();
    }
    assert_eq!(scraped, shown);
}

/// Gives a command to all pages of a filter, and returns the transactions that took it, sorted.
async fn tell(world: &World, verb: &str, mut command: Json) -> Vec<String> {
    let mut taken = Vec::new();
    loop {
        let done = world.post(&format!("/v1/transactions:{verb}"), &command).await.body;
        taken.extend(serde_json::from_value::<Vec<String>>(done["taken"].clone()).unwrap());
        match done.get("next") {
            Some(next) => command["filter"]["after"] = next.clone(),
            None => break,
        }
    }
    taken.sort();
    taken
}

#[tokio::test]
async fn errors_that_differ_in_ids_are_one_group_and_its_filter_selects_it() {
    let (world, service) = world().await;
    deliver(&world, "good", &["/200/fine"], 300_000).await;
    // Examples are in the order in which they got stuck, which is after their responses.
    for (gid, path) in [("a1", "/400/order-17"), ("a2", "/400/order-4711")] {
        deliver(&world, gid, &[path], 300_000).await;
        services::shows(&world, gid, |shown| shown["stuck"] == true).await;
    }
    deliver(&world, "both", &["/400/order-5", "/403/order-5"], 300_000).await;
    deliver(&world, "flaky", &["/503/busy"], 50).await;
    let step = json!({ "name": "s", "resource": "svc", "kind": "step", "do": "POST /200/s",
        "undo": "POST /200/u" });
    let held = json!({ "gid": "held", "hold": true, "timeout_ms": 60_000, "branches": [step] });
    assert_eq!(world.post("/v1/transactions", held).await.body["state"], "held");

    let overview = shows(&world, json!([["stuck", 3], ["stuck", 1], ["retrying", 1]])).await;
    let counts = json!({ "preparing": 0, "running": 0, "held": 1, "deciding": 0, "committing": 4,
        "aborting": 0, "mixed": 0, "stuck": 3, "retrying": 1, "committed": 1, "aborted": 0 });
    assert_eq!((&overview["verdict"], &overview["counts"]), (&json!("act"), &counts));
    let group = &overview["concerns"][0];
    let mut resources = overview["resources"].as_array().unwrap().iter();
    let svc = resources.find(|one| one["resource"]["name"] == "svc").unwrap();
    assert_eq!(group["examples"], json!(["a1", "a2", "both"]));
    assert_eq!(svc["resource"]["stuck"], 3);
    assert!(svc["calls_per_second"].as_f64() > Some(0.0) && svc["latency"].is_object(), "{svc}");

    for (query, gid) in
        [("state=retrying", "flaky"), ("error=it+answered+403+Forbidden:+%22x-9%22", "both")]
    {
        let page = world.get(&format!("/v1/transactions?{query}")).await.body;
        let [line] = &page["transactions"].as_array().unwrap()[..] else { panic!("{page}") };
        assert_eq!(line["gid"], gid);
    }
    for query in ["error=", "error=x&state=odd", "error=x&after=7"] {
        assert_eq!(world.get(&format!("/v1/transactions?{query}")).await.code(), "bad_query");
    }

    let mut wrong = json!({ "filter": { "state": "retrying" }, "reason": "by hand" });
    assert_eq!(world.post("/v1/transactions:rerun", &wrong).await.code(), "bad_query");
    wrong["outcome"] = json!("committed");
    assert_eq!(world.post("/v1/transactions:resolve", &wrong).await.code(), "bad_query");

    let resolve = json!({ "filter": group["filter"], "outcome": "committed", "reason": "by hand" });
    assert_eq!(tell(&world, "resolve", resolve).await, ["a1", "a2", "both"]);
    let left = shows(&world, json!([["stuck", 1], ["retrying", 1]])).await;
    assert_eq!(left["concerns"][0]["examples"], json!(["both"]), "its other error stays");

    service.answer(|_| (200, Json::Null));
    tell(&world, "retry", json!({ "filter": left["concerns"][0]["filter"] })).await;
    ends(&world, "both", "committed").await;
    let calm = shows(&world, json!([])).await;
    let down =
        json!([calm["verdict"], calm["concerns"][0]["kind"], calm["concerns"][0]["resource"]]);
    assert_eq!(down, json!(["watch", "down", "bank"]));
}

#[tokio::test]
async fn evicted_transactions_are_counted_also_after_a_restart() {
    let (world, _service) = world().await;
    let many = handfast_runtime::partition::AWAKE_MAX + 100;
    for number in 0..many {
        deliver(&world, &format!("s{number}"), &[&format!("/400/{number}")], 300_000).await;
    }
    let before = shows(&world, json!([["stuck", many]])).await;
    assert_eq!(before["counts"]["committing"], many);

    let world = world.restart().await;
    let overview = shows(&world, json!([["stuck", many]])).await;
    let group = &overview["concerns"][0];
    assert_eq!(overview["counts"], before["counts"]);
    assert!(group["oldest_at_ms"].as_u64() < before["at_ms"].as_u64(), "{group}");
    let resolve = json!({ "filter": group["filter"], "outcome": "committed", "reason": "by hand" });
    assert_eq!(tell(&world, "resolve", resolve).await.len(), many);
    assert_eq!(shows(&world, json!([])).await["counts"]["committing"], 0);
}

#[tokio::test]
async fn a_key_whose_outcome_is_unknown_needs_a_person() {
    let (world, _service) = world().await;
    let begin = json!({ "fingerprint": { "body": format!("sha256:{}", "a".repeat(64)) } });
    let run = world.post("/v1/keys/pay/k1:begin", begin).await.body;
    let end = json!({ "owner": run["owner"], "end": "unknown" });
    let ended = world.post("/v1/keys/pay/k1:complete", end).await;
    assert!(ended.status.is_success(), "{run} {}", ended.body);
    let overview = shows(&world, json!([["unknown_keys", 1]])).await;
    let last = overview["concerns"].as_array().unwrap().last().unwrap();
    assert_eq!(last["examples"], json!(["pay/k1"]));
    assert_eq!(overview["verdict"], "act");
}

#[tokio::test]
async fn a_failing_projection_is_named() {
    let (world, _service) = world().await;
    let report = json!({ "version": 2, "position": 0, "error": "no such table" });
    put(&world, "/v1/projections/customers", report).await;
    let overview = shows(&world, json!([["projection_failing", 1]])).await;
    let concern = json!({ "kind": "projection_failing", "projection": "customers", "count": 1,
        "error": "version 2: no such table", "examples": [] });
    assert_eq!(overview["concerns"].as_array().unwrap().last(), Some(&concern));
}

async fn put(world: &World, path: &str, body: Json) {
    let put = axum::http::Request::put(path).header("content-type", "application/json");
    let answer = world.send(put.body(body.to_string().into()).unwrap()).await;
    assert!(answer.status.is_success(), "{}", answer.body);
}

async fn append(world: &World, count: usize) {
    let events = vec![json!({ "stream": "a", "type": "T" }); count];
    assert_eq!(world.post("/v1/events:append", json!({ "events": events })).await.status, 200);
}

#[tokio::test]
async fn a_group_is_behind_if_nobody_takes_the_events_that_are_for_it() {
    let (world, _service) = world().await;
    put(&world, "/v1/groups/mail", json!({})).await;
    put(&world, "/v1/groups/choosy", json!({ "types": ["Other"] })).await;
    append(&world, 5).await;
    let overview = shows(&world, json!([["group_behind", 5]])).await;
    assert_eq!(overview["concerns"].as_array().unwrap().last().unwrap()["group"], "mail");
    let take = json!({ "limit": 1, "lease_ms": 60_000 });
    assert_eq!(world.post("/v1/groups/mail:take", take).await.status, 200);
    shows(&world, json!([])).await;
}

#[tokio::test]
async fn positions_that_a_loss_has_skipped_are_no_lag() {
    let (world, _service) = world().await;
    append(&world, 3).await;
    put(&world, "/v1/groups/mail", json!({ "from": "end" })).await;
    put(&world, "/v1/projections/paid", json!({ "version": 1, "position": 3 })).await;
    let mut world = world;
    for lag in [2, 4] {
        append(&world, 2).await;
        let lose =
            |data: &std::path::Path| std::fs::write(data.join("events/accept-loss"), "").unwrap();
        world = world.restart_after(lose).await;
        assert_eq!(world.get("/v1/groups/mail").await.body["lag"], lag);
        assert_eq!(world.get("/v1/projections").await.body["projections"][0]["lag"], lag);
    }
    append(&world, 1).await;
    shows(&world, json!([["group_behind", 5]])).await;
}

#[tokio::test]
async fn runs_fail_until_three_commit_and_a_refusal_is_no_failure() {
    let (world, service) = world().await;
    let book = json!({ "name": "book", "resource": "svc", "kind": "step", "do": "POST /book",
        "undo": "DELETE /book", "retry": { "attempts": 1 }, "on_exhausted": "abort" });
    put(&world, "/v1/sagas/trip", json!({ "name": "trip", "version": 1, "branches": [book] }))
        .await;
    let run = async |gids: &[&str], status: u16, state: &str| {
        service.answer(move |heard| (if heard.verb == "do" { status } else { 200 }, Json::Null));
        for gid in gids {
            world.post("/v1/sagas/trip:run", json!({ "gid": gid })).await;
            ends(&world, gid, state).await;
        }
    };
    run(&["f1", "f2"], 500, "aborted").await;
    run(&["r1", "r2"], 409, "aborted").await;
    run(&["lucky"], 200, "committed").await;
    run(&["f3"], 500, "aborted").await;
    let overview = shows(&world, json!([["failing_runs", 3]])).await;
    let concern = overview["concerns"].as_array().unwrap().last().unwrap();
    let names = json!([concern["saga"], concern["resource"], concern["examples"]]);
    assert_eq!(names, json!(["trip", "svc", ["f3", "f2", "f1"]]));
    run(&["g1", "g2", "g3"], 200, "committed").await;
    shows(&world, json!([])).await;
}
