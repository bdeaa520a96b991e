//! Makes up the values that a definition uses, where a scenario does not give them.

use std::collections::{BTreeMap, BTreeSet};

use handfast_saga::{
    Expression, REASON, Read,
    items::ITEM,
    refusal_name,
    template::{self, Use},
};
use handfast_wire::{Branch, template::Name};
use serde_json::{Map, Value, json};

use super::search::time_after;

/// In a path: every item of a list.
const EACH: &str = "*";
/// The length of a list that is made up. With two, one item can be done when another fails.
pub(super) const ITEMS: usize = 2;
/// A path that names a later item makes up no list.
const POSITION_MAX: usize = 100;
const BODY: &str = "body";

/// What the branches of a definition use of the input, and of outputs, responses and refusals.
#[derive(Default)]
pub(super) struct NeededValues {
    /// By the name of the value, the longest paths first.
    by_root: BTreeMap<String, Vec<NeededValue>>,
    /// By the name of each step whose response is read: the headers that are read.
    headers: BTreeMap<String, BTreeSet<String>>,
}

/// A value that a definition uses.
pub(super) struct NeededValue {
    pub(super) path: Vec<String>,
    /// The field of the branch that uses it.
    field: &'static str,
    /// Whether an expression calculates with it.
    is_in_expression: bool,
}

impl NeededValues {
    pub(super) fn of(branches: &[Branch]) -> Self {
        let mut needed = Self::default();
        branches.iter().for_each(|branch| needed.add_uses_of(branch));
        for all in needed.by_root.values_mut() {
            all.sort_by_key(|it| (std::cmp::Reverse(it.path.len()), !it.is_in_expression));
        }
        needed
    }

    fn add_uses_of(&mut self, branch: &Branch) {
        let list = branch.for_each.as_ref().and_then(|list| Expression::compile_value(list).ok());
        let list = list.and_then(|list| list.reads().first().cloned());
        let list = list.map(|read| (read.root, [read.path, vec![EACH.into()]].concat()));
        let mut add = |root: &str, path: &[String], field, is_in_expression| {
            let (root, path) = match &list {
                Some((list, each)) if root == ITEM => {
                    (list.clone(), [each.as_slice(), path].concat())
                }
                _ => (root.to_owned(), path.to_vec()),
            };
            let needed = NeededValue { path, field, is_in_expression };
            self.by_root.entry(root).or_default().push(needed);
        };
        let uses = template::uses_in_definition(branch).unwrap_or_default();
        for Use { field, name, .. } in uses.into_iter().filter(|used| !used.is_optional) {
            add(name.root, &Vec::from_iter(name.path.into_iter().map(String::from)), field, false);
        }
        for (field, expression) in template::expressions(branch) {
            for read in untested(expression.reads()) {
                add(&read.root, &read.path, field, true);
            }
            for read in untested(expression.refusal_reads()) {
                add(&refusal_name(&read.root), &read.path, field, true);
            }
            for Read { root, path, .. } in untested(expression.response_reads()) {
                let headers = self.headers.entry(root.clone()).or_default();
                match &path[..] {
                    [part, rest @ ..] if part == BODY => add(root, rest, field, true),
                    [part, name, ..] if part == "headers" => _ = headers.insert(name.clone()),
                    _ => {}
                }
            }
        }
        if list.is_some() {
            add(ITEM, &[], "for_each", false);
        }
    }

    pub(super) fn of_input(&self) -> &[NeededValue] {
        self.of_root(Name::INPUT)
    }

    fn of_root(&self, root: &str) -> &[NeededValue] {
        self.by_root.get(root).map_or(&[], Vec::as_slice)
    }

    /// The headers that are read of a step's response; `None` if nothing of it is read.
    pub(super) fn headers(&self, step: &str) -> Option<&BTreeSet<String>> {
        self.headers.get(step)
    }

    /// The output of a branch or item with this `name`, or the data of a signal with it.
    pub(super) fn output(&self, branch: &Branch, name: &str, now_ms: u64) -> Value {
        let mut output = json!({});
        for needed in self.of_root(&branch.name) {
            let first = needed.path.first().map_or("", String::as_str);
            let is_in_list =
                branch.for_each.is_some() && (first == EACH || first.parse::<u32>().is_ok());
            if branch.signals.is_some() && first != "data" {
                continue;
            }
            let path = &needed.path[usize::from(is_in_list || branch.signals.is_some())..];
            add(&mut output, path, name.into(), &|place| needed.example(place, now_ms));
        }
        output
    }

    /// The body with which a step is refused.
    pub(super) fn refusal(&self, step: &str, now_ms: u64) -> Value {
        let mut refusal = json!({ BODY: {} });
        for needed in self.of_root(&refusal_name(step)).iter().chain(self.of_root(REASON)) {
            add(&mut refusal, &needed.path, step.into(), &|place| needed.example(place, now_ms));
        }
        refusal[BODY].take()
    }
}

/// The reads of values whose presence the expression does not ask for.
fn untested(reads: &[Read]) -> impl Iterator<Item = &Read> {
    let is_tested = |read: &Read| {
        reads.iter().any(|it| it.is_test && it.root == read.root && it.path == read.path)
    };
    reads.iter().filter(move |read| !is_tested(read))
}

impl NeededValue {
    pub(super) fn example(&self, place: &str, now_ms: u64) -> Value {
        match self.field {
            "until" => time_after(1, now_ms).into(),
            _ if self.is_in_expression => 1.into(),
            _ => place.replace('.', "-").into(),
        }
    }

    pub(super) fn is_time(&self) -> bool {
        self.field == "until"
    }
}

/// Puts a value at a path, unless there is one. `place` is the path so far.
pub(super) fn add(value: &mut Value, path: &[String], place: String, leaf: &dyn Fn(&str) -> Value) {
    let Some((part, rest)) = path.split_first() else { return };
    let position = part.parse::<usize>().ok().filter(|position| *position < POSITION_MAX);
    let below =
        |part: &dyn std::fmt::Display| format!("{place}.{part}").trim_start_matches('.').to_owned();
    if value.is_null() {
        let length = if part == EACH { Some(ITEMS) } else { position.map(|at| at + 1) };
        *value = length.map_or(Value::Object(Map::new()), |items| vec![Value::Null; items].into());
    }
    let fill = |inner: &mut Value, place: String, is_missing: bool| match rest {
        [] if is_missing => *inner = leaf(&place),
        _ => add(inner, rest, place, leaf),
    };
    match value {
        Value::Array(items) => {
            let items = items.iter_mut().enumerate();
            for (at, item) in items.filter(|(at, _)| part == EACH || position == Some(*at)) {
                let is_missing = item.is_null();
                fill(item, below(&at), is_missing);
            }
        }
        Value::Object(fields) if part != EACH => {
            let is_missing = !fields.contains_key(part);
            fill(fields.entry(part).or_insert(Value::Null), below(part), is_missing);
        }
        _ => {}
    }
}
