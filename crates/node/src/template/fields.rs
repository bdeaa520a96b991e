//! Parsed objects and lists, so that each is parsed only once.
//!
//! A body may name thousands of fields of an input that has as many, and requests are checked on
//! the threads that serve all of them.

use std::{
    borrow::Cow,
    cell::RefCell,
    collections::{BTreeMap, HashMap},
};

use serde_json::value::RawValue;

/// What was parsed so far, by the address of its text. No two values of one kind begin at the same
/// address.
#[derive(Default)]
pub(super) struct Fields<'a> {
    wholes: RefCell<HashMap<*const u8, Option<&'a RawValue>>>,
    parts: RefCell<HashMap<*const u8, Parts<'a>>>,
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

fn read(value: &RawValue) -> Parts<'_> {
    let text = value.get();
    let parts = match text.as_bytes().first() {
        Some(b'{') => serde_json::from_str(text).map(Parts::Object),
        Some(b'[') => serde_json::from_str(text).map(Parts::List),
        _ => return Parts::None,
    };
    parts.unwrap_or(Parts::None)
}
