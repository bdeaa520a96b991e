//! `search`, and the values in `tx show`.

use serde_json::json;

use crate::{
    node::node_says,
    run,
    tx::{holds, transaction},
};

#[test]
fn nothing_found_differs_from_not_searched() {
    let found = json!([{ "kind": "key", "name": "k-1", "scope": "pay", "by": "prefix" }]);
    let (url, _asked) = node_says(vec![
        (200, json!({ "found": found })),
        (200, json!({ "found": [] })),
        (200, json!({ "found": [], "incomplete": ["Streams were not searched."] })),
    ]);
    let answers = [(0, "k-1   prefix  pay"), (6, "nothing was found"), (3, "were not searched")];
    for (code, text) in answers {
        let (exit, out, _) = run(&["search", "k", "--server", &url]);
        assert_eq!(exit, code, "{out}");
        holds(&out, &[text]);
    }
}

#[test]
fn show_has_the_values_in_full() {
    let body = format!("{{\"sum\":{}.50}}", "9".repeat(70));
    let calls = json!([
        { "verb": "do", "call": "POST /{{input.item}}",
          "sent": { "call": "POST /sofa", "body": body, "idempotency_key": "1/do" } },
        { "verb": "undo", "call": "DELETE /{{a.id}}", "missing": "not yet" },
    ]);
    let branch = json!({ "name": "a", "resource": "r", "kind": "step", "id": "1",
        "state": "working", "calls": calls });
    let mut shown = transaction("unknown", "running", json!([branch]));
    (shown["input"], shown["trace_id"]) = (json!({ "item": "sofa" }), json!("0af7"));
    let (url, _asked) = node_says(vec![(200, shown)]);
    let sent = format!("  a, do: POST /sofa {body}\n  a, undo: DELETE /{{{{a.id}}}} (not yet)\n");
    let out = run(&["tx", "show", "o-1", "--server", &url]).1;
    holds(&out, &["Its trace id is 0af7.", "Input: {\"item\":\"sofa\"}\n", &sent]);
}
