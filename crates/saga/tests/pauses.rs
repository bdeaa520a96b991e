//! `on_exhausted` and `release_locks`: how they are read, and what lint says of them.

use handfast_saga::{lint, parse, pausing_steps};
use handfast_wire::{Branch, SagaDefinition};
use serde_json::json;

const PAUSE: &str = "defaults: { on_exhausted: pause }";
const ROWS: &str = "{ name: rows, resource: db, after: [], sql: [[SELECT 1]] }";
const MAIL: &str = "{ name: mail, resource: r, kind: deliver, do: 'POST /{{gid}}' }";

fn step(name: &str, more: &str) -> String {
    format!("{{ name: {name}, resource: r, kind: step, do: POST /, undo: DELETE /, {more} }}")
}

fn definition(head: &str, branches: &[&str]) -> SagaDefinition {
    let branches = branches.join(", ");
    parse(&format!("name: s\nversion: 1\ntimeout: 5s\n{head}\nbranches: [{branches}]")).unwrap()
}

fn findings(head: &str, branches: &[&str]) -> Vec<String> {
    lint(&definition(head, branches)).into_iter().map(|finding| finding.code).collect()
}

#[test]
fn a_step_overrides_the_default_and_is_stored_in_it() {
    let wait = "{ name: w, kind: wait, delay: 1s }";
    let saga = definition(PAUSE, &[&step("a", "on_exhausted: abort"), wait, &step("b", ""), MAIL]);
    assert_eq!(pausing_steps(&saga.clone()), [2]);
    let stored = json!(saga);
    assert_eq!(stored["defaults"]["steps"], json!({ "a": { "on_exhausted": "abort" } }));
    assert_eq!(parse(&stored.to_string()), Ok(saga));

    let pausing = step("b", "on_exhausted: pause");
    let aborting = "defaults: { on_exhausted: abort }";
    assert_eq!(pausing_steps(&definition(aborting, &[&step("a", ""), &pausing])), [1]);
    assert_eq!(definition("", &[&step("a", "")]).defaults, None);
    assert!(parse::<Branch>(&pausing).unwrap_err().why.contains("only a saga's definition"));
}

#[test]
fn only_a_step_without_prepared_rows_can_pause() {
    let unknown = "defaults: { steps: { b: { on_exhausted: pause } } }";
    assert_eq!(findings(unknown, &[&step("a", "")]), ["unknown_name"]);
    let mail = MAIL.replace("kind:", "on_exhausted: pause, kind:");
    assert_eq!(findings("", &[&step("a", ""), &mail]), ["bad_branch"]);
    let explicit = step("a", "after: [rows], on_exhausted: pause");
    assert_eq!(findings("", &[ROWS, &explicit]), ["bad_branch"]);

    let by_default = step("a", "after: [rows]");
    assert!(pausing_steps(&definition(PAUSE, &[ROWS, &by_default])).is_empty());
    assert!(findings(PAUSE, &[ROWS, &by_default]).contains(&"pause_after_prepare".into()));
    assert_eq!(findings(PAUSE, &[ROWS, &step("a", "")]), ["pause_after_prepare"]);
}

#[test]
fn lint_warns_of_what_a_failing_call_holds_or_loses() {
    for (head, defaults, expected) in [
        ("", "on_exhausted: pause", ""),
        ("deadline: 1d", "on_exhausted: pause", ""),
        ("deadline: 10m", "on_exhausted: pause", "pause_with_short_deadline"),
        ("locks: [l]", "on_exhausted: pause, release_locks: at_end", "pause_holds_locks"),
        ("locks: [l]\ndeadline: 1d", "", "locks_held_for_deliveries"),
        ("locks: [l]\ndeadline: 1d", "release_locks: before_deliveries", ""),
    ] {
        let head = format!("{head}\ndefaults: {{ {defaults} }}");
        assert_eq!(findings(&head, &[&step("a", ""), MAIL]).join(" "), expected, "{head}");
    }
}
