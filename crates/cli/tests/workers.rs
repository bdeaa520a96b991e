//! What the commands show of workers, of the calls that wait for them, and of their exceptions.

mod support;

use handfast_testkit::until;
use serde_json::{Value, json};

use crate::{live::Node, reference::metrics::assert_listed, tx::holds};

const STACK: &str = "Traceback:\n  File \"order.py\", line 12";
const SHOWN_STACK: &str = "\n    | Traceback:\n    |   File \"order.py\", line 12\n";

fn post(node: &Node, path: &str, body: &Value) -> Value {
    let response = node.server.send(&format!("POST /v1/{path}"), &body.to_string()).unwrap();
    assert!(response.status < 300, "{}", response.text);
    response.body
}

/// Starts the run `o` of `order@1`.
fn node_with_run(lease_ms: u64) -> Node {
    let lease = format!("--set=resources.workers.lease_ms={lease_ms}");
    let node = Node::with(&["--resource=workers=worker:", &lease]);
    let step = |name: &str| {
        let call = format!("RUN /order/1/{name}");
        json!({ "name": name, "resource": "workers", "kind": "step", "do": call, "undo": call,
            "retry": { "attempts": 3, "first_ms": 1 }, "on_exhausted": "abort",
            "undo_retry": { "attempts": 2, "first_ms": 1 } })
    };
    let saga = json!({ "name": "order", "version": 1, "branches": [step("book"), step("pay")] });
    let (code, _, err) = node.run(&["saga", "apply", &node.file("saga.json", saga.to_string())]);
    assert_eq!(code, 0, "{err}");
    post(&node, "sagas/order:run", &json!({ "gid": "o", "wait": "none" }));
    node
}

fn poll(node: &Node, take: u8, results: &[Value]) -> Value {
    let request = json!({ "worker": "w-1", "sagas": ["order@1"], "capacity": 4, "take": take,
        "wait_ms": u64::from(take) * 1_000, "results": results });
    post(node, "workers/workers:poll", &request)
}

fn take(node: &Node) -> Value {
    let mut lease = Value::Null;
    until("a call comes", || {
        lease = poll(node, 1, &[])["calls"][0]["lease"].take();
        !lease.is_null()
    });
    lease
}

fn report(node: &Node, lease: &Value, outcome: &str) {
    let exception = json!({ "type": "KeyError", "message": "'card'", "stack": STACK });
    poll(node, 0, &[json!({ "lease": lease, "outcome": outcome, "exception": exception })]);
}

/// The output of a command, once it has this part.
fn shown(node: &Node, command: &[&str], part: &str) -> String {
    let mut out = String::new();
    until(part, || {
        out = node.run(command).1;
        out.contains(part)
    });
    out
}

/// The same text with single spaces, so that the widths of columns do not matter.
fn words(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_version_without_a_worker_is_named_everywhere() {
    let node = node_with_run(500);
    let status = shown(&node, &["status"], "NO WORKER has order@1; calls waiting: 1");
    holds(&words(&status), &["see: handfast workers", "order@1 workers NONE 0 1"]);
    holds(&words(&node.run(&["workers"]).1), &["order@1 workers NONE 0 1", "no worker is running"]);
    holds(&node.run(&["resource", "check", "workers"]).1, &["order@1", "[no_worker]"]);
    let page = words(&node.run(&["tx", "show", "o"]).1);
    holds(&page, &["book waits for a worker that has order@1", "book step workers working - -"]);
    assert!(!page.contains("asked"), "{page}");
    let (labels, mut metrics) = (r#"resource="workers",saga="order@1"} "#, String::new());
    until("the concern is scraped", || {
        metrics = node.metrics();
        metrics.contains(&format!("handfast_concerns{{kind=\"down\",{labels}1\n"))
    });
    assert_listed(&metrics);
    holds(&metrics, &[&format!("saga_workers{{{labels}0"), &format!("calls_waiting{{{labels}1")]);
}

#[test]
fn a_function_that_outruns_its_timeout_is_shown_as_overdue() {
    let node = Node::with(&[]);
    let step = json!({ "name": "pay", "resource": "workers", "kind": "step",
        "do": "RUN /order/1/pay", "retry": { "call_ms": 1 } });
    post(&node, "transactions", &json!({ "wait": "none", "branches": [step] }));
    let renewal = json!({ "worker": "w-1", "running": [take(&node)] });
    for (command, part) in [
        ("workers", "w-1 workers taking calls 1 (1 overdue) 4"),
        ("status", "functions of order@1 are overdue"),
    ] {
        until(part, || {
            post(&node, "workers/workers:poll", &renewal);
            words(&node.run(&[command]).1).contains(part)
        });
    }
}

#[test]
fn an_exception_is_whole_on_its_page_and_one_line_in_lists() {
    let (node, show) = (node_with_run(600_000), ["tx", "show", "o"]);
    let end = |outcome| report(&node, &take(&node), outcome);
    end("done");
    end("failed");
    let second = take(&node);
    let page = node.run(&show).1;
    holds(&page, &["The step `pay` is being retried. It failed once, last at "]);
    holds(&page, &[&format!("on the worker w-1:\n    > KeyError: 'card'{SHOWN_STACK}")]);
    holds(&words(&page), &["pay step book workers working 2 - KeyError: 'card' BRANCH"]);
    holds(&words(&node.run(&["workers"]).1), &["w-1 workers taking calls 1 4 order@1"]);
    report(&node, &second, "failed");
    ["failed", "done"].into_iter().for_each(end);
    let page = shown(&node, &show, "the compensation of branch book waits for a free worker");
    holds(&page, &[&format!("its last answer: KeyError: 'card' [step_timeout]{SHOWN_STACK}")]);
    holds(&words(&page), &["book step workers to be undone 1 -", "workers undone 3 -"]);

    ["failed", "failed"].into_iter().for_each(end);
    let page = shown(&node, &show, "its next attempt waits for a free worker");
    holds(&page, &[&format!("Its last answer: KeyError: 'card'{SHOWN_STACK}")]);
    holds(&words(&page), &["workers STUCK 1, undo 2 -", "its function is corrected"]);
    assert_eq!(page.matches("Traceback").count(), 2, "{page}");
    for list in [&["tx", "ls", "--json"][..], &["status"], &["saga", "status", "order"]] {
        let out = shown(&node, list, "KeyError: 'card'");
        assert!(!out.contains("Traceback"), "{out}");
    }
    until("it is logged", || node.server.log().contains("has what the function said"));
    assert!(!node.server.log().contains("KeyError") && !node.server.log().contains("Traceback"));
}
