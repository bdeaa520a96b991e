//! Fills the templates in the data and metadata of the events that a transaction appends.
//!
//! Only a JSON string that is exactly one placeholder is replaced. Other strings stay as they are,
//! because they may hold text from users. Escaped braces are resolved separately, when the request
//! arrives.

use std::borrow::Cow;

use handfast_core::vote::Proof;
use handfast_events::limits::EVENT_BYTES_MAX;
use handfast_saga::template::{is_key, names_in, placeholder_at, strings_in};
use handfast_wire::{
    NewEvent, RawJson,
    template::{unescape_braces, whole},
};

use super::{Values, has_template};

/// Replaces the quoted braces in the data of events. This is done once, when the request arrives,
/// so that it also works in a transaction without a plan, and limits apply to the result.
pub fn unescape_events(events: &mut [NewEvent]) {
    for data in events.iter_mut().flat_map(|event| [&mut event.data, &mut event.metadata]) {
        if let Some(unescaped) = unescaped(data.text()) {
            *data = unescaped;
        }
    }
}

/// `None` if the JSON has no quoted braces.
fn unescaped(json: &str) -> Option<RawJson> {
    if !has_template(json) {
        return None;
    }
    let mut result = String::new();
    let mut rest = 0;
    for place in strings_in(json).filter(|place| !is_key(json, place)) {
        let string = Some(&json[place.clone()]).filter(|string| has_template(string));
        let text = string.and_then(|string| serde_json::from_str::<String>(string).ok());
        let Some(Cow::Owned(text)) = text.as_deref().map(unescape_braces) else { continue };
        let mut string = serde_json::to_string(&text).expect("a text can be written as JSON");
        if whole(&text).is_some() {
            // A string with a JSON escape is never a name.
            string = string.replacen('{', "\\u007b", 1);
        }
        result.extend([&json[rest..place.start], &string]);
        rest = place.end;
    }
    (rest > 0).then(|| RawJson::try_from(result + &json[rest..]).ok())?
}

/// Replaces the names in the data of events by their values.
///
/// # Errors
/// Says what is missing or does not fit. The events must not be appended then.
pub fn fill_events(
    events: &mut [NewEvent],
    input: &str,
    outputs: &[(String, Proof)],
) -> Result<(), String> {
    let values = Values::of(input, outputs);
    let data = events.iter_mut().flat_map(|event| [&mut event.data, &mut event.metadata]);
    data.into_iter().try_for_each(|data| values.data(data))
}

impl Values<'_> {
    /// Replaces the strings of an event's data that are nothing but a name. All other texts stay as
    /// they are, because they may come from users.
    fn data(&self, data: &mut RawJson) -> Result<(), String> {
        let mut filled = String::new();
        let mut rest = 0;
        for (place, name) in names_in(data.text()) {
            filled += &data.text()[rest..place.start];
            let value = match placeholder_at(data.text(), place.clone()) {
                Some(placeholder) => self.value(placeholder)?,
                None => Some(Cow::Borrowed(self.find(&name)?)),
            };
            filled += value.as_deref().map_or("null", |value| value.get());
            rest = place.end;
            if filled.len() > EVENT_BYTES_MAX {
                return Err(format!("the event's data exceed {EVENT_BYTES_MAX} bytes"));
            }
        }
        if rest > 0 {
            filled += &data.text()[rest..];
            *data = RawJson::try_from(filled).map_err(|why| format!("the data: {why}"))?;
        }
        Ok(())
    }
}
