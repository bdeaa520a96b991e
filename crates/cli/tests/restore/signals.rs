//! Signals and replies do not commit a held run before an operator has retried it.

use serde_json::{Value as Json, json};

use super::site::{Site, order, transfer, until};

fn send(site: &Site, target: &str, body: &Json) -> Json {
    site.api.post(&format!("/v1/transactions/{target}"), body).unwrap().1
}

fn until_state(site: &Site, gid: &str, state: &str) {
    until(|| site.api.get(&format!("/v1/transactions/{gid}"))["state"] == state);
}

#[test]
fn a_signal_commits_a_held_run_only_after_a_retry() {
    let mut site = Site::new();
    // A retry is refused if the wait would end within a minute.
    for (gid, within_ms) in [("undone", 600_000), ("waiting", 600_000), ("due", 59_000)] {
        let paid = json!({ "name": "w", "kind": "wait", "signal": "paid", "within_ms": within_ms });
        let branches = json!([order(gid)["branches"][0], paid, transfer(gid)["branches"][0]]);
        let run = json!({ "gid": gid, "deadline_ms": 900_000, "branches": branches });
        assert_eq!(site.api.begin(&run).0, 202);
    }
    let (empty, paid) = (json!({}), json!({ "name": "paid" }));
    site.backup("backup");
    send(&site, "undone:abort", &empty);
    until_state(&site, "undone", "aborted");
    site.restore("backup", "restored");
    site.start("restored");

    for target in ["undone:signal", "waiting:signal", "due:signal"] {
        assert_eq!(send(&site, target, &paid)["code"], "on_hold");
    }
    let reply = json!({ "branch": "charge", "result": "done" });
    assert_eq!(send(&site, "undone:reply", &reply)["code"], "on_hold");
    send(&site, "undone:abort", &empty);
    assert_eq!(send(&site, "undone:signal", &paid)["code"], "too_late");

    assert_eq!(send(&site, "waiting:retry", &empty)["state"], "running");
    assert_eq!(send(&site, "due:retry", &empty)["code"], "wrong_state");
    for gid in ["waiting", "due"] {
        assert_eq!(send(&site, &format!("{gid}:signal"), &paid)["status"], "taken");
        until_state(&site, gid, "committed");
    }
}
