//! `serve --dev`, and the commands with which a developer changes and follows sagas.

use std::{fs, path::Path};

use handfast_testkit::Node;
use serde_json::{Value, json};

use crate::{handfast, run};

fn serve(directory: &Path, flags: &[&str]) -> Result<Node, String> {
    let mut command = handfast(&["serve", "--listen", "127.0.0.1:0", "--data-dir"]);
    command.arg(directory).args(flags);
    Node::try_start(command)
}

fn get(node: &Node, path: &str) -> Value {
    node.send(&format!("GET /v1/{path}"), "").unwrap().body
}

/// Stores a saga that waits for each of these signals.
fn apply(node: &Node, version: u32, signals: &[&str]) -> Value {
    let wait = |name| json!({ "name": name, "kind": "wait", "signal": name, "within": "1h" });
    let branches = Vec::from_iter(signals.iter().map(wait));
    let saga = json!({ "name": "booking", "version": version, "branches": branches });
    node.send("PUT /v1/sagas/booking", &saga.to_string()).unwrap().body
}

fn replacement(saga: &Value) -> Option<&str> {
    let findings = saga["findings"].as_array().unwrap_or_else(|| panic!("{saga}"));
    findings.iter().find(|finding| finding["code"] == "replaced")?["message"].as_str()
}

#[track_caller]
fn command(node: &Node, args: &[&str]) -> String {
    let (code, out, err) = run(&[args, &["--server", node.url.as_str()]].concat());
    assert_eq!(code, 0, "{args:?}: {out}{err}");
    out
}

#[test]
fn a_changed_definition_replaces_its_version_and_the_open_runs_are_named() {
    let directory = tempfile::tempdir().unwrap();
    let node = serve(directory.path(), &["--dev"]).unwrap();
    assert!(node.log().contains("for development only"));
    assert_eq!(get(&node, "login")["dev"], true);
    assert_eq!(replacement(&apply(&node, 1, &["paid", "sent"])), None);
    let start = json!({ "name": "start-1", "kind": "deliver", "resource": "sagas",
        "do": { "call": "START /booking", "body": { "gid": "booking-7" } } });
    let order = json!({ "gid": "order-7", "ack": "applied", "branches": [start] });
    let committed = node.send("POST /v1/transactions", &order.to_string()).unwrap();
    assert_eq!(committed.body["state"], "committed", "{}", committed.text);
    let page = command(&node, &["tx", "show", "order-7"]);
    assert!(page.contains("started the saga booking: see `handfast tx show booking-7`"), "{page}");

    let replaced = apply(&node, 1, &["approved"]);
    let warning = replacement(&replaced).unwrap();
    assert!(warning.contains("1 open run") && warning.ends_with("booking-7"), "{warning}");
    assert_eq!(replacement(&apply(&node, 1, &["approved"])), None);
    assert_eq!(get(&node, "transactions/booking-7")["branches"][1]["name"], "sent");
    command(&node, &["saga", "status", "booking"]);

    drop(node);
    let node = serve(directory.path(), &[]).unwrap();
    assert_eq!(get(&node, "login").get("dev"), None);
    assert_eq!(get(&node, "sagas/booking")["definition"], replaced["definition"]);
    assert_eq!(apply(&node, 1, &["paid"])["code"], "saga_version_taken");
}

#[test]
fn the_numbers_of_withdrawn_and_deleted_versions_are_used_again() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let mut node = serve(&data, &["--dev"]).unwrap();
    apply(&node, 1, &["paid"]);
    apply(&node, 2, &["paid"]);
    let plan = command(&node, &["saga", "rm", "booking@2", "--dry-run"]);
    assert_eq!(plan.trim(), "dry run: would withdraw booking@2");
    assert!(command(&node, &["saga", "rm", "booking@2"]).contains("by name get version 1"));
    assert!(get(&node, "audit").to_string().contains("booking@2"));
    assert_eq!(run(&["saga", "rm", "booking@", "--server", &node.url]).0, 2);
    apply(&node, 2, &["sent"]);
    assert_eq!(get(&node, "sagas")[0]["versions"], json!([1, 2]));

    // A crash during the deletion leaves such documents.
    let second = fs::read(data.join("sagas/booking.2.json")).unwrap();
    command(&node, &["saga", "rm", "booking"]);
    fs::write(data.join("sagas/booking.2.json"), second).unwrap();
    fs::write(data.join("sagas/booking.1.withdrawn.json"), "{}").unwrap();
    assert!(replacement(&apply(&node, 1, &["sent"])).is_some());
    node.restart().unwrap();
    assert_eq!(get(&node, "sagas")[0]["versions"], json!([1]));
}

#[test]
fn another_nodes_directory_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    drop(serve(directory.path(), &[]).unwrap());
    let Err(log) = serve(directory.path(), &["--dev"]) else { panic!("it has started") };
    assert!(log.contains("was not made with --dev"), "{log}");
    assert!(!directory.path().join("development").exists());
}

/// `config check` applies the same rules, and neither listens nor connects.
#[test]
fn a_store_and_an_address_beyond_loopback_are_refused() {
    for (flags, cause) in [
        ("--store postgres://u@127.0.0.1/db --listen 127.0.0.1:7400", "cannot use a store"),
        ("--listen 0.0.0.0:7400 --set allow_remote_without_auth=true", "only on loopback"),
    ] {
        let line = format!("config check --dev {flags}");
        let (code, out, err) = run(&Vec::from_iter(line.split(' ')));
        assert!(code == 1 && err.contains(cause), "{code} {out}{err}");
    }
}
