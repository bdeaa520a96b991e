//! Inputs and outputs, which travel between functions as JSON.

use std::{fmt, marker::PhantomData};

use serde::{Serialize, de::DeserializeOwned};

use super::declaration::Need;
use crate::{NoOutput, Outcome, Value, wire::RawJson};

/// Stands for an output that was too long to be sent or kept, has no JSON, or was blanked.
pub(super) const OMITTED: &str = r#"{"handfast.omitted":true}"#;
const OMITTED_KEY: &str = "handfast.omitted";
/// Other SDKs store this for some functions that return nothing.
const NOTHING_KEY: &str = "handfast.nothing";

/// The type of an input or an output. It is implemented for every type with these bounds.
pub trait Data: Serialize + DeserializeOwned + Send + Sync + 'static {}

impl<T: Serialize + DeserializeOwned + Send + Sync + 'static> Data for T {}

/// The name and the type of a branch's output. A later function that [needs](super::Step::needs) it
/// reads it with [`Context::output`](super::Context::output), and a caller with [`of`](Self::of).
pub struct Output<T> {
    pub(super) name: &'static str,
    value: PhantomData<fn() -> T>,
}

impl<T> Output<T> {
    /// The output of the branch with this name. Use it for a constant that an `async fn` reads;
    /// [`Step::output`](super::Step::output) gives the same with the type that the step returns.
    pub const fn named(name: &'static str) -> Self {
        Self { name, value: PhantomData }
    }

    /// The same output of a branch that may have none: it may be skipped or refused, its wait may
    /// time out, or the run may abort before it.
    pub const fn optional(self) -> Output<Option<T>> {
        Output::named(self.name)
    }
}

impl<T: DeserializeOwned> Output<T> {
    /// The output in the outcome of a run.
    ///
    /// # Errors
    /// The outcome has no such branch, or its output is absent or no `T`.
    pub fn of(self, outcome: &Outcome) -> Result<T, NoOutput> {
        let json = outcome.output::<RawJson>(self.name)?;
        read_output(json.text())
            .map_err(|why| NoOutput::Different { branch: self.name.into(), why })
    }

    pub(super) fn need(self) -> Need {
        Need { name: self.name, check: |json| read_output::<Option<T>>(json).map(drop) }
    }
}

impl<T> Clone for Output<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Output<T> {}

impl<T> fmt::Debug for Output<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Output").field(&self.name).finish()
    }
}

pub(super) fn read<T: DeserializeOwned>(json: &str) -> Result<T, String> {
    serde_json::from_str(json).map_err(|error| error.to_string())
}

pub(super) fn read_output<T: DeserializeOwned>(json: &str) -> Result<T, String> {
    read(without_marks(json)?)
}

fn without_marks(json: &str) -> Result<&str, String> {
    if is_omitted(json) {
        return Err("the node has not kept the output, which was too long or no JSON: return \
                    less, such as the key under which it is stored. After a restore, the barrier \
                    may have blanked it"
            .into());
    }
    let is_nothing = marked_tree(json, NOTHING_KEY).is_some_and(|tree| tree[NOTHING_KEY] == true);
    Ok(if is_nothing || json.is_empty() { "null" } else { json })
}

/// Whether the output, or one of its items, is left out.
fn is_omitted(json: &str) -> bool {
    marked_tree(json, OMITTED_KEY).is_some_and(|tree| has_omitted_part(&tree))
}

/// Parses only the rare text that may have the mark.
fn marked_tree(json: &str, mark: &str) -> Option<Value> {
    json.contains(mark).then(|| serde_json::from_str(json).ok()).flatten()
}

fn has_omitted_part(tree: &Value) -> bool {
    match tree {
        Value::Array(items) => items.iter().any(has_omitted_part),
        Value::Object(fields) => tree[OMITTED_KEY] == true || fields.values().any(has_omitted_part),
        _ => false,
    }
}
