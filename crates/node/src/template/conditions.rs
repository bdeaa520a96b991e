//! Evaluates conditions on the input and the outputs.

use handfast_core::vote::Proof;
use handfast_saga::Expression;
use handfast_wire::template::Name;

use super::{Values, shorten};

/// The value of an expression.
///
/// # Errors
/// Says why it has none.
pub(crate) fn evaluate(
    expression: &str,
    input: &str,
    outputs: &[(String, Proof)],
) -> Result<bool, String> {
    let expression = Expression::compile(expression)?;
    let values = Values::of(input, outputs);
    // On a shortened output, `has` and `size` would give a wrong answer and no error.
    for read in expression.reads().iter().filter(|read| read.root != Name::INPUT) {
        let name = Name { root: &read.root, path: read.path.iter().map(String::as_str).collect() };
        let not_kept = shorten::not_kept(&name);
        if values.find(&name).is_err_and(|why| why == not_kept) {
            return Err(not_kept);
        }
    }
    let outputs: Vec<_> = outputs.iter().map(|(name, output)| (&**name, &*output.0)).collect();
    expression.evaluate(input, &outputs)
}
