//! Takes `format` out of a schema where it is not checked.

use serde_json::Value;

use crate::{keywords::children_mut, parts::SMALL, refs::draft_of, schema::options};

/// With `false`, `format` is only an annotation in this schema and in those written within it.
pub const SWITCH: &str = "x-check-formats";

/// Applies the switches. `is_checked` is the state around the schema.
pub fn apply_switches(schema: &mut Value, is_checked: bool) {
    let Some(keywords) = schema.as_object_mut() else { return };
    let switch = keywords.remove(SWITCH);
    let is_checked = switch.and_then(|switch| switch.as_bool()).unwrap_or(is_checked);
    if !is_checked {
        keywords.remove("format");
    }
    children_mut(schema).into_iter().for_each(|child| apply_switches(child, is_checked));
}

/// Removes the formats that the schema's draft does not have, such as `uuid` in draft 7. They
/// accept everything, but a comparison would take them for conditions that it cannot decide.
pub fn remove_unknown(root: &mut Value) {
    let options = options(&SMALL, false);
    let known = options.known_formats(draft_of(root));
    let mut open = vec![root];
    while let Some(schema) = open.pop() {
        let is_unknown = schema["format"].as_str().is_some_and(|name| !known.contains(&name));
        if is_unknown && let Some(keywords) = schema.as_object_mut() {
            keywords.remove("format");
        }
        // A part with a draft of its own has other formats.
        open.extend(children_mut(schema).into_iter().filter(|one| one.get("$schema").is_none()));
    }
}
