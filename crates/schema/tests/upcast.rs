//! Upcasters: what they do to data, and what is proved about them.

use handfast_schema::{Compatibility, Refused, Version, Versions};
use serde_json::{Value, json};

use crate::{compatible::closed, take, told, version};

/// Applies steps to data of the first version.
fn upcast(steps: Value, data: &str) -> String {
    let versions = vec![version(json!(true), json!([])), version(json!(true), steps)];
    let versions = take(versions, Compatibility::None).unwrap_or_else(|why| panic!("{why:?}"));
    versions.upcast(data, 1, 2).unwrap().into_owned()
}

#[test]
fn each_step_does_its_work() {
    let of_element = json!([{ "rename": { "field": "/q", "to": "n" } }]);
    for (steps, data, expected) in [
        (json!({ "rename": { "field": "/a", "to": "b" } }), r#"{"a":1,"c":2}"#, r#"{"c":2,"b":1}"#),
        (json!({ "rename": { "field": "/a", "to": "b" } }), r#"{"b":1}"#, r#"{"b":1}"#),
        (
            json!({ "move": { "field": "/street", "to": "/address/street" } }),
            r#"{"street":"Elm"}"#,
            r#"{"address":{"street":"Elm"}}"#,
        ),
        (json!({ "move": { "field": "/a", "to": "/a/b" } }), r#"{"a":[1]}"#, r#"{"a":{"b":[1]}}"#),
        (
            json!({ "move": { "field": "/a", "to": "/b/c" } }),
            r#"{"a":1,"b":2}"#,
            r#"{"b":2,"a":1}"#,
        ),
        (json!({ "default": { "field": "/a", "value": null } }), "{}", r#"{"a":null}"#),
        (json!({ "default": { "field": "/a", "value": 1 } }), r#"{"a":null}"#, r#"{"a":null}"#),
        (json!({ "default": { "field": "/a/b", "value": 1 } }), r#"{"c":{}}"#, r#"{"c":{}}"#),
        (json!({ "remove": { "field": "/a~1b" } }), r#"{"a/b":1}"#, "{}"),
        (
            json!({ "split": { "field": "/name", "at": " ", "into": ["/first", "/last"] } }),
            r#"{"name":"Ana María López"}"#,
            r#"{"first":"Ana","last":"María López"}"#,
        ),
        (
            json!({ "split": { "field": "/name", "at": " ", "into": ["/name", "/last"] } }),
            r#"{"name":"Plato"}"#,
            r#"{"name":"Plato"}"#,
        ),
        (
            json!({ "each": { "field": "/l", "steps": of_element } }),
            r#"{"l":[{"q":1},2,{"q":3}]}"#,
            r#"{"l":[{"n":1},2,{"n":3}]}"#,
        ),
    ] {
        assert_eq!(upcast(json!([steps]), data), expected, "{steps}");
    }
}

#[test]
fn values_are_converted_or_stay() {
    for (to, from, expected) in [
        ("number", r#""0012.50""#, "12.50"),
        ("number", r#""-0""#, "-0"),
        ("number", r#"" 12 ""#, "12"),
        ("number", r#""+5""#, "5"),
        ("number", r#"".5""#, "0.5"),
        ("number", r#""1,200""#, r#""1,200""#),
        ("number", r#""+-5""#, r#""+-5""#),
        ("number", r#""1e""#, r#""1e""#),
        ("boolean", r#""TRUE ""#, "true"),
        ("number", r#""1e999""#, r#""1e999""#),
        ("number", "null", "null"),
        ("integer", r#""007""#, "7"),
        ("integer", r#""1.0""#, "1"),
        ("integer", r#""1.000""#, r#""1.000""#),
        ("integer", r#""1.5""#, r#""1.5""#),
        ("integer", "1.5", "1.5"),
        ("string", "1.50", r#""1.50""#),
        ("string", "true", r#""true""#),
        ("boolean", r#""false""#, "false"),
        ("boolean", "0", "0"),
    ] {
        let steps = json!([{ "convert": { "field": "/v", "to": to } }]);
        let data = upcast(steps, &format!("{{\"v\":{from}}}"));
        assert_eq!(data, format!("{{\"v\":{expected}}}"), "{from} to {to}");
    }
    let steps = json!([{ "convert": { "field": "/v", "to": "number", "else": null } }]);
    assert_eq!(upcast(steps, r#"{"v":"many"}"#), r#"{"v":null}"#);
}

/// A parser would round these numbers.
#[test]
fn numbers_keep_all_their_digits() {
    let digits = "12345678901234567890.123456789012345678901234567890";
    let data = format!(r#"{{"a":{digits},"b":[ {digits} ],"c":"{digits}"}}"#);
    let steps = json!([
        { "move": { "field": "/b", "to": "/x/b" } },
        { "convert": { "field": "/a", "to": "string" } },
        { "convert": { "field": "/c", "to": "number" } },
    ]);
    let expected = format!(r#"{{"a":"{digits}","c":{digits},"x":{{"b":[ {digits} ]}}}}"#);
    assert_eq!(upcast(steps, &data), expected);
    let text =
        format!(r#"{{"schema":true,"upcast":[{{"default":{{"field":"/d","value":{digits}}}}}]}}"#);
    let mut versions = Versions::default();
    versions.take(version(json!(true), json!([])), Compatibility::None).unwrap();
    versions.take(serde_json::from_str(&text).unwrap(), Compatibility::None).unwrap();
    assert_eq!(versions.upcast("{}", 1, 2).unwrap(), format!(r#"{{"d":{digits}}}"#));
}

/// An order in three versions.
fn orders() -> Vec<Version> {
    let lines = |name: &str| {
        let line = closed(json!({ name: { "type": "integer" } }), json!([name]));
        json!({ "type": "array", "items": line })
    };
    let text = json!({ "type": "string" });
    vec![
        version(
            closed(
                json!({ "total_price": text, "name": text, "lines": lines("qty") }),
                json!(["total_price", "name"]),
            ),
            json!([]),
        ),
        version(
            closed(
                json!({
                    "total": { "type": ["number", "null"] },
                    "name": text,
                    "lines": lines("quantity"),
                }),
                json!(["total", "name"]),
            ),
            json!([
                { "rename": { "field": "/total_price", "to": "total" } },
                { "convert": { "field": "/total", "to": "number", "else": null } },
                { "each": { "field": "/lines", "steps": [
                    { "rename": { "field": "/qty", "to": "quantity" } },
                ] } },
            ]),
        ),
        version(
            closed(
                json!({
                    "total": { "type": ["number", "null"] },
                    "currency": { "enum": ["EUR", "USD"] },
                    "customer": closed(json!({ "first": text, "last": text }), json!(["first"])),
                    "lines": lines("quantity"),
                }),
                json!(["total", "currency", "customer"]),
            ),
            json!([
                { "default": { "field": "/currency", "value": "EUR" } },
                { "split": {
                    "field": "/name",
                    "at": " ",
                    "into": ["/customer/first", "/customer/last"],
                } },
            ]),
        ),
    ]
}

#[test]
fn an_event_of_the_first_version_is_read_as_one_of_the_third() {
    let versions = take(orders(), Compatibility::default()).unwrap_or_else(|why| panic!("{why:?}"));
    let old = r#"{"total_price":"19.90","name":"Ann Lee","lines":[{"qty":2}]}"#;
    versions.check(1, old).unwrap();
    let new = versions.upcast(old, 1, 3).unwrap();
    assert_eq!(
        new,
        concat!(
            r#"{"lines":[{"quantity":2}],"total":19.90,"currency":"EUR","#,
            r#""customer":{"first":"Ann","last":"Lee"}}"#
        )
    );
    versions.check(3, &new).unwrap();
    assert_eq!(versions.upcast(&new, 3, 2).unwrap(), new);
}

/// Each step of the upcasters is needed.
#[test]
fn a_step_that_is_missing_is_found_with_an_event() {
    for (index, steps) in orders().iter().map(|version| version.upcast.len()).enumerate() {
        for missing in 0..steps {
            let mut versions: Vec<_> = orders().into_iter().take(index + 1).collect();
            versions[index].upcast.remove(missing);
            let refused = take(versions, Compatibility::default()).err().unwrap();
            let Refused::Incompatible(found) = &refused else { panic!("{refused}") };
            assert!(
                found[0].example.is_some(),
                "step {missing} of version {}: {refused}",
                index + 1
            );
        }
    }
}

#[test]
fn a_text_that_is_no_number_needs_another_value() {
    let field = |schema: Value| json!({ "type": "object", "properties": { "v": schema } });
    let convert = json!([{ "convert": { "field": "/v", "to": "number" } }]);
    let why = told(field(json!({ "type": "string" })), field(json!({ "type": "number" })), convert);
    assert!(
        why[0].contains("Example: {\"v\":\"\"}") || why[0].contains("Example: {\"v\":\"a\"}"),
        "{why:?}"
    );
    for old in [json!({ "enum": ["1", "2.5", 3] }), json!({ "type": "number" })] {
        let convert = json!([{ "convert": { "field": "/v", "to": "number" } }]);
        assert_eq!(told(field(old), field(json!({ "type": "number" })), convert), [""; 0]);
    }
}

/// A text has no fields, so `a` stays.
#[test]
fn what_a_step_cannot_do_is_not_promised() {
    let old = |b: Value| closed(json!({ "a": { "type": "string" }, "b": b }), json!([]));
    let new = closed(json!({ "b": true }), json!([]));
    let steps = json!([{ "move": { "field": "/a", "to": "/b/c" } }]);
    let why = told(old(json!({ "type": "string" })), new.clone(), steps.clone());
    assert!(why[0].contains("'a' was unexpected"), "{why:?}");
    assert_eq!(told(old(json!({ "type": "object" })), new, steps), [""; 0]);
}

#[test]
fn a_wrong_declaration_is_refused() {
    let refused = |steps: Value| {
        let versions = vec![version(json!(true), json!([])), version(json!(true), steps)];
        take(versions, Compatibility::None).err().unwrap().to_string()
    };
    let why = refused(json!([{ "rename": { "field": "/a", "to": "/b" } }]));
    assert_eq!(why, "`rename` takes a name, not the pointer \"/b\"; use `move`");
    let why = refused(json!([{ "split": { "field": "/a", "at": "", "into": ["/b", "/c"] } }]));
    assert!(why.contains("`at` of `split` is empty"), "{why}");
    for (steps, why) in [
        (r#"[{"remove":{"field":"a"}}]"#, "must begin with `/`"),
        (r#"[{"remove":{"field":"/a","x":1}}]"#, "unknown field `x`"),
        (r#"[{"drop":{"field":"/a"}}]"#, "unknown variant `drop`"),
    ] {
        let text = format!(r#"{{"schema":true,"upcast":{steps}}}"#);
        let error = serde_json::from_str::<Version>(&text).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn a_field_is_moved_within_an_object_that_may_be_missing() {
    let with = |name: &str| {
        let address = closed(json!({ name: { "type": "string" } }), json!([name]));
        closed(json!({ "a": address, "b": { "anyOf": [address, { "type": "null" }] } }), json!([]))
    };
    let rename = json!({ "rename": { "field": "/a/street", "to": "road" } });
    for step in [
        json!({ "rename": { "field": "/b/street", "to": "road" } }),
        json!({ "move": { "field": "/b/street", "to": "/b/road" } }),
    ] {
        assert_eq!(told(with("street"), with("road"), json!([rename, step])), [""; 0]);
    }
}
