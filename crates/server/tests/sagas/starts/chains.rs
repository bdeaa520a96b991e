//! A chain of runs that start each other ends at its limit, unless its runs wait.

use serde_json::{Value as Json, json};

use super::{DAY_MS, advance, ok, start, store, until_it_waits, until_stuck, wait, with};
use crate::{requests::World, service::Service, services::shows, steps::step};

/// The number of the run whose start is one too many for a chain.
const LAST: u64 = 100;

fn successor() -> Json {
    start("link", json!({ "gid": "link-{{input.n + 1}}", "input": { "n": "{{input.n + 1}}" } }))
}

/// Stores the saga `link` with these fields, and starts `link-0`.
async fn chain(fields: Json) -> (World, Service) {
    let service = Service::start(|heard| match heard.call.as_str() {
        "POST /refuse" => (409, Json::Null),
        _ => (200, json!({ "at": "2020-01-01T00:00:00Z" })),
    })
    .await;
    let world = World::new(&[("resources.svc.url", &service.url), ("test_clock", "true")]);
    store(&world, with(json!({ "name": "link", "version": 1 }), fields)).await;
    let first = json!({ "gid": "link-0", "input": { "n": 0 }, "wait": "none" });
    world.post("/v1/sagas/link:run", first).await;
    (world, service)
}

/// Waits until the run `link-{number}` exists. Each wait is for a few runs only.
async fn until_begun(world: &World, number: u64) {
    for number in (0..number).step_by(10).chain([number]) {
        shows(world, &format!("link-{number}"), |run| run["saga"] == "link@1").await;
    }
}

async fn assert_ends_at(world: &World, number: u64) {
    until_begun(world, number).await;
    let answer = until_stuck(world, &format!("link-{number}")).await;
    assert!(answer.contains("the limit"), "{answer}");
    assert_eq!(world.get(&format!("/v1/transactions/link-{}", number + 1)).await.status, 404);
}

/// A chain in which only `link-1` has a wait, which `end_wait` ends.
async fn assert_wait_begins_the_count(fields: Json, end_wait: impl AsyncFnOnce(&World)) {
    let (world, _service) = chain(fields).await;
    until_it_waits(&world, "link-1").await;
    let world = world.restart().await;
    end_wait(&world).await;
    assert_ends_at(&world, 1 + LAST).await;
}

fn only_in_the_second_run(branch: Json) -> Json {
    with(branch, json!({ "if": "input.n == 1" }))
}

async fn two_days_pass(world: &World) {
    advance(world, 2 * DAY_MS).await;
}

#[tokio::test]
async fn a_daily_renewal_goes_on() {
    let delayed = with(successor(), json!({ "delay": "1d" }));
    let (world, _service) = chain(json!({ "branches": [delayed] })).await;
    for day in 0..=LAST + 1 {
        until_it_waits(&world, &format!("link-{day}")).await;
        advance(&world, DAY_MS).await;
    }
}

#[tokio::test]
async fn a_wait_for_a_time_begins_the_count_again() {
    let pause = only_in_the_second_run(wait(json!({ "delay": "1d" })));
    let fields = json!({ "deadline": "30d", "branches": [pause, successor()] });
    assert_wait_begins_the_count(fields, two_days_pass).await;
}

#[tokio::test]
async fn a_signal_begins_the_count_again() {
    let pause = only_in_the_second_run(wait(json!({ "signal": "go", "within": "1d" })));
    let fields = json!({ "deadline": "30d", "branches": [pause, successor()] });
    let signal = async |world: &World| {
        ok(world.post("/v1/transactions/link-1:signal", json!({ "name": "go" })).await);
    };
    assert_wait_begins_the_count(fields, signal).await;
}

#[tokio::test]
async fn a_wait_that_times_out_begins_the_count_again() {
    let pause = only_in_the_second_run(wait(json!({ "signal": "go", "within": "1d" })));
    let after_abort = with(successor(), json!({ "when": "aborted" }));
    let fields = json!({ "deadline": "30d", "branches": [pause, step("refuse"), after_abort] });
    assert_wait_begins_the_count(fields, two_days_pass).await;
}

#[tokio::test]
async fn waits_that_take_no_time_do_not_begin_the_count_again() {
    let branches = json!([
        step("find"),
        wait(json!({ "name": "skipped", "delay": "1d", "if": "input.n < 0" })),
        wait(json!({ "name": "passed", "until": "{{find.at}}" })),
        wait(json!({ "name": "empty", "delay_ms": 0 })),
        with(successor(), json!({ "delay_ms": 0 })),
    ]);
    let (world, _service) = chain(json!({ "deadline": "30d", "branches": branches })).await;
    assert_ends_at(&world, LAST).await;
}

#[tokio::test]
async fn a_wait_that_an_abort_cuts_short_does_not_begin_the_count_again() {
    let branches = json!([
        wait(json!({ "delay": "1d" })),
        with(step("refuse"), json!({ "after": [] })),
        with(successor(), json!({ "when": "aborted" })),
    ]);
    let (world, _service) = chain(json!({ "deadline": "30d", "branches": branches })).await;
    assert_ends_at(&world, LAST).await;
}

#[tokio::test]
async fn the_delay_of_a_delivery_beside_the_start_does_not_begin_the_count_again() {
    let reminder = json!({ "name": "remind", "kind": "deliver", "resource": "svc",
        "do": "POST /remind", "delay": "1d" });
    let beside = with(successor(), json!({ "after": [] }));
    let (world, _service) = chain(json!({ "branches": [reminder, beside] })).await;
    assert_ends_at(&world, LAST).await;
}
