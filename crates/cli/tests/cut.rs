//! `handfast cut`, and snapshot reads, against a node whose answers are given.

use serde_json::{Value, json};

use crate::{
    node::{node, node_says},
    run,
};

/// Runs `cut`. Also returns the first line of each request.
fn cut(flags: &[&str], command: &[&str]) -> (i32, String, String, Vec<String>) {
    let resources =
        json!({ "my-bank": { "snapshot": "00000003-1B-1" }, "events": { "position": 7 } });
    let taken = json!({ "id": "c1", "expires_at_ms": 1, "resources": resources });
    let (url, asked) = node_says(vec![(201, taken), (200, Value::Null)]);
    let args = [&["cut", "my-bank", "events", "--server", &url], flags, &["--"], command].concat();
    let (code, out, err) = run(&args);
    let lines = asked.iter().take(2).map(|(head, _)| head.split(" HTTP").next().unwrap().into());
    (code, out, err, lines.collect())
}

const TAKEN_AND_RELEASED: [&str; 2] = ["POST /v1/cuts", "DELETE /v1/cuts/c1"];

#[test]
fn the_command_gets_the_snapshots_and_its_status_is_passed_on() {
    let script = "echo $HANDFAST_SNAPSHOT_MY_BANK $HANDFAST_SNAPSHOT_EVENTS; exit 9";
    let (code, out, err, asked) = cut(&[], &["sh", "-c", script]);
    assert_eq!((code, out.as_str(), err.as_str()), (9, "00000003-1B-1 7\n", ""));
    assert_eq!(asked, TAKEN_AND_RELEASED);
    let (code, _, _, asked) = cut(&[], &["/no/such/program"]);
    assert_eq!(code, 127);
    assert_eq!(asked, TAKEN_AND_RELEASED);
}

#[test]
fn a_command_that_outlives_its_cut_is_killed_unless_it_may() {
    let (code, _, err, asked) = cut(&["--keep", "1ms"], &["sleep", "600"]);
    assert!(code == 124 && err.contains("the cut expired after 1ms"), "{code}: {err}");
    assert_eq!(asked, TAKEN_AND_RELEASED);
    assert_eq!(cut(&["--keep", "1ms", "--outlive"], &["sleep", "0.2"]).0, 0);
}

#[test]
fn without_a_cut_the_command_does_not_run() {
    let problem = json!({ "type": "t", "status": 503, "code": "no_snapshot", "title": "no snapshot",
                          "detail": "`t1` is in doubt at `a`", "cure": "resolve it" });
    // A second request would get another answer.
    let (url, _asked) = node_says(vec![(503, problem), (404, Value::Null)]);
    let (code, out, err) = run(&["cut", "a", "--server", &url, "--", "echo", "ran"]);
    assert_eq!((code, out.as_str()), (125, ""));
    assert!(err.contains("[no_snapshot]") && err.contains("`t1` is in doubt"), "{err}");
    let (code, _, err) = run(&["cut", "a-b", "a_b", "--server", &url, "--", "true"]);
    assert!(code == 125 && err.contains("both be in HANDFAST_SNAPSHOT_A_B"), "{err}");
}

#[test]
fn a_snapshot_read_shows_its_rows_and_is_never_unknown() {
    let rows = json!([{ "columns": ["id", "sum"], "rows": [["ann", 100], ["b\nb", null]] }]);
    let read = json!({ "gid": "g", "outcome": "committed", "state": "committed",
                       "results": { "a": rows } });
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "branches: [{name: a, resource: events, read: {}}]\ntimeout_ms: 1")
        .unwrap();
    let path = file.path().to_str().unwrap();
    let begin = |url| run(&["tx", "begin", path, "--isolation", "snapshot", "--server", url]);
    let (url, asked) = node(200, &read);
    let (code, out, _) = begin(&url);
    assert_eq!((code, out.as_str()), (0, "a: 2 rows\nid   sum\nann  100\nb b  NULL\n"));
    assert_eq!(asked.recv().unwrap().1["isolation"], "snapshot");
    // The answer of a gateway: the request may have arrived.
    let (url, _asked) = node(502, &Value::Null);
    assert_eq!(begin(&url).0, 4);
}
