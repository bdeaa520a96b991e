//! A small data directory of each released format: it opens, whole, and what is unfinished goes on.

use std::{fs, path::Path};

use rusqlite::Connection;
use serde_json::json;
use tempfile::TempDir;

use crate::{
    requests::World,
    service::Service,
    services::{ends, shows},
};

/// A data directory from parts of `tests/data`, each with its place.
fn data_directory(parts: &[(&str, &str)]) -> TempDir {
    let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data");
    let dir = TempDir::new().unwrap();
    parts.iter().for_each(|(part, place)| restore(&kept.join(part), &dir.path().join(place)));
    dir
}

/// Databases and segments are kept as text.
fn restore(from: &Path, to: &Path) {
    if from.is_dir() {
        fs::create_dir_all(to).unwrap();
        let entries = fs::read_dir(from).unwrap().map(Result::unwrap);
        return entries.for_each(|entry| restore(&entry.path(), &to.join(entry.file_name())));
    }
    let text = fs::read_to_string(from).unwrap();
    if from.ends_with("log.sql") {
        Connection::open(to.with_extension("db")).unwrap().execute_batch(&text).unwrap();
    } else if from.ends_with("segment.hex") || from.ends_with("packed.hex") {
        let digits = text.lines().flat_map(|line| line.as_bytes().chunks(2));
        let byte = |digits| u8::from_str_radix(str::from_utf8(digits).unwrap(), 16).unwrap();
        let mut segment: Vec<u8> = digits.map(byte).collect();
        // The rest of a plain segment is zeros.
        if from.ends_with("segment.hex") {
            segment.resize(1 << 20, 0);
        }
        fs::write(to.with_file_name("00000000000000000000.segment"), segment).unwrap();
    } else {
        fs::write(to, text).unwrap();
    }
}

/// Both were left as a `kill -9` left them.
#[tokio::test]
async fn keys_and_events_of_their_first_release_open() {
    let dir = data_directory(&[("keys-4", "data/keys"), ("events-1", "data/events")]);
    let world = World::over(dir, &[("cluster", "fixture")]);
    let begin = json!({ "fingerprint": { "body": "sha256:1" } });
    let done = world.post("/v1/keys/pay/done:begin", begin).await.body;
    assert_eq!((&done["state"], &done["response"]["body"]), (&json!("done"), &json!("once")));
    let running = world.get("/v1/keys/pay/running").await.body;
    assert_eq!(
        (&running["state"], &running["runs"][0]["worker"]),
        (&json!("running"), &json!("api-3"))
    );

    let page = world.get("/v1/events").await.body;
    let positions = page["events"].as_array().unwrap().iter().map(|event| &event["position"]);
    assert_eq!(positions.collect::<Vec<_>>(), [1, 2, 3, 6], "two were deleted");
    let first = &page["events"][0];
    let content = ["id", "tags", "data", "metadata"].map(|field| first[field].clone());
    let sum = json!({ "sum": 1.1 });
    assert_eq!(content, [json!("o-1"), json!(["customer:7"]), sum, json!({ "by": "fixture" })]);
    let event = |stream: &str| json!([{ "stream": stream, "type": "T" }]);
    let fence = json!({ "lock": "orders/1", "token": 7 });
    for (append, code) in [
        (json!({ "events": event("closed") }), "events_conflict"),
        (json!({ "events": event("order-1"), "fence": fence }), "fenced_off"),
        (json!({ "events": event("held") }), "events_prepared"),
    ] {
        assert_eq!(world.post("/v1/events:append", append).await.code(), code);
    }
    let next = world.post("/v1/events:append", json!({ "events": event("cut"), "expect": 3 }));
    assert_eq!(next.await.body, json!({ "position": 7, "versions": { "cut": 4 } }));
}

#[tokio::test]
async fn a_packed_segment_opens() {
    let world = World::over(data_directory(&[("events-2", "data/events")]), &[]);
    let page = world.get("/v1/events").await.body;
    let events = page["events"].as_array().unwrap().iter();
    let events = events.map(|event| json!([event["position"], event["data"], event["time"]]));
    let expected = [json!([1, "first", "2019-03-01T14:30:00+01:00"]), json!([3, "last", null])];
    assert_eq!(events.collect::<Vec<_>>(), expected);
    let append = |id: &str| json!({ "events": [{ "stream": "gone", "type": "T", "id": id }] });
    assert_eq!(world.post("/v1/events:append", append("gone-1")).await.code(), "events_conflict");
    let next = world.post("/v1/events:append", append("new")).await.body;
    assert_eq!(next, json!({ "position": 4, "versions": { "gone": 2 } }));
}

#[tokio::test]
async fn a_data_directory_of_format_3_opens() {
    opens("format-3").await;
}

#[tokio::test]
async fn a_data_directory_of_format_4_opens() {
    opens("format-4").await;
}

/// It was left by a `kill -9`, with a transaction that only the journal has.
#[tokio::test]
async fn a_data_directory_of_format_5_opens() {
    let world = opens("format-5").await;
    assert_eq!(world.get("/v1/transactions/journal").await.body["outcome"], "committed");
    let event = &world.get("/v1/streams/account-1").await.body["events"][0];
    assert_eq!(event["data"], json!({ "cents": 5, "from": "cash" }));
    assert_eq!(event["personal"], json!({ "gone": null, "stays": { "n": 2 } }));
    assert_eq!(world.get("/v1/groups/g").await.status, 200);
}

/// Its database is not configured here, so the abort of the open session cannot end.
#[tokio::test]
async fn a_data_directory_of_format_7_opens() {
    let world = World::over(data_directory(&[("format-7", "data")]), &[("cluster", "fixture")]);
    world.post("/v1/transactions/open:abort", "").await;
    for (gid, state) in [("paid", "committed"), ("open", "aborting")] {
        let known = world.get(&format!("/v1/transactions/{gid}")).await.body;
        assert_eq!(known["state"], state, "{known}");
        assert_eq!(known["branches"][0]["session"], true, "{known}");
    }
}

/// A wait was skipped, and a signal came early. The delivery is due since long.
#[tokio::test]
async fn a_data_directory_of_format_8_opens() {
    let service = Service::start(|_| (200, json!({}))).await;
    let flags = [("cluster", "fixture"), ("resources.svc.url", service.url.as_str())];
    let world = World::over(data_directory(&[("format-8", "data")]), &flags);
    let known = world.get("/v1/transactions/waiting").await.body;
    assert_eq!(known["branches"][0]["skipped"], "if", "{known}");
    assert_eq!(known["waiting"][0]["signal"], "payment", "{known}");
    let signal = json!({ "name": "payment", "data": { "id": 7 } });
    assert_eq!(world.post("/v1/transactions/waiting:signal", signal).await.body["status"], "taken");
    ends(&world, "waiting", "committed").await;
    ends(&world, "due", "committed").await;
    let mut calls = service.calls();
    calls.sort();
    assert_eq!(calls, ["do POST /ship/7/2", "do POST /survey"]);
}

/// Serializable plans with a scan and with a read of events, and a group that stops loops.
#[tokio::test]
async fn a_data_directory_of_format_9_opens() {
    let world = World::over(data_directory(&[("format-9", "data")]), &[("cluster", "fixture")]);
    assert_eq!(world.get("/v1/transactions/scanned").await.body["state"], "committed");
    world.post("/v1/transactions/open:abort", "").await;
    ends(&world, "open", "aborted").await;
    assert_eq!(world.get("/v1/groups/g").await.body["settings"]["stop_loops"], true);
}

/// The job was posted before the stop, so it is only polled.
#[tokio::test]
async fn a_data_directory_of_format_10_opens() {
    let service = Service::start(|_| (200, json!({ "state": "ready" }))).await;
    let flags = [("cluster", "fixture"), ("resources.svc.url", service.url.as_str())];
    let world = World::over(data_directory(&[("format-10", "data")]), &flags);
    ends(&world, "polling", "committed").await;
    assert_eq!(service.calls(), ["poll GET /jobs/7"]);
    let declined = world.get("/v1/transactions/declined").await.body;
    assert_eq!(declined["state"], "aborted", "{declined}");
    assert_eq!(declined["branches"][0]["calls"][0]["responses"], json!({ "refused": [402] }));
}

/// The database of the lease does not answer, so the lease cannot end.
#[tokio::test]
async fn a_data_directory_of_format_11_opens() {
    let world = World::over(data_directory(&[("format-11", "data")]), &[("cluster", "fixture")]);
    for (number, outcome) in [(1_000, "committed"), (1_002, "unknown")] {
        let path = format!("/v1/transactions/01a2cc13-a99d-8f45-b728-fd24dd80{number}");
        assert_eq!(world.get(&path).await.body["outcome"], outcome);
    }
}

/// Its step has paused, was resumed, and has paused again.
#[tokio::test]
async fn a_data_directory_of_format_12_opens() {
    let service = Service::start(|_| (200, json!({}))).await;
    let flags = [("cluster", "fixture"), ("resources.svc.url", service.url.as_str())];
    let world = World::over(data_directory(&[("format-12", "data")]), &flags);
    let known = world.get("/v1/transactions/paused").await.body;
    assert_eq!(known["branches"][0]["waits_for"], "operator", "{known}");
    world.post("/v1/transactions/paused:retry", "").await;
    ends(&world, "paused", "committed").await;
    assert_eq!(service.calls(), ["do POST /charges"]);
}

/// A labelled run has aborted and was restarted. Its second try has failed once, and has committed.
#[tokio::test]
async fn a_data_directory_of_format_13_opens() {
    let world = World::over(data_directory(&[("format-13", "data")]), &[("cluster", "fixture")]);
    let first = world.get("/v1/transactions/order").await.body;
    assert_eq!(first["restarted_as"], "order:try2", "{first}");
    assert_eq!(first["step_failures"][0]["failed_attempts"], 2, "{first}");
    let message = first["step_failures"][0]["message"].as_str();
    assert!(message.is_some_and(|message| message.contains("KeyError")), "{first}");
    let second = world.get("/v1/transactions/order:try2").await.body;
    assert_eq!(second["restart_of"], "order", "{second}");
    assert_eq!(second["labels"], json!({ "customer": "Ann Lee" }));
    let page = world.get("/v1/transactions?label=customer%3DAnn%20Lee").await.body;
    let gids = page["transactions"].as_array().unwrap().iter().map(|line| &line["gid"]);
    assert_eq!(gids.collect::<Vec<_>>(), ["order:try2", "order"]);
}

/// The sample has no log of locks, so the lock of the queued run `a` is free.
#[tokio::test]
async fn a_data_directory_of_format_14_opens() {
    let world = World::over(data_directory(&[("format-14", "data")]), &[("cluster", "fixture")]);
    for gid in ["b", "a"] {
        let run = shows(&world, gid, |run| run["waiting"][0]["signal"] == "payment").await;
        let lines = run["timeline"].as_array().unwrap().iter().map(|line| &line["what"]);
        assert_eq!(Vec::from_iter(lines.take(3)), ["begun", "queued", "left the queue"]);
    }
}

#[tokio::test]
async fn a_data_directory_of_format_15_opens() {
    let service = Service::start(|_| (200, json!({}))).await;
    let flags = [("cluster", "fixture"), ("resources.bank.url", service.url.as_str())];
    let world = World::over(data_directory(&[("format-15", "data")]), &flags);
    ends(&world, "order:unused-9c3d18585e433b04998a", "committed").await;
    world.post("/v1/transactions/order:abort", "").await;
    ends(&world, "order", "aborted").await;
    for charge in ["first", "second"] {
        let signal = json!({ "name": "payment", "data": { "charge": charge } });
        let again = world.post("/v1/transactions/order:signal", signal).await.body;
        assert_eq!(again["status"], "repeated", "{again}");
        ends(&world, again["unused_as"].as_str().unwrap(), "committed").await;
    }
    let refunded = service.heard().into_iter().map(|call| call.body["charge"].clone());
    assert_eq!(Vec::from_iter(refunded), ["second", "first"]);
}

/// Neither saga has an edition, and `order` has a step that a new definition could not have.
#[tokio::test]
async fn open_runs_of_0_6_0_keep_their_keys_and_requests() {
    let service = Service::start(|_| (200, json!({}))).await;
    let flags = [("cluster", "fixture"), ("resources.svc.url", service.url.as_str())];
    let world = World::over(data_directory(&[("release-0.6.0/data", "data")]), &flags);
    let sent: serde_json::Value =
        serde_json::from_str(include_str!("data/release-0.6.0/calls.json")).unwrap();
    ends(&world, "order-1", "committed").await;
    let heard = service.heard().pop().unwrap();
    assert_eq!(json!({ "key": heard.key, "body": heard.text }), sent["service"]["POST /ship"]);
    let call = crate::workers::next_call(&world, "booking@1").await;
    assert_eq!(json!({ "key": call["key"], "body": call["body"] }), sent["worker"]);

    let start = |gid: &str| format!(r#"{{"gid":"{gid}","input":{{"amount":99999999999999.99}}}}"#);
    let calls = service.calls().len();
    assert_eq!(world.post("/v1/sagas/order:run", start("order-1")).await.status, 200);
    assert_eq!(service.calls().len(), calls);

    let mut order = world.get("/v1/sagas/order").await.body["definition"].take();
    order["branches"][0]["limit"] = json!({ "concurrency": 3 });
    assert_eq!(crate::sagas::apply(&world, &order).await.status, 200);
    assert_eq!(world.post("/v1/sagas/order:run", start("order-2")).await.status, 200);
    let heard = service.heard().pop().unwrap();
    assert_eq!(heard.key, format!("{}/do", heard.branch));
    assert_eq!(heard.text, r#"{"amount":99999999999999.99}"#);
    order["version"] = json!(2);
    assert_eq!(crate::sagas::apply(&world, &order).await.code(), "bad_saga");
}

/// The step `seat` has a limit, and `charge` is suspended.
#[tokio::test]
async fn limits_and_suspensions_of_their_first_format_open() {
    let service = Service::start(|_| (200, json!({}))).await;
    let dir = data_directory(&[("call-rules-1", "data/sagas")]);
    let world = World::over(dir, &[("resources.svc.url", service.url.as_str())]);
    let saga = world.get("/v1/sagas/booking").await.body;
    let limit = &saga["definition"]["defaults"]["steps"]["seat"]["limit"];
    assert_eq!(limit, &json!({ "concurrency": 3, "rate": "5/s" }), "{saga}");
    let suspension = json!({ "saga": "booking", "step": "charge",
        "reason": "the provider's maintenance", "since_ms": 1_799_097_784_426_u64 });
    assert_eq!(world.get("/v1/suspensions").await.body, json!([suspension]));
}

async fn opens(format: &str) -> World {
    let service = Service::start(|_| (200, json!({ "id": 7 }))).await;
    let flags = [("cluster", "fixture"), ("resources.svc.url", service.url.as_str())];
    let world = World::over(data_directory(&[(format, "data")]), &flags);
    let known = async |gid: &str| world.get(&format!("/v1/transactions/{gid}")).await.body;
    for (gid, outcome, branches) in [
        ("transfer", "committed", 2),
        ("refused", "aborted", 2),
        ("order", "committed", 3),
        ("run", "committed", 1),
    ] {
        let known = known(gid).await;
        assert_eq!((&known["outcome"], &known["state"]), (&json!(outcome), &json!(outcome)));
        assert_eq!(known["branches"].as_array().map(Vec::len), Some(branches), "{known}");
        assert!(known["timeline"].as_array().is_some_and(|lines| lines.len() >= 2), "{known}");
    }
    assert_eq!(known("run").await["saga"], "trip@1");

    // The service answers now: what was decided is told, and what was stuck can be retried.
    ends(&world, "undoing", "aborted").await;
    ends(&world, "delivering", "committed").await;
    world.post("/v1/transactions/stuck:retry", "").await;
    ends(&world, "stuck", "committed").await;
    // Its caller's time is over since long.
    ends(&world, "open", "aborted").await;
    assert!(service.calls().contains(&"undo DELETE /book".into()), "{:?}", service.calls());
    let run = json!({ "gid": "again", "input": { "seats": 3 } });
    assert_eq!(world.post("/v1/sagas/trip:run", run).await.body["outcome"], "committed");
    let metrics = world.get("/metrics").await.body.to_string();
    assert!(metrics.contains("handfast_damaged_transactions_total 0"), "{metrics}");
    world
}
