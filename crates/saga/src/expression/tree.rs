//! Turns the parser's tree into one in which every name and function is known.

use std::collections::BTreeSet;

use cel::common::ast::{
    CallExpr, ComprehensionExpr, EntryExpr, Expr, IdedExpr, LiteralValue, SourceInfo, operators,
};
use handfast_wire::template::Name;

use super::{
    Expression, Read,
    evaluate::Run,
    functions::Function,
    number::{Number, TOO_LONG},
    pattern::Pattern,
    ran_name, refusal_name, response_name, result_name, rounding, step_of_ran, step_of_refusal,
    step_of_response, step_of_result,
    syntax::place,
    value::Value,
};
use crate::{guesses::amounts::is_written_amount, template::GID};

/// The name under which all outputs are, also of branches whose names are no names in CEL.
const OUTPUTS: &str = "outputs";
/// The most patterns in an expression.
const PATTERNS_MAX: usize = 8;
/// Roughly the memory that one byte of an expression becomes.
const BYTES_PER_BYTE: usize = 128;

/// A part of an expression.
#[derive(Debug)]
pub(crate) enum Node {
    Value(Value),
    /// The input, or the output of a branch.
    Root(String),
    /// The variable of a loop, counted from the outermost.
    Item(usize),
    /// A field or position.
    At(Box<Node>, Box<Node>),
    Has(Box<Node>, String),
    List(Vec<Node>),
    Object(Vec<(String, Node)>),
    /// `&&` if the result that decides it is false, `||` if that is true.
    Either(bool, Box<[Node; 2]>),
    Choice(Box<[Node; 3]>),
    Call(Function, Vec<Node>),
    Matches(Box<Node>, Pattern),
    /// A loop over the items of a list or the keys of an object.
    Each(Box<Node>, Box<Each>),
}

/// What a loop does with its items.
#[derive(Debug)]
pub(crate) enum Each {
    /// `all` if the result that decides it is false, `exists` if that is true.
    Until(bool, Node),
    ExistsOne(Node),
    /// `map` and `filter`: which items count, and what becomes of them.
    Map(Option<Node>, Node),
}

impl Node {
    /// The root and the path, if this only names a value.
    pub(crate) fn name(&self) -> Option<Vec<String>> {
        let (of, part) = match self {
            Self::Root(root) => return Some(vec![root.clone()]),
            Self::At(of, part) => (of, &**part),
            _ => return None,
        };
        let part = match part {
            Self::Value(Value::Text(field)) => field.to_string(),
            Self::Value(Value::Number(position)) => position.as_i64()?.to_string(),
            _ => return None,
        };
        of.name().map(|name| [name, vec![part]].concat())
    }

    pub(super) fn check_is_condition(&self) -> Result<(), String> {
        let cure = match self {
            _ if self.may_be_bool() => return Ok(()),
            Self::Call(Function::Subtract, _) => "a name with `-` is written `outputs[\"a-b\"]`",
            _ => "compare it with something",
        };
        Err(format!("it is never true or false: {cure}"))
    }

    /// Whether it says that its value is a text and no amount, whatever its characters are.
    fn is_meant_as_text(&self) -> bool {
        use Function::{AddTexts, Join, Json, LowerAscii, String, UpperAscii};
        match self {
            // As in `euros + ".00"`.
            Self::Value(Value::Text(text)) => {
                !is_written_amount(text) || text.trim_matches(['.', ' ']) != &**text
            }
            Self::Root(root) => root == GID,
            Self::Call(function, _) => {
                matches!(function, AddTexts | Join | Json | LowerAscii | String | UpperAscii)
                    || *function == Function::SingleQuoted
            }
            _ => false,
        }
    }

    /// Whether its value may be true or false.
    fn may_be_bool(&self) -> bool {
        match self {
            Self::Value(value) => matches!(value, Value::Bool(_)),
            Self::List(_) | Self::Object(_) => false,
            Self::Choice(parts) => parts[1..].iter().all(Self::may_be_bool),
            Self::Call(function, _) => function.gives_bool(),
            Self::Each(_, each) => !matches!(**each, Each::Map(..)),
            _ => true,
        }
    }
}

pub(super) fn build(parsed: &IdedExpr, source: &SourceInfo) -> Result<Expression, String> {
    let (reads, key_tests) = (Vec::new(), Vec::new());
    let (items, patterns) = (Vec::new(), Vec::new());
    let mut builder = Builder { source, items, reads, key_tests, patterns, decodes_urls: false };
    let root = builder.node(parsed)?;
    let bytes = source.source.len() * BYTES_PER_BYTE + builder.patterns.iter().sum::<usize>();
    let Builder { mut reads, key_tests, decodes_urls, .. } = builder;
    let (mut response_reads, mut refusal_reads, mut results) = (Vec::new(), Vec::new(), Vec::new());
    let mut ran_reads = Vec::new();
    for read in &mut reads {
        if let Some(step) = step_of_response(&read.root).map(String::from) {
            read.root = step;
            check_response_read(read)?;
            response_reads.push(read.clone());
        } else if let Some(step) = step_of_refusal(&read.root).map(String::from) {
            read.root = step;
            check_refusal_read(read)?;
            refusal_reads.push(read.clone());
        } else if let Some(step) = step_of_ran(&read.root).map(String::from) {
            read.root = step;
            ran_reads.push(read.clone());
        } else {
            if let Some(step) = step_of_result(&read.root).map(String::from) {
                results.push(std::mem::replace(&mut read.root, step));
            }
            continue;
        }
        // The step must come before, but nothing of its output is needed.
        (read.path, read.is_test) = (Vec::new(), true);
    }
    Ok(Expression {
        root,
        reads,
        key_tests,
        response_reads,
        refusal_reads,
        ran_reads,
        results,
        decodes_urls,
        bytes,
    })
}

fn check_refusal_read(Read { path, place, .. }: &Read) -> Result<(), String> {
    match path.first().map(String::as_str) {
        None | Some("code" | "message" | "body") => Ok(()),
        Some(_) => Err(format!("{place}: a refusal has `code`, `message` and `body`")),
    }
}

/// Only what is named is kept of a response, because its headers may be secrets.
fn check_response_read(Read { path, place, .. }: &Read) -> Result<(), String> {
    match (path.first().map(String::as_str), path.len()) {
        (Some("headers"), 1) => {
            Err(format!("{place}: write the name of the header out: `headers['x-request-id']`"))
        }
        (Some("status" | "headers" | "location" | "body"), _) => Ok(()),
        _ => Err(format!("{place}: a response has `status`, `headers`, `location` and `body`")),
    }
}

struct Builder<'a> {
    source: &'a SourceInfo,
    /// The variables of the loops around the current part.
    items: Vec<&'a str>,
    reads: Vec<Read>,
    key_tests: Vec<Read>,
    /// The memory of each pattern.
    patterns: Vec<usize>,
    decodes_urls: bool,
}

impl<'a> Builder<'a> {
    fn node(&mut self, part: &'a IdedExpr) -> Result<Node, String> {
        match &part.expr {
            Expr::Literal(literal) => self.literal(part, literal).map(Node::Value),
            Expr::Ident(name) => match self.items.iter().rposition(|item| item == name) {
                Some(item) => Ok(Node::Item(item)),
                None if name == OUTPUTS => {
                    Err(self.wrong(part, "`outputs` needs a name: `outputs[\"book-hotel\"]`"))
                }
                None => Ok(self.root(part, name)),
            },
            Expr::Select(select) if select.test => {
                if self.is_outputs(&select.operand) {
                    return Err(self.wrong(part, "an output always exists: compare it with null"));
                }
                let of = self.node(&select.operand)?;
                if let (Some(_), Some(read)) = (of.name(), self.reads.last_mut()) {
                    read.path.push(select.field.clone());
                    read.is_test = true;
                }
                Ok(Node::Has(of.into(), select.field.clone()))
            }
            Expr::Select(select) if self.is_outputs(&select.operand) => {
                Ok(self.root(&select.operand, &select.field))
            }
            Expr::Select(select) => {
                let of = self.node(&select.operand)?;
                Ok(self.at(of, Node::Value(select.field.as_str().into())))
            }
            Expr::List(list) => self.nodes(&list.elements).map(Node::List),
            Expr::Map(map) => {
                let fields = map.entries.iter().map(|entry| self.field(part, &entry.expr));
                let fields = fields.collect::<Result<Vec<_>, _>>()?;
                if fields.iter().map(|(key, _)| key).collect::<BTreeSet<_>>().len() < fields.len() {
                    return Err(self.wrong(part, "an object has a key twice"));
                }
                Ok(Node::Object(fields))
            }
            Expr::Call(call) => self.call(part, call),
            Expr::Comprehension(each) => {
                let over = self.node(&each.iter_range)?;
                self.items.push(&each.iter_var);
                let each = self.each(part, each)?;
                self.items.pop();
                Ok(Node::Each(over.into(), each.into()))
            }
            Expr::Struct(_) | Expr::Unspecified => Err(self.wrong(part, "JSON has no such value")),
        }
    }

    fn nodes(
        &mut self,
        parts: impl IntoIterator<Item = &'a IdedExpr>,
    ) -> Result<Vec<Node>, String> {
        parts.into_iter().map(|part| self.node(part)).collect()
    }

    fn literal(&self, part: &IdedExpr, literal: &LiteralValue) -> Result<Value, String> {
        Ok(match literal {
            LiteralValue::Null => Value::Null,
            LiteralValue::Boolean(it) => Value::Bool(*it.inner()),
            LiteralValue::Int(it) => Number::whole(*it.inner()).into(),
            LiteralValue::UInt(it) => Number::whole(*it.inner()).into(),
            LiteralValue::String(it) => it.inner().into(),
            LiteralValue::Bytes(_) => return Err(self.wrong(part, "JSON has no bytes")),
            // The parser has rounded it, so its digits are read again.
            LiteralValue::Double(it) => {
                let (start, last) = self.source.offset_for(part.id).unwrap_or_default();
                let digits = self.source.source.get(start as usize..=last as usize);
                let digits = digits.filter(|digits| digits.parse() == Ok(it.inner().abs()));
                let number = digits.and_then(Number::parse);
                let number = number.ok_or_else(|| self.wrong(part, TOO_LONG))?;
                if it.inner().is_sign_negative() { number.negated() } else { number }.into()
            }
        })
    }

    fn field(&mut self, part: &IdedExpr, entry: &'a EntryExpr) -> Result<(String, Node), String> {
        if let EntryExpr::MapEntry(entry) = entry
            && let Some(key) = text_of(&entry.key)
        {
            return Ok((key.into(), self.node(&entry.value)?));
        }
        Err(self.wrong(part, "the keys of an object are texts in quotes, and names need no braces"))
    }

    fn is_outputs(&self, part: &IdedExpr) -> bool {
        matches!(&part.expr, Expr::Ident(name) if name == OUTPUTS) && !self.items.contains(&OUTPUTS)
    }

    fn root(&mut self, part: &IdedExpr, name: &str) -> Node {
        let place = self.place(part);
        self.reads.push(Read { root: name.into(), path: Vec::new(), is_test: false, place });
        Node::Root(name.into())
    }

    fn at(&mut self, of: Node, part: Node) -> Node {
        let node = Node::At(of.into(), part.into());
        if let (Some(name), Some(read)) = (node.name(), self.reads.last_mut()) {
            read.path = name[1..].to_vec();
        }
        node
    }

    fn call(&mut self, part: &'a IdedExpr, call: &'a CallExpr) -> Result<Node, String> {
        let args: Vec<&IdedExpr> = call.target.as_deref().into_iter().chain(&call.args).collect();
        match (call.func_name.as_str(), &args[..]) {
            (name @ (operators::LOGICAL_AND | operators::LOGICAL_OR), [left, right]) => {
                let sides = [self.node(left)?, self.node(right)?];
                Ok(Node::Either(name == operators::LOGICAL_OR, sides.into()))
            }
            (operators::CONDITIONAL, [test, yes, no]) => {
                Ok(Node::Choice([self.node(test)?, self.node(yes)?, self.node(no)?].into()))
            }
            (operators::INDEX, [of, name]) if self.is_outputs(of) => match text_of(name) {
                Some(name) if name != Name::INPUT && self.source.source.contains(name) => {
                    Ok(self.root(of, name))
                }
                _ => Err(self.wrong(name, "write the name of a branch out, in quotes")),
            },
            (operators::INDEX, [of, at]) => {
                let (of, at) = (self.node(of)?, self.node(at)?);
                Ok(self.at(of, at))
            }
            ("response", [step]) => self.about_step(step, response_name)?.ok_or_else(|| {
                self.wrong(part, "`response` takes a step: `response(ship).status`")
            }),
            ("result", [step]) => self
                .about_step(step, result_name)?
                .ok_or_else(|| self.wrong(part, "`result` takes a step: `result(label).id`")),
            ("refusal", [step]) => self
                .about_step(step, refusal_name)?
                .ok_or_else(|| self.wrong(part, "`refusal` takes a step: `refusal(card).body`")),
            ("ran", [step]) => self
                .about_step(step, ran_name)?
                .ok_or_else(|| self.wrong(part, "`ran` takes a step: `ran(card)`")),
            ("refused", [step]) => {
                let refusal = self.about_step(step, refusal_name)?;
                let wrong = || self.wrong(part, "`refused` takes a step: `refused(card)`");
                let args = vec![refusal.ok_or_else(wrong)?, Node::Value(Value::Null)];
                self.applied(part, Function::Equal(false), args)
            }
            ("matches", [text, pattern]) => {
                Ok(Node::Matches(self.node(text)?.into(), self.pattern(pattern)?))
            }
            (name, _) => {
                let function = Function::named(name, args.len());
                let function = function.map_err(|why| self.wrong(part, &why))?;
                let args = self.nodes(args)?;
                self.applied(part, function, args)
            }
        }
    }

    /// The value that `name_of` names for a step; `None` if the part is not a step.
    fn about_step(
        &mut self,
        step: &'a IdedExpr,
        name_of: fn(&str) -> String,
    ) -> Result<Option<Node>, String> {
        Ok(match self.node(step)? {
            Node::Root(name) if name != Name::INPUT && !name.contains('(') => {
                self.reads.pop();
                Some(self.root(step, &name_of(&name)))
            }
            _ => None,
        })
    }

    fn applied(&mut self, at: &IdedExpr, it: Function, args: Vec<Node>) -> Result<Node, String> {
        if let (
            Function::Equal(_),
            [named, Node::Value(Value::Null)] | [Node::Value(Value::Null), named],
        ) = (it, &args[..])
            && let (Some(_), Some(read)) = (named.name(), self.reads.last_mut())
        {
            read.is_test = true;
        }
        if let (Function::In, [Node::Value(Value::Text(key)), named]) = (it, &args[..])
            && let (Some(_), Some(read)) = (named.name(), self.reads.last())
        {
            let path = [&read.path[..], &[key.to_string()]].concat();
            self.key_tests.push(Read { path, is_test: true, ..read.clone() });
        }
        if matches!(it, Function::Round(_) | Function::Fixed) {
            check_rounding(&args).map_err(|why| self.wrong(at, &why))?;
        }
        self.decodes_urls |= it == Function::UrlDecode;
        let is_string = |arg: &Node| matches!(arg, Node::Call(Function::String, _));
        let it = match it {
            Function::Add if args.iter().any(Node::is_meant_as_text) => Function::AddTexts,
            Function::Equal(wanted) if args.iter().all(is_string) => Function::EqualTexts(wanted),
            Function::Order(order, wanted)
                if args.iter().any(is_string)
                    && args
                        .iter()
                        .all(|it| is_string(it) || matches!(it, Node::Value(Value::Text(_)))) =>
            {
                Function::OrderTexts(order, wanted)
            }
            other => other,
        };
        let is_constant = args.iter().all(|arg| matches!(arg, Node::Value(_)));
        let call = Node::Call(it, args);
        // A wrong time or duration is found now, and not in the middle of a run.
        if is_constant && matches!(it, Function::Timestamp | Function::Duration) {
            let value = Run::new(Vec::new(), usize::MAX).value(&call);
            return value.map(Node::Value).map_err(|stop| match stop {
                super::Stop::Failed(why) => self.wrong(at, &why),
                _ => self.wrong(at, "it has no value"),
            });
        }
        Ok(call)
    }

    fn pattern(&mut self, part: &IdedExpr) -> Result<Pattern, String> {
        if self.patterns.len() == PATTERNS_MAX {
            return Err(self.wrong(part, &format!("there are more than {PATTERNS_MAX} patterns")));
        }
        let text = text_of(part).ok_or_else(|| "write the pattern out, in quotes".to_owned());
        let pattern = text.and_then(Pattern::compile).map_err(|why| self.wrong(part, &why))?;
        self.patterns.push(pattern.bytes());
        Ok(pattern)
    }

    /// Recognises a loop in what the parser has expanded it to. Evaluating the expansion would copy
    /// the result of `map` for each item.
    fn each(&mut self, part: &IdedExpr, each: &'a ComprehensionExpr) -> Result<Each, String> {
        let added = |step: &'a IdedExpr| match operands(step) {
            (operators::ADD, [_, IdedExpr { expr: Expr::List(list), .. }]) => list.elements.first(),
            _ => None,
        };
        Ok(match (operands(&each.loop_step), added(&each.loop_step)) {
            (_, Some(item)) => Each::Map(None, self.node(item)?),
            ((operators::LOGICAL_AND, [_, test]), _) => Each::Until(false, self.node(test)?),
            ((operators::LOGICAL_OR, [_, test]), _) => Each::Until(true, self.node(test)?),
            ((operators::CONDITIONAL, [test, step, _]), _) => match added(step) {
                Some(item) => Each::Map(Some(self.node(test)?), self.node(item)?),
                None => Each::ExistsOne(self.node(test)?),
            },
            _ => return Err(self.wrong(part, "there is no such loop")),
        })
    }

    fn place(&self, part: &IdedExpr) -> String {
        let text = &self.source.source;
        let (start, _) = self.source.offset_for(part.id).unwrap_or_default();
        let before = &text[..text.floor_char_boundary(start as usize)];
        let column = before.chars().rev().take_while(|c| *c != '\n').count();
        place(before.matches('\n').count() + 1, column + 1)
    }

    fn wrong(&self, part: &IdedExpr, why: &str) -> String {
        format!("{}: {why}", self.place(part))
    }
}

/// Checks the decimals and the mode, as far as they are written out.
fn check_rounding(args: &[Node]) -> Result<(), String> {
    if let Some(Node::Value(decimals)) = args.get(1) {
        rounding::decimals(decimals)?;
    }
    if let Some(Node::Value(mode)) = args.get(2) {
        rounding::mode(mode)?;
    }
    Ok(())
}

fn text_of(part: &IdedExpr) -> Option<&str> {
    match &part.expr {
        Expr::Literal(LiteralValue::String(text)) => Some(text.inner()),
        _ => None,
    }
}

fn operands(part: &IdedExpr) -> (&str, &[IdedExpr]) {
    match &part.expr {
        Expr::Call(call) => (&call.func_name, &call.args),
        _ => ("", &[]),
    }
}
