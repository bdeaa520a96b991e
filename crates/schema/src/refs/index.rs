//! Finds the subschema that a reference names: by a JSON pointer, an `$id` or an anchor.

use std::{collections::BTreeMap, ptr, rc::Rc};

use jsonschema::{Draft, uri};
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::{draft_of, is_old};
use crate::{keywords::children, schema::shortened};

pub const REFERENCES: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];
/// The address of a schema without `$id`.
const BASE: &str = "json-schema:///";
/// The maximum length of an address. Each `$id` makes another one from the one around it.
const ADDRESS_BYTES_MAX: usize = 2_000;

pub struct Index<'a> {
    pub draft: Draft,
    /// Subschemas by their address and anchor. The anchor is empty for those with an `$id`.
    named: BTreeMap<(Rc<str>, String), &'a Value>,
    /// The address that the references of a subschema are relative to.
    bases: BTreeMap<*const Value, Rc<str>>,
    /// The address of the root.
    base: Rc<str>,
}

impl<'a> Index<'a> {
    pub fn of(root: &'a Value) -> Result<Self, String> {
        let (draft, base) = (draft_of(root), Rc::from(BASE));
        let mut index = Self { draft, named: BTreeMap::new(), bases: BTreeMap::new(), base };
        index.add(root, &Rc::from(BASE))?;
        index.base = Rc::clone(&index.bases[&ptr::from_ref(root)]);
        index.named.insert((Rc::clone(&index.base), String::new()), root);
        Ok(index)
    }

    fn add(&mut self, schema: &'a Value, base: &Rc<str>) -> Result<(), String> {
        let id = schema[if self.draft == Draft::Draft4 { "id" } else { "$id" }].as_str();
        let is_root = self.bases.is_empty();
        let is_ignored = is_old(self.draft) && schema.get("$ref").is_some() && !is_root;
        let mut base = Rc::clone(base);
        if let Some(id) = id.filter(|_| !is_ignored) {
            if self.draft.detect(schema) != self.draft {
                return Err("it has references, and parts in different drafts: use one".into());
            }
            let (address, anchor) = split(&base, id)?;
            self.named.entry((Rc::clone(&address), anchor)).or_insert(schema);
            base = address;
        }
        for anchor in ["$anchor", "$dynamicAnchor"].iter().filter_map(|key| schema[key].as_str()) {
            self.named.entry((Rc::clone(&base), anchor.into())).or_insert(schema);
        }
        self.bases.insert(schema, Rc::clone(&base));
        children(schema).into_iter().try_for_each(|(_, child)| self.add(child, &base))
    }

    /// The references of a subschema, each with its target.
    pub fn targets<'s>(&self, schema: &'s Value) -> Result<Vec<(&'s str, &'a Value)>, String> {
        let keywords = REFERENCES.iter().take(if is_old(self.draft) { 1 } else { 3 });
        let given = keywords.filter_map(|keyword| Some((*keyword, schema.get(keyword)?)));
        let target = |(keyword, reference): (&str, &'s Value)| {
            let reference = reference.as_str().ok_or(format!("`{keyword}` is not a text"))?;
            // Within one resource, a dynamic reference is an ordinary one.
            if keyword != "$ref" && self.named.keys().any(|(address, _)| *address != self.base) {
                return Err(format!("`{keyword}` does not go with several `$id`: use `$ref`"));
            }
            let base = self.bases.get(&ptr::from_ref(schema)).unwrap_or(&self.base);
            let target = self.find(base, reference);
            let shown = || shortened(reference.into(), 200);
            Ok((reference, target.map_err(|why| format!("`{keyword}` {:?} {why}", shown()))?))
        };
        given.map(target).collect()
    }

    fn find(&self, base: &Rc<str>, reference: &str) -> Result<&'a Value, String> {
        let (address, fragment) = split(base, reference)?;
        let resource = self.named.get(&(Rc::clone(&address), String::new()));
        let resource = resource.ok_or(
            "is outside of the schema, and is never fetched: copy what it refers to into `$defs`",
        )?;
        let found = match fragment.is_empty() || fragment.starts_with('/') {
            true => resource.pointer(&fragment),
            false => self.named.get(&(address, fragment)).copied(),
        };
        let found = found.filter(|found| found.is_object() || found.is_boolean());
        found.ok_or_else(|| "leads to no schema".into())
    }
}

/// The absolute address of a reference, and its decoded fragment.
fn split(base: &Rc<str>, reference: &str) -> Result<(Rc<str>, String), String> {
    let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
    let fragment = percent_decode_str(fragment).decode_utf8_lossy().into_owned();
    if address.is_empty() {
        return Ok((Rc::clone(base), fragment));
    }
    let absolute =
        uri::from_str(base).and_then(|base| uri::resolve_against(&base.borrow(), address));
    match absolute {
        Ok(absolute) if absolute.as_str().len() <= ADDRESS_BYTES_MAX => {
            Ok((absolute.as_str().into(), fragment))
        }
        _ => Err(format!("has the address {:?}, which is no URI", shortened(address.into(), 200))),
    }
}
