//! `tx edit` for a branch that is stuck because of its conditions or its time.

use serde_json::json;

use super::{holds, transaction};
use crate::{node::node_says, run};

#[test]
fn a_stuck_time_is_edited_without_the_calls() {
    let branches = json!([{ "name": "tell", "resource": "svc", "kind": "deliver", "id": "hf1_1",
        "state": "stuck", "last_answer": "bad_time: `until`: \"soon\" is not a time",
        "failed_rule": "until" }]);
    let (url, asked) = node_says(vec![(200, transaction("committed", "committing", branches))]);
    let (_, out, _) = run(&["tx", "show", "o-1", "--server", &url]);
    holds(&out, &["handfast tx edit o-1 tell --until '…' --reason '…'"]);
    let rules = ["--until", "2027-01-31T09:00:00Z", "--if", "true"];
    let node = ["--reason", "no time", "--server", &url];
    assert_eq!(run(&[&["tx", "edit", "o-1", "tell"], &rules[..], &node].concat()).0, 0);
    let (_, body) = asked.iter().find(|(head, _)| head.starts_with("POST ")).unwrap();
    let branch = json!({ "name": "tell", "resource": "svc", "if": "true", "until": rules[1] });
    assert_eq!(body["branch"], branch);
}
