//! Erasing finished runs.

use std::{fs, path::Path};

use serde_json::{Value as Json, json};

use super::{
    apply,
    queues::{booking, hall, holders, listed, waits_for_payment},
};
use crate::{requests::World, service::Service, services::ends};

/// A shop whose calls, outputs and labels have the customer's address.
async fn shop(flags: &[(&str, &str)]) -> (World, Service) {
    let (world, service) = hall(flags).await;
    service.answer(|heard| (200, json!({ "for": format!("{}@output.example", heard.gid) })));
    let mut saga = booking();
    saga["version"] = json!(2);
    saga["branches"][0]["do"] = json!({ "call": "POST /hold", "body": "{{input.customer}}" });
    assert_eq!(apply(&world, &saga).await.status, 200);
    (world, service)
}

fn order(gid: &str, customer: &str) -> Json {
    let input = json!({ "seat": gid, "customer": format!("{customer}@input.example") });
    json!({ "gid": gid, "input": input, "wait": "none" })
}

async fn book(world: &World, gid: &str, customer: &str) {
    assert!(world.post("/v1/sagas/booking:run", order(gid, customer)).await.status.is_success());
    waits_for_payment(world, gid).await;
}

async fn pay(world: &World, gid: &str) -> String {
    let signal = json!({ "name": "payment", "data": format!("{gid}@signal.example") });
    world.post(&format!("/v1/transactions/{gid}:signal"), signal).await.code().into()
}

async fn erase(world: &World, wanted: Json) -> Json {
    let erased = world.post("/v1/transactions:erase", wanted).await;
    assert_eq!(erased.status, 200, "{}", erased.body);
    erased.body
}

fn files_with(dir: &Path, text: &str) -> Vec<String> {
    let of_entry = |entry: std::io::Result<fs::DirEntry>| {
        let path = entry.unwrap().path();
        if path.is_dir() {
            return files_with(&path, text);
        }
        let has_text = String::from_utf8_lossy(&fs::read(&path).unwrap_or_default()).contains(text);
        Vec::from_iter(has_text.then(|| path.display().to_string()))
    };
    fs::read_dir(dir).unwrap().flat_map(of_entry).collect()
}

#[tokio::test]
async fn an_erased_run_keeps_only_what_stops_a_repeat() {
    let (world, service) = shop(&[]).await;
    for (gid, customer) in [("paid", "ann"), ("gone", "ann"), ("open", "ann"), ("other", "bob")] {
        book(&world, gid, customer).await;
    }
    pay(&world, "paid").await;
    world.post("/v1/transactions/gone:abort", json!({ "reason": "ann@reason.example" })).await;
    ends(&world, "paid", "committed").await;
    ends(&world, "gone", "aborted").await;
    let of_ann = json!({ "label": ["customer=ann@input.example"] });
    let dry = erase(&world, json!({ "filter": of_ann, "dry_run": true })).await;
    assert!(world.get("/v1/transactions/paid").await.body["erased"].is_null());

    let erased = erase(&world, json!({ "filter": of_ann, "reason": "ticket 7" })).await;
    assert_eq!((&erased["taken"], &dry["taken"]), (&json!(["paid", "gone"]), &erased["taken"]));
    assert_eq!(erased["refused"], json!({ "open": "it is not finished" }));
    let world = world.restart().await;
    for (gid, state) in [("paid", "committed"), ("gone", "aborted")] {
        let shown = world.get(&format!("/v1/transactions/{gid}")).await.body;
        assert_eq!((&shown["state"], &shown["erased"]), (&json!(state), &json!(true)), "{shown}");
        assert!(!shown.to_string().contains("example"), "{shown}");
        assert!(shown["timeline"][0]["detail"].as_str().unwrap().contains("ticket 7"), "{shown}");
        let repeat = world.post("/v1/sagas/booking:run", order(gid, "ann")).await.body;
        assert!(repeat.to_string().contains(state), "{repeat}");
    }
    assert_eq!(holders(&service), ["paid", "gone", "open", "other"]);
    assert_eq!(listed(&world, "label=customer%3Dann@input.example").await, ["open"]);
    assert_eq!(
        world.post("/v1/sagas/booking:run", order("paid", "x")).await.code(),
        "other_content"
    );
    assert_eq!(pay(&world, "paid").await, "wrong_state");
    assert_eq!(world.post("/v1/transactions/gone:restart", "").await.code(), "wrong_state");
    assert_eq!(erase(&world, json!({ "gid": "paid" })).await["already"], json!(["paid"]));
    let unknown = world.post("/v1/transactions:erase", json!({ "gid": "nobody" })).await;
    assert_eq!(unknown.code(), "no_such_transaction");
}

#[tokio::test]
async fn no_file_has_the_text_of_an_erased_run() {
    let (world, _service) = shop(&[]).await;
    for gid in ["ann", "bob"] {
        book(&world, gid, gid).await;
        pay(&world, gid).await;
        ends(&world, gid, "committed").await;
    }
    erase(&world, json!({ "filter": { "label": ["customer=ann@input.example"] } })).await;
    for place in ["input", "output", "signal"] {
        let files = |gid| files_with(&world.config.data_dir, &format!("{gid}@{place}.example"));
        assert_eq!(files("ann"), [""; 0], "{place}");
        assert!(!files("bob").is_empty(), "{place}");
    }
}
