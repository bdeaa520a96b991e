//! Reads bodies that have the fields of two wire types.
//!
//! The main type refuses unknown fields, so the others are split off first. Values are moved as
//! text, which keeps all digits of their numbers.

use std::collections::BTreeMap;

use axum::extract::Request;
use handfast_client::wire::{Labels, RawJson, Selection, StartOptions};
use serde::{Deserialize, de::DeserializeOwned};

use super::{declared_json, decode, parse_text};
use crate::http::Problem;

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
    // The search is much cheaper than a second parse.
    match text.contains("\"labels\"").then(|| split(&text, &["labels"])).flatten() {
        None => Ok((parse_text(&text)?, Labels::new())),
        Some(SplitBody { base, extra }) => {
            Ok((parse_text(base.text())?, parse_text::<StartOptions>(extra.text())?.labels))
        }
    }
}

/// Reads the body of a bulk command.
pub(crate) async fn json_with_selection<T: DeserializeOwned>(
    request: Request,
) -> Result<(T, Selection), Problem> {
    let bytes = declared_json(request).await?;
    let text = decode(&bytes)?;
    match without_selection(&text) {
        None => Ok((parse_text(&text)?, Selection::default())),
        Some(base) => Ok((parse_text(base.text())?, parse_text::<WithSelection>(&text)?.filter)),
    }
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
