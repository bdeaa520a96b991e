//! After a restore, or with parts that do not fit, nothing is done twice in silence.

mod branches;
mod events;
mod held;
mod load;
mod open;
mod signals;
mod site;

use std::fs;

use serde_json::json;

use self::site::{Site, copy, order, transfer, until};

#[test]
fn a_copy_of_an_idle_node_does_not_charge_a_later_order_again() {
    let mut site = Site::new();
    assert_eq!(site.api.begin(&order("first")).0, 200);
    site.kill();
    let (data, old) = (site.path("data"), site.path("old"));
    copy(&data, &old);
    site.start("data");
    assert_eq!(site.api.begin(&order("second")).0, 200);
    site.kill();
    assert!(site.refusal("old").contains("it is an old copy of"));

    // Where the original is gone, a copy looks like a move to another disk.
    fs::remove_dir_all(&data).unwrap();
    copy(&old, &data);
    site.start_on_hold("data");
    assert_eq!(site.api.begin(&order("second")).1["code"], "not_ready");
    let (code, out, _) = site.run(&["loss", "status"]);
    assert!(code == 1 && out.contains("loss resume --moved"), "{out}");
    assert_ne!(site.run(&["loss", "resume", "--reason", "why not"]).0, 0);
    assert_eq!(site.run(&["loss", "resume", "--moved", "--reason", "a new disk"]).0, 0);
    until(|| site.said().contains("listening"));
    site.start("data");
    assert_eq!(site.api.begin(&order("third")).0, 200);
    assert_eq!(site.run(&["loss", "status"]).1.trim(), "The node knows of no loss.");
    site.kill();

    fs::write(old.join("accept-loss"), "").unwrap();
    site.start("old");
    assert_eq!(site.api.begin(&order("second")).1["code"], "on_hold");
    assert_eq!(site.api.begin(&order("first")).1["outcome"], "committed");
    assert_eq!(site.calls()["second /charge"], 1);
}

#[test]
fn a_restored_node_is_on_hold_and_lists_what_it_cannot_know() {
    let mut site = Site::new();
    assert_eq!(site.run(&["loss", "status"]).1.trim(), "The node knows of no loss.");
    site.api.finish_key("early").unwrap();
    let hold = |gid: &str| {
        let keys = [json!({ "op": "add", "key": gid, "by": 1 })];
        let branch = json!({ "name": "b", "resource": "bank", "keys": keys });
        json!({ "gid": gid, "hold": true, "timeout_ms": 60_000, "branches": [branch] })
    };
    let mut open = order("open");
    open["open"] = json!(true);
    assert_eq!(site.api.begin(&open).0, 202);
    site.backup("backup");
    assert_eq!(site.api.begin(&order("late")).0, 200);
    site.api.finish_key("late").unwrap();
    let token = site.api.acquire("l").unwrap().1["token"].as_u64().unwrap();
    assert_eq!(site.api.begin(&hold("prepared")).1["state"], "held");
    let prepared = site.api.get("/v1/transactions/prepared")["branches"][0]["id"].take();
    site.kill();
    site.restore("backup", "restored");

    for _ in 0..2 {
        site.start("restored");
        assert!(site.said().contains("THE NODE IS ON HOLD"), "{}", site.said());
        assert_eq!(site.api.begin(&order("late")).1["code"], "on_hold");
        assert_eq!(site.api.acquire("l").unwrap().1["code"], "on_hold");
        assert_eq!(site.api.begin_key("late").unwrap().1["code"], "on_hold");
        assert_eq!(site.api.begin_key("early").unwrap().1["state"], "done");
    }
    let (code, out, _) = site.run(&["loss", "status"]);
    let hold = "ON HOLD: transactions, locks, keys";
    for words in
        ["The lost time: from 2", "subjects: ", "\n  open\n", prepared.as_str().unwrap(), hold]
    {
        assert!(code == 1 && out.contains(words), "{words:?} is missing in:\n{out}");
    }
    assert_eq!(site.calls()["late /charge"], 1);

    assert_eq!(site.run(&["loss", "resume", "--reason", "asked the services"]).0, 0);
    site.start("restored");
    assert!(site.api.acquire("l").unwrap().1["token"].as_u64().unwrap() > token);
    assert_eq!(site.api.begin_key("new").unwrap().1["state"], "running");
    assert_eq!(site.api.begin(&order("new")).0, 200);
}

#[test]
fn transactions_whose_events_are_lost_become_mixed() {
    let mut site = Site::new();
    assert_eq!(site.api.begin(&transfer("kept")).0, 200);
    let (events, old) = (site.path("data/events"), site.path("old"));
    fs::create_dir(&old).unwrap();
    for file in fs::read_dir(&events).unwrap().map(|entry| entry.unwrap().path()) {
        if file.extension().is_some_and(|end| end == "segment") {
            copy(&file, &old);
        }
    }
    assert_eq!(site.api.begin(&transfer("lost")).0, 200);
    // The end of a transaction is synced with the next decision at the latest.
    assert_eq!(site.api.begin(&order("later")).0, 200);
    assert_eq!(site.run(&["resource", "reconcile", "events"]).0, 0);
    site.kill();
    // As the manual says: it has the audit trail.
    fs::rename(events.join("retention"), old.join("retention")).unwrap();
    fs::remove_dir_all(&events).unwrap();
    fs::rename(&old, &events).unwrap();
    assert!(site.refusal("data").contains("the part `events`"));

    fs::write(events.join("accept-loss"), "").unwrap();
    site.start("data");
    until(|| site.api.get("/v1/transactions/lost")["state"] == "mixed");
    assert_eq!(site.api.get("/v1/transactions/kept")["state"], "committed");
    let (code, out, _) = site.run(&["resource", "reconcile", "events"]);
    assert!(code == 1 && out.contains("2 branches compared, 1 differ"), "{code}: {out}");
}

#[test]
fn a_forgotten_person_does_not_come_back_with_older_subjects() {
    let mut site = Site::new();
    let event = json!({ "stream": "s", "type": "T", "personal": { "p": { "name": "Ada" } } });
    assert_eq!(site.api.post("/v1/events:append", &json!({ "events": [event] })).unwrap().0, 200);
    let (subjects, old, new) = (site.path("data/subjects"), site.path("old"), site.path("new"));
    copy(&subjects, &old);
    assert_eq!(
        site.api.post("/v1/subjects/p:forget", &json!({ "reason": "asked" })).unwrap().0,
        200
    );
    site.kill();
    fs::rename(&subjects, &new).unwrap();
    assert!(site.refusal("data").contains("the part `subjects`"));
    copy(&old, &subjects);
    assert!(site.refusal("data").contains("older than the rest"));
    fs::remove_dir_all(&subjects).unwrap();
    fs::rename(&new, &subjects).unwrap();
    site.start("data");
    assert_eq!(site.api.get("/v1/streams/s")["events"][0]["personal"], json!({ "p": null }));
}

#[test]
fn without_its_locks_and_keys_a_node_grants_and_runs_nothing_again() {
    let mut site = Site::new();
    assert_eq!(site.api.acquire("l").unwrap().0, 200);
    site.api.finish_key("k").unwrap();
    site.kill();
    for part in ["locks", "keys", "groups"] {
        let dir = site.path("data").join(part);
        fs::remove_dir_all(&dir).unwrap();
        assert!(site.refusal("data").contains(&format!("the part `{part}`")));
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("accept-loss"), "").unwrap();
    }
    site.start("data");
    let mut locked = order("o");
    locked["locks"] = json!(["l"]);
    assert_eq!(site.api.begin(&locked).1["code"], "on_hold");
    assert_eq!(site.api.acquire("l").unwrap().1["code"], "on_hold");
    assert_eq!(site.api.begin_key("k").unwrap().1["code"], "on_hold");
    assert_eq!(site.api.begin(&order("without-locks")).0, 200);
    assert_eq!(site.run(&["loss", "resume", "--reason", "waited"]).0, 0);
    assert_eq!(site.api.begin(&locked).0, 200);
}

#[test]
fn on_an_empty_directory_a_node_warns_of_the_branches_that_it_left() {
    let mut site = Site::new();
    let mut held = transfer("held");
    held["hold"] = json!(true);
    assert_eq!(site.api.begin(&held).1["state"], "held");
    let branch = site.api.get("/v1/transactions/held")["branches"][0]["id"].take();
    site.start("forgotten-volume");
    until(|| site.said().contains("its data directory is empty or the wrong one"));
    let (_, out, _) = site.run(&["resource", "check", "bank"]);
    for words in ["warning", "[other_cluster]", branch.as_str().unwrap(), "mount the right one"] {
        assert!(out.contains(words), "{words:?} is missing in:\n{out}");
    }
}
