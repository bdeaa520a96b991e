//! Transactions that append to the node's event store.

use std::ops::ControlFlow;

use futures_util::future::join_all;
use handfast_events::{Engine, Store as _, query::Filter};
use serde_json::{Value as Json, json};

use crate::{
    requests::{Answer, World},
    services::{ends, shows},
    steps::{over, step, well},
    transactions::Bank,
};

/// A shard `left`, and a node over it.
async fn with_shard() -> (World, Bank) {
    let bank = Bank::start().await;
    let world = World::new(&[("resources.left.url", &bank.url)]);
    (world, bank)
}

fn event(stream: &str, data: Json) -> Json {
    json!({ "stream": stream, "type": "Noted", "data": data })
}

/// A branch that appends one event.
fn note(stream: &str, expect: Json) -> Json {
    json!({ "name": "note", "resource": "events", "events": [event(stream, json!({ "n": 1 }))],
        "expect": expect })
}

/// Adds to a key of the shard that must not become negative.
fn pay(by: i64) -> Json {
    let add = json!({ "op": "add", "key": "paid", "by": by, "min": 0 });
    json!({ "name": "pay", "resource": "left", "keys": [add] })
}

async fn run(world: &World, gid: &str, branches: Json) -> Answer {
    let body = json!({ "gid": gid, "ack": "applied", "branches": branches });
    world.post("/v1/transactions", body).await
}

fn committed(answer: &Answer) {
    let Answer { status, body, .. } = answer;
    assert_eq!((status.as_u16(), &body["outcome"]), (200, &json!("committed")), "{body}");
}

/// Positions, streams, versions and data of all events in the store, read while the node is down.
/// Over PostgreSQL, the next owner reads them.
async fn all(world: World) -> (World, Vec<(u64, String, u64, Json)>) {
    if crate::cluster::pair::is_wanted() {
        let world = world.restart().await;
        let page = world.get("/v1/events?after=0&limit=1000").await.body;
        let fields = |it: &Json| json!([it["position"], it["stream"], it["version"], it["data"]]);
        let events = page["events"].as_array().unwrap().iter().map(fields).collect();
        return (world, serde_json::from_value(events).unwrap());
    }
    let mut events = Vec::new();
    let read = |data: &std::path::Path| {
        let store = Engine::open(&data.join("events")).expect("the node has left it");
        let read = store.read(0, &Filter::default(), 1_000, &mut |event| {
            let data = serde_json::from_slice(event.data).expect("JSON");
            events.push((event.position, event.stream.into(), event.version, data));
            ControlFlow::Continue(())
        });
        read.expect("it can be read");
    };
    let world = world.restart_after(read).await;
    (world, events)
}

#[tokio::test]
async fn a_shard_and_the_event_store_commit_together_or_not_at_all() {
    let (world, bank) = with_shard().await;
    let done = run(&world, "t1", json!([pay(5), note("order-1", json!("none"))])).await;
    committed(&done);
    let place = json!({ "position": 1, "versions": { "order-1": 1 } });
    assert_eq!(done.body["branches"][1]["output"], place, "{}", done.body);
    let shown = world.get("/v1/transactions/t1").await;
    assert_eq!(shown.body["branches"][1]["output"], place, "{}", shown.body);

    let poor = run(&world, "t2", json!([pay(-6), note("order-1", json!(1))])).await;
    assert_eq!((poor.status.as_u16(), poor.code()), (409, "condition_failed"), "{}", poor.body);
    ends(&world, "t2", "aborted").await;

    let late = run(&world, "t3", json!([pay(1), note("order-1", json!(7))])).await;
    assert_eq!((late.status.as_u16(), late.code()), (409, "events_conflict"), "{}", late.body);
    assert_eq!((&late.body["branch"], &late.body["retryable"]), (&json!("note"), &json!(false)));
    let detail = late.body["detail"].as_str().unwrap();
    assert!(detail.contains("`expect`: stream `order-1` is at version 1"), "{detail}");

    // The same request again is the same transaction.
    committed(&run(&world, "t1", json!([pay(5), note("order-1", json!("none"))])).await);
    committed(&run(&world, "t4", json!([pay(-5), note("order-1", json!(1))])).await);
    let (_world, events) = all(world).await;
    let wanted = [1, 2].map(|at| (at, "order-1".to_owned(), at, json!({ "n": 1 })));
    assert_eq!(events, wanted, "the aborted ones have left no gap");
    bank.stop().await;
}

#[tokio::test]
async fn many_at_once_on_one_stream_all_commit_and_leave_no_gap() {
    let (world, bank) = with_shard().await;
    let one = |number: usize| {
        let mut branch = note("busy", json!("any"));
        branch["checks"] = json!([{ "stream": format!("order-{number}"), "expect": "none" }]);
        let events =
            json!([event("busy", json!(number)), event(&format!("order-{number}"), json!(0))]);
        branch["events"] = events;
        branch.as_object_mut().unwrap().remove("expect");
        // The last one waits for all others, which takes long on a busy machine.
        let body = json!({ "gid": format!("t{number}"), "ack": "applied", "timeout_ms": 60_000,
            "branches": [pay(1), branch] });
        world.post("/v1/transactions", body)
    };
    for answer in join_all((0..20).map(one)).await {
        committed(&answer);
    }
    let (_world, events) = all(world).await;
    assert!(events.iter().map(|event| event.0).eq(1..=40), "{events:?}");
    let busy = events.iter().filter(|event| event.1 == "busy").map(|event| event.2);
    assert!(busy.eq(1..=20), "{events:?}");
    bank.stop().await;
}

/// What is prepared is in the way of others until it ends. Then they see what became of it.
#[tokio::test]
async fn a_transaction_waits_for_one_that_is_held() {
    let (world, bank) = with_shard().await;
    for (verb, status) in [("abort", 200), ("commit", 409)] {
        let held = json!({ "gid": verb, "hold": true, "branches": [note(verb, json!("none"))] });
        let held = world.post("/v1/transactions", held).await;
        assert_eq!(held.body["state"], "held", "{}", held.body);
        let gid = format!("after-{verb}");
        let next = run(&world, &gid, json!([pay(1), note(verb, json!("none"))]));
        let end = async {
            shows(&world, &gid, |shown| shown["state"] == "preparing").await;
            world.post(&format!("/v1/transactions/{verb}:{verb}"), "").await
        };
        let (next, ended) = tokio::join!(next, end);
        assert_eq!(ended.status.as_u16(), 200, "{}", ended.body);
        assert_eq!(next.status.as_u16(), status, "{}", next.body);
        if status == 409 {
            assert_eq!(next.code(), "events_conflict", "{}", next.body);
        }
    }
    bank.stop().await;
}

/// Two branches each, in opposite order. One transaction gives way, and runs again.
#[tokio::test]
async fn transactions_that_wait_for_each_other_do_not_wait_long() {
    let world = World::new(&[]);
    let named = |name: &str, stream: &str| {
        let mut branch = note(stream, json!("none"));
        branch["name"] = json!(name);
        branch
    };
    for round in 0..10 {
        let [x, y] = ["x", "y"].map(|stream| format!("{stream}{round}"));
        let [one, other] = [format!("one{round}"), format!("other{round}")];
        let (one, other) = tokio::join!(
            run(&world, &one, json!([named("a", &x), named("b", &y)])),
            run(&world, &other, json!([named("a", &y), named("b", &x)])),
        );
        let mut codes = [one.code(), other.code()];
        codes.sort_unstable();
        assert_eq!(codes, ["", "events_conflict"], "{} {}", one.body, other.body);
    }
    let own = run(&world, "own", json!([named("a", "z"), named("b", "z")])).await;
    assert_eq!((own.status.as_u16(), own.code()), (422, "own_deadlock"), "{}", own.body);
    let (_world, events) = all(world).await;
    assert_eq!(events.len(), 20);
}

#[tokio::test]
async fn events_are_added_to_an_open_transaction() {
    let (world, _service) = over(well).await;
    let open = json!({ "gid": "o1", "open": true, "branches": [step("book")] });
    assert_eq!(world.post("/v1/transactions", open).await.status.as_u16(), 202);
    let mut note = note("trip-1", json!("none"));
    note["events"][0]["data"] = json!("{{book.id}}");
    for _ in 0..2 {
        let added = world.post("/v1/transactions/o1/branches", &note).await;
        assert_eq!(added.status.as_u16(), 200, "{}", added.body);
    }
    let foretold = world.post("/v1/transactions/o1:commit?dry_run=true", "").await;
    assert_eq!(foretold.body["steps"][0]["resource"], "events", "{}", foretold.body);
    committed(&world.post("/v1/transactions/o1:commit", "").await);
    ends(&world, "o1", "committed").await;
    let (_world, events) = all(world).await;
    assert_eq!(events, [(1, "trip-1".to_owned(), 1, json!(7))]);
}

#[tokio::test]
async fn branches_that_nobody_decided_are_rolled_back_after_a_restart() {
    let (world, bank) = with_shard().await;
    let branches = json!([pay(1), note("order-1", json!("none"))]);
    let held = json!({ "gid": "lost", "hold": true, "branches": branches });
    assert_eq!(world.post("/v1/transactions", held).await.body["state"], "held");
    let world = world.restart().await;
    committed(&run(&world, "next", json!([pay(1), note("order-1", json!("none"))])).await);
    let resources = world.get("/v1/resources").await.body;
    let store = resources.as_array().unwrap().iter().find(|one| one["name"] == "events").unwrap();
    assert_eq!((&store["kind"], &store["health"]), (&json!("events"), &json!("up")));
    let (_world, events) = all(world).await;
    assert_eq!(events.len(), 1, "{events:?}");
    bank.stop().await;
}

#[tokio::test]
async fn data_can_use_outputs_and_other_texts_stay_as_they_are() {
    let (world, _service) = over(well).await;
    let texts = json!({ "id": "{{book.id}}", "sum": ["{{ input.sum }}"], "who": "{{input.who}}",
        "{{book.id}}": "for {{book.id}}", "long": 0 });
    let mut note = note("trip-1", json!("none"));
    note["events"][0]["data"] = texts;
    // A number keeps its digits.
    let body = json!({ "gid": "t1", "ack": "applied", "input": { "sum": 5, "who": "{{book.id}}" },
        "branches": [step("book"), note] });
    let body = body.to_string().replace(r#""long":0"#, r#""long":12345678901234567890.10"#);
    committed(&world.post("/v1/transactions", body).await);

    // Without steps and input there is nothing to name.
    let mut plain = self::note("trip-2", json!("none"));
    plain["events"][0]["data"] = json!("{{book.id}}");
    committed(&run(&world, "t2", json!([plain])).await);
    let refused = run(&world, "t3", json!([step("hotel"), plain])).await;
    assert_eq!((refused.status.as_u16(), refused.code()), (422, "unknown_name"));

    let (_world, events) = all(world).await;
    let data: Vec<_> = events.into_iter().map(|event| event.3).collect();
    let wanted = json!({ "id": 7, "sum": [5], "who": "{{book.id}}",
        "{{book.id}}": "for {{book.id}}", "long": 12_345_678_901_234_567_890.10_f64 });
    assert_eq!(data, [wanted, json!("{{book.id}}")]);
}

#[tokio::test]
async fn what_cannot_be_appended_is_refused_with_its_field() {
    let world = World::new(&[]);
    let at = |resource: &str, more: Json| {
        let mut branch = json!({ "name": "note", "resource": resource });
        branch.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        branch
    };
    let events = json!([event("a", json!(1))]);
    let two = json!([event("a", json!(1)), event("b", json!(1))]);
    let twice = json!([{ "stream": "a", "type": "X", "id": "i" }, { "stream": "a", "type": "X",
        "id": "i" }]);
    for (branch, code, named) in [
        (at("events", json!({ "sql": [["SELECT 1"]] })), "wrong_work", "takes `events`, not `sql`"),
        (
            at("events", json!({ "events": events, "keys": [{ "op": "get", "key": "k" }] })),
            "wrong_work",
            "not `keys`",
        ),
        (at("bank", json!({ "events": events })), "wrong_work", "takes `sql`, not `events`"),
        (
            at("shard", json!({ "checks": [{ "stream": "a", "expect": 1 }] })),
            "wrong_work",
            "`keys`",
        ),
        (at("events", json!({})), "wrong_work", "no `events`"),
        (at("events", json!({ "events": events, "lock_timeout_ms": 5 })), "wrong_work", "timeouts"),
        (at("events", json!({ "events": events, "kind": "step" })), "wrong_work", "prepare"),
        (at("events", json!({ "events": [] })), "no_statements", "empty"),
        (at("events", json!({ "events": two, "expect": 1 })), "bad_events", "`expect`"),
        (at("events", json!({ "events": [], "expect": 1 })), "bad_events", "`expect`"),
        (at("events", json!({ "events": twice })), "bad_events", "`events[1].id`"),
        (
            at("events", json!({ "events": [{ "stream": "", "type": "X" }], "expect": 1 })),
            "bad_events",
            "`events[0].stream`",
        ),
        (
            at("events", json!({ "events": events, "fence": { "lock": "", "token": 1 } })),
            "wrong_shape",
            "`fence.lock`",
        ),
        (
            at("events", json!({ "events": [{ "stream": "a", "type": "X", "datum": 1 }] })),
            "wrong_shape",
            "`branches[0].events[0].datum`",
        ),
        (
            at("events", json!({ "events": events, "expect": "some" })),
            "wrong_shape",
            "`branches[0].expect`",
        ),
    ] {
        let answer = world.post("/v1/transactions", json!({ "branches": [branch] })).await;
        let detail = answer.body["detail"].as_str().unwrap();
        assert_eq!((answer.status.as_u16(), answer.code()), (422, code), "{branch}: {detail}");
        assert!(detail.contains(named), "{branch}: {detail}");
    }
}

/// An older configuration may have a resource of this name.
#[tokio::test]
async fn a_configured_resource_hides_the_event_store() {
    let bank = Bank::start().await;
    let world = World::new(&[("resources.events.url", &bank.url)]);
    let mut pay = pay(1);
    pay["resource"] = json!("events");
    committed(&run(&world, "t1", json!([pay])).await);
    assert_eq!(run(&world, "t2", json!([note("a", json!("any"))])).await.code(), "wrong_work");
    bank.stop().await;
}

/// Otherwise the caller's next append could come before them, for good.
#[tokio::test(flavor = "multi_thread")]
async fn events_are_appended_when_the_caller_hears_of_the_commit() {
    let (world, _bank) = with_shard().await;
    for round in 1..=20_u64 {
        let (gid, hold) = (format!("t{round}"), round % 2 == 0);
        let branches = json!([pay(1), note("s", json!("any"))]);
        let body = json!({ "gid": gid, "hold": hold, "branches": branches });
        let mut answer = world.post("/v1/transactions", body).await;
        if hold {
            answer = world.post(&format!("/v1/transactions/{gid}:commit"), json!({})).await;
        }
        committed(&answer);
        let next = json!({ "expect": 2 * round - 1, "events": [event("s", json!(2))] });
        assert_eq!(world.post("/v1/events:append", next).await.status, 200);
        let output = &answer.body["branches"][1]["output"];
        assert_eq!(output["position"], 2 * round - 1, "{}", answer.body);
    }
}
