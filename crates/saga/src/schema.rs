//! The JSON Schema for the input of a run.

use handfast_wire::{FieldError, FindingLevel, SagaDefinition, SagaFinding};
use serde_json::Value;

use crate::finding;

/// References can form a cycle, and a default can contain a field with a default.
const DEFAULTS_DEPTH_MAX: usize = 64;
/// More than an input of the largest size needs. A byte of a default counts as a step.
const DEFAULTS_STEPS_MAX: usize = 1_000_000;

/// The schema for the input of a run. It is compiled once for all runs of a definition.
pub struct Schema {
    /// `None` if the definition has no schema. Then any object is accepted.
    compiled: Option<handfast_schema::Schema>,
    /// The schema as it was written, if it has a `default` anywhere.
    with_defaults: Option<Value>,
}

impl Schema {
    /// Compiles the schema of a stored definition, whatever its size, because the definition must
    /// continue to run.
    ///
    /// # Errors
    /// Why the schema is not valid.
    pub fn compile_stored(definition: &SagaDefinition) -> Result<Self, SagaFinding> {
        Self::compile(definition, handfast_schema::Schema::stored)
    }

    /// Compiles the schema of a new definition.
    ///
    /// # Errors
    /// The schema is not valid, or too large.
    pub fn compile_new(definition: &SagaDefinition) -> Result<Self, SagaFinding> {
        Self::compile(definition, handfast_schema::Schema::new)
    }

    fn compile(
        definition: &SagaDefinition,
        compile: fn(&Value) -> Result<handfast_schema::Schema, String>,
    ) -> Result<Self, SagaFinding> {
        let compiled = definition.input.as_ref().map(compile).transpose().map_err(|why| {
            let message = format!("`input` is not a JSON Schema that can be used: {why}");
            finding(FindingLevel::Error, "bad_schema", None, message)
        })?;
        let has_defaults = |schema: &&Value| schema.to_string().contains("\"default\":");
        Ok(Self {
            compiled,
            with_defaults: definition.input.as_ref().filter(has_defaults).cloned(),
        })
    }

    /// Whether an input may get fields that it does not have.
    pub fn has_defaults(&self) -> bool {
        self.with_defaults.is_some()
    }

    /// Gives each missing field of an input its `default`.
    pub(crate) fn add_defaults(&self, input: &mut Value) {
        if let Some(root) = &self.with_defaults {
            Defaults { root, steps_left: DEFAULTS_STEPS_MAX }.add(root, input, 0);
        }
    }

    /// Whether the check of an input takes no longer than reading it.
    pub fn is_quick(&self, input: &Value) -> bool {
        self.compiled.as_ref().is_none_or(|schema| schema.is_quick(input))
    }

    /// The parts of an input that do not fit, once it has its defaults.
    pub fn field_errors(&self, mut input: Value) -> Vec<FieldError> {
        let Some(schema) = self.compiled.as_ref().filter(|_| input.is_object()) else {
            return Vec::new();
        };
        self.add_defaults(&mut input);
        schema.field_errors(&input, |pointer, missing, message| {
            let mut error = FieldError::default();
            (error.pointer, error.missing) = (pointer.into(), missing.map(String::from));
            error.message = message;
            error
        })
    }

    /// Checks whether an input fits.
    ///
    /// # Errors
    /// Why it does not.
    pub(crate) fn check(&self, input: &Value) -> Result<(), Vec<SagaFinding>> {
        let wrong = |why: String| finding(FindingLevel::Error, "bad_input", None, why);
        if !input.is_object() {
            return Err(vec![wrong("the input is not an object".into())]);
        }
        let Some(schema) = &self.compiled else { return Ok(()) };
        schema.check(input, "the input").map_err(|errors| errors.into_iter().map(wrong).collect())
    }
}

/// Adds the defaults of a schema to a value.
struct Defaults<'s> {
    root: &'s Value,
    steps_left: usize,
}

impl<'s> Defaults<'s> {
    /// Follows only what holds for every value: `properties`, `items`, `allOf` and `$ref`.
    fn add(&mut self, schema: &'s Value, value: &mut Value, depth: usize) {
        if depth == DEFAULTS_DEPTH_MAX || self.steps_left == 0 {
            return;
        }
        self.steps_left -= 1;
        for part in schema["allOf"].as_array().into_iter().flatten().chain(self.referred(schema)) {
            self.add(part, value, depth + 1);
        }
        match value {
            Value::Object(fields) => {
                for (name, of_field) in schema["properties"].as_object().into_iter().flatten() {
                    let default = of_field.get("default");
                    let default = default.or_else(|| self.referred(of_field)?.get("default"));
                    self.steps_left = self.steps_left.saturating_sub(1);
                    if let Some(default) = default.filter(|_| !fields.contains_key(name)) {
                        self.steps_left = self.steps_left.saturating_sub(default.to_string().len());
                        fields.insert(name.clone(), default.clone());
                    }
                    fields
                        .get_mut(name)
                        .into_iter()
                        .for_each(|it| self.add(of_field, it, depth + 1));
                }
            }
            Value::Array(items) if schema["items"].is_object() => {
                let first = schema["prefixItems"].as_array().map_or(0, Vec::len);
                items
                    .iter_mut()
                    .skip(first)
                    .for_each(|it| self.add(&schema["items"], it, depth + 1));
            }
            _ => {}
        }
    }

    fn referred(&self, schema: &Value) -> Option<&'s Value> {
        self.root.pointer(schema["$ref"].as_str()?.strip_prefix('#')?)
    }
}

/// The size of a definition's schema, which limits its memory and the time of a check. It is 0 for
/// a stored schema that is larger than a new one may be.
pub fn parts(definition: &SagaDefinition) -> usize {
    definition.input.as_ref().map_or(0, handfast_schema::parts)
}
