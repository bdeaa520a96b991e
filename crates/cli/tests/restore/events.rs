//! A backup of a busy node has the events of transactions that its log lacks.

use std::fs;

use serde_json::{Value as Json, json};

use super::site::{Site, copy, transfer};

/// Commits a transaction, and returns the id of its second branch.
fn commit(site: &Site, transaction: &Json) -> String {
    let (_, done) = site.api.begin(transaction);
    assert_eq!(done["outcome"], "committed", "{done}");
    let shown = site.api.get(&format!("/v1/transactions/{}", done["gid"].as_str().unwrap()));
    shown["branches"][1]["id"].as_str().unwrap().into()
}

/// Restores `backup` with the events of now, as if it had reached the event store only now.
fn restore_with_later_events(site: &mut Site) {
    site.kill();
    site.restore("backup", "restored");
    let events = site.path("restored/events");
    fs::rename(&events, site.path("earlier")).unwrap();
    fs::create_dir(&events).unwrap();
    fs::rename(site.path("earlier/retention"), events.join("retention")).unwrap();
    for file in fs::read_dir(site.path("data/events")).unwrap().map(|it| it.unwrap().path()) {
        if file.extension().is_some_and(|end| end == "segment") {
            copy(&file, &events);
        }
    }
    fs::write(events.join("accept-loss"), "").unwrap();
    site.start("restored");
}

#[test]
fn a_transaction_that_left_only_its_events_is_reported_or_not_repeated() {
    let mut site = Site::new();
    commit(&site, &transfer("early"));
    site.backup("backup");
    let mut late = transfer("late");
    late["branches"][1]["events"] =
        json!([{ "stream": "order-7", "type": "Paid" }, { "stream": "order-7", "type": "Sent" }]);
    let branch = commit(&site, &late);
    let mut with_id = transfer("with-id");
    with_id["branches"][1]["events"][0]["id"] = json!("payment/0");
    commit(&site, &with_id);
    restore_with_later_events(&mut site);

    let listed = json!([{ "resource": "events", "id": branch, "committed": true }]);
    assert_eq!(site.api.get("/v1/loss")["branches"], listed);
    let out = site.run(&["loss", "status"]).1;
    let named = format!("{branch} is lost. It appended `Paid` to stream `order-7` at position 2");
    assert!(out.contains(&named), "{out}");

    assert_eq!(site.run(&["loss", "resume", "--reason", "looked"]).0, 0);
    let (_, again) = site.api.begin(&with_id);
    assert!(again.to_string().contains("events_conflict"), "{again}");
    assert_eq!(site.api.get("/v1/streams/with-id")["events"].as_array().unwrap().len(), 1);
    commit(&site, &transfer("new"));
    let loss = site.api.get("/v1/loss");
    assert_eq!(loss["branches"], listed);
    assert_eq!(loss["incomplete"].as_array().unwrap().len(), 1, "{loss}");
}
