//! Values that a schema accepts. They are the events that a refusal shows.

use std::cell::Cell;

use jsonschema::{
    JsonType,
    canonical::{
        ArrayView, CanonicalSchema, CanonicalView, Distinctness, ObjectView, ObjectViolationView,
        StringView,
    },
};
use serde_json::{Map, Number, Value, json};

use crate::{
    budget::{Budget, weight},
    schema::{compiled, is_valid},
};

/// The maximum number of values for one part of a schema.
const VALUES_MAX: usize = 40;
/// The maximum size of all schemas that are looked at, in bytes.
const BYTES_MAX: usize = 500_000;
/// The maximum number of objects that are tried for one part of a schema.
const OBJECTS_MAX: usize = 240;
/// The maximum length of texts and lists that are made.
const LENGTH_MAX: u64 = 1_000;
/// The maximum weight of a value. Lists within lists would multiply their lengths.
const WEIGHT_MAX: usize = 64_000;
/// The maximum number of references that are followed within each other.
const REFERENCES_MAX: usize = 3;

/// A value of each format that has one form only.
const OF_FORMATS: [&str; 17] = [
    "2024-02-29",
    "2024-02-29T12:30:00Z",
    "12:30:00Z",
    "P1DT12H",
    "someone@example.com",
    "example.com",
    "192.0.2.1",
    "2001:db8::1",
    "https://example.com/a",
    "/a",
    "https://example.com/{a}",
    "018f4e3a-1b2c-7d3e-8f4a-5b6c7d8e9f0a",
    "1/a",
    "^a$",
    "someone@exämple.com",
    "exämple.com",
    "https://exämple.com/a",
];

/// Makes values for schemas.
pub struct Examples<'a> {
    /// Values to try wherever they fit, such as the limits in the schema that is to refuse them.
    hints: &'a [Value],
    /// What is left of `BYTES_MAX`.
    bytes: Cell<usize>,
    /// The references that are being followed.
    references: Cell<usize>,
    budget: &'a Budget<'a>,
}

impl<'a> Examples<'a> {
    pub fn new(hints: &'a [Value], budget: &'a Budget<'a>) -> Self {
        Self { hints, bytes: Cell::new(BYTES_MAX), references: Cell::new(0), budget }
    }

    /// Some values that a schema accepts, simple ones first.
    pub fn of(&self, schema: &CanonicalSchema) -> Vec<Value> {
        if self.bytes.get() == 0 || self.budget.is_spent() {
            return Vec::new();
        }
        let written = schema.to_json_schema();
        let bytes = self.bytes.get().checked_sub(written.to_string().len());
        self.bytes.set(bytes.unwrap_or(0));
        if bytes.is_none() || !self.budget.spend(weight(&written)) {
            return Vec::new();
        }
        let tried = match schema.view() {
            CanonicalView::False | CanonicalView::Raw(_) => return Vec::new(),
            CanonicalView::Reference(uri) => return self.of_target(schema.definition(&uri)),
            CanonicalView::Const(value) => return vec![value],
            CanonicalView::Enum(mut values) => {
                values.truncate(VALUES_MAX);
                return values;
            }
            CanonicalView::True | CanonicalView::Not(_) => {
                self.hints.iter().cloned().chain(simple()).collect()
            }
            CanonicalView::MultiType(types) => {
                let all = simple().into_iter().chain(self.hints.iter().cloned());
                all.filter(|value| types.iter().any(|one| is_of(value, one))).collect()
            }
            CanonicalView::TypedGroup(group) => self.of(&group.body),
            CanonicalView::AllOf(parts)
            | CanonicalView::AnyOf(parts)
            | CanonicalView::OneOf(parts) => {
                let mut parts: Vec<_> =
                    parts.iter().take(VALUES_MAX).map(|part| self.of(part).into_iter()).collect();
                // The first ones of all alternatives, then the second ones.
                let rounds = 0..VALUES_MAX;
                rounds
                    .flat_map(|_| parts.iter_mut().filter_map(Iterator::next).collect::<Vec<_>>())
                    .collect()
            }
            CanonicalView::String(view) => self.texts(&view),
            CanonicalView::Integer(view) => {
                self.numbers(&[view.minimum, view.maximum], &view.multiple_of)
            }
            CanonicalView::Number(view) => {
                self.numbers(&[view.minimum, view.maximum], &view.multiple_of)
            }
            CanonicalView::Array(view) => self.lists(&view),
            CanonicalView::Object(view) => self.objects(&view),
        };
        self.accepted(tried, &written)
    }

    fn accepted(&self, tried: Vec<Value>, schema: &Value) -> Vec<Value> {
        let Some(validator) = compiled(schema) else { return Vec::new() };
        let mut values: Vec<Value> = Vec::new();
        for value in tried {
            if values.len() == VALUES_MAX {
                break;
            }
            let weight = weight(&value);
            // Values are much cheaper to read than schemas.
            let is_small = weight <= WEIGHT_MAX && self.budget.spend(weight / 4);
            if is_small && !values.contains(&value) && is_valid(&validator, &value) {
                values.push(value);
            }
        }
        values
    }

    fn of_target(&self, target: Option<CanonicalSchema>) -> Vec<Value> {
        let before = self.references.replace(self.references.get() + 1);
        let values = target.filter(|_| before < REFERENCES_MAX).map(|target| self.of(&target));
        self.references.set(before);
        values.unwrap_or_default()
    }

    fn texts(&self, view: &StringView) -> Vec<Value> {
        let mut texts: Vec<String> = Vec::new();
        for pattern in &view.patterns {
            texts.extend(jsonschema_regex::pattern_example(pattern));
            texts.extend(jsonschema_regex::pattern_example_through_optional_parts(pattern));
        }
        let lengths = [&view.min_length, &view.max_length].into_iter().flatten();
        let lengths: Vec<_> = lengths.filter_map(Number::as_u64).collect();
        if lengths.is_empty() {
            texts.extend(["a".into(), String::new()]);
        }
        for length in lengths.into_iter().filter(|length| *length <= LENGTH_MAX) {
            let length = length as usize;
            texts.extend(["a".repeat(length), "1".repeat(length), "a".repeat(length + 1)]);
            // A text with a pattern may need to be longer.
            let longer = texts.iter().filter(|text| !text.is_empty() && text.len() < length);
            let longer: Vec<_> = longer
                .flat_map(|text| {
                    let missing = length - text.chars().count().min(length);
                    let last = text.chars().last().map(String::from).unwrap_or_default();
                    let first = text.chars().next().map(String::from).unwrap_or_default();
                    [text.clone() + &last.repeat(missing), first.repeat(missing) + text]
                })
                .collect();
            texts.extend(longer);
        }
        let hints = self.hints.iter().filter(|hint| hint.is_string()).cloned();
        let more = ["é", "0", "A", "true", "a b"].into_iter().chain(OF_FORMATS).map(Value::from);
        texts.into_iter().map(Value::from).chain(hints).chain(more).collect()
    }

    fn numbers(&self, limits: &[Option<Number>], steps: &[Number]) -> Vec<Value> {
        let limits: Vec<_> = limits.iter().flatten().collect();
        let mut numbers: Vec<Value> = [0, 1, -1].map(Value::from).into();
        for limit in &limits {
            numbers.push(Value::Number((*limit).clone()));
            for by in [1, -1] {
                let whole = limit.as_i64().and_then(|limit| limit.checked_add(by));
                numbers.extend(whole.map(Value::from));
            }
        }
        numbers.extend(self.hints.iter().filter(|hint| hint.is_number()).cloned());
        let near: Vec<f64> = numbers.iter().filter_map(Value::as_f64).collect();
        if let [Some(low), Some(high)] = [limits.first(), limits.get(1)].map(|n| n?.as_f64()) {
            numbers.push(json!(low / 2.0 + high / 2.0));
        }
        numbers.extend(near.iter().flat_map(|near| [json!(near + 0.5), json!(near - 0.25)]));
        for step in steps.iter().filter_map(Number::as_f64) {
            for near in near.iter().map(|near| (near / step).floor()) {
                numbers.extend([0.0, 1.0, -1.0].map(|by| whole((near + by) * step)));
            }
        }
        numbers
    }

    fn lists(&self, view: &ArrayView) -> Vec<Value> {
        let first: Vec<_> = view.prefix_items.iter().map(|schema| self.of(schema)).collect();
        let others = view.items.as_ref().map_or_else(simple, |schema| self.of(schema));
        let held: Vec<_> = view.contains.iter().map(|held| (held, self.of(&held.schema))).collect();
        let size = |size: &Option<Number>| size.as_ref().and_then(Number::as_u64);
        let min = size(&view.min_items).unwrap_or(0);
        if min > LENGTH_MAX {
            return Vec::new();
        }
        let list = |length: u64, from: usize, by: usize| -> Option<Value> {
            let (mut list, mut room) = (Vec::<Value>::new(), WEIGHT_MAX);
            let mut copy = |value: &Value| {
                room = room.checked_sub(weight(value))?;
                Some(value.clone())
            };
            for (held, values) in held.iter().filter(|_| first.is_empty()) {
                let times = size(&held.min_contains).unwrap_or(1).min(LENGTH_MAX) as usize;
                for value in values.iter().cycle().take(times) {
                    list.push(copy(value)?);
                }
            }
            for index in list.len()..length as usize {
                let values = first.get(index).unwrap_or(&others);
                list.push(copy(values.get((from + index * by) % values.len().max(1))?)?);
            }
            if view.distinctness == Distinctness::SomeRepeated && list.len() > 1 {
                let last = list.len() - 1;
                list[last] = list[0].clone();
            }
            Some(list.into())
        };
        let longest = size(&view.max_items).unwrap_or(min + 2).min(min + 2).max(min);
        let lengths = [min, first.len() as u64, longest, min + 1];
        let mut lists = Vec::new();
        for length in lengths.into_iter().filter(|length| *length <= LENGTH_MAX) {
            for from in 0..VALUES_MAX / 4 {
                lists.extend([1, 0].map(|by| list(length, from, by)));
            }
        }
        lists.into_iter().flatten().collect()
    }

    fn objects(&self, view: &ObjectView) -> Vec<Value> {
        let of_name = |name: &String| match view.properties.get(name) {
            Some(schema) => self.of(schema),
            None => view.additional_properties.as_ref().map_or_else(simple, |other| self.of(other)),
        };
        let with_values = |name| (name, of_name(name));
        let required: Vec<_> = view.required.iter().map(with_values).collect();
        let optional = view.properties.keys().filter(|name| !view.required.contains(name));
        let mut fields: Vec<_> = optional.map(with_values).collect();
        let mut other = of_name(&String::new());
        let names = view.property_names.iter().flat_map(|names| self.of(names));
        let names: Vec<_> = names.filter_map(|name| Some(name.as_str()?.to_owned())).collect();
        fields.extend(names.iter().map(with_values));
        let min = view.min_properties.as_ref().and_then(Number::as_u64).unwrap_or(0);
        other.retain(|value| weight(value) <= WEIGHT_MAX / min.clamp(1, LENGTH_MAX) as usize);
        let others: Vec<_> =
            (0..min.clamp(1, LENGTH_MAX)).map(|index| format!("other{index}")).collect();
        fields.extend(others.iter().map(|name| (name, other.clone())));
        let patterns = view.pattern_properties.iter().filter_map(|(pattern, schema)| {
            Some((jsonschema_regex::pattern_example(pattern)?, self.of(schema)))
        });
        let patterns: Vec<_> = patterns.collect();
        fields.extend(patterns.iter().map(|(name, values)| (name, values.clone())));

        let mut smallest = Map::new();
        for (name, values) in &required {
            let Some(value) = values.first() else { return Vec::new() };
            smallest.insert((*name).clone(), value.clone());
        }
        for (name, values) in &fields {
            if let Some(value) = values.first().filter(|_| (smallest.len() as u64) < min) {
                smallest.insert((*name).clone(), value.clone());
            }
        }
        let declared = fields.iter().filter(|(name, _)| view.properties.contains_key(*name));
        let declared =
            declared.filter_map(|(name, values)| Some(((*name).clone(), values.first()?)));
        let mut full = smallest.clone();
        full.extend(declared.map(|(name, value)| (name, value.clone())));
        let mut broken = smallest.clone();
        broken.extend(view.violations.iter().filter_map(|rule| self.breach(rule)));
        let bases = [smallest, full, broken];
        fields.extend(required);
        with_variants(bases.into(), &fields)
    }

    /// A field that breaks a rule.
    fn breach(&self, broken: &ObjectViolationView) -> Option<(String, Value)> {
        let fails = |schema: &CanonicalSchema| {
            let not = schema.negate().ok()?;
            self.of(&not).into_iter().next()
        };
        match broken {
            ObjectViolationView::NameFails(schema) => {
                let names = simple().into_iter().chain(self.hints.iter().cloned());
                let names = names.chain(["A", "a b", "0", "é"].map(Value::from));
                let rule = compiled(&schema.to_json_schema())?;
                let name = names
                    .filter(|name| !is_valid(&rule, name))
                    .find_map(|name| Some(name.as_str()?.to_owned()))?;
                Some((name, Value::Null))
            }
            ObjectViolationView::UndeclaredValueFails { names, additional, .. } => {
                let mut name = "other".to_owned();
                while names.contains(&name) {
                    name.push('_');
                }
                Some((name, fails(additional)?))
            }
            ObjectViolationView::PatternValueFails { pattern, schema } => {
                Some((jsonschema_regex::pattern_example(pattern)?, fails(schema)?))
            }
        }
    }
}

/// The bases, and objects in which one field has another value, first all their first ones.
fn with_variants(
    mut bases: Vec<Map<String, Value>>,
    fields: &[(&String, Vec<Value>)],
) -> Vec<Value> {
    bases.retain(|base| base.values().map(weight).sum::<usize>() <= WEIGHT_MAX);
    let rounds = (0..VALUES_MAX).flat_map(|round| {
        fields.iter().filter_map(move |(name, values)| Some((*name, values.get(round)?)))
    });
    let with = rounds.flat_map(|(name, value)| {
        bases.iter().map(move |base| {
            let mut object = base.clone();
            object.insert(name.clone(), value.clone());
            Value::Object(object)
        })
    });
    bases.iter().cloned().map(Value::Object).chain(with.take(OBJECTS_MAX)).collect()
}

/// One simple value of each type.
fn simple() -> Vec<Value> {
    vec![
        json!("a"),
        json!(0),
        json!(true),
        Value::Null,
        json!([]),
        json!({}),
        json!(0.5),
        json!(""),
    ]
}

fn is_of(value: &Value, of: JsonType) -> bool {
    match of {
        JsonType::Null => value.is_null(),
        JsonType::Boolean => value.is_boolean(),
        JsonType::Integer => value.is_i64() || value.is_u64(),
        JsonType::Number => value.is_number(),
        JsonType::String => value.is_string(),
        JsonType::Array => value.is_array(),
        JsonType::Object => value.is_object(),
    }
}

/// A number, written without a fraction if it has none.
fn whole(number: f64) -> Value {
    match number.fract() == 0.0 && number.abs() < 9e15 {
        true => json!(number as i64),
        false => json!(number),
    }
}

/// Values that tell schemas apart: what they list, and what lies around their limits.
pub fn hints<'a>(schemas: impl IntoIterator<Item = &'a Value>) -> Vec<Value> {
    let mut hints = Vec::new();
    schemas.into_iter().for_each(|schema| collect(schema, &mut hints));
    hints
}

/// The maximum number of hints.
const HINTS_MAX: usize = 60;

fn collect(schema: &Value, hints: &mut Vec<Value>) {
    match schema {
        Value::Array(list) => list.iter().for_each(|value| collect(value, hints)),
        Value::Object(object) => {
            for (key, value) in object {
                match (key.as_str(), value) {
                    ("minLength" | "maxLength", _) => {
                        let length = value.as_u64().filter(|length| *length < LENGTH_MAX);
                        for length in
                            length.into_iter().flat_map(|n| [n, n + 1, n.saturating_sub(1)])
                        {
                            hint(hints, "a".repeat(length as usize).into());
                        }
                    }
                    ("pattern", Value::String(pattern)) => {
                        let text = jsonschema_regex::pattern_example(pattern);
                        text.into_iter().for_each(|text| hint(hints, text.into()));
                    }
                    ("title" | "description" | "$schema" | "$id" | "$comment" | "type", _) => {}
                    ("required", _) => {}
                    _ => collect(value, hints),
                }
            }
        }
        Value::Number(number) => {
            hint(hints, schema.clone());
            for by in [1, -1] {
                let near = number.as_i64().and_then(|number| number.checked_add(by));
                near.into_iter().for_each(|near| hint(hints, near.into()));
            }
            hint(hints, number.to_string().into());
        }
        Value::String(text) => {
            hint(hints, schema.clone());
            if let Ok(number) = text.parse::<Number>() {
                hint(hints, number.into());
            }
        }
        _ => {}
    }
}

fn hint(hints: &mut Vec<Value>, value: Value) {
    if hints.len() < HINTS_MAX && !hints.contains(&value) {
        hints.push(value);
    }
}
