//! Caches the parsed objects and lists of a JSON text, so that `values.rs` parses each only once
//! while it looks up the names in templates.
//!
//! A body may name thousands of fields of an input that has as many. Requests are checked on the
//! threads that serve all clients, so parsing the input again for each name would delay them all.

use std::{
    borrow::Cow,
    cell::RefCell,
    collections::{BTreeMap, HashMap},
    ops::Range,
    sync::{Arc, LazyLock},
};

use handfast_saga::long_texts::{LONG_BYTES, LongTexts};
use serde_json::value::RawValue;

use super::shorten::is_partial_text;

/// Where the value of each field is in the text of an object.
type Places = Arc<BTreeMap<String, Range<usize>>>;

static PLACES: LazyLock<LongTexts<Places>> = LazyLock::new(LongTexts::default);

/// What was parsed so far, by the address of its text. No two values of one kind begin at the same
/// address.
#[derive(Default)]
pub(super) struct Fields<'a> {
    wholes: RefCell<HashMap<*const u8, Option<&'a RawValue>>>,
    parts: RefCell<HashMap<*const u8, Parts<'a>>>,
    places: RefCell<HashMap<*const u8, Places>>,
}

enum Parts<'a> {
    Object(BTreeMap<Cow<'a, str>, &'a RawValue>),
    List(Vec<&'a RawValue>),
    None,
}

impl<'a> Fields<'a> {
    /// Parses a text; `None` if it is not JSON.
    pub(super) fn whole(&self, text: &'a str) -> Option<&'a RawValue> {
        let mut wholes = self.wholes.borrow_mut();
        *wholes.entry(text.as_ptr()).or_insert_with(|| serde_json::from_str(text).ok())
    }

    /// Follows a path as far as it leads through long objects, which other calls have parsed too.
    /// Returns the text there, and the rest of the path; `None` if there is no such field.
    pub(super) fn skip_long<'p>(
        &self,
        mut text: &'a str,
        mut path: &'p [&'p str],
    ) -> Option<(&'a str, &'p [&'p str])> {
        while let [name, rest @ ..] = path
            && text.len() >= LONG_BYTES
            && text.starts_with('{')
            && !is_partial_text(text)
        {
            let mut places = self.places.borrow_mut();
            let places = places.entry(text.as_ptr()).or_insert_with(|| PLACES.get(text, places_in));
            (text, path) = (&text[places.get(*name)?.clone()], rest);
        }
        Some((text, path))
    }

    /// A field of an object, or an element of a list by its number.
    pub(super) fn get(&self, value: &'a RawValue, name: &str) -> Option<&'a RawValue> {
        let mut parts = self.parts.borrow_mut();
        let parts = parts.entry(value.get().as_ptr()).or_insert_with(|| read(value));
        match parts {
            Parts::Object(fields) => fields.get(name).copied(),
            Parts::List(list) => list.get(name.parse::<usize>().ok()?).copied(),
            Parts::None => None,
        }
    }
}

fn places_in(object: &str) -> Places {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(object).unwrap_or_default();
    let place = |value: &str| {
        let start = value.as_ptr().addr() - object.as_ptr().addr();
        start..start + value.len()
    };
    Arc::new(fields.into_iter().map(|(name, value)| (name, place(value.get()))).collect())
}

fn read(value: &RawValue) -> Parts<'_> {
    let text = value.get();
    let parts = match text.as_bytes().first() {
        Some(b'{') => serde_json::from_str(text).map(Parts::Object),
        Some(b'[') => serde_json::from_str(text).map(Parts::List),
        _ => return Parts::None,
    };
    parts.unwrap_or(Parts::None)
}
