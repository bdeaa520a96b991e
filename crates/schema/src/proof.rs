//! Proves that one schema accepts all that another one accepts.
//!
//! The library proves it where the intersection of both has the very form of the narrower one.
//! Where it has not, the schemas are taken apart: by alternative, by field and by element.

use std::collections::BTreeSet;

use jsonschema::canonical::{
    ArrayView, CanonicalSchema, CanonicalView, Containment, Distinctness, ObjectView,
    Satisfiability,
};
use serde_json::{Number, Value};

use crate::{
    budget::{Budget, PATTERN},
    shape::{accepts, is_match},
};

/// The maximum number of questions that are open at once.
const DEPTH_MAX: usize = 64;
/// What one question to the library counts as.
const QUESTION: usize = 2_000;

/// Whether it is proved that `outer` accepts all that `inner` accepts.
pub fn is_within(inner: &CanonicalSchema, outer: &CanonicalSchema, budget: &Budget<'_>) -> bool {
    Proof { budget, open: Vec::new() }.within(inner, outer)
}

struct Proof<'a> {
    budget: &'a Budget<'a>,
    /// The pairs that are being proved. Every circle of references descends into the data, which is
    /// finite. So a pair that comes up again may be assumed, by induction on the data.
    open: Vec<(CanonicalSchema, CanonicalSchema)>,
}

impl Proof<'_> {
    fn within(&mut self, inner: &CanonicalSchema, outer: &CanonicalSchema) -> bool {
        if self.open.len() == DEPTH_MAX || !self.budget.spend(QUESTION) {
            return false;
        }
        if self.open.iter().any(|(one, other)| one == inner && other == outer)
            || matches!(outer.covers(inner), Ok(Containment::Yes))
        {
            return true;
        }
        self.open.push((inner.clone(), outer.clone()));
        let is_proved = self.by_parts(inner, outer);
        self.open.pop();
        is_proved
    }

    fn by_parts(&mut self, inner: &CanonicalSchema, outer: &CanonicalSchema) -> bool {
        use CanonicalView::{AllOf, AnyOf, Array, False, Object, OneOf, Reference, True};
        match (inner.view(), outer.view()) {
            (False, _) | (_, True) => true,
            (Reference(uri), _) => inner.definition(&uri).is_some_and(|is| self.within(&is, outer)),
            (_, Reference(uri)) => outer.definition(&uri).is_some_and(|is| self.within(inner, &is)),
            (AnyOf(parts) | OneOf(parts), _) => parts.iter().all(|part| self.within(part, outer)),
            (_, AllOf(parts)) => parts.iter().all(|part| self.within(inner, part)),
            (AllOf(parts), _) => parts.iter().any(|part| self.within(part, outer)),
            (_, AnyOf(parts)) => parts.iter().any(|part| self.within(inner, part)),
            (_, OneOf(parts)) => {
                parts.iter().position(|part| self.within(inner, part)).is_some_and(|only| {
                    parts.iter().enumerate().all(|(at, it)| at == only || self.apart(inner, it))
                })
            }
            (Object(inner), Object(outer)) => self.objects(&inner, &outer),
            (Array(inner), Array(outer)) => self.lists(&inner, &outer),
            _ => false,
        }
    }

    /// Whether no value fits both.
    fn apart(&self, one: &CanonicalSchema, other: &CanonicalSchema) -> bool {
        self.budget.spend(QUESTION)
            && one.intersect(other).is_ok_and(|both| both.satisfiability() == Satisfiability::No)
    }

    /// As `within`, where a missing schema accepts everything.
    fn optional(
        &mut self,
        inner: Option<&CanonicalSchema>,
        outer: Option<&CanonicalSchema>,
    ) -> bool {
        match (inner, outer) {
            (Some(inner), Some(outer)) => self.within(inner, outer),
            (None, Some(outer)) => outer.view() == CanonicalView::True,
            (_, None) => true,
        }
    }

    fn lists(&mut self, inner: &ArrayView, outer: &ArrayView) -> bool {
        let max = size(&inner.max_items);
        let count = inner.prefix_items.len().max(outer.prefix_items.len());
        let at = |list: &ArrayView, at| list.prefix_items.get(at).or(list.items.as_ref()).cloned();
        let mut places = (0..=count).filter(|index| max.is_none_or(|max| (*index as u64) < max));
        outer.contains.is_empty()
            && [Distinctness::Unconstrained, inner.distinctness].contains(&outer.distinctness)
            && size(&inner.min_items).unwrap_or(0) >= size(&outer.min_items).unwrap_or(0)
            && max.unwrap_or(u64::MAX) <= size(&outer.max_items).unwrap_or(u64::MAX)
            && places
                .all(|index| self.optional(at(inner, index).as_ref(), at(outer, index).as_ref()))
    }

    fn objects(&mut self, inner: &ObjectView, outer: &ObjectView) -> bool {
        let min = size(&inner.min_properties).unwrap_or(0).max(inner.required.len() as u64);
        let listed = listed_names(inner);
        let max = size(&inner.max_properties).or(listed.as_ref().map(|all| all.len() as u64));
        let required: BTreeSet<_> = inner.required.iter().collect();
        if !outer.violations.is_empty()
            || !outer.required.iter().all(|name| required.contains(name))
            || min < size(&outer.min_properties).unwrap_or(0)
            || max.unwrap_or(u64::MAX) > size(&outer.max_properties).unwrap_or(u64::MAX)
        {
            return false;
        }
        let outer_listed = listed_names(outer);
        let is_allowed = |name: &String| match &outer_listed {
            Some(names) => names.contains(name),
            None => may_have(outer, name),
        };
        if let Some(names) = listed {
            return names.iter().all(|name| is_allowed(name) && self.field(inner, outer, name));
        }
        let declared = inner.properties.keys().chain(outer.properties.keys());
        let declared: BTreeSet<_> = declared.filter(|name| may_have(inner, name)).collect();
        self.optional(inner.property_names.as_ref(), outer.property_names.as_ref())
            && declared.into_iter().all(|name| self.field(inner, outer, name))
            && self.undeclared(inner, outer)
    }

    fn field(&mut self, inner: &ObjectView, outer: &ObjectView, name: &str) -> bool {
        let patterns = inner.pattern_properties.len() + outer.pattern_properties.len();
        let known = applying(inner, name);
        self.budget.spend(patterns * PATTERN)
            && applying(outer, name).into_iter().all(|wanted| match known[..] {
                [] => self.optional(None, Some(wanted)),
                _ => known.iter().any(|known| self.within(known, wanted)),
            })
    }

    /// The fields that neither object names.
    fn undeclared(&mut self, inner: &ObjectView, outer: &ObjectView) -> bool {
        let others = inner.additional_properties.as_ref();
        let matched = outer.pattern_properties.iter().all(|(pattern, wanted)| {
            match inner.pattern_properties.get(pattern) {
                Some(known) => self.within(known, wanted),
                None => {
                    inner.pattern_properties.values().all(|known| self.within(known, wanted))
                        && self.optional(others, Some(wanted))
                }
            }
        });
        let wanted = outer.additional_properties.as_ref();
        let mut patterns = inner.pattern_properties.iter();
        matched
            && self.optional(others, wanted)
            && patterns.all(|(pattern, known)| {
                outer.pattern_properties.contains_key(pattern) || self.optional(Some(known), wanted)
            })
    }
}

/// The schemas that a field must fit.
fn applying<'v>(object: &'v ObjectView, name: &str) -> Vec<&'v CanonicalSchema> {
    let matched = object.pattern_properties.iter().filter(|(pattern, _)| is_match(pattern, name));
    let mut all: Vec<_> = matched.map(|(_, schema)| schema).collect();
    all.extend(object.properties.get(name));
    if all.is_empty() {
        all.extend(&object.additional_properties);
    }
    all
}

fn may_have(object: &ObjectView, name: &str) -> bool {
    object.property_names.as_ref().is_none_or(|names| accepts(&names.to_json_schema(), name))
}

/// All names that the fields can have, if there is a list of them.
fn listed_names(object: &ObjectView) -> Option<BTreeSet<String>> {
    if size(&object.max_properties) == Some(0) {
        return Some(BTreeSet::new());
    }
    let names = match object.property_names.as_ref()?.view() {
        CanonicalView::Const(name) => vec![name],
        CanonicalView::Enum(names) => names,
        CanonicalView::False => Vec::new(),
        _ => return None,
    };
    Some(names.iter().filter_map(Value::as_str).map(Into::into).collect())
}

fn size(size: &Option<Number>) -> Option<u64> {
    size.as_ref().map(|size| size.as_u64().unwrap_or(u64::MAX))
}
