//! Finds forms within an expression.

use super::{
    Expression,
    functions::Function,
    tree::{Each, Node},
    value::Value,
};
use crate::guesses::null_fields::goes_by_name;

impl Expression {
    /// Whether it compares the whole output of this branch with null.
    pub(crate) fn compares_with_null(&self, branch: &str) -> bool {
        any_part(&self.root, &|node| {
            let Node::Call(Function::Equal(_), sides) = node else { return false };
            sides.iter().any(|side| matches!(side, Node::Value(Value::Null)))
                && sides.iter().any(|side| matches!(side, Node::Root(root) if root == branch))
        })
    }

    /// Whether its value is the result of a function that says how it is written.
    pub(crate) fn states_its_form(&self) -> bool {
        use Function::{Json, Raw, SingleQuoted};
        matches!(self.root, Node::Call(Json | Raw | SingleQuoted, _))
    }

    /// The first field for which `has`, in a rule for responses, would judge null by its name.
    pub(crate) fn field_judged_by_name(&self) -> Option<String> {
        let found = std::cell::OnceCell::new();
        any_part(&self.root, &|node| {
            if let Node::Has(of, field) = node
                && goes_by_name(&self.root, of, field)
            {
                let of = of.name().map_or_else(|| "…".into(), |name| name.join("."));
                found.get_or_init(|| format!("{of}.{field}"));
            }
            found.get().is_some()
        });
        found.into_inner()
    }

    /// The first `+` or comparison between two named values that are both wanted, and their names.
    pub(crate) fn operator_between(
        &self,
        is_wanted: &dyn Fn(&[String]) -> bool,
    ) -> Option<(Function, [String; 2])> {
        let found = std::cell::OnceCell::new();
        let name = |side: &Node| side.name().filter(|it| is_wanted(it)).map(|it| it.join("."));
        any_part(&self.root, &|node| {
            if let Node::Call(operator, sides) = node
                && matches!(operator, Function::Add | Function::Equal(_) | Function::Order(..))
                && let Some(names) = name(&sides[0]).zip(name(&sides[1]))
            {
                found.get_or_init(|| (*operator, names.into()));
            }
            found.get().is_some()
        });
        found.into_inner()
    }
}

/// Whether a node or one of its parts is wanted.
pub(crate) fn any_part(node: &Node, is_wanted: &dyn Fn(&Node) -> bool) -> bool {
    let has = |part: &Node| any_part(part, is_wanted);
    is_wanted(node)
        || match node {
            Node::Value(_) | Node::Root(_) | Node::Item(_) => false,
            Node::At(of, at) => has(of) || has(at),
            Node::Has(of, _) | Node::Matches(of, _) => has(of),
            Node::List(parts) | Node::Call(_, parts) => parts.iter().any(has),
            Node::Object(fields) => fields.iter().any(|(_, field)| has(field)),
            Node::Either(_, sides) => sides.iter().any(has),
            Node::Choice(parts) => parts.iter().any(has),
            Node::Each(over, each) => match &**each {
                Each::Until(_, test) | Each::ExistsOne(test) => has(over) || has(test),
                Each::Map(test, becomes) => has(over) || has(becomes) || test.iter().any(has),
            },
        }
}
