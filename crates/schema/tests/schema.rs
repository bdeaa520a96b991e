//! One schema and the data that it checks.

use handfast_schema::Schema;
use serde_json::{Value, json};

fn why(schema: Value, data: Value) -> Vec<String> {
    Schema::new(&schema).unwrap().check(&data, "the data").unwrap_err()
}

#[test]
fn data_that_does_not_fit_is_told_field_by_field() {
    let schema = json!({ "required": ["day"], "properties": { "day": { "format": "date" } } });
    assert_eq!(why(schema.clone(), json!({})), ["the data: \"day\" is a required property"]);
    let wrong = why(schema, json!({ "day": "tomorrow" }));
    assert_eq!(wrong, ["`/day` of the data: \"tomorrow\" is not a \"date\""]);
}

#[test]
fn a_schema_stays_inside_of_itself() {
    let refused = |schema| Schema::new(&schema).map(drop).unwrap_err();
    let why = refused(json!({ "items": { "$ref": "urn:line" } }));
    assert!(why.contains("\"urn:line\" is outside of the schema"), "{why}");
    let why = refused(json!({ "$schema": "urn:other" }));
    assert!(why.contains("urn:other"), "{why}");
}
