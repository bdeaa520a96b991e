//! `status`, against a node whose answers are given.

use handfast_client::wire::StateCounts;
use serde_json::json;

use crate::{node::node_says, run, tx::holds};

#[test]
fn status_exits_with_1_and_names_the_command_unless_all_is_well() {
    let overview = |verdict, concerns| {
        json!({ "at_ms": 9_000, "started_at_ms": 0, "verdict": verdict, "concerns": concerns,
            "counts": StateCounts { held: 4, ..StateCounts::default() }, "concerns_omitted": 0,
            "unchecked": [], "resources": [], "sample_ms": 10_000, "samples": [] })
    };
    let stuck = json!([{ "kind": "stuck", "resource": "stock", "error": "no \u{1b}[31m17",
        "count": 2, "examples": ["o-1"],
        "filter": { "state": "stuck", "resource": "stock", "error": "it's #" } },
        { "kind": "overdue_runs", "flow": "order", "error": "late", "count": 3, "examples": [] }]);
    let (url, _asked) =
        node_says(vec![(200, overview("well", json!([]))), (200, overview("act", stuck))]);
    let (code, out, _) = run(&["status", "--server", &url]);
    assert_eq!(code, 0, "{out}");
    holds(&out, &["All is well.", "voted yes, held       4"]);
    let (code, out, _) = run(&["status", "--server", &url]);
    assert_eq!((code, out.contains('\u{1b}')), (1, false), "{out}");
    let command = r"handfast tx ls --state stuck --resource stock --error 'it'\''s #'";
    holds(&out, &["STUCK at stock: 2, such as o-1", command]);
    holds(&out, &["OVERDUE runs of flow order: 3", "handfast flow ls order --state overdue"]);
}
