//! The checks that need no node. After the commit, a bad request would wait for an operator.

use serde::Serialize;

use super::{Error, Request};
use crate::{
    transactions::strings::has_template,
    wire::{
        Labels, RawJson,
        outbox::{Delivery, REQUEST_BYTES_MAX, Start},
    },
};

const NAME_BYTES_MAX: usize = 64;
const LABELS_MAX: usize = 8;
/// For the text of a label, and for an order key.
const TEXT_BYTES_MAX: usize = 256;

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
    if text.len() > REQUEST_BYTES_MAX {
        return Err(format!(
            "it has {} bytes, and the limit is {REQUEST_BYTES_MAX}: store the data elsewhere, and \
             send its key",
            text.len()
        ));
    }
    // It is checked as the node will read it.
    match Request::parse(&text)? {
        Request::Start(start) => check_start(&start)?,
        Request::Signal(signal) => {
            check_name("the gid", &signal.gid)?;
            check_name("the signal", &signal.name)?;
        }
        Request::Cancel(cancel) => check_name("the gid", &cancel.gid)?,
        Request::Deliver(delivery) => check_delivery(&delivery)?,
        _ => {}
    }
    Ok(text)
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
    check_labels(&start.labels)
}

fn check_delivery(delivery: &Delivery) -> Result<(), String> {
    check_name("the resource", &delivery.resource)?;
    delivery.gid.iter().try_for_each(|gid| check_name("the gid", gid))?;
    if delivery.delay_ms.is_some() && delivery.until.is_some() {
        return Err("it has both `delay` and `until`: remove one".into());
    }
    let fits =
        |key: &str| (1..=TEXT_BYTES_MAX).contains(&key.len()) && !key.contains(char::is_control);
    if !delivery.order_key.as_deref().is_none_or(fits) {
        return Err(format!(
            "`order_key` must be 1 to {TEXT_BYTES_MAX} bytes, without control characters"
        ));
    }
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
        if text.len() > TEXT_BYTES_MAX {
            let bytes = text.len();
            return Err(format!(
                "the label `{name}` has {bytes} bytes, and the limit is {TEXT_BYTES_MAX}"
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
