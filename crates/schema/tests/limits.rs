//! The work that comparisons and upcasts may do.

use std::cell::Cell;

use handfast_schema::{Compatibility, Declared, Versions};
use serde_json::{Map, Value, json};

use crate::{compatible::closed, take, told, version};

/// Each version renames the field of the one before it.
fn renamed(count: usize) -> Declared {
    let versions = (0..count).map(|n| {
        let (old, new) = (format!("/f{}", n.wrapping_sub(1)), format!("f{n}"));
        let steps = json!([{ "rename": { "field": old, "to": new } }]);
        let schema = closed(json!({ &new: { "type": "string" } }), json!([new]));
        version(schema, if n == 0 { json!([]) } else { steps })
    });
    Declared {
        event_type: "T".into(),
        compatibility: Default::default(),
        versions: versions.collect(),
    }
}

/// Every piece of work asks whether it is cancelled, so the questions measure it.
fn work(declared: &Declared, known: &Versions) -> usize {
    let asked = Cell::new(0);
    declared.after_unless(known, &|| asked.replace(asked.get() + 1) == usize::MAX).unwrap();
    asked.get()
}

#[test]
fn each_version_costs_the_same_however_many_are_before_it() {
    let [few, many] = [5, 41].map(|count| work(&renamed(count), &Versions::default()));
    assert!(many < few * 12, "{few} and {many}");
    let known = renamed(40).after(&Versions::default()).unwrap();
    let stored = Versions::stored(known.all().cloned()).unwrap();
    assert!(work(&renamed(41), &stored) < few);
}

#[test]
fn a_version_that_was_not_compared_is_no_shortcut() {
    let of = |kind: &str| version(json!({ "type": kind }), json!([]));
    let versions = vec![of("string"), of("integer"), of("number")];
    assert!(take(versions, Compatibility::BackwardTransitive).is_err());
}

#[test]
fn cancelled_work_ends_and_proves_nothing() {
    let asked = Cell::new(0);
    let is_cancelled = || asked.replace(asked.get() + 1) > 50;
    let refused = renamed(100).after_unless(&Versions::default(), &is_cancelled).err().unwrap();
    assert!(refused.to_string().contains("too much work") && asked.get() < 200, "{refused}");
}

#[test]
fn an_upcast_cannot_multiply_an_event() {
    let large = "x".repeat(500_000);
    let each = |step: Value| json!([{ "each": { "field": "/l", "steps": [step] } }]);
    let deeper = json!({ "move": { "field": "/l", "to": "/l/l/l/l/l/l/l/l" } });
    for steps in [
        each(json!({ "default": { "field": "/b", "value": large } })),
        each(json!({ "convert": { "field": "/a", "to": "number", "else": large } })),
        each(json!({ "rename": { "field": "/a", "to": large } })),
        json!(vec![deeper; 100]),
    ] {
        let versions = vec![version(json!(true), json!([])), version(json!(true), steps)];
        let versions = take(versions, Compatibility::None).unwrap();
        let data = json!({ "l": vec![json!({ "a": null }); 2_000] }).to_string();
        assert!(versions.upcast(&data, 1, 2).unwrap_err().to_string().contains("16 MiB"));
        assert!(versions.check_stored(&data, 1, 1).is_err());
    }
}

#[test]
fn examples_stay_small() {
    let lists = (0..5)
        .fold(json!(true), |items, _| json!({ "minItems": 1000, "type": "array", "items": items }));
    let objects = (0..5).fold(json!(true), |others, _| {
        json!({ "minProperties": 1000, "type": "object", "additionalProperties": others })
    });
    for old in [lists, objects] {
        assert_eq!(told(old, Map::new().into(), json!([])), [""; 0]);
    }
}
