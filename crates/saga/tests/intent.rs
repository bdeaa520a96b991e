//! Lint names the explicit form where a meaning is open, and is silent once that form is used.

use handfast_saga::lint;
use serde_json::json;

use crate::saga;

/// Each finding for the step `b`, which follows `card`, as its code and its cure.
fn findings(card: &str, fields: &str) -> String {
    let mut definition = saga(&[
        &format!("{{name: card, resource: r, {card}}}"),
        &format!("{{name: b, resource: r, kind: step, {fields}}}"),
    ]);
    let text = json!({ "type": "string", "default": "" });
    definition.input = Some(json!({ "properties": {
        "year": text, "month": text, "n": { "type": "number", "default": 1 },
        "day": { "type": "string", "format": "date", "default": "2026-01-01" },
    } }));
    let own = lint(&definition).into_iter().filter(|it| it.branch.as_deref() != Some("card"));
    Vec::from_iter(own.map(|it| format!("{}: {}", it.code, it.message))).join("\n")
}

const CARD: &str = "kind: step, do: POST /, undo: DELETE /, on_refusal: continue";

#[track_caller]
fn assert_refuses(fields: &str, code: &str, cure: &str) {
    let found = findings(CARD, fields);
    assert!(found.starts_with(code) && found.contains(cure), "{fields}: {found}");
}

#[test]
fn an_operator_on_two_strings_needs_a_conversion() {
    let cure = "`string(input.year) + string(input.month)`";
    assert_refuses("do: 'POST /{{input.year + input.month}}'", "ambiguous_strings", cure);
    assert_refuses("do: POST /, if: input.year < input.month", "ambiguous_strings", "double(");
    for clear in [
        "string(input.year) + input.month",
        "input.year + \"-\" + input.month",
        "input.n + input.n",
        "input.day < input.day",
    ] {
        assert_eq!(findings(CARD, &format!("do: 'POST /{{{{{clear}}}}}'")), "", "{clear}");
    }
}

#[test]
fn a_value_between_quotes_needs_json_or_raw() {
    let call = |rest: &str| format!("do: {{call: POST /, {rest}}}");
    let query = call(r#"body: {expr: 'up{job="{{input.year}}"}'}"#);
    assert_refuses(&query, "value_between_quotes", "{{json(input.year)}}");
    for clear in [
        "body: {expr: 'up{job={{json(input.year)}}}'}",
        r#"body: {text: 'a "{{raw(input.year)}}" and {{input.month}}'}"#,
        r#"headers: {If-Match: '"{{input.year}}"'}"#,
        r#"headers: {Content-Type: text/csv}, body: '1,"{{input.year}}"'"#,
    ] {
        assert_eq!(findings(CARD, &call(clear)), "", "{clear}");
    }
}

#[test]
fn a_done_condition_needs_one_for_the_undo() {
    let with = |rules: &str| {
        let undo = format!("undo: {{call: POST /, responses: {{done: [{rules}]}}}}");
        format!("do: POST /, responses: {{done: [body.status == 'paid']}}, {undo}")
    };
    for rules in ["", "404"] {
        assert_refuses(&with(rules), "undo_without_done", "its own rule");
    }
    for rules in ["2xx", "body.status == 'refunded'"] {
        assert_eq!(findings(CARD, &with(rules)), "", "{rules}");
    }
}

#[test]
fn a_rule_outside_2xx_names_its_status() {
    let with = |rule: &str| format!("do: POST /, responses: {{refused: [\"{rule}\"]}}");
    assert_refuses(&with("status >= 500 && body.s == 'error'"), "rule_without_status", "status in");
    for rule in ["status in [400, 500] && body.s == 'error'", "status < 300 && body.no", "body.no"]
    {
        assert_eq!(findings(CARD, &with(rule)), "", "{rule}");
    }
}

#[test]
fn a_step_is_tested_with_ran_or_refused() {
    let cure = "`ran(card)` or `refused(card)`";
    assert_refuses("do: POST /, if: card == null", "step_compared_with_null", cure);
    for test in ["card != null", "ran(card)"] {
        assert_eq!(findings(CARD, &format!("do: 'POST /{{{{card.id}}}}', if: {test}")), "");
    }
    let asks = "do: POST /, after: [card], if: ran(card)";
    assert_eq!(findings("kind: step, do: {sql: [[DELETE FROM t]]}", asks), "");
    assert!(findings("sql: [[SELECT 1]]", asks).starts_with("no_output"));
    assert!(findings(CARD, "do: POST /, if: ran(card.id)").starts_with("bad_expression"));
}
