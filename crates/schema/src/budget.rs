//! The work that the comparisons of one declaration may do.

use std::cell::Cell;

use serde_json::Value;

/// The budget, counted as [`weight`] does, for every schema each time that it is read.
const WORK_MAX: usize = 100_000_000;
/// What compiling a regular expression counts as.
pub const PATTERN: usize = 5_000;
/// Schemas that are made from others are given up beyond this depth, before the stack overflows.
const DEPTH_MAX: usize = 160;

/// Once it is spent, every step of a comparison gives up at once, and nothing counts as proved.
pub struct Budget<'a> {
    left: Cell<usize>,
    is_cancelled: &'a dyn Fn() -> bool,
}

impl<'a> Budget<'a> {
    pub fn new(is_cancelled: &'a dyn Fn() -> bool) -> Self {
        Self { left: Cell::new(WORK_MAX), is_cancelled }
    }

    /// Whether this work may be done.
    pub fn spend(&self, work: usize) -> bool {
        let left = if (self.is_cancelled)() { 0 } else { self.left.get().saturating_sub(work) };
        self.left.set(left);
        left > 0
    }

    pub fn is_spent(&self) -> bool {
        !self.spend(0)
    }
}

/// The work of reading a schema or a value: about its size in memory.
pub fn weight(value: &Value) -> usize {
    weight_within(value, DEPTH_MAX)
}

fn weight_within(value: &Value, depth: usize) -> usize {
    let Some(depth) = depth.checked_sub(1) else { return WORK_MAX };
    let field = |(key, value): (&String, &Value)| {
        let patterns = match (key.as_str(), value) {
            ("pattern", Value::String(_)) => 1,
            ("patternProperties", Value::Object(all)) => all.len(),
            _ => 0,
        };
        key.len() + patterns * PATTERN + weight_within(value, depth)
    };
    16 + match value {
        Value::String(text) => text.len(),
        Value::Array(list) => list.iter().map(|value| weight_within(value, depth)).sum(),
        Value::Object(object) => object.iter().map(field).sum(),
        _ => 0,
    }
}
