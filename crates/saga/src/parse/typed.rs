//! Reads YAML by a schema. YAML needs no quotes for a text, so only the schema can say whether
//! `1.10` is a number or a version.

use handfast_schema::Types;
use serde_json::Value;

use super::written;

/// Changes `value`, which was read from `yaml`: numbers and booleans without quotes become texts,
/// exactly as they are written, wherever the schema allows a text and not what they were read as.
pub fn texts_by_schema(value: &mut Value, yaml: &str, schema: &Value) {
    if let Some(written) = written(yaml) {
        replace(value, &written, &Types::of(schema), &mut Vec::new());
    }
}

fn replace(value: &mut Value, written: &Value, types: &Types, path: &mut Vec<Value>) {
    let mut inner = |step: Value, value: &mut Value, written: &Value| {
        path.push(step);
        replace(value, written, types, path);
        path.pop();
    };
    match value {
        Value::Object(fields) => {
            fields
                .iter_mut()
                .for_each(|(name, it)| inner(name.as_str().into(), it, &written[name]));
        }
        Value::Array(list) => {
            list.iter_mut().enumerate().for_each(|(at, it)| inner(at.into(), it, &written[at]));
        }
        Value::Number(_) | Value::Bool(_) if written.is_string() => {
            let kind = if value.is_number() { "number" } else { "boolean" };
            if !types.allows(path, kind) && types.allows(path, "string") {
                *value = written.clone();
            }
        }
        _ => {}
    }
}
