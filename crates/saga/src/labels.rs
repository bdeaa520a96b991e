//! Checks the labels of definitions and starts, and fills in those of a run.
//!
//! A label's text is often personal data, so the errors of a start have only its name.

use handfast_wire::{FindingLevel, Labels, SagaDefinition, SagaFinding};
use serde_json::Value;

use crate::{
    begin::{json_of, text_of},
    check::is_name,
    finding, quoted,
    template::{Segment, segments, uses_at_begin},
};

/// The most labels of a transaction.
pub const LABELS_MAX: usize = 8;
/// The maximum length of a label's text.
pub const TEXT_BYTES_MAX: usize = 256;

/// The labels of a start, without the empty ones.
///
/// # Errors
/// There are too many, a name is invalid, or a text is too long.
pub fn checked(mut given: Labels) -> Result<Labels, String> {
    given.retain(|_, text| !text.is_empty());
    for (name, text) in &given {
        check_label(name, text.len())?;
    }
    check_count(&given)?;
    Ok(given)
}

/// The labels of a run: those that its start gives, and the definition's others.
///
/// # Errors
/// As for [`checked`]; or the value of a template cannot be a text.
pub fn of_run(
    definition: &SagaDefinition,
    input: &Value,
    gid: &str,
    mut given: Labels,
) -> Result<Labels, String> {
    for (name, template) in &definition.labels {
        if !given.contains_key(name) {
            given.insert(name.clone(), filled(name, template, input, gid)?);
        }
    }
    checked(given)
}

/// The text is empty if one of its values is. The rest alone would match unrelated runs.
fn filled(name: &str, template: &str, input: &Value, gid: &str) -> Result<String, String> {
    let mut text = String::new();
    for segment in segments(template).map_err(|why| format!("the label {name:?}: {why}"))? {
        let placeholder = match segment {
            Segment::Value(placeholder) => placeholder,
            Segment::Text(constant) => {
                text.push_str(constant);
                continue;
            }
        };
        let Ok(json) = json_of(placeholder, input, Some(gid)) else { return Ok(String::new()) };
        let refusal =
            |kind: &str| format!("the label {name:?} uses {placeholder}, which is {kind}");
        if json.starts_with(['[', '{']) {
            return Err(refusal("a list or an object, and not a single value"));
        }
        let value = text_of(placeholder, &json).map_err(|_| refusal("too long a number"))?;
        if value.is_empty() {
            return Ok(value);
        }
        text.push_str(&value);
    }
    Ok(text)
}

/// The errors in the labels of a definition.
pub(crate) fn errors(labels: &Labels) -> impl Iterator<Item = SagaFinding> {
    let of_each = labels.iter().take(LABELS_MAX).map(|(name, text)| check_template(name, text));
    let causes = of_each.chain([check_count(labels)]).filter_map(Result::err);
    causes.map(|why| finding(FindingLevel::Error, "bad_label", None, why))
}

fn check_template(name: &str, template: &str) -> Result<(), String> {
    let constant_bytes = |segment: Segment<'_>| match segment {
        Segment::Text(constant) => constant.len(),
        Segment::Value(_) => 0,
    };
    check_label(name, segments(template).into_iter().flatten().map(constant_bytes).sum())?;
    let uses = uses_at_begin("labels", template, "labels are set before the first branch");
    uses.map(drop).map_err(|why| format!("the label {name:?}: {why}"))
}

fn check_label(name: &str, bytes: usize) -> Result<(), String> {
    if !is_name(name, "._-:") {
        let name = quoted(name);
        return Err(format!("a label cannot be called {name:?}: 1 to 64 letters, digits, ._-:"));
    }
    if bytes > TEXT_BYTES_MAX {
        return Err(format!("the label {name:?} has {bytes} bytes; the limit is {TEXT_BYTES_MAX}"));
    }
    Ok(())
}

fn check_count(labels: &Labels) -> Result<(), String> {
    let Some(name) = labels.keys().nth(LABELS_MAX) else { return Ok(()) };
    Err(format!("the label {:?} is beyond the limit of {LABELS_MAX} labels", quoted(name)))
}
