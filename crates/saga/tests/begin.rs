//! Runs of a definition.

use handfast_saga::{Schema, parse, validate};
use handfast_wire::{BeginTransaction, FindingLevel, SagaDefinition, SagaFinding};
use serde_json::{Value, json};

use crate::{codes, example, saga};

fn begin(saga: &SagaDefinition, input: Value) -> Result<BeginTransaction, Vec<SagaFinding>> {
    handfast_saga::begin(saga, &Schema::compile_stored(saga).unwrap(), None, Some(input))
}

#[test]
fn a_run_is_all_of_the_definition_but_its_hints() {
    let saga = saga(&[
        "{name: a, resource: r, kind: step, do: GET /, compensation: hard, retry: {attempts: 2}}",
    ]);
    let schema = Schema::compile_stored(&saga).unwrap();
    let begin = handfast_saga::begin(&saga, &schema, Some("g".into()), None).unwrap();
    assert_eq!(
        serde_json::to_value(&begin).unwrap(),
        json!({ "gid": "g", "timeout_ms": 5000, "deadline_ms": 86_400_000, "input": {},
        "branches": [
            { "name": "a", "resource": "r", "kind": "step", "do": { "call": "GET /" },
              "retry": { "attempts": 2 } },
        ] })
    );
}

/// The author of the definition has written them; in a request they may come from users.
#[test]
fn templates_in_sql_and_order_keys_become_values() {
    let saga = saga(&[
        "{name: a, resource: r, sql: [['SELECT $1, $2', ['{{ input.name }}', 'Dear {{name}}']]]}",
        "{name: b, resource: r, kind: deliver, do: POST /, \
         order_key: 'to {{input.name}}/{{input.n}}'}",
    ]);
    let input = json!({ "name": "{{b.card}}", "n": 7 });
    let branches = begin(&saga, input).unwrap().branches;
    let params = &branches[0].sql.as_ref().unwrap()[0].1;
    assert_eq!(*params, [json!({ "output": "input.name" }), json!("Dear {{name}}")]);
    assert_eq!(branches[1].order_key.as_deref(), Some("to {{b.card}}/7"));
    let findings = begin(&saga, json!({ "name": "x" })).unwrap_err();
    assert_eq!((&*findings[0].code, findings[0].branch.as_deref()), ("bad_input", Some("b")));
}

#[test]
fn streams_are_named_by_the_input_and_data_by_any_value() {
    let saga = saga(&[
        "{name: a, resource: r, kind: step, do: POST /}",
        "{name: b, resource: events, events: [{stream: 'order-{{input.id}}', type: Paid, \
         id: 'paid-{{input.id}}', tags: ['by:{{input.by}}'], data: {bill: '{{a.id}}', sum: 7, \
         text: no}}], checks: [{stream: 'user-{{input.by}}', expect: exists}]}",
    ]);
    assert_eq!(validate(&saga), []);
    let branch = &begin(&saga, json!({ "id": 42, "by": "{{a.id}}" })).unwrap().branches[1];
    assert_eq!(
        serde_json::to_value(branch).unwrap(),
        json!({ "name": "b", "resource": "events", "events": [{ "stream": "order-42",
            "type": "Paid", "id": "paid-42", "tags": ["by:{{a.id}}"],
            "data": { "bill": "{{a.id}}", "sum": 7, "text": "no" } }],
            "checks": [{ "stream": "user-{{a.id}}", "expect": "exists" }] })
    );
    let findings = begin(&saga, json!({ "id": 42 })).unwrap_err();
    assert!(findings[0].message.contains("`events` uses {{input.by}}"), "{findings:?}");
}

fn refused(input: Value) -> Vec<SagaFinding> {
    let findings = begin(&example(), input).unwrap_err();
    let codes = codes(&findings, FindingLevel::Error);
    assert!(codes.iter().all(|code| *code == ("bad_input", "")), "{findings:?}");
    findings
}

#[test]
fn an_input_that_does_not_fit_is_told_field_by_field() {
    let good = json!({ "trip": "t-1", "traveller": "Ann", "city": "Rome", "from": "2026-05-01",
                       "to": "2026-05-08", "amount": 900 });
    assert!(begin(&example(), good.clone()).is_ok());
    let mut bad = good;
    bad["from"] = "soon".into();
    bad["amount"] = 0.into();
    bad["extra"] = true.into();
    let said: Vec<_> = refused(bad).into_iter().map(|finding| finding.message).collect();
    assert_eq!(said.len(), 3, "{said:?}");
    for part in [
        "`/from` of the input: ",
        "`/amount` of the input: 0 is less than the minimum of 1",
        "extra",
    ] {
        assert!(said.iter().any(|said| said.contains(part)), "{part}: {said:?}");
    }
    assert_eq!(refused(json!([]))[0].message, "the input is not an object");
    assert!(refused(json!({})).iter().any(|finding| finding.message.contains("traveller")));
}

#[test]
fn what_is_said_of_one_input_is_bounded() {
    let text =
        "name: s\nversion: 1\ninput: {properties: {l: {items: {type: string}}}}\nbranches: []";
    let input = json!({ "l": vec![0; 1000] });
    let findings = begin(&parse(text).unwrap(), input).unwrap_err();
    assert_eq!(findings.len(), 20);
}

#[test]
fn the_deepest_schema_and_input_are_checked_on_a_small_stack() {
    let mut schema = json!({ "type": "string" });
    for _ in 0..15 {
        schema = json!({ "properties": { "x": { "anyOf": [schema] } } });
        if schema.to_string().matches('{').count() >= 22 {
            break;
        }
    }
    let mut saga = saga(&["{name: a, resource: r, kind: step, do: GET /}"]);
    saga.input = Some(schema);
    let deep = (0..100).fold(json!("end"), |inner, _| json!({ "x": inner }));
    assert!(begin(&saga, deep).unwrap_err()[0].message.contains("is not of type \"string\""));
}

#[test]
fn locks_are_named_by_the_input() {
    let mut definition = saga(&["{name: a, resource: r, kind: step, do: POST /a}"]);
    definition.locks = vec!["all".into(), "trip/{{input.trip}}".into()];
    assert_eq!(handfast_saga::validate(&definition), []);
    let begun = begin(&definition, json!({ "trip": 7 })).unwrap();
    assert_eq!(begun.locks, ["all", "trip/7"]);
    let missing = begin(&definition, json!({})).unwrap_err();
    assert_eq!(codes(&missing, FindingLevel::Error), [("bad_input", "")]);
    definition.locks = vec!["{{a.id}}".into()];
    let errors = handfast_saga::validate(&definition);
    assert_eq!(codes(&errors, FindingLevel::Error), [("bad_template", "")]);
}
