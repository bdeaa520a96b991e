//! Checks the `if`, `require` and `for_each` of branches against the other branches and the input.

use std::sync::Arc;

use handfast_schema::Types;
use handfast_wire::{Branch, template::Name};
use serde_json::Value;

use crate::{
    Expression, Fault, Order, Read,
    check::known,
    expression::{Stop, nearest},
    quoted,
    template::Use,
};

const LIST: &str = "for_each";
const JSON_TYPES: [&str; 6] = ["null", "boolean", "number", "string", "array", "object"];

/// The `if`, `require` or `for_each` of a branch.
pub(crate) struct Condition<'a> {
    pub(crate) field: &'static str,
    pub(crate) text: &'a str,
    pub(crate) expression: Arc<Expression>,
}

impl Condition<'_> {
    fn wrong(&self, read: &Read, why: &str) -> String {
        format!("`{}`, {:?}, {}: {why}", self.field, quoted(self.text), read.place)
    }
}

/// The conditions of a branch, in the order in which they are evaluated.
pub(crate) fn of(branch: &Branch) -> impl Iterator<Item = Result<Condition<'_>, Fault>> {
    let require = branch.require.as_ref().map(|require| &require.that);
    let list = branch.for_each.as_ref();
    let texts = [("if", branch.only_if.as_ref()), ("require", require), (LIST, list)].into_iter();
    texts.filter_map(|(field, text)| Some((field, text?))).map(|(field, text)| {
        let (compiled, example) = match field {
            LIST => (Expression::compile_value(text), "input.lines"),
            _ => (Expression::compile(text), "input.amount > 1000"),
        };
        let expression = compiled.map_err(|why| {
            let detail = format!("`{field}`, {:?}, {why}", quoted(text));
            let cure = format!("Write an expression in CEL, such as `{example}`.");
            Fault::new("bad_expression", branch, detail, cure)
        })?;
        Ok(Condition { field, text, expression })
    })
}

/// Checks that each branch that the conditions of a branch name has an output by then.
pub(crate) fn check_names(branches: &[Branch], order: &Order, index: usize) -> Result<(), Fault> {
    let branch = &branches[index];
    for condition in of(branch) {
        let condition = condition?;
        for read in condition.expression.reads().iter().filter(|read| read.root != Name::INPUT) {
            let name = Name { root: &read.root, path: Vec::new() };
            let used = Use { is_optional: true, ..Use::new(condition.field, name) };
            known(branches, order, index, &used).map_err(|(code, why)| {
                let cure = match code {
                    "unknown_name" => meant(branches, condition.text, &read.root),
                    _ => "Name the input, or a branch before this one that has an output.".into(),
                };
                Fault::new(code, branch, condition.wrong(read, &why), cure)
            })?;
        }
    }
    Ok(())
}

/// How an expression names the output of a branch.
pub(crate) fn variable(name: &str) -> String {
    let is_odd = name.contains(['-', '.', ':']) || name.starts_with(|c: char| c.is_ascii_digit());
    if is_odd { format!("outputs[\"{name}\"]") } else { name.into() }
}

/// What may be meant by a name that is no branch.
fn meant(branches: &[Branch], text: &str, root: &str) -> String {
    let names = || branches.iter().map(|branch| branch.name.as_str());
    // CEL reads `book-hotel` as `book` minus `hotel`.
    let split = names().find(|name| name.starts_with(root) && text.contains(name));
    let word = match root {
        "True" | "TRUE" => Some("true"),
        "False" | "FALSE" => Some("false"),
        "None" | "nil" | "NULL" | "undefined" => Some("null"),
        _ => None,
    };
    match split.or(word).or_else(|| nearest(root, names().chain([Name::INPUT]))) {
        Some(name) => format!("Did you mean `{}`?", variable(name)),
        None => format!("A field of the input is `input.{root}`, and a text is `\"{root}\"`."),
    }
}

/// Checks that the conditions of a branch read nothing that the schema of the input excludes.
pub(crate) fn check_schema(branch: &Branch, schema: &Value) -> Result<(), Fault> {
    for condition in of(branch).flatten() {
        let types = Types::of(schema);
        let may_be = |path: &[Value]| JSON_TYPES.iter().any(|kind| types.allows(path, kind));
        for read in condition.expression.reads().iter().filter(|read| read.root == Name::INPUT) {
            let mut path = Vec::new();
            for part in &read.path {
                let steps = [Some(Value::from(&**part)), part.parse::<u64>().ok().map(Value::from)];
                let mut paths = steps.into_iter().flatten().map(|it| [&path[..], &[it]].concat());
                let Some(longer) = paths.find(|path| may_be(path)) else {
                    let why = format!("the schema of `input` allows no {part:?} there");
                    let cure = match nearest(part, properties(schema, &path)) {
                        Some(field) => format!("Did you mean `{field}`?"),
                        None => format!("Put {part:?} into `properties` of `input`."),
                    };
                    return Err(Fault::new(
                        "unknown_name",
                        branch,
                        condition.wrong(read, &why),
                        cure,
                    ));
                };
                path = longer;
            }
        }
    }
    Ok(())
}

/// The fields that a schema lists at a place.
fn properties<'s>(schema: &'s Value, path: &[Value]) -> impl Iterator<Item = &'s str> + use<'s> {
    let there = path.iter().fold(schema, |schema, step| match step.as_str() {
        Some(field) => &schema["properties"][field],
        None => &schema["items"],
    });
    there["properties"].as_object().into_iter().flatten().map(|(name, _)| name.as_str())
}

/// Whether a branch may run with this input, which is JSON. It is false if its `if` is false
/// whatever the outputs will be. Such a branch needs none of the values that its templates name.
///
/// # Errors
/// A condition that will be evaluated fails with this input, whatever the outputs will be.
pub fn foresee(branch: &Branch, input: &str) -> Result<bool, Fault> {
    for condition in of(branch) {
        let Condition { field, text, expression } = condition?;
        if field == LIST {
            break;
        }
        let (code, why, cure) = match expression.foresee(input) {
            Ok(false) if field == "if" => return Ok(false),
            Ok(_) => continue,
            // Whether `require` is evaluated at all is not known either.
            Err(Stop::NotGiven(_) | Stop::TooCostly) => break,
            Err(Stop::Missing(why)) => {
                ("missing_input", why, "Send the field, or ask first: `has(input.a) && …`.")
            }
            Err(Stop::Failed(why)) => {
                ("bad_expression", why, "Send values that fit it, or change the expression.")
            }
        };
        let detail = format!("`{field}`, {:?}, fails with this input: {why}", quoted(text));
        return Err(Fault::new(code, branch, detail, cure));
    }
    Ok(true)
}
