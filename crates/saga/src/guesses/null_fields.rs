//! What `has` means in a rule for responses, if its field is null.
//!
//! Many services write every field, so a success has `"error": null` and a failure has
//! `"id": null`. In CEL both fields are present, and a rule would take each for the opposite.

use handfast_wire::template::Name;

use crate::expression::{search::any_part, tree::Node, value::Value};

/// Whether `has(of.field)` is false for null in this rule.
///
/// If the rule also reads the field, `has` only guards that test, which judges null itself. But
/// `body.error != ''` was not written with null in mind.
pub(crate) fn counts_as_absent(rule: &Node, of: &Node, field: &str) -> bool {
    !is_input(of) && (!is_read(rule, field) || goes_by_name(rule, of, field))
}

/// Whether null counts as absent only because of the field's name.
pub(crate) fn goes_by_name(rule: &Node, of: &Node, field: &str) -> bool {
    let is_error = field.to_ascii_lowercase().contains("error");
    is_error && !is_input(of) && is_read(rule, field) && !any_part(rule, &names_null)
}

fn is_input(of: &Node) -> bool {
    any_part(of, &|it| matches!(it, Node::Root(root) if root == Name::INPUT))
}

fn is_read(rule: &Node, field: &str) -> bool {
    let is_field = |it: &Node| matches!(it, Node::Value(Value::Text(key)) if **key == *field);
    any_part(rule, &|it| matches!(it, Node::At(_, key) if is_field(key)))
}

fn names_null(node: &Node) -> bool {
    match node {
        Node::Value(Value::List(items)) => items.iter().any(|it| matches!(it, Value::Null)),
        _ => matches!(node, Node::Value(Value::Null)),
    }
}
