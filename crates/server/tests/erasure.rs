//! A deleted event leaves the data directory, whichever way it came.

use std::time::Duration;

use serde_json::{Value as Json, json};

use crate::{
    requests::World,
    services::ends,
    steps::{over, step, well},
};

/// Another process reads the files: closing one here would give up the node's locks on it.
fn is_on_disk(world: &World, text: &str) -> bool {
    let mut grep = handfast_testkit::system_command("grep");
    grep.args(["-rqF", text]).arg(&world.config.data_dir).status().unwrap().code() != Some(1)
}

async fn leaves_the_disk(world: &World, text: &str) {
    let gone = async {
        while is_on_disk(world, text) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), gone).await.expect(text);
}

fn append(stream: &str, data: &str) -> Json {
    json!({ "name": "note", "resource": "events",
        "events": [{ "stream": stream, "type": "Noted", "data": data }] })
}

async fn delete(world: &World, stream: &str) {
    assert_eq!(world.post(&format!("/v1/streams/{stream}:delete"), json!({})).await.status, 200);
}

#[tokio::test]
async fn the_copies_in_finished_transactions_are_erased() {
    let (world, service) = over(well).await;
    let message = json!({ "name": "tell", "resource": "events", "kind": "deliver",
        "message": { "to": "user-7", "type": "Told", "data": "private-c" } });
    let branches = [append("user-7", "private-a"), message, append("user-8", "stays")];
    let requests = (0..).zip(branches).map(|(number, branch)| {
        json!({ "gid": format!("g{number}"), "branches": [step("book"), branch] })
    });
    let requests: Vec<_> = requests.collect();
    for request in &requests {
        world.post("/v1/transactions", request).await;
        ends(&world, request["gid"].as_str().unwrap(), "committed").await;
    }
    assert!(is_on_disk(&world, "private-"));
    delete(&world, "user-7").await;
    leaves_the_disk(&world, "private-").await;

    let world = world.restart().await;
    for request in &requests {
        assert_eq!(world.post("/v1/transactions", request).await.body["outcome"], "committed");
    }
    assert_eq!(service.calls().len(), requests.len());
    assert_eq!(world.get("/v1/streams/user-8").await.body["events"][0]["data"], "stays");
}

#[tokio::test]
async fn the_copy_in_an_open_transaction_is_erased_when_that_ends() {
    let (world, _service) = over(well).await;
    let later = json!({ "name": "later", "resource": "svc", "kind": "deliver",
        "do": "POST /later", "delay_ms": 3_600_000 });
    let open =
        json!({ "gid": "g", "branches": [step("book"), append("user-7", "private-a"), later] });
    let done = json!({ "gid": "h", "branches": [step("book"), append("user-7", "private-b")] });
    for request in [open, done] {
        assert_eq!(world.post("/v1/transactions", request).await.body["outcome"], "committed");
    }
    ends(&world, "h", "committed").await;
    crate::services::shows(&world, "g", |it| it["branches"][1]["state"] == "finished").await;
    delete(&world, "user-7").await;
    leaves_the_disk(&world, "private-b").await;
    let cancelled = world.post("/v1/transactions/g:cancel", json!({ "branch": "later" })).await;
    assert_eq!(cancelled.status, 200, "{}", cancelled.body);
    leaves_the_disk(&world, "private-a").await;
}

#[tokio::test]
async fn the_copy_in_a_branch_that_was_added_with_rules_is_erased() {
    let (world, _service) = over(well).await;
    world.post("/v1/transactions", json!({ "gid": "g", "open": true })).await;
    let mut note = append("user-7", "private-a");
    note["if"] = json!("1 == 1");
    assert_eq!(world.post("/v1/transactions/g/branches", note).await.status, 200);
    world.post("/v1/transactions/g:commit", json!({})).await;
    ends(&world, "g", "committed").await;
    delete(&world, "user-7").await;
    leaves_the_disk(&world, "private-a").await;
}

/// Each item is a record, so these transactions move in the list while it is searched.
#[tokio::test(flavor = "multi_thread")]
async fn the_copies_in_transactions_that_are_busy_with_items_are_erased() {
    let (world, _service) = over(well).await;
    let later = json!({ "name": "later", "resource": "svc", "kind": "deliver",
        "do": "POST /later", "delay_ms": 3_600_000 });
    for (gid, last) in [("done", step("pay")), ("waits", later)] {
        let branches = [step("book"), append("user-7", &format!("private-{gid}")), last];
        let body = json!({ "gid": gid, "branches": branches });
        assert_eq!(world.post("/v1/transactions", body).await.body["outcome"], "committed");
    }
    let each = json!({ "name": "each", "resource": "svc", "kind": "step",
        "for_each": "input.items", "do": "POST /items/{{item}}" });
    let gids = Vec::from_iter((0..8).map(|number| format!("busy-{number}")));
    for gid in &gids {
        let body = json!({ "gid": gid, "wait": "none", "hold": true, "timeout_ms": 60_000,
            "input": { "items": Vec::from_iter(0..2_000) },
            "branches": [each, append("user-7", "private-busy")] });
        let begun = world.post("/v1/transactions", body).await;
        assert_eq!(begun.status, 202, "{}", begun.body);
    }
    delete(&world, "user-7").await;
    // These two copies go in the first search, and in a later one.
    leaves_the_disk(&world, "private-done").await;
    world.post("/v1/transactions/waits:cancel", json!({ "branch": "later" })).await;
    leaves_the_disk(&world, "private-waits").await;
    for gid in &gids {
        world.post(&format!("/v1/transactions/{gid}:abort"), json!({})).await;
    }
    leaves_the_disk(&world, "private-busy").await;
}
