//! Makes up an input that the definition's schema accepts.
//!
//! Readable values come first: the schema's examples, the names of fields, lists of two. Those that
//! the schema refuses are replaced with values of `handfast_schema`, which knows all keywords.

use std::cell::Cell;

use handfast_wire::FieldError;
use serde_json::{Map, Value, json};

use super::{
    SagaTest,
    examples::{ITEMS, add},
    search::{time_after, value_at},
};

/// The most levels of a made-up value, and of references. Lists below half of it are as short as
/// their schema allows, so that a recursive schema ends.
const DEPTH_MAX: usize = 16;
/// The most parts of schemas that are looked at for one input.
const PARTS_MAX: usize = 100_000;
/// The most items of a made-up list.
const ITEMS_MAX: u64 = 2_000;

impl SagaTest {
    /// The `given` input, with what the schema and the branches need.
    ///
    /// # Errors
    /// Names the field for which no value was found.
    pub(super) fn completed_input(&self, given: Option<&Value>) -> Result<Value, String> {
        let (schema, mut input) = (self.input_schema(), given.cloned().unwrap_or(json!({})));
        // A field without a type gets its value from its uses, if it has any.
        schema.add_required(&mut input, schema.root, false, 0);
        // A repair can replace a value that the branches use.
        for _ in 0..2 {
            self.add_used_fields(&mut input, &schema);
            schema.add_required(&mut input, schema.root, true, 0);
            if self.schema.field_errors(input.clone()).is_empty() {
                return Ok(input);
            }
            schema.repair(&mut input, schema.root, given);
        }
        let errors = self.schema.field_errors(input.clone()).into_iter();
        let mut places = errors.map(|FieldError { pointer, missing, message, .. }| {
            (missing.map_or(pointer.clone(), |name| format!("{pointer}/{name}")), message)
        });
        match places.find(|(pointer, _)| given.and_then(|it| it.pointer(pointer)).is_none()) {
            None => Ok(input),
            Some((pointer, why)) => Err(format!(
                "no value could be made up for `input{}` ({why}): give it with --input, or give \
                 its schema `examples`",
                pointer.replace('/', ".")
            )),
        }
    }

    fn add_used_fields(&self, input: &mut Value, schema: &InputSchema<'_>) {
        for needed in self.needed.of_input() {
            let of_field = schema.at(&needed.path);
            // The node adds a default.
            if of_field.get("default").is_none() {
                let leaf = |place: &str| match schema.example(&of_field, place, 0) {
                    Value::Null => needed.example(place, self.start_ms),
                    example => example,
                };
                add(input, &needed.path, String::new(), &leaf);
            }
        }
    }

    pub(super) fn input_schema(&self) -> InputSchema<'_> {
        let times = self.needed.of_input().iter().filter(|needed| needed.is_time());
        InputSchema {
            root: self.definition.input.as_ref().unwrap_or(&Value::Null),
            tomorrow: time_after(1, self.start_ms),
            time_fields: times.filter_map(|needed| needed.path.last()).collect(),
            parts_left: Cell::new(PARTS_MAX),
        }
    }
}

/// The schema of a definition's input; null if it has none.
pub(super) struct InputSchema<'a> {
    root: &'a Value,
    /// A wait refuses a time in the past.
    tomorrow: String,
    /// The names of the fields that an `until` uses.
    time_fields: Vec<&'a String>,
    parts_left: Cell<usize>,
}

impl InputSchema<'_> {
    /// The values that the schema suggests for a field.
    pub(super) fn suggestions(&self, path: &[String]) -> Vec<Value> {
        let (schema, name) = (self.at(path), path.last().map_or("", String::as_str));
        let mut example = self.example(&schema, name, 0);
        self.repair(&mut example, &schema, None);
        let listed = ["enum", "examples"].into_iter().filter_map(|key| schema[key].as_array());
        let bounds = ["minimum", "maximum"].into_iter().map(|key| &schema[key]);
        let all = listed.flatten().chain(bounds).chain([&example]);
        all.filter(|value| !value.is_null()).cloned().collect()
    }

    fn at(&self, path: &[String]) -> Value {
        let root = self.flattened(self.root, 0);
        path.iter().fold(root, |schema, part| self.flattened(inner(&schema, part), 0))
    }

    /// A schema together with the keywords of its reference, of its `allOf`, and of its first
    /// alternative that is not null.
    fn flattened(&self, schema: &Value, depth: usize) -> Value {
        let left = self.parts_left.replace(self.parts_left.get().saturating_sub(1));
        let Some(mut all) = schema.as_object().filter(|_| depth < DEPTH_MAX && left > 0).cloned()
        else {
            return Value::Null;
        };
        let target =
            schema["$ref"].as_str().and_then(|it| self.root.pointer(it.strip_prefix('#')?));
        let list = |key: &str| schema[key].as_array().into_iter().flatten();
        let first = |key: &str| list(key).find(|it| it["type"] != "null");
        for part in list("allOf").chain(target).chain(first("anyOf")).chain(first("oneOf")) {
            let Value::Object(part) = self.flattened(part, depth + 1) else { continue };
            for (key, more) in part {
                match (all.entry(&key).or_insert(more.clone()), more) {
                    (Value::Array(own), Value::Array(more)) if key == "required" => {
                        own.extend(more)
                    }
                    (own, more) if key == "properties" => *own = overlaid(more, own),
                    _ => {}
                }
            }
        }
        all.into()
    }

    /// A readable value for a flattened schema; null if that has no type.
    fn example(&self, schema: &Value, name: &str, depth: usize) -> Value {
        let given =
            [&schema["const"], &schema["examples"][0], &schema["default"], &schema["enum"][0]];
        if let Some(value) = given.into_iter().find(|value| !value.is_null()) {
            return value.clone();
        }
        let types = schema["type"].as_array().into_iter().flatten().chain([&schema["type"]]);
        let implied = [("required", "object"), ("items", "array"), ("format", "string")];
        let implied = implied.into_iter().filter(|(key, _)| schema.get(key).is_some());
        let mut types = types.filter_map(Value::as_str).chain(implied.map(|(_, kind)| kind));
        match types.find(|kind| *kind != "null").filter(|_| depth < DEPTH_MAX) {
            Some("string") => self.text(schema, name).into(),
            Some("integer" | "number") => schema.get("minimum").cloned().unwrap_or(json!(1)),
            Some("boolean") => true.into(),
            Some("array") => self.list(schema, name, depth),
            Some(_) => {
                let mut object = json!({});
                self.add_required(&mut object, schema, false, depth);
                object
            }
            None => Value::Null,
        }
    }

    fn text<'t>(&'t self, schema: &Value, name: &'t str) -> &'t str {
        let is_time =
            self.time_fields.iter().any(|it| name.rsplit('.').next() == Some(it.as_str()));
        match schema["format"].as_str() {
            Some("date") => &self.tomorrow[..10],
            Some("date-time") => &self.tomorrow,
            None if is_time => &self.tomorrow,
            _ => name,
        }
    }

    fn list(&self, schema: &Value, name: &str, depth: usize) -> Value {
        let usual = if depth < DEPTH_MAX / 2 { ITEMS } else { 0 };
        let usual = schema["prefixItems"].as_array().map_or(usual, Vec::len) as u64;
        let length = usual.max(schema["minItems"].as_u64().unwrap_or(0));
        let length = length.min(schema["maxItems"].as_u64().unwrap_or(ITEMS_MAX)).min(ITEMS_MAX);
        let of_item = |at: u64| self.flattened(inner(schema, &at.to_string()), 0);
        (0..length).map(|at| self.example(&of_item(at), name, depth + 1)).collect()
    }

    /// Adds the required fields that have no default, on all levels of a value.
    fn add_required(&self, value: &mut Value, schema: &Value, adds_untyped: bool, depth: usize) {
        let flat = self.flattened(schema, depth);
        // The value may be meant for another alternative than the first.
        let has_alternatives = flat.get("anyOf").or(flat.get("oneOf")).is_some();
        let has_fields = value.as_object().is_some_and(|fields| !fields.is_empty());
        if flat.is_null() || has_alternatives && has_fields && self.accepts(schema, value) {
            return;
        }
        for (part, value) in parts_mut(value) {
            self.add_required(value, inner(&flat, &part), adds_untyped, depth + 1);
        }
        let Some(fields) = value.as_object_mut() else { return };
        for name in required(&flat) {
            let of_field = self.flattened(inner(&flat, name), 0);
            if fields.contains_key(name) || of_field.get("default").is_some() {
                continue;
            }
            match self.example(&of_field, name, depth + 1) {
                Value::Null if adds_untyped => _ = fields.insert(name.into(), name.into()),
                Value::Null => {}
                example => _ = fields.insert(name.into(), example),
            }
        }
    }

    /// Replaces the made-up parts of a value that its schema refuses.
    fn repair(&self, value: &mut Value, schema: &Value, given: Option<&Value>) {
        if self.accepts(schema, value) {
            return;
        }
        let flat = self.flattened(schema, 0);
        for name in required(&flat) {
            let default = self.flattened(inner(&flat, name), 0).get("default").cloned();
            if let Some((fields, default)) = value.as_object_mut().zip(default) {
                fields.entry(name).or_insert(default);
            }
        }
        for (part, value) in parts_mut(value) {
            let given = given.and_then(|it| value_at(it, std::slice::from_ref(&part)));
            self.repair(value, inner(&flat, &part), given);
        }
        if given.is_some_and(|it| !it.is_object()) || self.accepts(schema, value) {
            return;
        }
        if let Some(items) = value.as_array_mut().filter(|_| flat["uniqueItems"] == true) {
            let of_item = self.standalone(inner(&flat, "0"));
            let hints = (1..=items.len()).flat_map(|at| [json!(at), json!(format!("item-{at}"))]);
            let distinct = handfast_schema::examples(&of_item, &Vec::from_iter(hints));
            items.iter_mut().zip(distinct).for_each(|(item, other)| *item = other);
        }
        let all = handfast_schema::examples(&self.standalone(schema), std::slice::from_ref(value));
        let empty = [Value::Null, json!(0), json!(""), json!([])];
        let all = all.iter().filter(|it| !empty.contains(it)).chain(&all);
        let extended =
            all.clone().filter(|it| it.is_object()).map(|it| overlaid(it.clone(), value));
        let replaced = all.map(|it| given.map_or(it.clone(), |given| overlaid(it.clone(), given)));
        // A schema of fields, without a type, also accepts everything that is no object.
        let fits = |it: &Value| (it.is_object() || !value.is_object()) && self.accepts(schema, it);
        let repaired = [value.clone()].into_iter().chain(extended).chain(replaced).find(fits);
        if let Some(repaired) = repaired {
            *value = repaired;
        }
    }

    /// True also if this part of the schema cannot be judged alone.
    fn accepts(&self, schema: &Value, value: &Value) -> bool {
        let compiled = || handfast_schema::Schema::stored(&self.standalone(schema)).ok();
        schema.is_null() || compiled().is_none_or(|schema| schema.accepts(value))
    }

    /// A part of the schema, with the draft and the definitions of the whole.
    fn standalone(&self, part: &Value) -> Value {
        let shared = ["$schema", "$defs", "definitions", "x-check-formats"].into_iter();
        let shared = shared.filter_map(|key| Some((key, self.root.get(key)?.clone())));
        if part.is_null() { json!({}) } else { overlaid(shared.collect(), part) }
    }
}

/// The schema of a field or an item; null if there is none.
fn inner<'s>(schema: &'s Value, part: &str) -> &'s Value {
    let at = part.parse().unwrap_or(usize::MAX);
    let own = [&schema["properties"][part], &schema["prefixItems"][at], &schema["items"][at]];
    let mut all = own.into_iter().chain([&schema["items"], &schema["additionalProperties"]]);
    all.find(|schema| schema.is_object()).unwrap_or(&Value::Null)
}

fn required(schema: &Value) -> impl Iterator<Item = &str> {
    schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// The fields or items of a value, each with its name or position.
fn parts_mut(value: &mut Value) -> Vec<(String, &mut Value)> {
    match value {
        Value::Object(fields) => fields.iter_mut().map(|(name, it)| (name.clone(), it)).collect(),
        Value::Array(items) => (0..).map(|at: usize| at.to_string()).zip(items).collect(),
        _ => Vec::new(),
    }
}

/// `top`; if that is an object, with the fields of `base` that it lacks.
fn overlaid(base: Value, top: &Value) -> Value {
    match (base, top) {
        (Value::Object(base), Value::Object(top)) => {
            Map::from_iter(base.into_iter().chain(top.clone())).into()
        }
        _ => top.clone(),
    }
}

/// What was added to a given value, each as `path = value`. `place` is the path so far.
pub(super) fn additions(given: &Value, completed: &Value, place: &str) -> Vec<String> {
    let mut completed = completed.clone();
    let each = parts_mut(&mut completed).into_iter().flat_map(|(part, value)| {
        let below = format!("{place}{part}");
        match value_at(given, &[part]) {
            Some(given) if !given.is_null() || value.is_null() => {
                additions(given, value, &format!("{below}."))
            }
            _ => vec![format!("{below} = {value}")],
        }
    });
    each.collect()
}
