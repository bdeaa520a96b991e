//! Reads bodies that have the fields of two wire types.
//!
//! The main type refuses unknown fields, so the others are split off first. Values are moved as
//! text, which keeps all digits of their numbers.

use std::collections::BTreeMap;

use axum::extract::Request;
use handfast_client::wire::{Labels, ListFilter, RawJson, Selection, StartOptions};
use serde::{Deserialize, de::DeserializeOwned};

use super::{declared_json, decode, explain_unknown, fields_of, parse_text};
use crate::http::{Problem, codes};

type Fields = BTreeMap<String, RawJson>;

/// Two JSON objects that together have the fields of a body.
struct SplitBody {
    base: RawJson,
    extra: RawJson,
}

#[derive(Deserialize)]
struct WithSelection {
    filter: Selection,
}

/// Parses the body of a start.
pub(crate) fn parse_with_labels<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, Labels), Problem> {
    let text = decode(bytes)?;
    let explain = |problem: Problem| {
        unknown_field("", &text, &fields_of::<T, StartOptions>()).unwrap_or(problem)
    };
    // The search is much cheaper than a second parse.
    match text.contains("\"labels\"").then(|| split(&text, &["labels"])).flatten() {
        None => Ok((parse_text(&text).map_err(explain)?, Labels::new())),
        Some(SplitBody { base, extra }) => {
            let base = parse_text(base.text()).map_err(explain)?;
            Ok((base, parse_text::<StartOptions>(extra.text())?.labels))
        }
    }
}

/// Reads the body of a bulk command.
pub(crate) async fn json_with_selection<T: DeserializeOwned>(
    request: Request,
) -> Result<(T, Selection), Problem> {
    let bytes = declared_json(request).await?;
    let text = decode(&bytes)?;
    let explain = |problem: Problem| unknown_filter(&text).unwrap_or(problem);
    match without_selection(&text) {
        None => Ok((parse_text(&text).map_err(explain)?, Selection::default())),
        Some(base) => {
            let base = parse_text(base.text()).map_err(explain)?;
            Ok((base, parse_text::<WithSelection>(&text)?.filter))
        }
    }
}

fn unknown_filter(text: &str) -> Option<Problem> {
    let fields: Fields = handfast_saga::request(text).ok()?;
    unknown_field("filter.", fields.get("filter")?.text(), &fields_of::<ListFilter, Selection>())
}

fn unknown_field(prefix: &str, object: &str, known: &[&str]) -> Option<Problem> {
    let fields: Fields = handfast_saga::request(object).ok()?;
    let detail = fields.keys().find_map(|name| explain_unknown(prefix, name, known))?;
    Some(Problem::new(&codes::WRONG_SHAPE, detail))
}

/// The body of a bulk command without the fields of a [`Selection`]; `None` as for [`split`].
fn without_selection(text: &str) -> Option<RawJson> {
    let mut fields: Fields = handfast_saga::request(text).ok()?;
    let filter = fields.get_mut("filter")?;
    *filter = split(filter.text(), &["label", "since_ms", "until_ms"])?.base;
    RawJson::of(&fields).ok()
}

/// `None` if the object has none of these fields, or cannot be read. The reader of the main type
/// then explains the error, with its position in the original text.
fn split(text: &str, extra_names: &[&str]) -> Option<SplitBody> {
    let mut base: Fields = handfast_saga::request(text).ok()?;
    let mut extra = Fields::new();
    extra.extend(extra_names.iter().filter_map(|name| base.remove_entry(*name)));
    if extra.is_empty() {
        return None;
    }
    Some(SplitBody { base: RawJson::of(&base).ok()?, extra: RawJson::of(&extra).ok()? })
}
