//! Dry runs, `saga rm`, `group create` and `--wait`, against a real node.

use serde_json::{Value, json};

use crate::live::Node;

/// Runs a command, checks its exit code, and returns all that it printed.
#[track_caller]
fn says(node: &Node, line: &str, exit: i32, part: &str) -> String {
    let (code, out, err) = node.run(&Vec::from_iter(line.split(' ')));
    let text = out + &err;
    assert!(code == exit && text.contains(part), "{line}: {code} {text}");
    text
}

/// A file with a saga that waits for the signal `go`.
fn saga(node: &Node, version: u32) -> String {
    let branches = json!([{"name": "go", "kind": "wait", "signal": "go", "within_ms": 600_000}]);
    node.file(
        "s.json",
        json!({"name": "trip", "version": version, "branches": branches}).to_string(),
    )
}

#[test]
fn a_dry_run_changes_nothing_and_the_reason_is_in_the_audit_trail() {
    let node = Node::start();
    for _ in 0..3 {
        says(&node, "stream append s Paid", 0, "");
    }
    says(&node, "group create g", 0, "");
    for (line, plan) in [
        ("stream rm s", "all events of the stream s (now 3)"),
        ("stream cut s --before 3", "delete 2 of the 3 events"),
        ("stream close s", "close the stream s at version 3"),
        ("stream retain --prefix= --max-count 1", "ALL streams"),
        ("group rm g", "3 events behind"),
    ] {
        says(&node, &format!("{line} --dry-run"), 0, plan);
    }
    says(&node, "stream rm s --expect 2 --dry-run", 1, "version 3");
    says(&node, "group rm other --dry-run", 6, "no_such_group");
    says(&node, "stream retention", 0, "no retention rules");
    says(&node, "stream append s Paid --expect 3", 0, "");
    assert_eq!(says(&node, "stream read s --all", 0, "").lines().count(), 4);
    says(&node, "stream delete s --reason ticket-1", 0, "has no events");
    says(&node, "group rm g --reason ticket-2", 0, "deleted");
    assert!(says(&node, "audit --json", 0, "ticket-1").contains("ticket-2"));
}

#[test]
fn group_create_sets_every_setting() {
    let node = Node::start();
    let line = "group create g --json --prefix o- --type A --tag t --key-tag c: --start end \
                --attempts 2 --first-delay 2s --max-delay 3m --skip-failed --stop-loops";
    says(&node, line, 0, "");
    let group: Value = serde_json::from_str(&says(&node, line, 0, "")).unwrap();
    let retry = json!({"attempts": 2, "first_ms": 2_000, "cap_ms": 180_000, "then": "skip"});
    let expected = json!({
        "prefix": "o-", "types": ["A"], "tags": ["t"], "key": {"tag": "c:"}, "from": "end",
        "retry": retry, "stop_loops": true,
    });
    assert_eq!(group["settings"], expected);
    says(&node, "group create g", 2, "error");
}

#[test]
fn a_deleted_saga_finishes_its_runs_and_its_versions_are_not_reused() {
    let mut node = Node::start();
    for version in [1, 2] {
        says(&node, &format!("saga apply {}", saga(&node, version)), 0, "");
    }
    says(&node, "saga run trip --gid t-1", 0, "has not waited");
    says(&node, "saga rm trip --dry-run", 0, "versions: 1, 2");
    says(&node, "saga rm trip", 0, "is deleted");
    says(&node, "saga show trip", 6, "no_such_saga");
    node.restart();
    says(&node, "saga rm trip", 6, "no_such_saga");
    says(&node, "saga run trip --gid t-2", 6, "no_such_saga");
    says(&node, "saga run trip --gid t-1", 2, "other_content");
    says(&node, "tx signal t-1 go", 0, "");
    says(&node, "tx ls --saga trip --state committed", 0, "t-1");
    says(&node, &format!("saga apply {}", saga(&node, 2)), 2, "up to 2 were deleted");
    says(&node, &format!("saga apply {}", saga(&node, 3)), 0, "");
    says(&node, "saga rm trip --dry-run", 0, "(versions: 3)");
}

#[test]
fn a_pending_start_is_shown_wherever_its_version_would_seem_unused() {
    let node = Node::start();
    says(&node, &format!("saga apply {}", saga(&node, 1)), 0, "");
    let start = json!({"name": "next", "kind": "deliver", "resource": "sagas", "delay": "1d",
        "do": {"call": "START /trip", "body": {"gid": "{{gid}}-trip"}}});
    let plan = json!({"name": "plan", "version": 1, "branches": [start]});
    says(&node, &format!("saga apply {}", node.file("p.json", plan.to_string())), 0, "");
    says(&node, "saga run plan --gid p-1", 0, "");
    for version in [2, 3] {
        says(&node, &format!("saga apply {}", saga(&node, version)), 0, "");
    }
    let pending = "1 open transaction may still start trip@1 (p-1)";
    says(&node, "saga status trip", 0, pending);
    says(&node, "tx ls --saga trip@1 --state open", 0, pending);
    for line in ["tx ls --saga trip@2 --state open", "saga rm trip@2 --dry-run"] {
        assert!(!says(&node, line, 0, "").contains("may still start"), "{line}");
    }
    for target in ["trip@1", "trip"] {
        says(&node, &format!("saga rm {target} --dry-run"), 0, pending);
        let plan = says(&node, &format!("saga rm {target} --dry-run --json"), 0, "");
        let plan: Value = serde_json::from_str(&plan).unwrap();
        assert_eq!(plan["name"], "trip");
        assert_eq!(plan["pending_starts"][0]["transactions"]["count"], 1);
        says(&node, &format!("saga rm {target}"), 0, pending);
    }
}

#[test]
fn a_version_whose_document_a_crash_has_left_stays_deleted() {
    let mut node = Node::start();
    says(&node, &format!("saga apply {}", saga(&node, 1)), 0, "");
    let file = node.directory.path().join("data/sagas/trip.1.json");
    let content = std::fs::read(&file).unwrap();
    says(&node, "saga rm trip", 0, "is deleted");
    assert!(!file.exists());
    std::fs::write(file, content).unwrap();
    node.restart();
    says(&node, "saga show trip", 6, "no_such_saga");
}

#[test]
fn a_saga_that_a_flow_or_a_subscription_names_is_not_deleted() {
    let node = Node::start();
    let flow = "{flow: f, start: A, expect: {A: {one_of: [B], within_ms: 1000}}, completed: [B], \
                on_overdue: {run: trip}}";
    says(&node, &format!("saga apply {}", saga(&node, 1)), 0, "");
    says(&node, &format!("flow apply {}", node.file("f.yaml", flow)), 0, "");
    says(&node, "saga rm trip", 2, "the flow `f`");
    says(&node, "flow rm f -y", 0, "");
    says(&node, "saga rm trip", 0, "is deleted");

    let settings = "[subscriptions.new]\nresource = 'events'\ntypes = ['A']\nrun = 'trip'";
    let node = Node::with(&["--config", &node.file("h.toml", settings)]);
    says(&node, &format!("saga apply {}", saga(&node, 1)), 0, "");
    says(&node, "saga rm trip --dry-run", 2, "the subscription `new`");
}

#[test]
fn tx_begin_waits_for_a_duration_and_names_the_gid() {
    let node = Node::start();
    let event =
        json!({"name": "e", "resource": "events", "events": [{"stream": "s", "type": "A"}]});
    let quick = node.file("quick.json", json!({"branches": [event]}).to_string());
    let wait = json!({"name": "go", "kind": "wait", "signal": "go", "within_ms": 600_000});
    let slow = node.file("slow.json", json!({"branches": [wait]}).to_string());
    for gid in ["", " --gid g"] {
        says(&node, &format!("tx begin {quick} --wait 1m{gid}").replace(" g", " q"), 0, "ommitted");
        says(&node, &format!("tx begin {slow} --wait 200ms{gid}"), 3, "handfast tx show ");
    }
    says(&node, &format!("tx begin {slow} --wait 0s"), 0, "has not waited");
}
