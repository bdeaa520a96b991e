//! Why a rule's condition holds for a response.
//!
//! `!has(body.errors)` holds for a success, and also for a gateway's 401. `body.code == 'refunded'`
//! holds only for the response that its author had in mind. The result alone does not tell the two
//! apart, but the tests that lead to it do.

use crate::expression::{
    Stop,
    evaluate::Run,
    functions::Function,
    number::Number,
    tree::{Each, Node},
    value::Value,
};

/// How a condition tests the status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StatusTest {
    #[default]
    None,
    /// As in `status >= 400` and `status != 200`.
    Range,
    /// As in `status == 404`.
    Named,
}

/// What a condition finds in the body or the headers, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ContentTest {
    #[default]
    None,
    /// As in `!has(body.errors)`, which holds for foreign responses.
    Absence,
    /// As in `body.state != 'failed'`, which holds for them too, and may need `has` as a guard.
    Exclusion,
    /// As in `has(body.id)` and `body.ok == false`, which hold for many errors.
    Field,
    /// As in `body.code == 'no_stock'`.
    Value,
}

/// The tests that give a condition its result.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Grounds {
    pub(crate) status: StatusTest,
    pub(crate) content: ContentTest,
}

impl Grounds {
    /// Of two tests of which each is enough.
    fn or(self, other: Self) -> Self {
        Self { status: self.status.max(other.status), content: self.content.max(other.content) }
    }

    /// Of two tests that are both needed.
    fn and(self, other: Self) -> Self {
        use ContentTest::{Exclusion, Field};
        match (self.content, other.content) {
            // In `has(body.state) && body.state != 'failed'`, the first only guards the second.
            (Field, Exclusion) | (Exclusion, Field) => {
                Self { content: Exclusion, ..self.or(other) }
            }
            _ => self.or(other),
        }
    }
}

impl Run<'_> {
    /// The grounds of a node whose result is `truth`.
    pub(crate) fn grounds(&mut self, node: &Node, truth: bool) -> Result<Grounds, Stop> {
        let mut all = Grounds::default();
        match node {
            Node::Call(Function::Not, args) => all = self.grounds(&args[0], !truth)?,
            Node::Either(decides, sides) => {
                let join = if *decides == truth { Grounds::or } else { Grounds::and };
                for side in sides.iter() {
                    if self.truth(side) == Ok(truth) {
                        all = join(all, self.grounds(side, truth)?);
                    }
                }
            }
            Node::Choice(parts) => {
                let [test, yes, no] = &**parts;
                let is_yes = self.truth(test)?;
                let chosen = self.grounds(if is_yes { yes } else { no }, truth)?;
                all = self.grounds(test, is_yes)?.and(chosen);
            }
            Node::Each(over, each) if reads(over, is_content) || is_written_list(over) => {
                if let Each::Until(_, test) | Each::ExistsOne(test) = &**each {
                    all = self.grounds_of_items(over, test, truth)?;
                }
            }
            _ if reads(node, is_content) => all.content = self.content_test(node, truth)?,
            _ if reads(node, is_status) => all.status = status_test(node, truth),
            _ => {}
        }
        Ok(all)
    }

    /// The grounds of a loop's test, for the items for which its result is `truth`.
    fn grounds_of_items(&mut self, over: &Node, test: &Node, truth: bool) -> Result<Grounds, Stop> {
        let mut all = Grounds { content: ContentTest::Exclusion, ..Grounds::default() };
        let Value::List(items) = self.value(over)? else { return Ok(all) };
        for item in items.iter() {
            if self.with(item, |run| run.truth(test)) == Ok(truth) {
                all = all.or(self.with(item, |run| run.grounds(test, truth))?);
            }
        }
        Ok(all)
    }

    fn content_test(&mut self, node: &Node, truth: bool) -> Result<ContentTest, Stop> {
        let Node::Call(function, args) = node else {
            return Ok(match node {
                Node::Has(..) if truth => ContentTest::Field,
                Node::Matches(..) if truth => ContentTest::Value,
                Node::Has(..) => ContentTest::Absence,
                Node::Matches(..) => ContentTest::Exclusion,
                flag => match_of(flag, &Value::Bool(truth)),
            });
        };
        let [a, b] = &args[..] else { return Ok(ContentTest::None) };
        let is_second = !reads(a, is_content) || matches!(a, Node::Item(_)) && reads(b, is_content);
        let (field, other) = if is_second { (b, a) } else { (a, b) };
        if let Some((over, test)) = counted_items(field)
            && self.grounds_of_items(over, test, true)?.content == ContentTest::Value
        {
            return Ok(ContentTest::Value);
        }
        let (found, given) = (self.value(field)?, self.value(other)?);
        Ok(match function {
            Function::Equal(is) | Function::EqualTexts(is) => match (*is == truth, &given) {
                (true, _) | (false, Value::Bool(_)) => match_of(field, &found),
                (false, given) if is_empty(given) && !is_empty(&found) => ContentTest::Field,
                (false, _) => ContentTest::Exclusion,
            },
            Function::Order(..) | Function::OrderTexts(..) if is_empty(&found) => {
                ContentTest::Exclusion
            }
            Function::Order(..) | Function::OrderTexts(..) => ContentTest::Field,
            _ if !truth => ContentTest::Exclusion,
            Function::In if matches!(found, Value::Object(_)) => ContentTest::Field,
            Function::In if !matches!(found, Value::List(_)) => match_of(field, &found),
            _ => match_of(field, &given),
        })
    }
}

/// The list and the test of `list.filter(…).size()`, which is another way to write `exists`.
fn counted_items(node: &Node) -> Option<(&Node, &Node)> {
    let Node::Call(Function::Size, args) = node else { return None };
    let [Node::Each(over, each)] = &args[..] else { return None };
    let Each::Map(Some(test), _) = &**each else { return None };
    Some((over, test))
}

/// As in `['gone', 'refunded'].exists(it, body.message.contains(it))`.
fn is_written_list(node: &Node) -> bool {
    matches!(node, Node::List(_) | Node::Value(Value::List(_)))
}

/// What it shows that a field has this value.
fn match_of(field: &Node, value: &Value) -> ContentTest {
    let name = field.name().and_then(|mut path| path.pop()).unwrap_or_default();
    let is_error = |word: &str| ["error", "errors"].iter().any(|it| word.eq_ignore_ascii_case(it));
    match value {
        _ if name.eq_ignore_ascii_case("content-type") => ContentTest::None,
        _ if is_empty(value) => ContentTest::Exclusion,
        Value::Bool(false) if is_error(&name) => ContentTest::Exclusion,
        Value::Bool(flag) if !flag || is_error(&name) => ContentTest::Field,
        Value::Text(text) if is_error(text) => ContentTest::Field,
        _ => ContentTest::Value,
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Number(number) => **number == Number::whole(0),
        Value::Text(text) => text.is_empty(),
        Value::List(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        _ => false,
    }
}

fn status_test(node: &Node, truth: bool) -> StatusTest {
    let Node::Call(function, args) = node else { return StatusTest::Range };
    let is_match = match function {
        Function::Equal(is) => *is == truth,
        Function::In => truth,
        _ => false,
    };
    if is_match && args.iter().any(is_status) { StatusTest::Named } else { StatusTest::Range }
}

fn is_status(node: &Node) -> bool {
    matches!(node, Node::Root(root) if root == "status")
}

/// [`Run::grounds`] enters only loops whose items are in the response, or are looked for in it.
fn is_content(node: &Node) -> bool {
    matches!(node, Node::Root(root) if root == "body" || root == "headers")
        || matches!(node, Node::Item(_))
}

/// Whether a node or one of its parts is wanted. Of a loop, only its list counts.
fn reads(node: &Node, is_wanted: fn(&Node) -> bool) -> bool {
    let any = |parts: &[Node]| parts.iter().any(|part| reads(part, is_wanted));
    match node {
        Node::Value(_) | Node::Root(_) | Node::Item(_) => is_wanted(node),
        Node::At(of, at) => reads(of, is_wanted) || reads(at, is_wanted),
        Node::Has(of, _) | Node::Matches(of, _) | Node::Each(of, _) => reads(of, is_wanted),
        Node::List(parts) | Node::Call(_, parts) => any(parts),
        Node::Object(fields) => fields.iter().any(|(_, field)| reads(field, is_wanted)),
        Node::Either(_, sides) => any(&**sides),
        Node::Choice(parts) => any(&**parts),
    }
}
