//! Sagas that wait and choose: what lint says about them, and how they are drawn.

use handfast_saga::{graph, graph_of, lint, parse};
use handfast_wire::{FindingLevel, SagaDefinition};
use serde_json::json;

use crate::{codes, saga};

const SIGNAL: &str = "{name: w, kind: wait, signal: go, within_ms: 1000}";
const POINT: &str = "{name: p, resource: r, kind: step, do: POST /p, no_return: true}";

/// The example of docs/reference/waiting.md.
pub fn example() -> SagaDefinition {
    let page = include_str!("../../../docs/reference/waiting.md");
    parse(page.split("```yaml\n").nth(1).unwrap().split("```").next().unwrap()).unwrap()
}

fn step(name: &str, rest: &str) -> String {
    format!("{{name: {name}, resource: r, kind: step, do: POST /a, {rest}}}")
}

#[track_caller]
fn warns(definition: &SagaDefinition, expected: &[(&str, &str)]) -> String {
    let found = lint(definition);
    assert_eq!(codes(&found, FindingLevel::Warning), expected, "{found:#?}");
    found.iter().flat_map(|it| [&it.message, "; ", &it.better]).collect()
}

#[test]
fn the_example_has_no_findings() {
    warns(&example(), &[]);
    let defaults = parse("on_exhausted: abort").ok();
    let endless = SagaDefinition { deadline_ms: None, defaults, ..example() };
    let said = warns(&endless, &[("no_deadline", "")]);
    assert!(said.contains("`deadline: 3d31m`"), "{said}");
}

#[test]
fn nothing_should_be_held_during_a_wait() {
    let rows = |after: &str| format!("{{name: rows, resource: r, sql: [[SELECT n]]{after}}}");
    warns(&saga(&[SIGNAL, &rows("")]), &[]);
    warns(&saga(&[SIGNAL, &rows(", after: []")]), &[("wait_holds_rows", "rows")]);
    let reply = step("s", "undo: GET /, reply_within_ms: 5, after: [rows]");
    warns(&saga(&[&rows(""), &reply]), &[("wait_holds_rows", "rows")]);
    warns(&saga(&[&rows(""), "{name: c, kind: wait, require: rows.n > 1, after: [rows]}"]), &[]);
    let seat = "{name: t, resource: r, try: GET /, confirm: GET /, cancel: GET /, after: []}";
    warns(&saga(&[seat, SIGNAL]), &[("wait_holds_reservation", "t")]);
    let locked = SagaDefinition { locks: vec!["l".into()], ..saga(&[SIGNAL]) };
    warns(&locked, &[("wait_holds_locks", "w")]);
}

#[test]
fn waits_should_end_and_fit_into_the_deadline() {
    let nap = |name: &str, rest: &str| format!("{{name: {name}, kind: wait, delay: 13h{rest}}}");
    let said = warns(&saga(&[&nap("a", ""), &nap("b", "")]), &[("wait_beyond_deadline", "b")]);
    assert!(said.contains("1 d 2 h") && said.contains("more than 1d2h,"), "{said}");
    warns(&saga(&[&nap("a", ""), &nap("b", ", after: []")]), &[]);
    warns(&saga(&[&nap("a", ""), POINT, &nap("b", "")]), &[]);
    let endless = "{name: w, kind: wait, signal: go}";
    warns(&saga(&[endless]), &[]);
    warns(&saga(&[POINT, endless]), &[("endless_wait", "w")]);
}

#[test]
fn what_can_fail_belongs_before_the_point_of_no_return() {
    let (undone, last) = (step("u", "undo: GET /"), step("l", "compensation: none"));
    warns(&saga(&[&undone, SIGNAL, POINT, &last, &step("m", "")]), &[]);
    warns(&saga(&[POINT, SIGNAL]), &[("abort_after_no_return", "w")]);
    warns(&saga(&[POINT, &step("r", "require: p.ok")]), &[("abort_after_no_return", "r")]);
    let said = warns(&saga(&[&last, POINT]), &[("no_undo", "l")]);
    assert!(said.ends_with("let it come after p, the point of no return"), "{said}");
    let said = warns(&saga(&[&last, SIGNAL]), &[("no_undo", "l")]);
    assert!(said.contains("`no_return: true`"), "{said}");
    warns(&saga(&[&last, "{name: w, kind: wait, delay_ms: 5}"]), &[]);
    warns(&saga(&["{name: s, resource: r, kind: step, do: {sql: [[SELECT 1]]}}", SIGNAL]), &[]);
}

#[test]
fn sql_that_is_bound_to_fail_is_found() {
    let sql = |statement: &str| {
        format!("{{name: s, resource: r, kind: step, do: {{sql: [{statement}]}}}}")
    };
    warns(&saga(&[POINT, &sql("[SELECT 1, [], {rows: 1}]")]), &[("abort_after_no_return", "s")]);
    warns(&saga(&[POINT, &sql("[SELECT 1]")]), &[]);
    let check = "{name: c, kind: wait, require: s.price > 1}";
    warns(&saga(&[&sql("[SELECT prize FROM t]"), check]), &[("no_such_column", "c")]);
    warns(&saga(&[&sql("[SELECT PRICE FROM t]"), check]), &[]);
    warns(&saga(&[&sql("[SELECT * FROM t]"), check]), &[]);
    let user = step("u", "undo: 'GET /{{s.price}}'");
    warns(&saga(&[&sql("[SELECT prize FROM t]"), &user]), &[("no_such_column", "u")]);
}

#[test]
fn an_output_that_may_be_null_needs_a_condition() {
    let (first, maybe) = (step("a", "undo: GET /"), step("m-1", "undo: GET /, if: a.ok"));
    let user = |rest: &str| step("u", &format!("undo: 'GET /{{{{m-1.id}}}}', {rest}"));
    let said = warns(&saga(&[&first, &maybe, &user("")]), &[("output_may_be_null", "u")]);
    assert!(said.ends_with("`if: outputs[\"m-1\"] != null`"), "{said}");
    for test in ["if: a.ok", "if: 'outputs[\"m-1\"] != null'", "if: 'has(outputs[\"m-1\"].id)'"] {
        warns(&saga(&[&first, &maybe, &user(test)]), &[]);
    }
    assert!(said.contains("is then stuck; to abort before it, say `require: outputs"), "{said}");
    for test in ["if: a.ok || a.big", "if: 'a.big || outputs[\"m-1\"] != null'"] {
        warns(&saga(&[&first, &maybe, &user(test)]), &[("output_may_be_null", "u")]);
    }
    let required = "if: a.ok || a.big, require: 'outputs[\"m-1\"] != null'";
    for test in ["if: a.ok && (a.big || a.new)", required] {
        warns(&saga(&[&first, &maybe, &user(test)]), &[]);
    }
    let lax = "{name: w, kind: wait, signal: go, within_ms: 5, on_timeout: continue}";
    warns(&saga(&[lax, &step("u", "if: w.ok")]), &[("output_may_be_null", "u")]);
    warns(&saga(&[lax, &step("u", "if: w != null && w.ok")]), &[]);
}

#[test]
fn an_optional_field_of_the_input_must_be_asked_for() {
    let with = |test: &str| SagaDefinition {
        input: Some(json!({ "properties": { "code": {} } })),
        ..saga(&[&step("s", &format!("undo: 'GET /{{{{input.code}}}}', if: {test}"))])
    };
    warns(&with("has(input.code)"), &[]);
    warns(&with("input.code > 1"), &[("input_optional", "s")]);
    warns(&with("has(input.code) && input.other"), &[("input_unchecked", "s")]);
}

#[test]
fn pictures_show_waits_conditions_and_delays() {
    let svg = graph(&example()).unwrap();
    for words in [">wait<", ">approved within 3 d<", ">if reserve.price &gt; 1000<", ">after 7 d<"]
    {
        assert!(svg.contains(words), "{words}");
    }
    assert!(svg.contains(">UPDATE item SET"));
    assert!(graph(&saga(&[POINT])).unwrap().contains(">point of no return<"));
    let run = json!({ "gid": "g", "outcome": "unknown", "state": "running", "branches": [
        { "name": "w", "resource": "", "kind": "step", "wait": true, "id": "1", "signal": "go",
          "state": "waiting", "waiting": { "for": "signal", "since_ms": 1 } },
        { "name": "d", "resource": "r", "kind": "deliver", "id": "2", "state": "skipped",
          "skipped": "cancelled" },
    ]});
    let svg = graph_of(&serde_json::from_value(run).unwrap());
    for words in [">wait · go<", ">waits for its signal<", ">cancelled<"] {
        assert!(svg.contains(words), "{words}");
    }
}
