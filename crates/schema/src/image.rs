//! The schema of upcast data: what a step makes of everything that a schema accepts.
//!
//! Where JSON Schema cannot say it exactly, the result accepts more. So if a later version reads
//! all that the result accepts, it reads all upcast data.

use jsonschema::{
    Draft, JsonType,
    canonical::{CanonicalSchema, CanonicalView},
};
use serde_json::{Value, json, value::RawValue};

use crate::{
    budget::Budget,
    compare::reduce,
    data::Pointer,
    proof::is_within,
    refs::{definitions, has_references},
    shape::{Alternative, Fields, alternatives, any, constant, listed, written},
    step::{Step, Type, apply},
};

/// Texts that are converted to a number, and texts that a number is converted to.
const TO_NUMBER: &str = r"^-?[0-9]{1,300}(\.[0-9]+)?$";
const TO_INTEGER: &str = r"^-?[0-9]{1,300}$";
const OF_NUMBER: &str = r"^-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?$";

/// Computes schemas of upcast data.
#[derive(Clone, Copy)]
pub struct Image<'b> {
    /// The draft of the schemas.
    pub draft: Draft,
    /// What their references lead to.
    pub definitions: Option<&'b Value>,
    pub budget: &'b Budget<'b>,
}

/// A field that was taken out of objects.
struct Taken {
    value: Value,
    /// Whether all objects had it.
    always: bool,
    rest: Value,
}

impl Image<'_> {
    /// The canonical form; `None` if there is none, or the budget is spent.
    pub fn reduce(self, schema: &Value) -> Option<CanonicalSchema> {
        let whole = self.definitions.filter(|_| has_references(schema));
        let whole = whole.map(|all| json!({ "allOf": [schema], definitions(self.draft): all }));
        reduce(whole.as_ref().unwrap_or(schema), Some(self.draft), self.budget).ok()
    }

    /// The schema of the data after all steps.
    pub fn of<'a>(self, schema: Value, steps: impl IntoIterator<Item = &'a Step>) -> Value {
        steps.into_iter().fold(schema, |schema, step| self.step(&schema, step))
    }

    fn step(self, schema: &Value, step: &Step) -> Value {
        if let Some(values) = self.values(schema) {
            let after = |value: &Value| {
                let json = value.to_string();
                let upcast = apply([step], &json).ok()?;
                self.budget.spend(upcast.len()).then(|| serde_json::from_str(&upcast).ok())?
            };
            return values.iter().map(after).collect::<Option<_>>().map_or(json!(true), listed);
        }
        let after = |alternative| match alternative {
            Alternative::Others(schema) => schema,
            Alternative::Objects(fields) => self.step_on_objects(fields.json(), step),
        };
        any(alternatives(self.reduce(schema)).into_iter().map(after))
    }

    fn step_on_objects(self, schema: Value, step: &Step) -> Value {
        // Where the object is missing, nothing is taken and so nothing is put.
        if let Some((name, inner)) = step.within_one_field() {
            return self.edit(&schema, &[name], &|object| self.step(object, &inner));
        }
        match step {
            Step::Rename { field, to } => self.relocate(schema, field, &field.beside(to)),
            Step::Move { field, to } => self.relocate(schema, field, to),
            Step::Remove { field } => self.take(&schema, field.names()).rest,
            Step::Default { field, value } => {
                let (parents, name) = field.split();
                self.edit(&schema, parents, &|object| {
                    self.each_alternative(object, &|mut fields| {
                        if fields.required.insert(name.to_owned()) {
                            let value = any([fields.field(name), constant(value)]);
                            fields.min = fields.min.max(1);
                            fields.max = fields.max.map(|max| max.saturating_add(1));
                            fields.set(name, value);
                        }
                        fields.json()
                    })
                })
            }
            Step::Split { field, into, .. } => {
                let Taken { value, always, rest } = self.take(&schema, field.names());
                let is_text = self.is_within(&value, &json!({ "type": "string" }));
                let mut is_put = true;
                let mut after = rest;
                for (index, to) in into.iter().enumerate() {
                    let text = json!({ "type": "string" });
                    let always = always && is_text && index == 0;
                    let (put, fits) = self.put(&after, to.names(), &text, always);
                    (after, is_put) = (put, is_put && fits);
                }
                any([after].into_iter().chain((!is_put || !is_text).then_some(schema)))
            }
            Step::Convert { field, to, otherwise } => self.edit(&schema, field.names(), &|value| {
                self.convert(value, *to, otherwise.as_deref())
            }),
            Step::Each { field, steps } => {
                self.edit(&schema, field.names(), &|list| self.each(list, steps))
            }
        }
    }

    /// The values that a schema accepts, if it lists them.
    fn values(self, schema: &Value) -> Option<Vec<Value>> {
        match self.reduce(schema)?.view() {
            CanonicalView::Const(value) => Some(vec![value]),
            CanonicalView::Enum(values) => Some(values),
            _ => None,
        }
    }

    /// Changes what a schema says about objects.
    fn each_alternative(self, schema: &Value, change: &dyn Fn(Fields) -> Value) -> Value {
        any(alternatives(self.reduce(schema)).into_iter().map(|alternative| match alternative {
            Alternative::Objects(fields) => change(fields),
            Alternative::Others(schema) => schema,
        }))
    }

    /// Changes what a schema says about the values at `path`.
    fn edit(self, schema: &Value, path: &[String], change: &dyn Fn(&Value) -> Value) -> Value {
        let Some((name, rest)) = path.split_first() else { return change(schema) };
        self.each_alternative(schema, &|mut fields| {
            let value = self.edit(&fields.field(name), rest, change);
            fields.set(name, value);
            fields.json()
        })
    }

    fn take(self, schema: &Value, path: &[String]) -> Taken {
        let mut taken = Taken { value: json!(false), always: true, rest: json!(false) };
        let Some((name, inner)) = path.split_first() else { return taken };
        for alternative in alternatives(self.reduce(schema)) {
            let (value, always, rest) = match alternative {
                Alternative::Others(schema) => (json!(false), false, schema),
                Alternative::Objects(mut fields) => {
                    let field = fields.field(name);
                    let is_required = fields.required.contains(name);
                    if inner.is_empty() {
                        fields.required.remove(name);
                        fields.min = fields.min.saturating_sub(1);
                        fields.set(name, json!(false));
                        (field, is_required, fields.json())
                    } else {
                        let Taken { value, always, rest } = self.take(&field, inner);
                        fields.set(name, rest);
                        (value, is_required && always, fields.json())
                    }
                }
            };
            taken.value = any([taken.value, value]);
            taken.always &= always;
            taken.rest = any([taken.rest, rest]);
        }
        taken
    }

    /// Puts a value that is there `always`, or sometimes. Also returns whether nothing on the way
    /// can be in the way.
    fn put(self, schema: &Value, path: &[String], value: &Value, always: bool) -> (Value, bool) {
        let Some((name, inner)) = path.split_first() else { return (value.clone(), true) };
        let mut fits = true;
        let mut parts = Vec::new();
        for alternative in alternatives(self.reduce(schema)) {
            let mut fields = match alternative {
                Alternative::Objects(fields) => fields,
                Alternative::Others(schema) => {
                    fits = false;
                    parts.push(schema);
                    continue;
                }
            };
            let before = fields.field(name);
            let after = if inner.is_empty() {
                value.clone()
            } else {
                let (present, is_object) = self.put(&before, inner, value, always);
                fits &= is_object;
                let made = || self.put(&Fields::none().json(), inner, value, always).0;
                any([present].into_iter().chain((!fields.required.contains(name)).then(made)))
            };
            let after = if always { after } else { any([after, before]) };
            if always {
                fields.required.insert(name.clone());
                fields.min = fields.min.max(1);
            }
            fields.max = fields.max.map(|max| max.saturating_add(1));
            fields.set(name, after);
            parts.push(fields.json());
        }
        (any(parts), fits)
    }

    fn relocate(self, schema: Value, from: &Pointer, to: &Pointer) -> Value {
        let Taken { value, always, rest } = self.take(&schema, from.names());
        let (after, fits) = self.put(&rest, to.names(), &value, always);
        any([after].into_iter().chain((!fits).then_some(schema)))
    }

    fn convert(self, schema: &Value, to: Type, otherwise: Option<&RawValue>) -> Value {
        if let Some(values) = self.values(schema) {
            let bytes = values.len() * otherwise.map_or(0, |value| value.get().len());
            let is_allowed = self.budget.spend(bytes);
            return if is_allowed { convert_each(values, to, otherwise) } else { json!(true) };
        }
        let kind = |kind: &str| json!({ "type": kind });
        let texts = |pattern: &str| json!({ "type": "string", "pattern": pattern });
        let booleans = || json!({ "enum": ["true", "false"] });
        // What is of the new type stays. `made` is what conversion makes, and `sure` is all that is
        // or can be converted.
        let (same, made, sure) = match to {
            Type::String => {
                let types = json!({ "type": ["string", "number", "boolean"] });
                (kind("string"), any([texts(OF_NUMBER), booleans()]), types)
            }
            Type::Number => {
                (kind("number"), kind("number"), any([kind("number"), texts(TO_NUMBER)]))
            }
            Type::Integer => {
                (kind("integer"), kind("integer"), any([kind("integer"), texts(TO_INTEGER)]))
            }
            Type::Boolean => (kind("boolean"), kind("boolean"), any([kind("boolean"), booleans()])),
        };
        let only = |part: Value| json!({ "allOf": [schema, part] });
        let made = (!self.is_within(schema, &same)).then_some(made);
        let left = (!self.is_within(schema, &sure)).then(|| match otherwise {
            Some(value) => constant(value),
            None => only(json!({ "not": sure })),
        });
        any([only(same)].into_iter().chain(made).chain(left))
    }

    /// Applies steps to the elements of lists.
    fn each(self, schema: &Value, steps: &[Step]) -> Value {
        let Some(schema) = self.reduce(schema) else { return json!(true) };
        self.each_of(&schema, steps)
    }

    fn each_of(self, schema: &CanonicalSchema, steps: &[Step]) -> Value {
        match schema.view() {
            CanonicalView::Array(view) => {
                let after = |element: &CanonicalSchema| self.of(written(element), steps);
                let items = view.items.as_ref().map_or_else(|| self.of(json!(true), steps), after);
                let mut list = json!({ "type": "array" });
                if view.prefix_items.is_empty() {
                    list["items"] = items;
                } else {
                    let first: Vec<_> = view.prefix_items.iter().map(after).collect();
                    let is_new = !matches!(
                        self.draft,
                        Draft::Draft4 | Draft::Draft6 | Draft::Draft7 | Draft::Draft201909
                    );
                    let names = if is_new {
                        ["prefixItems", "items"]
                    } else {
                        ["items", "additionalItems"]
                    };
                    list[names[0]] = json!(first);
                    list[names[1]] = items;
                }
                let sizes = [("minItems", view.min_items), ("maxItems", view.max_items)];
                for (name, size) in sizes.into_iter().filter_map(|(name, size)| Some((name, size?)))
                {
                    list[name] = json!(size);
                }
                list
            }
            CanonicalView::MultiType(types) if types.contains(JsonType::Array) => {
                let others = types.remove(JsonType::Array);
                let others: Vec<_> = others.iter().map(JsonType::as_str).collect();
                let list = json!({ "type": "array", "items": self.of(json!(true), steps) });
                any([list]
                    .into_iter()
                    .chain((!others.is_empty()).then(|| json!({ "type": others }))))
            }
            CanonicalView::Reference(uri) => {
                schema.definition(&uri).map_or(json!(true), |target| self.each_of(&target, steps))
            }
            CanonicalView::TypedGroup(group) => self.each_of(&group.body, steps),
            CanonicalView::AnyOf(parts) | CanonicalView::OneOf(parts) => {
                any(parts.iter().map(|part| self.each_of(part, steps)))
            }
            CanonicalView::String(_)
            | CanonicalView::Integer(_)
            | CanonicalView::Number(_)
            | CanonicalView::Object(_)
            | CanonicalView::MultiType(_)
            | CanonicalView::False => written(schema),
            _ => json!(true),
        }
    }

    /// Whether all that `schema` accepts is proved to be accepted by `other`.
    fn is_within(self, schema: &Value, other: &Value) -> bool {
        let both = self.reduce(schema).zip(self.reduce(other));
        both.is_some_and(|(schema, other)| is_within(&schema, &other, self.budget))
    }
}

/// The schema of listed values after their conversion.
fn convert_each(values: Vec<Value>, to: Type, otherwise: Option<&RawValue>) -> Value {
    let field = Pointer::name("v");
    let step = Step::Convert { field, to, otherwise: otherwise.map(ToOwned::to_owned) };
    let after = |value: Value| {
        let json = json!({ "v": value }).to_string();
        let data = apply([&step], &json).ok()?;
        Some(serde_json::from_str::<Value>(&data).ok()?["v"].take())
    };
    values.into_iter().map(after).collect::<Option<_>>().map_or(json!(true), listed)
}
