//! Evaluates conditions on the input and the outputs.

use handfast_core::vote::Proof;
use handfast_saga::Expression;
use handfast_wire::template::Name;

use super::Values;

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
    let texts: Vec<_> = outputs.iter().map(|(name, output)| (&**name, &*output.0)).collect();
    expression.evaluate(input, &texts).map_err(|why| {
        // The evaluator knows neither the limits of outputs, nor the name of what is not kept.
        let values = Values::of(input, outputs);
        let mut reads = expression.reads().iter().filter(|read| !read.is_test);
        let not_kept = reads.find_map(|read| {
            let path = read.path.iter().map(String::as_str).collect();
            values.not_kept(&Name { root: &read.root, path })
        });
        not_kept.map_or(why.clone(), |not_kept| format!("{why} ({not_kept})"))
    })
}
