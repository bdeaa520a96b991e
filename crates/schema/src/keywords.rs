//! Where a schema has subschemas. Everything else in it is data, even if it looks like a keyword.

use serde_json::Value;

/// How the value of a keyword holds subschemas.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Holds {
    /// It is a schema, or a list of schemas.
    Schemas,
    /// It is an object whose values are schemas.
    Named,
}

/// The keywords whose schemas apply only where a reference leads to them.
pub const DEFINITIONS: [&str; 2] = ["$defs", "definitions"];

/// The keywords whose subschemas apply to the value itself, and not to a part of it.
pub const IN_PLACE: [&str; 9] =
    ["allOf", "anyOf", "oneOf", "not", "if", "then", "else", "dependentSchemas", "dependencies"];

pub fn holds(keyword: &str) -> Option<Holds> {
    match keyword {
        "properties" | "patternProperties" | "dependentSchemas" | "dependencies" | "$defs"
        | "definitions" => Some(Holds::Named),
        "allOf" | "anyOf" | "oneOf" | "not" | "if" | "then" | "else" => Some(Holds::Schemas),
        "items" | "prefixItems" | "additionalItems" | "unevaluatedItems" => Some(Holds::Schemas),
        "additionalProperties" | "unevaluatedProperties" => Some(Holds::Schemas),
        "contains" | "propertyNames" | "contentSchema" => Some(Holds::Schemas),
        _ => None,
    }
}

/// The subschemas one level down, each with its keyword.
pub fn children(schema: &Value) -> Vec<(&str, &Value)> {
    let mut found = Vec::new();
    for (keyword, value) in schema.as_object().into_iter().flatten() {
        let with = |child| (keyword.as_str(), child);
        match (holds(keyword), value) {
            (Some(Holds::Named), Value::Object(named)) => found.extend(named.values().map(with)),
            (Some(Holds::Schemas), Value::Array(list)) => found.extend(list.iter().map(with)),
            (Some(Holds::Schemas), _) => found.push(with(value)),
            _ => {}
        }
    }
    found
}

/// As [`children`], to change them.
pub fn children_mut(schema: &mut Value) -> Vec<&mut Value> {
    let mut found = Vec::new();
    for (keyword, value) in schema.as_object_mut().into_iter().flatten() {
        match (holds(keyword), value) {
            (Some(Holds::Named), Value::Object(named)) => found.extend(named.values_mut()),
            (Some(Holds::Schemas), Value::Array(list)) => found.extend(list),
            (Some(Holds::Schemas), value) => found.push(value),
            _ => {}
        }
    }
    found
}

/// Whether the schema or a subschema at any depth passes a test.
pub fn anywhere(schema: &Value, test: &impl Fn(&Value) -> bool) -> bool {
    test(schema) || children(schema).into_iter().any(|(_, child)| anywhere(child, test))
}

/// The regular expressions of a schema, without those of its subschemas.
pub fn patterns(schema: &Value) -> impl Iterator<Item = &str> {
    let names = schema["patternProperties"].as_object().into_iter().flat_map(|all| all.keys());
    schema["pattern"].as_str().into_iter().chain(names.map(String::as_str))
}
