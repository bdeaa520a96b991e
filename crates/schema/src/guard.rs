//! Limits the work of a check where the size of the schema does not: references that stay, and
//! patterns with look-around.
//!
//! A keyword of our own is put before each such subschema. When a limit is passed, it ends the
//! check by unwinding, because any result that it returned could be negated or ignored by the
//! keywords around it.

use std::{
    cell::Cell,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
};

use jsonschema::{
    Keyword, ValidationError,
    json::{Array as _, JsonText, JsonTextNode, Node as _, Object as _},
};
use serde_json::{Value, json};

use crate::{
    keywords::{children_mut, patterns},
    pattern::{TEXT_BYTES_MAX, backtracks},
};

pub const KEYWORD: &str = "x-handfast-guard";
/// How often the targets of references may read each byte of the data.
pub const PASSES_MAX: usize = 100;
/// The stack that a check may use. Threads have 2 MiB.
const STACK_BYTES_MAX: usize = 1 << 20;

thread_local! {
    /// The work that is left for the running check, and where its stack began.
    static LIMITS: Cell<(usize, usize)> = const { Cell::new((0, 0)) };
}

/// Why a check was ended.
#[derive(Clone, Copy, Debug)]
pub enum Overrun {
    Work,
    LongText,
}

/// Puts guards before the definitions of the root.
pub fn guard_definitions(definitions: &mut Value) {
    let all = definitions.as_object_mut().into_iter().flat_map(|all| all.values_mut());
    all.for_each(|schema| wrap(schema, "target"));
}

/// Puts guards before the subschemas whose patterns backtrack.
pub fn guard_patterns(schema: &mut Value) {
    children_mut(schema).into_iter().for_each(guard_patterns);
    if patterns(schema).any(backtracks) {
        // These mean something only in the root.
        let of_root = ["$schema", "$defs", "definitions"]
            .map(|key| schema.as_object_mut().and_then(|all| all.remove_entry(key)));
        wrap(schema, "pattern");
        of_root.into_iter().flatten().for_each(|(key, value)| schema[key] = value);
    }
}

fn wrap(schema: &mut Value, kind: &str) {
    *schema = json!({ "allOf": [{ KEYWORD: kind }, schema.take()] });
}

/// Runs a check of a guarded schema, which may do so much work.
pub fn within<T>(work: usize, check: impl FnOnce() -> T) -> Result<T, Overrun> {
    LIMITS.set((work, stack_address()));
    let result = catch_unwind(AssertUnwindSafe(check));
    result.map_err(|cause| *cause.downcast().unwrap_or_else(|panic| resume_unwind(panic)))
}

fn stack_address() -> usize {
    let local = 0_u8;
    std::ptr::from_ref(std::hint::black_box(&local)).addr()
}

/// The keyword. It accepts every value.
pub struct Guard {
    pub is_pattern: bool,
}

impl<'i> Keyword<'i, JsonText> for Guard {
    fn validate(&self, value: JsonTextNode<'i>) -> Result<(), ValidationError<'i>> {
        self.is_valid(value);
        Ok(())
    }

    fn is_valid(&self, value: JsonTextNode<'i>) -> bool {
        let (text, object) = (value.as_string().map(|text| text.len()), value.as_object());
        if self.is_pattern {
            let names = object.iter().flat_map(|object| object.members());
            if names.map(|(name, _)| name.len()).chain(text).any(|bytes| bytes > TEXT_BYTES_MAX) {
                resume_unwind(Box::new(Overrun::LongText));
            }
            return true;
        }
        let length = text.or(object.map(|object| object.len()));
        let length = length.or_else(|| Some(value.as_array()?.len())).unwrap_or(0);
        let (work, stack) = LIMITS.get();
        if work <= length || stack.abs_diff(stack_address()) > STACK_BYTES_MAX {
            resume_unwind(Box::new(Overrun::Work));
        }
        LIMITS.set((work - length - 1, stack));
        true
    }
}
