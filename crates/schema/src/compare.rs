//! Whether a reader can read all data of a writer.
//!
//! First, values that the writer's schema accepts are tried. If the reader refuses one, it is the
//! example. Then the proof is tried: the schema of the upcast data must be a part of the reader's
//! schema. If there is neither, the answer is no, too.

use jsonschema::{
    Draft, Validator,
    canonical::{self, CanonicalSchema, CanonicalView},
    json::JsonText,
};
use serde_json::Value;

use crate::{
    budget::{Budget, weight},
    cure,
    data::escaped,
    example::{Examples, hints},
    formats,
    image::Image,
    keywords::{anywhere, patterns},
    parts::KEPT,
    pattern::{TEXT_BYTES_MAX, backtracks},
    proof::is_within,
    refs::{definitions, has_references},
    schema::{Error, Nothing, backtracking, compiled, first_error, is_valid, normalized},
    shape::written,
    step::{Step, apply},
};

/// The maximum number of combinations of alternatives that apply to one value. The time of a proof
/// grows faster than this number.
const COMBINATIONS_MAX: usize = 64;
/// The maximum length of two schemas that are subtracted from each other.
const SMALL_BYTES_MAX: usize = 4_000;

/// The schema of one side, with its references resolved.
struct Side {
    declared: Value,
    compiled: Validator<JsonText>,
    canonical: CanonicalSchema,
}

impl Side {
    fn of(mut declared: Value, budget: &Budget<'_>) -> Result<Self, Refusal> {
        formats::remove_unknown(&mut declared);
        if combinations(&declared) > COMBINATIONS_MAX {
            let why = format!(
                "a schema has more than {COMBINATIONS_MAX} combinations of alternatives, which are \
                 too many to compare"
            );
            return Err(unproved(String::new(), &why, "Use fewer `anyOf`, `oneOf` and `if`"));
        }
        let canonical = reduce(&declared, None, budget).map_err(incomparable)?;
        let compiled = compiled(&declared).ok_or_else(|| incomparable("one is invalid".into()))?;
        Ok(Self { declared, compiled, canonical })
    }
}

/// Why a reader cannot read all data of a writer.
#[derive(Debug)]
pub struct Refusal {
    /// A JSON pointer into the reader's schema.
    pub place: String,
    pub why: String,
    /// What can be changed.
    pub cure: String,
    /// `None` if it is not proved that there is such data.
    pub example: Option<Value>,
}

fn unproved(place: String, why: &str, cure: &str) -> Refusal {
    Refusal { place, why: why.into(), cure: cure.into(), example: None }
}

fn incomparable(why: String) -> Refusal {
    unproved(String::new(), &format!("the schemas cannot be compared: {why}"), "")
}

/// Checks that `reader` accepts all data that `writer` accepts, after these steps.
pub fn compare(
    writer: &Value,
    reader: &Value,
    steps: &[&Step],
    budget: &Budget<'_>,
) -> Result<(), Refusal> {
    if steps.is_empty() && writer == reader {
        return Ok(());
    }
    let [writer, reader] = [writer, reader].map(|side| normalized(side).map_err(incomparable));
    let (writer, reader) = (writer?, reader?);
    check_texts([&writer, &reader], steps)?;
    let (reader, writer) = (&Side::of(reader, budget)?, &Side::of(writer, budget)?);
    let (old, new) = (&writer.canonical, &reader.canonical);
    example(writer, reader, steps, old, budget).map_or(Ok(()), Err)?;
    if steps.is_empty() && writer.declared == reader.declared {
        return Ok(());
    }
    if let Some(place) = [new, old].into_iter().find_map(unsupported) {
        let why = "it has a keyword that cannot be compared with other versions";
        return Err(unproved(place, why, "Write it with other keywords, or leave it out"));
    }
    let image = match steps {
        [] => Some(old.clone()),
        _ if old.draft() == Draft::Draft4 => {
            return Err(unproved(
                String::new(),
                "data of a schema in draft 4 cannot be upcast",
                "",
            ));
        }
        steps => {
            let kept = writer.declared.get(definitions(old.draft()));
            let definitions = kept.filter(|_| has_references(&writer.declared));
            let image = Image { draft: old.draft(), definitions, budget };
            image.reduce(&image.of(written(old), steps.iter().copied()))
        }
    };
    if image.as_ref().is_some_and(|image| is_within(image, new, budget)) {
        return Ok(());
    }
    // What only the writer accepts leads to an example, but needs much more time.
    let bytes = [writer, reader].map(|side| side.declared.to_string().len());
    if steps.is_empty() && bytes.iter().sum::<usize>() <= SMALL_BYTES_MAX {
        let difference = old.subtract(new).ok();
        let refusal = difference.and_then(|only| example(writer, reader, steps, &only, budget));
        refusal.map_or(Ok(()), Err)?;
    }
    let image = image.map_or(Value::Null, |image| image.to_json_schema());
    let place = place(&image, &reader.declared, old.draft(), budget);
    let cure = "Write this part as in the earlier version, or as `anyOf` of both forms";
    Err(unproved(place, "it is not proved that all data fits", cure))
}

/// A comparison tries patterns on the texts in schemas and steps, so these are limited as data is.
fn check_texts(schemas: [&Value; 2], steps: &[&Step]) -> Result<(), Refusal> {
    fn has_long_text(value: &Value) -> bool {
        match value {
            Value::String(text) => text.len() > TEXT_BYTES_MAX,
            Value::Array(list) => list.iter().any(has_long_text),
            Value::Object(all) => {
                all.iter().any(|(key, value)| key.len() > TEXT_BYTES_MAX || has_long_text(value))
            }
            _ => false,
        }
    }
    let is_slow = |schema: &&Value| anywhere(schema, &|one| patterns(one).any(backtracks));
    let steps = || serde_json::to_value(steps).unwrap_or_default();
    if schemas.iter().any(is_slow) && schemas.into_iter().chain([&steps()]).any(has_long_text) {
        let why = format!("they have look-around, and a text over {TEXT_BYTES_MAX} bytes");
        return Err(incomparable(why));
    }
    Ok(())
}

/// Some values that a schema accepts, simple ones first; none if it is too complex. The `hints` are
/// tried wherever they fit.
pub fn examples(schema: &Value, hints: &[Value]) -> Vec<Value> {
    let budget = Budget::new(&|| false);
    let side = crate::schema::normalized(schema).ok().and_then(|it| Side::of(it, &budget).ok());
    side.map(|side| Examples::new(hints, &budget).of(&side.canonical)).unwrap_or_default()
}

/// Reduces a schema to its canonical form.
pub fn reduce(
    schema: &Value,
    draft: Option<Draft>,
    budget: &Budget<'_>,
) -> Result<CanonicalSchema, String> {
    if !budget.spend(weight(schema)) {
        return Err("it is too much work".into());
    }
    let options = canonical::options()
        .should_validate_formats(true)
        .with_pattern_options(backtracking(&KEPT))
        .with_retriever(Nothing);
    let options = match draft {
        Some(draft) => options.with_draft(draft),
        None => options,
    };
    options.canonicalize(schema).map_err(|error| error.to_string())
}

/// The place of a keyword that has no canonical form.
fn unsupported(schema: &CanonicalSchema) -> Option<String> {
    match schema.view() {
        CanonicalView::Raw(view) => Some(view.pointer.unwrap_or_default()),
        _ => None,
    }
}

/// Searches for data that the writer's schema accepts and the reader cannot read. The data is made
/// for the schema `source`.
fn example(
    writer: &Side,
    reader: &Side,
    steps: &[&Step],
    source: &CanonicalSchema,
    budget: &Budget<'_>,
) -> Option<Refusal> {
    let hints = hints([&reader.declared, &writer.declared]);
    let tried = Examples::new(&hints, budget).of(source).into_iter();
    let read = |written: &Value| -> Option<Value> {
        let json = written.to_string();
        let upcast = apply(steps.iter().copied(), &json).ok()?;
        budget.spend(upcast.len() + steps.len()).then(|| serde_json::from_str(&upcast).ok())?
    };
    let tried = tried.filter(|written| !budget.is_spent() && is_valid(&writer.compiled, written));
    let refused = tried.filter_map(|written| {
        let error = first_error(&reader.compiled, &read(&written)?)?;
        let cure = cure::backward(&error, &writer.declared, &written);
        let Error { place, why, .. } = error;
        Some(Refusal { place, why, cure, example: Some(written) })
    });
    refused.min_by_key(|refusal| refusal.example.as_ref().map(|data| data.to_string().len()))
}

/// The smallest part of the reader's schema that the proof fails for, as far as both schemas have
/// the same fields.
fn place(writer: &Value, reader: &Value, draft: Draft, budget: &Budget<'_>) -> String {
    let fields = reader["properties"].as_object().into_iter().flatten();
    let fields = fields.map(|(name, schema)| {
        (format!("/properties/{}", escaped(name)), &writer["properties"][name], schema)
    });
    let items = Some(("/items".to_owned(), &writer["items"], &reader["items"]));
    let parts = fields.chain(items).filter(|(_, writer, _)| !writer.is_null());
    for (pointer, writer, reader) in parts.filter(|(_, _, reader)| !reader.is_null()) {
        // A part with a reference cannot be reduced by itself.
        let both = [writer, reader].map(|part| reduce(part, Some(draft), budget));
        if matches!(&both, [Ok(inner), Ok(outer)] if !is_within(inner, outer, budget)) {
            return pointer + &place(writer, reader, draft, budget);
        }
    }
    String::new()
}

/// The largest number of combinations of alternatives that apply to one value.
fn combinations(schema: &Value) -> usize {
    let most = |schemas: &mut dyn Iterator<Item = &Value>| schemas.map(combinations).max();
    let Some(keywords) = schema.as_object() else {
        return most(&mut schema.as_array().into_iter().flatten()).unwrap_or(1);
    };
    let (mut here, mut inside) = (1_usize, 1);
    for (name, value) in keywords {
        let parts = || value.as_array().into_iter().flatten().map(combinations);
        let factor = match name.as_str() {
            "anyOf" | "oneOf" => parts().fold(0, usize::saturating_add),
            "allOf" => parts().fold(1, usize::saturating_mul),
            "if" => combinations(value).saturating_mul(2),
            "then" | "else" | "not" => combinations(value),
            "dependentSchemas" | "dependentRequired" | "dependencies" => {
                let count = value.as_object().map_or(0, |all| all.len().min(32));
                1 << count
            }
            "enum" | "const" | "default" | "examples" => 1,
            "properties" | "patternProperties" => {
                inside = most(&mut value.as_object().into_iter().flat_map(|all| all.values()))
                    .map_or(inside, |most| inside.max(most));
                1
            }
            _ => {
                inside = inside.max(combinations(value));
                1
            }
        };
        here = here.saturating_mul(factor.max(1));
    }
    here.max(inside)
}
