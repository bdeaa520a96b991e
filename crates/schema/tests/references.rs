//! References, look-around and formats, as generators of schemas write them.

use handfast_schema::{Schema, Types};
use serde_json::{Map, Value, json};

use crate::{compatible::closed, told};

const DRAFT_7: &str = "http://json-schema.org/draft-07/schema#";

#[track_caller]
fn separates(schema: Value, good: Value, bad: Value) -> String {
    let compiled = Schema::new(&schema).unwrap_or_else(|why| panic!("{why}: {schema}"));
    assert_eq!(compiled.check(&good, "it"), Ok(()), "{schema}");
    compiled.check(&bad, "it").unwrap_err().join("; ")
}

fn refused(schema: Value) -> String {
    Schema::new(&schema).map(drop).unwrap_err()
}

fn to(name: impl ToString) -> Value {
    json!({ "$ref": format!("#/$defs/{}", name.to_string()) })
}

fn tree(node: Value) -> Value {
    let mut node = closed(node, json!([]));
    node["properties"]["children"] = json!({ "type": "array", "items": to("Node") });
    json!({ "$defs": { "Node": node }, "$ref": "#/$defs/Node" })
}

#[test]
fn every_form_of_reference_within_the_document_is_followed() {
    let text = json!({ "type": "string" });
    for schema in [
        json!({ "$defs": { "a": text }, "items": to("a") }),
        json!({ "$defs": { "a/b c": text }, "items": to("a~1b%20c") }),
        json!({ "$defs": { "a": { "$anchor": "t", "type": "string" } },
                "items": { "$ref": "#t" } }),
        json!({ "components": { "a": text }, "items": { "$ref": "#/components/a" } }),
        json!({ "$defs": { "a": true }, "items": { "$ref": "#/$defs/a", "type": "string" } }),
        json!({ "$id": "https://example.com/x/root", "items": { "$ref": "a" },
                "$defs": { "a": { "$id": "a", "$ref": "#/$defs/b", "$defs": { "b": text } } } }),
        json!({ "$dynamicAnchor": "t", "type": ["array", "string"],
                "items": { "$dynamicRef": "#t" } }),
        // Draft 7 ignores what is beside a reference.
        json!({ "$schema": DRAFT_7, "definitions": { "a": text },
                "items": { "$ref": "#/definitions/a", "maxLength": 0 } }),
        json!({ "$schema": DRAFT_7, "$ref": "#/definitions/a", "definitions": {
                "a": { "type": ["array", "string"], "items": { "$ref": "#" } } } }),
    ] {
        assert!(separates(schema, json!(["a"]), json!([1])).contains("`/0` of it"));
    }
    let named = json!({ "properties": { "$ref": text }, "examples": [{ "$ref": "elsewhere" }] });
    separates(named, json!({ "$ref": "a" }), json!({ "$ref": 1 }));
    let deep =
        |n: Value| (0..60).fold(json!({ "n": n }), |child, _| json!({ "children": [child] }));
    separates(tree(json!({ "n": text })), deep("a".into()), deep(1.into()));
}

#[test]
fn a_reference_that_leads_out_or_in_a_circle_is_refused() {
    for (schema, why) in [
        (json!({ "$ref": "other.json#/a" }), "never fetched"),
        (json!({ "items": to("line") }), "leads to no schema"),
        (json!({ "$ref": 1 }), "not a text"),
        (json!({ "$defs": { "a": { "not": to("b") }, "b": to("a") }, "items": to("a") }), "circle"),
    ] {
        assert!(refused(schema.clone()).contains(why), "{schema}");
    }
}

#[test]
fn references_cannot_multiply_the_work() {
    let chain = |count: usize, link: &dyn Fn(Value) -> Value| {
        let mut all: Map<_, _> = (0..count).map(|n| (n.to_string(), link(to(n + 1)))).collect();
        all.insert(count.to_string(), json!({ "type": "string" }));
        json!({ "$defs": all, "$ref": "#/$defs/0" })
    };
    assert!(
        refused(chain(30, &|next| json!({ "allOf": [next, next] }))).contains("1000 references")
    );
    let nested = |leaf: Value| (0..100).fold(leaf, |inner, _| json!([inner]));
    let twice = |next| json!({ "anyOf": [{ "items": next }, { "items": next, "minItems": 1 }] });
    separates(chain(100, &twice), nested("a".into()), nested(1.into()));
    let long = chain(499, &|next| json!({ "type": "array", "items": next }));
    separates(long.clone(), json!([[]]), json!([[1]]));
    let mut other = long.clone();
    other["maxItems"] = 1.into();
    assert_eq!(told(long, other, json!([])).len(), 1);
}

#[test]
fn versions_with_references_are_compared() {
    let (text, number) = (json!({ "type": "string" }), json!({ "type": "number" }));
    let old = tree(json!({ "n": text }));
    assert_eq!(told(old.clone(), tree(json!({ "n": text, "m": number })), json!([])), [""; 0]);
    assert!(told(old.clone(), tree(json!({ "n": number })), json!([]))[0].contains("Example"));
    // The step reaches the root of the tree only.
    let rename = json!([{ "rename": { "field": "/n", "to": "m" } }]);
    assert!(told(old.clone(), tree(json!({ "m": text })), rename.clone())[0].contains("children"));
    assert_eq!(told(old, tree(json!({ "m": text, "n": text })), rename), [""; 0]);
    let order = |name: &str| {
        let mut order =
            closed(json!({ "lines": { "type": "array", "items": to("Line") } }), json!([]));
        order["$defs"] = json!({ "Line": closed(json!({ name: text }), json!([name])) });
        order
    };
    let steps = json!([{ "rename": { "field": "/sku", "to": "item" } }]);
    let each = json!([{ "each": { "field": "/lines", "steps": steps } }]);
    assert_eq!(told(order("sku"), order("item"), each), [""; 0]);
    assert!(told(order("sku"), order("item"), json!([]))[0].contains("Example"));
}

#[test]
fn patterns_may_look_ahead() {
    let of = |pattern: &str| json!({ "type": "string", "pattern": pattern });
    let email = of(r"^(?!\.)(?!.*\.\.)[\w.+-]+@([a-z0-9-]+\.)+[a-z]{2,}$");
    let host = of(r"^(?=.{1,253}\.?$)[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?(?:\.[a-z0-9]+)*\.?$");
    separates(email.clone(), "a.b@example.com".into(), "a..b@example.com".into());
    separates(host.clone(), "example.com".into(), "a.".repeat(130).into());
    separates(of(r"^P(?:\d+W|(?=\d|T\d)(\d+D)?(T(?=\d)\d+H)?)$"), "P1DT2H".into(), "P1DT".into());
    let names = json!({ "patternProperties": { "^(?!x-)": false } });
    separates(names, json!({ "x-a": 1 }), json!({ "a": 1 }));
    let old = closed(json!({ "e": email, "a": host, "b": host, "c": host, "d": host }), json!([]));
    let mut new = old.clone();
    new["properties"]["f"] = email.clone();
    assert_eq!(told(old, new, json!([])), [""; 0]);

    // What is not known to match is refused, also under `not`.
    let why = separates(json!({ "not": email }), "a".into(), "a".repeat(10_001).into());
    assert!(why.contains("10000 bytes"), "{why}");
    separates(of("^(?:(?=a)a|a)*$"), "aa".into(), ("a".repeat(60) + "b").into());
    assert!(refused(of("(?=a(?!b))")).contains("within another"));
    assert!(refused(of(r"(?=a)(a)\1")).contains("back-reference"));
}

#[test]
fn a_schema_can_turn_formats_off() {
    let time = json!({ "type": "string", "format": "date-time" });
    let mut local = time.clone();
    local["x-check-formats"] = false.into();
    let (naive, both) = ("2026-01-31T12:00:00", json!({ "properties": { "a": local, "b": time } }));
    separates(both, json!({ "a": naive }), json!({ "b": naive }));
    let all = json!({ "x-check-formats": false, "$defs": { "t": time }, "items": to("t") });
    separates(all.clone(), json!([naive]), json!([1]));
    assert_eq!(told(json!({ "items": time }), all.clone(), json!([])), [""; 0]);
    assert!(told(all, json!({ "items": time }), json!([]))[0].contains("Example"));
}

#[test]
fn types_are_found_through_references_and_alternatives() {
    let types =
        Types::of(&tree(json!({ "zip": { "anyOf": [{ "enum": ["1"] }, { "type": "null" }] } })));
    let path = ["children".into(), 3.into(), "zip".into()];
    let allowed = ["string", "null", "number"].map(|kind| types.allows(&path, kind));
    assert_eq!(allowed, [true, true, false]);
}
