//! Restarts of aborted runs: at most one try commits, and callers hear of the newest.

mod causes;
mod children;
mod objections;
mod repairs;

use serde_json::{Value as Json, json};

use super::apply;
use crate::{
    requests::{Answer, World},
    service::{Heard, Service},
    services::shows,
    steps::step,
};

const DAY_MS: u64 = 86_400_000;

fn with(mut object: Json, more: Json) -> Json {
    object.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    object
}

/// The step that fails until the service is repaired.
fn charge() -> Json {
    with(step("charge"), json!({ "retry": { "attempts": 1 } }))
}

fn broken(heard: &Heard) -> (u16, Json) {
    (if heard.call == "POST /charge" { 500 } else { 200 }, json!({}))
}

fn repaired(_: &Heard) -> (u16, Json) {
    (200, json!({}))
}

fn order(branches: Json) -> Json {
    json!({ "name": "order", "version": 1, "branches": branches,
        "defaults": { "on_exhausted": "abort" },
        "labels": { "customer": "{{input.customer}}" } })
}

async fn shop(definition: Json) -> (World, Service) {
    let service = Service::start(broken).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    expect(apply(&world, &definition).await, 200, "");
    (world, service)
}

#[track_caller]
fn expect(answer: Answer, status: u16, code: &str) -> Json {
    assert_eq!((answer.status.as_u16(), answer.code()), (status, code), "{}", answer.body);
    answer.body
}

async fn start(world: &World, gid: &str) -> Answer {
    world.post("/v1/sagas/order:run", json!({ "gid": gid, "input": { "customer": "ann" } })).await
}

async fn tell(world: &World, gid: &str, verb: &str, body: Json) -> Answer {
    world.post(&format!("/v1/transactions/{gid}:{verb}"), body).await
}

async fn restart(world: &World, gid: &str) -> Answer {
    tell(world, gid, "restart", json!({ "reason": "the bug is fixed" })).await
}

async fn restart_all(world: &World, more: Json) -> Json {
    let body = with(json!({ "filter": { "saga": "order" } }), more);
    expect(world.post("/v1/transactions:restart", body).await, 200, "")
}

async fn ended(world: &World, gid: &str, state: &str) -> Json {
    shows(world, gid, |shown| shown["state"] == state).await
}

async fn aborted(world: &World, gid: &str) {
    assert_eq!(start(world, gid).await.status, 409);
    ended(world, gid, "aborted").await;
}

#[tokio::test]
async fn two_commands_start_one_try_with_the_input_and_labels_and_new_keys() {
    let book = with(step("book"), json!({ "do": "POST /book/{{input.customer}}/{{gid}}" }));
    let (world, service) = shop(order(json!([book, charge()]))).await;
    aborted(&world, "o").await;
    service.answer(repaired);
    let preview = expect(tell(&world, "o", "restart?dry_run=true", json!({})).await, 200, "");
    let wanted = json!({ "gid": "o", "restarted_as": "o:try2", "saga": "order@1",
        "dry_run": true, "gid_uses": ["book.do"] });
    assert_eq!(preview, wanted);
    assert_eq!(start(&world, "o").await.status, 409);

    let (one, other) = tokio::join!(restart(&world, "o"), restart(&world, "o"));
    for answer in [one, other] {
        assert_eq!(expect(answer, 200, "")["restarted_as"], "o:try2");
    }
    let second = ended(&world, "o:try2", "committed").await;
    assert_eq!(second["restart_of"], "o");
    assert_eq!(second["labels"], json!({ "customer": "ann" }));
    let books = Vec::from_iter(service.heard().into_iter().filter(|it| it.call.contains("/ann/")));
    assert_eq!(books.len(), 2);
    assert_ne!(books[0].key, books[1].key);
    assert!(books[1].call.ends_with("try2"), "{}", books[1].call);

    let world = world.restart().await;
    assert_eq!(ended(&world, "o", "aborted").await["restarted_as"], "o:try2");
    assert_eq!(expect(start(&world, "o").await, 200, "")["gid"], "o");
    assert_eq!(expect(restart(&world, "o").await, 200, "")["already"], true);
    expect(restart(&world, "o:try2").await, 409, "wrong_state");
    let other =
        world.post("/v1/sagas/order:run", json!({ "gid": "o", "input": { "customer": 1 } }));
    assert_eq!(other.await.code(), "other_content");
    // The definition has kept its labels too.
    expect(start(&world, "new").await, 200, "");
    assert_eq!(ended(&world, "new", "committed").await["labels"], second["labels"]);
}

#[tokio::test]
async fn a_repeated_bulk_starts_nothing_more_though_the_second_tries_have_aborted() {
    let (world, service) = shop(order(json!([charge()]))).await;
    let gids = ["a", "b", "c", &"g".repeat(64)];
    for gid in gids {
        aborted(&world, gid).await;
    }
    let steps = world.get("/v1/sagas/order/runs").await.body["failing_steps"].take();
    assert_eq!(steps[0]["last_failure"]["branch"], "charge", "{steps}");
    assert_eq!((&steps[0]["runs"], &steps[0]["failed_attempts"]), (&json!(4), &json!(4)));

    let count = |gids: &Json| gids.as_array().map_or(0, Vec::len);
    let first = restart_all(&world, json!({})).await;
    assert_eq!(count(&first["taken"]), 4, "{first}");
    for gid in gids {
        ended(&world, first["restarted_as"][gid].as_str().unwrap(), "aborted").await;
        assert_eq!(start(&world, gid).await.body["transaction"]["gid"], gid);
    }
    let second = restart_all(&world, json!({})).await;
    let lists = [&second["taken"], &second["already"], &second["left_out"]["restarted_before"]];
    assert_eq!(lists.map(count), [0, 4, 4], "{second}");

    let fixed = with(order(json!([step("pay")])), json!({ "version": 2 }));
    expect(apply(&world, &fixed).await, 200, "");
    expect(tell(&world, "a:try2", "restart", json!({ "version": 3 })).await, 404, "no_such_saga");
    let any_saga = json!({ "filter": { "prefix": "a" }, "version": 2 });
    assert_eq!(world.post("/v1/transactions:restart", any_saga).await.code(), "bad_query");
    let third = restart_all(&world, json!({ "again": true, "version": 2 })).await;
    assert_eq!(count(&third["taken"]), 4, "{third}");
    for gid in gids {
        assert_eq!(expect(start(&world, gid).await, 200, "")["gid"], gid);
    }
    assert_eq!(service.calls().iter().filter(|call| *call == "do POST /pay").count(), 4);
}

fn payment() -> Json {
    json!({ "name": "paid", "kind": "wait", "signal": "payment", "within_ms": DAY_MS })
}

#[tokio::test]
async fn a_signal_reaches_the_newest_try_and_a_reply_does_not() {
    let ship = with(step("ship"), json!({ "reply_within_ms": DAY_MS }));
    let sorry = json!({ "name": "sorry", "resource": "svc", "kind": "deliver",
        "when": "aborted", "delay_ms": DAY_MS, "do": "POST /sorry" });
    let (world, service) = shop(order(json!([charge(), payment(), ship, sorry]))).await;
    assert_eq!(start(&world, "o").await.status, 409);
    shows(&world, "o", |shown| shown["waiting"][0]["branch"] == "sorry").await;
    service.answer(|heard| (if heard.call == "POST /ship" { 202 } else { 200 }, json!({})));
    let restarted = expect(restart(&world, "o").await, 200, "");
    assert_eq!((&restarted["cancelled"], &restarted["cautions"]), (&json!(["sorry"]), &Json::Null));
    ended(&world, "o", "aborted").await;
    assert_eq!(expect(start(&world, "o").await, 202, "")["gid"], "o:try2");

    let receipt = expect(tell(&world, "o", "signal", json!({ "name": "payment" })).await, 200, "");
    assert_eq!((&receipt["gid"], &receipt["status"]), (&json!("o"), &json!("taken")));
    shows(&world, "o:try2", |shown| shown["waiting"][0]["branch"] == "ship").await;
    let reply = json!({ "branch": "ship" });
    assert_eq!(tell(&world, "o", "reply", reply.clone()).await.status, 409);
    assert_eq!(tell(&world, "o:try2", "reply", reply).await.body["status"], "taken");
    ended(&world, "o:try2", "committed").await;
    assert!(service.heard().iter().all(|heard| heard.call != "POST /sorry"));
}

#[tokio::test]
async fn a_first_try_that_the_log_lacks_does_not_run_again() {
    let (world, service) = shop(order(json!([charge(), payment()]))).await;
    // The log looks the same when it has forgotten `o`.
    aborted(&world, "o:try2").await;
    service.answer(repaired);
    expect(restart(&world, "o:try2").await, 200, "");
    assert_eq!(expect(start(&world, "o").await, 202, "")["gid"], "o:try3");
    expect(tell(&world, "o", "signal", json!({ "name": "payment" })).await, 200, "");
    assert_eq!(expect(start(&world, "o").await, 200, "")["gid"], "o");
    let other = json!({ "gid": "o", "input": { "customer": "bob" } });
    assert_eq!(world.post("/v1/sagas/order:run", other).await.code(), "other_content");
    assert!(service.heard().iter().all(|heard| heard.gid != "o"));
}

#[tokio::test]
async fn a_try_whose_lock_is_held_is_queued() {
    let locks = json!({ "locks": ["stock"], "lock_wait": "50ms" });
    let (world, service) = shop(with(order(json!([charge()])), locks)).await;
    aborted(&world, "o").await;
    service.answer(repaired);
    let lock = json!({ "ttl_ms": 600_000, "wait_ms": 20_000 });
    expect(world.post("/v1/locks/stock:acquire", lock).await, 200, "");
    expect(restart(&world, "o").await, 200, "");
    let queued = world.get("/v1/transactions?state=queued").await.body;
    assert_eq!(queued["transactions"][0]["gid"], "o:try2", "{queued}");
    assert_eq!(restart_all(&world, json!({ "dry_run": true })).await["already"], json!(["o"]));
    expect(tell(&world, "o", "abort", json!({})).await, 409, "wrong_state");

    let released = world.post("/v1/locks/stock:release", json!({ "reason": "it hangs" })).await;
    assert!(released.status.is_success(), "{}", released.body);
    ended(&world, "o:try2", "committed").await;
    assert_eq!(restart_all(&world, json!({})).await["already"], json!(["o"]));
    expect(tell(&world, "o", "abort", json!({})).await, 409, "wrong_state");
}

#[tokio::test]
async fn the_abort_of_a_restarted_run_is_refused_until_its_newest_try_has_aborted() {
    let (world, service) = shop(order(json!([charge(), payment()]))).await;
    aborted(&world, "o").await;
    expect(restart(&world, "o").await, 200, "");
    ended(&world, "o:try2", "aborted").await;
    service.answer(repaired);
    expect(restart(&world, "o:try2").await, 200, "");
    for verb in ["abort", "abort?dry_run=true"] {
        let refusal = expect(tell(&world, "o", verb, json!({})).await, 409, "wrong_state");
        assert!(refusal["detail"].as_str().unwrap().contains("`o:try3`"), "{refusal}");
        // An SDK would take an aborted transaction in the refusal for a success.
        assert_eq!(refusal["transaction"], Json::Null);
    }
    let abort_all =
        |filter: Json| world.post("/v1/transactions:abort", json!({ "filter": filter }));
    let done = abort_all(json!({ "state": "aborted" })).await.body;
    assert!(done["refused"]["o"].is_string(), "{done}");
    let done = abort_all(json!({ "saga": "order" })).await.body;
    assert_eq!(done["taken"], json!(["o:try3"]), "{done}");
    assert_eq!(done["already"].as_array().unwrap().len(), 2, "{done}");
    ended(&world, "o:try3", "aborted").await;
    expect(tell(&world, "o", "abort", json!({})).await, 200, "");
}
