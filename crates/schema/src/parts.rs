//! The size of a schema, which limits the memory and the time of a check.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::{
    pattern::{BACKTRACKS_MAX, TEXT_BYTES_MAX, scan},
    schema::options,
};

/// The maximum depth of a schema, counted in objects and lists.
const DEPTH_MAX: usize = 32;
/// The maximum number of parts of a new schema. It limits the memory of the compiled schema.
pub const PARTS_MAX: usize = 10_000;
/// The cost of most regular expressions.
pub const SMALL: Pattern = Pattern { bytes_max: 64 * 1024, parts: 100, steps: 100 };
/// The cost of large ones, such as those that repeat a letter of any language up to 50 times. The
/// worst of them read every byte of a text some ten thousand times.
pub const LARGE: Pattern = Pattern { bytes_max: 4 * 1024 * 1024, parts: 2_500, steps: 50_000 };
/// The limit for schemas that are already stored. When they were accepted, only this was limited.
pub const KEPT: Pattern = Pattern { bytes_max: 10 * 1024 * 1024, ..LARGE };

/// The cost of a regular expression.
#[derive(Clone, Copy)]
pub struct Pattern {
    /// The maximum size when it is compiled.
    pub bytes_max: usize,
    /// The number of parts of a schema as which it counts.
    parts: usize,
    /// The maximum number of steps for each byte of a text.
    steps: usize,
}

impl Pattern {
    fn of(pattern: &str) -> Self {
        let scanned = scan(pattern);
        let schema = json!({ "pattern": scanned.plain });
        let mut cost = options(&SMALL, false).build(&schema).map_or(LARGE, |_| SMALL);
        if scanned.has_look_around {
            cost.parts += pattern.len();
            cost.steps += BACKTRACKS_MAX + TEXT_BYTES_MAX;
        }
        cost
    }
}

/// The size of a schema: its values and keys. Long texts and regular expressions count more.
#[derive(Clone, Copy, Default)]
pub struct Parts {
    pub all: usize,
    /// The maximum number of steps of a check for each byte of the data.
    pub steps: usize,
    /// The parts in `anyOf` and `oneOf`. If no alternative fits, each of them has its own errors.
    pub of_choices: usize,
    /// The number of different regular expressions that are [`LARGE`].
    pub large_patterns: usize,
}

impl Parts {
    /// The size of a schema as it is declared, which must be at most `max`.
    pub fn of(schema: &Value, max: usize) -> Result<Self, String> {
        let mut counter = Counter { max, ..Counter::default() };
        counter.add(schema, DEPTH_MAX).map(|()| counter.parts)
    }

    /// The size of the same schema with its references resolved, which may have made copies.
    pub fn with_resolved(self, schema: &Value, max: usize) -> Result<Self, String> {
        let mut counter =
            Counter { max: max.saturating_mul(4), is_copy: true, ..Counter::default() };
        counter.add(schema, usize::MAX)?;
        Ok(Self { all: self.all.max(counter.parts.all), ..counter.parts })
    }
}

#[derive(Default)]
struct Counter {
    parts: Parts,
    /// The maximum of `parts.all`.
    max: usize,
    is_copy: bool,
    patterns: BTreeMap<String, Pattern>,
}

impl Counter {
    fn count(&mut self, text: &str) {
        self.parts.all += 1 + text.len() / 16;
        self.parts.steps += 1 + text.len() / 16;
    }

    fn count_pattern(&mut self, pattern: &str) -> Result<(), String> {
        // Equal expressions are compiled once.
        let may_share = self.is_copy || scan(pattern).has_look_around;
        let is_known = self.patterns.contains_key(pattern);
        let cost = self.patterns.entry(pattern.into()).or_insert_with(|| Pattern::of(pattern));
        let Pattern { parts, steps, bytes_max } = *cost;
        self.parts.all += if is_known && may_share { 0 } else { parts };
        self.parts.large_patterns += usize::from(!is_known && bytes_max > SMALL.bytes_max);
        self.parts.steps += steps;
        self.check()
    }

    fn check(&self) -> Result<(), String> {
        match self.parts.all > self.max {
            true => Err(format!("it has more than {} parts", self.max)),
            false => Ok(()),
        }
    }

    fn add(&mut self, schema: &Value, depth: usize) -> Result<(), String> {
        self.count(schema.as_str().unwrap_or_default());
        let inner =
            || depth.checked_sub(1).ok_or_else(|| format!("it is deeper than {DEPTH_MAX} levels"));
        match schema {
            Value::Array(list) => {
                let depth = inner()?;
                list.iter().try_for_each(|value| self.add(value, depth))
            }
            Value::Object(object) => {
                let depth = inner()?;
                object.iter().try_for_each(|(key, value)| {
                    self.count(key);
                    self.add_keyword(key, value, depth)
                })
            }
            _ => Ok(()),
        }
    }

    fn add_keyword(&mut self, key: &str, value: &Value, depth: usize) -> Result<(), String> {
        let before = self.parts.all;
        self.add(value, depth)?;
        match (key, value) {
            ("pattern", Value::String(pattern)) => self.count_pattern(pattern)?,
            ("patternProperties", Value::Object(patterns)) => {
                patterns.keys().try_for_each(|pattern| self.count_pattern(pattern))?;
            }
            ("anyOf" | "oneOf", Value::Array(_)) => {
                self.parts.of_choices += self.parts.all - before
            }
            _ => {}
        }
        self.check()
    }
}
