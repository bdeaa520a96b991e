//! Sagas: kept durably, never changed, and run.

mod defaults;
mod digits;
mod erasure;
mod faults;
pub mod limits;
mod long_waits;
mod marks;
mod outages;
pub mod outbox;
pub mod queues;
mod restarts;
mod runs;
pub mod slots;
mod starts;
pub mod suspensions;
mod unknown_fields;
mod unused_signals;
mod withdrawals;

use std::{fs::Permissions, os::unix::fs::PermissionsExt, time::Duration};

use axum::{body::Body, http::Request};
use handfast_client::wire;
use handfast_node::sagas::{NotDone, NotKept, Sagas};
use serde_json::{Value as Json, json};

use crate::{
    requests::{Answer, World},
    service::Service,
    services::shows,
};

fn order(version: u32) -> Json {
    json!({ "name": "order", "version": version, "description": "books a room",
        "input": { "type": "object", "required": ["room"] },
        "branches": [{ "name": "book", "resource": "svc", "kind": "step",
            "do": "POST /book/{{input.room}}", "undo": "DELETE /book/{{input.room}}" }] })
}

pub async fn apply(world: &World, definition: &Json) -> Answer {
    let path = format!("/v1/sagas/{}", definition["name"].as_str().unwrap());
    let request = Request::put(path).header("content-type", "application/json");
    world.send(request.body(Body::from(definition.to_string())).unwrap()).await
}

#[tokio::test]
async fn a_copy_of_an_earlier_version_does_not_get_the_hidden_values_of_the_last() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    for (version, key, undo, status) in [
        (1, "first", "POST /undo", 200),
        (2, "(hidden)", "POST /undo", 200),
        (3, "second", "POST /undo", 200),
        (1, "(hidden)", "POST /undo", 200),
        (4, "(hidden)", "POST /undo", 422),
        (4, "(hidden)", "POST /other", 422),
        (4, "second", "POST /other", 200),
    ] {
        let call = json!({ "call": "POST /pay", "headers": { "X-Api-Key": key } });
        let saga = json!({ "name": "order", "version": version, "branches": [
            { "name": "pay", "resource": "svc", "kind": "step", "do": call, "undo": undo }] });
        assert_eq!(apply(&world, &saga).await.status, status, "{saga}");
    }
    assert_eq!(world.post("/v1/sagas/order:run", json!({})).await.status, 200);
    assert_eq!(service.heard()[0].api_key, "second");
    let shown = world.get("/v1/sagas/order?version=1").await.body["definition"].clone();
    assert_eq!(world.post("/v1/sagas/order:compare", shown).await.status, 200);
    for (version, branch, name, key, status) in [
        (1, "pay", "X-Api-Key", "first", 200),
        (2, "charge", "x-api-key", "second", 200),
        (3, "charge", "x-api-key", "(hidden)", 422),
    ] {
        let call = json!({ "call": "POST /pay", "headers": { name: key } });
        let saga = json!({ "name": "renamed", "version": version, "branches": [
            { "name": branch, "resource": "svc", "kind": "step", "do": call, "undo": "POST /u" }
        ] });
        assert_eq!(apply(&world, &saga).await.status, status, "{saga}");
    }
}

#[tokio::test]
async fn renamed_branches_keep_their_own_hidden_values() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let step = |name: &str, call: &str, key: &str| {
        let call = json!({ "call": call, "headers": { "X-Api-Key": key } });
        json!({ "name": name, "resource": "svc", "kind": "step", "do": call, "undo": "POST /u" })
    };
    for (version, [one, other], keys) in
        [(1, ["a", "b"], ["A", "B"]), (2, ["x", "y"], ["A", "B"]), (3, ["x", "y"], ["(hidden)"; 2])]
    {
        let branches = [step(one, "POST /a", keys[0]), step(other, "POST /b", keys[1])];
        let saga = json!({ "name": "order", "version": version, "branches": branches });
        assert_eq!(apply(&world, &saga).await.status, 200, "{saga}");
    }
    assert_eq!(world.post("/v1/sagas/order:run", json!({})).await.status, 200);
    assert_eq!(Vec::from_iter(service.heard().into_iter().map(|it| it.api_key)), ["A", "B"]);

    let copied = step("x", "POST /a", "(hidden)");
    let refused = world.post("/v1/transactions", json!({ "branches": [copied] })).await;
    assert_eq!((refused.status.as_u16(), refused.code()), (422, "bad_call"));
    world.post("/v1/transactions", json!({ "gid": "open", "open": true })).await;
    let edit = json!({ "branch": copied, "reason": "copied" });
    assert_eq!(world.post("/v1/transactions/open:edit", edit).await.code(), "bad_call");
    let asking = json!({ "open": true, "ask": { "resource": "svc", "call": copied["do"] } });
    assert_eq!(world.post("/v1/transactions", asking).await.code(), "bad_call");
    assert_eq!(world.post("/v1/transactions/open/branches", copied).await.code(), "bad_call");
    assert_eq!(service.heard().len(), 2);
}

#[tokio::test]
async fn a_definition_is_compared_by_its_meaning_and_not_stored() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let definition = |call: Json| {
        json!({ "name": "order", "version": 1,
            "branches": [{ "name": "book", "resource": "svc", "kind": "step", "do": call }] })
    };
    let compare = async |call| world.post("/v1/sagas/order:compare", definition(call)).await;
    assert_eq!(compare(json!("POST /a")).await.code(), "no_such_saga");
    assert_eq!(apply(&world, &definition(json!("POST /a"))).await.status, 200);
    assert_eq!(compare(json!({ "call": "POST /a", "headers": {} })).await.status, 200);
    let changed = compare(json!("POST /b")).await;
    assert_eq!((changed.status.as_u16(), changed.code()), (409, "saga_version_taken"));
    assert!(changed.body["detail"].as_str().unwrap().contains("`branches.book.do"));
}

#[tokio::test]
async fn a_taken_version_names_a_setting_that_only_one_definition_has() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let step = |name| {
        json!({ "name": name, "resource": "svc", "kind": "step", "do": "POST /a",
            "undo": "PUT /" })
    };
    let mut timed = step("book");
    timed["retry"] = json!({ "call_ms": 60_000 });
    let timeout = "`branches.book.retry.call_ms`";
    for (name, stored, sent, path) in [
        ("added", json!([step("book")]), json!([timed]), timeout),
        ("removed", json!([timed]), json!([step("book")]), timeout),
        ("longer", json!([step("book")]), json!([step("book"), step("pay")]), "`branches.pay`"),
    ] {
        let definition = |branches| json!({ "name": name, "version": 1, "branches": branches });
        let applied = apply(&world, &definition(stored)).await;
        assert_eq!(applied.status, 200, "{}", applied.body);
        let taken = apply(&world, &definition(sent)).await;
        assert!(taken.body["detail"].as_str().unwrap().ends_with(path), "{}", taken.body);
    }
}

#[tokio::test]
async fn a_saga_is_applied_shown_and_run() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let first = apply(&world, &order(1)).await;
    assert_eq!(first.status.as_u16(), 200, "{}", first.body);
    let again = apply(&world, &order(1)).await;
    assert_eq!(again.body["applied_at_ms"], first.body["applied_at_ms"], "it is kept once");
    let mut other = order(1);
    other["description"] = json!("something else");
    let taken = apply(&world, &other).await;
    assert_eq!((taken.status.as_u16(), taken.code()), (409, "saga_version_taken"));
    assert!(taken.body["detail"].as_str().unwrap().ends_with("differs at `description`"));
    other["version"] = json!(2);
    other["branches"][0]["do"] = json!("POST /second/{{input.room}}");
    assert_eq!(apply(&world, &other).await.status.as_u16(), 200);

    let listed = world.get("/v1/sagas").await;
    assert_eq!(listed.body[0]["versions"], json!([1, 2]), "{}", listed.body);
    let shown = world.get("/v1/sagas/order").await;
    assert_eq!(shown.body["definition"]["version"], 2, "the last: {}", shown.body);
    let shown = world.get("/v1/sagas/order?version=1").await;
    assert_eq!(shown.body["definition"]["description"], "books a room");

    let run = |body: Json| world.post("/v1/sagas/order:run", body);
    let done = run(json!({ "gid": "r1", "input": { "room": 7 }, "version": 1 })).await;
    assert_eq!((done.status.as_u16(), &done.body["gid"]), (200, &json!("r1")), "{}", done.body);
    let other = run(json!({ "gid": "r1", "input": { "room": 7 } })).await;
    assert_eq!((other.status.as_u16(), other.code()), (422, "other_content"), "another version");
    assert_eq!(other.body["differs"], json!(["content"]));
    assert_eq!(run(json!({ "input": { "room": 8 } })).await.status.as_u16(), 200);
    assert_eq!(service.calls(), ["do POST /book/7", "do POST /second/8"]);
    assert_eq!(world.get("/v1/transactions/r1").await.body["saga"], "order@1");
    let bad = run(json!({ "input": {} })).await;
    assert_eq!((bad.status.as_u16(), bad.code()), (422, "bad_input"));
}

#[tokio::test]
async fn a_repeated_run_is_found_whatever_later_versions_say() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let run = async |body: &Json| {
        let answer = world.post("/v1/sagas/order:run", body).await;
        (answer.status.as_u16(), answer.code().to_owned())
    };
    let first = json!({ "gid": "r1", "input": { "room": 7 } });
    let pinned = json!({ "gid": "r1", "input": { "room": 7 }, "version": 1 });
    let (mut other_call, mut stricter) = (order(2), order(3));
    other_call["branches"][0]["do"] = json!("POST /second/{{input.room}}");
    stricter["input"]["required"] = json!(["room", "guest"]);
    for definition in [order(1), other_call, stricter] {
        assert_eq!(apply(&world, &definition).await.status.as_u16(), 200);
        assert_eq!(run(&first).await, (200, String::new()), "{definition}");
        assert_eq!(run(&pinned).await, (200, String::new()), "{definition}");
    }
    assert_eq!(service.calls(), ["do POST /book/7"]);
    let other_input = json!({ "gid": "r1", "input": { "room": 8 } });
    assert_eq!(run(&other_input).await, (422, "other_content".into()));
    let new = json!({ "gid": "r2", "input": { "room": 7 } });
    assert_eq!(run(&new).await, (422, "bad_input".into()));
}

#[tokio::test]
async fn each_run_gives_an_event_without_an_id_its_own() {
    let world = World::new(&[]);
    let event = json!({ "stream": "bookings", "type": "Booked", "data": {} });
    let saga = json!({ "name": "booking", "version": 1,
        "branches": [{ "name": "record", "resource": "events", "events": [event] }] });
    assert_eq!(apply(&world, &saga).await.status, 200);
    for _ in 0..2 {
        let run = world.post("/v1/sagas/booking:run", json!({ "ack": "applied" })).await;
        assert_eq!(run.body["outcome"], "committed", "{}", run.body);
    }
    let read = world.get("/v1/events").await.body;
    assert_eq!(read["events"].as_array().map(Vec::len), Some(2), "{read}");
    assert_ne!(read["events"][0]["id"], read["events"][1]["id"]);
}

#[tokio::test]
async fn runs_of_a_saga_are_listed() {
    let service = Service::start(|heard| match heard.call.as_str() {
        "POST /book/9" => (500, Json::Null),
        _ => (200, Json::Null),
    });
    let service = service.await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let mut other = order(1);
    other["name"] = json!("order-2");
    for definition in [order(1), other] {
        assert_eq!(apply(&world, &definition).await.status.as_u16(), 200);
    }
    for (saga, gid, room) in [("order", "r1", 7), ("order-2", "r2", 7), ("order", "r3", 9)] {
        let body = json!({ "gid": gid, "input": { "room": room }, "wait": "none" });
        world.post(&format!("/v1/sagas/{saga}:run"), body).await;
        let begun =
            |shown: &Json| shown["branches"][0]["attempts"] != 0 || shown["state"] != "running";
        shows(&world, gid, |shown| !shown["branches"].is_null() && begun(shown)).await;
    }
    let list = async |query: &str| -> Vec<String> {
        let page = world.get(&format!("/v1/transactions?{query}")).await.body;
        let lines = page["transactions"].as_array().unwrap().iter();
        lines.map(|line| format!("{} {}", line["gid"], line["saga"]).replace('"', "")).collect()
    };
    assert_eq!(list("saga=order").await, ["r3 order@1", "r1 order@1"]);
    assert_eq!(list("saga=order&state=open").await, ["r3 order@1"]);
    assert_eq!(list("saga=order&resource=svc&limit=1").await, ["r3 order@1"]);
    assert_eq!(list("saga=order-2").await, ["r2 order-2@1"]);
    assert!(
        list("saga=orde").await.is_empty() && list("saga=order&resource=bank").await.is_empty()
    );
}

#[tokio::test]
async fn what_cannot_run_is_not_kept() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let with = |path: &str, value: Json| {
        let mut definition = order(1);
        *definition.pointer_mut(path).unwrap() = value;
        definition
    };
    let mut late = order(1);
    late["deadline_ms"] = json!(31_622_400_001_u64);
    for (definition, code) in [
        (late, "timeout_out_of_range"),
        (with("/version", json!(0)), "bad_saga"),
        (with("/name", json!("a:b")), "bad_saga"),
        (with("/branches/0/do", json!("POST /{{nobody.id}}")), "bad_saga"),
        (with("/branches/0/resource", json!("svd")), "unknown_resource"),
        (with("/branches/0/resource", json!("bank")), "wrong_work"),
        (with("/branches/0/do", json!("POST /../x")), "bad_call"),
        (with("/branches/0/kind", json!("stride")), "wrong_shape"),
        (with("/description", json!("x".repeat(300_000))), "sagas_full"),
    ] {
        let answer = apply(&world, &definition).await;
        assert_eq!(answer.code(), code, "{}", answer.body);
    }
    let elsewhere = Request::put("/v1/sagas/other").header("content-type", "application/json");
    let elsewhere = elsewhere.body(Body::from(order(1).to_string())).unwrap();
    assert_eq!(world.send(elsewhere).await.code(), "bad_saga", "another name");
    assert_eq!(world.get("/v1/sagas").await.body, json!([]));
    for path in ["/v1/sagas/order", "/v1/sagas/order?version=1"] {
        let answer = world.get(path).await;
        assert_eq!((answer.status.as_u16(), answer.code()), (404, "no_such_saga"));
    }
    assert_eq!(world.post("/v1/sagas/order:run", "{}").await.code(), "no_such_saga");
    assert_eq!(world.post("/v1/sagas/order:walk", "{}").await.code(), "no_such_route");
    assert_eq!(world.get("/v1/sagas/order?version=one").await.code(), "bad_query");
}

#[tokio::test]
async fn a_disk_that_does_not_take_it_is_no_bug() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let dir = world.config.data_dir.join("sagas");
    std::fs::remove_dir_all(&dir).unwrap();
    let answer = apply(&world, &order(1)).await;
    assert_eq!((answer.status.as_u16(), answer.code()), (500, "not_written"), "{}", answer.body);
    std::fs::create_dir(&dir).unwrap();
    assert_eq!(apply(&world, &order(1)).await.status.as_u16(), 200);
}

fn saga(version: u32) -> wire::Saga {
    let definition = serde_json::from_value(order(version)).unwrap();
    wire::Saga::new(definition, Vec::new(), 5)
}

#[test]
fn what_is_kept_is_there_after_a_restart_and_what_is_unfinished_is_not() {
    let dir = tempfile::tempdir().unwrap();
    let first = Sagas::open(dir.path()).unwrap();
    first.store(saga(1), None).unwrap();
    first.store(saga(2), None).unwrap();
    std::fs::write(dir.path().join("sagas/order.3.json.tmp"), "{").unwrap();
    let old = dir.path().join("sagas/order.1.json");
    std::fs::set_permissions(&old, Permissions::from_mode(0o644)).unwrap();
    let second = Sagas::open(dir.path()).unwrap();
    for file in [old, dir.path().join("sagas/order.2.json")] {
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
    assert_eq!(second.list(), first.list());
    assert_eq!(second.version("order", Some(1)).unwrap().saga, saga(1));
    assert!(second.version("order", Some(3)).is_none());
    let mut other = saga(2);
    other.definition.description.clear();
    assert!(matches!(second.store(other, None), Err(NotKept::VersionTaken)));
    // What is not what was written is told, and not passed over.
    std::fs::write(dir.path().join("sagas/order.3.json"), "{").unwrap();
    assert!(Sagas::open(dir.path()).is_err());
    std::fs::copy(dir.path().join("sagas/order.1.json"), dir.path().join("sagas/order.3.json"))
        .unwrap();
    assert!(Sagas::open(dir.path()).is_err());
}

/// The name is part of the name of its file, which then looks like a temporary one.
#[test]
fn a_name_may_begin_with_a_dot() {
    let (dir, mut hidden) = (tempfile::tempdir().unwrap(), saga(1));
    hidden.definition.name = ".order".into();
    Sagas::open(dir.path()).unwrap().store(hidden.clone(), None).unwrap();
    assert!(dir.path().join("sagas/.order.1.json").exists());
    assert_eq!(Sagas::open(dir.path()).unwrap().version(".order", None).unwrap().saga, hidden);
}

/// The schema of a version that is kept was taken before schemas had limits.
#[tokio::test]
async fn what_was_kept_without_limits_is_taken_again_and_runs() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let name = json!({ "pattern": r"^\p{L}[\p{L} ]{1,50}$" });
    let mut large = order(1);
    large["input"] = json!({ "properties": { "a": name, "b": name, "c": name, "d": name,
        "room": name } });
    assert_eq!(apply(&world, &large).await.code(), "bad_saga");
    let definition = serde_json::from_value(large.clone()).unwrap();
    let saga = wire::Saga::new(definition, Vec::new(), 5);
    let text = serde_json::to_string(&saga).unwrap();
    let world = world.restart_after(|data| {
        std::fs::write(data.join("sagas/order.1.json"), text).unwrap();
    });
    let world = world.await;
    let again = apply(&world, &large).await;
    assert_eq!(again.body["applied_at_ms"], 5, "{}", again.body);
    let done = world.post("/v1/sagas/order:run", json!({ "input": { "room": "blue" } })).await;
    assert_eq!(done.body["outcome"], "committed", "{}", done.body);
}

#[tokio::test]
async fn who_waits_too_long_for_a_turn_is_told_so() {
    let dir = tempfile::tempdir().unwrap();
    let sagas = Sagas::open(dir.path()).unwrap();
    let (go, wait) = std::sync::mpsc::channel::<()>();
    let first = sagas.aside(move || wait.recv());
    let second = async {
        tokio::time::sleep(Duration::from_millis(1)).await;
        let second = sagas.aside(|| ()).await;
        go.send(()).unwrap();
        second
    };
    let (first, second) = tokio::join!(first, second);
    assert_eq!((first, second), (Ok(Ok(())), Err(NotDone::Busy)));
}
