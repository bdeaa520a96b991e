//! Runs that wait, against a real node.

use std::net::TcpListener;

use handfast_client::wire::Overview;

use super::holds;
use crate::live::Node;

const PURCHASE: &str = "
name: purchase
version: 1
branches:
  - { name: review, kind: wait, if: input.price > 1000, signal: approved }
  - { name: paid, kind: wait, signal: payment, within_ms: 7200000 }
  - { name: survey, resource: mail, kind: deliver, do: POST /ask, delay_ms: 604800000 }
";

/// A node with one run that waits for its payment, and the service, which never answers.
fn purchase() -> (Node, TcpListener) {
    let mail = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("resources.mail.url=service+http://{}", mail.local_addr().unwrap());
    let node = Node::with(&["--set", &url]);
    says(&node, &["saga", "apply", &node.file("purchase.yaml", PURCHASE)], 0, &[]);
    let run = ["saga", "run", "purchase", "--gid", "p-1", "--input", r#"{"price":5}"#, "--wait=1"];
    says(&node, &run, 3, &["not decided yet; it waits at paid: signal payment"]);
    (node, mail)
}

#[track_caller]
fn says(node: &Node, args: &[&str], code: i32, parts: &[&str]) -> String {
    let (ended, out, err) = node.run(args);
    let text = out + &err;
    assert_eq!(ended, code, "{text}");
    holds(&text, parts);
    text
}

#[test]
fn a_run_that_waits_says_for_what_also_after_a_restart() {
    let (mut node, _mail) = purchase();
    node.restart();
    let shown = [
        "p-1  running, waiting",
        "`handfast tx signal p-1 payment` sends it",
        "review: only if input.price > 1000 (it was false)",
        "for the signal payment, until 2",
        "to come",
    ];
    says(&node, &["tx", "show", "p-1"], 0, &shown);
    let line = ["p-1", "paid: signal payment, times out in 1 h 59 min"];
    says(&node, &["tx", "ls", "--waiting", "--saga", "purchase"], 0, &line);
    says(&node, &["tx", "ls", "--state", "running"], 0, &line);
    assert!(!says(&node, &["tx", "ls", "--waiting", "--state", "aborted"], 0, &[]).contains("p-1"));
    says(&node, &["tx", "abort", "--waiting", "--yes"], 0, &[]);
    says(&node, &["tx", "signal", "p-1", "payment"], 1, &["too_late"]);
    says(&node, &["tx", "show", "p-1"], 0, &["not begun"]);
    assert!(!says(&node, &["tx", "ls", "--waiting"], 0, &[]).contains("p-1"));
}

#[test]
fn a_signal_counts_once_and_a_delayed_delivery_is_not_in_doubt() {
    let (node, _mail) = purchase();
    says(&node, &["tx", "signal", "p-1", "paiment"], 2, &["payment"]);
    says(&node, &["tx", "signal", "p-1", "payment", "--data", "{"], 2, &["--data"]);
    let signal = ["tx", "signal", "p-1", "payment", "--data", r#"{"sum":12345678901234567890.10}"#];
    says(&node, &signal, 0, &["branch paid: the signal has taken effect"]);
    says(&node, &signal, 0, &["counts once"]);

    let again = ["saga", "run", "purchase", "--gid", "p-1", "--input", r#"{"price":5}"#, "--wait"];
    says(&node, &again, 0, &["12345678901234567890.10"]);
    says(&node, &["tx", "show", "p-1"], 0, &["`handfast tx cancel p-1 survey`"]);
    assert!(!says(&node, &["tx", "ls", "--state", "in-doubt"], 0, &[]).contains("p-1"));
    says(&node, &["tx", "ls", "--waiting"], 0, &["survey: time, due in 6 d 23 h"]);
    says(&node, &["saga", "status", "purchase"], 0, &["1 open, 0 of them stuck, 1 waiting"]);
    let Overview { counts, .. } = serde_json::from_str(&node.run(&["status", "--json"]).1).unwrap();
    assert_eq!((counts.waiting, counts.committing, counts.running), (1, 0, 0));

    says(&node, &["tx", "reschedule", "p-1", "survey", "--by", "2d"], 0, &["due in 8 d 23 h"]);
    says(&node, &["tx", "reschedule", "p-1", "paid", "--by", "2d"], 1, &["has no time"]);
    says(&node, &["tx", "cancel", "p-1", "survey"], 0, &["the cancellation has taken effect"]);
    says(&node, &["tx", "show", "p-1"], 0, &["p-1  committed", "cancelled"]);
    says(&node, &signal[..4], 1, &["does not use the signal", "p-1:unused-"]);
}

#[test]
fn a_reply_is_sent_with_its_flags() {
    let receipt = serde_json::json!({ "gid": "g", "branch": "ship", "status": "taken" });
    let (url, asked) = crate::node::node_says(vec![(200, receipt)]);
    let flags = ["--undo", "--refused", "--reason", "gone", "--server", &url];
    let (code, out, _) = crate::run(&[&["tx", "reply", "g", "ship"][..], &flags].concat());
    assert_eq!((code, &*out), (0, "g, branch ship: the reply has taken effect\n"));
    holds(&format!("{:?}", asked.recv().unwrap()), &["g:reply", "undo", "refused", "gone"]);
}
