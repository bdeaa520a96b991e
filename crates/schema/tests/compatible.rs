//! Pairs of schemas as people write them.

use handfast_schema::{Compatibility, Refused};
use serde_json::{Value, json};

use crate::{take, told, version};

/// An object with these properties and no others.
pub fn closed(properties: Value, required: Value) -> Value {
    json!({
        "type": "object",
        "properties": properties,
        "required": required,
        "additionalProperties": false,
    })
}

fn of_field(schema: Value) -> Value {
    closed(json!({ "f": schema }), json!([]))
}

#[test]
fn changes_that_are_compatible() {
    let text = || json!({ "type": "string" });
    for (old, new) in [
        (of_field(text()), closed(json!({ "f": text(), "note": text() }), json!([]))),
        (closed(json!({ "f": text() }), json!(["f"])), of_field(text())),
        (of_field(json!({ "type": "integer" })), of_field(json!({ "type": "number" }))),
        (of_field(text()), of_field(json!({ "type": ["string", "null"], "title": "F" }))),
        (of_field(json!({ "enum": ["a", "b"] })), of_field(json!({ "enum": ["a", "b", "c"] }))),
        (of_field(json!({ "const": "a" })), of_field(json!({ "enum": ["a", "b"] }))),
        (of_field(json!({ "enum": ["a", "bc"] })), of_field(json!({ "pattern": "^[a-z]+$" }))),
        (
            of_field(json!({ "type": "integer", "minimum": 1, "maximum": 5 })),
            of_field(json!({ "type": "integer", "exclusiveMinimum": 0, "maximum": 10 })),
        ),
        (of_field(json!({ "multipleOf": 0.1 })), of_field(json!({ "multipleOf": 0.01 }))),
        (
            of_field(json!({ "type": "string", "minLength": 2, "maxLength": 3 })),
            of_field(json!({ "type": "string", "maxLength": 5 })),
        ),
        (
            of_field(json!({ "type": "string", "format": "date", "pattern": "^2" })),
            of_field(json!({ "type": "string", "format": "date" })),
        ),
        (
            of_field(json!({ "items": text(), "minItems": 1, "uniqueItems": true })),
            of_field(json!({ "items": { "type": ["string", "number"] } })),
        ),
        (
            of_field(json!({ "prefixItems": [text()], "items": false })),
            of_field(json!({ "items": text() })),
        ),
        (
            closed(json!({}), json!([])),
            json!({ "type": "object", "patternProperties": { "^x-": text() } }),
        ),
        (of_field(text()), json!({ "anyOf": [{ "required": ["g"] }, of_field(text())] })),
        (
            of_field(json!({ "oneOf": [text(), { "type": "integer" }] })),
            of_field(json!({ "not": { "type": "null" } })),
        ),
        (
            closed(json!({ "f": { "const": 1 }, "g": text() }), json!(["f", "g"])),
            json!({
                "if": { "properties": { "f": { "const": 1 } } },
                "then": { "required": ["g"] },
                "else": false,
            }),
        ),
        (json!({ "x-owner": "billing", "description": "Old" }), json!(true)),
        (json!(false), of_field(text())),
    ] {
        assert_eq!(told(old.clone(), new.clone(), json!([])), [""; 0], "{old} {new}");
    }
}

#[test]
fn a_refusal_shows_the_place_and_an_event() {
    let new = closed(json!({ "total": { "type": "integer", "maximum": 1000 } }), json!([]));
    let old = closed(json!({ "total": { "type": "integer" } }), json!([]));
    assert_eq!(
        told(old, new, json!([])),
        ["version 2 cannot read all data of version 1: `/total` of the data: 1001 is greater \
             than the maximum of 1000 (`/properties/total/maximum` of its schema). Example: \
             {\"total\":1001}"]
    );
}

#[test]
fn a_refusal_says_what_to_change() {
    let old = closed(json!({ "a": true }), json!([]));
    let new = closed(json!({ "a": true, "b": true }), json!(["b"]));
    let why = told(old.clone(), new, json!([]));
    assert!(
        why[0].contains(r#"Add {"default": {"field": "/b", "value": …}} to `upcast`"#),
        "{why:?}"
    );
    let why = told(old, closed(json!({}), json!([])), json!([]));
    assert!(why[0].contains(r#"Add {"remove": {"field": "/a"}} to `upcast`"#), "{why:?}");
    // An old event can have any field that its schema does not forbid.
    let open = json!({ "type": "object" });
    let new = json!({ "type": "object", "properties": { "note": { "type": "string" } } });
    let why = told(open.clone(), new.clone(), json!([]));
    assert!(why[0].contains("does not declare `/note`"), "{why:?}");
    let remove = json!([{ "remove": { "field": "/note" } }]);
    assert_eq!(told(open, new, remove), [""; 0]);
}

#[test]
fn what_is_not_proved_is_refused() {
    let old = of_field(json!({ "type": "string", "pattern": "^(?=[a-z]{2})[a-z]+$" }));
    let pattern = json!({ "type": "string", "pattern": "^[a-z]{2,}$" });
    let why = told(old.clone(), of_field(pattern.clone()), json!([]));
    assert!(
        why[0].contains("may not be able to read") && why[0].contains("/properties/f"),
        "{why:?}"
    );
    let both = json!({ "anyOf": [old["properties"]["f"], pattern] });
    assert_eq!(told(old, of_field(both), json!([])), [""; 0]);
}

#[test]
fn each_mode_asks_its_own_question() {
    use Compatibility::*;
    let fields = |names: &[&str], required: &[&str]| {
        let properties = names.iter().map(|name| (name.to_string(), json!(true)));
        closed(Value::Object(properties.collect()), json!(required))
    };
    // Version 3 reads version 2 and not 1; version 2 reads version 3, and version 1 does not.
    let all = [fields(&["a", "b"], &[]), fields(&["a", "c"], &["a"]), fields(&["a", "c"], &["a"])];
    let pairs = |mode| {
        let versions = all.iter().map(|schema| version(schema.clone(), json!([])));
        match take(versions.collect(), mode) {
            Ok(_) => Vec::new(),
            Err(Refused::Incompatible(all)) => {
                all.iter().map(|pair| (pair.writer, pair.reader)).collect()
            }
            Err(refused) => panic!("{refused}"),
        }
    };
    for mode in [None, Backward, Forward, Full] {
        assert_eq!(pairs(mode), []);
    }
    assert_eq!(pairs(BackwardTransitive), [(1, 3)]);
    assert_eq!(pairs(ForwardTransitive), [(3, 1)]);
    assert_eq!(pairs(FullTransitive), [(1, 3), (3, 1)]);
    assert_eq!(
        serde_json::from_str::<Compatibility>("\"FULL_TRANSITIVE\"").unwrap(),
        FullTransitive
    );
}

#[test]
fn a_field_may_be_declared_where_it_changes_nothing() {
    let text = json!({ "type": "string" });
    let mut old = of_field(text.clone());
    old["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    let patterns = json!({ "type": "object", "patternProperties": { "^n": text } });
    let mut only_patterns = patterns.clone();
    only_patterns["additionalProperties"] = false.into();
    for (old, field) in [
        (old, json!({ "type": "string", "format": "uuid" })),
        (json!({ "type": "object", "additionalProperties": text }), text.clone()),
        (json!({ "additionalProperties": text }), json!({ "type": ["string", "null"] })),
        (patterns, text.clone()),
        (only_patterns, text.clone()),
    ] {
        let mut new = old.clone();
        new["properties"]["note"] = field;
        assert_eq!(told(old.clone(), new.clone(), json!([])), [""; 0], "{old} {new}");
        let list = |items| of_field(json!({ "type": "array", "items": items }));
        assert!(old.get("$schema").is_some() || told(list(old), list(new), json!([])).is_empty());
    }
}
