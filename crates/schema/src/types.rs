//! What types a schema allows at a place. Formats without types, such as CSV, are read by it.

use std::cell::Cell;

use serde_json::Value;

use crate::{parts::PARTS_MAX, schema::normalized, shape::is_match};

/// The maximum number of subschemas that one question looks at.
const VISITS_MAX: usize = PARTS_MAX;

/// A schema, for questions about types.
pub struct Types(Value);

impl Types {
    /// A schema that cannot be used allows everything. Whoever checks data with it says why.
    pub fn of(schema: &Value) -> Self {
        Self(normalized(schema).unwrap_or(Value::Bool(true)))
    }

    /// Whether there may be a value of a type at a place. `path` has the names of fields and the
    /// numbers of elements. `kind` is a name as in `type`; `number` includes `integer`.
    ///
    /// The answer is `false` only if the schema certainly refuses all such values.
    pub fn allows(&self, path: &[Value], kind: &str) -> bool {
        Question { root: &self.0, kind, visits: Cell::new(0) }.allows(&self.0, path)
    }
}

struct Question<'a> {
    root: &'a Value,
    kind: &'a str,
    visits: Cell<usize>,
}

impl Question<'_> {
    fn allows(&self, schema: &Value, path: &[Value]) -> bool {
        self.visits.set(self.visits.get() + 1);
        if !schema.is_object() || self.visits.get() > VISITS_MAX {
            return *schema != Value::Bool(false);
        }
        let allows = |schema: &Value| self.allows(schema, path);
        let target = schema["$ref"].as_str().and_then(|to| self.root.pointer(to.get(1..)?));
        let mut choices = ["anyOf", "oneOf"].into_iter().filter_map(|key| schema[key].as_array());
        let (kind, part) = match path.first() {
            None => (self.kind, None),
            Some(Value::String(name)) => ("object", field(schema, name)),
            Some(index) => ("array", element(schema, index.as_u64().unwrap_or(0) as usize)),
        };
        has_type(schema, kind)
            && part.is_none_or(|part| self.allows(part, &path[1..]))
            && schema["allOf"].as_array().into_iter().flatten().chain(target).all(allows)
            && choices.all(|choices| choices.iter().any(allows))
    }
}

fn has_type(schema: &Value, kind: &str) -> bool {
    let is_named = |name: &Value| name == kind || (name == "integer" && kind == "number");
    let is_of = |value: &Value| match value {
        Value::Null => kind == "null",
        Value::Bool(_) => kind == "boolean",
        Value::Number(_) => kind == "number",
        Value::String(_) => kind == "string",
        Value::Array(_) => kind == "array",
        Value::Object(_) => kind == "object",
    };
    let is_listed = match &schema["type"] {
        Value::Null => true,
        Value::Array(names) => names.iter().any(is_named),
        name => is_named(name),
    };
    is_listed
        && schema.get("const").is_none_or(is_of)
        && schema["enum"].as_array().is_none_or(|values| values.iter().any(is_of))
}

fn field<'s>(schema: &'s Value, name: &str) -> Option<&'s Value> {
    let mut patterns = schema["patternProperties"].as_object().into_iter().flatten();
    let matched = || patterns.find(|(pattern, _)| is_match(pattern, name)).map(|(_, it)| it);
    schema["properties"].get(name).or_else(matched).or(schema.get("additionalProperties"))
}

fn element(schema: &Value, index: usize) -> Option<&Value> {
    match (schema["prefixItems"].get(index), schema.get("items")) {
        (Some(element), _) => Some(element),
        (_, Some(Value::Array(first))) => first.get(index).or(schema.get("additionalItems")),
        (_, items) => items,
    }
}
