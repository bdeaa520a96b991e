//! Evaluates an expression within a number of steps.
//!
//! Every operation pays for the size of its operands before it runs, and no result is much larger
//! than they are. So the steps limit memory as well as time.

use std::sync::Arc;

use handfast_schema::shortened;

use super::{
    Stop,
    tree::{Each, Node},
    value::{Fields, NOT_KEPT, Value, has_field},
};
use crate::guesses::null_fields::counts_as_absent;

/// The steps that building the message of a failure costs.
const FAILURE_STEPS: usize = 32;

/// One evaluation.
pub(crate) struct Run<'a> {
    /// The input and the outputs, by name.
    roots: Vec<(&'a str, Value)>,
    /// The current items of the loops, the outermost first.
    items: Vec<Value>,
    steps_left: usize,
    /// Whether texts that are amounts are joined and compared as any other texts.
    pub(super) takes_amounts_as_texts: bool,
    /// The whole expression, if it is a rule for responses.
    pub(super) rule: Option<&'a Node>,
}

impl<'a> Run<'a> {
    pub(super) fn new(roots: Vec<(&'a str, Value)>, steps: usize) -> Self {
        Self {
            roots,
            items: Vec::new(),
            steps_left: steps,
            takes_amounts_as_texts: false,
            rule: None,
        }
    }

    pub(super) fn spend(&mut self, steps: usize) -> Result<(), Stop> {
        self.steps_left = self.steps_left.checked_sub(steps).ok_or(Stop::TooCostly)?;
        Ok(())
    }

    pub(crate) fn value(&mut self, node: &Node) -> Result<Value, Stop> {
        self.spend(1)?;
        match node {
            Node::Value(value) => Ok(value.clone()),
            Node::Root(name) => match self.roots.iter().find(|(root, _)| root == name) {
                Some((_, value)) => value.usable(),
                None => Err(Stop::NotGiven(name.clone())),
            },
            Node::Item(at) => self.items[*at].usable(),
            Node::At(of, at) => {
                let values = self.values([&**of, at])?;
                self.spend(values[1].cost())?;
                part(&values[0], &values[1], of, at)
            }
            Node::Has(of, field) => match self.value(of)? {
                // The output of a skipped branch has no fields.
                Value::Null => Ok(Value::Bool(false)),
                Value::Object(fields) if matches!(fields.get(field), Some(Value::Null)) => {
                    Ok(Value::Bool(!self.rule.is_some_and(|it| counts_as_absent(it, of, field))))
                }
                Value::Object(fields) => Ok(Value::Bool(fields.contains_key(field))),
                Value::Part(fields) => has_field(&fields, field).map(Value::Bool),
                other => Err(Stop::Failed(format!("{} is {}", named(of), other.kind()))),
            },
            Node::List(items) => Ok(Value::List(self.values(items)?.into())),
            Node::Object(fields) => {
                self.spend(fields.iter().map(|(key, _)| 1 + key.len() / 16).sum())?;
                let values = self.values(fields.iter().map(|(_, value)| value))?;
                let keys = fields.iter().map(|(key, _)| key.clone());
                Ok(Value::Object(Arc::new(keys.zip(values).collect::<Fields>())))
            }
            Node::Either(decides, sides) => {
                self.until(*decides, sides.iter(), Self::truth).map(Value::Bool)
            }
            Node::Choice(parts) => {
                let [test, yes, no] = &**parts;
                let chosen = if self.truth(test)? { yes } else { no };
                self.value(chosen)
            }
            Node::Call(function, args) => {
                let args = self.values(args)?;
                self.spend(args.iter().map(Value::cost).sum())?;
                function.apply(&args, self)
            }
            Node::Matches(text, pattern) => match self.value(text)? {
                Value::Text(text) => {
                    self.spend(pattern.cost(&text))?;
                    Ok(Value::Bool(pattern.is_match(&text)))
                }
                other => Err(Stop::Failed(format!("`matches` does not take {}", other.kind()))),
            },
            Node::Each(over, each) => self.each(over, each),
        }
    }

    /// The values of parts that are all needed. A failure of one is certain, even if another needs
    /// an output that is not there yet.
    fn values<'n>(
        &mut self,
        nodes: impl IntoIterator<Item = &'n Node>,
    ) -> Result<Vec<Value>, Stop> {
        let (mut values, mut unknown) = (Vec::new(), None);
        for node in nodes {
            match self.value(node) {
                Ok(value) => values.push(value),
                Err(stop @ Stop::NotGiven(_)) => unknown = Some(stop),
                Err(stop) => return Err(stop),
            }
        }
        unknown.map_or(Ok(values), Err)
    }

    pub(crate) fn truth(&mut self, node: &Node) -> Result<bool, Stop> {
        match self.value(node)? {
            Value::Bool(truth) => Ok(truth),
            other => {
                Err(Stop::Failed(format!("{} is {}, not true or false", named(node), other.kind())))
            }
        }
    }

    /// Tests cases until one gives the result that `decides`. As CEL has it, the failure of a case
    /// counts only if no other case decides.
    pub(super) fn until<T>(
        &mut self,
        decides: bool,
        cases: impl Iterator<Item = T>,
        mut test: impl FnMut(&mut Self, T) -> Result<bool, Stop>,
    ) -> Result<bool, Stop> {
        let mut result = Ok(!decides);
        for case in cases {
            match test(self, case) {
                Ok(truth) if truth == decides => return Ok(decides),
                Ok(_) => {}
                Err(Stop::TooCostly) => return Err(Stop::TooCostly),
                Err(stop) => {
                    self.spend(FAILURE_STEPS)?;
                    if result.is_ok() || matches!(stop, Stop::NotGiven(_)) {
                        result = Err(stop);
                    }
                }
            }
        }
        result
    }

    fn each(&mut self, over: &Node, each: &Each) -> Result<Value, Stop> {
        let items: Arc<[Value]> = match self.value(over)? {
            Value::List(items) => items,
            Value::Object(fields) => {
                self.spend(fields.keys().map(|key| 1 + key.len() / 16).sum())?;
                fields.keys().map(|key| key.as_str().into()).collect()
            }
            other => {
                return Err(Stop::Failed(format!(
                    "{} is {}, not a list",
                    named(over),
                    other.kind()
                )));
            }
        };
        let holds = |run: &mut Self, item: &Value, test| run.with(item, |run| run.truth(test));
        match each {
            Each::Until(decides, test) => {
                self.until(*decides, items.iter(), |run, it| holds(run, it, test)).map(Value::Bool)
            }
            Each::ExistsOne(test) => {
                let counts = items.iter().map(|item| holds(self, item, test).map(usize::from));
                Ok(Value::Bool(counts.sum::<Result<usize, _>>()? == 1))
            }
            Each::Map(test, becomes) => {
                let mut list = Vec::new();
                for item in items.iter() {
                    if test.as_ref().map_or(Ok(true), |test| holds(self, item, test))? {
                        list.push(self.with(item, |run| run.value(becomes))?);
                    }
                }
                Ok(Value::List(list.into()))
            }
        }
    }

    pub(crate) fn with<T>(&mut self, item: &Value, evaluate: impl FnOnce(&mut Self) -> T) -> T {
        self.items.push(item.clone());
        let result = evaluate(self);
        self.items.pop();
        result
    }
}

/// The field or item `at` of a value.
fn part(of: &Value, at: &Value, of_node: &Node, at_node: &Node) -> Result<Value, Stop> {
    let position = || match at {
        Value::Number(number) => usize::try_from(number.as_i64()?).ok(),
        _ => None,
    };
    let found = match (of, at) {
        (Value::Object(fields) | Value::Part(fields), Value::Text(key)) => fields.get(&**key),
        // The keys of JSON are texts, also if they are numeric ids.
        (Value::Object(fields), Value::Number(id)) => id.text().and_then(|id| fields.get(&id)),
        (Value::List(items), _) => position().and_then(|position| items.get(position)),
        (Value::Part(items), _) => position().and_then(|position| items.get(&position.to_string())),
        _ => None,
    };
    if let Some(found) = found {
        return found.usable();
    }
    // Only what the expression itself says is repeated.
    let wanted = match at_node {
        Node::Value(Value::Text(field)) => format!("field `{}`", shortened(field.to_string(), 64)),
        _ => "such item".into(),
    };
    let name = named(of_node);
    let never_had = |kept| matches!(at, Value::Text(key) if has_field(kept, key) == Ok(false));
    Err(match of {
        Value::Part(kept) if !never_had(kept) => Stop::Failed(NOT_KEPT.into()),
        Value::Object(_) | Value::List(_) | Value::Part(_) => {
            Stop::Missing(format!("{name} has no {wanted}"))
        }
        other => Stop::Missing(format!("{name} is {}, so it has no {wanted}", other.kind())),
    })
}

/// What a message calls a part of the expression.
fn named(node: &Node) -> String {
    node.name().map_or_else(|| "a value".into(), |name| format!("`{}`", name.join(".")))
}
