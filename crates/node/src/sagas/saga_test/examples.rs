//! Makes up the values that a definition uses, where a scenario does not give them.

use chrono::{DateTime, SecondsFormat};
use handfast_saga::{
    Expression,
    items::ITEM,
    template::{self, Use},
};
use handfast_wire::{Branch, SagaDefinition, template::Name};
use serde_json::{Map, Value, json};

/// In a path: every item of a list.
const EACH: &str = "*";
/// The length of a list that is made up. With two, one item can be done when another fails.
const ITEMS: usize = 2;
/// A path that names a later item makes up no list.
const POSITION_MAX: usize = 100;
const DAY_MS: u64 = 86_400_000;

/// A value that a definition uses.
struct NeededValue {
    path: Vec<String>,
    /// The field of the branch that uses it.
    field: &'static str,
    /// Whether an expression calculates with it.
    is_in_expression: bool,
}

/// Adds the required fields of a schema that have no default. Returns each as `name = value`.
pub(super) fn add_required(input: &mut Value, schema: Option<&Value>) -> Vec<String> {
    let (Some(fields), Some(schema)) = (input.as_object_mut(), schema) else { return Vec::new() };
    let Value::Object(mut missing) = example(schema, "input") else { return Vec::new() };
    let has_default = |name: &str| schema["properties"][name].get("default").is_some();
    missing.retain(|name, _| !fields.contains_key(name) && !has_default(name));
    let added = missing.iter().map(|(name, value)| format!("{name} = {value}")).collect();
    fields.extend(missing);
    added
}

/// The first example that a JSON schema gives or allows, with its required fields.
fn example(schema: &Value, name: &str) -> Value {
    let given = [&schema["const"], &schema["examples"][0], &schema["default"], &schema["enum"][0]];
    if let Some(value) = given.into_iter().find(|value| !value.is_null()) {
        return value.clone();
    }
    let required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let field = |name: &str| (name.to_owned(), example(&schema["properties"][name], name));
    match schema["type"].as_str().or(schema["type"][0].as_str()) {
        Some("string") => name.into(),
        Some("integer" | "number") => schema.get("minimum").cloned().unwrap_or(json!(1)),
        Some("boolean") => true.into(),
        Some("array") => vec![example(&schema["items"], name); ITEMS].into(),
        Some("object") | None if schema.get("required").is_some() => required.map(field).collect(),
        _ => Value::Null,
    }
}

/// Adds what the definition needs of an input. Returns each addition as `path = value`.
pub(super) fn complete_input(
    input: &mut Value,
    definition: &SagaDefinition,
    now_ms: u64,
) -> Vec<String> {
    let mut added = Vec::new();
    for needed in needs(&definition.branches, Name::INPUT) {
        let schema = needed.path.iter().fold(definition.input.as_ref(), |schema, part| {
            schema?.pointer(&format!("/properties/{part}")).or(schema?.get("items"))
        });
        // The node adds it.
        if schema.is_some_and(|schema| schema.get("default").is_some()) {
            continue;
        }
        let leaf = |place: &str| {
            let of_schema = schema.map(|schema| example(schema, place)).filter(|it| !it.is_null());
            of_schema.unwrap_or_else(|| needed.example(place, now_ms))
        };
        add(input, &needed.path, String::new(), &leaf, &mut added);
    }
    added
}

/// The output of a branch or item with this `name`, as far as the definition uses it.
pub(super) fn output(branches: &[Branch], branch: &Branch, name: &str, now_ms: u64) -> Value {
    let mut output = json!({});
    for mut needed in needs(branches, &branch.name) {
        let first = needed.path.first().map_or("", String::as_str);
        let is_in_list =
            branch.for_each.is_some() && (first == EACH || first.parse::<u32>().is_ok());
        if branch.signals.is_some() && first != "data" {
            continue;
        }
        needed.path.drain(..usize::from(is_in_list || branch.signals.is_some()));
        let leaf = |place: &str| needed.example(place, now_ms);
        add(&mut output, &needed.path, name.into(), &leaf, &mut Vec::new());
    }
    output
}

/// What the branches use of the input or an output, the longest paths first.
fn needs(branches: &[Branch], root: &str) -> Vec<NeededValue> {
    let mut all = Vec::new();
    for branch in branches {
        let list = branch.for_each.as_ref().and_then(|list| Expression::compile_value(list).ok());
        let list = list.and_then(|list| list.reads().first().filter(|it| it.root == root).cloned());
        let list = list.map(|read| [read.path, vec![EACH.into()]].concat());
        let path_of = |of: &str, path: Vec<String>| match &list {
            Some(list) if of == ITEM => Some([list.clone(), path].concat()),
            _ => (of == root).then_some(path),
        };
        let uses = template::uses_in_definition(branch).unwrap_or_default();
        for Use { field, name, .. } in uses.into_iter().filter(|used| !used.is_optional) {
            let path = path_of(name.root, name.path.into_iter().map(String::from).collect());
            all.extend(path.map(|path| NeededValue { path, field, is_in_expression: false }));
        }
        for (field, expression) in template::expressions(branch) {
            let reads = expression.reads();
            let is_asked = |path: &[String]| reads.iter().any(|it| it.is_test && it.path == path);
            let reads = reads.iter().filter(|read| !is_asked(&read.path));
            let paths = reads.filter_map(|read| path_of(&read.root, read.path.clone()));
            all.extend(paths.map(|path| NeededValue { path, field, is_in_expression: true }));
        }
        all.extend(list.map(|path| NeededValue {
            path,
            field: "for_each",
            is_in_expression: false,
        }));
    }
    all.sort_by_key(|needed| (std::cmp::Reverse(needed.path.len()), !needed.is_in_expression));
    all
}

impl NeededValue {
    fn example(&self, place: &str, now_ms: u64) -> Value {
        let tomorrow = DateTime::from_timestamp_millis((now_ms + DAY_MS).cast_signed());
        match tomorrow.filter(|_| self.field == "until") {
            Some(time) => time.to_rfc3339_opts(SecondsFormat::Secs, true).into(),
            None if self.is_in_expression => 1.into(),
            None => place.replace('.', "-").into(),
        }
    }
}

/// Puts a value at a path, unless there is one. `place` is the path so far.
fn add(
    value: &mut Value,
    path: &[String],
    place: String,
    leaf: &dyn Fn(&str) -> Value,
    added: &mut Vec<String>,
) {
    let Some((part, rest)) = path.split_first() else { return };
    let position = part.parse::<usize>().ok().filter(|position| *position < POSITION_MAX);
    let below =
        |part: &dyn std::fmt::Display| format!("{place}.{part}").trim_start_matches('.').to_owned();
    let is_new = value.is_null();
    if is_new {
        let length = if part == EACH { Some(ITEMS) } else { position.map(|at| at + 1) };
        *value = length.map_or(Value::Object(Map::new()), |items| vec![Value::Null; items].into());
    }
    let mut fill = |inner: &mut Value, place: String, is_missing: bool| match rest {
        [] if is_missing => {
            *inner = leaf(&place);
            added.push(format!("{place} = {inner}"));
        }
        _ => add(inner, rest, place, leaf, added),
    };
    match value {
        Value::Array(items) => {
            let items = items.iter_mut().enumerate();
            for (at, item) in items.filter(|(at, _)| part == EACH || position == Some(*at)) {
                let is_missing = item.is_null();
                fill(item, below(&at), is_missing);
            }
        }
        Value::Object(fields) if part != EACH => {
            let is_missing = !fields.contains_key(part);
            fill(fields.entry(part).or_insert(Value::Null), below(part), is_missing);
        }
        _ => {}
    }
}
