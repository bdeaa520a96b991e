//! A support question: find a customer's order, see what happened to it, and run it again.

use std::time::Duration;

use handfast_client::{Error, Handfast, Open, template, wire::RunSaga};
use serde_json::{Value, json};

use super::{SHOWN_STACK, STACK, poll, report, shown, take, words};
use crate::{live::Node, lock::terminal::Session, tx::holds};

const ANN: &str = "--label=customer=ann+1@example.test";
const START: &str = r#"saga run order --gid o --input {"customer":"ann+1@example.test"}"#;
const SAGA: &str = r#"
name: order
version: 1
labels: { customer: "{{input.customer}}" }
branches:
  - name: charge
    resource: workers
    kind: step
    do: { call: RUN /order/1/charge, body: { order: "{{gid}}" } }
    undo: RUN /order/1/charge
    retry: { attempts: 2, first_ms: 1 }
    on_exhausted: abort
    undo_retry: { first_ms: 1 }
"#;

/// Runs a command whose arguments have no spaces, and returns all that it prints.
#[track_caller]
fn exits(node: &Node, expected: i32, line: &str) -> String {
    let (code, out, err) = node.run(&Vec::from_iter(line.split(' ')));
    assert_eq!(code, expected, "{line}\n{out}{err}");
    out + &err
}

fn json_of(node: &Node, line: &str) -> Value {
    serde_json::from_str(&exits(node, 0, &format!("{line} --json"))).unwrap()
}

fn listed(node: &Node, filters: &str) -> Vec<Value> {
    let page = json_of(node, &format!("tx ls {filters}"));
    page["transactions"].as_array().unwrap().iter().map(|line| line["gid"].clone()).collect()
}

fn node_with_order() -> Node {
    let node =
        Node::with(&["--resource=workers=worker:", "--set=resources.workers.lease_ms=600000"]);
    let (code, _, err) = node.run(&["saga", "apply", &node.file("saga.yaml", SAGA)]);
    assert_eq!(code, 0, "{err}");
    exits(&node, 0, &format!("{START} --label note=a=b&{{{{c}}}}"));
    node
}

fn end_calls(node: &Node, outcomes: &[&str]) {
    outcomes.iter().for_each(|outcome| report(node, &take(node), outcome));
}

fn await_abort(node: &Node, gid: &str) {
    shown(node, &["tx", "ls", "--state", "aborted"], &format!("\n{gid} "));
}

#[test]
fn a_failing_refund_is_named_and_its_exception_lasts() {
    let node = node_with_order();
    end_calls(&node, &["failed", "failed"]);
    let exception = json!({ "type": "ValueError", "message": "closed", "stack": "in refund" });
    let result = json!({ "lease": take(&node), "outcome": "failed", "function": "refund",
        "exception": exception });
    poll(&node, 0, &[result]);
    let lease = take(&node);
    let refund = "refund (compensation of charge)";
    let list = words(&shown(&node, &["tx", "ls", ANN, "--since", "2d"], refund));
    holds(&list, &["SAGA LABELS STEP FAILING", "customer=ann+1@example.test, note=a=b&{{c}}"]);
    holds(&list, &[&format!("{refund} failed once: ValueError: closed")]);
    let page = exits(&node, 0, "tx show o");
    holds(&page, &["The compensation `refund` of `charge` is being retried."]);
    holds(&words(&exits(&node, 0, "workers")), &["order@1 3", &format!("o {refund} ValueError")]);

    report(&node, &lease, "done");
    await_abort(&node, "o");
    let page = exits(&node, 0, "tx show o");
    holds(&page, &["The step `charge` failed 2 times", SHOWN_STACK, "handfast tx restart o "]);
    holds(&page, &["on the worker w-1:\n    > ValueError: closed\n    | in refund\n", "2, undo 2"]);
    assert_eq!(json_of(&node, "tx show o")["step_failures"][0]["stack"], STACK);
    holds(
        &words(&shown(&node, &["saga", "status", "order"], refund)),
        &["charge 1 1 2 o KeyError"],
    );
    holds(&exits(&node, 0, "saga show order"), &["Labels: customer={{input.customer}}"]);
    holds(&words(&exits(&node, 0, "search ann+1@example.test")), &["transaction o label"]);
    assert_eq!(listed(&node, &format!("{ANN} --label note=a=b&{{{{c}}}}")), ["o"]);
    for other in ["--label note=a", "--until 1h", "--since 2999-01-01"] {
        assert!(listed(&node, &format!("{ANN} {other}")).is_empty(), "{other}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_order_commits_once_and_its_caller_learns_that() {
    let node = node_with_order();
    let restart = format!("tx restart --saga order {ANN} --since 3h --reason fixed");
    end_calls(&node, &["failed", "failed", "done"]);
    await_abort(&node, "o");
    holds(&exits(&node, 2, &restart), &["1 would be restarted", "uses in: charge.do", "--yes"]);
    holds(&exits(&node, 0, "tx restart o --dry-run"), &["o would be restarted as o:try2"]);
    holds(&exits(&node, 0, "tx restart --label customer=bob --yes"), &["0 restarted"]);
    assert_eq!(listed(&node, ANN), ["o"]);
    holds(&exits(&node, 0, "tx restart o --version 1"), &["o is restarted as o:try2"]);
    holds(&exits(&node, 0, "tx restart o"), &["o was already restarted as o:try2"]);

    end_calls(&node, &["failed", "failed", "done"]);
    await_abort(&node, "o:try2");
    let repeated = exits(&node, 0, &format!("{restart} --yes"));
    holds(&repeated, &["0 restarted, 1 already restarted, 1 left out", "--again"]);
    holds(&exits(&node, 0, &format!("{restart} --again --yes")), &["o:try2 as o:try3"]);
    end_calls(&node, &["done"]);

    let hf = Handfast::connect(&node.url).await.unwrap();
    assert!(hf.wait("o", Duration::from_secs(60)).await.unwrap().is_committed());
    let page = exits(&node, 0, &format!("{START} --wait"));
    holds(&page, &["o:try3  commit", "It is the restart of o:try2.", "Labels: customer=ann"]);
    let page = exits(&node, 0, "tx show o");
    holds(&page, &["o  aborted", "RESTARTED as o:try2"]);
    assert!(!page.contains("new gid") && !page.contains("tx restart"), "{page}");
    holds(&exits(&node, 0, "tx ls"), &["aborted, restarted"]);
}

#[test]
fn only_the_previewed_runs_are_restarted_and_several_sagas_get_a_caution() {
    let node = node_with_order();
    end_calls(&node, &["failed", "failed", "done"]);
    await_abort(&node, "o");
    assert!(!exits(&node, 0, "tx show o").contains("may succeed under a new gid"));
    holds(&exits(&node, 2, "tx restart --error KeyError --yes"), &["bad_query", "Select by"]);
    let mut session = Session::start(&node, r#""$0" tx restart --since 1h; read end"#);
    session.shows("Functions in code get the new gid");
    session.shows("restart 1 runs? [y/N] ");

    let other = SAGA.replace("name: order", "name: other").replace("{{gid}}", "none");
    assert_eq!(node.run(&["saga", "apply", &node.file("other.yaml", &other)]).0, 0);
    exits(&node, 0, &START.replace("order --gid o", "other --gid late"));
    end_calls(&node, &["failed", "failed", "done"]);
    await_abort(&node, "late");
    holds(&exits(&node, 0, "tx restart --since 1h --dry-run"), &["2 would", "several sagas"]);
    session.types("y\n");
    session.shows("o as o:try2");
    assert_eq!(listed(&node, "--prefix late"), ["late"]);
}

#[test]
fn a_refused_order_is_restarted_only_by_its_gid_and_with_a_confirmation() {
    let node = node_with_order();
    end_calls(&node, &["refused"]);
    await_abort(&node, "o");
    assert_eq!(
        json_of(&node, "tx restart --since 1h --yes")["left_out"],
        json!({ "refused": ["o"] })
    );
    holds(&exits(&node, 2, "tx restart o"), &["Caution: it was refused", "nothing was done"]);
    assert_eq!(listed(&node, ANN), ["o"]);
    assert_eq!(json_of(&node, "tx restart o --yes")["restarted_as"], "o:try2");
}

#[test]
fn a_file_and_flags_give_labels_by_which_bulk_commands_select() {
    let node = Node::start();
    let begin = |text: &str, flags: &[&str]| {
        node.run(&[&["tx", "begin", &node.file("begin.yaml", text)], flags].concat())
    };
    let text = "labels: { order: 42, customer: bob, none: null }\nopen: true\nbranches: []";
    assert_eq!(begin(text, &["--gid=a", ANN]).0, 0);
    assert_eq!(begin(text, &["--gid=b"]).0, 0);
    let labels = json!({ "order": "42", "customer": "ann+1@example.test" });
    assert_eq!(json_of(&node, "tx show a")["labels"], labels);
    holds(&begin("labels: {}\nopne: true", &[]).2, &["line 2", "`opne` is unknown"]);
    holds(&exits(&node, 0, "tx abort --until 1h --yes"), &["0 accepted it"]);
    assert_eq!(json_of(&node, &format!("tx abort {ANN} --since 1h --yes"))["taken"], json!(["a"]));
    holds(&exits(&node, 2, "tx ls --label ann"), &["give a name and a text"]);
    let edit = "tx edit --resource r --branch b --since 2d --until 1d --reason r";
    holds(&exits(&node, 2, edit), &["--changed-until"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_labels_blocks_and_starts() {
    let node = node_with_order();
    let hf = Handfast::connect(&node.url).await.unwrap();
    let labelled = |text: &str| hf.new_transaction().label("customer", text);
    let ran = labelled("bob").run_with(async |_: &Open| Ok::<_, ()>(())).await.unwrap();
    assert!(ran.outcome.is_committed(), "{ran:?}");
    let run = RunSaga { input: Some(json!({ "customer": "ann" })), ..RunSaga::default() };
    let _ = hf.sagas().with_labels([("customer", "bob")]).start("order", &run).await.unwrap();
    assert_eq!(listed(&node, "--label customer=bob").len(), 2);
    let refused = labelled(&template("{{gid}}")).run().await;
    assert!(matches!(refused, Err(Error::Setup(why)) if why.contains("`customer`")));
}
