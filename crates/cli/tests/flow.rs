//! `flow`: files are checked without a node; the rest is asked of one.

use serde_json::{Value, json};

use crate::{
    live::Node,
    node::{node, node_says},
    run,
    tx::holds,
};

pub const ORDER: &str = "\
flow: order
start: Placed
expect:
  Placed: { one_of: [Paid, Declined], within_ms: 86400000 }
  Paid: { all_of: [Packed, Sent], within_ms: 60000 }
completed: [Packed, Sent]
compensated: [Declined]
";

#[test]
fn lint_reports_each_file_and_apply_sends_no_flow_with_errors() {
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let good = file("good.yaml", ORDER);
    let cycle = file("cycle.yaml", &ORDER.replace("all_of: [", "all_of: [Placed, "));
    let typo = file("typo.yaml", &ORDER.replace("completed", "complete"));
    assert_eq!(run(&["flow", "lint", &good, "--strict"]).0, 0);
    let (code, out, _) = run(&["flow", "lint", &cycle, &typo, &good]);
    assert_eq!(code, 1, "{out}");
    holds(&out, &["[cycle]", "typo.yaml: 1 errors", "`completed`", "good.yaml: 0 errors"]);
    let (url, asked) = node(200, &json!({}));
    let (code, _, err) = run(&["flow", "apply", &cycle, "--server", &url]);
    assert_eq!(
        (code, err.contains("[cycle]"), asked.try_recv().is_ok()),
        (2, true, false),
        "{err}"
    );
}

#[test]
fn a_flow_is_deleted_only_with_consent() {
    let node = Node::start();
    let file = node.file("order.yaml", ORDER);
    let (code, out, err) = node.run(&["flow", "apply", &file, "--start"]);
    assert_eq!((code, out.as_str(), err.as_str()), (0, "the flow order is stored\n", ""));
    holds(&node.run(&["flow", "apply", &file, "--start", "7"]).2, &["--start has no effect"]);
    let rows = "Placed  1day    Paid or Declined\nPaid    1m      Packed and Sent";
    holds(&node.run(&["flow", "show", "order"]).1, &[rows]);
    let (code, out, _) = node.run(&["flow", "rm", "order", "--dry-run"]);
    assert_eq!((code, out.contains("would delete the flow order")), (0, true), "{out}");
    let (code, _, err) = node.run(&["flow", "rm", "order"]);
    assert_eq!((code, err.contains("--yes")), (2, true), "{err}");
    holds(&node.run(&["flow", "ls"]).1, &["order  0        0        0"]);
    assert_eq!(node.run(&["flow", "rm", "order", "--yes"]).0, 0);
    assert_eq!(node.run(&["flow", "show", "order"]).0, 6);
}

fn event(index: u64, kind: &str, cause: Option<u64>, concurrent: &[u64]) -> Value {
    json!({ "id": index.to_string(), "type": kind, "stream": "s", "position": index + 1,
        "at_ms": index, "cause": cause, "clock": 0, "concurrent": concurrent })
}

fn shown(events: &[Value], expected: &Value) -> String {
    let answer = json!({ "flow": "order", "correlationid": "a/\u{1b}[2J\nb", "state": "overdue",
        "started_at_ms": 0, "updated_at_ms": 9, "was_overdue": true, "events": events,
        "expected": expected, "action": { "gid": "flow-1", "state": "done" }, "left_out": 0 });
    let (url, asked) = node(200, &answer);
    let (code, out, err) = run(&["flow", "show", "order", "a/b?", "--server", &url]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert!(asked.recv().unwrap().0.starts_with("GET /v1/flows/order/runs/a%2Fb%3F "));
    out
}

#[test]
fn a_run_shows_causes_concurrent_events_and_since_when_one_is_missing() {
    let events = [
        event(0, "Placed", None, &[]),
        event(1, "Paid", Some(0), &[2, 3, 4]),
        event(2, "Held\n\u{202e}", Some(0), &[1]),
        event(3, "Picked", Some(2), &[1]),
        event(4, "Packed", Some(3), &[1]),
    ];
    let expected = json!([{ "after": 1, "mode": "one_of", "missing": ["Billed", "Free"],
        "due_at_ms": 1_000, "overdue": true }]);
    let out = shown(&events, &expected);
    let head = "order a/ [2J b: OVERDUE\n  MISSING  Billed or Free after Paid (2), \
                overdue since 1970-01-01 00:00:01.000 UTC, ";
    let tree = "
#  STORED  EVENT                         SOURCE  CONCURRENT WITH  STREAM  POSITION
1  +0 ms   Placed                                                 s       1
2  +1 ms   ├─ Paid                               3-5              s       2
           │  └─ MISSING Billed or Free
3  +2 ms   └─ Held                               2                s       3
4  +3 ms      └─ Picked                          2                s       4
5  +4 ms         └─ Packed                       2                s       5
";
    assert!(out.starts_with(head) && out.ends_with(tree), "{out}");
    holds(&out, &["Action   has begun: handfast tx show flow-1"]);
}

#[test]
fn a_loop_tells_once_what_each_round_expects() {
    let events: Vec<_> = (0..3).map(|n| event(n, "Ping", n.checked_sub(1), &[])).collect();
    let expected = [0, 1, 2].map(|after| {
        json!({ "after": after, "mode": "one_of", "missing": ["Done"], "due_at_ms": 1,
            "overdue": false })
    });
    let looping = json!({ "flow": "f", "correlationid": "c", "state": "looping", "loop": ["Ping"],
        "started_at_ms": 0, "updated_at_ms": 0, "was_overdue": false, "events": events,
        "expected": expected, "left_out": 0 });
    let (url, _asked) = node_says(vec![(200, looping)]);
    let (_, out, _) = run(&["flow", "show", "f", "c", "--server", &url]);
    holds(&out, &["Expects  Done after Ping (1 and 2 more)"]);
    assert_eq!(out.matches("Done").count(), 2, "{out}");
}

#[test]
fn a_long_chain_stays_on_the_screen() {
    let events: Vec<_> = (0..1_000).map(|n| event(n, "Ping", n.checked_sub(1), &[])).collect();
    let out = shown(&events, &json!([]));
    assert!(out.lines().all(|line| line.chars().count() < 120), "{out}");
    assert!(out.lines().last().unwrap().contains("999 → Ping"), "{out}");
}

#[test]
fn runs_are_listed_over_pages_up_to_the_limit() {
    let page = |id: &str| {
        let run = json!({ "flow": "order", "correlationid": id, "state": "overdue",
            "started_at_ms": 0, "updated_at_ms": 0, "missing": ["Paid"] });
        (200, json!({ "runs": [run], "next": id }))
    };
    let (url, asked) = node_says(vec![page("o-1"), page("o-2")]);
    let args = ["flow", "ls", "order", "--state", "overdue", "--limit", "2", "--server", &url];
    let (code, out, err) = run(&args);
    assert_eq!((code, out.lines().count(), err.contains("--limit")), (0, 3, true), "{out}{err}");
    holds(&out, &["o-1             OVERDUE", "o-2             OVERDUE", "Paid"]);
    for query in ["limit=2", "limit=1&after=o-1"] {
        holds(&asked.recv().unwrap().0, &[&format!("/order/runs?state=overdue&{query} ")]);
    }
}
