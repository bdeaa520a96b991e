//! Schemas and inputs that were written to be slow, and those that look so and are not.

use handfast_saga::Schema;
use handfast_wire::{SagaDefinition, SagaFinding};
use serde_json::{Value, json};

use crate::saga;

fn with(schema: Value) -> SagaDefinition {
    let mut saga = saga(&["{name: a, resource: r, kind: step, do: GET /}"]);
    saga.input = Some(schema);
    saga
}

fn begin(schema: Value, input: Value) -> Result<(), Vec<SagaFinding>> {
    let saga = with(schema);
    let schema = Schema::compile_stored(&saga).unwrap_or_else(|bad| panic!("{}", bad.message));
    handfast_saga::begin(&saga, &schema, None, Some(input)).map(drop)
}

/// If each alternative told an error for each item, they would not fit into memory.
#[test]
fn alternatives_times_items_are_checked_in_little_memory() {
    let alternatives = vec![json!({ "type": "string" }); 2_500];
    for schema in [
        json!({ "properties": { "l": { "items": { "anyOf": alternatives } } } }),
        json!({ "properties": { "l": { "anyOf": vec![json!({ "items": false }); 2_500] } } }),
    ] {
        let findings = begin(schema, json!({ "l": vec![0; 15_000] })).unwrap_err();
        assert_eq!(findings.len(), 1);
        assert!(findings[0].message.contains("too large to say where"), "{findings:?}");
    }
}

#[test]
fn a_large_schema_takes_a_small_input() {
    let schema = json!({ "properties": { "l": { "enum": (0..9_000).collect::<Vec<_>>() } } });
    assert_eq!(begin(schema, json!({ "l": 5 })), Ok(()));
}

#[test]
fn a_schema_that_would_need_much_memory_is_refused() {
    let patterns: Vec<_> = (0..101).map(|i| json!({ "pattern": format!("^a{i}$") })).collect();
    let large: Vec<_> =
        (0..5).map(|i| json!({ "pattern": format!(r"^\p{{L}}[\p{{L}} ]{{1,5{i}}}$") })).collect();
    for bad in [
        json!({ "enum": vec![0; 10_000] }),
        json!({ "anyOf": patterns }),
        json!({ "anyOf": large }),
        json!({ "patternProperties": { r"^\p{L}{1,1000}\p{L}{1,1000}$": true } }),
    ] {
        let bad = Schema::compile_new(&with(bad)).map(drop).unwrap_err();
        assert!(bad.code == "bad_schema" && bad.message.chars().count() < 500, "{}", bad.message);
    }
    assert!(Schema::compile_new(&with(json!({ "anyOf": large[..3] }))).is_ok());
}

/// It was taken when there were no such limits, and has run ever since.
#[test]
fn a_large_schema_that_is_kept_runs() {
    let name = json!({ "type": "string", "pattern": r"^\p{L}[\p{L} ]{1,50}$" });
    let fields = ["first", "middle", "last", "city", "street"];
    let properties: serde_json::Map<_, _> =
        fields.iter().map(|field| (field.to_string(), name.clone())).collect();
    let schema = json!({ "properties": properties });
    assert!(Schema::compile_new(&with(schema.clone())).is_err());
    let order = |first: &str| json!({ "first": first, "note": "x".repeat(20_000) });
    assert_eq!(begin(schema.clone(), order("Zoë Ann")), Ok(()));
    assert!(begin(schema, order("7")).is_err());
}

#[test]
fn sums_of_money_are_multiples_of_a_cent() {
    let schema = json!({ "properties": { "amount": { "multipleOf": 0.01 } } });
    for amount in [json!(19.99), json!(4.35), json!(0.07), json!(1_070_468.14), json!(100)] {
        assert_eq!(begin(schema.clone(), json!({ "amount": amount })), Ok(()), "{amount}");
    }
    let findings = begin(schema, json!({ "amount": 19.995 })).unwrap_err();
    assert_eq!(findings[0].message, "`/amount` of the input: 19.995 is not a multiple of 0.01");
}
