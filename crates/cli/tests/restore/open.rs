//! Transactions that were open at the backup, and got branches that leave no trace in a database.

use serde_json::{Value as Json, json};

use super::site::{Site, until};

const OWNER: &str = "0123456789abcdef";

fn delivery(name: &str) -> Json {
    json!({ "name": name, "resource": "shop", "kind": "deliver", "do": format!("POST /{name}") })
}

fn step(name: &str) -> Json {
    json!({ "name": name, "resource": "shop", "kind": "step",
        "do": format!("POST /{name}"), "undo": format!("POST /un{name}") })
}

/// Opens a transaction with these further fields.
fn open(site: &Site, gid: &str, mut fields: Json) -> Json {
    (fields["gid"], fields["open"]) = (gid.into(), true.into());
    (fields["owner"], fields["deadline_ms"]) = (OWNER.into(), 600_000.into());
    let (status, opened) = site.api.begin(&fields);
    assert_eq!(status, 202, "{opened}");
    opened
}

fn post(site: &Site, path: &str, body: &Json) -> Json {
    site.api.post(&format!("/v1/transactions/{path}"), body).unwrap().1
}

fn commit(site: &Site, gid: &str) -> Json {
    post(site, &format!("{gid}:commit"), &json!({ "owner": OWNER }))
}

fn restore(site: &mut Site) {
    site.kill();
    site.restore("backup", "restored");
    site.start("restored");
}

fn until_state(site: &Site, gid: &str, state: &str) {
    until(|| site.api.get(&format!("/v1/transactions/{gid}"))["state"] == state);
}

#[test]
fn no_command_lets_it_commit_without_a_branch_from_the_lost_period() {
    let mut site = Site::new();
    let keys = [json!({ "op": "add", "key": "k", "by": 1 })];
    let ask = json!({ "resource": "shop", "call": "GET /ask" });
    let cases = [
        ("delivery", json!({ "joinable": true }), delivery("late")),
        ("step", json!({}), step("late")),
        ("shard", json!({}), json!({ "name": "late", "resource": "bank", "keys": keys })),
        ("message", json!({ "ask": ask }), delivery("late")),
    ];
    for (gid, fields, _) in &cases {
        open(&site, gid, fields.clone());
        post(&site, &format!("{gid}/branches"), &delivery("early"));
    }
    site.backup("backup");
    for (gid, _, late) in &cases {
        assert_eq!(post(&site, &format!("{gid}/branches"), late)["branches"][1]["name"], "late");
    }
    restore(&mut site);

    let status = site.api.get("/v1/loss")["incomplete"].to_string();
    let edit = json!({ "branch": delivery("early"), "reason": "looked" });
    for (gid, ..) in cases {
        assert_eq!(commit(&site, gid)["outcome"], "unknown");
        assert_eq!(post(&site, &format!("{gid}:retry"), &json!({}))["code"], "wrong_state");
        assert_eq!(post(&site, &format!("{gid}:edit"), &edit)["code"], "wrong_state");
        let added = post(&site, &format!("{gid}/branches"), &delivery("later"));
        assert_eq!(added["code"], "wrong_state");
        assert_eq!(commit(&site, gid)["outcome"], "unknown");
        assert!(status.contains(&format!("`{gid}`: it was open at the loss")), "{status}");

        assert_eq!(post(&site, &format!("{gid}:abort"), &json!({}))["outcome"], "unknown");
        assert_eq!(post(&site, &format!("{gid}:retry"), &json!({}))["outcome"], "aborted");
        until_state(&site, gid, "aborted");
    }
    assert_eq!(Vec::from_iter(site.calls().into_keys()), ["step /late"]);
    assert_eq!(site.api.get("/v1/loss")["held"], json!([]));
}

#[test]
fn an_operator_declares_a_commit_that_has_left_no_mark() {
    let mut site = Site::new();
    let branches = [step("book"), delivery("mail")];
    open(&site, "known", json!({ "joinable": true, "branches": branches }));
    let ticket = open(&site, "empty", json!({ "joinable": true }))["join"].take();
    site.backup("backup");
    post(&site, "empty/branches", &step("book"));
    for gid in ["known", "empty"] {
        assert_eq!(commit(&site, gid)["outcome"], "committed");
        until_state(&site, gid, "committed");
    }
    restore(&mut site);

    let status = site.api.get("/v1/loss")["incomplete"].to_string();
    assert!(status.contains("`known`: a later try"), "{status}");
    assert!(!status.contains("`empty`: a later try"), "{status}");
    // A second run of a called service's handler fails late.
    let ticket = format!("handfast-join: {}/call1", ticket.as_str().unwrap());
    let headers = [&*ticket, "handfast-owner: second"];
    let aborted = site.api.send_with("POST", "/v1/transactions/empty:abort", &headers, "{}");
    assert_eq!(aborted.unwrap().1["outcome"], "unknown");
    for gid in ["known", "empty"] {
        assert_eq!(post(&site, &format!("{gid}:retry"), &json!({}))["code"], "wrong_state");
        let seen = json!({ "branch": "book", "outcome": "committed", "reason": "the shop has it" });
        let declared = post(&site, &format!("{gid}:resolve?anyway=true"), &seen);
        assert_eq!(declared["outcome"], "committed", "{declared}");
        until_state(&site, gid, "committed");
        assert_eq!(commit(&site, gid)["outcome"], "committed");
    }
    let calls = Vec::from_iter(site.calls().into_keys());
    assert_eq!(calls, ["empty /book", "known /book", "known /mail"]);
    assert_eq!(site.api.get("/v1/loss")["held"], json!([]));
}
