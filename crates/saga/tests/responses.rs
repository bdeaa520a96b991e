//! Rules for responses, defaults, and templates with expressions.

use handfast_saga::{
    Schema, lint, parse,
    template::{Placeholder, Segment, segments},
};
use handfast_wire::{
    FindingLevel, SagaDefinition,
    template::{Piece, escape, pieces},
};
use serde_json::json;

use crate::{Random, codes, saga};

fn warnings(more: &str) -> Vec<String> {
    let findings =
        lint(&saga(&[&format!("{{name: a, resource: r, kind: step, do: POST /, {more}}}")]));
    codes(&findings, FindingLevel::Warning).into_iter().map(|(code, _)| code.into()).collect()
}

#[test]
fn lint_warns_of_rules_that_hide_an_unknown_result() {
    for rule in ["5xx", "504", "408", "'status != 200'", "'status >= 400'"] {
        assert_eq!(warnings(&format!("responses: {{refused: [{rule}]}}")), ["rule_hides_unknown"]);
    }
    for rule in ["4xx", "402", "'!has(body.id)'", "'status == 500 && body.code == 7'"] {
        assert_eq!(warnings(&format!("responses: {{refused: [{rule}]}}")), [""; 0], "{rule}");
    }
}

#[test]
fn lint_warns_of_a_default_rule_that_does_not_apply_to_a_reply() {
    let command = "{message: {type: Charge, to: payments}}";
    for (call, rule, expected) in [
        (command, "body.status == 'declined'", &[("rule_not_applied", "a")][..]),
        (command, "402", &[]),
        ("POST /", "body.status == 'declined'", &[]),
    ] {
        let mut definition = saga(&[&format!("{{name: a, resource: r, kind: step, do: {call}}}")]);
        let defaults = json!({ "responses": { "refused": [rule] } });
        definition.defaults = serde_json::from_value(defaults).unwrap();
        assert_eq!(codes(&lint(&definition), FindingLevel::Warning), expected, "{call}: {rule}");
    }
}

#[test]
fn lint_proposes_to_continue_without_an_output() {
    let ship = "{name: a, resource: r, kind: step, do: POST /, undo: 'DELETE /{{a.id}}'}";
    assert!(lint(&saga(&[ship]))[0].better.contains("`without_output: continue`"));
    assert_eq!(warnings("undo: 'DELETE /{{a.id}}', without_output: continue"), [""; 0]);
}

#[test]
fn a_branch_overrides_single_defaults_and_gets_only_those_that_fit() {
    let definition: SagaDefinition = parse(
        "name: s\nversion: 1\n\
         defaults: {retry: {attempts: 3, call: 30s}, undo_retry: {cap: 1m}, \
                    responses: {refused: [400, 402]}}\n\
         input: {properties: {lines: {items: {$ref: '#/$defs/line'}}, n: {default: 1}}, \
                 $defs: {line: {properties: {count: {default: 1}}}}}\n\
         branches:\n\
         - {name: a, resource: r, kind: step, do: POST /, undo: DELETE /, \
            retry: {attempts: 1}, responses: {retry: [400]}}\n\
         - {name: b, resource: db, sql: [['SELECT $1', ['{{input.n * 2}}']]]}\n\
         - {name: c, resource: bus, kind: deliver, message: {type: T, to: t}}\n",
    )
    .unwrap();
    let input = json!({ "n": null, "lines": [{}, { "count": 5 }] });
    let run = handfast_saga::begin(
        &definition,
        &Schema::compile_stored(&definition).unwrap(),
        None,
        Some(input),
    );
    let run = serde_json::to_value(run.unwrap()).unwrap();
    assert_eq!(run["input"], json!({ "n": null, "lines": [{ "count": 1 }, { "count": 5 }] }));
    let of =
        |at: usize| json!(["retry", "undo_retry", "responses"].map(|it| &run["branches"][at][it]));
    let responses = json!({ "refused": [402], "retry": [400] });
    assert_eq!(
        of(0),
        json!([{ "attempts": 1, "call_ms": 30_000 }, { "cap_ms": 60_000 }, responses])
    );
    assert_eq!(of(1), json!([null, null, null]));
    assert_eq!(of(2), json!([{ "attempts": 3, "call_ms": 30_000 }, null, null]));
    assert_eq!(run["branches"][1]["sql"][0][1], json!([{ "output": "input.n * 2" }]));
}

#[test]
fn every_template_of_names_is_split_as_before_and_escaped_text_stays_text() {
    let parts =
        ["{{", "}}", "{", "}", "'", "\"", "a", "a.b", ".", " ", "?", "*", "\\", "é", "{{'}}'}}"];
    let mut random = Random(7);
    for _ in 0..20_000 {
        let text: String = (0..random.below(9)).map(|_| random.pick(&parts)).collect();
        let new = segments(&text);
        let is_name = |it: &Piece<'_>| match it {
            Piece::Name(name) => name.root == "a" || name.root == "aa",
            _ => true,
        };
        if let Some(old) = pieces(&text).ok().filter(|old| old.iter().all(is_name)) {
            let as_piece = |segment| match segment {
                Segment::Text(text) => Piece::Text(text),
                Segment::Value(it) => Piece::Name(Placeholder::name(it).unwrap()),
            };
            assert_eq!(Vec::from_iter(new.unwrap().into_iter().map(as_piece)), old, "{text}");
        }
        let escaped = escape(&text);
        let as_text =
            |segment| if let Segment::Text(text) = segment { text } else { panic!("{text}") };
        assert_eq!(segments(&escaped).unwrap().into_iter().map(as_text).collect::<String>(), text);
    }
}
