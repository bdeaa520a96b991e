//! What was between its prepare and its end at the backup.

use rustix::process::Signal;
use serde_json::{Value as Json, json};

use super::site::{Site, transfer, until};

/// Prepares a transaction, and returns the ids of its branches.
fn hold(site: &Site, mut transaction: Json) -> [String; 2] {
    (transaction["hold"], transaction["timeout_ms"]) = (json!(true), json!(60_000));
    let (_, held) = site.api.begin(&transaction);
    assert_eq!(held["state"], "held", "{held}");
    let shown = site.api.get(&format!("/v1/transactions/{}", held["gid"].as_str().unwrap()));
    [0, 1].map(|at| shown["branches"][at]["id"].as_str().unwrap().into())
}

fn end(site: &Site, branch: &str, outcome: &str) -> (i32, String, String) {
    site.run(&["loss", "end", branch, "--outcome", outcome, "--reason", "looked"])
}

fn events(site: &Site, stream: &str) -> usize {
    site.api.get(&format!("/v1/streams/{stream}"))["events"].as_array().map_or(0, Vec::len)
}

#[test]
fn an_operator_ends_the_prepared_branches_of_a_lost_run() {
    let mut site = Site::new();
    let [[yes, told], [_, no]] = ["yes", "no"].map(|gid| hold(&site, transfer(gid)));
    site.backup("backup");
    site.restore("backup", "restored");
    site.start("restored");
    assert!(site.run(&["resource", "check", "events"]).1.contains("[lost_branches]"));
    let (code, out, _) = site.run(&["resource", "reconcile", "events"]);
    assert!(code == 1 && out.contains("handfast loss status"), "{code}: {out}");
    let cure = site.api.get("/v1/transactions/yes")["cure"].take();
    assert!(cure.as_str().unwrap().contains("may have committed"), "{cure}");

    let [live, _] = hold(&site, json!({ "branches": transfer("live")["branches"] }));
    assert!(end(&site, &live, "committed").2.contains("[wrong_state]"));
    let wrong = [("unknown", "r", "bad_outcome"), ("committed", " ", "bad_reason")];
    for (outcome, reason, code) in wrong {
        let wrong = json!({ "branch": yes, "outcome": outcome, "reason": reason });
        assert_eq!(site.api.post("/v1/loss:end", &wrong).unwrap().1["code"], code);
    }
    for (branch, outcome) in [(&yes, "committed"), (&no, "aborted")] {
        let (code, out, err) = end(&site, branch, outcome);
        assert!(code == 0 && out.contains("bank") && out.contains("events"), "{out}{err}");
    }
    assert_eq!(["yes", "no", "live"].map(|stream| events(&site, stream)), [1, 0, 0]);
    assert!(end(&site, &no, "committed").2.contains("[no_such_branch]"));
    let committed = json!({ "resource": "events", "id": told, "committed": true });
    assert_eq!(site.api.get("/v1/loss")["branches"], json!([committed]));
    assert!(!site.run(&["resource", "check", "events"]).1.contains("lost_branches"));
    assert_eq!(site.run(&["resource", "reconcile", "events"]).0, 0);
}

#[test]
fn a_committed_branch_is_evidence_for_the_others_of_its_run() {
    let Some(url) = handfast_testkit::server_url("HANDFAST_TEST_POSTGRES") else { return };
    let mut site = Site::new();
    site.move_bank(&url);
    site.start("data");
    let mut paid = transfer("paid");
    paid["branches"][0] =
        json!({ "name": "pay", "resource": "bank", "sql": [["SELECT txid_current()::text"]] });
    let [pay, tell] = hold(&site, paid);
    site.backup("backup");
    site.api.post("/v1/transactions/paid:commit", &json!({})).unwrap();
    until(|| site.api.get("/v1/transactions/paid")["state"] == "committed");
    site.restore("backup", "restored");
    site.start("restored");

    let first = site.api.get("/v1/loss")["branches"][0].take();
    let proof = format!("{pay} at `bank`");
    let listed = json!({ "resource": "events", "id": tell, "committed": false, "gid": "paid",
        "committed_sibling": proof });
    assert_eq!(first, listed);
    let out = site.run(&["loss", "status"]).1;
    assert!(out.contains(&format!("handfast loss end {tell} --outcome committed")), "{out}");
    let (code, _, err) = end(&site, &tell, "aborted");
    assert!(code != 0 && err.contains(&proof), "{err}");
    assert_eq!(end(&site, &tell, "committed").0, 0);
    assert_eq!(events(&site, "paid"), 1);
    let listed = json!({ "resource": "events", "id": tell, "committed": true, "gid": "paid" });
    let loss = site.api.get("/v1/loss");
    assert!(loss["branches"].as_array().unwrap().contains(&listed), "{loss}");
}

#[test]
fn a_commit_that_the_restored_node_finishes_waits_for_nobody() {
    let mut site = Site::new();
    hold(&site, transfer("decided"));
    site.signal_bank(Signal::STOP);
    site.api.post("/v1/transactions/decided:commit", &json!({})).unwrap();
    site.backup("backup");
    site.kill();
    site.signal_bank(Signal::CONT);
    site.restore("backup", "restored");
    site.start("restored");
    until(|| site.api.get("/v1/transactions/decided")["state"] == "committed");
    for _ in 0..2 {
        assert_eq!(site.api.get("/v1/transactions/decided")["outcome"], "committed");
        assert_eq!(site.api.get("/v1/loss")["held"], json!([]));
        site.start("restored");
    }
}
