//! The checks that need no node. After the commit, a bad request would wait for an operator.

use serde::Serialize;

use super::{Error, Request};
use crate::{
    transactions::strings::has_template,
    wire::{
        Labels, RawJson,
        limits::{
            DELAY_MS_MAX, INPUT_BYTES_MAX, KEY_BYTES_MAX, LABEL_BYTES_MAX, LABELS_MAX,
            NAME_BYTES_MAX, REQUEST_BYTES_MAX, SIGNAL_DATA_BYTES_MAX,
        },
        outbox::{Delivery, Start},
    },
};

/// A value as JSON with all its digits; `None` for null.
pub(super) fn json_of(what: &str, value: &impl Serialize) -> Result<Option<RawJson>, Error> {
    let json = RawJson::of(value);
    let json = json.map_err(|why| Error::Invalid(format!("JSON cannot hold {what}: {why}")))?;
    Ok(Some(json).filter(|json| !json.is_null()))
}

/// The text of a valid request's row.
pub(super) fn text_of(request: &Request) -> Result<String, String> {
    let text = serde_json::to_string(request).map_err(|why| why.to_string())?;
    // This comes first, because other messages quote names, and a template holds a secret.
    if has_template(&text) {
        return Err("it has a result of `template`, but nothing in it is a template: give the \
                    value itself"
            .into());
    }
    let stored = in_ascii(&text);
    check_size("it", &stored, REQUEST_BYTES_MAX)?;
    // It is checked as the node will read it, which refuses values that are nested too deeply.
    serde_json::from_str::<serde_json::Value>(&text).map_err(|why| why.to_string())?;
    match Request::parse(&text)? {
        Request::Start(start) => check_start(&start)?,
        Request::Signal(signal) => {
            check_name("the gid", &signal.gid)?;
            check_name("the signal", &signal.name)?;
            let data = signal.data.as_ref().map_or("", RawJson::text);
            check_size("the signal's data", data, SIGNAL_DATA_BYTES_MAX)?;
        }
        Request::Cancel(cancel) => check_name("the gid", &cancel.gid)?,
        Request::Deliver(delivery) => check_delivery(&delivery)?,
        _ => {}
    }
    Ok(stored)
}

/// The same JSON in ASCII, which every character set of a connection can carry.
fn in_ascii(json: &str) -> String {
    let mut ascii = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() => ascii.push(byte.into()),
            _ => ascii += &format!("\\u{unit:04x}"),
        }
    }
    ascii
}

fn check_size(what: &str, json: &str, bytes_max: usize) -> Result<(), String> {
    if json.len() <= bytes_max {
        return Ok(());
    }
    Err(format!(
        "{what} has {} bytes, and the limit is {bytes_max}: store the data elsewhere, and send its \
         key",
        json.len()
    ))
}

fn check_delay(delay_ms: Option<u64>) -> Result<(), String> {
    match delay_ms {
        Some(ms) if ms > DELAY_MS_MAX => {
            Err(format!("the delay is {ms} ms, and the limit is {DELAY_MS_MAX}"))
        }
        _ => Ok(()),
    }
}

fn check_start(start: &Start) -> Result<(), String> {
    check_characters("the saga", &start.saga, "._-")?;
    start.gid.iter().try_for_each(|gid| check_name("the gid", gid))?;
    if start.version == Some(0) {
        return Err("the version must be 1 or more".into());
    }
    if start.input.as_ref().is_some_and(|input| !input.text().starts_with('{')) {
        return Err("the input must be an object in JSON, such as a struct".into());
    }
    check_size("the input", start.input.as_ref().map_or("", RawJson::text), INPUT_BYTES_MAX)?;
    check_delay(start.delay_ms)?;
    check_labels(&start.labels)
}

fn check_delivery(delivery: &Delivery) -> Result<(), String> {
    check_name("the resource", &delivery.resource)?;
    delivery.gid.iter().try_for_each(|gid| check_name("the gid", gid))?;
    if delivery.delay_ms.is_some() && delivery.until.is_some() {
        return Err("it has both `delay` and `until`: remove one".into());
    }
    let fits =
        |key: &str| (1..=KEY_BYTES_MAX).contains(&key.len()) && !key.contains(char::is_control);
    if !delivery.order_key.as_deref().is_none_or(fits) {
        return Err(format!(
            "`order_key` must be 1 to {KEY_BYTES_MAX} bytes, without control characters"
        ));
    }
    check_delay(delivery.delay_ms)?;
    check_labels(&delivery.labels)
}

fn check_labels(labels: &Labels) -> Result<(), String> {
    // The node leaves out empty labels.
    let kept = labels.iter().filter(|(_, text)| !text.is_empty());
    let count = kept.clone().count();
    if count > LABELS_MAX {
        return Err(format!("it has {count} labels, and the limit is {LABELS_MAX}"));
    }
    for (name, text) in kept {
        check_name("the label", name)?;
        if text.len() > LABEL_BYTES_MAX {
            let bytes = text.len();
            return Err(format!(
                "the label `{name}` has {bytes} bytes, and the limit is {LABEL_BYTES_MAX}"
            ));
        }
    }
    Ok(())
}

fn check_name(what: &str, name: &str) -> Result<(), String> {
    check_characters(what, name, "._-:")
}

fn check_characters(what: &str, name: &str, punctuation: &str) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed) {
        return Ok(());
    }
    let shown = &name[..name.floor_char_boundary(2 * NAME_BYTES_MAX)];
    Err(format!("{what} {shown:?} must be 1 to {NAME_BYTES_MAX} letters, digits and {punctuation}"))
}
