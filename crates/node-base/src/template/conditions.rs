//! Evaluates the expressions that steer a saga, such as a step's condition or the list of its
//! `for_each`, on the input and the outputs of earlier steps.
//!
//! The evaluator itself is in another crate. These wrappers pass it the outputs, and explain an
//! error whose cause is a value that was too long to be kept.

use std::panic::{AssertUnwindSafe, catch_unwind};

use handfast_core::vote::Proof;
use handfast_saga::Expression;
use handfast_wire::template::Name;

use super::{Strictness, Values};

/// The value of an expression.
///
/// # Errors
/// Says why it has none.
pub fn evaluate(
    expression: &str,
    input: &str,
    outputs: &[(String, Proof)],
) -> Result<bool, String> {
    let expression = Expression::compile(expression)?;
    let texts: Vec<_> = outputs.iter().map(|(name, output)| (&**name, &*output.0)).collect();
    expression.evaluate(input, &texts).map_err(|why| explained(why, &expression, input, outputs))
}

/// Checks only that a later condition joins no amounts, and compares none that are written
/// differently.
///
/// # Errors
/// Says what it does, and the cure.
pub fn check_meaning_of_condition(
    expression: &str,
    (input, outputs): (&str, &[(String, Proof)]),
) -> Result<(), String> {
    let value = |outputs: &[_]| {
        catch_unwind(AssertUnwindSafe(|| evaluate(expression, input, outputs))).ok()
    };
    let Some(Err(why)) = value(outputs) else { return Ok(()) };
    let as_texts = outputs.iter().cloned().chain(Strictness::FirstRelease.as_output());
    if matches!(value(&Vec::from_iter(as_texts)), Some(Ok(_))) { Err(why) } else { Ok(()) }
}

/// The value of an expression of any type, as JSON; `None` if it needs an output that is not there.
///
/// # Errors
/// Says why it has none.
pub fn value_of(
    text: &str,
    input: &str,
    outputs: &[(String, Proof)],
) -> Result<Option<String>, String> {
    // A value that is only named keeps its text, whatever its size.
    if let Some(Ok(value)) = Name::parse(text).map(|name| Values::of(input, outputs).find(&name)) {
        return Ok(Some(value.get().into()));
    }
    let expression = Expression::compile_value(text)?;
    let texts: Vec<_> = outputs.iter().map(|(name, output)| (&**name, &*output.0)).collect();
    // Values of users reach a library here. Its panic would come again after every restart.
    let json = catch_unwind(AssertUnwindSafe(|| expression.long_json(input, &texts)));
    let json = json.unwrap_or_else(|_| Err("the evaluator has failed".into()));
    json.map_err(|why| explained(why, &expression, input, outputs))
}

/// Adds to an error which value was left out of a shortened output. The evaluator cannot tell,
/// since it does not know the limits of outputs.
fn explained(
    why: String,
    expression: &Expression,
    input: &str,
    outputs: &[(String, Proof)],
) -> String {
    let values = Values::of(input, outputs);
    let mut reads = expression.reads().iter().filter(|read| !read.is_test);
    let not_kept = reads.find_map(|read| {
        let path = read.path.iter().map(String::as_str).collect();
        values.not_kept(&Name { root: &read.root, path })
    });
    not_kept.map_or(why.clone(), |not_kept| format!("{why} ({not_kept})"))
}
