//! One JSON Schema, compiled.

use std::sync::Arc;

use jsonschema::{
    Keyword, PatternOptions, Retrieve, Uri, ValidationError, ValidationOptions, Validator,
    error::ValidationErrorKind, json::JsonText,
};
use serde_json::Value;

use crate::{
    data::escaped,
    formats,
    guard::{self, Guard, Overrun, PASSES_MAX},
    keywords::{self, anywhere},
    parts::{KEPT, LARGE, PARTS_MAX, Parts, Pattern, SMALL},
    pattern::{self, BACKTRACKS_MAX, TEXT_BYTES_MAX, has_look_around},
    refs::{self, has_references},
};

/// The maximum length of a message, in characters.
pub const SHOWN_MAX: usize = 300;
/// The maximum number of messages about one value.
const MESSAGES_MAX: usize = 20;
/// The maximum number of steps of a check that runs at once, on the thread that serves the request.
/// For each byte of the data, a check takes at most one step for each part of the schema.
pub const QUICK_STEPS_MAX: usize = 1_000_000;
/// The maximum number of steps of a check that collects errors. Each error may need some hundred
/// bytes.
const GATHERED_STEPS_MAX: usize = 50_000;

/// The work with references that every check may do, however small its data. A check that collects
/// errors may do no more.
const REFERENCE_WORK_MIN: usize = 20_000;

/// The options for schemas whose regular expressions are not larger than `largest`.
pub(crate) fn options(
    largest: &Pattern,
    has_look_around: bool,
) -> ValidationOptions<'static, Arc<dyn Retrieve>, JsonText> {
    let options = jsonschema::options_for().should_validate_formats(true).with_retriever(Nothing);
    let linear = PatternOptions::regex().size_limit(largest.bytes_max);
    match has_look_around {
        true => options.with_pattern_options(backtracking(largest)),
        false => options.with_pattern_options(linear.dfa_size_limit(SMALL.bytes_max)),
    }
}

/// Compiles a part of a schema that was accepted, for small values.
pub(crate) fn compiled(schema: &Value) -> Option<Validator<JsonText>> {
    options(&KEPT, has_look_around(schema)).build(schema).ok()
}

/// Whether a value fits a schema that was compiled with these options.
pub(crate) fn is_valid(validator: &Validator<JsonText>, value: &Value) -> bool {
    JsonText::parse(value.to_string().as_bytes()).is_ok_and(|json| validator.is_valid(json.root()))
}

/// The options for regular expressions that may have look-around.
pub(crate) fn backtracking(largest: &Pattern) -> PatternOptions<jsonschema::FancyRegex> {
    let options = PatternOptions::fancy_regex().backtrack_limit(BACKTRACKS_MAX);
    options.size_limit(largest.bytes_max).dfa_size_limit(SMALL.bytes_max)
}

/// A schema that accepts the same, with its references resolved and its switches applied.
pub(crate) fn normalized(declared: &Value) -> Result<Value, String> {
    let mut schema = declared.clone();
    formats::apply_switches(&mut schema, true);
    if has_references(&schema) {
        schema = refs::resolved(&schema)?;
        // A reference can lead under a keyword that is not known to hold schemas.
        if declared[formats::SWITCH] == false
            && !anywhere(declared, &|one| one[formats::SWITCH] == true)
        {
            formats::apply_switches(&mut schema, false);
        }
    }
    Ok(schema)
}

/// Refuses the expressions whose time has no bound, with the engine that backtracks.
fn check_patterns(schema: &Value, largest: &Pattern) -> Result<(), String> {
    for text in keywords::patterns(schema) {
        let scanned = pattern::scan(text);
        let plain = serde_json::json!({ "pattern": scanned.plain });
        let why = match scanned.is_nested {
            true => "has a look-around within another one",
            false if options(largest, false).build(&plain).is_ok() => continue,
            false => "is wrong, too large, or has a back-reference",
        };
        return Err(format!("the pattern {:?} {why}", shortened(text.into(), SHOWN_MAX / 2)));
    }
    keywords::children(schema).into_iter().try_for_each(|(_, one)| check_patterns(one, largest))
}

/// Refuses every reference to another document. A schema must not make the process that checks it
/// read files or send requests, as `$schema` could.
pub(crate) struct Nothing;

impl Retrieve for Nothing {
    fn retrieve(
        &self,
        uri: &Uri<String>,
    ) -> Result<Value, Box<dyn std::error::Error + Send + Sync>> {
        Err(format!("it refers to {uri}, which is outside of the definition").into())
    }
}

/// A compiled JSON Schema. It is compiled once, for all values that it checks.
///
/// `format` is checked, unless `x-check-formats` is `false`. References (`$ref`) must stay within
/// the schema.
pub struct Schema {
    /// It reads text, so no tree is built for the data of an event.
    validator: Validator<JsonText>,
    pub(crate) parts: Parts,
    /// How often a check may go over the data.
    passes: usize,
}

impl Schema {
    /// Compiles a new schema.
    ///
    /// # Errors
    /// Why it is not valid, or too large.
    pub fn new(schema: &Value) -> Result<Self, String> {
        Self::within(schema, PARTS_MAX, &LARGE)
    }

    /// Compiles a schema that was accepted before, whatever its size, because what depends on it
    /// must continue to work.
    ///
    /// # Errors
    /// Why it is not valid.
    pub fn stored(schema: &Value) -> Result<Self, String> {
        Self::within(schema, usize::MAX, &KEPT)
    }

    fn within(declared: &Value, parts_max: usize, largest: &Pattern) -> Result<Self, String> {
        let (mut schema, parts) = measured(declared, parts_max)?;
        let (is_backtracking, has_references) = (has_look_around(&schema), has_references(&schema));
        if is_backtracking {
            check_patterns(&schema, largest)?;
            guard::guard_patterns(&mut schema);
        }
        let mut options = options(largest, is_backtracking);
        if has_references {
            let definitions = refs::definitions(refs::draft_of(&schema));
            guard::guard_definitions(&mut schema[definitions]);
        }
        if is_backtracking || has_references {
            options = options.with_keyword(guard::KEYWORD, |_, kind, _| {
                let guard = Guard { is_pattern: kind == "pattern" };
                Ok(Box::new(guard) as Box<dyn for<'i> Keyword<'i, JsonText>>)
            });
        }
        let validator = options.build(&schema).map_err(|error| told(&error))?;
        Ok(Self { validator, parts, passes: if has_references { PASSES_MAX } else { 1 } })
    }

    /// The maximum number of steps of a check for each byte of the data.
    pub(crate) fn cost(&self) -> usize {
        self.parts.steps.saturating_mul(self.passes)
    }

    /// Whether the check of a value takes no longer than reading it.
    pub fn is_quick(&self, value: &Value) -> bool {
        self.cost().saturating_mul(length(value)) <= QUICK_STEPS_MAX
    }

    /// Whether a value fits. This needs no memory for errors.
    pub fn accepts(&self, value: &Value) -> bool {
        self.accepts_text(&value.to_string())
    }

    /// Whether a text is JSON that fits.
    pub(crate) fn accepts_text(&self, json: &str) -> bool {
        self.fits(json).unwrap_or(false)
    }

    fn fits(&self, text: &str) -> Result<bool, Overrun> {
        let Ok(json) = JsonText::parse(text.as_bytes()) else { return Ok(false) };
        let work = REFERENCE_WORK_MIN + text.len() * PASSES_MAX;
        guard::within(work, || self.validator.is_valid(json.root()))
    }

    /// Checks whether a value fits. `name` is what messages call the value, such as `the input`.
    ///
    /// # Errors
    /// Why it does not, as far as this can be said with limited memory.
    pub fn check(&self, value: &Value, name: &str) -> Result<(), Vec<String>> {
        let why = match self.fits(&value.to_string()) {
            Ok(true) => return Ok(()),
            Ok(false) => match self.errors(value, |error| placed(error, name)) {
                Ok(errors) => return Err(errors),
                Err(why) => return Err(vec![format!("{name} {why}")]),
            },
            Err(Overrun::Work) => "the references of its schema need too much work for it".into(),
            Err(Overrun::LongText) => {
                format!("a pattern with look-around takes no text over {TEXT_BYTES_MAX} bytes")
            }
        };
        Err(vec![format!("{name} cannot be checked: {why}")])
    }

    /// The errors of [`Schema::check`] that have a place in the value. `each` gets its JSON
    /// pointer, the name of a required field that is missing there, and the message.
    pub fn field_errors<T>(
        &self,
        value: &Value,
        each: fn(&str, Option<&str>, String) -> T,
    ) -> Vec<T> {
        let errors = self.errors(value, |error| {
            let missing = match error.kind() {
                ValidationErrorKind::Required { property } => property.as_str(),
                _ => None,
            };
            each(&shortened(error.instance_path().to_string(), SHOWN_MAX), missing, told(error))
        });
        errors.unwrap_or_default()
    }

    fn errors<T>(
        &self,
        value: &Value,
        each: impl Fn(&ValidationError<'_>) -> T,
    ) -> Result<Vec<T>, String> {
        let Self { validator, parts, .. } = self;
        let mut errors = Vec::new();
        let mut tell = |error: &ValidationError<'_>| {
            if errors.len() < MESSAGES_MAX {
                errors.push(each(error));
            }
        };
        let text = value.to_string();
        let json =
            JsonText::parse(text.as_bytes()).map_err(|why| format!("cannot be read: {why}"))?;
        let (value, bytes) = (json.root(), text.len());
        // If this is too much work, there are no errors.
        let _ = guard::within(REFERENCE_WORK_MIN, || {
            if parts.steps * bytes <= GATHERED_STEPS_MAX {
                validator.iter_errors(value).for_each(|error| causes(&error, &mut tell));
            } else if parts.of_choices * bytes <= GATHERED_STEPS_MAX
                && let Err(first) = validator.validate(value)
            {
                causes(&first, &mut tell);
            }
        });
        if errors.is_empty() {
            return Err("does not fit; it and its schema are too large to say where".into());
        }
        Ok(errors)
    }
}

/// A schema as it is compiled, and its size.
fn measured(declared: &Value, parts_max: usize) -> Result<(Value, Parts), String> {
    let parts = Parts::of(declared, parts_max)?;
    let schema = normalized(declared)?;
    let parts = match has_references(declared) {
        true => parts.with_resolved(&schema, parts_max)?,
        false => parts,
    };
    Ok((schema, parts))
}

/// The first reason why a value does not fit. `None` if it fits.
pub(crate) fn first_error(validator: &Validator<JsonText>, value: &Value) -> Option<Error> {
    let text = value.to_string();
    let json = JsonText::parse(text.as_bytes()).ok()?;
    let error = validator.validate(json.root()).err()?;
    let mut first = None;
    causes(&error, &mut |error: &ValidationError<'_>| {
        first.get_or_insert_with(|| Error::of(error, "the data"));
    });
    first
}

/// Why a value does not fit.
#[derive(Debug)]
pub(crate) struct Error {
    /// The keyword that refuses it, as a JSON pointer into the schema.
    pub place: String,
    /// The part that does not fit, as a JSON pointer into the value.
    pub at: String,
    pub fault: Fault,
    /// The message.
    pub why: String,
}

/// What is wrong with a part of a value.
#[derive(Debug)]
pub(crate) enum Fault {
    /// An object does not have this field.
    Missing(String),
    /// An object has this field.
    Unexpected(String),
    /// Anything else.
    Value,
}

impl Error {
    fn of(error: &ValidationError<'_>, name: &str) -> Self {
        let fault = match error.kind() {
            ValidationErrorKind::Required { property } => {
                property.as_str().map(|name| Fault::Missing(escaped(name)))
            }
            ValidationErrorKind::AdditionalProperties { unexpected } => {
                unexpected.first().map(|name| Fault::Unexpected(escaped(name)))
            }
            _ => None,
        };
        Self {
            place: error.schema_path().to_string(),
            at: error.instance_path().to_string(),
            fault: fault.unwrap_or(Fault::Value),
            why: placed(error, name),
        }
    }
}

/// The size of a new schema, which limits its memory and the time of a check. It is 0 for a stored
/// schema that is larger than a new one may be.
pub fn parts(schema: &Value) -> usize {
    measured(schema, PARTS_MAX).map_or(0, |(_, parts)| parts.all)
}

/// Reports the errors that have no further causes. These say what is wrong; the others say only
/// that no alternative fits.
fn causes(error: &ValidationError<'_>, tell: &mut impl FnMut(&ValidationError<'_>)) {
    match error.kind() {
        ValidationErrorKind::AnyOf { context } | ValidationErrorKind::OneOfNotValid { context }
            if context.iter().any(|errors| !errors.is_empty()) =>
        {
            context.iter().flatten().for_each(|error| causes(error, tell));
        }
        _ => tell(error),
    }
}

/// The message of an error, after its place in the value.
fn placed(error: &ValidationError<'_>, name: &str) -> String {
    let place = match error.instance_path().as_str() {
        "" => name.into(),
        place => format!("`{place}` of {name}"),
    };
    format!("{}: {}", shortened(place, SHOWN_MAX), told(error))
}

/// The message of an error. It does not repeat lists and objects.
fn told(error: &ValidationError<'_>) -> String {
    let value = match error.instance().as_ref() {
        Value::Array(_) => "the list".into(),
        Value::Object(_) => "the object".into(),
        value => shortened(value.to_string(), SHOWN_MAX / 2),
    };
    shortened(error.masked_with(value).to_string(), SHOWN_MAX)
}

/// The length as JSON, in bytes.
fn length(value: &Value) -> usize {
    value.to_string().len()
}

/// Cuts the middle out of a message. Between the error and what they expected, parsers repeat what
/// they could not use, which may be the whole file.
pub fn shortened(why: String, max: usize) -> String {
    let head = why.char_indices().nth(max / 2);
    let tail = why.char_indices().nth_back(max / 2);
    match (head, tail) {
        (Some((head, _)), Some((tail, _))) if head < tail => {
            format!("{}…{}", &why[..head], &why[tail..])
        }
        _ => why,
    }
}
