//! Random pairs of schemas, with random data. Another validator says who is right.

use handfast_schema::{Compatibility, Refused};
use serde_json::{Map, Value, json};

use crate::{take, version};

/// Random numbers that are the same in each run.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0.wrapping_mul(0x2545_F491_4F6C_DD1D) >> 33) as usize % end
    }

    fn one<T: Clone>(&mut self, of: &[T]) -> T {
        of[self.below(of.len())].clone()
    }

    fn some<T>(&mut self, max: usize, mut make: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.below(max + 1)).map(|_| make(self)).collect()
    }
}

const NAMES: [&str; 4] = ["a", "b", "c", "x1"];

fn scalar(random: &mut Random) -> Value {
    random.one(&[
        json!(null),
        json!(true),
        json!(0),
        json!(1),
        json!(2),
        json!(-3),
        json!(10),
        json!(0.5),
        json!(1.0),
        json!(0.07),
        json!(""),
        json!("a"),
        json!("ab"),
        json!("abcd"),
        json!("12"),
        json!("true"),
        json!("2024-02-29"),
        json!("a b"),
    ])
}

fn data(random: &mut Random, depth: usize) -> Value {
    match random.below(if depth == 0 { 3 } else { 6 }) {
        0..3 => scalar(random),
        3 => Value::Array(random.some(3, |random| data(random, depth - 1))),
        _ => object(random, depth),
    }
}

fn object(random: &mut Random, depth: usize) -> Value {
    let fields = random
        .some(4, |random| (random.one(&NAMES).to_owned(), data(random, depth.saturating_sub(1))));
    Value::Object(fields.into_iter().collect())
}

fn schema(random: &mut Random, depth: usize) -> Value {
    if random.below(12) == 0 {
        return random.one(&[json!(true), json!(false), json!({})]);
    }
    let mut schema = Map::new();
    if random.below(3) > 0 {
        let kinds = ["string", "integer", "number", "boolean", "null", "array", "object"];
        let kind = random.one(&kinds);
        let kind = match random.below(3) {
            0 if kind != "null" => json!([kind, "null"]),
            _ => json!(kind),
        };
        schema.insert("type".into(), kind);
    }
    for _ in 0..1 + random.below(3) {
        let (name, value) = keyword(random, depth);
        schema.insert(name.into(), value);
    }
    schema.into()
}

fn keyword(random: &mut Random, depth: usize) -> (&'static str, Value) {
    let size = json!(random.below(4));
    let number = random.one(&[json!(0), json!(1), json!(2), json!(10), json!(0.5), json!(-3)]);
    match random.below(if depth == 0 { 13 } else { 27 }) {
        0 => ("minimum", number),
        1 => ("maximum", number),
        2 => ("exclusiveMinimum", number),
        3 => ("exclusiveMaximum", number),
        4 => ("multipleOf", random.one(&[json!(1), json!(2), json!(3), json!(0.5), json!(0.01)])),
        5 => ("minLength", size),
        6 => ("maxLength", size),
        7 => ("pattern", random.one(&["^a", "^[a-z]+$", "b", "^[0-9]+$", "^.{2}$"]).into()),
        8 => ("format", random.one(&["date", "date-time", "email", "unknown"]).into()),
        9 => ("const", scalar(random)),
        10 | 11 => {
            let mut values = vec![scalar(random)];
            values.extend(random.some(3, scalar));
            values.dedup();
            ("enum", unique(values))
        }
        12 => ("title", "A title".into()),
        13..17 => {
            let fields =
                random.some(3, |random| (random.one(&NAMES).to_owned(), schema(random, depth - 1)));
            ("properties", Value::Object(fields.into_iter().collect()))
        }
        17 => ("required", unique(random.some(3, |random| random.one(&NAMES).into()))),
        18 => match random.below(2) {
            0 => ("additionalProperties", json!(false)),
            _ => ("additionalProperties", schema(random, depth - 1)),
        },
        19 => {
            let pattern = random.one(&["^x", "[ab]", "1$"]);
            ("patternProperties", json!({ pattern: schema(random, depth - 1) }))
        }
        20 => ("items", schema(random, depth - 1)),
        21 => ("prefixItems", json!([schema(random, depth - 1)])),
        22 => random.one(&[("minItems", size.clone()), ("maxItems", size)]),
        23 => random.one(&[("uniqueItems", json!(true)), ("minProperties", json!(1))]),
        24 => ("not", schema(random, depth - 1)),
        25 => ("if", schema(random, depth - 1)),
        _ => {
            let name = random.one(&["anyOf", "oneOf", "allOf"]);
            (name, json!([schema(random, depth - 1), schema(random, depth - 1)]))
        }
    }
}

fn unique(values: Vec<Value>) -> Value {
    let mut unique: Vec<Value> = Vec::new();
    for value in values {
        if !unique.contains(&value) {
            unique.push(value);
        }
    }
    unique.into()
}

/// Changes one place of a schema, as the next version of an event would.
fn changed(random: &mut Random, schema: &Value, depth: usize) -> Value {
    let mut next = schema.clone();
    let Some(object) = next.as_object_mut() else { return self::schema(random, depth) };
    let names: Vec<String> = object.keys().cloned().collect();
    match random.below(5) {
        0 if !names.is_empty() => drop(object.remove(&random.one(&names))),
        1 => {
            let (name, value) = keyword(random, depth);
            object.insert(name.into(), value);
        }
        2 => return json!({ "anyOf": [schema, self::schema(random, depth)] }),
        _ => {
            let inner = object.get_mut("properties").and_then(Value::as_object_mut);
            match inner.and_then(|fields| fields.iter_mut().next()) {
                Some((_, field)) => *field = changed(random, field, depth.saturating_sub(1)),
                None => {
                    let (name, value) = keyword(random, depth);
                    object.insert(name.into(), value);
                }
            }
        }
    }
    next
}

/// An event as people declare it.
fn event(random: &mut Random) -> Value {
    let fields = random.some(4, |random| (random.one(&NAMES).to_owned(), schema(random, 1)));
    let required = random.some(3, |random| random.one(&NAMES).into());
    let mut event = json!({
        "type": "object",
        "properties": fields.into_iter().collect::<Map<_, _>>(),
        "required": unique(required),
    });
    if random.below(3) > 0 {
        event["additionalProperties"] = json!(false);
    }
    if random.below(4) == 0 {
        event["patternProperties"] = json!({ random.one(&["^x", "[ab]"]): schema(random, 0) });
    }
    event
}

/// The narrowest schema that people would write for this data.
fn schema_of(data: &[&Value]) -> Value {
    if !data.iter().all(|value| value.is_object()) {
        let kind = |value: &&Value| match value {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        };
        return json!({ "type": unique(data.iter().map(kind).map(Value::from).collect()) });
    }
    let mut properties = Map::new();
    let mut required = Vec::new();
    for name in data.iter().filter_map(|value| value.as_object()).flat_map(Map::keys) {
        let values: Vec<_> = data.iter().filter_map(|value| value.get(name)).collect();
        if values.len() == data.len() && !required.contains(name) {
            required.push(name.clone());
        }
        properties.insert(name.clone(), schema_of(&values));
    }
    json!({
        "type": "object",
        "properties": properties,
        "required": required,
        "additionalProperties": false,
    })
}

/// A schema for some old data after its upcast. It may be too narrow for other old data.
fn schema_of_some(random: &mut Random, old: &Value, steps: &Value) -> Value {
    let versions = vec![version(old.clone(), json!([])), version(json!(true), steps.clone())];
    let versions = take(versions, Compatibility::None).unwrap();
    let takes = validator(old);
    let some: Vec<_> =
        (0..100).map(|_| object(random, 2)).filter(|data| takes.is_valid(data)).collect();
    let upcast = |data: &Value| {
        serde_json::from_str(&versions.upcast(&data.to_string(), 1, 2).unwrap()).unwrap()
    };
    let some: Vec<Value> = some.iter().map(upcast).collect();
    match some.is_empty() {
        true => json!({ "type": "object" }),
        false => schema_of(&some.iter().collect::<Vec<_>>()),
    }
}

fn step(random: &mut Random) -> Value {
    let places = ["/a", "/b", "/c", "/x1", "/a/b", "/b/c"];
    let field = random.one(&places);
    match random.below(8) {
        0 => json!({ "rename": { "field": field, "to": random.one(&NAMES) } }),
        1 => json!({ "move": { "field": field, "to": random.one(&places) } }),
        2 | 3 => json!({ "default": { "field": field, "value": data(random, 1) } }),
        4 => json!({ "remove": { "field": field } }),
        5 => json!({ "split": {
            "field": field,
            "at": random.one(&["b", " ", "-"]),
            "into": [random.one(&places), random.one(&places)],
        } }),
        6 => {
            let to = random.one(&["string", "number", "integer", "boolean"]);
            match random.below(2) {
                0 => json!({ "convert": { "field": field, "to": to } }),
                _ => json!({ "convert": { "field": field, "to": to, "else": scalar(random) } }),
            }
        }
        _ => {
            let step = json!({ "rename": { "field": "/a", "to": "b" } });
            json!({ "each": { "field": field, "steps": [step] } })
        }
    }
}

fn validator(schema: &Value) -> jsonschema::Validator {
    jsonschema::options().should_validate_formats(true).build(schema).unwrap()
}

#[derive(Debug, Default)]
struct Seen {
    compatible: usize,
    with_example: usize,
    not_proved: usize,
    /// Data that compatible versions were compared with.
    data: usize,
}

/// Compares a pair of schemas, and checks the answer.
fn check(random: &mut Random, old: &Value, new: &Value, steps: Value, seen: &mut Seen) {
    let pair = format!("old: {old}\nnew: {new}\nsteps: {steps}");
    let both = || vec![version(old.clone(), json!([])), version(new.clone(), steps.clone())];
    let all = take(both(), Compatibility::None).unwrap_or_else(|why| panic!("{why:?}\n{pair}"));
    let (takes, reads) = (validator(old), validator(new));
    let reads = |data: &Value| {
        let data = data.to_string();
        reads.is_valid(&serde_json::from_str(&all.upcast(&data, 1, 2).unwrap()).unwrap())
    };
    match take(both(), Compatibility::Backward) {
        Ok(_) => {
            seen.compatible += 1;
            for _ in 0..100 {
                let data = if random.below(4) == 0 { data(random, 2) } else { object(random, 2) };
                if takes.is_valid(&data) {
                    seen.data += 1;
                    assert!(reads(&data), "called compatible, but for {data}\n{pair}");
                }
            }
        }
        Err(why @ (Refused::Invalid(_) | Refused::Changed(_))) => panic!("{why}\n{pair}"),
        Err(Refused::Incompatible(found)) => match &found[0].example {
            Some(example) => {
                seen.with_example += 1;
                assert!(takes.is_valid(example), "{example} is no old data\n{pair}");
                assert!(!reads(example), "{example} can be read\n{pair}");
            }
            None => seen.not_proved += 1,
        },
    }
}

#[test]
fn no_answer_is_wrong() {
    let (mut random, mut seen) = (Random(7), Seen::default());
    for round in 0..1000 {
        let old = if round % 2 == 0 { event(&mut random) } else { schema(&mut random, 2) };
        let new = match random.below(6) {
            0 => schema(&mut random, 2),
            _ => changed(&mut random, &old, 2),
        };
        check(&mut random, &old, &new, json!([]), &mut seen);
    }
    assert!(seen.compatible > 500 && seen.data > 5_000 && seen.with_example > 150, "{seen:?}");
    assert!(seen.not_proved < 20, "{seen:?}");
}

#[test]
fn no_answer_about_upcast_data_is_wrong() {
    let (mut random, mut seen) = (Random(11), Seen::default());
    for _ in 0..1000 {
        let old = event(&mut random);
        let steps = [step(&mut random)].into_iter().chain(random.some(2, step)).collect();
        let new = match random.below(8) {
            0 => changed(&mut random, &old, 2),
            1 => json!({ "type": "object", "required": [random.one(&NAMES)] }),
            2 => event(&mut random),
            _ => schema_of_some(&mut random, &old, &steps),
        };
        check(&mut random, &old, &new, steps, &mut seen);
    }
    assert!(seen.compatible > 300 && seen.data > 800 && seen.with_example > 250, "{seen:?}");
}

/// Lets a field of an event hold the event itself, or a list of them.
fn recursive(mut event: Value, name: &str, is_list: bool) -> Value {
    let itself = json!({ "$ref": "#" });
    if event.is_object() {
        event["properties"][name] = if is_list { json!({ "items": itself }) } else { itself };
    }
    event
}

#[test]
fn no_answer_about_recursive_schemas_is_wrong() {
    let (mut random, mut seen) = (Random(13), Seen::default());
    for round in 0..150 {
        let (name, is_list) = (random.one(&NAMES), round % 3 == 0);
        let plain = event(&mut random);
        let new = recursive(changed(&mut random, &plain, 2), name, is_list);
        let old = recursive(plain, name, is_list);
        let steps = random.some(1, step).into();
        check(&mut random, &old, &new, steps, &mut seen);
        let (ours, theirs) = (handfast_schema::Schema::new(&old).unwrap(), validator(&old));
        for data in random.some(20, |random| object(random, 3)) {
            assert_eq!(ours.accepts(&data), theirs.is_valid(&data), "{data} {old}");
        }
    }
    assert!(seen.compatible > 35 && seen.with_example > 10, "{seen:?}");
}
