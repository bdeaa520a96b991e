//! What a schema says about objects, in a form that steps can change.

use std::collections::{BTreeMap, BTreeSet};

use jsonschema::{
    JsonType,
    canonical::{CanonicalSchema, CanonicalView, ObjectView},
};
use serde_json::{Number, Value, json, value::RawValue};

use crate::{
    keywords::DEFINITIONS,
    refs::has_references,
    schema::{compiled, is_valid},
};

/// The objects that an alternative of a schema accepts.
#[derive(Clone)]
pub struct Fields {
    properties: BTreeMap<String, Value>,
    patterns: BTreeMap<String, Value>,
    /// The schema of all other fields.
    others: Value,
    /// The schema of the names.
    names: Value,
    pub required: BTreeSet<String>,
    /// The number of fields.
    pub min: u64,
    pub max: Option<u64>,
}

/// A part of the values that a schema accepts.
pub enum Alternative {
    Objects(Fields),
    /// No objects.
    Others(Value),
}

/// The alternatives that together accept at least what a schema accepts. Without a schema, they
/// accept anything.
pub fn alternatives(schema: Option<CanonicalSchema>) -> Vec<Alternative> {
    let anything = || vec![Alternative::Objects(Fields::any()), others(&OTHER_TYPES)];
    schema.as_ref().and_then(alternatives_of).unwrap_or_else(anything)
}

/// `None` for anything.
fn alternatives_of(schema: &CanonicalSchema) -> Option<Vec<Alternative>> {
    Some(match schema.view() {
        CanonicalView::True | CanonicalView::Not(_) | CanonicalView::Raw(_) => return None,
        CanonicalView::Reference(uri) => return alternatives_of(&schema.definition(&uri)?),
        CanonicalView::False => Vec::new(),
        CanonicalView::Object(view) => vec![Alternative::Objects(Fields::of(&view))],
        CanonicalView::TypedGroup(group) => return alternatives_of(&group.body),
        CanonicalView::AnyOf(parts) | CanonicalView::OneOf(parts) => {
            let parts = parts.iter().map(alternatives_of);
            parts.collect::<Option<Vec<_>>>()?.into_iter().flatten().collect()
        }
        // Each of them accepts at least what all accept.
        CanonicalView::AllOf(parts) => {
            return parts.iter().find_map(alternatives_of);
        }
        CanonicalView::MultiType(types) => {
            let names: Vec<_> =
                types.iter().filter(|one| *one != JsonType::Object).map(JsonType::as_str).collect();
            let objects = types.contains(JsonType::Object).then(Fields::any);
            let others = (!names.is_empty()).then(|| others(&names));
            objects.map(Alternative::Objects).into_iter().chain(others).collect()
        }
        CanonicalView::Const(value) => vec![Alternative::of(value)],
        CanonicalView::Enum(values) => values.into_iter().map(Alternative::of).collect(),
        CanonicalView::String(_)
        | CanonicalView::Integer(_)
        | CanonicalView::Number(_)
        | CanonicalView::Array(_) => vec![Alternative::Others(written(schema))],
    })
}

impl Alternative {
    fn of(value: Value) -> Self {
        match value {
            Value::Object(fields) => Self::Objects(Fields {
                required: fields.keys().cloned().collect(),
                properties: fields
                    .into_iter()
                    .map(|(name, v)| (name, json!({ "const": v })))
                    .collect(),
                ..Fields::none()
            }),
            value => Self::Others(json!({ "const": value })),
        }
    }
}

impl Fields {
    pub fn any() -> Self {
        Self { others: json!(true), ..Self::none() }
    }

    /// The empty object.
    pub fn none() -> Self {
        Self {
            properties: BTreeMap::new(),
            patterns: BTreeMap::new(),
            others: json!(false),
            names: json!(true),
            required: BTreeSet::new(),
            min: 0,
            max: None,
        }
    }

    /// Leaves out what an object must not be.
    fn of(view: &ObjectView) -> Self {
        let all = |schemas: &BTreeMap<String, CanonicalSchema>| {
            schemas.iter().map(|(name, schema)| (name.clone(), written(schema))).collect()
        };
        // Names are tried on this schema by itself, where a reference would lead nowhere.
        let names = view.property_names.as_ref().map(written).filter(|it| !has_references(it));
        Self {
            properties: all(&view.properties),
            patterns: all(&view.pattern_properties),
            others: view.additional_properties.as_ref().map_or(json!(true), written),
            names: names.unwrap_or(json!(true)),
            required: view.required.iter().cloned().collect(),
            min: view.min_properties.as_ref().and_then(Number::as_u64).unwrap_or(0),
            max: view.max_properties.as_ref().and_then(Number::as_u64),
        }
    }

    pub fn json(&self) -> Value {
        let Self { properties, patterns, others, names, required, min, max } = self;
        let mut schema = json!({
            "type": "object",
            "properties": properties,
            "patternProperties": patterns,
            "additionalProperties": others,
            "propertyNames": names,
            "minProperties": min,
        });
        if !required.is_empty() {
            schema["required"] = json!(required);
        }
        if let Some(max) = max {
            schema["maxProperties"] = json!(max);
        }
        schema
    }

    /// The schema of one field, if it is there.
    pub fn field(&self, name: &str) -> Value {
        if !accepts(&self.names, name) {
            return json!(false);
        }
        let patterns = self.patterns.iter().filter(|(pattern, _)| is_match(pattern, name));
        let parts: Vec<_> = self
            .properties
            .get(name)
            .into_iter()
            .chain(patterns.map(|(_, schema)| schema))
            .collect();
        match parts[..] {
            [] => self.others.clone(),
            [schema] => schema.clone(),
            _ => json!({ "allOf": parts }),
        }
    }

    /// Changes the schema of one field.
    pub fn set(&mut self, name: &str, schema: Value) {
        for (_, of_pattern) in self.patterns.iter_mut().filter(|(key, _)| is_match(key, name)) {
            // It would apply to the field, too. What it says about others is lost.
            *of_pattern = json!(true);
        }
        if schema == json!(false) && self.names != json!(true) {
            self.properties.remove(name);
            self.names = json!({ "allOf": [self.names, { "not": { "const": name } }] });
            return;
        }
        if !accepts(&self.names, name) {
            self.names = any([self.names.take(), json!({ "const": name })]);
        }
        self.properties.insert(name.into(), schema);
    }
}

/// Every type but `object`.
const OTHER_TYPES: [&str; 5] = ["null", "boolean", "number", "string", "array"];

fn others(types: &[&str]) -> Alternative {
    Alternative::Others(json!({ "type": types }))
}

/// The schema that accepts what one of these accepts.
pub fn any(schemas: impl IntoIterator<Item = Value>) -> Value {
    let mut parts: Vec<Value> = Vec::new();
    for schema in schemas.into_iter().filter(|schema| *schema != json!(false)) {
        if schema == json!(true) {
            return schema;
        }
        if !parts.contains(&schema) {
            parts.push(schema);
        }
    }
    match parts.len() {
        0 => json!(false),
        1 => parts.remove(0),
        _ => json!({ "anyOf": parts }),
    }
}

/// The schema that accepts these values.
pub fn listed(values: Vec<Value>) -> Value {
    any(values.into_iter().map(|value| json!({ "const": value })))
}

pub fn constant(value: &RawValue) -> Value {
    let value: Option<Value> = serde_json::from_str(value.get()).ok();
    value.map_or(json!(true), |value| json!({ "const": value }))
}

/// Whether a pattern applies to a name.
pub fn is_match(pattern: &str, name: &str) -> bool {
    accepts(&json!({ "pattern": pattern }), name)
}

/// Whether a schema accepts a name.
pub fn accepts(schema: &Value, name: &str) -> bool {
    if let Some(names) =
        schema["enum"].as_array().filter(|_| schema.as_object().is_some_and(|all| all.len() == 1))
    {
        return names.iter().any(|listed| listed == name);
    }
    *schema == json!(true) || compiled(schema).is_some_and(|it| is_valid(&it, &name.into()))
}

/// A schema as part of another one, whose root has the definitions.
pub fn written(schema: &CanonicalSchema) -> Value {
    let mut schema = schema.to_json_schema();
    if let Some(object) = schema.as_object_mut() {
        object.retain(|key, _| key != "$schema" && !DEFINITIONS.contains(&key.as_str()));
    }
    schema
}
