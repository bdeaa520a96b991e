//! A run that a node would pause at a mistake or a plain 202 is reported as stuck.

use serde_json::{Value, json};

use super::test;

fn report(second: &str, defaults: &str, flags: &[&str]) -> Value {
    let saga = format!(
        "name: s\nversion: 1\ndeadline: 7d\ndefaults: {{{defaults}}}\nbranches:\n\
         - {{name: a, resource: r, kind: step, do: POST /a, undo: DELETE /a}}\n\
         - {{name: b, resource: r, {second}}}"
    );
    let (_, out) = test(&saga, "", &[flags, &["--json"]].concat());
    serde_json::from_str(&out).unwrap_or_else(|_| panic!("{out}"))
}

#[test]
fn a_renamed_field_pauses_unless_the_saga_says_abort() {
    for (second, code) in [
        ("kind: step, do: 'POST /b/{{a.id}}', undo: DELETE /b", "missing_output"),
        ("kind: step, if: a.id > 1, do: POST /b, undo: DELETE /b", "condition_failed"),
        ("kind: deliver, for_each: a.lines, do: POST /b", "list_failed"),
    ] {
        let renamed = ["--output", r#"a={"other": 1}"#];
        let paused = report(second, "", &renamed);
        assert_eq!(paused["outcome"], "stuck", "{paused}");
        assert!(paused["stuck"][0]["why"].as_str().unwrap().starts_with(code), "{paused}");
        let aborted = report(second, "on_exhausted: abort", &renamed);
        assert_eq!(aborted["reason"]["code"], code, "{aborted}");
    }
}

#[test]
fn a_plain_202_is_sent_once() {
    let report = report("kind: deliver, do: POST /b", "", &["--respond", "b=202"]);
    let mail = report["entries"].as_array().unwrap().iter().find(|it| it["branch"] == "b").unwrap();
    assert_eq!([&report["outcome"], &mail["attempts"]], [&json!("stuck"), &json!(1)], "{report}");
}
