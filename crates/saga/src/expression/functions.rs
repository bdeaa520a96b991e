//! The operators and functions of expressions.

use std::{
    cmp::Ordering,
    panic,
    sync::{Arc, LazyLock},
};

use cel::common::ast::{CallExpr, Expr, IdedExpr, operators as op};
use chrono::{DateTime, FixedOffset};

use super::{
    Stop,
    evaluate::Run,
    nearest,
    number::Number,
    times::{self, duration, timestamp},
    value::{NOT_KEPT, Value, has_field},
};

/// An operator or function. `a.f(b)` is the same as `f(a, b)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Function {
    Not,
    Negate,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    /// `==` if true, `!=` if false.
    Equal(bool),
    /// Whether the order of two values is this one, or whether it is not.
    Order(Ordering, bool),
    In,
    Size,
    Sum,
    Contains,
    StartsWith,
    EndsWith,
    LowerAscii,
    UpperAscii,
    Trim,
    Split,
    Last,
    Round,
    Int,
    Double,
    String,
    Timestamp,
    Duration,
    /// A part of a timestamp, or a duration in a unit.
    PartOfTime(&'static str),
}

/// The name of each, and the number of its arguments.
const FUNCTIONS: [(&str, usize, Function); 30] = [
    (op::LOGICAL_NOT, 1, Function::Not),
    (op::NEGATE, 1, Function::Negate),
    (op::ADD, 2, Function::Add),
    (op::SUBSTRACT, 2, Function::Subtract),
    (op::MULTIPLY, 2, Function::Multiply),
    (op::DIVIDE, 2, Function::Divide),
    (op::MODULO, 2, Function::Remainder),
    (op::EQUALS, 2, Function::Equal(true)),
    (op::NOT_EQUALS, 2, Function::Equal(false)),
    (op::LESS, 2, Function::Order(Ordering::Less, true)),
    (op::LESS_EQUALS, 2, Function::Order(Ordering::Greater, false)),
    (op::GREATER, 2, Function::Order(Ordering::Greater, true)),
    (op::GREATER_EQUALS, 2, Function::Order(Ordering::Less, false)),
    (op::IN, 2, Function::In),
    ("size", 1, Function::Size),
    ("sum", 1, Function::Sum),
    ("contains", 2, Function::Contains),
    ("startsWith", 2, Function::StartsWith),
    ("endsWith", 2, Function::EndsWith),
    ("lowerAscii", 1, Function::LowerAscii),
    ("upperAscii", 1, Function::UpperAscii),
    ("trim", 1, Function::Trim),
    ("split", 2, Function::Split),
    ("last", 1, Function::Last),
    ("round", 1, Function::Round),
    ("int", 1, Function::Int),
    ("double", 1, Function::Double),
    ("string", 1, Function::String),
    ("timestamp", 1, Function::Timestamp),
    ("duration", 1, Function::Duration),
];

/// They take a zone as an optional second argument.
const PARTS_OF_TIMES: [&str; 10] = [
    "getFullYear",
    "getMonth",
    "getDate",
    "getDayOfMonth",
    "getDayOfWeek",
    "getDayOfYear",
    "getHours",
    "getMinutes",
    "getSeconds",
    "getMilliseconds",
];

/// What is not a call once it is written correctly, with an example of each.
const FORMS: [(&str, &str); 7] = [
    ("has", "has(input.coupon)"),
    ("matches", "input.code.matches(\"^[A-Z]+$\")"),
    ("all", "input.items.all(i, i.count > 0)"),
    ("exists", "input.items.exists(i, i.count > 0)"),
    ("exists_one", "input.items.exists_one(i, i.count > 0)"),
    ("map", "input.items.map(i, i.count)"),
    ("filter", "input.items.filter(i, i.count > 0)"),
];

/// The steps that an operation on times costs.
const TIME_STEPS: usize = 64;

static LIBRARY: LazyLock<Arc<cel::Env>> = LazyLock::new(|| Arc::new(cel::Env::stdlib()));

impl Function {
    /// The function with this name and so many arguments. The error says what may be meant.
    pub(super) fn named(name: &str, args: usize) -> Result<Self, String> {
        let parts = PARTS_OF_TIMES.map(|part| (part, args.clamp(1, 2), Self::PartOfTime(part)));
        let mut all = FUNCTIONS.iter().chain(&parts);
        match all.clone().find(|(known, ..)| *known == name) {
            Some((_, wanted, function)) if *wanted == args => return Ok(*function),
            Some((_, 1, _)) => return Err(format!("`{name}` takes one value, not {args}")),
            Some(_) => return Err(format!("`{name}` takes two values: `a.{name}(b)`")),
            None => {}
        }
        if let Some((_, example)) = FORMS.iter().find(|(form, _)| *form == name) {
            return Err(format!("`{name}` is written like this: `{example}`"));
        }
        let names = all.by_ref().map(|(known, ..)| *known).chain(FORMS.map(|(form, _)| form));
        let meant = match name {
            "len" | "length" | "count" => Some("size"),
            "includes" => Some("contains"),
            "any" | "some" => Some("exists"),
            "float" | "decimal" | "number" => Some("double"),
            "now" => return Err("an expression has no clock: pass the time in the input".into()),
            _ => nearest(name, names.filter(|known| known.starts_with(char::is_alphabetic))),
        };
        let meant = meant.map(|meant| format!("; did you mean `{meant}`?")).unwrap_or_default();
        Err(format!("there is no function `{name}`{meant}"))
    }

    pub(super) fn gives_bool(self) -> bool {
        use Function::{Contains, EndsWith, Equal, In, Not, Order, StartsWith};
        matches!(self, Not | Equal(_) | Order(..) | In | Contains | StartsWith | EndsWith)
    }

    pub(super) fn apply(self, args: &[Value], run: &mut Run<'_>) -> Result<Value, Stop> {
        use Value::{Bool, List, Object, Text};
        Ok(match (self, args) {
            (Self::Not, [Bool(truth)]) => Bool(!truth),
            (Self::Equal(wanted), [a, b]) => Bool(equal(a, b, run)? == wanted),
            (Self::Order(order, wanted), [a, b]) => Bool((compare(a, b, run)? == order) == wanted),
            (Self::In, [a, List(items)]) => {
                Bool(run.until(true, items.iter(), |run, item| equal(a, item, run))?)
            }
            (Self::In, [Text(key), Object(fields)]) => Bool(fields.contains_key(&**key)),
            (Self::In, [Text(key), Value::Part(fields)]) => Bool(has_field(fields, key)?),
            (Self::Size, [Text(text)]) => Number::whole(text.chars().count()).into(),
            (Self::Size, [List(items)]) => Number::whole(items.len()).into(),
            (Self::Size, [Object(fields)]) => Number::whole(fields.len()).into(),
            (Self::Sum, [List(items)]) => sum(items, run)?,
            (Self::Add, [List(a), List(b)]) => {
                run.spend(a.len() + b.len())?;
                List(a.iter().chain(b.iter()).cloned().collect())
            }
            (Self::Add, [Text(a), Text(b)]) => [&**a, b].concat().as_str().into(),
            (Self::Contains, [Text(a), Text(b)]) => Bool(a.contains(&**b)),
            (Self::StartsWith, [Text(a), Text(b)]) => Bool(a.starts_with(&**b)),
            (Self::EndsWith, [Text(a), Text(b)]) => Bool(a.ends_with(&**b)),
            (Self::LowerAscii, [Text(text)]) => text.to_ascii_lowercase().as_str().into(),
            (Self::UpperAscii, [Text(text)]) => text.to_ascii_uppercase().as_str().into(),
            (Self::Trim, [Text(text)]) => text.trim().into(),
            (Self::Split, [Text(text), Text(separator)]) if !separator.is_empty() => {
                run.spend(text.matches(&**separator).count())?;
                List(text.split(&**separator).map(Value::from).collect())
            }
            (Self::Last, [List(items)]) => {
                items.last().ok_or_else(|| failed("`last` takes no empty list"))?.usable()?
            }
            (Self::String, [text @ Text(_)]) => text.clone(),
            (Self::String, [Bool(truth)]) => truth.to_string().as_str().into(),
            (Self::Int | Self::Double, [Text(text)]) => {
                let number = Number::parse(text).ok_or_else(|| failed("a text is not a number"))?;
                run.spend(number.cost())?;
                return self.apply(&[number.into()], run);
            }
            _ => match self.of_numbers(args) {
                Some(result) => result.map_err(failed)?,
                None => {
                    run.spend(TIME_STEPS)?;
                    self.of_times(args).ok_or_else(|| self.unfit(args))??
                }
            },
        })
    }

    /// `None` if it takes no such arguments.
    fn of_numbers(self, args: &[Value]) -> Option<Result<Value, &'static str>> {
        use Value::Number as N;
        let number = match (self, args) {
            (Self::Negate, [N(a)]) => Ok(a.negated()),
            (Self::Int, [N(a)]) => Ok(a.truncated()),
            (Self::Round, [N(a)]) => Ok(a.rounded()),
            (Self::Double, [a @ N(_)]) => return Some(Ok(a.clone())),
            (Self::String, [N(a)]) => {
                let text = a.text().map(|text| text.as_str().into());
                return Some(text.ok_or("the digits of a number do not end"));
            }
            (Self::Add, [N(a), N(b)]) => a.plus(b),
            (Self::Subtract, [N(a), N(b)]) => a.minus(b),
            (Self::Multiply, [N(a), N(b)]) => a.times(b),
            (Self::Divide, [N(a), N(b)]) => a.divided(b),
            (Self::Remainder, [N(a), N(b)]) => a.remainder(b),
            _ => return None,
        };
        Some(number.map(Value::from))
    }

    /// `None` if it takes no such arguments.
    fn of_times(self, args: &[Value]) -> Option<Result<Value, Stop>> {
        use Value::{Duration, Text, Time};
        let value = match (self, args) {
            (Self::Timestamp, [Text(text)]) => match crate::time::parse(text) {
                Ok(time) => timestamp(Some(time)),
                Err(why) => return Some(Err(Stop::Failed(format!("a timestamp {why}")))),
            },
            (Self::Timestamp, [Value::Number(seconds)]) => {
                let time = seconds.as_i64().and_then(|it| DateTime::from_timestamp(it, 0));
                timestamp(time.map(Into::into))
            }
            (Self::Duration, [Text(text)]) => times::parse_duration(text),
            (Self::Timestamp, [same @ Time(_)]) | (Self::Duration, [same @ Duration(_)]) => {
                Ok(same.clone())
            }
            (Self::Int, [Time(time)]) => Ok(Number::whole(time.timestamp()).into()),
            (Self::String, [Time(time)]) => Ok(times::timestamp_text(time).as_str().into()),
            (Self::String, [Duration(d)]) => Ok(times::duration_text(d).as_str().into()),
            (Self::Add, [Time(t), Duration(d)] | [Duration(d), Time(t)]) => {
                timestamp(t.checked_add_signed(*d))
            }
            (Self::Subtract, [Time(t), Duration(d)]) => timestamp(t.checked_sub_signed(*d)),
            (Self::Subtract, [Time(a), Time(b)]) => duration(Some(a.signed_duration_since(b))),
            (Self::Add, [Duration(a), Duration(b)]) => duration(a.checked_add(b)),
            (Self::Subtract, [Duration(a), Duration(b)]) => duration(a.checked_sub(b)),
            (Self::PartOfTime(name), [Duration(d)]) => {
                Ok(Number::whole(times::part_of_duration(name, d)?).into())
            }
            (Self::PartOfTime(name), [Time(time)]) => part_of_time(name, time, "UTC"),
            (Self::PartOfTime(name), [Time(time), Text(zone)]) => part_of_time(name, time, zone),
            _ => return None,
        };
        Some(value.map_err(failed))
    }

    fn unfit(self, args: &[Value]) -> Stop {
        let name = match self {
            Self::PartOfTime(name) => name,
            _ => FUNCTIONS.iter().find(|(.., it)| *it == self).map_or("", |(name, ..)| name),
        };
        let name = name.trim_matches(['_', '@']);
        let kinds: Vec<_> = args.iter().map(Value::kind).collect();
        Stop::Failed(format!("`{name}` does not take {}{}", kinds.join(" and "), cure(args)))
    }
}

fn failed(why: &str) -> Stop {
    Stop::Failed(why.into())
}

fn cure(args: &[Value]) -> &'static str {
    match args {
        [Value::Text(_), Value::Number(_)] | [Value::Number(_), Value::Text(_)] => {
            "; `double(…)` reads a number from a text"
        }
        _ => "",
    }
}

fn unlike(a: &Value, b: &Value) -> Stop {
    let cure = cure(&[a.clone(), b.clone()]);
    Stop::Failed(format!("it compares {} with {}{cure}", a.kind(), b.kind()))
}

/// Values of different types are not unequal, but a mistake: `"100" != 100` must not be true in
/// silence. Only null can be compared with everything.
fn equal(a: &Value, b: &Value, run: &mut Run<'_>) -> Result<bool, Stop> {
    use Value::{Bool, Duration, List, Null, Number, Object, Part, Text, Time, Unusable};
    run.spend(1 + a.cost().min(b.cost()))?;
    match (a, b) {
        (Unusable(why), _) | (_, Unusable(why)) => Err(failed(why)),
        (Null, other) | (other, Null) => Ok(matches!(other, Null)),
        (Part(_), _) | (_, Part(_)) => Err(failed(NOT_KEPT)),
        (Bool(a), Bool(b)) => Ok(a == b),
        (Number(a), Number(b)) => Ok(a == b),
        (Text(a), Text(b)) => Ok(a == b),
        (Time(a), Time(b)) => Ok(a == b),
        (Duration(a), Duration(b)) => Ok(a == b),
        (List(a), List(b)) if a.len() != b.len() => Ok(false),
        (List(a), List(b)) => {
            run.until(false, a.iter().zip(b.iter()), |run, (a, b)| equal(a, b, run))
        }
        (Object(a), Object(b)) if a.len() != b.len() => Ok(false),
        (Object(a), Object(b)) => run.until(false, a.iter().zip(b.iter()), |run, (a, b)| {
            run.spend(1 + a.0.len() / 16)?;
            Ok(a.0 == b.0 && equal(a.1, b.1, run)?)
        }),
        _ => Err(unlike(a, b)),
    }
}

fn compare(a: &Value, b: &Value, run: &mut Run<'_>) -> Result<Ordering, Stop> {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => Ok(a.compare(b)),
        (Value::Bool(a), Value::Bool(b)) => Ok(a.cmp(b)),
        (Value::Time(a), Value::Time(b)) => Ok(a.cmp(b)),
        (Value::Duration(a), Value::Duration(b)) => Ok(a.cmp(b)),
        // Amounts often come as texts, and by the alphabet "9.50" is more than "10.00".
        (Value::Text(a), Value::Text(b)) if is_number(a) && is_number(b) => Err(failed(
            "it orders two numbers that are texts; `double(…)` reads a number from a text",
        )),
        (Value::Text(a), Value::Text(b)) if times::may_be_time(a) && times::may_be_time(b) => {
            run.spend(TIME_STEPS)?;
            times::compare_texts(a, b).unwrap_or_else(|| Ok(a.cmp(b))).map_err(failed)
        }
        (Value::Text(a), Value::Text(b)) => Ok(a.cmp(b)),
        _ => Err(unlike(a, b)),
    }
}

fn is_number(text: &str) -> bool {
    text.parse::<f64>().is_ok() && text.contains(|c: char| c.is_ascii_digit())
}

fn sum(items: &[Value], run: &mut Run<'_>) -> Result<Value, Stop> {
    let mut sum = Number::whole(0);
    for item in items {
        let Value::Number(number) = item else {
            return Err(Stop::Failed(format!("`sum` takes numbers, not {}", item.kind())));
        };
        run.spend(number.cost() + sum.cost())?;
        sum = sum.plus(number).map_err(failed)?;
    }
    Ok(sum.into())
}

/// Calls a `get…` function of the library, which knows zones. It may panic at the ends of their
/// ranges.
fn part_of_time(
    function: &str,
    time: &DateTime<FixedOffset>,
    zone: &str,
) -> Result<Value, &'static str> {
    let call = || {
        let mut context = cel::Context::with_env(Arc::clone(&LIBRARY));
        context.add_variable_from_value("time", cel::Value::Timestamp(time.to_utc().into()));
        context.add_variable_from_value("zone", cel::Value::String(Arc::new(zone.into())));
        let variable = |name: &str| IdedExpr { id: 0, expr: Expr::Ident(name.into()) };
        let (target, args) = (Some(Box::new(variable("time"))), vec![variable("zone")]);
        let expr = Expr::Call(CallExpr { func_name: function.into(), target, args });
        context.resolve(&IdedExpr { id: 0, expr })
    };
    match panic::catch_unwind(panic::AssertUnwindSafe(call)) {
        Ok(Ok(cel::Value::Int(number))) => Ok(Number::whole(number).into()),
        _ => Err("there is no such zone"),
    }
}
